//! Crash tests: netd is killed at any point; the next one completes the work, and traffic is not
//! affected.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use integration::lab::demo::{self, PROBE};
use integration::lab::topology::{Port, Service, Topology};
use integration::lab::{Lab, Spec};
use integration::probe::{self, Transport};
use integration::{can_make_labs, netns, wait};

/// Number of times that netd is killed.
const KILLS: u64 = 24;
/// Maximum delay in milliseconds before a kill: longer than a start and an apply take.
const LONGEST: u64 = 600;
/// Logs each change before it is made.
const LOG: &str = "--log=info,dataplane::apply=trace,agent::node::publish=debug";
const BEGUN: &str = "a change begins";
const DONE: &str = "kernel changed";
const APPLIED: &str = "topology applied";
/// The seed of a failed run, to repeat it.
const SEED: &str = "NETD_TEST_SEED";

/// The demo with many additional objects that come and go.
fn busy(demo: &Topology) -> Topology {
    let mut busy = demo.clone();
    for number in 0..20 {
        busy.service.push(Service {
            publish: vec![Port::tcp(9000 + number, 8080)],
            ..Service::new(&format!("more-{number}"), demo::NETWORK, &[PROBE])
        });
    }
    busy
}

/// A reproducible delay, spread over all kills; the seed is printed on failure.
fn delay(seed: u64, kill: u64) -> Duration {
    let mixed =
        (seed ^ kill.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    Duration::from_millis((mixed >> 32) % LONGEST)
}

/// The log of a node's netd after an offset.
fn logged(lab: &Lab, since: usize) -> Result<String> {
    let log = std::fs::read(lab.log("n1"))?;
    Ok(String::from_utf8_lossy(log.get(since..).unwrap_or_default()).into_owned())
}

/// Waits until netd has started `count` changes, or is finished. Busy-waits, since a change is as
/// short as a pause.
fn await_changes(lab: &Lab, since: usize, count: usize) -> Result<()> {
    let deadline = Instant::now() + wait::scaled(Duration::from_secs(20));
    loop {
        let log = logged(lab, since)?;
        if log.matches(BEGUN).count() >= count || log.contains(APPLIED) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "netd changes nothing:\n{log}");
    }
}

#[test]
fn next_start_completes_the_work_of_a_killed_netd() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let seed = match std::env::var(SEED) {
        Ok(seed) => seed.parse().context(SEED)?,
        Err(_) => SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs(),
    };
    let mut spec = Spec::new(&Spec::unique_name("die"), 2);
    spec.node_args.insert("n1".to_owned(), vec![LOG.to_owned()]);
    let mut lab = demo::up(spec)?;
    let calm = demo::topology(&lab);
    let busy = busy(&calm);
    let all = demo::requests(&lab, "n1")?;
    lab.kill("n1")?;
    let mut hits = 0;
    for kill in 0..KILLS {
        lab.write_topology(if kill % 2 == 0 { &busy } else { &calm })?;
        let since = std::fs::read(lab.log("n1"))?.len();
        lab.spawn("n1")?;
        // The process is identified by its command line, which it has only after execve(2).
        wait::until(Duration::from_secs(5), "a process", || lab.is_running("n1"))?;
        // Some kills during the changes, some at random times.
        match usize::try_from(kill)? {
            kill if kill < 16 => await_changes(&lab, since, 1 + kill / 2)?,
            _ => std::thread::sleep(delay(seed, kill)),
        }
        if !lab.is_running("n1") {
            let log = logged(&lab, since)?;
            bail!("netd has ended by itself, {SEED}={seed}:\n{log}");
        }
        lab.kill("n1")?;
        let log = logged(&lab, since)?;
        hits += u32::from(log.contains(BEGUN) && !log.contains(DONE));
    }
    ensure!(hits > 0, "no kill has met a change, {SEED}={seed}");
    lab.write_topology(&busy)?;
    lab.start("n1")?;
    exactly_as_desired(&lab).with_context(|| format!("{SEED}={seed}"))?;
    all.iter()
        .try_for_each(|running| running.wait_for_more(20))?;
    for running in all {
        let stopped = running.stop_without_errors();
        stopped.with_context(|| format!("{SEED}={seed}"))?;
    }
    lab.down()
}

/// An audit finds no differences, and new objects work.
fn exactly_as_desired(lab: &Lab) -> Result<()> {
    let audit = || Ok::<_, anyhow::Error>(lab.ask("n1", "status")?["Audit"].clone());
    let before = audit()?;
    lab.reload("n1")?;
    wait::until(Duration::from_secs(20), "an audit", || {
        audit().is_ok_and(|audit| audit["Last"] != before["Last"])
    })?;
    let audit = audit()?;
    ensure!(audit["Repaired"] == 0, "{audit}");
    let log = std::fs::read_to_string(lab.log("n1"))?;
    let asked = log
        .rfind("auditing")
        .context("the log tells of the signal")?;
    ensure!(
        !log[asked..].contains("kernel changed"),
        "{}",
        &log[asked..]
    );
    for address in lab.underlay().node(1) {
        let target = SocketAddr::new(address, 9019);
        netns::inside(&lab.namespace("client"), || {
            probe::ask(Transport::Tcp, target)
        })?
        .answered()
        .context("a port that is new")?;
    }
    Ok(())
}
