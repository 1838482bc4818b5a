//! The table of settings. An entry declares the key in the file, the environment variable, the flag,
//! the help and the default: `state_dir` is also `NETD_STATE_DIR` and `--state-dir`.
//!
//! To add a setting, add an entry, read it in [`Given::config`](super::Given::config), and generate
//! `docs/reference/settings.md` again: `NETD_WRITE_DOCS=1 cargo xtask test reference_is_current`.

use Kind::{List, Number, Switch, Text};

/// All settings, in the order of `netd --help`.
#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    setting("static", Text, "FILE")
        .help("Run in static mode with this topology file, the same on every node"),
    setting("local", Text, "FILE").default("/etc/netd/local.toml").conflicts_with("static")
        .help("Run in gossip mode with this file of the node's own networks, services and endpoints"),
    setting("node", Text, "NAME")
        .help("Name of this node [default: the hostname]"),
    setting("join", List, "ADDRESS")
        .help("Gossip mode: node to join, as HOST[:PORT] (default port 7946); may be repeated; omit on the first node"),
    setting("discovery", Text, "ADDRESSES|file:PATH|dns:NAME|URL").conflicts_with("join")
        .help("Gossip mode: source of nodes to join: comma-separated addresses; file:PATH, one per line and reloaded on \
               change; dns:NAME, resolved periodically; or a store in which all nodes register, as \
               consul://HOST/PREFIX, etcd://HOST/PREFIX or zk://HOST1,HOST2/PREFIX"),
    setting("advertise_addr", Text, "ADDRESS")
        .help("This node's underlay address, for gossip and VXLAN [default: detected from the routes]"),
    setting("gossip_port", Number, "PORT").default("7946")
        .help("TCP and UDP port for gossip, the same on every node"),
    setting("tunnel_port", Number, "PORT").default("51820")
        .help("UDP port for WireGuard, which carries encrypted networks; nodes may have different ones"),
    setting("data_path_port", Number, "PORT").default("4789")
        .help("Gossip mode: UDP port for VXLAN, 1024 to 49151, the same on every node"),
    setting("gossip_key_file", Text, "FILE").default("/etc/netd/gossip.key")
        .help("Gossip mode: file with the encryption keys, the same on every node; the first node creates it"),
    setting("cluster", Text, "NAME").default("netd")
        .help("Gossip mode: cluster name; nodes with another name are refused"),
    setting("label", List, "NAME=VALUE")
        .help("Engine label of this node, for constraints such as engine.labels.NAME==VALUE; may be repeated"),
    setting("socket", Text, "PATH").default(api::path::SOCKET)
        .help("Socket of the local API"),
    setting("instance", Text, "NAME")
        .help("Instance name of 1 to 63 characters as in node names, part of every kernel object's name, so that \
               several daemons can share a host \
               [default: --node; else the one that has state in /var/lib/netd, or `default`; cleanup: every instance]"),
    setting("state_dir", Text, "DIR")
        .help("Directory for persistent state: cluster membership, Raft log, images, containers and volumes \
               [default: /var/lib/netd/INSTANCE]"),
    setting("bpffs", Text, "DIR").default("/sys/fs/bpf")
        .help("Mount point of the BPF file system; mounted if necessary"),
    setting("flow_capacity", Number, "N")
        .help("Capacity of the flow map, 1024 to 16777216 entries, two per translated flow; the map grows to it \
               without losing connections, and shrinks only by `netd cleanup` [default: 262144]"),
    setting("replace_layout", Switch, "BOOL").default("false")
        .help("Replace a running data plane that has an incompatible eBPF map layout, and lose its connections"),
    setting("attach", Text, "tcx|tc")
        .help("Attach eBPF programs by tcx links or classic tc filters; existing attachments are kept [default: tcx \
               where the kernel has it (6.6), else tc]"),
    setting("forwarding", Text, "tasks|all").default("tasks")
        .help("Traffic to forward if IP forwarding was off before netd: only that of tasks, or all"),
    setting("masquerade", Text, "nftables|ebpf").default("nftables")
        .help("Translator of the connections of tasks to the outside; ebpf needs no connection tracking, and bypasses the \
               host's forward and NAT rules"),
    setting("masquerade_ports", Text, "FIRST-LAST")
        .help("Ports to reserve for masquerading in eBPF; each carries one connection per server [default: 61001-65535]"),
    setting("audit_interval", Number, "SECONDS")
        .help("Interval between audits, which compare the kernel with the desired state and repair it; 1 to 86400 \
               [default: 1000 times as long as one takes, from 30 to 1800]"),
    setting("dns", Text, "ADDRESS[:PORT],…")
        .help("Upstream DNS servers for names outside the cluster, comma-separated [default: from /etc/resolv.conf]"),
    setting("ingress_from", Text, "PREFIX,…")
        .help("Up to 64 client prefixes that may connect to published ports through this node, comma-separated \
               [default: all]"),
    setting("routing_mesh", Text, "on|off").default("on")
        .help("Whether this node answers the published ports of the routing mesh; tasks on it are backends either way"),
    setting("address_hook", Text, "PATH")
        .help("Program that tells a cloud where a floating address is; it is run with `take` or `release` and the \
               address"),
    setting("registry_mirror", Text, "HOST[:PORT],…")
        .help("Docker Hub mirrors to try first, comma-separated"),
    setting("insecure_registry", Text, "HOST[:PORT],…")
        .help("Registries to reach by TLS without a check of the certificate, else by HTTP; comma-separated; loopback \
               registries need no entry"),
    setting("private_addr", Text, "ADDRESS")
        .help("Private address of this node, if the advertised address is behind NAT [default: none]"),
    setting("oci_runtime", Text, "PROGRAM")
        .help("OCI runtime: crun, runc, runsc, or a path [default: crun; runc where crun is missing or cgroup v1 is \
               mounted]"),
    setting("log_driver", Text, "DRIVER")
        .help("Default log driver of containers [default: json-file]"),
    setting("log_options", Text, "NAME=VALUE,…")
        .help("Options of the default log driver, comma-separated, such as max-size=10m,max-file=3"),
    setting("generic_resources", Text, "KIND=COUNT,…")
        .help("Resources that tasks reserve with --generic-resource, comma-separated: KIND=COUNT, or KIND=NAME for each \
               one"),
    setting("docker_socket", Text, "PATH")
        .help("Additional Docker API socket, or \"\" for none; --socket serves that API, too \
               [default: /var/run/docker.sock, unless dockerd has it or --socket or --instance is set]"),
    setting("docker_address", Text, "ADDRESS:PORT")
        .help("TCP address of the Docker API, with mutual TLS, such as 0.0.0.0:2376 [default: none]"),
    setting("docker_certificates", Text, "DIRECTORY").default("/etc/netd/docker")
        .help("Directory with the Docker API's TLS files: cert.pem, key.pem, and ca.pem for client certificates"),
    setting("docker_cluster_socket", Text, "PATH")
        .help("Docker API socket that presents the whole cluster as one host; managers only [default: none]"),
    setting("docker_cluster_address", Text, "ADDRESS:PORT")
        .help("TCP address, with mutual TLS, that presents the whole cluster as one Docker host; managers only \
               [default: none]"),
    setting("docker_cluster_strategy", Text, "STRATEGY").default("spread")
        .help("Placement of containers created through the cluster-wide Docker API: spread, binpack or random"),
    setting("api_address", Text, "ADDRESS:PORT")
        .help("TCP address of netd's and Docker's API for clients with a token; roles above discover need --api-tls \
               unless on loopback [default: none]"),
    setting("api_tls", Text, "DIRECTORY")
        .help("Directory with cert.pem and key.pem, for TLS at --api-address [default: none]"),
    setting("catalog_address", Text, "ADDRESS:PORT")
        .help("TCP address of Consul's HTTP API for readers, such as 127.0.0.1:8500; needs a token unless on loopback \
               [default: none]"),
    setting("catalog_addresses", Text, "CHOICE").default("published")
        .help("Addresses of instances in Consul's API and at --dns-address: published, ingress or network:NAME"),
    setting("catalog_datacenter", Text, "NAME").default("dc1")
        .help("Datacenter in Consul's API and in Consul's DNS names"),
    setting("dns_address", Text, "ADDRESS:PORT")
        .help("UDP and TCP address where hosts outside the cluster resolve services, such as 0.0.0.0:8600 \
               [default: none]"),
    setting("dns_zone", Text, "ZONE").default("netd.internal")
        .help("Zone of services at --dns-address, besides `consul`"),
    setting("dns_clients", Text, "PREFIX,…")
        .help("Up to 64 client prefixes that may query --dns-address, comma-separated; required unless that is on \
               loopback [default: loopback only]"),
    setting("dns_ttl", Number, "SECONDS").default("5")
        .help("TTL of the records at --dns-address, 0 to 86400"),
    setting("health_address", Text, "ADDRESS:PORT")
        .help("TCP address of the health URLs of published ports, such as 0.0.0.0:8501; needs a token unless on \
               loopback [default: none]"),
    setting("metrics_address", Text, "ADDRESS:PORT")
        .help("TCP address of /metrics for Prometheus, such as 0.0.0.0:9323; needs a token unless on loopback \
               [default: none]"),
    setting("ui_address", Text, "ADDRESS:PORT")
        .help("TCP address of the web UI on a manager, for clients with a token; needs --ui-tls [default: none]"),
    setting("ui_tls", Text, "DIRECTORY")
        .help("Directory with cert.pem and key.pem, for TLS at --ui-address"),
    setting("log", Text, "LEVEL|TARGETS").default("info")
        .help("Log filter: error, warn, info, debug, trace or off, or levels by target such as info,dataplane=debug"),
    setting("log_format", Text, "FORMAT").default("text")
        .help("Log format: text, or json with one object per line"),
];

