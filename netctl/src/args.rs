//! The command line as it is typed.

pub(crate) mod cluster;
pub(crate) mod container;
pub(crate) mod image;
pub(crate) mod managed;
pub(crate) mod service;
pub(crate) mod value;
pub(crate) mod volume;

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Parser, Subcommand};

use cluster::ClusterVerb;
use container::{ContainerVerb, ExecArgs, Run};
use image::ImageVerb;
use managed::{DataVerb, NetworkVerb, NodeVerb, ServiceVerb, TaskVerb};
use volume::VolumeVerb;

use crate::noun::{dns, doctor, drops, endpoint, flow, port, trace, vip};

const ABOUT_FORMAT: &str = "\
Formats:
  (none), table      a table
  table TEMPLATE     a table of a Go template's columns: 'table {{.ID}}\\t{{.Name}}'
  json               lists: one JSON object a line; inspect: one JSON array; others: one object
  TEMPLATE           a Go template for each object: '{{json .}}', '{{.Name}}: {{join .Subnets \", \"}}'

Templates have Go's functions (printf, println, len, index, eq, range, with, ...) and docker's:
json, split, join, title, lower, upper, pad, truncate. Field names are those of the JSON objects.

Exit status: 0 done, 1 refused or failed, 2 wrong usage.";

/// Inspect and control netd, the cluster's network daemon.
#[derive(Debug, Parser)]
#[command(name = "netctl", version, after_help = ABOUT_FORMAT, arg_required_else_help = true)]
pub(crate) struct Args {
    /// Socket of the netd to ask [env: NETCTL_SOCKET, NETD_SOCKET] [default: /run/netd/netd.sock]
    ///
    /// Repeatable: commands use the first socket; `trace` also queries the others.
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) socket: Vec<PathBuf>,
    /// Read a manager's state without a quorum; it may be out of date
    #[arg(long, global = true)]
    pub(crate) stale: bool,
    #[command(subcommand)]
    pub(crate) noun: Noun,
}

/// Top-level subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Noun {
    /// The node as a whole: state, underlay, topology, problems, counts
    Status {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Create, join, leave and configure the cluster
    #[command(subcommand)]
    Cluster(ClusterVerb),
    /// Nodes of the cluster: role, availability, labels
    #[command(subcommand)]
    Node(NodeVerb),
    /// Containers and commands that the cluster keeps running
    #[command(subcommand)]
    Service(ServiceVerb),
    /// Running and ended tasks of services
    #[command(subcommand)]
    Task(TaskVerb),
    /// Start a new container on this node
    ///
    /// It belongs to no service: it is not replaced when this node is lost. Ends with the container's exit code, and with 125 if there
    /// is no container.
    Run(Box<Run>),
    /// Run a command in a container, or beside a task, of this node
    ///
    /// Ends with the command's exit code, and with 126 if it cannot be run.
    Exec(ExecArgs),
    /// Containers of this node that belong to no service
    #[command(subcommand)]
    Container(ContainerVerb),
    /// Images of containers on this node
    #[command(subcommand)]
    Image(ImageVerb),
    /// Data of containers on this node
    #[command(subcommand)]
    Volume(VolumeVerb),
    /// Overlay networks
    ///
    /// A manager shows those of the cluster, any other node those that it has itself.
    #[command(subcommand)]
    Network(NetworkVerb),
    /// Files that only tasks can read
    #[command(subcommand)]
    Secret(DataVerb),
    /// Files for tasks
    #[command(subcommand)]
    Config(DataVerb),
    /// Attachments of tasks to networks; takes them out of service
    #[command(subcommand)]
    Endpoint(EndpointVerb),
    /// Virtual addresses of services, and the backends behind them
    #[command(subcommand)]
    Vip(Verbs<vip::Filter>),
    /// Published ports
    #[command(subcommand)]
    Port(PortVerb),
    /// Translated connections
    #[command(subcommand)]
    Flow(FlowVerb),
    /// Dropped packets, counted by reason
    #[command(subcommand)]
    Drop(DropVerb),
    /// Gossip members: list, inspect, leave
    #[command(subcommand)]
    Member(MemberVerb),
    /// Show whether every node knows what the others have changed
    ///
    /// Every change on a node (an endpoint is added, drained or removed) raises the version of its records, which
    /// spread by gossip. Nodes with an older version are listed with their lag; nodes that do not answer are shown as
    /// silent.
    Convergence {
        #[command(flatten)]
        list: ListArgs,
    },
    /// DNS for tasks: resolve names, show query counters
    #[command(subcommand)]
    Dns(DnsVerb),
    /// The key that nodes encrypt their gossip with
    #[command(subcommand)]
    Key(KeyVerb),
    /// Check this host: kernel, settings, firewall, ports, underlay, eBPF maps
    ///
    /// Exits with status 1 when something fails.
    Doctor {
        #[command(flatten)]
        filter: doctor::Filter,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Trace a packet: lookups and verdicts on each node
    ///
    /// Sends nothing without --send. Reads the eBPF maps of other nodes if their sockets are given; otherwise this node
    /// predicts their steps.
    ///
    /// With --send a real packet follows the explanation: a TCP connection that is closed once established, or a
    /// datagram containing "netd probe". Each program on its path records an event. Events are shown with microseconds
    /// since sending, and compared with the explanation.
    Trace {
        #[command(flatten)]
        ends: trace::Ends,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Print a completion script for a shell
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the manual into a directory, a page for each command
    #[command(hide = true)]
    Manual {
        /// Output directory
        directory: PathBuf,
    },
}

/// Subcommands for objects that have names.
#[derive(Debug, Subcommand)]
pub(crate) enum Verbs<F: clap::Args> {
    /// List objects
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: F,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show details of the named objects
    Inspect {
        /// Name, ID or ID prefix
        #[arg(required = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
        #[command(flatten)]
        format: FormatArg,
    },
}

/// Subcommands for endpoints.
#[derive(Debug, Subcommand)]
pub(crate) enum EndpointVerb {
    #[command(flatten)]
    Known(Verbs<endpoint::Filter>),
    /// Give an endpoint no new connections, on any node
    ///
    /// The endpoint keeps its connections, and gets new ones only if its service has no other ready endpoint. Once all
    /// nodes have confirmed and its connections have ended, its task can be stopped. Nodes that do not confirm within
    /// two seconds are listed, and the exit status is 1.
    ///
    /// An endpoint is drained by the netd of its own node: --socket names another one.
    Drain(Changed),
    /// Give an endpoint new connections again, on all nodes
    Ready(Changed),
}

/// The endpoint that is changed.
#[derive(Debug, clap::Args)]
pub(crate) struct Changed {
    /// Name, ID or ID prefix
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) format: FormatArg,
}

/// Subcommands for members.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberVerb {
    #[command(flatten)]
    Known(Verbs<NoFilter>),
    /// Make this node leave the cluster, and stop its netd
    ///
    /// Its endpoints are drained first. Other nodes mark it as left, not as dead.
    Leave {
        #[command(flatten)]
        format: FormatArg,
    },
}

