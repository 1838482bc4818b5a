//! Removes a lab, in whatever state it is, from its record.

use std::io::ErrorKind;
use std::path::Path;
use std::thread;
use std::{env, fs};

use anyhow::{Context, Result, anyhow, bail};

use super::Lab;
use super::node::GRACE;
use super::record::directory;
use crate::{binaries, command, netns, wait};

/// Names the directory for the logs of all labs of a test run.
const LOGS: &str = "NETD_TEST_LOGS";

/// Stops the daemons, runs `netd cleanup`, deletes the namespaces with everything in them, and
/// deletes the record. Continues after errors.
///
/// # Errors
/// When there is no such lab, something cannot be removed, or netd has left objects behind.
pub fn down(name: &str) -> Result<()> {
    let lab = Lab::open(name)?;
    let started = started(&lab);
    let mut problems = Problems::default();
    problems.note([lab.remove_swarm()]);
    problems.note(each(&started, |node| match lab.daemon(node) {
        Ok(daemon) if !daemon.terminate(wait::scaled(GRACE)) => {
            bail!("the netd of {node} had to be killed")
        }
        Ok(_) | Err(_) => Ok(()),
    }));
    problems.note(each(&started, |node| {
        lab.clean_and_recycle(node)
            .with_context(|| format!("clean up {node}"))
    }));
    problems.note([netns::delete(&lab.namespace("hold"))]);
    problems.note(each(&lab.record.namespaces, netns::delete));
    problems.note(each(&lab.record.namespaces, remove_files));
    problems.note(each(&started, |node| remove_pins(&lab.namespace(node))));
    problems.note([keep_logs(name).context("keep the logs")]);
    let path = directory(name);
    let removed = fs::remove_dir_all(&path);
    problems.note([removed.with_context(|| format!("remove {}", path.display()))]);
    problems.end()
}

/// Copies the logs of a test's lab. Only `cargo xtask test` knows whether the test has failed, and removes them otherwise.
fn keep_logs(name: &str) -> Result<()> {
    let (Some(logs), Some(test)) = (env::var_os(LOGS), env::var_os("NEXTEST_TEST_NAME")) else {
        return Ok(());
    };
    let place = Path::new(&logs).join(test).join(name);
    copy_logs(&directory(name), &place)?;
    // The logs of dockerd.
    let swarm = directory(name).join("swarm");
    if swarm.is_dir() {
        copy_logs(&swarm, &place.join("swarm"))?;
    }
    Ok(())
}

fn copy_logs(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let is_log = entry.path().extension().is_some_and(|end| end == "log");
        if is_log && entry.file_type()?.is_file() {
            fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// Runs `work` for each name in parallel.
fn each(names: &[String], work: impl Fn(&str) -> Result<()> + Sync) -> Vec<Result<()>> {
    let work = &work;
    thread::scope(|scope| {
        let all: Vec<_> = names
            .iter()
            .map(|it| scope.spawn(move || work(it)))
            .collect();
        let panicked = |_| Err(anyhow!("a panic"));
        all.into_iter()
            .map(|it| it.join().unwrap_or_else(panicked))
            .collect()
    })
}

/// Collects errors while the removal continues.
#[derive(Default)]
struct Problems(Vec<String>);

impl Problems {
    fn note(&mut self, results: impl IntoIterator<Item = Result<()>>) {
        let errors = results.into_iter().filter_map(Result::err);
        self.0.extend(errors.map(|error| format!("{error:#}")));
    }

    fn end(self) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        bail!("{}", self.0.join("; "))
    }
}

/// The nodes whose netd was started at least once.
fn started(lab: &Lab) -> Vec<String> {
    let entries = lab.record.document.nodes.iter();
    entries
        .filter(|node| node.data_dir.exists())
        .map(|node| node.name.clone())
        .collect()
}

impl Lab {
    /// Runs `netd cleanup` on a node and checks that no device is left.
    ///
    /// # Errors
    /// When it fails or leaves a device behind.
    pub fn clean(&self, node: &str) -> Result<()> {
        let netd = binaries::find("netd")?;
        let mut args = vec!["cleanup".to_owned()];
        args.extend(self.identity(node)?);
        let namespace = self.namespace(node);
        command::run_inside(&namespace, &netd.display().to_string(), &args)?;
        let left = self.foreign_devices(node)?;
        if !left.is_empty() {
            bail!("`netd cleanup` left the devices {}", left.join(", "));
        }
        Ok(())
    }

    /// The devices of a node that were not created by the lab.
    ///
    /// # Errors
    /// When the node's devices cannot be listed.
    pub fn foreign_devices(&self, node: &str) -> Result<Vec<String>> {
        let text = command::run(
            "ip",
            &["-n", &self.namespace(node), "-json", "link", "show"],
        )?;
        let links: Vec<serde_json::Value> = serde_json::from_str(&text).context("read links")?;
        let names = links.iter().filter_map(|link| link["ifname"].as_str());
        let ours = |name: &&str| !matches!(*name, "lo" | "eth0" | "cable0" | "cable1");
        Ok(names.filter(ours).map(ToOwned::to_owned).collect())
    }
}

/// Removes files for `ip netns exec`: tests may have edited netd's, which netd then keeps.
fn remove_files(namespace: &str) -> Result<()> {
    let path = Path::new("/etc/netns").join(namespace);
    match fs::remove_dir_all(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", path.display()))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Pins outlive namespaces. Reports those that netd has left, and removes them.
fn remove_pins(instance: &str) -> Result<()> {
    let path = Path::new("/sys/fs/bpf").join(format!("netd-{instance}"));
    if !path.exists() {
        return Ok(());
    }
    fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
    bail!("`netd cleanup` left the pins {}", path.display());
}
