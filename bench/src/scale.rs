//! `cluster-scale`: large clusters through a real manager, until a real worker's kernel has them.
//!
//! n1 is the manager and n2 the worker. It has 50 real tasks with a policy; all others run on [`simulated`] nodes.

pub(super) mod nodes;
mod simulated;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::path::Path as FilePath;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{api, binaries, process, wait};
use serde_json::{Value, json};

use self::simulated::Host;
use super::report::{Row, median};
use super::rounds::{self, Comparison, Contest, Ratio};
use super::traffic::{self, Path, Work};
use super::{Effort, cpu, fabric, managers, progress};
use crate::labs;

const NAME: &str = "cluster-scale";
/// Hosts of simulated nodes, and nodes on each.
const HOSTS: u8 = 5;
const NODES: usize = 20;
/// Published by the one service whose task is real.
const PORT: u16 = 8080;
/// Overlay networks, over which the services are spread.
const NETWORKS: u16 = 100;
/// Clients that create services at the same time.
const CLIENTS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Time for the last statuses, and for the leader to record that simulated nodes do not gossip.
const SETTLE: Duration = Duration::from_secs(15);
/// Long enough for one collection of flows.
const IDLE_ROUND: Duration = Duration::from_secs(10);

/// The processes of [`Cluster::cpu_times`]. The last one also sends the requests.
const PROCESSES: [&str; 3] = ["manager", "worker", "simulated"];

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("cluster-scale: ten published services of ten replicas");

    let mut small = Cluster::with_local_tasks("small")?;
    small.program(on_networks(10_000..10_010))?;
    let (_, small_cost) = small.changes(4 * effort.rounds)?;

    progress("cluster-scale: 2,000 of them");
    let mut large = Cluster::with_local_tasks("large")?;
    let before = large.cpu_times()?;
    let programmed = large.program(on_networks(10_000..12_000))?;
    let after = large.cpu_times()?;
    let (change, cost) = large.changes(4 * effort.rounds)?;
    progress(&format!(
        "  CPU of a change: {:.1} ms against {:.1} ms",
        cost * 1e3,
        small_cost * 1e3
    ));
    let mut rows = Vec::from([
        Row::absolute(NAME, "programmed", programmed, "s"),
        change,
        large.local_changes(effort.rounds)?,
        Row::absolute(NAME, "change-flat", cost / small_cost, "times"),
    ]);
    rows.extend(
        PROCESSES
            .iter()
            .zip(after)
            .zip(before)
            .map(|((process, after), before)| {
                Row::absolute(
                    NAME,
                    &format!("programmed-cpu-{process}"),
                    after - before,
                    "s",
                )
            }),
    );
    rows.extend(large.idle("n2", "", effort.rounds)?);
    rows.extend([
        Row::absolute(NAME, "memory", large.memory("n2")?, "MB"),
        Row::absolute(NAME, "memory-small", small.memory("n2")?, "MB"),
        Row::absolute(NAME, "memory-manager", large.memory("n1")?, "MB"),
    ]);
    progress("cluster-scale: connections, against ten services");
    rows.extend(connection(&large, &small, effort)?);
    large.retire();
    labs::remove_retired();
    for (variant, replicas, ports) in [
        ("programmed-1000-replicas", 1000, 11_000..11_100),
        ("programmed-10000-ports", 2, 12_000..22_000),
    ] {
        progress(&format!("cluster-scale: {variant}"));
        let time = small.program(vec![service(replicas, ports)])?;
        rows.push(Row::absolute(NAME, variant, time, "s"));
    }
    small.retire();
    labs::remove_retired();
    progress("cluster-scale: an idle manager with 5,000 tasks");
    let mut medium = Cluster::start("medium")?;
    medium.add_networks()?;
    medium.program(on_networks(10_000..10_500))?;
    rows.extend(medium.idle("n1", "-manager", effort.rounds)?);
    medium.retire();
    Ok(rows)
}

/// A service of ten replicas for each port, on one of the overlay networks.
fn on_networks(ports: Range<u16>) -> Vec<Value> {
    let one = |port: u16| {
        let mut spec = service(10, port..port + 1);
        spec["Task"]["Networks"] = json!([{"Network": format!("net-{}", port % NETWORKS)}]);
        spec
    };
    ports.map(one).collect()
}

