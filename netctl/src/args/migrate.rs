//! Options of the takeover of a swarm.

use std::time::Duration;

use super::FormatArg;
use super::value::millis;

#[derive(Debug, clap::Args)]
pub(crate) struct Migrate {
    #[command(subcommand)]
    pub(crate) verb: MigrateVerb,
    /// Socket of dockerd on each node; {name} stands for the node's name
    #[arg(
        long,
        global = true,
        value_name = "PATH",
        env = "NETCTL_DOCKER_SOCKET",
        default_value = "/var/run/docker.sock"
    )]
    docker_socket: String,
    /// Accept an obstacle, by the code or name that `migrate plan` shows for it; may be repeated; at a terminal, `move` and `back` ask
    #[arg(long, global = true, value_name = "NAME,...", value_delimiter = ',')]
    ignore: Vec<migrate::Ignore>,
    /// Services of a group in the order of their stops, clients before their servers; others stop first; may be repeated
    #[arg(long, global = true, value_name = "SERVICE,...", value_delimiter = ',')]
    stop_order: Vec<String>,
    /// Time for tasks to stop, or to become healthy; a move that exceeds it is undone
    #[arg(long, global = true, value_name = "TIME", value_parser = millis, default_value = "3m")]
    timeout: u64,
    /// Time for open requests between the switch of ports and the stop of the old tasks
    #[arg(long, global = true, value_name = "TIME", value_parser = millis, default_value = "5s")]
    drain: u64,
    /// Do not wait for the lock of a command that was killed
    #[arg(long, global = true)]
    force: bool,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum MigrateVerb {
    /// Show the stacks that move together, their data, differences and obstacles; changes nothing
    Plan(FormatArg),
    /// Copy node labels, networks, secrets, configs and images; can be repeated
    Prepare,
    /// Move stacks to netd, or continue an interrupted move
    Move(Stacks),
    /// Return stacks to the swarm, with their present data
    Back(Stacks),
    /// Show where each stack runs, and the next command
    Status(FormatArg),
    /// Save the swarm's state, end the swarm, and give netd Docker's socket; there is no way back
    Finish {
        /// End the swarm without asking for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Remove the journal after `back` or `finish`; netd then admits services with the names, ports and volumes of dockerd's
    Forget,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Stacks {
    /// Names of stacks, or of services that are in no stack
    #[arg(value_name = "STACK")]
    pub(crate) names: Vec<String>,
    /// All stacks and services
    #[arg(long)]
    all: bool,
}

impl Migrate {
    pub(crate) fn options(&self) -> migrate::Options {
        migrate::Options {
            socket: self.docker_socket.clone(),
            ignore: self.ignore.clone(),
            stop_order: self.stop_order.clone(),
            timeout: if self.timeout == 0 {
                Duration::MAX
            } else {
                Duration::from_millis(self.timeout)
            },
            drain: Duration::from_millis(self.drain),
            force: self.force,
        }
    }
}
