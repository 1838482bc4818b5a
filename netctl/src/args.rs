//! The command line, and the values of the API that its options stand for.

pub(crate) mod alert;
pub(crate) mod backup;
pub(crate) mod canary;
pub(crate) mod cluster;
pub(crate) mod container;
pub(crate) mod edge;
pub(crate) mod help;
pub(crate) mod image;
pub(crate) mod machines;
pub(crate) mod managed;
pub(crate) mod migrate;
pub(crate) mod monitoring;
pub(crate) mod policy;
pub(crate) mod proxy;
pub(crate) mod route;
pub(crate) mod service;
pub(crate) mod stack;
pub(crate) mod token;
pub(crate) mod value;
pub(crate) mod volume;
pub(crate) mod watch;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgMatches, Parser, Subcommand};

use cluster::ClusterVerb;
use container::{ContainerVerb, ExecArgs, Run, StatsArgs, TopArgs};
use edge::{AddressVerb, BlockVerb};
use image::ImageVerb;
use managed::{DataVerb, NetworkVerb, NodeVerb, ServiceVerb, TaskVerb};
use policy::PolicyVerb;
use stack::StackVerb;
use token::TokenVerb;
use volume::VolumeVerb;

use crate::noun::{dns, doctor, drops, endpoint, flow, port, trace, vip};
use crate::output::{Format, Style, TemplateError, Width};

const GLOBAL_HEADING: &str = "Global options";

const ABOUT_FORMAT: &str = "\
Formats:
  (none), table      a table
  table TEMPLATE     a table of a Go template's columns: 'table {{.ID}}\\t{{.Name}}'
  json               lists: one JSON object a line; inspect: one JSON array; others: one object
  TEMPLATE           a Go template for each object: '{{json .}}', '{{.Name}}: {{join .Subnets \", \"}}'

Templates have Go's functions (printf, println, len, index, eq, range, with, ...) and docker's:
json, split, join, title, lower, upper, pad, truncate. Field names are those of the JSON objects.

Exit status: 0 done, 1 refused or failed, 2 wrong usage.";

/// Manage a netd cluster and its services, containers and networks.
#[derive(Debug, Parser)]
#[command(name = "netctl", version, after_help = ABOUT_FORMAT, arg_required_else_help = true)]
pub(crate) struct Args {
    /// API socket of netd [env: NETD_HOST, NETCTL_SOCKET, NETD_SOCKET] [default: /run/netd/netd.sock]
    ///
    /// Instead of a path, --socket also takes the URLs of `netctl --host`.
    ///
    /// Repeatable: commands use the first socket; `trace` also queries the others.
    #[arg(long, global = true, value_name = "PATH", help_heading = GLOBAL_HEADING)]
    pub(crate) socket: Vec<PathBuf>,
    /// Use the netd of another machine: ssh://USER@HOST, https://HOST:PORT or http://HOST:PORT [env: NETD_HOST]
    ///
    /// For an `api_address`, NETD_TOKEN has the token, and NETD_CACERT the file of a CA that the system does not know.
    /// With http://, a token is only sent to loopback.
    #[arg(
        short = 'H',
        long = "host",
        value_name = "URL",
        conflicts_with = "context"
    )]
    pub(crate) remote_host: Option<PathBuf>,
    /// Use the host of a Docker context [default where netd is not installed: Docker's current context]
    #[arg(short, long, value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Read a manager's state without a quorum; the state may be out of date
    #[arg(long, global = true, help_heading = GLOBAL_HEADING)]
    pub(crate) stale: bool,
    #[command(subcommand)]
    pub(crate) noun: Noun,
}

