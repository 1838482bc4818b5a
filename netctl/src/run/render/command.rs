//! The command of `--exec`. It gets nothing from the catalog but the output file.

use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::failure::Failure;

/// Runs a shell command in a process group of its own, which is killed after `limit`.
pub(super) async fn run(line: &str, limit: Duration) -> Result<(), Failure> {
    let failed = |why: String| Failure::Over(format!("command `{line}`: {why}"));
    let mut command = Command::new("/bin/sh");
    command.args(["-c", line]).stdin(Stdio::null());
    let child = command.process_group(0).spawn();
    let mut child = child.map_err(|error| failed(error.to_string()))?;
    let group = Pid::from_child(&child);
    let Ok(waited) = timeout(limit, spawn_blocking(move || child.wait())).await else {
        // An error means that it has just ended.
        let _ = kill_process_group(group, Signal::KILL);
        return Err(failed(format!("killed after {limit:?}")));
    };
    match waited.unwrap_or_else(|error| Err(error.into())) {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(failed(status.to_string())),
        Err(error) => Err(failed(error.to_string())),
    }
}
