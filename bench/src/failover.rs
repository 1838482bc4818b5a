//! The machine that holds two addresses is lost: one is netd's, the other keepalived's, with its defaults.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use integration::lab::{Lab, Mode, Spec};
use integration::load::{self, Plan};
use integration::process::Process;
use integration::{command, netns, wait};

use super::report::{Row, median};
use super::{Effort, progress};
use crate::labs;

const PORT: u16 = 8080;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit of one attempt to connect, and so the resolution.
const ATTEMPT: Duration = Duration::from_millis(20);
/// The nodes that may hold the addresses. n1 is the manager, and has the backends.
const CANDIDATES: [&str; 2] = ["n2", "n3"];

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("failover: the holder of an address is lost");
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("failover"), 3)
    })?;
    lab.serve_web(2, &["--constraint", "node.hostname==n1"])?;
    let addresses = [50, 51].map(|it| lab.underlay().host(it)[0]);
    let ours = addresses[0].to_string();
    lab.netctl(
        "n1",
        &[
            "address",
            "create",
            &ours,
            "--constraint",
            "node.hostname!=n1",
        ],
    )?;
    for node in CANDIDATES {
        start_keepalived(&lab, node, addresses[1])?;
    }
    let (mut times, mut resets) = (Vec::new(), 0);
    for _ in 0..effort.rounds {
        let holder = wait::some(TIMEOUT, "keepalived to have one holder", || {
            holder(&lab, addresses[1])
        })?;
        lab.netctl("n1", &["address", "move", &ours, holder])?;
        let (took, errors) = lose(&mut lab, holder, addresses)?;
        times.push(took);
        resets += u32::try_from(errors)?;
        lab.plug(holder)?;
        lab.start(holder)?;
        lab.wait_managers(1)?;
        wait::until(TIMEOUT, "a standby", || {
            let all = lab.ask("n1", "addresses").unwrap_or_default();
            all[0]["Standbys"][0] == holder
        })?;
    }
    labs::retire(lab);
    let of = |which: usize| {
        median(&times.iter().map(|it| it[which]).collect::<Vec<_>>()).context("a round")
    };
    let ((ours, spread), (theirs, _)) = (of(0)?, of(1)?);
    Ok(vec![
        Row {
            peer: Some("keepalived".to_owned()),
            peer_value: Some(theirs),
            ratio: Some(ours / theirs),
            ..Row::absolute("failover", "new-connections", ours, "s")
        },
        Row::absolute("failover", "worst", spread.high, "s"),
        Row::absolute("failover", "reset", resets.into(), "failed"),
    ])
}

fn start_keepalived(lab: &Lab, node: &str, address: IpAddr) -> Result<()> {
    let file = |ending: &str| lab.file(&format!("keepalived-{node}.{ending}"));
    let settings = format!(
        "vrrp_instance bench {{\n state BACKUP\n nopreempt\n interface eth0\n virtual_router_id 51\n \
         virtual_ipaddress {{\n {address}\n }}\n}}\n"
    );
    std::fs::write(file("conf"), settings)?;
    let [conf, pid, vrrp] = ["conf", "pid", "vrrp"].map(|it| file(it).display().to_string());
    let args = ["-n", "-l", "-G", "-P", "-f", &conf, "-p", &pid, "-r", &vrrp].map(str::to_owned);
    Process::spawn_inside(
        &lab.namespace(node),
        "keepalived".as_ref(),
        &args,
        &file("log"),
        "keepalived",
    )
    .map(drop)
}

fn holder(lab: &Lab, address: IpAddr) -> Option<&'static str> {
    let args = ["address", "show", "to", &address.to_string()];
    let has = |node: &&str| {
        command::run_inside(&lab.namespace(node), "ip", &args).is_ok_and(|it| !it.is_empty())
    };
    let mut holders = CANDIDATES.into_iter().filter(has);
    holders.next().filter(|_| holders.next().is_none())
}

/// The seconds until each address takes a connection again, and the errors of established ones to the first.
fn lose(lab: &mut Lab, holder: &str, addresses: [IpAddr; 2]) -> Result<([f64; 2], u64)> {
    let (client, targets) = (
        lab.namespace("client"),
        addresses.map(|it| SocketAddr::new(it, PORT)),
    );
    let seconds_until_connected = |target, begin: Instant| {
        let is_connected = || TcpStream::connect_timeout(&target, ATTEMPT).is_ok();
        netns::inside(&client, || {
            wait::until(TIMEOUT, "a connection", is_connected)
        })??;
        Ok::<_, anyhow::Error>(begin.elapsed().as_secs_f64())
    };
    seconds_until_connected(targets[1], Instant::now())?;
    let plan = Plan {
        connections: 16,
        limit: TIMEOUT,
        pause: ATTEMPT,
        ..Plan::new(load::Mode::Rr, targets[0])
    };
    let established = netns::inside(&client, || load::start(&plan))?;
    established.wait_for_more(160)?;
    lab.unplug(holder)?;
    let begin = Instant::now();
    lab.kill(holder)?;
    let [ours, theirs] = std::thread::scope(|scope| {
        let threads = targets.map(|it| scope.spawn(move || seconds_until_connected(it, begin)));
        threads.map(|it| {
            it.join()
                .unwrap_or_else(|_| Err(anyhow!("a client panicked")))
        })
    });
    established.wait_for_more(160)?;
    Ok(([ours?, theirs?], established.stop()?.errors))
}
