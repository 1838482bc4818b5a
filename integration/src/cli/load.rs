//! `serve`, `load`, `ask`.

use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use integration::load::{Mode, Plan};
use integration::probe::{self, Outcome, Transport};
use integration::serve::{PORT, Server};
use integration::{load as client, netns};

#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Task name in the answers.
    #[arg(long, env = "TASK")]
    task: String,
    /// Node name in the answers.
    #[arg(long, env = "NODE")]
    node: String,
    /// Port, both TCP and UDP.
    #[arg(long, default_value_t = PORT)]
    port: u16,
    /// Answer datagrams from the address that the routes select, not from the requested one.
    #[arg(long)]
    naive: bool,
    /// Answer every HTTP request with the status 500.
    #[arg(long, env = "BROKEN")]
    broken: bool,
}

pub(crate) fn serve(arguments: Serve) -> Result<()> {
    let Serve {
        task,
        node,
        port,
        naive,
        broken,
    } = arguments;
    integration::serve::run(Server {
        task,
        node,
        port,
        naive,
        broken,
    })
}

#[derive(Debug, Args)]
pub(crate) struct Load {
    /// Type of operation.
    #[arg(value_enum)]
    mode: Mode,
    /// Server, as ADDRESS:PORT or [ADDRESS]:PORT.
    target: SocketAddr,
    /// Network namespace of the client [default: the present one].
    #[arg(long)]
    namespace: Option<String>,
    /// The source address.
    #[arg(long)]
    source: Option<IpAddr>,
    /// Number of parallel connections.
    #[arg(long, default_value_t = 1)]
    connections: usize,
    /// Duration in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Size of an answer in bytes (stream, udp).
    #[arg(long)]
    size: Option<usize>,
    /// Time limit of one operation in seconds.
    #[arg(long, default_value_t = 5.0)]
    limit: f64,
}

pub(crate) fn load(arguments: &Load) -> Result<()> {
    if let Some(namespace) = &arguments.namespace {
        netns::enter(namespace)?;
    }
    let mut plan = Plan::new(arguments.mode, arguments.target);
    plan.source = arguments.source;
    plan.connections = arguments.connections;
    plan.duration = Some(Duration::try_from_secs_f64(arguments.seconds)?);
    plan.limit = Duration::try_from_secs_f64(arguments.limit)?;
    plan.size = arguments.size.unwrap_or(plan.size);
    let report = client::start(&plan).wait()?;
    writeln!(
        std::io::stdout(),
        "{}",
        serde_json::to_string_pretty(&report)?
    )?;
    Ok(())
}

#[derive(Debug, Args)]
pub(crate) struct Ask {
    /// Protocol.
    #[arg(value_enum)]
    transport: Transport,
    /// Server, as ADDRESS:PORT or [ADDRESS]:PORT.
    target: SocketAddr,
    /// Network namespace of the client [default: the present one].
    #[arg(long)]
    namespace: Option<String>,
}

pub(crate) fn ask(arguments: &Ask) -> Result<()> {
    if let Some(namespace) = &arguments.namespace {
        netns::enter(namespace)?;
    }
    match probe::ask(arguments.transport, arguments.target) {
        Outcome::Answered { answer, own } => {
            writeln!(std::io::stdout(), "{answer} (asked from {own})")?;
            Ok(())
        }
        Outcome::Refused { after } => bail!("{}: refused after {after:?}", arguments.target),
        Outcome::Failed { error } => bail!("{}: {error}", arguments.target),
    }
}
