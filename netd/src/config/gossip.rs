//! How this node finds the others, where no file names them all.

use std::path::{Path, PathBuf};

use members::{BadDiscovery, BadStore, Discovery};
use membership::{GenericResources, Managed};
use model::Port;
use model::spec::Labels;
use node::agent::Gossip;

use super::{Given, Source};

/// Docker's gossip port.
const PORT: u16 = 7946;
const DATA_PATH_PORT: u16 = 4789;
/// The port of most WireGuard installations.
const TUNNEL_PORT: u16 = 51820;
const KEY_FILE: &str = "/etc/netd/gossip.key";
/// Default path of this node's file.
pub(super) const LOCAL: &str = "/etc/netd/local.toml";
const CLUSTER: &str = "netd";

/// Keys by which a node takes part in gossip without managers.
const GOSSIP_ONLY: [&str; 6] = [
    "local",
    "join",
    "discovery",
    "data_path_port",
    "gossip_key_file",
    "cluster",
];
/// Keys that need managers.
const CLUSTER_ONLY: [&str; 3] = ["label", "tunnel_port", "generic_resources"];
/// Keys that mean nothing either where one file names all nodes.
const ADDRESSES: [&str; 2] = ["advertise_addr", "gossip_port"];
/// Placeholder for the file name on a node that managers configure.
const ASSIGNMENT: &str = "the node's assignment";

impl Given {
    /// The file to watch, and the source of the other nodes.
    pub(super) fn neighbours(&mut self) -> (PathBuf, Option<Source>) {
        if let Some(topology) = self.text("static") {
            let keys = GOSSIP_ONLY.iter().chain(&ADDRESSES);
            for key in keys.chain(&CLUSTER_ONLY) {
                self.wrong(key, "cannot be used with `static`");
            }
            return (topology.into(), Some(Source::File));
        }
        let has_file = || Path::new(LOCAL).exists();
        if !GOSSIP_ONLY.iter().any(|key| self.values.contains_key(key)) && !has_file() {
            return (ASSIGNMENT.into(), self.managed().map(Source::Managers));
        }
        for key in CLUSTER_ONLY {
            self.wrong(key, "needs cluster mode");
        }
        let file = self.text("local").unwrap_or_else(|| LOCAL.to_owned());
        let port = self.port("gossip_port", 1, PORT);
        let seeds = self.seeds();
        let address = self.address("advertise_addr");
        let data_path_port = self.port("data_path_port", 1024, DATA_PATH_PORT);
        let key_file = self.text("gossip_key_file");
        let cluster = self.text("cluster").unwrap_or_else(|| CLUSTER.to_owned());
        let cluster = self.name("cluster", &cluster);
        let parts = port.zip(data_path_port).zip(seeds).zip(cluster);
        let gossip = parts.map(|(((port, data_path_port), seeds), cluster)| Gossip {
            node: None,
            seeds,
            address,
            port,
            data_path_port,
            key_file: key_file.unwrap_or_else(|| KEY_FILE.to_owned()).into(),
            cluster,
        });
        (file.into(), gossip.map(Source::Others))
    }

    fn managed(&mut self) -> Option<Managed> {
        let address = self.address("advertise_addr");
        let port = self.port("gossip_port", 1, PORT);
        let tunnel_port = self.port("tunnel_port", 1, TUNNEL_PORT);
        let text = self.text("label").unwrap_or_default();
        let words = text.split(',').filter(|it| !it.is_empty());
        let label = |word: &str| {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            (name.trim().to_owned(), value.to_owned())
        };
        let labels: Labels = words.map(label).collect();
        if labels.keys().any(String::is_empty) {
            self.wrong("label", "labels are needed, as in `rack=1,disk=ssd`");
        }
        let generic = self.text("generic_resources").unwrap_or_default();
        let generic = generic.parse::<GenericResources>();
        let generic = generic.map_err(|error| self.wrong("generic_resources", error));
        Some(Managed {
            address,
            port: port?,
            tunnel_port: tunnel_port?,
            labels,
            generic_resources: generic.ok()?,
        })
    }

    fn port(&mut self, key: &'static str, least: u16, default: u16) -> Option<Port> {
        let most = if least == 1 { u16::MAX } else { 49_151 };
        let number = match self.text(key) {
            Some(_) => self.number(key, least.into()..=most.into())?,
            None => default.into(),
        };
        Port::try_from(i64::from(number)).ok()
    }

    fn seeds(&mut self) -> Option<Discovery> {
        if let Some(text) = self.text("join") {
            let seeds = Discovery::list(&text).map_err(|error| self.wrong("join", error));
            return seeds.ok();
        }
        let Some(text) = self.text("discovery") else {
            return Some(Discovery::Static(Vec::new()));
        };
        match text.parse() {
            Ok(seeds) => return Some(seeds),
            // The value would put a password into the log.
            Err(BadDiscovery::Store(error @ BadStore::Credentials)) => {
                self.errors.push(format!("discovery: {error}"));
            }
            Err(error) => self.wrong("discovery", error),
        }
        None
    }
}
