//! The node daemon: drivers and wiring. What to do is decided in `model` and `dataplane`.
#![forbid(unsafe_code)]

mod agent;
mod command;
mod config;
mod daemon;
mod desired;
mod document;
mod logging;
mod shutdown;
mod sinks;
mod sockets;
mod topology_file;

use std::process::ExitCode;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            command::complain(&error);
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<()> {
    if let Some(outcome) = workloads::build::run_as_runtime() {
        return Ok(outcome?);
    }
    command::run(config::Command::read(
        &config::command_line().get_matches(),
    )?)
}