/// Declaration of a setting.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub(super) key: &'static str,
    pub(super) kind: Kind,
    /// Placeholder for the value in the help.
    pub(super) value_name: &'static str,
    pub(super) help: &'static str,
    /// Parsed like a given value, and appended to the help. A default that is no fixed value is
    /// described in `help` instead.
    pub(super) default: Option<&'static str>,
    /// Key of a setting that the command line and the environment may not combine with this one.
    pub(super) conflicts_with: Option<&'static str>,
}

/// Syntax of a setting in the file and on the command line.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A string in the file.
    Text,
    /// A comma-separated string in the file; the flag may be repeated.
    List,
    /// An integer in the file.
    Number,
    /// A boolean in the file; the flag alone means `true`.
    Switch,
}

/// Returns the declaration of a key.
///
/// # Panics
/// If the table lacks the key. Keys are literals in the code, never input.
pub(super) fn declared(key: &str) -> &'static Setting {
    let setting = SETTINGS.iter().find(|it| it.key == key);
    setting.expect("every key in the code is in the table of settings")
}

const fn setting(key: &'static str, kind: Kind, value_name: &'static str) -> Setting {
    Setting {
        key,
        kind,
        value_name,
        help: "",
        default: None,
        conflicts_with: None,
    }
}

impl Setting {
    const fn help(mut self, help: &'static str) -> Self {
        self.help = help;
        self
    }

    const fn default(mut self, value: &'static str) -> Self {
        self.default = Some(value);
        self
    }

    const fn conflicts_with(mut self, key: &'static str) -> Self {
        self.conflicts_with = Some(key);
        self
    }

    /// The flag, without its leading dashes.
    pub(super) fn flag(&self) -> String {
        self.key.replace('_', "-")
    }

    pub(super) fn variable(&self) -> String {
        format!("NETD_{}", self.key.to_uppercase())
    }
}
