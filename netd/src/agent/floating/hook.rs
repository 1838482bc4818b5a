//! The operator's program that tells a cloud where a floating address is: `HOOK take|release ADDRESS`.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use gossip::floating::{Claim, Stance};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(5);
/// Failed calls after which a new holder makes way.
const ATTEMPTS: u32 = 3;
/// Characters of the program's last line of errors that are reported.
const MAX_MESSAGE: usize = 200;

/// Runs the program for one address, one call at a time. A call that is due still runs after the drop.
pub(super) struct Hook {
    is_held: watch::Sender<bool>,
    outcome: watch::Sender<Outcome>,
}

/// The calls of `take` since the node has got the address.
#[derive(Default)]
struct Outcome {
    /// Whether it has had the address before a restart, with an unknown outcome.
    is_inherited: bool,
    has_succeeded: bool,
    is_resting: bool,
    failures: u32,
    /// The error of the last one.
    fault: String,
    /// Why the last `release` has not succeeded.
    unreleased: Option<String>,
}

impl Hook {
    pub(super) fn start(program: PathBuf, address: IpAddr, is_leased: bool) -> Self {
        let ((is_held, wanted), outcome) = (
            watch::channel(false),
            watch::Sender::new(Outcome {
                is_inherited: is_leased,
                ..Outcome::default()
            }),
        );
        tokio::spawn(follow(program, address, wanted, outcome.clone()));
        Self { is_held, outcome }
    }

    /// Has `take` run until it succeeds, unless it has.
    pub(super) fn take(&self) {
        self.is_held
            .send_if_modified(|it| !std::mem::replace(it, true));
    }

    /// Has `take` run again: the call of another node may have ended later.
    pub(super) fn repeat(&self) {
        self.outcome.send_modify(|it| it.is_resting = false);
        self.is_held.send_replace(true);
    }

    /// Ends the attempts of a former holder without a `release`: one might overtake that of its successor.
    pub(super) fn rest(&self) {
        self.outcome
            .send_modify(|it| (it.is_resting, it.failures) = (true, 0));
    }

    /// Has `release` run once, if the address was taken.
    pub(super) fn release(&self) {
        let is_due = *self.is_held.borrow() || self.outcome.borrow().is_inherited;
        self.outcome.send_replace(Outcome {
            unreleased: is_due.then(|| Stance::HOOK_RUNS.to_owned()),
            ..Outcome::default()
        });
        if is_due {
            self.is_held.send_replace(false);
        }
    }

    /// The claim for a removed address, until `release` has succeeded.
    pub(super) fn last_claim(&self) -> Option<Claim> {
        let fault = self.outcome.borrow().unreleased.clone()?;
        Some(Claim {
            term: 0,
            stance: Stance::Unfit(format!("{}{fault}", Stance::UNRELEASED)),
        })
    }

    /// The error of the last call; empty after a success.
    pub(super) fn fault(&self) -> String {
        let outcome = self.outcome.borrow();
        if outcome.has_succeeded || outcome.failures > 0 {
            outcome.fault.clone()
        } else {
            Stance::HOOK_RUNS.to_owned()
        }
    }

    /// Whether the cloud may route the address here.
    pub(super) fn may_be_routed(&self) -> bool {
        let outcome = self.outcome.borrow();
        outcome.has_succeeded || outcome.is_inherited
    }

    /// Whether the cloud has never been told of this holder, in several attempts.
    pub(super) fn is_broken(&self) -> bool {
        let outcome = self.outcome.borrow();
        !outcome.has_succeeded && outcome.failures >= ATTEMPTS
    }
}

async fn follow(
    program: PathBuf,
    address: IpAddr,
    mut wanted: watch::Receiver<bool>,
    report: watch::Sender<Outcome>,
) {
    let mut must_retry = false;
    loop {
        tokio::select! {
            changed = wanted.changed() => if changed.is_err() { return },
            () = sleep(RETRY), if must_retry => if report.borrow().is_resting { continue },
        }
        let is_held = *wanted.borrow_and_update();
        let verb = if is_held { "take" } else { "release" };
        let (mut released, start) = (wanted.clone(), Instant::now());
        let fault = tokio::select! {
        outcome = call(&program, verb, address) => outcome.err(),
        // A slow `take` would overtake that of the next holder.
        Ok(_) = released.wait_for(|it| !it), if is_held => continue,
        };
        let fault = fault.map(|it| format!("{} {verb} {address}: {it}", program.display()));
        must_retry = is_held && fault.is_some();
        if let Some(fault) = fault.as_ref().filter(|it| **it != report.borrow().fault) {
            warn!(fault, "the address hook has failed");
        }
        if is_held {
            report.send_modify(|it| {
                it.has_succeeded |= fault.is_none();
                it.failures += if start.elapsed() >= TIMEOUT {
                    ATTEMPTS
                } else {
                    fault.is_some().into()
                };
                it.fault = fault.unwrap_or_default();
            });
        } else {
            report.send_modify(|it| it.unreleased = fault);
        }
    }
}

/// Starts the leader of a process group, which kills it when its input closes: at its drop, and however netd ends.
fn start_group() -> io::Result<Child> {
    Command::new("/bin/sh")
        .args(["-c", "read -r _; kill -KILL 0"])
        .stdin(Stdio::piped())
        .process_group(0)
        .spawn()
}

async fn call(program: &Path, verb: &str, address: IpAddr) -> Result<(), String> {
    let mut leader = start_group().map_err(|it| format!("start /bin/sh: {it}"))?;
    let mut command = Command::new(program);
    command
        .args([verb, &address.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(leader.id().unwrap_or_default().cast_signed());
    let child = command.spawn().map_err(|it| it.to_string())?;
    let output = timeout(TIMEOUT, child.wait_with_output()).await;
    let output = output.map_err(|_| format!("no end after {} s", TIMEOUT.as_secs()))?;
    // Programs that the call has left in the background stay.
    drop(leader.kill().await);
    let output = output.map_err(|it| it.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = errors.trim().lines().next_back().unwrap_or("no message");
    let last: String = last.chars().take(MAX_MESSAGE).collect();
    Err(format!("{}: {last}", output.status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_ends_with_the_pipe_of_its_daemon() {
        use std::os::unix::process::ExitStatusExt as _;

        let leader = start_group().unwrap();
        let group = leader.id().unwrap().cast_signed();
        let call = Command::new("sleep").arg("60").process_group(group).spawn();
        drop(leader);
        assert_eq!(call.unwrap().wait().await.unwrap().signal(), Some(9));
    }

    #[tokio::test]
    async fn a_restart_is_no_success() {
        let hook = Hook::start("/bin/false".into(), [192, 0, 2, 50].into(), true);
        assert!(hook.may_be_routed() && hook.fault() == Stance::HOOK_RUNS);
        hook.outcome.send_modify(|it| it.failures = ATTEMPTS - 1);
        hook.take();
        hook.outcome
            .subscribe()
            .wait_for(|it| it.failures == ATTEMPTS)
            .await
            .unwrap();
        assert!(hook.is_broken());
    }
}
