//! `netd shutdown`: stops all tasks and containers before the host powers off.
//!
//! SIGTERM cannot mean that, since it also precedes a restart of netd alone. The daemon gets [`SIGNAL`] instead.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::config::Config;

/// Has the daemon stop all tasks and containers, and exit.
pub(crate) const SIGNAL: Signal = Signal::POWER;

/// Returns when the daemon and all its tasks and containers have ended.
///
/// # Errors
/// When a daemon runs and cannot be reached.
pub(crate) async fn run(config: &Config) -> Result<()> {
    let (socket, state) = (&config.socket, &config.state_dir);
    let ended = end_daemon(socket);
    ended.with_context(|| format!("signal the netd at {}", socket.display()))?;
    let directory = match File::open(state) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        directory => directory.with_context(|| format!("open {}", state.display()))?,
    };
    // The daemon's own lock. One that runs would restart the containers.
    if matches!(directory.try_lock(), Err(TryLockError::WouldBlock)) {
        bail!(
            "a netd runs with its state in {}: name its socket with --socket",
            state.display()
        );
    }
    node::containers::stop_unsupervised(state).await;
    Ok(())
}

/// Signals the process that listens at `socket`, if there is one, and waits for its end.
fn end_daemon(socket: &Path) -> io::Result<()> {
    let pid = match UnixStream::connect(socket) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::ConnectionRefused
            ) =>
        {
            return Ok(());
        }
        stream => socket_peercred(stream?)?.pid,
    };
    let process = pidfd_open(pid, PidfdFlags::empty())?;
    pidfd_send_signal(&process, SIGNAL)?;
    retry_on_intr(|| poll(&mut [PollFd::new(&process, PollFlags::IN)], None))?;
    Ok(())
}
