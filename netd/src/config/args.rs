//! The command line and the environment.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::{ConfigErrors, Given, file};

/// Joins this machine to a cluster's network.
///
/// Without options it waits until `netctl cluster init` or `netctl cluster join` makes it a node of a cluster, whose
/// managers say from then on what it runs; started again, it goes on with that.
///
/// Two other ways do without managers. With --static one topology file describes the whole cluster, the same on
/// every node. With --local, --join or --discovery nodes find each other: each has a file of its own networks,
/// services and endpoints, and all know those of the others.
///
/// netd brings the kernel to what this node's part of the cluster is, by differences, and keeps it there. An
/// edit of the file is applied at once; a file with mistakes changes nothing.
///
/// SIGHUP reads the file again and audits the kernel. SIGTERM ends the daemon and leaves the data plane running: traffic
/// goes on, and the next start takes over where this one ended. `netd cleanup` removes it.
///
/// Every option can also be given by an environment variable, or in the configuration file under
/// its name with underscores. Flags win over the environment, the environment over the file.
#[derive(Debug, Parser)]
#[command(name = "netd", version, args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Verb>,
    #[command(flatten)]
    daemon: Daemon,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Checks the configuration file and the topology file, and reports all errors. Changes
    /// nothing.
    Check {
        #[command(flatten)]
        topology: TopologyOptions,
        #[command(flatten)]
        file: FileOption,
    },
    /// Removes everything that netd has made on this host, and gives settings their old values.
    ///
    /// Takes only what carries netd's name or is in its record. Without an instance, that of every
    /// instance that ever ran here.
    Cleanup {
        #[command(flatten)]
        place: PlaceOptions,
        #[command(flatten)]
        file: FileOption,
        /// Only list what would be removed
        #[arg(long)]
        dry_run: bool,
    },
    /// Encrypts packets between nodes. Started by netd itself, with a socket that listens at this place as its
    /// standard input.
    #[command(hide = true)]
    Tunnel { instance: String },
    /// Holds the sockets of tasks' name servers while the daemon is away. Started by netd itself, with a
    /// listening socket for its standard input.
    #[command(hide = true)]
    Hold { place: PathBuf },
    /// Writes the manual into a directory, a page for each command.
    #[command(hide = true)]
    Manual { directory: PathBuf },
}

