//! Startup configuration: flags override the environment, which overrides the file. All of it is
//! validated before anything starts, and all errors are reported at once.
//!
//! [`settings`] declares the settings. [`args`] and [`mod@file`] collect their values as text in a
//! [`Given`], which this module parses into a [`Config`].

mod args;
mod docker;
mod file;
mod given;
mod gossip;
pub(crate) mod instance;
mod log;
mod outside;
mod settings;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dataplane::AttachMethod;
use dataplane::PortRange;
use model::spec::LogSpec;
use model::{NodeName, Sources};
use topology::cluster::Mesh;
use tracing_subscriber::filter::Targets;

use agent::Gossip;
pub(crate) use args::{Command, command_line};
use cluster_node::Managed;
pub(crate) use given::Given;
pub(crate) use outside::Outside;

/// Validated settings of the daemon. [`settings`] describes the fields that are named after a key.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// The file of `static`, or that of `local`, which need not exist. Managers need no file.
    pub(crate) topology: PathBuf,
    pub(crate) source: Source,
    pub(crate) node: NodeName,
    pub(crate) instance: String,
    /// Whether neither `instance` nor `node` is set: see [`instance`].
    pub(crate) is_instance_implied: bool,
    pub(crate) socket: PathBuf,
    pub(crate) state_dir: PathBuf,
    pub(crate) bpffs: PathBuf,
    /// `None` leaves the choice to the data plane.
    pub(crate) flow_capacity: Option<u32>,
    pub(crate) replace_layout: bool,
    /// `None` leaves the choice to the data plane.
    pub(crate) attach: Option<AttachMethod>,
    /// Whether `forwarding` is `all`.
    pub(crate) forwards_for_others: bool,
    /// The ports with which eBPF masquerades; `None` for nftables.
    pub(crate) masquerade: Option<PortRange>,
    pub(crate) audit_interval: Option<Duration>,
    /// Empty to follow /etc/resolv.conf.
    pub(crate) dns: Vec<SocketAddr>,
    /// Empty to allow all clients.
    pub(crate) ingress_from: Sources,
    /// `routing_mesh`.
    pub(crate) mesh: Mesh,
    /// `registry_mirror` and `insecure_registry`.
    pub(crate) registries: images::Settings,
    /// `private_addr`: the address to which a NAT translates the advertised one; gossip listens there.
    pub(crate) private_address: Option<IpAddr>,
    pub(crate) address_hook: Option<PathBuf>,
    pub(crate) oci_runtime: Option<String>,
    /// `log_driver` and `log_options`.
    pub(crate) container_log: LogSpec,
    pub(crate) docker_socket: docker::DockerSocket,
    /// `docker_address` and `docker_certificates`.
    pub(crate) docker_remote: Option<(SocketAddr, PathBuf)>,
    pub(crate) docker_cluster: DockerCluster,
    pub(crate) api_address: Option<SocketAddr>,
    pub(crate) api_tls: Option<PathBuf>,
    pub(crate) outside: Outside,
    pub(crate) logging: Logging,
}

impl Config {
    /// Directories to hide from tasks: a process that reads netd's state or connects to its socket controls the cluster.
    /// The socket's own directory is hidden only below `/run`; elsewhere it may contain files of tasks.
    pub(crate) fn hidden(&self) -> Vec<PathBuf> {
        const RUN: &str = "/run";
        let directory = self.socket.parent();
        let directory = directory.filter(|it| it.starts_with(RUN) && *it != Path::new(RUN));
        let mut hidden = vec![self.state_dir.clone(), "/run/netd".into()];
        hidden.extend(directory.map(Path::to_owned));
        hidden
    }

    /// The part that the agent needs.
    pub(crate) fn agent(&self) -> agent::Settings {
        agent::Settings {
            topology: self.topology.clone(),
            source: match &self.source {
                Source::File => agent::Source::File,
                Source::Others(gossip) => agent::Source::Others(gossip.clone()),
                Source::Managers(managed) => agent::Source::Managers {
                    address: managed.address,
                },
            },
            node: self.node.clone(),
            instance: self.instance.clone(),
            state_dir: self.state_dir.clone(),
            bpffs: self.bpffs.clone(),
            flow_capacity: self.flow_capacity,
            replace_layout: self.replace_layout,
            attach: self.attach,
            forwards_for_others: self.forwards_for_others,
            masquerade: self.masquerade,
            audit_interval: self.audit_interval,
            dns: self.dns.clone(),
            ingress_from: self.ingress_from.clone(),
            mesh: self.mesh,
            private_address: self.private_address,
            address_hook: self.address_hook.clone(),
        }
    }

    /// The part that a membership needs.
    pub(crate) fn membership(&self) -> cluster_node::Config {
        cluster_node::Config {
            node: self.node.clone(),
            instance: self.instance.clone(),
            socket: self.socket.clone(),
            state_dir: self.state_dir.clone(),
            hidden: self.hidden(),
            dns: self.dns.clone(),
        }
    }
}