fn timed(variant: &str, seconds: &[f64]) -> Result<Row> {
    let (time, spread) = median(seconds).context("no change")?;
    Ok(Row {
        spread: Some(spread),
        ..Row::absolute(NAME, variant, time, "s")
    })
}

/// Creates a cluster on n1; returns the manager's address and the token of workers.
fn init(lab: &mut Lab) -> Result<(String, String)> {
    lab.start("n1")?;
    lab.netctl("n1", &["cluster", "init"])?;
    let token = lab.netctl("n1", &["cluster", "token", "worker", "-q"])?;
    Ok((
        SocketAddr::new(lab.vtep("n1")?, 2377).to_string(),
        token.trim().to_owned(),
    ))
}

fn ready_nodes(lab: &Lab) -> usize {
    let nodes = lab.ask("n1", "nodes").unwrap_or_default();
    nodes
        .as_array()
        .into_iter()
        .flatten()
        .filter(|it| it["State"] == "ready")
        .count()
}

pub(super) fn create_all(socket: &FilePath, services: &[Value]) -> Result<()> {
    let create = |all: &[Value]| {
        let mut all = all.iter();
        all.try_for_each(|it| api::create(socket, "services", it).map(drop))
    };
    std::thread::scope(|scope| {
        let shares = services.chunks(services.len().div_ceil(CLIENTS));
        let clients: Vec<_> = shares.map(|it| scope.spawn(|| create(it))).collect();
        let mut clients = clients.into_iter();
        clients.try_for_each(|it| it.join().ok().context("a client has panicked")?)
    })
}

/// The specification of a service on simulated nodes, whose ports each have a target of their own.
pub(super) fn service(replicas: usize, ports: Range<u16>) -> Value {
    let port = |it| json!({"Port": it, "Target": it, "Protocol": "tcp", "Mode": "ingress"});
    json!({
        "Name": format!("s-{}", ports.start),
        "Mode": {"Replicated": {"Replicas": replicas}},
        "Task": {
            "Command": ["serve"],
            "Placement": {"Constraints": ["node.hostname!=n1", "node.hostname!=n2"]},
        },
        "Ports": ports.map(port).collect::<Vec<_>>(),
    })
}

fn connection(large: &Cluster, small: &Cluster, effort: &Effort) -> Result<Vec<Row>> {
    let mut own = BTreeSet::from([i32::try_from(std::process::id())?]);
    let paths = [
        large.serve("2,000 services", &mut own)?,
        small.serve("10 services", &mut own)?,
    ];
    let comparisons = [Comparison {
        ratio: Ratio::OursByPeer,
        ..Comparison::new("connection", paths[0].name, paths[1].name)
    }];
    let contest = Contest {
        name: NAME,
        work: Work::Crr,
        paths: &paths,
        comparisons: &comparisons,
    };
    rounds::compare(contest, &own, effort)
}

pub(super) struct Cluster {
    /// Dropped before the lab.
    hosts: Vec<Host>,
    pub(super) lab: Lab,
    /// Replicas of all services.
    tasks: u64,
    /// Those whose records have been withdrawn.
    ended: u64,
}

impl Cluster {
    pub(super) fn start(prefix: &str) -> Result<Self> {
        let mut lab = Lab::up(Spec {
            mode: Mode::Plain,
            ..Spec::new(&Spec::unique_name(prefix), 2 + HOSTS)
        })?;
        let (manager, token) = init(&mut lab)?;
        lab.start("n2")?;
        lab.netctl("n2", &["cluster", "join", "--token", &token, &manager])?;
        let host = |number| Host::start(&lab, number, &manager, &token);
        let hosts = (3..3 + HOSTS).map(host).collect::<Result<_>>()?;
        wait::until(TIMEOUT, "all nodes are ready", || {
            ready_nodes(&lab) == 2 + usize::from(HOSTS) * NODES
        })?;
        Ok(Self {
            hosts,
            lab,
            tasks: 0,
            ended: 0,
        })
    }

