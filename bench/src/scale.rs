//! `cluster-scale`: large clusters through a real manager, until a real worker's kernel has them.
//!
//! n1 is the manager and n2 the worker. The tasks run on [`simulated`] nodes.

mod simulated;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{api, binaries, process, wait};
use serde_json::{Value, json};

use self::simulated::Host;
use super::report::{Row, median};
use super::rounds::{self, Comparison, Contest, Ratio};
use super::traffic::{self, Path, Work};
use super::{Effort, fabric, managers, progress};
use crate::labs;

const NAME: &str = "cluster-scale";
/// Hosts of simulated nodes, and nodes on each: a node runs 253 tasks at most.
const HOSTS: u8 = 5;
const NODES: usize = 20;
/// Published by the one service whose task is real.
const PORT: u16 = 8080;
/// Clients that create services at the same time.
const CLIENTS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) fn run(effort: &Effort) -> Result<Vec<Row>> {
    let ten = |port: u16| service(10, port..port + 1);
    progress("cluster-scale: 2,000 published services of ten replicas");
    let mut large = Cluster::start("large")?;
    let programmed = large.program((10_000..12_000).map(ten).collect())?;
    let (change, spread) = median(&large.changes(4 * effort.rounds)?).context("no change")?;
    let mut rows = vec![
        Row::absolute(NAME, "programmed", programmed, "s"),
        Row {
            spread: Some(spread),
            ..Row::absolute(NAME, "change", change, "s")
        },
        Row::absolute(NAME, "memory", large.memory("n2")?, "MB"),
        Row::absolute(NAME, "memory-manager", large.memory("n1")?, "MB"),
    ];
    progress("cluster-scale: connections, against ten services");
    let mut small = Cluster::start("small")?;
    small.program((10_000..10_010).map(ten).collect())?;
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
    Ok(rows)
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
}

impl Cluster {
    pub(super) fn start(prefix: &str) -> Result<Self> {
        let mut lab = Lab::up(Spec {
            mode: Mode::Plain,
            ..Spec::new(&Spec::unique_name(prefix), 2 + HOSTS)
        })?;
        lab.start("n1")?;
        lab.start("n2")?;
        lab.netctl("n1", &["cluster", "init"])?;
        let token = lab.netctl("n1", &["cluster", "token", "worker", "-q"])?;
        let manager = SocketAddr::new(lab.vtep("n1")?, 2377).to_string();
        lab.netctl(
            "n2",
            &["cluster", "join", "--token", token.trim(), &manager],
        )?;
        let host = |number| Host::start(&lab, number, &manager, token.trim());
        let hosts = (3..3 + HOSTS).map(host).collect::<Result<_>>()?;
        let is_ready = |node: &Value| node["State"] == "ready";
        wait::until(TIMEOUT, "all nodes are ready", || {
            let nodes = lab.ask("n1", "nodes").unwrap_or_default();
            let ready = nodes
                .as_array()
                .into_iter()
                .flatten()
                .filter(|it| is_ready(it));
            ready.count() == 2 + usize::from(HOSTS) * NODES
        })?;
        Ok(Self {
            hosts,
            lab,
            tasks: 0,
        })
    }

    /// Creates services; returns the seconds from the first request until the kernels have all tasks.
    pub(super) fn program(&mut self, services: Vec<Value>) -> Result<f64> {
        let replicas = |it: &Value| it["Mode"]["Replicated"]["Replicas"].as_u64();
        self.tasks += services.iter().filter_map(replicas).sum::<u64>();
        let (socket, begin) = (self.lab.socket("n1"), Instant::now());
        let create = |all: &[Value]| {
            let mut all = all.iter();
            all.try_for_each(|it| api::create(&socket, "services", it).map(drop))
        };
        std::thread::scope(|scope| {
            let shares = services.chunks(services.len().div_ceil(CLIENTS));
            let clients: Vec<_> = shares.map(|it| scope.spawn(|| create(it))).collect();
            let mut clients = clients.into_iter();
            clients.try_for_each(|it| it.join().ok().context("a client has panicked")?)
        })?;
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
        let endpoints = self.lab.ask("n2", "endpoints")?;
        let endpoints = endpoints.as_array().into_iter().flatten();
        let backends = endpoints.filter(|it| it["Local"] == false && it["State"] == "ready");
        let count = backends.count() as u64;
        ensure!(
            status["State"] == "ready" && count == self.tasks,
            "the worker has {count} of {} backends: {status}",
            self.tasks
        );
        Ok(time)
    }

    /// Ends tasks one by one; returns the seconds until the kernels have each change.
    fn changes(&self, count: usize) -> Result<Vec<f64>> {
        let host = self.hosts.first().context("no host")?;
        let change = |key| {
            let begin = Instant::now();
            host.write(vec![(key, None)])?;
            Ok(begin.elapsed().as_secs_f64())
        };
        host.endpoints(count).into_iter().map(change).collect()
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
        let port = format!("--publish={PORT}:{}", traffic::PORT);
        let create = [
            "service",
            "create",
            "--name=real",
            "--constraint=node.hostname==n2",
            // The server enlarges its buffers.
            "--cap-add=NET_ADMIN",
        ];
        self.lab.netctl(
            "n1",
            &[&create[..], &[&port, &program, "--respond"]].concat(),
        )?;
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
        let target = SocketAddr::new(self.lab.vtep("n2")?, PORT);
        // In a large cluster the kernel gets a backend some time after its task runs.
        integration::netns::inside(&namespace, || {
            wait::until(TIMEOUT, "the task answers", || {
                TcpStream::connect(target).is_ok()
            })
        })??;
        let targets = vec![target];
        Ok(Path {
            name,
            namespace,
            targets,
        })
    }

    pub(super) fn retire(self) {
        drop(self.hosts);
        labs::retire(self.lab);
    }
}
