//! The command line and the environment.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::{ConfigErrors, Given, file};

/// The node daemon of a netd cluster: runs containers and programs the eBPF data plane.
///
/// netd has three modes. In cluster mode, the default, it waits for `netctl cluster init` or `netctl cluster join`,
/// and then runs the tasks that managers assign to it. The membership survives restarts.
///
/// In static mode (--static) all nodes read the same topology file. In gossip mode (--local, --join or --discovery)
/// each node describes its own networks, services and endpoints in a file, and learns the others' by gossip. Neither
/// mode has managers. Edits of the file apply at once; a file with errors changes nothing.
///
/// netd reconciles the kernel with this node's desired state. SIGHUP reloads the file and audits the kernel. SIGTERM
/// stops the daemon but not the data plane: traffic continues, and the next start adopts it. `netd cleanup` removes it.
///
/// Every option is also an environment variable, and a key in the configuration file (with underscores). Flags
/// override the environment, which overrides the file.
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
    /// Validate the configuration and topology files, and report all errors
    Check {
        #[command(flatten)]
        topology: TopologyOptions,
        #[command(flatten)]
        file: FileOption,
    },
    /// Remove netd's data plane from this host, unmount volumes and restore sysctls
    ///
    /// Removes only objects that netd has named or recorded. Without --instance, cleans up every instance.
    Cleanup {
        #[command(flatten)]
        place: PlaceOptions,
        #[command(flatten)]
        file: FileOption,
        /// Only list what would be removed
        #[arg(long)]
        dry_run: bool,
    },
    /// Stop all tasks and containers of this node, then the daemon; netd-shutdown.service runs this at power-off
    ///
    /// Tasks are taken out of service first. Each task and container gets its own stop signal and grace period, also if the
    /// daemon is not running. Restart policies apply at the daemon's next start.
    Shutdown {
        /// Socket of the local API [default: /run/netd/netd.sock]
        #[arg(long, env = "NETD_SOCKET", value_name = "PATH")]
        socket: Option<String>,
        #[command(flatten)]
        place: PlaceOptions,
        #[command(flatten)]
        file: FileOption,
    },
    /// Run the userspace WireGuard tunnel (internal; standard input is a listening socket)
    #[command(hide = true)]
    Tunnel { instance: String },
    /// Serve the tasks' DNS sockets while netd restarts (internal; standard input is a listening socket)
    #[command(hide = true)]
    Hold { place: PathBuf },
    /// Keep the API's sockets open while netd restarts (internal; standard input is a connection to netd)
    #[command(hide = true)]
    HoldApi {
        /// Its own socket, which tells instances apart in process lists
        #[arg(value_name = "PLACE")]
        _place: PathBuf,
    },
    /// Write man pages to a directory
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
    /// Capacity of the flow map, two entries per translated flow; an existing map keeps its size
    /// [default: 65536]
    #[arg(long, env = "NETD_FLOW_CAPACITY", value_name = "N")]
    flow_capacity: Option<String>,
    /// Replace a running data plane that has an incompatible eBPF map layout, and lose its
    /// connections [default: false]
    #[arg(long, env = "NETD_REPLACE_LAYOUT", value_name = "BOOL", num_args = 0..=1,
          require_equals = true, default_missing_value = "true")]
    replace_layout: Option<String>,
    /// Attach eBPF programs by tcx links or classic tc filters; existing attachments are
    /// kept [default: tcx where the kernel has it (6.6), else tc]
    #[arg(long, env = "NETD_ATTACH", value_name = "tcx|tc")]
    attach: Option<String>,
    /// Traffic to forward if IP forwarding was off before netd: only that of tasks, or all
    /// [default: tasks]
    #[arg(long, env = "NETD_FORWARDING", value_name = "tasks|all")]
    forwarding: Option<String>,
    /// Interval between audits, which compare the kernel with the desired state and repair it [default: 30]
    #[arg(long, env = "NETD_AUDIT_INTERVAL", value_name = "SECONDS")]
    audit_interval: Option<String>,
    /// Upstream DNS servers for names outside the cluster, comma-separated [default: from
    /// /etc/resolv.conf]
    #[arg(long, env = "NETD_DNS", value_name = "ADDRESS[:PORT],…")]
    dns: Option<String>,
    /// Client prefixes that may connect to published ports through this node, comma-separated
    /// [default: all]
    #[arg(long, env = "NETD_INGRESS_FROM", value_name = "PREFIX,…")]
    ingress_from: Option<String>,
    /// Program that tells a cloud where a floating address is; it is run with `take` or `release` and the address
    #[arg(long, env = "NETD_ADDRESS_HOOK", value_name = "PATH")]
    address_hook: Option<String>,
    /// Docker Hub mirrors to try first, comma-separated
    #[arg(long, env = "NETD_REGISTRY_MIRROR", value_name = "HOST[:PORT],…")]
    registry_mirror: Option<String>,
    /// Registries to reach by TLS without a check of the certificate, else by HTTP; comma-separated; loopback registries need no entry
    #[arg(long, env = "NETD_INSECURE_REGISTRY", value_name = "HOST[:PORT],…")]
    insecure_registry: Option<String>,
    /// Private address of this node, if the advertised address is behind NAT [default: none]
    #[arg(long, env = "NETD_PRIVATE_ADDR", value_name = "ADDRESS")]
    private_addr: Option<String>,
    /// OCI runtime: crun, runc, runsc, or a path [default: crun; runc where crun is missing or cgroup v1 is
    /// mounted]
    #[arg(long, env = "NETD_OCI_RUNTIME", value_name = "PROGRAM")]
    oci_runtime: Option<String>,
    /// Default log driver of containers [default: json-file]
    #[arg(long, env = "NETD_LOG_DRIVER", value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Options of the default log driver, comma-separated, such as max-size=10m,max-file=3
    #[arg(long, env = "NETD_LOG_OPTIONS", value_name = "NAME=VALUE,…")]
    log_options: Option<String>,
    /// Resources that tasks reserve with --generic-resource, comma-separated: KIND=COUNT, or KIND=NAME for each one
    #[arg(long, env = "NETD_GENERIC_RESOURCES", value_name = "KIND=COUNT,…")]
    generic_resources: Option<String>,
    /// Additional Docker API socket, or "" for none; --socket serves that API, too [default:
    /// /var/run/docker.sock, unless dockerd has it or --socket or --instance is set]
    #[arg(long, env = "NETD_DOCKER_SOCKET", value_name = "PATH")]
    docker_socket: Option<String>,
    /// TCP address of the Docker API, with mutual TLS, such as 0.0.0.0:2376 [default: none]
    #[arg(long, env = "NETD_DOCKER_ADDRESS", value_name = "ADDRESS:PORT")]
    docker_address: Option<String>,
    /// Directory with the Docker API's TLS files: cert.pem, key.pem, and ca.pem for client certificates [default: /etc/netd/docker]
    #[arg(long, env = "NETD_DOCKER_CERTIFICATES", value_name = "DIRECTORY")]
    docker_certificates: Option<String>,
    /// Docker API socket that presents the whole cluster as one host; managers only [default: none]
    #[arg(long, env = "NETD_DOCKER_CLUSTER_SOCKET", value_name = "PATH")]
    docker_cluster_socket: Option<String>,
    /// TCP address, with mutual TLS, that presents the whole cluster as one Docker host; managers only [default: none]
    #[arg(long, env = "NETD_DOCKER_CLUSTER_ADDRESS", value_name = "ADDRESS:PORT")]
    docker_cluster_address: Option<String>,
    /// Placement of containers created through the cluster-wide Docker API: spread, binpack or random [default: spread]
    #[arg(long, env = "NETD_DOCKER_CLUSTER_STRATEGY", value_name = "STRATEGY")]
    docker_cluster_strategy: Option<String>,
    #[command(flatten)]
    outside: OutsideOptions,
    /// Log filter: a level, or levels by target such as info,dataplane=debug [default: info]
    #[arg(long, env = "NETD_LOG", value_name = "LEVEL|TARGETS")]
    log: Option<String>,
    /// Log format: text or json [default: text]
    #[arg(long, env = "NETD_LOG_FORMAT", value_name = "FORMAT")]
    log_format: Option<String>,
    #[command(flatten)]
    file: FileOption,
}

