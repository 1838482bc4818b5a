//! `netctl`: the command line of netd, on a node or from [another machine](remote).
//!
//! Path of a command: [`args`] parses it, [`run`] sends its requests to netd, [`noun`] formats
//! each kind of object, [`output`] writes a table, JSON or a template. A command that waits for
//! services asks [`judge`] whether they have converged.
//! Results go to standard output, every [`message`] to standard error.

#![forbid(unsafe_code)]

mod args;
mod cell;
mod failure;
mod judge;
mod message;
mod noun;
mod output;
mod remote;
mod run;
mod watch;

use std::io::{self, BufWriter};
use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches as _};

use args::Args;
use failure::Failure;

fn main() -> ExitCode {
    let mut command = args::help::command();
    let matches = command.get_matches_mut();
    let args = Args::from_arg_matches(&matches);
    let args = args.unwrap_or_else(|error| error.format(&mut command).exit());
    let Err(failure) = execute(args, &matches) else {
        return ExitCode::SUCCESS;
    };
    let (code, text) = failure.outcome();
    if let Some(text) = text {
        message::error(&text);
    }
    code
}

fn execute(args: Args, matches: &ArgMatches) -> Result<(), Failure> {
    args::check_format(matches)?;
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Failure::Start)?
        .block_on(run::run(args, &mut BufWriter::new(io::stdout())))
}
