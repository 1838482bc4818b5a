//! Subcommands for what managers keep.

use std::path::PathBuf;
use std::time::Duration;

use api::Timestamp;
use api::cluster::{Availability, NetworkSpec, NodeSpec, Role, SubnetSpec};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Subcommand};

use super::container::Connect;
use super::value::{Pair, Tail, label, labels, millis, pair, since, subnet, tail};
use super::{ListArgs, NoFilter, Verbs, service};
use crate::noun::task;

/// Objects by name or ID.
#[derive(Debug, clap::Args)]
pub(crate) struct Names {
    /// Name, ID or ID prefix
    #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) names: Vec<String>,
}

/// Objects whose tasks are listed.
#[derive(Debug, clap::Args)]
pub(crate) struct Tasks {
    #[command(flatten)]
    pub(crate) of: Names,
    #[command(flatten)]
    pub(crate) filter: task::Filter,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Subcommands for networks.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    /// Create a network; a node sets it up when one of its tasks needs it
    Create(NetworkArgs),
    /// Change the subnets, the encryption or the allowed clients of a network in use
    ///
    /// A new subnet changes all addresses on the network at once, and ends its open connections.
    /// Restart tasks that cache their own address with `netctl service update --force`.
    #[command(group(ArgGroup::new("change").args(["subnet", "encrypted", "allow_from_add", "allow_from_rm"]).required(true).multiple(true)))]
    Update {
        /// Name, ID or ID prefix
        #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// New subnet, at least as large as the current subnet of its address family; only the ingress network may shrink
        #[arg(long, value_name = "CIDR", value_parser = subnet)]
        subnet: Vec<SubnetSpec>,
        /// Encrypt packets between nodes; open connections are kept
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        encrypted: Option<bool>,
        /// Allow a client to reach all members: api:5432, or * for all. The first rule refuses all other clients
        #[arg(long, value_name = "RULE", value_delimiter = ',')]
        allow_from_add: Vec<String>,
        /// Remove a rule for clients. Removing the last rule leaves `none`, which refuses all clients; remove `none` to allow all
        #[arg(long, value_name = "RULE", value_delimiter = ',')]
        allow_from_rm: Vec<String>,
    },
    /// Remove unused networks
    Rm(Names),
    /// Connect a container to a network; running containers can join local networks only
    Connect(Connect),
    /// Disconnect a container from a network
    Disconnect {
        /// Network to disconnect from
        #[arg(value_name = "NETWORK", value_parser = NonEmptyStringValueParser::new())]
        network: String,
        /// Name, ID or ID prefix
        #[arg(value_name = "CONTAINER", value_parser = NonEmptyStringValueParser::new())]
        container: String,
    },
    /// Create an attachment: a namespace on an attachable network, for running commands manually
    Attach(Attach),
    /// Remove attachments
    Detach(Names),
}

/// Options of `network attach`.
#[derive(Debug, clap::Args)]
pub(crate) struct Attach {
    /// Network to attach to
    #[arg(value_name = "NETWORK")]
    pub(crate) network: String,
    /// Name of the attachment on the network
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// Node of the attachment [default: this node]
    #[arg(
        long,
        value_name = "NODE",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) node: String,
}

