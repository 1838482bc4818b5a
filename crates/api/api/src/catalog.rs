//! The services of a cluster as programs outside of it reach them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::persistent::{OrdMap, Persistent as _, changes};
use serde::{Deserialize, Serialize};

use crate::Protocol;

/// All nodes, services and instances at one moment. Equal states give equal values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Catalog {
    /// The index in the managers' log at which it was read.
    #[serde(default)]
    pub index: u64,

    /// The nodes, by name.
    pub nodes: Vec<CatalogNode>,
    /// The instances of each service, by ID. A service without tasks has none.
    pub services: OrdMap<String, Vec<CatalogInstance>>,
}

/// The difference between two catalogs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CatalogChange {
    /// That of the later catalog.
    #[serde(default)]
    pub index: u64,

    /// All nodes; `null` if they are the same.
    pub nodes: Option<Vec<CatalogNode>>,
    /// The instances of the services that have changed; `null` for a removed one.
    pub services: BTreeMap<String, Option<Vec<CatalogInstance>>>,
}

impl Catalog {
    /// The difference to a later catalog.
    #[must_use]
    pub fn change_to(&self, next: &Self) -> CatalogChange {
        let services = changes(&self.services, &next.services)
            .map(|(name, _, new)| (name.clone(), new.cloned()));
        CatalogChange {
            index: next.index,
            nodes: (self.nodes != next.nodes).then(|| next.nodes.clone()),
            services: services.collect(),
        }
    }

    /// Applies such a difference.
    pub fn apply(&mut self, change: CatalogChange) {
        self.index = change.index;
        if let Some(nodes) = change.nodes {
            self.nodes = nodes;
        }
        for (name, instances) in change.services {
            self.services.set(name, instances);
        }
    }
}

/// A node in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CatalogNode {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its host name.
    pub name: String,
    /// The address that it advertises.
    pub address: IpAddr,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Whether managers do not consider it down.
    pub is_up: bool,
    /// The highest version of the objects that it is made from.
    #[serde(default)]
    pub version: u64,
}

/// An address and port at which a service answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CatalogInstance {
    /// Its identifier, unique in the catalog.
    #[serde(rename = "ID")]
    pub id: String,
    /// The name of its node.
    pub node: String,
    /// The address to dial.
    pub address: IpAddr,
    /// The port to dial.
    pub port: u16,
    /// The protocol of the port.
    pub protocol: Protocol,
    /// Tags, from labels.
    pub tags: Vec<String>,
    /// Key-value notes about it.
    pub meta: BTreeMap<String, String>,
    /// Whether it takes new connections. Consul calls the opposite `critical`.
    pub is_passing: bool,
    /// The highest version of the objects that it is made from.
    #[serde(default)]
    pub version: u64,
}

/// The choice of addresses in a [`Catalog`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum CatalogAddresses {
    /// `published`: the node's address and the published port, once for each node that runs a task.
    #[default]
    Published,
    /// `ingress`: each task's address on the ingress network and its own port, which processes of any node can dial.
    Ingress,
    /// `network:NAME`: each task's address on that network and its own port.
    Network(String),
}

/// A text is no [`CatalogAddresses`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `published`, `ingress` or `network:NAME`")]
pub struct BadCatalogAddresses;

impl std::str::FromStr for CatalogAddresses {
    type Err = BadCatalogAddresses;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text, text.strip_prefix("network:")) {
            ("published", _) => Ok(Self::Published),
            ("ingress", _) => Ok(Self::Ingress),
            (_, Some(name)) if !name.is_empty() => Ok(Self::Network(name.to_owned())),
            _ => Err(BadCatalogAddresses),
        }
    }
}

impl TryFrom<String> for CatalogAddresses {
    type Error = BadCatalogAddresses;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<CatalogAddresses> for String {
    fn from(addresses: CatalogAddresses) -> Self {
        match addresses {
            CatalogAddresses::Published => "published".to_owned(),
            CatalogAddresses::Ingress => "ingress".to_owned(),
            CatalogAddresses::Network(name) => format!("network:{name}"),
        }
    }
}

/// Parameters of a request for the catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CatalogQuery {
    /// The addresses of its instances.
    pub addresses: CatalogAddresses,
}
