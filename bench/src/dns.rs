//! Names asked for from inside a task, by dnsperf: of netd, and of unbound and dnsmasq in the same
//! namespace, which know the same names.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, bail};
use integration::lab::topology::{Service, Topology};
use integration::process::Process;
use integration::{command, netns, wait};
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_setaffinity};

use super::fabric::Fabric;
use super::report::{Row, median};
use super::{Effort, cpu, progress};

/// How many names there are; all are asked for in turn.
const NAMES: u8 = 250;
/// Queries that are under way at a time.
const OUTSTANDING: &str = "200";
/// Sockets that they are spread over.
const CLIENTS: &str = "8";

/// The task that asks.
const TASK: &str = "asker";
const NETWORK: &str = "app";

/// A name server, and the threads that do its work.
struct Server {
    name: &'static str,
    address: &'static str,
    port: &'static str,
    threads: Vec<String>,
}

/// What one turn of a server gave.
#[derive(Clone, Copy, Debug)]
struct Sample {
    per_second: f64,
    /// CPU time of the server for each query, in nanoseconds.
    cpu_ns: f64,
}

/// `dns`.
pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("dns: names asked for from inside a task");
    let mut fabric = Fabric::new(1, 1)?;
    fabric.add_tasks(&[(TASK, "n1")])?;
    let topology = topology(&fabric);
    fabric.start(&topology)?;
    let servers = [
        netd(&fabric)?,
        unbound(&fabric, &topology)?,
        dnsmasq(&fabric, &topology)?,
    ];
    let questions = fabric.lab().file("questions");
    let lines = names(&topology).map(|(name, _)| format!("{name} A\n"));
    fs::write(&questions, lines.collect::<String>()).context("write the questions")?;
    let mut samples = servers.each_ref().map(|_| Vec::new());
    for round in 1..=effort.rounds {
        let mut turns: Vec<_> = servers.iter().zip(&mut samples).collect();
        // What changes steadily meets all of them alike.
        if round % 2 == 0 {
            turns.reverse();
        }
        for (server, samples) in turns {
            let sample = ask(&fabric, server, &questions, effort)?;
            progress(&format!(
                "  round {round}, {}: {:.0}/s, {:.0} ns",
                server.name, sample.per_second, sample.cpu_ns
            ));
            samples.push(sample);
        }
    }
    for server in servers.iter().filter(|_| effort.profiles) {
        // With the client, on both CPUs.
        super::profile::show(&format!("dns {}", server.name), || {
            Ok(2e9 / ask(&fabric, server, &questions, effort)?.per_second)
        })?;
    }
    fabric.retire();
    let [ours, unbound, dnsmasq] = samples;
    Ok(vec![
        row("unbound", &ours, &unbound)?,
        row("dnsmasq", &ours, &dnsmasq)?,
    ])
}

fn topology(fabric: &Fabric) -> Topology {
    let mut topology = fabric.topology();
    topology.add_network(NETWORK, 1);
    topology.attach(fabric.lab(), TASK, NETWORK, 254);
    for number in 2..NAMES + 2 {
        topology.service.push(Service {
            vips: topology.addresses(NETWORK, number),
            ..Service::new(&format!("svc-{number}"), NETWORK, &[TASK])
        });
    }
    topology
}

/// Every service's whole name and its IPv4 address.
fn names(topology: &Topology) -> impl Iterator<Item = (String, IpAddr)> {
    let services = topology.service.iter();
    services.map(|it| (format!("{}.{NETWORK}", it.name), it.vips[0]))
}

fn netd(fabric: &Fabric) -> Result<Server> {
    let tasks = format!("/proc/{}/task", fabric.lab().daemon("n1")?.pid);
    let threads = fs::read_dir(&tasks).context("list netd's threads")?;
    for thread in threads {
        let path = thread?.path();
        if fs::read_to_string(path.join("comm"))?.trim_end() == "dns" {
            let number = path.file_name().and_then(|it| it.to_str()?.parse().ok());
            let mut set = CpuSet::new();
            set.set(cpu::SERVER);
            sched_setaffinity(number.and_then(Pid::from_raw), &set)
                .context("bind netd's thread")?;
            return Ok(Server {
                name: "netd",
                address: "127.0.0.11",
                port: "53",
                threads: vec![path.display().to_string()],
            });
        }
    }
    bail!("netd has no thread for names");
}

fn unbound(fabric: &Fabric, topology: &Topology) -> Result<Server> {
    let data = names(topology).map(|(name, vip)| format!(" local-data: \"{name}. A {vip}\"\n"));
    let text = format!(
        "server:\n interface: 127.0.0.1\n port: 5301\n num-threads: 1\n username: \"\"\n chroot: \"\"\n \
         pidfile: \"\"\n use-syslog: no\n access-control: 127.0.0.0/8 allow\n \
         local-zone: \"{NETWORK}.\" static\n{}remote-control:\n control-enable: no\n",
        data.collect::<String>()
    );
    let file = fabric.lab().file("unbound.conf");
    fs::write(&file, text).context("write unbound's settings")?;
    let words = ["unbound", "-d", "-c", &file.display().to_string()].map(ToOwned::to_owned);
    start(fabric, "unbound", "5301", &words)
}

fn dnsmasq(fabric: &Fabric, topology: &Topology) -> Result<Server> {
    let hosts = names(topology).map(|(name, vip)| format!("{vip} {name}\n"));
    let file = fabric.lab().file("hosts");
    fs::write(&file, hosts.collect::<String>()).context("write dnsmasq's names")?;
    let hosts = format!("--addn-hosts={}", file.display());
    let words = [
        "dnsmasq",
        "-d",
        "-C",
        "/dev/null",
        "-p",
        "5302",
        "-a",
        "127.0.0.1",
        "-z",
        "--no-resolv",
        "--no-hosts",
        "-u",
        "root",
        &hosts,
    ];
    start(fabric, "dnsmasq", "5302", &words.map(ToOwned::to_owned))
}