/// Options of `network create`.
#[derive(Debug, clap::Args)]
pub(crate) struct NetworkArgs {
    /// Network name, unique in the cluster
    pub(crate) name: String,
    /// Subnet, one per address family [default: allocated from the cluster's pools]
    #[arg(long, value_name = "CIDR", value_parser = subnet)]
    pub(crate) subnet: Vec<SubnetSpec>,
    /// Allocate task addresses from this range of the subnet [default: the whole subnet]
    #[arg(long, value_name = "CIDR", value_parser = subnet, requires = "subnet")]
    pub(crate) ip_range: Vec<SubnetSpec>,
    /// Enable IPv6
    #[arg(long)]
    pub(crate) ipv6: bool,
    /// Create the network on this node only, for `netctl run --network`; needs no cluster
    #[arg(long)]
    pub(crate) local: bool,
    /// Block traffic from tasks to destinations outside the cluster
    #[arg(long)]
    pub(crate) internal: bool,
    /// Allow standalone containers and attachments on the network
    #[arg(long)]
    pub(crate) attachable: bool,
    /// Allow only these clients, besides the clients that each service allows: proxy, edge_*:80, or none
    #[arg(
        long,
        value_name = "RULE",
        value_delimiter = ',',
        conflicts_with = "local"
    )]
    pub(crate) allow_from: Vec<String>,
    /// Encrypt packets between nodes
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "false",
        default_missing_value = "true", hide_default_value = true, conflicts_with = "local")]
    pub(crate) encrypted: bool,
    /// Create the ingress network, which carries the traffic of published ports
    #[arg(long)]
    pub(crate) ingress: bool,
    /// Maximum MTU of the network [default: derived from the underlay]
    #[arg(long, value_name = "BYTES")]
    pub(crate) mtu: Option<u16>,
    /// VXLAN network identifier [default: allocated]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) vni: Option<u32>,
    /// Set a network label
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    pub(crate) label: Vec<Pair>,
}

impl NetworkArgs {
    pub(crate) fn spec(self) -> NetworkSpec {
        let mut subnets = self.subnet;
        for SubnetSpec { subnet: range, .. } in self.ip_range {
            // A range that is in none is refused as one that is not in the first.
            let of = subnets.iter().position(|it| it.subnet.contains(range.ip()));
            if let Some(of) = subnets.get_mut(of.unwrap_or_default()) {
                of.range = Some(range);
            }
        }
        let default = (api::ALLOW_FROM.to_owned(), self.allow_from.join(","));
        let default = Some(default).filter(|_| !self.allow_from.is_empty());
        NetworkSpec {
            name: self.name,
            labels: labels(self.label),
            subnets,
            ipv6: self.ipv6,
            internal: self.internal,
            attachable: self.attachable,
            ingress: self.ingress,
            mtu: self.mtu,
            vni: self.vni,
            driver_options: default.into_iter().collect(),
            encrypted: self.encrypted,
            local: self.local,
        }
    }
}

/// Subcommands for nodes.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    /// Install netd on machines over SSH, check them, and join them to the cluster
    ///
    /// Without a cluster, the first machine creates one, or names its own. All machines are checked before any is changed,
    /// and the command can be repeated.
    Add(super::machines::Add),
    /// Show the tasks of nodes
    Ps(Tasks),
    /// Change the role, availability or labels of nodes
    Update(NodeArgs),
    /// Promote workers to managers
    Promote(Names),
    /// Demote managers to workers
    Demote(Names),
    /// Restore all volumes and directories of a lost node from their backups
    ///
    /// Turn the lost node off first: netd cannot know whether its tasks still write. This names each backup and the time
    /// that is lost with it, and asks once. It replaces no files that another node has.
    Recover(super::backup::RecoverNode),
    /// Remove nodes that are down
    Rm {
        #[command(flatten)]
        of: Names,
        /// Remove nodes even if they are not down, or have the data of volumes
        #[arg(short, long)]
        force: bool,
    },
}

/// How nodes are changed.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct NodeArgs {
    /// Name, ID or ID prefix
    #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) names: Vec<String>,
    /// Node availability: active, pause (no new tasks) or drain (move tasks away)
    #[arg(long, value_name = "WORD")]
    pub(crate) availability: Option<Availability>,
    /// Do not wait until a drained node has no tasks
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Node role: worker or manager
    #[arg(long, value_name = "WORD")]
    pub(crate) role: Option<Role>,
    /// Set a node label, for constraints: node.labels.NAME==VALUE
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    pub(crate) label_add: Vec<Pair>,
    /// Remove a node label
    #[arg(long, value_name = "NAME")]
    pub(crate) label_rm: Vec<String>,
}

impl NodeArgs {
    pub(crate) fn apply(&self, spec: &mut NodeSpec) {
        spec.role = self.role.unwrap_or(spec.role);
        spec.availability = self.availability.unwrap_or(spec.availability);
        spec.labels.retain(|name, _| !self.label_rm.contains(name));
        spec.labels.extend(labels(self.label_add.clone()));
    }
}

