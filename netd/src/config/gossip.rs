//! How this node finds the others, where no file names them all.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use agent::Gossip;
use cluster_node::Managed;
use model::Port;
use model::spec::Labels;
use swim::{BadDiscovery, BadStore, Discovery};

use super::{Given, Source};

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

const PORTS: RangeInclusive<u32> = 1..=65_535;
const DATA_PATH_PORTS: RangeInclusive<u32> = 1024..=49_151;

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
        let file = self.path("local").unwrap_or_default();
        if !GOSSIP_ONLY.iter().any(|key| self.is_set(key)) && !file.exists() {
            return (ASSIGNMENT.into(), self.managed().map(Source::Managers));
        }
        for key in CLUSTER_ONLY {
            self.wrong(key, "needs cluster mode");
        }
        (file, self.gossip().map(Source::Others))
    }

    fn gossip(&mut self) -> Option<Gossip> {
        let port = self.port("gossip_port", PORTS);
        let seeds = self.seeds();
        let address = self.address("advertise_addr");
        let data_path_port = self.port("data_path_port", DATA_PATH_PORTS);
        let cluster = self.parsed("cluster");
        Some(Gossip {
            node: None,
            seeds: seeds?,
            address,
            port: port?,
            data_path_port: data_path_port?,
            key_file: self.path("gossip_key_file")?,
            cluster: cluster?,
        })
    }

    fn managed(&mut self) -> Option<Managed> {
        let address = self.address("advertise_addr");
        let port = self.port("gossip_port", PORTS);
        let tunnel_port = self.port("tunnel_port", PORTS);
        Some(Managed {
            address,
            labels: self.read("label", labels).unwrap_or_default(),
            generic_resources: self.parsed("generic_resources").unwrap_or_default(),
            port: port?,
            tunnel_port: tunnel_port?,
        })
    }

    fn port(&mut self, key: &str, range: RangeInclusive<u32>) -> Option<Port> {
        Port::try_from(i64::from(self.number(key, range)?)).ok()
    }

    fn seeds(&mut self) -> Option<Discovery> {
        if self.is_set("join") {
            return self.read("join", Discovery::list);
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

fn labels(text: &str) -> Result<Labels, &'static str> {
    let label = |word: &str| {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        if name.trim().is_empty() {
            return Err("labels are needed, as in `rack=1,disk=ssd`");
        }
        Ok((name.trim().to_owned(), value.to_owned()))
    };
    let words = text.split(',').filter(|it| !it.is_empty());
    words.map(label).collect()
}
