//! `netctl`: shows what netd does on this node, over netd's unix socket.
//!
//! Path of a command: [`args`] parses it, [`request`] interprets it, [`run`] queries netd and
//! filters, [`noun`] formats each kind of object, [`output`] writes a table, JSON or a template.
//! Results go to standard output, everything else to standard error.

#![forbid(unsafe_code)]

mod args;
mod cell;
mod failure;
mod noun;
mod output;
mod request;
mod run;
mod watch;

use std::io::{self, BufWriter, IsTerminal, Write};
use std::process::ExitCode;

use clap::FromArgMatches as _;

use args::Args;
use failure::Failure;
use output::Width;
use request::Request;

fn main() -> ExitCode {
    let mut command = args::help::command();
    let args = Args::from_arg_matches(&command.get_matches_mut());
    let args = args.unwrap_or_else(|error| error.format(&mut command).exit());
    let Err(failure) = execute(args) else {
        return ExitCode::SUCCESS;
    };
    let (code, message) = failure.outcome();
    if let Some(message) = message {
        // The exit code reports the failure, too.
        let _ = writeln!(io::stderr(), "netctl: {}", output::plain(&message));
    }
    code
}

fn execute(args: Args) -> Result<(), Failure> {
    let width = if io::stdout().is_terminal() {
        Width::Short
    } else {
        Width::Full
    };
    let request =
        Request::new(args, |name| std::env::var_os(name), width).map_err(Failure::Usage)?;
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Failure::Start)?
        .block_on(run::run(request, &mut BufWriter::new(io::stdout())))
}