/// Whether to wait.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Detach {
    /// Return immediately instead of waiting for convergence
    #[arg(
        short,
        long,
        num_args = 0..=1,
        require_equals = true,
        default_value = "false",
        default_missing_value = "true",
        value_name = "BOOL",
        action = clap::ArgAction::Set
    )]
    pub(crate) detach: bool,
    /// Maximum time to wait; then the command fails, but the operation continues [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    timeout: Option<u64>,
}

impl Detach {
    pub(crate) fn limit(self) -> Option<Duration> {
        self.timeout.map(Duration::from_millis)
    }
}

/// Subcommands for services.
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    /// Create a service from an image (--image) or a program of the host (--on-host)
    Create(Box<service::Create>),
    /// Update a service, and replace its tasks if necessary
    Update(Box<service::Update>),
    /// Show the tasks of services
    Ps(Tasks),
    /// Show the logs of a service: standard output and standard error of its tasks
    ///
    /// Includes ended tasks for as long as `service ps` lists them.
    Logs(Logs),
    /// Set the number of replicas of services
    Scale {
        /// Service and its desired number of tasks
        #[arg(required = true, value_name = "NAME=REPLICAS", value_parser = pair::<u64>)]
        scales: Vec<Pair<u64>>,
        /// Let a later rollback undo the last update, instead of this scaling
        #[arg(long)]
        keep_previous: bool,
        #[command(flatten)]
        detach: Detach,
    },
    /// Replace the tasks of a service, at the pace of its update policy
    ///
    /// Unlike after `update --force`, a rollback still undoes the last update.
    Restart {
        /// Name, ID or ID prefix
        #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        detach: Detach,
    },
    /// Run a scheduled job now, and exit with its status
    Run {
        /// Name, ID or ID prefix
        #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        detach: Detach,
    },
    /// Spread tasks evenly over the nodes, with the fewest moves
    ///
    /// Each task stops after its successor has started. Services stay as they are if they have volumes, ports in host
    /// mode, the label netd.rebalance=false or one replica that updates stop-first, or are being updated.
    Rebalance {
        /// Names, IDs or ID prefixes [default: all services]
        #[arg(value_name = "SERVICE", value_parser = NonEmptyStringValueParser::new())]
        services: Vec<String>,
        /// Show which tasks would move, and move none
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        detach: Detach,
    },
    /// Roll back a service to its previous specification
    Rollback {
        /// Name, ID or ID prefix
        #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        detach: Detach,
    },
    /// Remove services and stop their tasks
    Rm(Names),
}

/// Subcommands for tasks.
#[derive(Debug, Subcommand)]
pub(crate) enum TaskVerb {
    #[command(flatten)]
    Known(Verbs<task::Filter>),
    /// Show the log of a task: its standard output and standard error
    ///
    /// Logs of ended tasks exist for as long as `task ls` lists the task.
    Logs(Logs),
}

/// Logs to show.
#[derive(Debug, clap::Args)]
pub(crate) struct Logs {
    /// Name, ID or ID prefix
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Follow log output
    #[arg(short, long, visible_alias = "watch")]
    pub(crate) follow: bool,
    /// Number of lines to show from the end of each log, or all
    #[arg(short = 'n', long, value_name = "NUMBER", default_value = "all", value_parser = tail)]
    pub(crate) tail: Tail,
    /// Show lines since a time: 2026-12-22T08:00:00Z, or 10m for ten minutes ago
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub(crate) since: Option<Timestamp>,
    /// Show timestamps
    #[arg(short, long)]
    pub(crate) timestamps: bool,
    /// Output format: table, json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    pub(crate) format: Option<String>,
}

/// Subcommands for secrets and configs. [`super::help`] has their help lines.
#[derive(Debug, Subcommand)]
pub(crate) enum DataVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    Create {
        /// Name of the secret or config
        name: String,
        /// File with the contents; - for standard input
        file: PathBuf,
        /// Set a label on the secret or config
        #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
        label: Vec<Pair>,
        /// Expand the contents as a template for each task: {{.Node.Hostname}}, {{secret "key"}}, {{config "site"}}, {{env "PORT"}}
        #[arg(long)]
        template: bool,
    },
    Rm(Names),
}