#[derive(Debug, clap::Args)]
struct Daemon {
    #[command(flatten)]
    topology: TopologyOptions,
    #[command(flatten)]
    gossip: GossipOptions,
    /// Socket of the local API [default: /run/netd/netd.sock]
    #[arg(long, env = "NETD_SOCKET", value_name = "PATH")]
    socket: Option<String>,
    #[command(flatten)]
    place: PlaceOptions,
    /// Entries of the flow table, two for each translated flow; a table that exists keeps its size
    /// [default: 65536]
    #[arg(long, env = "NETD_FLOW_CAPACITY", value_name = "N")]
    flow_capacity: Option<String>,
    /// Replace a running data plane whose tables have another layout by an empty one; its
    /// connections are lost [default: false, which refuses]
    #[arg(long, env = "NETD_REPLACE_LAYOUT", value_name = "BOOL", num_args = 0..=1,
          require_equals = true, default_missing_value = "true")]
    replace_layout: Option<String>,
    /// How programs are attached to interfaces: tcx, or tc for the classic way of older kernels. What is
    /// attached already stays as it is [default: tcx where the kernel has it (6.6), else tc]
    #[arg(long, env = "NETD_ATTACH", value_name = "tcx|tc")]
    attach: Option<String>,
    /// Whose packets a node forwards that forwarded none before netd: those of tasks, or all
    /// [default: tasks]
    #[arg(long, env = "NETD_FORWARDING", value_name = "tasks|all")]
    forwarding: Option<String>,
    /// Compare the kernel with what it should hold at least this often, and repair it [default: 30]
    #[arg(long, env = "NETD_AUDIT_INTERVAL", value_name = "SECONDS")]
    audit_interval: Option<String>,
    /// Resolvers to ask for names that are not of the cluster, with commas between them [default: those in
    /// /etc/resolv.conf]
    #[arg(long, env = "NETD_DNS", value_name = "ADDRESS[:PORT],…")]
    dns: Option<String>,
    /// The only clients that may connect to published ports by this node: prefixes of their addresses, with commas
    /// between them [default: all]
    #[arg(long, env = "NETD_INGRESS_FROM", value_name = "PREFIX,…")]
    ingress_from: Option<String>,
    /// Registries with copies of Docker Hub's images, which are asked first, with commas between them
    #[arg(long, env = "NETD_REGISTRY_MIRROR", value_name = "HOST[:PORT],…")]
    registry_mirror: Option<String>,
    /// Registries that are reached without TLS, with commas between them; those on this host are, too
    #[arg(long, env = "NETD_INSECURE_REGISTRY", value_name = "HOST[:PORT],…")]
    insecure_registry: Option<String>,
    /// This node's address behind a NAT that translates the advertised address to it [default: there is no NAT]
    #[arg(long, env = "NETD_PRIVATE_ADDR", value_name = "ADDRESS")]
    private_addr: Option<String>,
    /// Program that starts containers: crun, runc, runsc, or a path [default: crun; runc where crun is missing or cgroup v1 is
    /// mounted]
    #[arg(long, env = "NETD_OCI_RUNTIME", value_name = "PROGRAM")]
    oci_runtime: Option<String>,
    /// Socket for programs that expect Docker at /var/run/docker.sock. Programs with a configurable
    /// path can use the socket of the local API [default: none]
    #[arg(long, env = "NETD_DOCKER_SOCKET", value_name = "PATH")]
    docker_socket: Option<String>,
    /// Address for Docker's clients on other machines, which need a certificate: 0.0.0.0:2376 [default: none]
    #[arg(long, env = "NETD_DOCKER_ADDRESS", value_name = "ADDRESS:PORT")]
    docker_address: Option<String>,
    /// Directory with cert.pem and key.pem for them, and ca.pem, whose certificates they have [default: /etc/netd/docker]
    #[arg(long, env = "NETD_DOCKER_CERTIFICATES", value_name = "DIRECTORY")]
    docker_certificates: Option<String>,
    /// Socket where Docker's clients see the whole cluster as one host, on managers [default: none]
    #[arg(long, env = "NETD_DOCKER_CLUSTER_SOCKET", value_name = "PATH")]
    docker_cluster_socket: Option<String>,
    /// The same for clients on other machines, as with --docker-address [default: none]
    #[arg(long, env = "NETD_DOCKER_CLUSTER_ADDRESS", value_name = "ADDRESS:PORT")]
    docker_cluster_address: Option<String>,
    /// Which node gets a new container there: spread, binpack or random [default: spread]
    #[arg(long, env = "NETD_DOCKER_CLUSTER_STRATEGY", value_name = "STRATEGY")]
    docker_cluster_strategy: Option<String>,
    /// Log filter: a level, or levels by target such as info,dataplane=debug [default: info]
    #[arg(long, env = "NETD_LOG", value_name = "LEVEL|TARGETS")]
    log: Option<String>,
    /// How to log: text or json [default: text]
    #[arg(long, env = "NETD_LOG_FORMAT", value_name = "FORMAT")]
    log_format: Option<String>,
    #[command(flatten)]
    file: FileOption,
}

