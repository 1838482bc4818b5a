//! Subcommands for volumes.

use std::path::PathBuf;

use api::VolumeSpec;
use clap::Subcommand;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};

use super::value::{Pair, label, labels, pair};
use super::{NoFilter, Verbs};

/// Subcommands for volumes.
#[derive(Debug, Subcommand)]
pub(crate) enum VolumeVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    /// Create a volume, unless it exists
    ///
    /// Volumes that a container names are created automatically. Example for an NFS export:
    /// netctl volume create -o type=nfs -o device=:/export -o o=addr=192.0.2.9 share
    Create(Create),
    /// Remove volumes and their data
    Rm {
        /// Volume names
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
        /// Remove the volumes from this node of the cluster; on managers only [default: the local node]
        #[arg(long)]
        node: Option<String>,
    },
    /// Move a volume and its tasks to another node
    ///
    /// The files are copied while the tasks run. Then the tasks stop until all files have been compared. If anything
    /// fails, they go on where they were. Volumes that share a task move together. The old node keeps its files as
    /// NAME.old-XXXXXX, in place of those from an earlier move. A move to the present owner cancels a move.
    Move {
        /// Volume name
        name: String,
        /// Name or ID of the node that gets the volume
        node: String,
        /// Return at once; `netctl volume ls` shows the progress
        #[arg(short, long)]
        detach: bool,
    },
    /// Let tasks start again after a volume's node or disk is lost
    ///
    /// Turn the lost node off first: netd cannot know whether its tasks still write. Unless NODE has a copy, this names
    /// the newest backup and the time that is lost with it, and asks. To use an archive instead:
    /// netctl volume import data --node n3 -i data.tar && netctl volume recover data n3
    Recover {
        /// Volume name, or another name from `netctl backup status`
        name: String,
        /// Node whose copy becomes the valid copy, or that gets the backup; none for a volume on a device, such as NFS
        node: Option<String>,
        /// Start with an empty volume if NODE has no copy
        #[arg(long, requires = "node")]
        empty: bool,
        /// Use the newest backup up to this time, as in `netctl backup restore`
        #[arg(long, value_name = "TIME", value_parser = super::value::since, conflicts_with = "empty")]
        at: Option<api::Timestamp>,
        /// Restore the newest backup without asking
        #[arg(short, long, conflicts_with = "empty")]
        yes: bool,
    },
    /// Write a volume's files as a tar archive; its containers are paused meanwhile
    Export {
        #[command(flatten)]
        volume: Place,
        /// Write to this file, which is replaced only by a complete archive [default: standard output]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Replace a volume's files by those of a tar archive
    ///
    /// The archive is extracted first; a damaged one changes nothing. Then the volume's containers are stopped, and
    /// start again with the new files. The earlier files are kept as NAME.old-XXXXXX.
    Import {
        #[command(flatten)]
        volume: Place,
        /// Read this uncompressed archive [default: standard input]
        #[arg(short, long, value_name = "FILE")]
        input: Option<PathBuf>,
    },
    /// Remove all unused volumes and their data
    ///
    /// On this node only. This includes volumes of removed services, and the copies that moves have left behind.
    /// A volume that a service names stays, and so do the files that an import or a recovery has replaced. Without the
    /// managers' answer, any volume stays that has a name or has had a task.
    Prune {
        /// Include named volumes; every volume of netd has a name
        #[arg(short, long, required = true)]
        all: bool,
    },
}

/// A volume on a node.
#[derive(Debug, clap::Args)]
pub(crate) struct Place {
    /// Volume name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Node with the volume; on managers only [default: its owner, else the local node]
    #[arg(long)]
    pub(crate) node: Option<String>,
}

/// A new volume.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Volume name, unique on this node [default: random]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// Volume driver
    #[arg(short, long, default_value = "local", value_parser = PossibleValuesParser::new(["local"]))]
    driver: String,
    /// Mount option of the volume: type, device or o
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = pair::<String>)]
    opt: Vec<Pair>,
    /// Set a volume label
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<Pair>,
}

impl Create {
    /// The volume as netd takes it.
    pub(crate) fn spec(self) -> VolumeSpec {
        VolumeSpec {
            name: self.name,
            options: labels(self.opt),
            labels: labels(self.label),
        }
    }
}
