//! Startup configuration: flags override the environment, which overrides the file. All of it is
//! validated before anything starts, and all errors are reported at once.

mod args;
mod docker;
mod file;
mod gossip;
pub(crate) mod instance;
mod log;
mod outside;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dataplane::AttachMethod;
use model::spec::LogSpec;
use model::{NodeName, Sources};
use tracing_subscriber::filter::Targets;

pub(crate) use args::{Args, Command};
use membership::Managed;
use node::agent::Gossip;
pub(crate) use outside::Outside;

/// How the daemon runs. The key in the file, the flag and the environment variable of each value
/// are one name: `state_dir`, `--state-dir`, `NETD_STATE_DIR`.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// `static`: the topology file, the same on every node. Where nodes find each other this is `local`: the
    /// file of this node alone; it need not exist. Default: `/etc/netd/local.toml`. Managers need no file.
    pub(crate) topology: PathBuf,
    /// Source of information about the other nodes.
    pub(crate) source: Source,
    /// `node`: which node of the cluster this one is. Default: the host's name.
    pub(crate) node: NodeName,
    /// `instance`: goes into the name of every kernel object, so that several netd can share a host.
    /// 1 to 63 characters as in names. Default: `node` if that is set, else see [`instance`].
    pub(crate) instance: String,
    /// Whether neither `instance` nor `node` is set.
    pub(crate) is_instance_implied: bool,
    /// `socket`: where the local API listens. Default: `/run/netd/netd.sock`.
    pub(crate) socket: PathBuf,
    /// `state_dir`: state that outlives netd: the host's original settings, draining endpoints,
    /// records of other nodes. The first may be lost at a reboot, the others should not. Default:
    /// `/var/lib/netd/INSTANCE`.
    pub(crate) state_dir: PathBuf,
    /// `bpffs`: the BPF file system, mounted if need be. Default: `/sys/fs/bpf`.
    pub(crate) bpffs: PathBuf,
    /// `flow_capacity`: entries of the flow table, two for each translated flow, 1,024 to
    /// 16,777,216. A table that exists keeps its size. Default: the data plane's.
    pub(crate) flow_capacity: Option<u32>,
    /// `replace_layout`: `true` replaces a running data plane whose tables have another layout by an
    /// empty one, and loses its connections; `false` refuses. Default: `false`.
    pub(crate) replace_layout: bool,
    /// `attach`: how programs are attached to interfaces, `tcx` or `tc`; what is attached already stays
    /// as it is. Default: `tcx` where the kernel has it, else `tc`.
    pub(crate) attach: Option<AttachMethod>,
    /// `forwarding`: whether a node that did not forward packets before netd does so for `tasks` only, or for
    /// `all`. Default: `tasks`.
    pub(crate) forwards_for_others: bool,
    /// `audit_interval`: after how many seconds at most the kernel is compared with what it should
    /// hold, 1 to 86,400. Default: 30.
    pub(crate) audit_interval: Duration,
    /// `dns`: whom to ask for names that are not of the cluster: addresses with commas between them, each
    /// with a port if that is not 53. Default: those in the node's /etc/resolv.conf, followed.
    pub(crate) dns: Vec<SocketAddr>,
    /// `ingress_from`: the clients that may connect to published ports by this node: prefixes of their addresses
    /// with commas between them. Default: all.
    pub(crate) ingress_from: Sources,
    /// `registry_mirror`, `insecure_registry`: how registries of images are reached, each a list of hosts with commas between
    /// them. Certificates of their authorities are in the usual directories ([`CERTIFICATES`]).
    pub(crate) registries: images::Settings,
    /// `private_addr`: the address to which a NAT translates the advertised one; gossip listens there. Default: none.
    pub(crate) private_address: Option<IpAddr>,
    /// `address_hook`: a program that is run with `take` or `release` and a floating address. Default: none.
    pub(crate) address_hook: Option<PathBuf>,
    /// `oci_runtime`: name or path of the program that starts containers. Default: crun or runc.
    pub(crate) oci_runtime: Option<String>,
    /// `log_driver`, `log_options`: the log of containers that name no driver. Default: `json-file`.
    pub(crate) container_log: LogSpec,
    pub(crate) docker_socket: docker::DockerSocket,
    /// `docker_address`, `docker_certificates`: where Docker's clients on other machines are answered, and the directory with
    /// the certificates for that. Default: nowhere, and `/etc/netd/docker`.
    pub(crate) docker_remote: Option<(SocketAddr, PathBuf)>,
    /// `docker_cluster_socket`, `docker_cluster_address`: where Docker's clients see the whole cluster as one host.
    pub(crate) docker_cluster: DockerCluster,
    /// `api_address`: where clients with a token reach both APIs by TCP. Default: nowhere.
    pub(crate) api_address: Option<SocketAddr>,
    /// `api_tls`: the directory with `cert.pem` and `key.pem` for that address. Default: none, and no TLS.
    pub(crate) api_tls: Option<PathBuf>,
    pub(crate) outside: Outside,
    /// `log`, `log_format`: see [`Logging`].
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

    /// The part that a membership needs.
    pub(crate) fn membership(&self) -> membership::Config {
        membership::Config {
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
    pub(crate) strategy: server::Strategy,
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
    pub(crate) const fn gossip(&self) -> Option<&Gossip> {
        match self {
            Self::Others(gossip) => Some(gossip),
            Self::File | Self::Managers(_) => None,
        }
    }

    /// Whether managers configure this node.
    pub(crate) const fn is_managed(&self) -> bool {
        matches!(self, Self::Managers(_))
    }
}

/// Log filter and format.
#[derive(Clone, Debug)]
pub(crate) struct Logging {
    /// `log`: levels, each of everything or, as in `info,dataplane=debug`, of a target. Default:
    /// `info`.
    pub(crate) targets: Targets,
    /// `log_format`: `text` or `json`. Default: `text`.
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
const DOCKER_CERTIFICATES: &str = "/etc/netd/docker";
const CERTIFICATES: [&str; 3] = [
    "/etc/netd/certs.d",
    "/etc/docker/certs.d",
    "/etc/containers/certs.d",
];

/// Seconds between two audits.
const AUDIT_INTERVAL: RangeInclusive<u32> = 1..=86_400;
const DEFAULT_AUDIT_INTERVAL: u32 = 30;

/// Raw values by key, each with its origin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Given {
    values: BTreeMap<&'static str, (String, String)>,
    errors: Vec<String>,
    is_instance_implied: bool,
}

impl Given {
    /// Flags and environment ahead of the file.
    fn over(mut self, below: Self) -> Self {
        for (key, value) in below.values {
            self.values.entry(key).or_insert(value);
        }
        self.errors.extend(below.errors);
        self
    }

    fn add(&mut self, key: &'static str, value: String, by: String) {
        self.values.insert(key, (value, by));
    }

    /// How the daemon is to run.
    pub(crate) fn config(mut self) -> Result<Config, ConfigErrors> {
        let (topology, source) = self.neighbours();
        let node = self.node();
        let instance = self
            .instance()
            .or_else(|| node.clone())
            .map(|name| name.to_string());
        let logging = self.logging();
        let flow_capacity = self.number("flow_capacity", FLOW_CAPACITY);
        let replace_layout = self.truth("replace_layout");
        let attach = self.attach();
        let forwards_for_others = self.forwarding();
        let dns = self.dns();
        let private_address = self.address("private_addr");
        let ingress_from = self.ingress_from();
        let registries = images::Settings {
            mirrors: self.hosts("registry_mirror"),
            insecure: self.hosts("insecure_registry"),
            certificates: CERTIFICATES.map(PathBuf::from).into(),
        };
        let docker_socket = self.docker_socket();
        let container_log = self.container_log();
        let docker_remote = self.docker_remote("docker_address");
        let docker_cluster = DockerCluster {
            socket: self.text("docker_cluster_socket").map(PathBuf::from),
            remote: self.docker_remote("docker_cluster_address"),
            strategy: self.docker_strategy(),
        };
        let (api_address, api_tls) = self.api();
        let outside = self.outside(source.as_ref());
        let audit_interval = self.number("audit_interval", AUDIT_INTERVAL);
        let audit_interval = audit_interval.unwrap_or(DEFAULT_AUDIT_INTERVAL);
        let path = |key, default: String| PathBuf::from(self.text(key).unwrap_or(default));
        let own_state = || format!("{STATE_DIR}/{}", instance.as_deref().unwrap_or_default());
        let (socket, bpffs) = (
            path("socket", api::path::SOCKET.to_owned()),
            path("bpffs", BPFFS.to_owned()),
        );
        let state_dir = path("state_dir", own_state());
        match (node, instance, source, self.errors.is_empty()) {
            (Some(node), Some(instance), Some(source), true) => Ok(Config {
                topology,
                source,
                node,
                instance,
                is_instance_implied: self.is_instance_implied,
                socket,
                state_dir,
                bpffs,
                flow_capacity,
                replace_layout,
                attach,
                forwards_for_others,
                audit_interval: Duration::from_secs(audit_interval.into()),
                dns,
                ingress_from,
                registries,
                private_address,
                address_hook: self
                    .text("address_hook")
                    .filter(|it| !it.is_empty())
                    .map(PathBuf::from),
                oci_runtime: self.text("oci_runtime").filter(|it| !it.is_empty()),
                container_log,
                docker_socket,
                docker_remote,
                docker_cluster,
                api_address,
                api_tls,
                outside,
                logging,
            }),
            _ => Err(ConfigErrors(self.errors)),
        }
    }

    /// Returns the input of `netd check`, and the errors in the settings that would prevent a
    /// start. The topology, if given, is returned despite them.
    pub(crate) fn check(mut self) -> (Option<Check>, Result<(), ConfigErrors>) {
        let topology = self.text("static");
        let node = self.text("node");
        let name = || node.as_ref().and_then(|text| text.parse().ok());
        let check = match (topology, self.text("local")) {
            (Some(topology), _) => Some(Check {
                topology: topology.into(),
                is_local: false,
                node: name(),
            }),
            (None, Some(local)) => Some(Check {
                topology: local.into(),
                is_local: true,
                node: name(),
            }),
            (None, None) => None,
        };
        let default = PathBuf::from(gossip::LOCAL);
        let default = default.exists().then(|| Check {
            topology: default,
            is_local: true,
            node: name(),
        });
        let check = check.or(default);
        if node.is_none() {
            self.add("node", ANY_NODE.to_owned(), String::new());
        }
        (check, self.config().map(drop))
    }

    /// Returns the scope of `netd cleanup`.
    pub(crate) fn cleanup(mut self, dry_run: bool) -> Result<dataplane::Cleanup, ConfigErrors> {
        let instance = self.instance().map(|name| name.to_string());
        let own_state = match &instance {
            Some(instance) => format!("{STATE_DIR}/{instance}"),
            None => STATE_DIR.to_owned(),
        };
        let path = |key, default: String| PathBuf::from(self.text(key).unwrap_or(default));
        let (state, bpffs) = (
            path("state_dir", own_state),
            path("bpffs", BPFFS.to_owned()),
        );
        if !self.errors.is_empty() {
            return Err(ConfigErrors(self.errors));
        }
        Ok(dataplane::Cleanup {
            instance,
            bpffs,
            state,
            dry_run,
        })
    }

    fn text(&self, key: &str) -> Option<String> {
        self.values.get(key).map(|(value, _)| value.clone())
    }

    fn wrong(&mut self, key: &str, why: impl fmt::Display) {
        if let Some((value, by)) = self.values.get(key) {
            self.errors.push(format!("{by}: `{value}`: {why}"));
        }
    }

    fn node(&mut self) -> Option<NodeName> {
        if let Some(text) = self.text("node") {
            return self.name("node", &text);
        }
        let host = host_name();
        let refused = |error| {
            let text =
                format!("the host's name `{host}` is not a valid node name, set --node: {error}");
            self.errors.push(text);
        };
        host.parse().map_err(refused).ok()
    }

    fn name(&mut self, key: &'static str, text: &str) -> Option<NodeName> {
        text.parse().map_err(|error| self.wrong(key, error)).ok()
    }

    fn instance(&mut self) -> Option<NodeName> {
        let text = self.text("instance")?;
        self.name("instance", &text)
    }

    fn number(&mut self, key: &'static str, range: RangeInclusive<u32>) -> Option<u32> {
        let text = self.text(key)?;
        let number = text.parse().ok().filter(|number| range.contains(number));
        if number.is_none() {
            let (least, most) = (range.start(), range.end());
            self.wrong(key, format!("a number from {least} to {most} is needed"));
        }
        number
    }

    fn address(&mut self, key: &'static str) -> Option<IpAddr> {
        let text = self.text(key)?;
        let address = text.parse().ok();
        if address.is_none() {
            self.wrong(key, "an address such as 192.0.2.1 or fd00::1 is needed");
        }
        address
    }

    fn truth(&mut self, key: &'static str) -> bool {
        match self.text(key).as_deref() {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => {
                self.wrong(key, "`true` or `false` is needed");
                false
            }
        }
    }

    fn attach(&mut self) -> Option<AttachMethod> {
        match self.text("attach").as_deref() {
            None => None,
            Some("tcx") => Some(AttachMethod::Tcx),
            Some("tc") => Some(AttachMethod::Tc),
            Some(_) => {
                self.wrong("attach", "`tcx` or `tc` is needed");
                None
            }
        }
    }

    fn forwarding(&mut self) -> bool {
        match self.text("forwarding").as_deref() {
            None | Some("tasks") => false,
            Some("all") => true,
            Some(_) => {
                self.wrong("forwarding", "`tasks` or `all` is needed");
                false
            }
        }
    }

    fn dns(&mut self) -> Vec<SocketAddr> {
        let text = self.text("dns").unwrap_or_default();
        let address = |text: &str| -> Option<SocketAddr> {
            let with_port = || text.parse().ok();
            let address = text.parse().map(|address| SocketAddr::new(address, 53));
            address.ok().or_else(with_port)
        };
        let parts = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let addresses: Option<Vec<_>> = parts.map(address).collect();
        addresses.unwrap_or_else(|| {
            self.wrong(
                "dns",
                "addresses are needed, as in `192.0.2.53,[2001:db8::53]:5353`",
            );
            Vec::new()
        })
    }

    fn docker_strategy(&mut self) -> server::Strategy {
        let text = self.text("docker_cluster_strategy");
        match text.map(|text| text.parse()) {
            None => server::Strategy::default(),
            Some(Ok(strategy)) => strategy,
            Some(Err(())) => {
                let expected = "`spread`, `binpack` or `random` is needed";
                self.wrong("docker_cluster_strategy", expected);
                server::Strategy::default()
            }
        }
    }

    fn docker_remote(&mut self, key: &'static str) -> Option<(SocketAddr, PathBuf)> {
        let directory = self.text("docker_certificates");
        let directory = directory.unwrap_or_else(|| DOCKER_CERTIFICATES.to_owned());
        let text = self.text(key)?;
        let address = text.parse().ok();
        if address.is_none() {
            let expected = "an address with a port is needed, as in `0.0.0.0:2376`";
            self.wrong(key, expected);
        }
        Some((address?, directory.into()))
    }

    fn ingress_from(&mut self) -> Sources {
        let read = self
            .text("ingress_from")
            .map(|text| text.parse::<Sources>());
        match read {
            Some(Ok(sources)) => {
                if sources.is_empty() {
                    self.wrong(
                        "ingress_from",
                        "a prefix is needed: without the setting all clients may connect",
                    );
                }
                sources
            }
            Some(Err(error)) => {
                self.wrong("ingress_from", error);
                Sources::default()
            }
            None => Sources::default(),
        }
    }

    /// Hosts with ports; a leading `https://` is ignored.
    fn hosts(&mut self, key: &'static str) -> Vec<String> {
        let text = self.text(key).unwrap_or_default();
        let parts = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let bare = |text: &str| {
            let text = text.strip_prefix("https://").unwrap_or(text);
            text.trim_end_matches('/').to_owned()
        };
        let hosts: Vec<_> = parts.map(bare).collect();
        if hosts.iter().any(|host| host.contains('/')) {
            let needed = "hosts are needed, as in `mirror.example,192.0.2.5:5000`";
            self.wrong(key, needed);
        }
        hosts
    }

    fn logging(&mut self) -> Logging {
        let targets = self.text("log").map(|text| log::targets(&text));
        let targets = match targets {
            Some(Err(error)) => {
                self.wrong("log", error);
                None
            }
            Some(Ok(targets)) => Some(targets),
            None => None,
        };
        let format = match self.text("log_format").as_deref() {
            None | Some("text") => LogFormat::Text,
            Some("json") => LogFormat::Json,
            Some(_) => {
                self.wrong("log_format", "`text` or `json` is needed");
                LogFormat::Text
            }
        };
        let info = || log::quiet().with_default(tracing::Level::INFO);
        Logging {
            targets: targets.unwrap_or_else(info),
            format,
        }
    }
}

fn host_name() -> String {
    let host = rustix::system::uname();
    host.nodename().to_string_lossy().into_owned()
}

/// Default mount point of the BPF file system.
const BPFFS: &str = "/sys/fs/bpf";

#[cfg(test)]
mod tests;