#[derive(Debug, clap::Args)]
struct TopologyOptions {
    /// Run in static mode with this topology file, the same on every node
    #[arg(long = "static", env = "NETD_STATIC", value_name = "FILE")]
    topology: Option<String>,
    /// Run in gossip mode with this file of the node's own networks, services and endpoints
    /// [default: /etc/netd/local.toml]
    #[arg(
        long,
        env = "NETD_LOCAL",
        value_name = "FILE",
        conflicts_with = "topology"
    )]
    local: Option<String>,
    /// Name of this node [default: the hostname]
    #[arg(long, env = "NETD_NODE", value_name = "NAME")]
    node: Option<String>,
}

/// Gossip and underlay options.
#[derive(Debug, clap::Args)]
struct GossipOptions {
    /// Gossip mode: node to join, as HOST[:PORT] (default port 7946); may be repeated; omit on the first node
    #[arg(long, env = "NETD_JOIN", value_name = "ADDRESS", value_delimiter = ',')]
    join: Vec<String>,
    /// Gossip mode: source of nodes to join: comma-separated addresses; file:PATH, one per line and reloaded on
    /// change; dns:NAME, resolved periodically; or a store in which all nodes register, as consul://HOST/PREFIX,
    /// etcd://HOST/PREFIX or zk://HOST1,HOST2/PREFIX
    #[arg(
        long,
        env = "NETD_DISCOVERY",
        value_name = "ADDRESSES|file:PATH|dns:NAME|URL",
        conflicts_with = "join"
    )]
    discovery: Option<String>,
    /// This node's underlay address, for gossip and VXLAN [default: detected from the routes]
    #[arg(long, env = "NETD_ADVERTISE_ADDR", value_name = "ADDRESS")]
    advertise_addr: Option<String>,
    /// TCP and UDP port for gossip, the same on every node [default: 7946]
    #[arg(long, env = "NETD_GOSSIP_PORT", value_name = "PORT")]
    gossip_port: Option<String>,
    /// UDP port for WireGuard, which carries encrypted networks [default: 51820]
    #[arg(long, env = "NETD_TUNNEL_PORT", value_name = "PORT")]
    tunnel_port: Option<String>,
    /// Gossip mode: UDP port for VXLAN, the same on every node [default: 4789]
    #[arg(long, env = "NETD_DATA_PATH_PORT", value_name = "PORT")]
    data_path_port: Option<String>,
    /// Gossip mode: file with the encryption keys, the same on every node; the first node creates it
    /// [default: /etc/netd/gossip.key]
    #[arg(long, env = "NETD_GOSSIP_KEY_FILE", value_name = "FILE")]
    gossip_key_file: Option<String>,
    /// Gossip mode: cluster name; nodes with another name are refused [default: netd]
    #[arg(long, env = "NETD_CLUSTER", value_name = "NAME")]
    cluster: Option<String>,
    /// Engine label of this node, for constraints such as engine.labels.NAME==VALUE; may be repeated
    #[arg(
        long,
        env = "NETD_LABEL",
        value_name = "NAME=VALUE",
        value_delimiter = ','
    )]
    label: Vec<String>,
}

