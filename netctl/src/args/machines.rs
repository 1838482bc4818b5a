//! Options of the commands that install packages over SSH.

use std::path::PathBuf;

use super::value::millis;
use crate::remote::ssh::Machine;

#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    /// Machines with Debian or Ubuntu: ssh://USER@HOST[:PORT], for root or a user with sudo
    #[arg(required = true, value_name = "URL")]
    pub(crate) machines: Vec<Machine>,
    /// Join the machines as managers
    #[arg(long)]
    pub(crate) manager: bool,
    /// Package for machines without netd; repeat it for each architecture [default: the packages of the cluster's release in this directory]
    #[arg(long, value_name = "FILE")]
    pub(crate) package: Vec<PathBuf>,
    /// Interface by which each machine reaches the others [default: detected from the routes]
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    #[command(flatten)]
    pub(crate) health: Health,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Upgrade {
    /// Package files named netd_VERSION_ARCH.deb, one for each architecture
    #[arg(required = true, value_name = "PACKAGE")]
    pub(crate) packages: Vec<PathBuf>,
    /// SSH URL of each node, with {address} or {name}; the user must be root or have sudo
    #[arg(long, value_name = "URL", default_value = "ssh://root@{address}")]
    pub(crate) ssh: String,
    /// Upgrade the last node without a question
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Check the nodes and show the order of their upgrades, but install nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) health: Health,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Health {
    /// Time for each node to become healthy
    #[arg(long, value_name = "TIME", value_parser = millis, default_value = "2m")]
    pub(crate) timeout: u64,
    /// Name of a failing check of `netctl doctor` to ignore; in an upgrade also of a service that lacks tasks or a node that is down; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) ignore: Vec<String>,
}
