//! A swarm of Docker's own daemons on the nodes of a lab, beside a cluster of netd. Its files are in `swarm/`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::{Lab, Mode, Spec, TIMEOUT};
use crate::process::{self, Process};
use crate::{command, wait};

const DIRECTORY: &str = "swarm";

impl Lab {
    /// Starts both clusters. The first node is the manager of each.
    ///
    /// # Errors
    /// When a step fails; the lab is removed again.
    pub fn with_swarm(spec: Spec) -> Result<Self> {
        Self::with_swarm_of(spec, None)
    }

    /// The same with the packages of a newer dockerd, which are unpacked at `root`. Each node but the first has containerd's image store.
    ///
    /// # Errors
    /// When a step fails; the lab is removed again.
    pub fn with_swarm_of(mut spec: Spec, root: Option<&Path>) -> Result<Self> {
        for node in spec.node_names() {
            spec.node_args
                .entry(node)
                .or_default()
                .push("--gossip-port=7950".to_owned());
        }
        let mut lab = Self::up(Spec {
            mode: Mode::Plain,
            ..spec
        })?;
        let nodes = lab.nodes();
        fs::create_dir(lab.file(DIRECTORY))?;
        nodes
            .iter()
            .try_for_each(|it| lab.start_dockerd(it, root))?;
        lab.start_all()?;
        for node in &nodes {
            wait::until(TIMEOUT, "dockerd answers", || {
                lab.dockerd(node, &["version"]).is_ok()
            })?;
        }
        let address = lab.vtep("n1")?;
        lab.dockerd(
            "n1",
            &["swarm", "init", "--advertise-addr", &address.to_string()],
        )?;
        lab.netctl(
            "n1",
            &[
                "cluster",
                "init",
                "--listen-addr=0.0.0.0:2378",
                "--data-path-port=4790",
            ],
        )?;
        let tokens = [
            lab.dockerd("n1", &["swarm", "join-token", "-q", "worker"])?,
            lab.netctl("n1", &["cluster", "token", "-q", "worker"])?,
        ];
        for node in &nodes[1..] {
            lab.dockerd(
                node,
                &[
                    "swarm",
                    "join",
                    "--token",
                    tokens[0].trim(),
                    &format!("{address}:2377"),
                ],
            )?;
            lab.netctl(
                node,
                &[
                    "cluster",
                    "join",
                    "--token",
                    tokens[1].trim(),
                    &format!("{address}:2378"),
                ],
            )?;
        }
        Ok(lab)
    }

    fn start_dockerd(&self, node: &str, root: Option<&Path>) -> Result<()> {
        let settings = serde_json::json!({"features": {"containerd-snapshotter": root.is_some() && node != "n1"}});
        let (directory, namespace) = (self.file(DIRECTORY), self.namespace(node));
        let unshare = [
            "--mount-proc",
            "--uts",
            "--pid",
            "--kill-child",
            &format!("--wd={}", directory.display()),
        ]
        .map(str::to_owned);
        let script = [
            "sh",
            "-c",
            include_str!("dockerd.sh"),
            "dockerd.sh",
            node,
            &self.cgroup(),
            &root.unwrap_or(Path::new("")).to_string_lossy(),
            &settings.to_string(),
        ]
        .map(str::to_owned);
        let log = directory.join(format!("{node}.log"));
        Process::spawn_inside(
            &namespace,
            "unshare".as_ref(),
            &[&unshare[..], &script].concat(),
            &log,
            &self.cgroup(),
        )
        .map(drop)
    }

    fn cgroup(&self) -> String {
        format!("swarm-of-{}", self.name())
    }

    /// The socket of a node's dockerd.
    #[must_use]
    pub fn dockerd_socket(&self, node: &str) -> PathBuf {
        self.file(&format!("{DIRECTORY}/{node}.sock"))
    }

    /// Runs Docker's client against a node's dockerd.
    ///
    /// # Errors
    /// When it fails.
    pub fn dockerd(&self, node: &str, args: &[&str]) -> Result<String> {
        let host = format!("--host=unix://{}", self.dockerd_socket(node).display());
        command::run("docker", &[&[&*host], args].concat())
    }

    /// Runs `netctl migrate`; returns its output and its progress.
    ///
    /// # Errors
    /// When it fails.
    pub fn migrate(&self, args: &str) -> Result<String> {
        let [netctl, socket, dockerd] = [
            crate::binaries::find("netctl")?,
            self.socket("n1"),
            self.dockerd_socket("{name}"),
        ]
        .map(|it| it.display().to_string());
        // The shop listens only on IPv4, which its clients in a lab use.
        command::run(
            "sh",
            &[
                "-c",
                r#""$0" --socket "$1" migrate --docker-socket "$2" $3 --ignore ipv6 2>&1"#,
                &netctl,
                &socket,
                &dockerd,
                args,
            ],
        )
    }

    /// Kills the daemons with their containers, and removes their bridges and control groups.
    pub(super) fn remove_swarm(&self) -> Result<()> {
        if !self.file(DIRECTORY).exists() {
            return Ok(());
        }
        let is_init = |it: &Process| {
            fs::read_to_string(format!("/proc/{}/cmdline", it.pid))
                .is_ok_and(|it| it.contains("dockerd.sh"))
        };
        for node in self.nodes() {
            process::inside(&self.namespace(&node))?
                .into_iter()
                .filter(is_init)
                .for_each(|it| it.kill());
            for device in self.foreign_devices(&node)? {
                if ["docker", "veth", "br-"]
                    .iter()
                    .any(|it| device.starts_with(it))
                {
                    // The kernel may be removing it.
                    let _ = command::run(
                        "ip",
                        &["-n", &self.namespace(&node), "link", "delete", &device],
                    );
                }
            }
        }
        let script = r#"for it in /sys/fs/cgroup/$0 /sys/fs/cgroup/*/$0; do test ! -e $it || find $it -type d -delete || exit; done"#;
        wait::until(TIMEOUT, "the containers of dockerd end", || {
            command::run("sh", &["-c", script, &self.cgroup()]).is_ok()
        })
    }
}
