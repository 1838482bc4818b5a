//! Labs with a cluster of managers and workers.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::{Lab, Mode, Spec, TIMEOUT};
use crate::{binaries, wait};

/// A node's place on a network of the cluster.
#[derive(Clone, Debug)]
pub struct Place {
    /// The name of its namespace.
    pub namespace: String,
    /// Its first address.
    pub address: IpAddr,
}

impl Lab {
    /// Creates a lab with running daemons, and a cluster if the lab is to have one.
    ///
    /// # Errors
    /// When a step fails; the lab is removed again.
    pub fn started(spec: Spec) -> Result<Self> {
        Self::started_by(spec, None)
    }

    /// The same with another program as netd.
    ///
    /// # Errors
    /// As [`Lab::started`].
    pub fn started_by(spec: Spec, netd: Option<PathBuf>) -> Result<Self> {
        let mut lab = Self::up(spec)?;
        lab.use_netd(netd);
        lab.start_all()?;
        if let Mode::Cluster { managers } = lab.spec.mode {
            lab.form(managers)?;
        }
        Ok(lab)
    }

    /// Initialises a cluster on the first node and joins the others, the first `managers` nodes as
    /// managers.
    ///
    /// # Errors
    /// When a node cannot join.
    pub fn form(&self, managers: u8) -> Result<()> {
        let nodes = self.nodes();
        let (first, others) = nodes.split_first().context("a node")?;
        self.netctl(first, &["cluster", "init"])?;
        let token = |role| {
            let token = self.netctl(first, &["cluster", "token", role, "-q"])?;
            Ok::<_, anyhow::Error>(token.trim().to_owned())
        };
        let (worker, manager) = (token("worker")?, token("manager")?);
        let address = self.vtep(first)?.to_string();
        for (node, index) in others.iter().zip(1..) {
            let token = if index < managers { &manager } else { &worker };
            self.netctl(node, &["cluster", "join", "--token", token, &address])?;
            self.netctl(node, &["member", "ls"])?;
            if index < managers {
                self.netctl(node, &["node", "ls"])?;
            }
        }
        self.wait_managers(managers.into())
    }

    /// Creates the service `web`, published at port 8080, whose tasks report their name; `more` are
    /// further options. Returns once all tasks run.
    ///
    /// # Errors
    /// When the first node is not a manager, or rejects the command.
    pub fn serve_web(&self, replicas: usize, more: &[&str]) -> Result<()> {
        let server = binaries::find("netd-lab")?.display().to_string();
        let replicas = replicas.to_string();
        let mut args = vec![
            "service",
            "create",
            "--name",
            "web",
            "--replicas",
            &replicas,
        ];
        args.extend(["--publish", "8080:8080", "--env", "TASK={{.Task.Name}}"]);
        args.extend(["--env", "NODE={{.Node.Hostname}}"]);
        args.extend(more);
        args.extend(["--on-host", &server, "serve"]);
        self.netctl("n1", &args).map(drop)
    }

    /// Gives a node a place on an attachable network.
    ///
    /// # Errors
    /// When the first node is not a manager, or rejects the command.
    pub fn attach(&self, node: &str, network: &str, name: &str) -> Result<Place> {
        let attach = ["network", "attach", "--node", node, network, name];
        let reported = self.netctl("n1", &attach)?;
        let mut words = reported.split_whitespace();
        let path = words.find_map(|word| word.strip_prefix("--net="));
        let namespace = path.and_then(|path| Path::new(path).file_name()?.to_str());
        let tasks = self.ask_managers("tasks")?;
        let task = tasks.iter().find(|it| it["Name"] == name);
        let address = task.and_then(|it| it["Networks"][0]["Addresses"][0].as_str());
        Ok(Place {
            namespace: namespace.context("how to enter it")?.to_owned(),
            address: address.context("it has an address")?.parse()?,
        })
    }

    /// Waits until `count` managers reach each other and all nodes are ready.
    ///
    /// # Errors
    /// When the time limit is exceeded.
    pub fn wait_managers(&self, count: usize) -> Result<()> {
        let running = self.running_nodes();
        let is_formed = |nodes: &[Value]| {
            let is_ready = |name: &String| {
                let mut nodes = nodes.iter();
                nodes.any(|it| it["Name"] == **name && it["State"] == "ready")
            };
            let status = |wanted: &str| {
                let nodes = nodes.iter();
                nodes.filter(|it| it["ManagerStatus"] == wanted).count()
            };
            status("leader") == 1
                && status("reachable") + 1 == count
                && running.iter().all(is_ready)
        };
        let what = format!("{count} managers keep a cluster of {}", running.join(", "));
        self.wait_on_manager("nodes", &what, |it| is_formed(it))
    }

    /// Waits until `count` tasks of a service run.
    ///
    /// # Errors
    /// When the time limit is exceeded; the message contains the tasks' states.
    pub fn wait_tasks(&self, service: &str, count: usize) -> Result<()> {
        let what = format!("{count} tasks of {service} work");
        self.wait_on_manager("tasks", &what, |tasks| {
            tasks.iter().filter(|it| works(it, service)).count() == count
        })
    }

    /// The running tasks of a service, without those that are to stop.
    ///
    /// # Errors
    /// When no manager answers.
    pub fn running_tasks(&self, service: &str) -> Result<Vec<Value>> {
        let mut tasks = self.ask_managers("tasks")?;
        tasks.retain(|it| works(it, service));
        Ok(tasks)
    }

    /// Reads a list from any manager until it meets a condition.
    ///
    /// # Errors
    /// When the time limit is exceeded; the message contains the last list.
    pub fn wait_on_manager(
        &self,
        path: &str,
        what: &str,
        is_it: impl Fn(&[Value]) -> bool,
    ) -> Result<()> {
        let mut last = "no manager answers".to_owned();
        let done = wait::until(TIMEOUT, what, || match self.ask_managers(path) {
            Ok(list) => {
                let is_so = is_it(&list);
                last = Value::from(list).to_string();
                is_so
            }
            Err(error) => {
                last = format!("{error:#}");
                false
            }
        });
        done.with_context(|| last)
    }

    /// Reads a list from any manager.
    ///
    /// # Errors
    /// When none answers.
    pub fn ask_managers(&self, path: &str) -> Result<Vec<Value>> {
        let mut last = None;
        for node in self.managers() {
            match self.ask(&node, path) {
                Ok(Value::Array(list)) => return Ok(list),
                Ok(other) => bail!("not a list: {other}"),
                Err(error) => last = Some(error),
            }
        }
        Err(last.context("no manager runs")?)
    }

    /// The managers whose netd is running.
    #[must_use]
    pub fn managers(&self) -> Vec<String> {
        let is_manager = |name: &String| {
            let node = self.document().node(name);
            node.is_some_and(|it| it.role == "manager")
        };
        self.running_nodes()
            .into_iter()
            .filter(is_manager)
            .collect()
    }

    /// The leader.
    ///
    /// # Errors
    /// When there is no leader within the time limit.
    pub fn leader(&self) -> Result<String> {
        let leader = |nodes: &[Value]| {
            let mut nodes = nodes.iter();
            let leader = nodes.find(|it| it["ManagerStatus"] == "leader")?;
            leader["Name"].as_str().map(ToOwned::to_owned)
        };
        let asked = wait::some(TIMEOUT, "a manager to lead", || {
            leader(&self.ask_managers("nodes").ok()?)
        });
        asked.context("nobody leads")
    }
}

fn works(task: &Value, service: &str) -> bool {
    task["Service"] == service && task["State"] == "running" && task["DesiredState"] == "running"
}
