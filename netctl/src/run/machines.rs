//! Machines that get netd's package over SSH.
//!
//! Scripts only read facts and install. All else goes through netd's API, so no token or key is in a command line.

mod add;
mod package;
mod upgrade;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use api::cluster::{Node, Role};
use api::{Client, NodeApi as _, Verdict};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use super::line::Line;
use crate::args::machines::Health;
use crate::failure::Failure;
use crate::message;
use crate::remote::ssh::Machine;
pub(super) use add::add;
use package::{Package, numbers};
pub(super) use upgrade::upgrade;

/// The checks of `doctor` that fail on each manager, whichever node has the fault.
const CLUSTER_CHECKS: [&str; 4] = ["backup", "drain", "floating-address", "volume"];
const OLDEST_KERNEL: &str = "6.1";
/// A jump host takes ten logins at a time.
const CONCURRENCY: usize = 8;
/// Time of a usual restart, for which a wait is not explained.
const QUIET: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A machine that has answered.
struct Server {
    machine: Machine,
    client: Client,
    /// The output of `facts.sh`.
    facts: BTreeMap<String, String>,
}

impl Server {
    async fn inspect(machine: Machine) -> Result<Self, Failure> {
        let text = machine
            .run(
                include_str!("machines/facts.sh"),
                &machine.socket,
                Stdio::null(),
            )
            .await;
        let text = text.map_err(|it| Failure::Over(format!("{machine}: {it}")))?;
        let facts = text
            .lines()
            .filter_map(|it| it.split_once('='))
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Self {
            client: machine.client(),
            machine,
            facts: facts.collect(),
        })
    }

    fn fact(&self, name: &str) -> &str {
        self.facts.get(name).map_or("", String::as_str)
    }

    fn fault(&self, text: impl Display) -> Failure {
        Failure::Over(format!("{}: {text}", self.machine))
    }

    /// The package that it can install.
    fn select<'a>(&self, packages: &'a [Package]) -> Result<&'a Package, Failure> {
        let [user, kernel, init, architecture] =
            ["user", "kernel", "init", "architecture"].map(|it| self.fact(it));
        let reason = if user != "0" {
            format!(
                "the installation needs root, and `sudo -n` fails ({}): let the user run sudo without a password, or use ssh://root@HOST",
                self.fact("sudo")
            )
        } else if numbers(kernel) < numbers(OLDEST_KERNEL) {
            format!(
                "the machine runs Linux {kernel}, and netd needs {OLDEST_KERNEL} or later: upgrade the kernel"
            )
        } else if init != "systemd" || architecture.is_empty() {
            "the package needs dpkg and systemd: install netd from the archive there".to_owned()
        } else if let Some(package) = packages.iter().find(|it| it.architecture == architecture) {
            return Ok(package);
        } else {
            format!(
                "the machine needs a package for {architecture}: name a file netd_VERSION_{architecture}.deb in the command, see --help"
            )
        };
        Err(self.fault(reason))
    }

    async fn install(&self, package: &Package) -> Result<(), Failure> {
        message::note(&format!("{}: installing {}", self.machine, package.version));
        let input = File::open(&package.file).map_err(|source| Failure::File {
            file: package.file.clone(),
            source,
        })?;
        let name = format!("netd_{}_{}", package.version, package.architecture);
        let installed = self
            .machine
            .run(include_str!("machines/install.sh"), &name, input.into())
            .await;
        installed
            .map(drop)
            .map_err(|it| self.fault(format!("install {name}: {it}")))
    }

    /// Fails if a check of `doctor` does that is about this node.
    async fn check_host(&self, health: &Health) -> Result<(), Failure> {
        let mut all = self.client.doctor().await?;
        all.retain(|it| {
            it.verdict == Verdict::Fail
                && !CLUSTER_CHECKS.contains(&&*it.name)
                && !health.ignore.contains(&it.name)
        });
        let lines = Vec::from_iter(all.iter().map(|it| {
            format!(
                "doctor: {0} {1}: {2}; {3} (or use --ignore {0})",
                it.name, it.about, it.message, it.advice
            )
        }));
        lines
            .is_empty()
            .then_some(())
            .ok_or_else(|| Failure::Over(lines.join("\n")))
    }

    async fn wait<T>(
        &self,
        limit_ms: u64,
        check: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        wait(limit_ms, check).await.map_err(|it| self.fault(it))
    }
}

/// Repeats a check until it passes, and shows why it does not.
async fn wait<T>(
    limit_ms: u64,
    mut check: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let (start, limit, mut line) = (
        Instant::now(),
        Duration::from_millis(limit_ms),
        Line::default(),
    );
    loop {
        match check().await.map_err(|it| it.explanation()) {
            Err(_) if start.elapsed() < limit.min(QUIET) => {}
            Err(reason) if start.elapsed() < limit => line.show(&format!("waiting: {reason}")),
            result => {
                line.clear();
                return result
                    .map_err(|it| Failure::Over(format!("still not ready after {limit:?}: {it}")));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn check_ready(node: &Node) -> Result<(), Failure> {
    let state = if node.state != "ready" {
        &node.state
    } else if node.spec.role == Role::Manager
        && !["leader", "reachable"].contains(&&*node.manager_status)
    {
        "not a reachable manager"
    } else {
        return Ok(());
    };
    Err(Failure::Over(format!(
        "node {0} is {state}: see `netctl node inspect {0}`",
        node.name
    )))
}

/// Completes all steps, and reports each failure before the `outcome`.
async fn all<T>(
    steps: impl Iterator<Item = impl Future<Output = Result<T, Failure>>>,
    outcome: &str,
) -> Result<Vec<T>, Failure> {
    let results: Vec<_> = stream::iter(steps).buffered(CONCURRENCY).collect().await;
    for failure in results.iter().filter_map(|result| result.as_ref().err()) {
        message::error(&failure.explanation());
    }
    results
        .into_iter()
        .map(Result::ok)
        .collect::<Option<_>>()
        .ok_or_else(|| Failure::Over(outcome.to_owned()))
}
