//! Changes of containers that exist, and what is made of their files.

use std::net::IpAddr;
use std::path::PathBuf;

use api::cluster::OptionError;
use api::{Commit, Connecting, ContainerUpdate, RestartPolicy, parse_size};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::super::managed::Names;
use super::super::service::CgroupArgs;
use super::super::value::{nano_cpus, pids, swap};
use super::{InterfaceArgs, restart};

/// Subcommands that change or export containers.
#[derive(Debug, Subcommand)]
pub(crate) enum AlterVerb {
    /// Export a container's file system as a tar archive, without its mounts
    Export(Export),
    /// Create an image from a container
    Commit(CommitArgs),
    /// Rename a container
    Rename {
        /// Name, ID or ID prefix
        #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// New name of the container
        #[arg(value_name = "NEW", value_parser = NonEmptyStringValueParser::new())]
        new: String,
    },
    /// Change limits or the restart policy of containers
    Update(Update),
}

/// Settings that can change while a container runs. Those that are not given stay.
#[derive(Debug, clap::Args)]
pub(crate) struct Update {
    /// Memory limit, such as 64m; 0 for unlimited
    #[arg(short, long, value_name = "BYTES", value_parser = parse_size)]
    memory: Option<u64>,
    /// Limit of memory and swap together, such as 1g; -1 for unlimited swap
    #[arg(long, value_name = "BYTES", value_parser = swap, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// CPU limit, such as 0.5; 0 for unlimited
    #[arg(long, value_name = "CPUS", value_parser = nano_cpus)]
    cpus: Option<u64>,
    /// Maximum processes and threads; 0 for unlimited
    #[arg(long, value_name = "NUMBER", value_parser = pids, allow_negative_numbers = true)]
    pids_limit: Option<u64>,
    #[command(flatten)]
    cgroup: CgroupArgs,
    /// Restart policy: no, on-failure, on-failure:3, always or unless-stopped
    #[arg(long, value_name = "POLICY", value_parser = restart)]
    pub(crate) restart: Option<(RestartPolicy, u64)>,
    #[command(flatten)]
    pub(crate) names: Names,
}

impl Update {
    /// The limits of a container that has had these.
    pub(crate) fn applied_to(
        &self,
        mut update: ContainerUpdate,
    ) -> Result<ContainerUpdate, OptionError> {
        let limits = &mut update.resources;
        let before = limits.limit_memory_bytes;
        limits.limit_memory_bytes = self.memory.unwrap_or(limits.limit_memory_bytes);
        limits.limit_nano_cpus = self.cpus.unwrap_or(limits.limit_nano_cpus);
        limits.limit_pids = self.pids_limit.unwrap_or(limits.limit_pids);
        self.cgroup.clone().apply(&mut update.cgroup);
        let (total, memory) = (self.memory_swap.unwrap_or(0), limits.limit_memory_bytes);
        update.cgroup.set_total_swap(total, (before, memory))?;
        Ok(update)
    }
}

/// Options of `container commit`.
#[derive(Debug, clap::Args)]
pub(crate) struct CommitArgs {
    /// Name, ID or ID prefix
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Name of the new image [default: untagged]
    #[arg(value_name = "IMAGE")]
    image: Option<String>,
    /// Apply a Dockerfile instruction to the image: 'CMD ["nginx"]'
    #[arg(short, long, value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Author of the image
    #[arg(
        short,
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    author: String,
    /// Commit message
    #[arg(
        short,
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    message: String,
    /// Do not pause the container during the commit; its files may be inconsistent
    #[arg(long)]
    no_pause: bool,
}

impl CommitArgs {
    /// Builds the API request.
    pub(crate) fn commit(self) -> Commit {
        Commit {
            name: self.image,
            changes: self.change,
            author: self.author,
            comment: self.message,
            no_pause: self.no_pause,
        }
    }
}

/// Where the files of a container go.
#[derive(Debug, clap::Args)]
pub(crate) struct Export {
    /// File to write the archive to [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Name, ID or ID prefix
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
}

/// One more network for a container.
#[derive(Debug, clap::Args)]
pub(crate) struct Connect {
    /// Alias of the container on the network
    #[arg(long, value_name = "NAME")]
    alias: Vec<String>,
    /// IP address of the container on the network [default: allocated]
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
    #[command(flatten)]
    interface: InterfaceArgs,
    /// Network to connect to
    #[arg(value_name = "NETWORK", value_parser = NonEmptyStringValueParser::new())]
    network: String,
    /// Name, ID or ID prefix
    #[arg(value_name = "CONTAINER", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) container: String,
}

impl Connect {
    /// Builds the API request.
    pub(crate) fn connecting(self) -> Connecting {
        Connecting {
            network: self.network,
            aliases: self.alias,
            address: self.ip,
            interface: self.interface.spec(),
        }
    }
}
