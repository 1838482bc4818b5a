//! Subcommands for floating addresses and blocked clients.

use std::net::IpAddr;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::value::millis;
use super::{FormatArg, ListArgs};

/// Subcommands for floating addresses.
#[derive(Debug, Subcommand)]
pub(crate) enum AddressVerb {
    /// Create an address on which published ports answer as long as one node lives
    ///
    /// One node holds it and announces it to its neighbours. Another one takes over when that is lost or drained, also
    /// without managers. An address that another machine answers for is refused.
    Create {
        /// A free IPv4 or IPv6 address, usually of the nodes' subnet
        address: IpAddr,
        /// Nodes that hold the address: one node, or all nodes for a routing daemon with BGP and ECMP
        #[arg(long, default_value = "one", value_parser = ["one", "all"])]
        mode: String,
        /// Interface for the address [default: the one with its subnet; lo with --mode all]
        #[arg(long, value_name = "NAME")]
        interface: Option<String>,
        /// Only nodes that meet this placement constraint, such as node.labels.edge==yes
        #[arg(long, value_name = "CONSTRAINT")]
        constraint: Vec<String>,
        /// Services whose ports in host mode answer on the address, such as web,mail:25,dns:53/udp
        #[arg(
            long,
            value_name = "SERVICES",
            value_delimiter = ',',
            default_value = "none"
        )]
        forward: Vec<String>,
        #[command(flatten)]
        format: FormatArg,
    },
    /// List floating addresses, their holders, and why other nodes cannot take them
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
    /// Have a node take an address; established connections go on
    Move {
        /// The floating address
        address: IpAddr,
        /// Name or ID of the node
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        node: String,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Replace the list of services whose ports in host mode answer on an address
    Update {
        /// The floating address
        address: IpAddr,
        /// Services whose ports in host mode answer on the address, such as web,mail:25,dns:53/udp, or none
        #[arg(long, value_name = "SERVICES", value_delimiter = ',', required = true)]
        forward: Vec<String>,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Remove floating addresses
    #[command(visible_alias = "remove")]
    Rm {
        /// The floating addresses
        #[arg(required = true, value_name = "ADDRESS")]
        addresses: Vec<IpAddr>,
    },
}

/// Subcommands for blocked clients.
#[derive(Debug, Subcommand)]
pub(crate) enum BlockVerb {
    /// Have all published ports on all nodes ignore clients, and cut their connections
    Add {
        /// Addresses or prefixes, such as 203.0.113.7 or 2001:db8::/48
        #[arg(required = true, value_name = "PREFIX")]
        prefixes: Vec<String>,
        /// Duration of the block, such as 10m or 1h [default: until it is removed]
        #[arg(long = "for", value_name = "DURATION", value_parser = millis)]
        duration: Option<u64>,
    },
    /// List blocked clients
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
    /// End blocks
    #[command(visible_alias = "remove")]
    Rm {
        /// Addresses or prefixes, as they were added
        #[arg(required = true, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        prefixes: Vec<String>,
    },
}
