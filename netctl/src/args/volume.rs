//! Subcommands for volumes.

use api::VolumeSpec;
use clap::Subcommand;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};

use super::value::{Pair, label, pair};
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
    },
    /// Remove all unused volumes and their data
    ///
    /// This includes volumes of services whose tasks currently run on other nodes.
    Prune {
        /// Include named volumes; every volume of netd has a name
        #[arg(short, long, required = true)]
        all: bool,
    },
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
        let map = |pairs: Vec<Pair>| pairs.into_iter().map(|it| (it.name, it.value)).collect();
        VolumeSpec {
            name: self.name,
            options: map(self.opt),
            labels: map(self.label),
        }
    }
}
