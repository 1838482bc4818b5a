//! The process around the agent: its signals, and the notifications to systemd, if that is present.

use std::sync::Arc;
use std::time::Duration;

use agent::State;
use anyhow::{Context as _, Result};
use sd_notify::NotifyState;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::{self, Interval};
use tracing::warn;

use agent::{Request, Supervisor};

/// All that can stop or reload the daemon.
#[derive(Debug)]
pub(super) struct Process {
    /// Stops the daemon, after a request of the API or a shutdown of the node.
    pub(super) end: Arc<Notify>,
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    /// `None` if the service manager has no watchdog.
    watchdog: Option<Interval>,
}

impl Process {
    /// Takes over the signals, which then wait for the agent's loop.
    pub(super) fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).context("listen for signals");
        Ok(Self {
            end: Arc::default(),
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: listen(SignalKind::hangup())?,
            watchdog: watchdog_period().map(time::interval),
        })
    }
}

impl Supervisor for Process {
    /// Feeds the watchdog meanwhile. Only the agent's loop polls this future, so a loop that hangs starves the watchdog.
    async fn request(&mut self) -> Request {
        loop {
            let watchdog = async { Some(self.watchdog.as_mut()?.tick().await) };
            tokio::select! {
                biased;
                _ = self.terminate.recv() => return Request::Stop,
                _ = self.interrupt.recv() => return Request::Stop,
                () = self.end.notified() => return Request::Stop,
                Some(_) = watchdog => send_state(&[NotifyState::Watchdog]),
                _ = self.hangup.recv() => return Request::Reload,
            }
        }
    }

    fn reloading(&self) {
        match NotifyState::monotonic_usec_now() {
            Ok(now) => send_state(&[NotifyState::Reloading, now]),
            Err(error) => warn!(%error, "cannot notify the service manager of the reload"),
        }
    }

    fn ready(&self, state: &State) {
        let status = summary(state);
        send_state(&[NotifyState::Ready, NotifyState::Status(&status)]);
    }
}

/// The daemon is about to end.
pub(super) fn stopping() {
    send_state(&[NotifyState::Stopping]);
}

/// A tenth of the service manager's limit, so that one step of the loop may take the rest.
fn watchdog_period() -> Option<Duration> {
    sd_notify::watchdog_enabled()
        .map(|limit| limit / 10)
        .filter(|period| !period.is_zero())
}

fn send_state(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        warn!(%error, "cannot notify the service manager");
    }
}

/// One line for `systemctl status`.
fn summary(state: &State) -> String {
    if let Some(error) = state.load.errors.first() {
        return format!("degraded: {error}");
    }
    if let Some(problem) = state.problems.first() {
        return format!("degraded: {}", problem.message);
    }
    format!(
        "ready: generation {} of {}",
        state.load.generation,
        state.load.file.display()
    )
}
