//! Signals by number, including the real-time ones.

use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Sends a signal to a child that has not been reaped. It may have ended just now.
pub(crate) fn send(pid: Pid, number: u8) {
    if let Ok(signal) = Signal::try_from(i32::from(number)) {
        let _ = kill(pid, signal);
        return;
    }
    // Neither nix nor rustix sends a real-time signal without `unsafe`.
    let _ = Command::new("/bin/sh")
        .args(["-c", &format!("kill -{number} {pid}")])
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .status();
}
