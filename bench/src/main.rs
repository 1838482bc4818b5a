//! `netd-bench`: measurements of the goals in docs/benchmarks.md: each against its peers, in the same run.
//!
//! A figure is a cost: CPU time of everything that an operation makes the machine do, client and
//! server included. Ways that are compared are used in turn, round after round, so that whatever
//! else the machine does meets all of them.

#![forbid(unsafe_code)]

mod backup;
mod catalog;
mod change;
mod cluster;
mod commands;
mod containers;
mod counted;
mod cpu;
mod dns;
mod encrypted;
mod fabric;
mod failover;
mod flat;
mod flows;
mod foreign;
mod gossip;
mod ingress;
mod labs;
mod load;
mod managers;
mod masquerade;
mod measurement;
mod migrate;
mod multicast;
mod observe;
mod overlay;
mod packet;
mod policy;
mod profile;
mod proxy;
mod reference;
mod release;
mod report;
mod restart;
mod rounds;
mod routed;
mod scale;
mod traffic;
mod vip;
mod volume;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Parser, ValueEnum};

use measurement::Measurement;
use report::Row;

/// Measure netd and comparable systems in the same run.
#[derive(Debug, Parser)]
#[command(name = "netd-bench", version, max_term_width = 100)]
struct Arguments {
    /// Measurements to run [default: all].
    #[arg(value_enum)]
    names: Vec<Measurement>,
    /// Print one JSON object per line instead of a table.
    #[arg(long)]
    json: bool,
    /// Number of rounds, 1 to 1,000; results are medians.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    rounds: u16,
    /// Time per system and round in seconds, 0.1 to 600, divided into short turns.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// Also print the CPU time per operation by function, for measurements of traffic, `packet-ns`, `dns` and `proxy`.
    #[arg(long)]
    profile: bool,
    /// Number of services in the large cluster of `commands`.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u16).range(20..=4000))]
    services: u16,
    /// Also run each measurement with the programs of another release in this directory. `cargo xtask bench --last-release` builds them.
    #[arg(long, value_name = "DIRECTORY")]
    against: Option<PathBuf>,
    /// Run a benchmark's server.
    #[arg(long, hide = true, exclusive = true)]
    respond: bool,
}

/// How much work is put into a figure.
#[derive(Clone, Copy, Debug)]
struct Effort {
    /// How many rounds there are, at least 1.
    rounds: usize,
    /// How long each way is used in a round.
    window: Duration,
    /// Whether each way is used once more, to print its profile.
    profiles: bool,
    /// Services in the large cluster of `commands`.
    services: u16,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            progress(&format!("netd-bench: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    if arguments.respond {
        return traffic::respond();
    }
    if !(0.1..=600.0).contains(&arguments.seconds) {
        bail!("--seconds is 0.1 to 600, not {}", arguments.seconds);
    }
    if !rustix::process::geteuid().is_root() {
        bail!("benchmarks need root");
    }
    let effort = Effort {
        rounds: usize::from(arguments.rounds),
        window: Duration::from_secs_f64(arguments.seconds),
        profiles: arguments.profile,
        services: arguments.services,
    };
    let names = match arguments.names.as_slice() {
        [] => Measurement::value_variants(),
        names => names,
    };
    integration::wait::poll_closely();
    let mut failed = Vec::new();
    for name in names {
        let rows = measurement::run(*name, &effort);
        let finished = labs::finish();
        let name = name.to_possible_value().unwrap_or_default();
        match rows {
            Ok(rows) => {
                print(&rows, arguments)?;
                if let Some(directory) = &arguments.against {
                    print(
                        &release::compare(directory, name.get_name(), &rows, &effort)?,
                        arguments,
                    )?;
                }
            }
            // A whole run takes an hour: the other measurements are still wanted.
            Err(error) => {
                progress(&format!("{}: {error:#}", name.get_name()));
                failed.push(name.get_name().to_owned());
            }
        }
        finished?;
    }
    if !failed.is_empty() {
        bail!("failed: {}", failed.join(", "));
    }
    Ok(())
}

fn print(rows: &[Row], arguments: &Arguments) -> Result<()> {
    let mut out = std::io::stdout().lock();
    if !arguments.json {
        return Ok(write!(out, "{}", report::table(rows))?);
    }
    let cpu = cpu::model();
    for row in rows {
        writeln!(out, "{}", report::json(row, cpu.as_deref())?)?;
    }
    Ok(())
}

/// Prints a line on standard error.
fn progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
