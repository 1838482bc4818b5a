//! Controls the nodes' daemons from outside, like a service manager.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use serde_json::Value;

use super::{Lab, Mode, NodeEntry, TIMEOUT};
use crate::process::Process;
use crate::{api, binaries, command, wait};

/// Number of consecutive checks without a process after which netd counts as ended.
const GONE: u32 = 20;

/// Time limit for netd to end after SIGTERM.
pub(super) const GRACE: Duration = Duration::from_secs(5);

/// The environment in which netd reaches only the lab's own registries and mirrors. A request to any other, Docker Hub
/// included, goes to a proxy on a closed loopback port, and its host name is never looked up.
const NO_PUBLIC_REGISTRY: [&str; 2] = [
    "HTTPS_PROXY=http://127.0.0.1:1",
    "NO_PROXY=198.18.0.0/15,fd18::/15,.test",
];

impl Lab {
    /// Starts every node's netd and waits until all are ready.
    ///
    /// # Errors
    /// When one does not start; the text holds the end of its log.
    pub fn start_all(&mut self) -> Result<()> {
        for node in self.nodes() {
            self.spawn(&node)?;
        }
        self.nodes()
            .iter()
            .try_for_each(|node| self.wait_ready(node))
    }

    /// Starts a node's netd and waits until it is ready.
    ///
    /// # Errors
    /// As [`Lab::start_all`].
    pub fn start(&mut self, node: &str) -> Result<()> {
        self.spawn(node)?;
        self.wait_ready(node)
    }

    /// Starts a node's netd and waits until it answers, ready or not.
    ///
    /// # Errors
    /// When it ends or does not answer.
    pub fn start_unready(&mut self, node: &str) -> Result<()> {
        self.spawn(node)?;
        self.wait_status(node, |_| true)
    }