/// Starts a peer in the task's namespace, on the server's CPU.
fn start(
    fabric: &Fabric,
    name: &'static str,
    port: &'static str,
    words: &[String],
) -> Result<Server> {
    let namespace = fabric.lab().namespace(TASK);
    let cpu = ["-c".to_owned(), cpu::SERVER.to_string()];
    let log = fabric.lab().file(&format!("{name}.log"));
    let words = [&cpu, words].concat();
    let process = Process::spawn_inside(&namespace, Path::new("taskset"), &words, &log, name)?;
    let server = Server {
        name,
        address: "127.0.0.1",
        port,
        threads: vec![format!("/proc/{}", process.pid)],
    };
    let query = ["+short", "+time=1", "+tries=1", "@127.0.0.1", "-p", port];
    let query = [&query[..], &["svc-2.app"]].concat();
    let what = format!("{name} answers (see {})", log.display());
    let answers = || command::run_inside(&namespace, "dig", &query).is_ok_and(|it| !it.is_empty());
    wait::until(super::fabric::LIMIT, &what, answers)?;
    Ok(server)
}

/// Has dnsperf ask as fast as it is answered.
fn ask(fabric: &Fabric, server: &Server, questions: &Path, effort: &Effort) -> Result<Sample> {
    let seconds = effort.window.as_secs().max(1).to_string();
    let questions = questions.display().to_string();
    let words = [
        "-s",
        server.address,
        "-p",
        server.port,
        "-d",
        &questions,
        "-l",
        &seconds,
        "-c",
        CLIENTS,
        "-T",
        "1",
        "-q",
        OUTSTANDING,
    ];
    let before = spent(server)?;
    let told = netns::inside(&fabric.lab().namespace(TASK), || {
        cpu::pin(cpu::CLIENT)?;
        command::run("dnsperf", &words)
    })??;
    let spent = spent(server)? - before;
    let (completed, lost) = (figure(&told, "completed")?, figure(&told, "lost")?);
    if found(&told) != Some(completed) || lost > completed / 100.0 {
        bail!("{} does not answer:\n{told}", server.name);
    }
    Ok(Sample {
        per_second: figure(&told, "per second")?,
        cpu_ns: spent / completed,
    })
}

/// A number of dnsperf's: `Queries per second:   123456.7`.
fn figure(told: &str, name: &str) -> Result<f64> {
    let mut lines = told.lines().map(str::trim);
    let text = lines.find_map(|line| line.strip_prefix("Queries ")?.strip_prefix(name));
    let number = text.and_then(|text| text.trim_start_matches(':').split_whitespace().next());
    let number = number.and_then(|number| number.parse().ok());
    number.with_context(|| format!("dnsperf says nothing of queries {name}:\n{told}"))
}

/// How many names were found: `Response codes:       NOERROR 12345 (100.00%)`.
fn found(told: &str) -> Option<f64> {
    let mut lines = told.lines().map(str::trim);
    let codes = lines.find_map(|line| line.strip_prefix("Response codes:"))?;
    let mut codes = codes.split(',').map(str::trim);
    let count = codes.find_map(|code| code.strip_prefix("NOERROR "))?;
    count.split(' ').next()?.parse().ok()
}

/// CPU time that a server has used, in nanoseconds.
fn spent(server: &Server) -> Result<f64> {
    let mut all = 0.0;
    for thread in &server.threads {
        let text = fs::read_to_string(format!("{thread}/schedstat"))?;
        let spent = text
            .split_whitespace()
            .next()
            .and_then(|it| it.parse().ok());
        let spent: f64 = spent.with_context(|| format!("understand {text:?}"))?;
        all += spent;
    }
    Ok(all)
}

fn row(peer: &str, ours: &[Sample], theirs: &[Sample]) -> Result<Row> {
    let middle = |values: Vec<f64>| median(&values).context("no round was run");
    let rate = |samples: &[Sample]| samples.iter().map(|it| it.per_second).collect();
    let pairs = ours.iter().zip(theirs);
    let (ratio, spread) = middle(pairs.map(|(a, b)| b.cpu_ns / a.cpu_ns).collect())?;
    let cost = |samples: &[Sample]| middle(samples.iter().map(|it| it.cpu_ns).collect());
    progress(&format!(
        "  {peer} takes {:.0} ns of CPU for a query",
        cost(theirs)?.0
    ));
    Ok(Row {
        name: "dns",
        variant: peer.to_owned(),
        ours: middle(rate(ours))?.0,
        peer: Some(peer.to_owned()),
        peer_value: Some(middle(rate(theirs))?.0),
        ratio: Some(ratio),
        unit: "1/s",
        cpu_ns_per_op: Some(cost(ours)?.0),
        spread: Some(spread),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dnsperf_is_understood() {
        let told = "Statistics:\n\n  Queries sent:         5\n  Queries completed:    4 (80.00%)\n  \
                    Queries lost:         1 (20.00%)\n\n  \
                    Response codes:       NOERROR 3 (75.00%), SERVFAIL 1 (25.00%)\n  \
                    Queries per second:   73384.78\n";
        assert_eq!(figure(told, "completed").unwrap(), 4.0);
        assert_eq!(figure(told, "per second").unwrap(), 73384.78);
        assert!(figure(told, "answered").is_err());
        assert_eq!(found(told), Some(3.0));
    }
}