#[derive(Debug, clap::Args)]
struct TopologyOptions {
    /// The topology file, the same on every node
    #[arg(long = "static", env = "NETD_STATIC", value_name = "FILE")]
    topology: Option<String>,
    /// The file of this node's own networks, services and endpoints, where nodes find each other
    /// [default: /etc/netd/local.toml]
    #[arg(
        long,
        env = "NETD_LOCAL",
        value_name = "FILE",
        conflicts_with = "topology"
    )]
    local: Option<String>,
    /// Which node of the cluster this one is [default: the host's name]
    #[arg(long, env = "NETD_NODE", value_name = "NAME")]
    node: Option<String>,
}

/// How nodes find each other.
#[derive(Debug, clap::Args)]
struct GossipOptions {
    /// Address of a node to join, with a port if it is not 7946; may be repeated. None: the first node
    #[arg(long, env = "NETD_JOIN", value_name = "ADDRESS", value_delimiter = ',')]
    join: Vec<String>,
    /// Where nodes to join are found: addresses by commas, as --join; file:PATH, one a line, read again when it
    /// changes; or dns:NAME, resolved again and again
    #[arg(
        long,
        env = "NETD_DISCOVERY",
        value_name = "ADDRESSES|file:PATH|dns:NAME",
        conflicts_with = "join"
    )]
    discovery: Option<String>,
    /// This node's underlay address, for gossip and VXLAN [default: the one by which it reaches the others]
    #[arg(long, env = "NETD_ADVERTISE_ADDR", value_name = "ADDRESS")]
    advertise_addr: Option<String>,
    /// TCP and UDP port of gossip, the same on every node [default: 7946]
    #[arg(long, env = "NETD_GOSSIP_PORT", value_name = "PORT")]
    gossip_port: Option<String>,
    /// UDP port of encrypted networks [default: 51820]
    #[arg(long, env = "NETD_TUNNEL_PORT", value_name = "PORT")]
    tunnel_port: Option<String>,
    /// UDP port of VXLAN, the same on every node [default: 4789]
    #[arg(long, env = "NETD_DATA_PATH_PORT", value_name = "PORT")]
    data_path_port: Option<String>,
    /// The keys of gossip, the same on every node. The first node makes the file if there is none
    /// [default: /etc/netd/gossip.key]
    #[arg(long, env = "NETD_GOSSIP_KEY_FILE", value_name = "FILE")]
    gossip_key_file: Option<String>,
    /// Name of the cluster: nodes of others are refused [default: netd]
    #[arg(long, env = "NETD_CLUSTER", value_name = "NAME")]
    cluster: Option<String>,
    /// Note about this node for managers, by which services can choose it; may be repeated
    #[arg(
        long,
        env = "NETD_LABEL",
        value_name = "NAME=VALUE",
        value_delimiter = ','
    )]
    label: Vec<String>,
}

#[derive(Debug, clap::Args)]
struct PlaceOptions {
    /// Name in every kernel object, so that several netd can share a host
    /// [default: the node's name; cleanup: every instance]
    #[arg(long, env = "NETD_INSTANCE", value_name = "NAME")]
    instance: Option<String>,
    /// Directory for state that outlives netd: the host's original settings, draining endpoints,
    /// records of other nodes [default: /var/lib/netd/INSTANCE]
    #[arg(long, env = "NETD_STATE_DIR", value_name = "DIR")]
    state_dir: Option<String>,
    /// The BPF file system, mounted if need be [default: /sys/fs/bpf]
    #[arg(long, env = "NETD_BPFFS", value_name = "DIR")]
    bpffs: Option<String>,
}

#[derive(Debug, clap::Args)]
struct FileOption {
    /// The configuration file [default: /etc/netd/netd.toml, if there is one]
    #[arg(long, env = "NETD_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
}

/// A command with its settings.
#[derive(Debug)]
pub(crate) enum Command {
    /// Be the daemon.
    Run(Given),
    /// Check the configuration file and a topology file.
    Check(Given),
    /// Remove everything; `true` is a dry run.
    Cleanup(Given, bool),
    /// Encrypt packets between nodes for an instance; standard input listens for netd.
    Tunnel(String),
    /// Hold sockets; standard input listens at this place.
    Hold(PathBuf),
    /// Write the manual into a directory.
    Manual(PathBuf),
}

