//! A command beside a task: a health check, or one of `netctl exec`.

use std::env;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitCode, Stdio};

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use shim::{Exec, Status, Task};

use crate::setup::Setup;
use crate::{again, container};

/// Runs a command in the task's namespaces and control groups, as its user, and ends with its code.
pub(crate) fn execute(directory: &str, command: &[&str]) -> Result<ExitCode> {
    let directory = Path::new(directory);
    let task: Task = shim::read(&directory.join(shim::TASK)).context("read the task")?;
    if task.container.is_some() {
        return container::exec(directory, &task, command);
    }
    report_start();
    run(directory, &task, command, Stdio::null())
}

/// Tells netd, which is at stdin, that the time of a health check begins.
pub(crate) fn report_start() {
    let _ = rustix::io::write(std::io::stdin(), b"\n");
}

/// Name of the variable with an [`Exec`]: other users cannot read it, as they can arguments.
pub(crate) const EXEC: &str = "NETD_EXEC";

/// Runs a command beside a task on the host's file system, with this process's input and output.
pub(crate) fn beside(directory: &Path) -> Result<ExitCode> {
    let exec: Exec = serde_json::from_str(&env::var(EXEC)?).context("read what to run")?;
    let mut task: Task = shim::read(&directory.join(shim::TASK)).context("read the task")?;
    task.environment.extend(exec.environment);
    task.directory = exec.directory.or(task.directory);
    task.user = exec.user.or(task.user);
    task.capabilities = task.capabilities.filter(|_| !exec.is_privileged);
    let command: Vec<&str> = exec.command.iter().map(String::as_str).collect();
    run(directory, &task, &command, Stdio::inherit())
}

fn run(directory: &Path, task: &Task, command: &[&str], stdin: Stdio) -> Result<ExitCode> {
    let status: Status = shim::read(&directory.join(shim::STATUS)).context("read the status")?;
    let setup = Setup::new(task, &status.groups)?;
    let first = status
        .pid
        .filter(|_| status.end.is_none())
        .and_then(Pid::from_raw)
        .context("the task does not run")?;
    let first = pidfd_open(first, PidfdFlags::empty()).context("find the task")?;
    let all = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWPID;
    setns(first, all).context("enter the task's namespaces")?;
    let status = again("run", &setup.path())
        .args(command)
        .stdin(stdin)
        .status()
        .context("start a process")?;
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code
        .and_then(|code| u8::try_from(code).ok())
        .map_or(ExitCode::FAILURE, ExitCode::from))
}