/// Where Docker's clients see the whole cluster as one host. Default: nowhere.
#[derive(Clone, Debug, Default)]
pub(crate) struct DockerCluster {
    pub(crate) socket: Option<PathBuf>,
    /// With the directory of the certificates.
    pub(crate) remote: Option<(SocketAddr, PathBuf)>,
    /// `docker_cluster_strategy`: which node gets a new container.
    pub(crate) strategy: api_server::Strategy,
}

/// Source of a node's own topology and of that of the other nodes.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// A file that names all of them.
    File,
    /// Gossip for the other nodes, a file for this one.
    Others(Gossip),
    /// The managers of the cluster that it is in, if it is in one.
    Managers(Managed),
}

impl Source {
    /// How this node finds others by itself, if it does.
    #[cfg(test)]
    const fn gossip(&self) -> Option<&Gossip> {
        match self {
            Self::Others(gossip) => Some(gossip),
            Self::File | Self::Managers(_) => None,
        }
    }

    pub(crate) const fn managed(&self) -> Option<&Managed> {
        match self {
            Self::Managers(managed) => Some(managed),
            Self::File | Self::Others(_) => None,
        }
    }

    /// Whether managers configure this node.
    pub(crate) const fn is_managed(&self) -> bool {
        matches!(self, Self::Managers(_))
    }
}

/// `log` and `log_format`.
#[derive(Clone, Debug)]
pub(crate) struct Logging {
    pub(crate) targets: Targets,
    pub(crate) format: LogFormat,
}

/// How a line of the log looks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One object a line.
    Json,
}

/// Input of `netd check`.
#[derive(Clone, Debug)]
pub(crate) struct Check {
    /// The topology file.
    pub(crate) topology: PathBuf,
    /// Whether it is that of one node alone.
    pub(crate) is_local: bool,
    /// The node whose namespaces are to be looked for on this host.
    pub(crate) node: Option<NodeName>,
}

/// Everything that is wrong with the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConfigErrors(Vec<String>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}

impl std::error::Error for ConfigErrors {}

/// Stands for the node where none is needed: any name will do.
const ANY_NODE: &str = "any";
/// Default parent of the instances' state directories.
const STATE_DIR: &str = "/var/lib/netd";
/// Entries that the flow table may have.
const FLOW_CAPACITY: RangeInclusive<u32> = 1024..=16_777_216;

/// Where certificates of registries' authorities are: `HOST:PORT/ca.crt`.
const CERTIFICATES: [&str; 3] = [
    "/etc/netd/certs.d",
    "/etc/docker/certs.d",
    "/etc/containers/certs.d",
];

/// Seconds between two audits.
const AUDIT_INTERVAL: RangeInclusive<u32> = 1..=86_400;

impl Given {
    /// How the daemon is to run.
    pub(crate) fn config(mut self) -> Result<Config, ConfigErrors> {
        let config = self.read_config().filter(|_| self.errors.is_empty());
        config.ok_or(ConfigErrors(self.errors))
    }

    /// Returns the input of `netd check`, and the errors in the settings that would prevent a
    /// start. The topology, if given, is returned despite them.
    pub(crate) fn check(mut self) -> (Option<Check>, Result<(), ConfigErrors>) {
        let is_named = self.is_set("static") || self.is_set("local");
        let topology = self.path("static").or_else(|| self.path("local"));
        let topology = topology.filter(|it| is_named || it.exists());
        let check = topology.map(|topology| Check {
            topology,
            is_local: !self.is_set("static"),
            node: self.text("node").and_then(|text| text.parse().ok()),
        });
        if !self.is_set("node") {
            self.add("node", ANY_NODE.to_owned(), String::new());
        }
        (check, self.config().map(drop))
    }

    /// Returns the scope of `netd cleanup`.
    pub(crate) fn cleanup(mut self, dry_run: bool) -> Result<dataplane::Cleanup, ConfigErrors> {
        let instance = self.parsed::<NodeName>("instance");
        if !self.errors.is_empty() {
            return Err(ConfigErrors(self.errors));
        }
        Ok(dataplane::Cleanup {
            bpffs: self.path("bpffs").unwrap_or_default(),
            state: self.state_dir(instance.as_ref()),
            instance: instance.map(|name| name.to_string()),
            dry_run,
        })
    }