/// Listeners for programs outside the cluster.
#[derive(Debug, clap::Args)]
struct OutsideOptions {
    /// TCP address of netd's and Docker's API for clients with a token [default: none]
    #[arg(long, env = "NETD_API_ADDRESS", value_name = "ADDRESS:PORT")]
    api_address: Option<String>,
    /// Directory with cert.pem and key.pem, for TLS at --api-address [default: none]
    #[arg(long, env = "NETD_API_TLS", value_name = "DIRECTORY")]
    api_tls: Option<String>,
    /// TCP address of Consul's HTTP API for readers, such as 127.0.0.1:8500; needs a token unless on loopback [default: none]
    #[arg(long, env = "NETD_CATALOG_ADDRESS", value_name = "ADDRESS:PORT")]
    catalog_address: Option<String>,
    /// Addresses of instances in Consul's API and at --dns-address: published, ingress or network:NAME [default: published]
    #[arg(long, env = "NETD_CATALOG_ADDRESSES", value_name = "CHOICE")]
    catalog_addresses: Option<String>,
    /// Datacenter in Consul's API and in Consul's DNS names [default: dc1]
    #[arg(long, env = "NETD_CATALOG_DATACENTER", value_name = "NAME")]
    catalog_datacenter: Option<String>,
    /// UDP and TCP address where hosts outside the cluster resolve services, such as 0.0.0.0:8600 [default: none]
    #[arg(long, env = "NETD_DNS_ADDRESS", value_name = "ADDRESS:PORT")]
    dns_address: Option<String>,
    /// Zone of services at --dns-address, besides `consul` [default: netd.internal]
    #[arg(long, env = "NETD_DNS_ZONE", value_name = "ZONE")]
    dns_zone: Option<String>,
    /// Client prefixes that may query --dns-address, comma-separated; required unless that is on loopback
    #[arg(long, env = "NETD_DNS_CLIENTS", value_name = "PREFIX,…")]
    dns_clients: Option<String>,
    /// TTL of the records at --dns-address [default: 5]
    #[arg(long, env = "NETD_DNS_TTL", value_name = "SECONDS")]
    dns_ttl: Option<String>,
    /// TCP address of the health URLs of published ports, such as 0.0.0.0:8501; needs a token unless on loopback [default: none]
    #[arg(long, env = "NETD_HEALTH_ADDRESS", value_name = "ADDRESS:PORT")]
    health_address: Option<String>,
    /// TCP address of /metrics for Prometheus, such as 0.0.0.0:9323; needs a token unless on loopback [default: none]
    #[arg(long, env = "NETD_METRICS_ADDRESS", value_name = "ADDRESS:PORT")]
    metrics_address: Option<String>,
    /// TCP address of the web UI on a manager, for clients with a token; needs --ui-tls [default: none]
    #[arg(long, env = "NETD_UI_ADDRESS", value_name = "ADDRESS:PORT")]
    ui_address: Option<String>,
    /// Directory with cert.pem and key.pem, for TLS at --ui-address
    #[arg(long, env = "NETD_UI_TLS", value_name = "DIRECTORY")]
    ui_tls: Option<String>,
}

