//! Notifies systemd, if present.

use std::time::Duration;

use sd_notify::NotifyState;
use tracing::warn;

use workloads::agent::State;

/// The first pass is done, or a reload is.
pub(super) fn ready(state: &State) {
    let status = summary(state);
    send_state(&[NotifyState::Ready, NotifyState::Status(&status)]);
}

/// The topology is read again.
pub(super) fn reloading() {
    match NotifyState::monotonic_usec_now() {
        Ok(now) => send_state(&[NotifyState::Reloading, now]),
        Err(error) => warn!(%error, "cannot notify the service manager of the reload"),
    }
}

/// The daemon is about to end.
pub(super) fn stopping() {
    send_state(&[NotifyState::Stopping]);
}

/// Interval of [`alive`]. A step of the loop may take the rest of the service manager's limit.
pub(super) fn watchdog() -> Option<Duration> {
    sd_notify::watchdog_enabled()
        .map(|limit| limit / 10)
        .filter(|it| !it.is_zero())
}

/// The loop turns.
pub(super) fn alive() {
    if watchdog().is_some() {
        send_state(&[NotifyState::Watchdog]);
    }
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