impl Args {
    /// Returns the command, with the configuration file read.
    pub(crate) fn asked(self) -> Result<Command, ConfigErrors> {
        Ok(match self.command {
            None => {
                let below = file::read(self.daemon.file.config.as_deref())?;
                Command::Run(self.daemon.given().over(below))
            }
            Some(Verb::Check { topology, file }) => {
                let below = file::read(file.config.as_deref())?;
                Command::Check(given([].into_iter().chain(topology.values())).over(below))
            }
            Some(Verb::Cleanup {
                place,
                file,
                dry_run,
            }) => {
                let below = file::read(file.config.as_deref())?;
                Command::Cleanup(given(place.values()).over(below), dry_run)
            }
            Some(Verb::Tunnel { instance }) => Command::Tunnel(instance),
            Some(Verb::Hold { place }) => Command::Hold(place),
            Some(Verb::Manual { directory }) => Command::Manual(directory),
        })
    }
}

type Value = (&'static str, Option<String>);

impl Daemon {
    fn given(self) -> Given {
        let own = [
            ("socket", self.socket),
            ("flow_capacity", self.flow_capacity),
            ("replace_layout", self.replace_layout),
            ("attach", self.attach),
            ("forwarding", self.forwarding),
            ("audit_interval", self.audit_interval),
            ("dns", self.dns),
            ("ingress_from", self.ingress_from),
            ("registry_mirror", self.registry_mirror),
            ("insecure_registry", self.insecure_registry),
            ("private_addr", self.private_addr),
            ("oci_runtime", self.oci_runtime),
            ("docker_socket", self.docker_socket),
            ("docker_address", self.docker_address),
            ("docker_certificates", self.docker_certificates),
            ("docker_cluster_socket", self.docker_cluster_socket),
            ("docker_cluster_address", self.docker_cluster_address),
            ("docker_cluster_strategy", self.docker_cluster_strategy),
            ("log", self.log),
            ("log_format", self.log_format),
        ];
        given(
            own.into_iter()
                .chain(self.topology.values())
                .chain(self.gossip.values())
                .chain(self.place.values()),
        )
    }
}

impl TopologyOptions {
    fn values(self) -> impl Iterator<Item = Value> {
        [
            ("static", self.topology),
            ("local", self.local),
            ("node", self.node),
        ]
        .into_iter()
    }
}

impl GossipOptions {
    fn values(self) -> impl Iterator<Item = Value> {
        let listed = |words: &[String]| (!words.is_empty()).then(|| words.join(","));
        let (join, label) = (listed(&self.join), listed(&self.label));
        [
            ("join", join),
            ("discovery", self.discovery),
            ("advertise_addr", self.advertise_addr),
            ("gossip_port", self.gossip_port),
            ("tunnel_port", self.tunnel_port),
            ("data_path_port", self.data_path_port),
            ("gossip_key_file", self.gossip_key_file),
            ("cluster", self.cluster),
            ("label", label),
        ]
        .into_iter()
    }
}

impl PlaceOptions {
    fn values(self) -> impl Iterator<Item = Value> {
        [
            ("instance", self.instance),
            ("state_dir", self.state_dir),
            ("bpffs", self.bpffs),
        ]
        .into_iter()
    }
}

fn given(values: impl Iterator<Item = Value>) -> Given {
    let mut given = Given::default();
    for (key, value) in values {
        if let Some(value) = value {
            given.add(key, value, format!("{} or {}", flag(key), variable(key)));
        }
    }
    given
}

/// The flag of a key.
pub(super) fn flag(key: &str) -> String {
    format!("--{}", key.replace('_', "-"))
}

/// The environment variable of a key.
pub(super) fn variable(key: &str) -> String {
    format!("NETD_{}", key.to_uppercase())
}