    /// Starts a node's netd and does not wait.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn spawn(&mut self, node: &str) -> Result<()> {
        if self.is_running(node) {
            bail!("the netd of {node} is running");
        }
        let entry = self.entry(node)?;
        self.preload(node)?;
        let (namespace, socket) = (entry.namespace.clone(), entry.socket.clone());
        fs::create_dir_all(&entry.data_dir).context("make the state directory")?;
        let mut args = self.identity(node)?;
        let flag = |name: &str, value: String| [name.to_owned(), value];
        match self.spec.mode {
            Mode::Gossip => args.extend(self.gossip_args(node)?),
            Mode::Static => {
                let file = self.file("topology.toml").display().to_string();
                args.extend(flag("--static", file));
            }
            Mode::Plain | Mode::Cluster { .. } => {
                args.extend(flag("--advertise-addr", self.vtep(node)?.to_string()));
            }
        }
        args.extend(flag("--node", node.to_owned()));
        args.extend(flag("--socket", socket.display().to_string()));
        args.extend(self.spec.node_args.get(node).cloned().unwrap_or_default());
        let netd = match &self.netd {
            Some(other) => other.clone(),
            None => binaries::find("netd")?,
        };
        // In the environment that its systemd unit gives it.
        let mut words = vec!["MALLOC_ARENA_MAX=1".to_owned()];
        words.extend(NO_PUBLIC_REGISTRY.map(ToOwned::to_owned));
        if self.spec.slow_disks.iter().any(|it| it == node) {
            words.push(format!("LD_PRELOAD={}", self.slow_disk()?.display()));
        }
        words.push(netd.display().to_string());
        words.extend(args);
        let (env, log) = (Path::new("env"), self.log(node));
        let process = Process::spawn_inside(&namespace, env, &words, &log, &namespace)?;
        self.note(node, Some(process))
    }

    /// The library that makes a disk slow.
    fn slow_disk(&self) -> Result<PathBuf> {
        let (source, library) = (self.file("slow_disk.c"), self.file("slow_disk.so"));
        if !library.exists() {
            fs::write(&source, include_str!("slow_disk.c"))?;
            let [source, library] = [&source, &library].map(|it| it.display().to_string());
            command::run("cc", &["-shared", "-fPIC", "-o", &library, &source])?;
        }
        Ok(library)
    }

    /// Ends a node's netd with SIGKILL; the data plane stays.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self, node: &str) -> Result<()> {
        self.daemon(node)?.kill();
        self.note(node, None)
    }

    /// Stops a node's netd by SIGTERM; the data plane stays.
    ///
    /// # Errors
    /// When it does not run, or had to be killed.
    pub fn stop(&mut self, node: &str) -> Result<()> {
        let graceful = self.daemon(node)?.terminate(wait::scaled(GRACE));
        self.note(node, None)?;
        if !graceful {
            bail!("the netd of {node} did not end within {GRACE:?} of SIGTERM");
        }
        Ok(())
    }

    /// Sends SIGHUP to a node's netd: it reads its topology and audits the host.
    ///
    /// # Errors
    /// When it does not run.
    pub fn reload(&self, node: &str) -> Result<()> {
        self.daemon(node)?.signal(rustix::process::Signal::HUP);
        Ok(())
    }

    /// The process of a node's netd.
    ///
    /// # Errors
    /// When there is no such node, or it does not run.
    pub fn daemon(&self, node: &str) -> Result<Process> {
        self.entry(node)?;
        let process = self
            .record
            .daemons
            .get(node)
            .filter(|process| process.is_alive());
        process
            .cloned()
            .with_context(|| format!("the netd of {node} does not run"))
    }

    /// Whether a node's netd runs.
    #[must_use]
    pub fn is_running(&self, node: &str) -> bool {
        self.daemon(node).is_ok()
    }

    /// The nodes whose netd runs.
    #[must_use]
    pub fn running_nodes(&self) -> Vec<String> {
        self.nodes()
            .into_iter()
            .filter(|node| self.is_running(node))
            .collect()
    }

    /// Sends a GET request for a path below `/netd/v1/` to a node's netd.
    ///
    /// # Errors
    /// When it does not answer with 200 and JSON.
    pub fn ask(&self, node: &str, path: &str) -> Result<Value> {
        api::get(&self.socket(node), path)
    }

    /// Runs `netctl` for a node and returns its output.
    ///
    /// # Errors
    /// When it exits with an error; the message contains its standard error.
    pub fn netctl(&self, node: &str, args: &[&str]) -> Result<String> {
        let socket = self.socket(node).display().to_string();
        let all: Vec<&str> = ["--socket", &socket].iter().chain(args).copied().collect();
        command::run(&binaries::find("netctl")?.display().to_string(), &all)
    }

    /// Number of open flows and sockets to a task of a service, on all nodes, through its VIPs and
    /// published ports.
    ///
    /// # Errors
    /// When a node does not answer.
    pub fn active(&self, service: &str, task: &str) -> Result<u64> {
        self.running_nodes()
            .iter()
            .map(|node| self.active_on(node, service, task))
            .sum()
    }

    /// The same for one node.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn active_on(&self, node: &str, service: &str, task: &str) -> Result<u64> {
        let vip = self.ask(node, &format!("vips/{service}"))?;
        let lists = ["Backends", "Published"].map(|key| vip[key].as_array());
        let backends = lists.into_iter().flatten().flatten();
        backends
            .filter(|backend| backend["Endpoint"] == task)
            .map(|backend| backend["Active"].as_u64().context("a count"))
            .sum()
    }

    /// The underlay address that a node announces.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn vtep(&self, node: &str) -> Result<IpAddr> {
        let addresses = &self.entry(node)?.addresses;
        self.spec.vtep.of(addresses).context("no address")
    }

    /// The socket of a node's netd.
    #[must_use]
    pub fn socket(&self, node: &str) -> PathBuf {
        self.file(&format!("{node}.sock"))
    }

    /// The log of a node's netd.
    #[must_use]
    pub fn log(&self, node: &str) -> PathBuf {
        self.file(&format!("{node}.log"))
    }

    /// The number of topologies that a node's netd has applied.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn generation(&self, node: &str) -> Result<u64> {
        let status = self.ask(node, "status")?;
        status["Topology"]["Generation"]
            .as_u64()
            .with_context(|| format!("a status without a generation: {status}"))
    }

    /// The errors of a node's netd about the topology file, as `LINE: MESSAGE`.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn topology_errors(&self, node: &str) -> Result<Vec<String>> {
        let status = self.ask(node, "status")?;
        let errors = status["Topology"]["Errors"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let text = |error: &Value| {
            format!(
                "{}: {}",
                error["Line"],
                error["Message"].as_str().unwrap_or("?")
            )
        };
        Ok(errors.iter().map(text).collect())
    }

    /// Number of packets that a node has dropped for a reason.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn drops(&self, node: &str, reason: &str) -> Result<u64> {
        let drops = self.ask(node, "drops")?;
        let drops = drops.as_array().cloned().unwrap_or_default();
        let matching = drops
            .iter()
            .filter(|drop| drop["Reason"].as_str() == Some(reason));
        Ok(matching.filter_map(|drop| drop["Count"].as_u64()).sum())
    }

    /// The arguments that select a node's netd instance.
    pub(super) fn identity(&self, node: &str) -> Result<Vec<String>> {
        let entry = self.entry(node)?;
        let state = entry.data_dir.display().to_string();
        Ok(["--instance", &entry.namespace, "--state-dir", &state]
            .map(ToOwned::to_owned)
            .to_vec())
    }

    fn entry(&self, node: &str) -> Result<&NodeEntry> {
        let entry = self.record.document.node(node);
        entry.with_context(|| format!("there is no node {node} in the lab {}", self.name()))
    }

    fn wait_ready(&self, node: &str) -> Result<()> {
        self.wait_status(node, |status| status["State"] == "ready")
    }

    fn wait_status(&self, node: &str, is_it: impl Fn(&Value) -> bool) -> Result<()> {
        let (mut last, mut missed) = (None, 0);
        let ended = wait::some(TIMEOUT, &format!("{node} to be ready"), || {
            last = Some(match self.ask(node, "status") {
                Ok(status) if is_it(&status) => return Some(false),
                Ok(status) => anyhow!("its status is {status}"),
                Err(error) => error,
            });
            // During execve(2), a process briefly has no command line.
            missed = if self.is_running(node) { 0 } else { missed + 1 };
            (missed == GONE).then_some(true)
        });
        let problem = match ended {
            Ok(false) => return Ok(()),
            Ok(true) => anyhow!("netd has ended"),
            Err(error) => error,
        };
        let log = fs::read_to_string(self.log(node)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(20)..].join("\n");
        Err(last
            .unwrap_or(problem)
            .context(format!("{node} is not ready; its log ends:\n{end}")))
    }

    fn note(&mut self, node: &str, process: Option<Process>) -> Result<()> {
        // Another `netd-lab` may be starting another node.
        let directory = fs::File::open(self.file("."))?;
        directory.lock()?;
        let saved = super::record::Record::load(self.name())?;
        self.record.daemons = saved.daemons;

        match process {
            Some(process) => self.record.daemons.insert(node.to_owned(), process),
            None => self.record.daemons.remove(node),
        };
        for entry in &mut self.record.document.nodes {
            entry.pid = self.record.daemons.get(&entry.name).map(|it| it.pid);
        }
        self.record.save()
    }
}
