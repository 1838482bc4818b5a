//! A client that writes through one node after the other, and checks that acknowledged writes last.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use integration::lab::Lab;
use integration::{binaries, command};

/// Time between two commands.
const PAUSE: Duration = Duration::from_millis(200);

/// Secrets whose last command was acknowledged, with whether they must exist.
#[derive(Debug, Default)]
pub(crate) struct Writes(BTreeMap<String, bool>);

impl Writes {
    /// Creates and removes secrets through `nodes` while `work` runs.
    pub(crate) fn during(
        lab: &mut Lab,
        nodes: &[&str],
        work: impl FnOnce(&mut Lab) -> Result<()>,
    ) -> Result<Self> {
        let sockets: Vec<_> = nodes.iter().map(|node| lab.socket(node)).collect();
        let netctl = binaries::find("netctl")?.display().to_string();
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            let writer = scope.spawn(|| Self::write(&netctl, &sockets, &is_done));
            let result = work(lab);
            is_done.store(true, Ordering::Relaxed);
            result.and(writer.join().map_err(|_| anyhow!("the writer panicked")))
        })
    }

    fn write(netctl: &str, sockets: &[PathBuf], is_done: &AtomicBool) -> Self {
        let mut secrets = BTreeMap::new();
        for (number, socket) in (0..).zip(sockets.iter().cycle()) {
            if is_done.load(Ordering::Relaxed) {
                break;
            }
            let socket = socket.display().to_string();
            // The time limit ends a command to a node that a failed test has left suspended.
            let start = ["30", netctl, "--socket", &socket, "secret"];
            let run = |args: &[&str]| command::run("timeout", &[&start, args].concat()).is_ok();
            let earlier = format!("secret-{}", number - 2);
            // A command that fails may have had its effect, so its secret is forgotten.
            if number % 4 == 0 && secrets.remove(&earlier).is_some() {
                secrets.extend(run(&["rm", &earlier]).then_some((earlier, false)));
            } else {
                let name = format!("secret-{number}");
                secrets.extend(run(&["create", &name, "/proc/version"]).then_some((name, true)));
            }
            thread::sleep(PAUSE);
        }
        Self(secrets)
    }

    /// Checks that a manager's own copy of the state has the effect of every acknowledged command.
    pub(crate) fn check(&self, lab: &Lab, manager: &str) -> Result<()> {
        let list = ["--stale", "secret", "ls", "--format", "{{.Name}}"];
        let known = lab.netctl(manager, &list)?;
        let is_lost =
            |(name, exists): &(&String, &bool)| known.lines().any(|line| line == *name) != **exists;
        let lost: Vec<_> = self.0.iter().filter(is_lost).collect();
        ensure!(self.0.len() >= 5, "too few writes succeeded: {self:?}");
        ensure!(lost.is_empty(), "{manager} has lost {lost:?} of {self:?}");
        Ok(())
    }
}
