//! Subcommands for the cluster as a whole, and with a node's place in it.

use std::path::PathBuf;

use api::cluster::{Availability, ClusterSpec, Founding, Joining, NodePlace, Role};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use ipnetwork::IpNetwork;

use super::FormatArg;
use super::managed::Detach;
use super::value::{Pair, label, labels, millis, seconds, signing_server};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterVerb {
    /// Create a cluster with this node as its first manager
    Init(Init),
    /// Join this node to a cluster
    ///
    /// The token determines the role: worker or manager.
    Join(Join),
    /// Install another release over SSH: one node after the other, the leader last
    ///
    /// Tasks and connections go on. Stops at the first node that is not healthy afterwards, and continues when repeated.
    /// Until the last node is upgraded, the same command with the former packages goes back.
    Upgrade(super::machines::Upgrade),
    /// Leave the cluster and stop this node's tasks
    Leave {
        /// Leave even if this node is a manager, or has volumes that services would wait for
        #[arg(short, long)]
        force: bool,
    },
    /// Show this node's membership and the managers' view of the cluster
    Inspect {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Change cluster-wide settings
    Update(Common),
    /// Back up the cluster state, including secrets and the CA key
    Backup {
        /// Backup file to create, readable only by its owner; it must not exist
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Create a cluster on this node from a backup
    ///
    /// Nodes of the old cluster are shown as down. To move one, make it leave the old cluster and join this one.
    Restore {
        /// File written by `netctl cluster backup`
        #[arg(value_name = "FILE", required_unless_present = "from")]
        file: Option<PathBuf>,
        /// For a cluster with autolock: file with its unlock key at the time of the backup, or - for standard input
        #[arg(long, value_name = "FILE", conflicts_with = "from")]
        unlock_key_file: Option<PathBuf>,
        #[command(flatten)]
        repository: super::backup::FromRepository,
        #[command(flatten)]
        place: Place,
    },
    /// Unlock a manager after a restart of netd
    Unlock {
        /// Key shown by `netctl cluster unlock-key` [default: read from standard input]
        #[arg(value_name = "KEY")]
        key: Option<String>,
    },
    /// Show the key that unlocks managers after a restart
    UnlockKey {
        /// Create a new unlock key and invalidate the old key
        #[arg(long)]
        rotate: bool,
        /// Show only the key
        #[arg(short, long)]
        quiet: bool,
    },
    /// Show the cluster's CA certificate, or rotate the CA
    Ca {
        /// Create a new CA and reissue the certificates of all nodes
        ///
        /// Nodes stay connected during the rotation. Join tokens change. The rotation cannot complete until permanently
        /// lost nodes are removed.
        #[arg(long)]
        rotate: bool,
        /// Signing server (cfssl protocol) for the new CA; managers do not hold its key
        #[arg(long, value_name = "URL", requires_all = ["rotate", "ca_cert"], value_parser = signing_server)]
        external_ca: Option<String>,
        /// Certificate of the new CA, as PEM
        #[arg(long, value_name = "FILE", requires = "external_ca")]
        ca_cert: Option<PathBuf>,
        #[command(flatten)]
        detach: Detach,
    },
    /// Show or rotate a join token
    Token {
        /// Role of joining nodes: worker or manager
        #[arg(value_name = "ROLE")]
        role: Role,
        /// Create a new join token and invalidate the old token
        #[arg(long)]
        rotate: bool,
        /// Show only the token
        #[arg(short, long)]
        quiet: bool,
    },
}

/// Options of `cluster init`.
#[derive(Debug, clap::Args)]
pub(crate) struct Init {
    #[command(flatten)]
    place: Place,
    /// Availability of this node: active, pause or drain
    #[arg(long, value_name = "WORD", default_value = "active")]
    availability: Availability,
    /// Address pool for the subnets of networks, except ranges that a node uses; may be repeated
    /// [default: 10.0.0.0/8, then 172.16.0.0/12, 192.168.0.0/16 and 100.64.0.0/10]
    #[arg(long, value_name = "CIDR")]
    default_addr_pool: Vec<IpNetwork>,
    /// Prefix length of subnets from the address pools [default: 24]
    #[arg(long, value_name = "BITS")]
    default_addr_pool_mask_length: Option<u8>,
    /// UDP port for VXLAN traffic [default: 4789]
    #[arg(long, value_name = "PORT")]
    data_path_port: Option<u16>,
    #[command(flatten)]
    common: Common,
    /// Recover the cluster with this node as its only manager
    ///
    /// Use when the quorum is permanently lost. This manager's state is kept. A manager that returns becomes a worker;
    /// a quorum of the old managers would form a separate cluster.
    #[arg(long)]
    force_new_cluster: bool,
}

impl Init {
    pub(crate) fn founding(self) -> Founding {
        Founding {
            place: self.place.into(),
            spec: ClusterSpec {
                address_pools: Some(self.default_addr_pool).filter(|it| !it.is_empty()),
                subnet_length: self.default_addr_pool_mask_length,
                data_path_port: self.data_path_port,
                ..self.common.spec()
            },
            availability: self.availability,
            force_new_cluster: self.force_new_cluster,
        }
    }
}

/// Options of `cluster join`.
#[derive(Debug, clap::Args)]
pub(crate) struct Join {
    /// Join token, shown by `netctl cluster token` on a manager
    #[arg(long, value_name = "TOKEN", value_parser = NonEmptyStringValueParser::new())]
    token: String,
    /// Availability of this node: active, pause or drain
    #[arg(long, value_name = "WORD", default_value = "active")]
    availability: Availability,
    #[command(flatten)]
    place: Place,
    /// Manager address, as HOST[:PORT] (default port 2377); several are tried in order
    ///
    /// Or a list of managers, of which the first to answer is asked: addresses with commas; file:PATH, an absolute path
    /// with one address a line; dns:NAME; or the store of `netctl cluster init --discovery`, as consul://HOST/PREFIX,
    /// etcd://HOST/PREFIX or zk://HOST1,HOST2/PREFIX.
    #[arg(required = true, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    managers: Vec<String>,
}

impl Join {
    pub(crate) fn joining(self) -> Joining {
        Joining {
            managers: self.managers,
            token: self.token,
            availability: self.availability,
            place: self.place.into(),
        }
    }
}

/// Addresses of this node.
#[derive(Debug, clap::Args)]
pub(crate) struct Place {
    /// Address or interface advertised to other nodes, with a port if it differs from the listening port
    /// [default: detected from the routes]
    #[arg(long, value_name = "ADDRESS|INTERFACE[:PORT]")]
    advertise_addr: Option<String>,
    /// Listening address or interface of a manager [default: port 2377 of all addresses]
    #[arg(long, value_name = "ADDRESS|INTERFACE[:PORT]")]
    listen_addr: Option<String>,
}

impl From<Place> for NodePlace {
    fn from(place: Place) -> Self {
        Self {
            advertise_address: place.advertise_addr,
            listen_address: place.listen_addr,
        }
    }
}

/// Mutable cluster-wide settings.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Common {
    /// Tasks to keep per slot, the running task included, besides the last failed tasks; negative keeps all [default: 5]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    task_history_limit: Option<i64>,
    /// Validity period of node certificates, such as 720h; at least 1h [default: 2160h]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    cert_expiry: Option<u64>,
    /// Heartbeat period of nodes; above 5s, a silent node is down only after three periods [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    dispatcher_heartbeat: Option<u64>,
    /// Encrypt the managers' state on disk, and require the unlock key after a restart
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    autolock: Option<bool>,
    /// Encrypt traffic between nodes on all networks, including ingress [default for a new cluster: auto]
    ///
    /// With auto, encryption begins as soon as a node advertises a public address. Only false ends it, and also keeps it
    /// from beginning. Nodes need port 51820/udp open between them.
    #[arg(long, value_name = "WHEN", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    encrypted: Option<Encrypted>,
    /// Send packets of tasks without VXLAN between nodes on one Ethernet segment
    ///
    /// Each pair of nodes is probed, and uses VXLAN while probes fail. Any machine on the segment that can use a node's
    /// Ethernet address can pose as its tasks. Published ports and encrypted networks keep VXLAN.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    routed: Option<bool>,
    /// Rebalance services once a node has been ready for five minutes; see `netctl service rebalance`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    rebalance: Option<bool>,
    /// Refuse client certificates that name no role; otherwise they have the role admin [default: true in a new cluster]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    require_certificate_roles: Option<bool>,
    /// Store in which managers register their addresses for `netctl cluster join URL`; '' for none
    ///
    /// SCHEME://HOST[:PORT],.../PREFIX, where SCHEME is consul, consul+https, etcd, etcd+https or zk. The store holds
    /// no secrets, and a running cluster does not depend on it.
    #[arg(long, value_name = "URL")]
    discovery: Option<String>,
    /// Set a cluster label
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<Pair>,
}

/// Values of `--encrypted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Encrypted {
    True,
    False,
    Auto,
}

impl Common {
    /// The settings that are given; the others are `None`.
    pub(crate) fn spec(self) -> ClusterSpec {
        ClusterSpec {
            labels: Some(labels(self.label)).filter(|it| !it.is_empty()),
            task_history: self.task_history_limit,
            certificate_validity: self.cert_expiry,
            heartbeat_ms: self.dispatcher_heartbeat,
            autolock: self.autolock,
            encrypted: match self.encrypted {
                Some(Encrypted::True) => Some(true),
                Some(Encrypted::False) => Some(false),
                Some(Encrypted::Auto) | None => None,
            },
            auto_encryption: (self.encrypted == Some(Encrypted::Auto)).then_some(true),
            routed: self.routed,
            rebalance: self.rebalance,
            requires_certificate_roles: self.require_certificate_roles,
            discovery: self.discovery,
            ..ClusterSpec::default()
        }
    }
}
