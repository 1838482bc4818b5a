//! The node daemon: settings, sockets, and the wiring of the crates.
#![forbid(unsafe_code)]

mod command;
mod config;
mod daemon;
mod logging;
mod shutdown;
mod sockets;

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