impl Args {
    /// The first `--socket` or the `--host`, else the one that a `variable` of the environment names.
    pub(crate) fn named_socket(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Option<PathBuf> {
        let inherited = ["NETD_HOST", "NETCTL_SOCKET", "NETD_SOCKET"]
            .into_iter()
            .filter_map(variable);
        let inherited = inherited.filter(|it| !it.is_empty()).map(PathBuf::from);
        self.socket
            .iter()
            .chain(&self.remote_host)
            .cloned()
            .chain(inherited)
            .next()
    }
}

/// Checks `--format` of any command, so that an invalid template is refused before the command has an effect.
pub(crate) fn check_format(matches: &ArgMatches) -> Result<(), TemplateError> {
    if let Some((_, subcommand)) = matches.subcommand() {
        return check_format(subcommand);
    }
    let text = matches.try_get_one::<String>("format").ok().flatten();
    Format::parse(text.map(String::as_str)).map(drop)
}

/// Top-level subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Noun {
    /// Show this node's state, underlay, problems and counters
    Status {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Create, join, leave and configure the cluster
    #[command(subcommand)]
    Cluster(ClusterVerb),
    /// Manage nodes: role, availability, labels
    #[command(subcommand)]
    Node(NodeVerb),
    /// Deploy and manage stacks: applications from Compose files
    #[command(subcommand)]
    Stack(StackVerb),
    /// Manage services
    #[command(subcommand)]
    Service(ServiceVerb),
    /// Try a release on a share of a service's traffic
    #[command(subcommand)]
    Canary(canary::CanaryVerb),
    /// List and inspect tasks, and show their logs
    #[command(subcommand)]
    Task(TaskVerb),
    /// Create and run a standalone container on this node
    ///
    /// The container is not rescheduled if this node is lost. Exits with the container's exit code, or with 125 if the
    /// container cannot be created or started.
    Run(Box<Run>),
    /// Run a command in a container or task
    ///
    /// A manager reaches the tasks of all nodes. Exits with the command's exit code, or with 126 if it cannot be run.
    Exec(ExecArgs),
    /// Show the resource usage of containers, tasks or services, sampled over one second
    Stats(StatsArgs),
    /// Show the processes of a container or task
    Top(TopArgs),
    /// Show what is wrong in the cluster, why, and the next command
    ///
    /// The effects of a problem are listed below it. Needs a manager, but no quorum. Exits with status 1 if there are problems.
    Problems {
        #[command(flatten)]
        format: FormatArg,
    },
    /// Send problems to a chat or a webhook, and heartbeats to a monitor
    #[command(subcommand)]
    Alert(alert::AlertVerb),
    /// Show what has happened: why tasks ended or moved, why nodes were not ready, who changed what
    ///
    /// A manager shows the history of the cluster, also without a quorum; other nodes show their own.
    Events(monitoring::Events),
    /// Open the web UI: serve it on loopback, and print a link with a one-time code
    ///
    /// Runs until it is interrupted, and needs a manager. From another machine, use `netctl --host`, or set `ui_address`.
    Ui(monitoring::Ui),
    /// Manage this node's containers
    #[command(subcommand)]
    Container(ContainerVerb),
    /// Manage this node's images
    #[command(subcommand)]
    Image(ImageVerb),
    /// Back up volumes and the managers' state on a schedule, and restore them
    #[command(subcommand)]
    Backup(backup::BackupVerb),
    /// Take over a Docker swarm that runs on the same machines
    Migrate(migrate::Migrate),
    /// Manage volumes: list, move, export, recover
    #[command(subcommand)]
    Volume(VolumeVerb),
    /// Manage networks
    ///
    /// A manager lists all networks of the cluster; other nodes list only the networks that they use.
    #[command(subcommand)]
    Network(NetworkVerb),
    /// Show the network policy: who may reach whom, denials, suggested rules
    #[command(subcommand)]
    Policy(PolicyVerb),
    /// Show the HTTP routes of services
    #[command(subcommand)]
    Route(route::RouteVerb),
    /// Show the TCP connections between services, from all nodes: counts, bytes, round-trip times
    Traffic {
        /// Only the connections from and to the services of this stack
        stack: Option<String>,
        /// Show the HTTP requests of the last minute instead, for each route and task: counts, errors, latency
        #[arg(long)]
        http: bool,
        /// Keep printing the rows that change
        #[arg(short, long)]
        watch: bool,
        /// Output format: table, json, dot for Graphviz, or a Go template
        #[arg(short, long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Manage the built-in proxy, which serves the HTTP routes of services
    #[command(subcommand)]
    Proxy(proxy::ProxyVerb),
    /// Manage the certificates of the proxy
    #[command(subcommand)]
    Certificate(proxy::CertificateVerb),
    /// Manage floating addresses: addresses of the cluster that outlive a node
    #[command(subcommand)]
    Address(AddressVerb),
    /// Block clients of published ports
    #[command(subcommand)]
    Block(BlockVerb),
    /// Manage secrets
    #[command(subcommand)]
    Secret(DataVerb),
    /// Manage configs
    #[command(subcommand)]
    Config(DataVerb),
    /// Manage API tokens, which give remote clients a role
    #[command(subcommand)]
    Token(TokenVerb),
    /// List, inspect and drain endpoints (attachments of tasks to networks)
    #[command(subcommand)]
    Endpoint(EndpointVerb),
    /// Show virtual IPs (VIPs) of services and their backends
    #[command(subcommand)]
    Vip(Verbs<vip::Filter>),
    /// Show published ports
    #[command(subcommand)]
    Port(PortVerb),
    /// Show flows: connections that are translated per packet
    #[command(subcommand)]
    Flow(FlowVerb),
    /// Show dropped packets by reason
    #[command(subcommand)]
    Drop(DropVerb),
    /// List and inspect gossip members, or leave
    #[command(subcommand)]
    Member(MemberVerb),
    /// Show whether gossip has converged on all nodes
    ///
    /// Every change on a node (an endpoint is added, drained or removed) raises the version of its records, which
    /// spread by gossip. Nodes with an older version are listed with their lag; nodes that do not answer are shown as
    /// silent.
    Convergence {
        #[command(flatten)]
        list: ListArgs,
    },
    /// Resolve names as a task would, and show DNS counters
    #[command(subcommand)]
    Dns(DnsVerb),
    /// Rotate the gossip encryption key
    #[command(subcommand)]
    Key(KeyVerb),
    /// Check this host: kernel, settings, firewall, ports, underlay, eBPF maps
    ///
    /// Exits with status 1 if a check fails.
    Doctor {
        #[command(flatten)]
        filter: doctor::Filter,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Trace a packet: lookups and verdicts on each node
    ///
    /// Sends nothing without --send. A manager that is asked alone reads the eBPF maps of all nodes on the path. Otherwise,
    /// and for --send, only nodes whose sockets are given take part, and the other steps are predicted.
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
    /// Render a template from the cluster's services, and run a command whenever the result changes
    ///
    /// Keeps the configuration of a load balancer up to date. Works on any node. A template error or a lost netd leaves
    /// the output as it is. Ends with SIGTERM or SIGINT, after a command that is running.
    #[command(after_help = watch::ABOUT_TEMPLATES)]
    Watch(watch::Watch),
    /// Print a completion script for a shell
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write man pages to a directory
    #[command(hide = true)]
    Manual {
        /// Output directory
        directory: PathBuf,
    },
}

/// Subcommands for objects that have names. [`help`] gives each noun its own help lines.
#[derive(Debug, Subcommand)]
pub(crate) enum Verbs<F: clap::Args> {
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: F,
        #[command(flatten)]
        list: ListArgs,
    },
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
    /// Stop sending new connections to an endpoint, on all nodes
    ///
    /// The endpoint keeps its connections, and gets new ones only if its service has no other ready endpoint. Once all
    /// nodes that can send to it have confirmed and its connections have ended, its task can be stopped. Nodes that do
    /// not confirm within two seconds are listed, and the exit status is 1.
    ///
    /// Run this on the endpoint's node, or select that node's netd with --socket.
    Drain(Changed),
    /// Resume sending new connections to a drained endpoint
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
    /// Leave the cluster and stop netd (gossip mode)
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
    /// List published ports; on a manager also the rules of ports that no service publishes
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: port::Filter,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Limit the clients of a published port, or their rate; the rule outlives deploys and services
    #[command(group = clap::ArgGroup::new("rule").required(true).multiple(true))]
    Restrict {
        /// Published port: 8080, or 53/udp
        #[arg(value_name = "PORT", value_parser = value::port_number)]
        port: (u16, api::Protocol),
        /// The only clients that may connect, in place of the present list: 192.0.2.0/24,2001:db8::/32, or any
        #[arg(long, value_name = "PREFIX", value_delimiter = ',', group = "rule")]
        from: Vec<String>,
        /// The limit of each client's new connections: 100/s, 10/m, or none
        #[arg(long, value_name = "RATE", group = "rule")]
        rate: Option<String>,
    },
    /// Remove the rule that `port restrict` has set; restrictions by the labels of a service stay
    Open {
        /// Published port: 8080, or 53/udp
        #[arg(value_name = "PORT", value_parser = value::port_number)]
        port: (u16, api::Protocol),
    },
    /// Let published ports obey the firewalls of the nodes, or bypass them
    ///
    /// A bypass holds for the service or container that publishes the port now, and for later ones with the same name. For a standalone
    /// container, run this on its node.
    Firewall {
        /// obey: the firewall decides about new connections; bypass: the firewall has no effect on the ports
        #[arg(value_name = "MODE", value_parser = ["obey", "bypass"])]
        firewall: String,
        /// Published ports: 8080, or 53/udp
        #[arg(value_name = "PORT", required = true, value_parser = value::port_number)]
        ports: Vec<(u16, api::Protocol)>,
    },
}

/// Subcommands for flows.
#[derive(Debug, Subcommand)]
pub(crate) enum FlowVerb {
    /// List the flows of this node
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: flow::Filter,
        #[command(flatten)]
        format: FormatArg,
        /// Watch for new, changed and expired flows
        #[arg(short, long)]
        watch: bool,
    },
}

/// Subcommands for dropped packets.
#[derive(Debug, Subcommand)]
pub(crate) enum DropVerb {
    /// List drop counters by reason
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        filter: drops::Filter,
        #[command(flatten)]
        list: ListArgs,
        /// Watch for increasing drop counters
        #[arg(short, long)]
        watch: bool,
    },
}

/// How a list is shown.
#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) format: FormatArg,
    /// Show only IDs
    #[arg(short, long, conflicts_with = "format")]
    pub(crate) quiet: bool,
    /// Do not truncate output
    #[arg(long)]
    pub(crate) no_trunc: bool,
}

impl ListArgs {
    pub(crate) fn style(&self) -> Result<Style, TemplateError> {
        Ok(Style {
            format: self.format.read()?,
            quiet: self.quiet,
            width: if self.no_trunc {
                Width::Full
            } else {
                Width::Short
            },
        })
    }
}

/// How an answer is shown.
#[derive(Debug, clap::Args)]
pub(crate) struct FormatArg {
    /// Output format: table, json, or a Go template
    #[arg(short, long, value_name = "FORMAT")]
    pub(crate) format: Option<String>,
}

impl FormatArg {
    pub(crate) fn read(&self) -> Result<Format, TemplateError> {
        Format::parse(self.format.as_deref())
    }
}

/// For lists that are short enough.
#[derive(Debug, clap::Args)]
pub(crate) struct NoFilter {}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