    /// A cluster whose worker has tasks on ten networks, and so needs their names and identities.
    fn with_local_tasks(prefix: &str) -> Result<Self> {
        let cluster = Self::start(prefix)?;
        cluster.add_networks()?;
        for number in 0..10 {
            let options = format!("--name=local-{number} --network=net-{number} --replicas=5");
            cluster.create_local(&options, &["sleep", "86400"])?;
        }
        Ok(cluster)
    }

    fn add_networks(&self) -> Result<()> {
        (0..NETWORKS).try_for_each(|number| {
            let name = format!("net-{number}");
            self.lab
                .netctl("n1", &["network", "create", "--allow-from=s-*", &name])
                .map(drop)
        })
    }

    /// Creates a service on the worker.
    fn create_local(&self, options: &str, command: &[&str]) -> Result<()> {
        let mut words = vec![
            "service",
            "create",
            "--on-host",
            "--constraint=node.hostname==n2",
        ];
        words.extend(options.split(' ').chain(command.iter().copied()));
        self.lab.netctl("n1", &words).map(drop)
    }

    /// Creates services; returns the seconds from the first request until the kernels have all tasks.
    pub(super) fn program(&mut self, services: Vec<Value>) -> Result<f64> {
        let replicas = |it: &Value| it["Mode"]["Replicated"]["Replicas"].as_u64();
        self.tasks += services.iter().filter_map(replicas).sum::<u64>();
        let (socket, begin) = (self.lab.socket("n1"), Instant::now());
        create_all(&socket, &services)?;
        progress(&format!("  created after {:.1?}", begin.elapsed()));
        wait::until(TIMEOUT, "all tasks are published", || {
            self.hosts.iter().map(Host::tasks).sum::<u64>() == self.tasks
        })?;
        progress(&format!("  published after {:.1?}", begin.elapsed()));
        for host in &self.hosts {
            host.write(Vec::new())?;
        }
        let time = begin.elapsed().as_secs_f64();
        let status = self.lab.ask("n2", "status")?;
        // A list of all endpoints would have the worker join what it does not hold, before its memory is measured.
        let counted = |name: &str| status["Counts"][name].as_u64().unwrap_or_default();
        let count = counted("Endpoints") - counted("LocalEndpoints");
        ensure!(
            status["State"] == "ready" && count == self.tasks - self.ended,
            "the worker has {count} of {} backends: {status}",
            self.tasks
        );
        Ok(time)
    }

    /// Ends tasks one by one; returns the time until the kernels have a change, and its CPU seconds on the worker.
    fn changes(&mut self, count: usize) -> Result<(Row, f64)> {
        let host = self.hosts.first().context("no host")?;
        let pid = self.lab.daemon("n2")?.pid;
        let (mut times, mut costs) = (Vec::new(), Vec::new());
        for key in host.endpoints(count) {
            let (used, begin) = (cpu::of_threads(pid)?, Instant::now());
            host.write(vec![(key, None)])?;
            times.push(begin.elapsed().as_secs_f64());
            costs.push(cpu::of_threads(pid)? - used);
            self.ended += 1;
        }
        Ok((
            timed("change", &times)?,
            median(&costs).context("no change")?.0,
        ))
    }

