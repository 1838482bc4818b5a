//! The process that stays with a task and outlives netd. It runs itself again in two more roles:
//!
//! ```text
//! netd-shim DIRECTORY            on the host: log, status, signals        (supervisor.rs)
//! └ netd-shim init DIRECTORY     first process of the task's namespaces   (init.rs)
//!   └ netd-shim run FILE         becomes the command                      (run.rs)
//! ```
//!
//! A program that forks and goes on in the child can do little without `unsafe`; one that starts itself again can
//! do anything. A container has an OCI runtime in the place of the two last roles (container.rs).
//!
//! `netd-shim enter DIRECTORY COMMAND…` runs a command beside a task and ends as it does; `netd-shim exec DIRECTORY` runs one
//! whose input and output are frames on stdin and stdout. `netd-shim delete DIRECTORY` removes a container whose supervisor was
//! killed. `netd-shim stat|pack|unpack ROOT PATH MOUNTS…` reads and writes files of a container, and `netd-shim layer ROOT data|names
//! HIDDEN…` its changes. `netd-shim pass` sends its stdin through the socket that is its stdout.
#![forbid(unsafe_code)]

mod collector;
mod container;
mod enter;
mod exec;
mod files;
mod init;
mod listeners;
mod log;
mod log_copy;
mod pack;
mod process;
mod run;
mod setup;
mod signal;
mod supervisor;
mod syslog_format;
mod viewers;

use std::env;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Result, bail};

/// What a shell says of a command that it cannot run.
const CANNOT_RUN: u8 = 127;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match act(&arguments) {
        Ok(code) => code,
        Err(error) => {
            // Whoever does not read it cannot be told.
            let _ = writeln!(io::stderr(), "{error:#}");
            let is_about_files = ["stat", "pack", "unpack"].map(Some);
            let is_about_files = is_about_files.contains(&arguments.first().map(String::as_str));
            let source = error.downcast_ref::<io::Error>().map(io::Error::kind);
            ExitCode::from(match source.filter(|_| is_about_files) {
                Some(io::ErrorKind::NotFound) => shim::NOT_FOUND,
                Some(io::ErrorKind::NotADirectory) => shim::NO_DIRECTORY,
                _ => CANNOT_RUN,
            })
        }
    }
}

fn act(arguments: &[String]) -> Result<ExitCode> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["init", directory] => init::execute(Path::new(directory))?,
        ["run", settings, command @ ..] => return Err(run::become_command(settings, command)),
        ["delete", directory] => container::delete(Path::new(directory))?,
        ["exec", directory] => return exec::execute(Path::new(directory)),
        ["beside", directory] => return enter::beside(Path::new(directory)),
        ["enter", directory, command @ ..] => return enter::execute(directory, command),
        ["stat", root, path, mounts @ ..] => files::stat(root, path, mounts)?,
        ["pack", root, path, mounts @ ..] => pack::pack(root, path, mounts)?,
        ["layer", root, what, hidden @ ..] => pack::pack_layer(root, *what == "data", hidden)?,
        ["unpack", root, path, mounts @ ..] => files::unpack(root, path, mounts)?,
        ["pass"] => shim::descriptor::send(io::stdout(), io::stdin())?,
        [directory] => supervisor::execute(Path::new(directory))?,
        _ => bail!("netd starts this program: netd-shim DIRECTORY"),
    }
    Ok(ExitCode::SUCCESS)
}

/// This program in another role.
fn again(role: &str, path: &Path) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("netd-shim").arg(role).arg(path);
    command
}
