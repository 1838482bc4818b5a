//! `netd shutdown`: stops all tasks and containers before the host powers off.
//!
//! SIGTERM cannot mean that, since it also precedes a restart of netd alone. The daemon gets [`SIGNAL`] instead.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::sockopt::socket_peercred;
use rustix::process::{PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::config::Config;
use crate::sockets::holder;

/// Has the daemon stop all tasks and containers, and exit.
pub(crate) const SIGNAL: Signal = Signal::POWER;

/// Returns when the daemon and all its tasks and containers have ended.
///
/// # Errors
/// When a daemon runs and cannot be reached.
pub(crate) async fn run(config: &Config) -> Result<()> {
    let (socket, state) = (&config.socket, &config.state_dir);
    // A holder would be mistaken for the daemon. It refuses while that runs, and is of no use after the containers' end.
    let end_holder = || holder::end(&holder::place(&config.instance)).is_ok();
    end_holder();
    let ended = end_daemon(socket);
    end_holder();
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
    workloads::containers::stop_unsupervised(state).await;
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
    let signalled = pidfd_open(pid, PidfdFlags::empty())
        .and_then(|process| pidfd_send_signal(&process, SIGNAL).map(|()| process));
    let process = match signalled {
        // The socket outlives a daemon that has just ended.
        Err(Errno::SRCH) => return Ok(()),
        process => process?,
    };
    retry_on_intr(|| poll(&mut [PollFd::new(&process, PollFlags::IN)], None))?;
    Ok(())
}