/// Subcommands for names.
#[derive(Debug, Subcommand)]
pub(crate) enum DnsVerb {
    /// Resolve a name as a task would
    ///
    /// Exits with status 1 when there is no such name.
    Query {
        #[command(flatten)]
        lookup: dns::Lookup,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Show how many queries of this node's tasks were answered, forwarded and refused since netd started
    Counts {
        #[command(flatten)]
        format: FormatArg,
    },
}

/// Subcommands for the key.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyVerb {
    /// Rotate the gossip key on all nodes without interruption
    Rotate {
        #[command(flatten)]
        format: FormatArg,
    },
}

/// Subcommands for published ports.
#[derive(Debug, Subcommand)]
pub(crate) enum PortVerb {
    /// List published ports
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: port::Filter,
        #[command(flatten)]
        list: ListArgs,
    },
}

/// Subcommands for flows.
#[derive(Debug, Subcommand)]
pub(crate) enum FlowVerb {
    /// List flows
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: flow::Filter,
        #[command(flatten)]
        format: FormatArg,
        /// Keep watching: show flows that appear, change their state and go
        #[arg(short, long)]
        watch: bool,
    },
}

/// Subcommands for dropped packets.
#[derive(Debug, Subcommand)]
pub(crate) enum DropVerb {
    /// List the reasons that occurred
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: drops::Filter,
        #[command(flatten)]
        list: ListArgs,
        /// Keep watching: show reasons whose count grows
        #[arg(short, long)]
        watch: bool,
    },
}

/// How a list is shown.
#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) format: FormatArg,
    /// Show only identifiers
    #[arg(short, long, conflicts_with = "format")]
    pub(crate) quiet: bool,
    /// Do not shorten long cells
    #[arg(long)]
    pub(crate) no_trunc: bool,
}

/// How an answer is shown.
#[derive(Debug, clap::Args)]
pub(crate) struct FormatArg {
    /// Output format: table, json, or a Go template
    #[arg(short, long, value_name = "FORMAT")]
    pub(crate) format: Option<String>,
}

/// For lists that are short enough.
#[derive(Debug, clap::Args)]
pub(crate) struct NoFilter {}