#[derive(Debug, clap::Args)]
struct PlaceOptions {
    /// Instance name, part of every kernel object's name, so that several daemons can share a host
    /// [default: --node; else the one that has state in /var/lib/netd, or `default`; cleanup: every instance]
    #[arg(long, env = "NETD_INSTANCE", value_name = "NAME")]
    instance: Option<String>,
    /// Directory for persistent state: cluster membership, Raft log, images, containers and
    /// volumes [default: /var/lib/netd/INSTANCE]
    #[arg(long, env = "NETD_STATE_DIR", value_name = "DIR")]
    state_dir: Option<String>,
    /// Mount point of the BPF file system; mounted if necessary [default: /sys/fs/bpf]
    #[arg(long, env = "NETD_BPFFS", value_name = "DIR")]
    bpffs: Option<String>,
}

#[derive(Debug, clap::Args)]
struct FileOption {
    /// Configuration file [default: /etc/netd/netd.toml, if it exists]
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
    /// Stop all tasks and containers, and the daemon.
    Shutdown(Given),
    /// Encrypt packets between nodes for an instance; standard input listens for netd.
    Tunnel(String),
    /// Hold sockets; standard input listens at this place.
    Hold(PathBuf),
    /// Hold the sockets of the API; standard input is a connection to netd.
    HoldApi,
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
            Some(Verb::Shutdown {
                socket,
                place,
                file,
            }) => {
                let below = file::read(file.config.as_deref())?;
                Command::Shutdown(given(place.values().chain([("socket", socket)])).over(below))
            }
            Some(Verb::Tunnel { instance }) => Command::Tunnel(instance),
            Some(Verb::Hold { place }) => Command::Hold(place),
            Some(Verb::HoldApi { .. }) => Command::HoldApi,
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
            ("address_hook", self.address_hook),
            ("registry_mirror", self.registry_mirror),
            ("insecure_registry", self.insecure_registry),
            ("private_addr", self.private_addr),
            ("oci_runtime", self.oci_runtime),
            ("log_driver", self.log_driver),
            ("log_options", self.log_options),
            ("generic_resources", self.generic_resources),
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
                .chain(self.outside.values())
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

impl OutsideOptions {
    fn values(self) -> impl Iterator<Item = Value> {
        [
            ("api_address", self.api_address),
            ("api_tls", self.api_tls),
            ("catalog_address", self.catalog_address),
            ("catalog_addresses", self.catalog_addresses),
            ("catalog_datacenter", self.catalog_datacenter),
            ("dns_address", self.dns_address),
            ("dns_zone", self.dns_zone),
            ("dns_clients", self.dns_clients),
            ("dns_ttl", self.dns_ttl),
            ("health_address", self.health_address),
            ("metrics_address", self.metrics_address),
            ("ui_address", self.ui_address),
            ("ui_tls", self.ui_tls),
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