    /// Reads every setting, also after an error: no `?` may come before a reader. Errors are
    /// reported in the order of this function.
    fn read_config(&mut self) -> Option<Config> {
        let (topology, source) = self.neighbours();
        let node = self.node();
        let instance = self.parsed("instance").or_else(|| node.clone());
        Some(Config {
            topology,
            logging: self.logging(),
            flow_capacity: self.number("flow_capacity", FLOW_CAPACITY),
            replace_layout: self
                .either("replace_layout", ("true", true), ("false", false))
                .unwrap_or_default(),
            attach: self.either(
                "attach",
                ("tcx", AttachMethod::Tcx),
                ("tc", AttachMethod::Tc),
            ),
            forwards_for_others: self
                .either("forwarding", ("tasks", false), ("all", true))
                .unwrap_or_default(),
            masquerade: self.masquerade(),
            dns: self.dns(),
            private_address: self.address("private_addr"),
            ingress_from: self.read("ingress_from", clients).unwrap_or_default(),
            mesh: self
                .either(
                    "routing_mesh",
                    ("on", Mesh::Served),
                    ("off", Mesh::NotServed),
                )
                .unwrap_or_default(),
            registries: images::Settings {
                mirrors: self.hosts("registry_mirror"),
                insecure: self.hosts("insecure_registry"),
                certificates: CERTIFICATES.map(PathBuf::from).into(),
            },
            docker_socket: self.docker_socket(),
            container_log: self.container_log(),
            docker_remote: self.docker_remote("docker_address"),
            docker_cluster: self.docker_cluster(),
            api_address: self.listener("api_address"),
            api_tls: self.path("api_tls"),
            outside: self.outside(source.as_ref()),
            audit_interval: self
                .number("audit_interval", AUDIT_INTERVAL)
                .map(|seconds| Duration::from_secs(seconds.into())),
            address_hook: self.path("address_hook").filter(|it| it != Path::new("")),
            oci_runtime: self.text("oci_runtime").filter(|it| !it.is_empty()),
            socket: self.path("socket").unwrap_or_default(),
            bpffs: self.path("bpffs").unwrap_or_default(),
            state_dir: self.state_dir(instance.as_ref()),
            is_instance_implied: self.is_instance_implied,
            instance: instance?.to_string(),
            node: node?,
            source: source?,
        })
    }

    fn node(&mut self) -> Option<NodeName> {
        if self.is_set("node") {
            return self.parsed("node");
        }
        let host = host_name();
        let refused = |error| {
            let text =
                format!("the host's name `{host}` is not a valid node name, set --node: {error}");
            self.errors.push(text);
        };
        host.parse().map_err(refused).ok()
    }

    /// Without an instance, the default is the parent of the directories of all instances.
    fn state_dir(&self, instance: Option<&NodeName>) -> PathBuf {
        let mut default = PathBuf::from(STATE_DIR);
        default.extend(instance.map(NodeName::as_str));
        self.path("state_dir").unwrap_or(default)
    }

    fn logging(&mut self) -> Logging {
        let (text, json) = (("text", LogFormat::Text), ("json", LogFormat::Json));
        Logging {
            targets: self.read("log", log::targets).unwrap_or_default(),
            format: self.either("log_format", text, json).unwrap_or_default(),
        }
    }

    fn masquerade(&mut self) -> Option<PortRange> {
        /// Above Linux's ephemeral ports, and those of mosh.
        const PORTS: PortRange = PortRange {
            first: 61_001,
            last: 65_535,
        };
        let is_ebpf = self.either("masquerade", ("nftables", false), ("ebpf", true))?;
        let ports = self.read("masquerade_ports", |text| {
            if !is_ebpf {
                return Err("it needs `masquerade = \"ebpf\"`");
            }
            let ports = port_range(text).ok_or("FIRST-LAST is needed, from 1024 to 65535")?;
let ephemeral = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
match port_range(&ephemeral.trim().replace('\t', "-")) {
Some(own) if (own.first..=own.last).filter(|it| !ports.contains(*it)).count() < usize::from(own.last - own.first) / 2 =>
Err("it takes more than half of net.ipv4.ip_local_port_range from the host's own connections"),
Some(_) | None => Ok(ports),
}
        });
        is_ebpf.then(|| ports.unwrap_or(PORTS))
    }

    fn dns(&mut self) -> Vec<SocketAddr> {
        let address = |text: &str| {
            let address = text.parse().map(|address| SocketAddr::new(address, 53));
            address.or_else(|_| text.parse()).ok()
        };
        let why = "addresses are needed, as in `192.0.2.53,[2001:db8::53]:5353`";
        self.list("dns", address, why)
    }

    /// Hosts with ports; a leading `https://` is ignored.
    fn hosts(&mut self, key: &str) -> Vec<String> {
        let host = |text: &str| {
            let text = text.strip_prefix("https://").unwrap_or(text);
            let host = text.trim_end_matches('/');
            (!host.contains('/')).then(|| host.to_owned())
        };
        let why = "hosts are needed, as in `mirror.example,192.0.2.5:5000`";
        self.list(key, host, why)
    }
}

/// Parses `ingress_from`. An empty list would allow all clients.
fn port_range(text: &str) -> Option<PortRange> {
    let (first, last) = text.split_once('-')?;
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (1024 <= first && first <= last).then_some(PortRange { first, last })
}

fn clients(text: &str) -> Result<Sources, String> {
    let sources = text.parse::<Sources>().map_err(|it| it.to_string())?;
    if sources.is_empty() {
        return Err("a prefix is needed: without the setting all clients may connect".to_owned());
    }
    Ok(sources)
}

fn host_name() -> String {
    let host = rustix::system::uname();
    host.nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