    /// The time from the start of a task's process on the worker until its published port answers.
    fn local_changes(&self, count: usize) -> Result<Row> {
        let program = binaries::find("netd-bench")?.display().to_string();
        let mut times = Vec::new();
        for port in (PORT + 1..).take(count) {
            let name = format!("new-{port}");
            let options = format!(
                "--detach --name={name} --network=net-0 --cap-add=NET_ADMIN --publish={port}:{}",
                traffic::PORT
            );
            self.create_local(
                &options,
                &["sh", "-c", r#"date +%s.%N; exec "$0" --respond"#, &program],
            )?;
            self.await_port(port)?;
            let answered = UNIX_EPOCH.elapsed()?.as_secs_f64();
            let log = self.lab.netctl("n1", &["service", "logs", &name])?;
            times.push(
                answered
                    - log
                        .lines()
                        .find_map(|it| it.rsplit(' ').next())
                        .context("no log")?
                        .parse::<f64>()?,
            );
            self.lab.netctl("n1", &["service", "rm", &name])?;
        }
        timed("change-local", &times)
    }

    /// Waits until a published port of the worker answers the lab's client.
    fn await_port(&self, port: u16) -> Result<SocketAddr> {
        let target = SocketAddr::new(self.lab.vtep("n2")?, port);
        integration::netns::inside(&self.lab.namespace("client"), || {
            wait::until(TIMEOUT, "the task answers", || {
                TcpStream::connect_timeout(&target, Duration::from_millis(10)).is_ok()
            })
        })??;
        Ok(target)
    }

    /// The CPU seconds of the [`PROCESSES`] so far.
    fn cpu_times(&self) -> Result<[f64; 3]> {
        let of_node = |node| cpu::of_process(self.lab.daemon(node)?.pid);
        let own = cpu::of_process(i32::try_from(std::process::id())?)?;
        Ok([of_node("n1")?, of_node("n2")?, own])
    }

    /// Per cent of a CPU that a netd uses without changes, and its wake-ups. The median leaves out an audit, which has a
    /// budget of its own.
    fn idle(&self, node: &str, suffix: &str, rounds: usize) -> Result<[Row; 2]> {
        std::thread::sleep(SETTLE);
        let pid = self.lab.daemon(node)?.pid;
        let (mut shares, mut rates) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            let before = cpu::wake_ups(pid)?;
            shares.push(cpu::share(pid, IDLE_ROUND)?);
            let after = cpu::wake_ups(pid)?.into_iter();
            let new = after.map(|(thread, count)| {
                count.saturating_sub(before.get(&thread).copied().unwrap_or(0))
            });
            rates.push(new.sum::<u64>() as f64 / IDLE_ROUND.as_secs_f64());
        }
        let row = |name, values: &[f64], unit| {
            let (value, _) = median(values).context("no round")?;
            anyhow::Ok(Row::absolute(NAME, &format!("{name}{suffix}"), value, unit))
        };
        Ok([row("idle", &shares, "%")?, row("wake-ups", &rates, "1/s")?])
    }

    /// Resident memory of a netd and the memory of its eBPF maps, in MB.
    fn memory(&self, node: &str) -> Result<f64> {
        let pid = self.lab.daemon(node)?.pid;
        let mut maps = BTreeMap::new();
        for entry in fs::read_dir(format!("/proc/{pid}/fdinfo"))?.flatten() {
            let text = fs::read_to_string(entry.path()).unwrap_or_default();
            let field = |name| {
                let value = text.lines().find_map(|line| line.strip_prefix(name))?;
                value.trim().parse::<u32>().ok()
            };
            maps.extend(field("map_id:").zip(field("memlock:")));
        }
        let maps = maps.into_values().map(f64::from).sum::<f64>() / 1e6;
        let resident = managers::resident(pid)?;
        progress(&format!(
            "  {node}: netd {resident:.0} MB, maps {maps:.0} MB"
        ));
        Ok(resident + maps)
    }

    /// Starts a real task on the worker; returns the path to it, and adds the lab's processes to `own`.
    fn serve(&self, name: &'static str, own: &mut BTreeSet<i32>) -> Result<Path> {
        let program = binaries::find("netd-bench")?.display().to_string();
        // The server enlarges its buffers.
        let options = format!(
            "--name=real --cap-add=NET_ADMIN --publish={PORT}:{}",
            traffic::PORT
        );
        self.create_local(&options, &[&program, "--respond"])?;
        let namespace = self.lab.namespace("client");
        fabric::quicken(&namespace)?;
        for member in integration::netns::all()? {
            if member.starts_with(&self.lab.namespace("n2-")) {
                fabric::quicken(&member)?;
            }
            if member.starts_with(&self.lab.namespace("")) {
                own.extend(process::inside(&member)?.iter().map(|it| it.pid));
            }
        }
        let targets = vec![self.await_port(PORT)?];
        Ok(Path {
            name,
            namespace,
            targets,
            is_download: false,
        })
    }

    pub(super) fn retire(self) {
        drop(self.hosts);
        labs::retire(self.lab);
    }
}
