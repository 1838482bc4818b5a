//! Consul's JSON objects.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::{CatalogInstance, CatalogNode};
use serde::Serialize;

use super::view::{Entry, Indexes};

type Meta = BTreeMap<String, String>;

const WEIGHTS: Weights = Weights {
    passing: 1,
    warning: 1,
};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Node<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: IpAddr,
    datacenter: &'a str,
    tagged_addresses: TaggedAddresses,
    meta: &'a Meta,
    #[serde(flatten)]
    indexes: Indexes,
}

#[derive(Serialize)]
struct TaggedAddresses {
    lan: IpAddr,
    wan: IpAddr,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Service<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: &'a [String],
    address: IpAddr,
    port: u16,
    meta: &'a Meta,
    weights: Weights,
    enable_tag_override: bool,
    #[serde(flatten)]
    indexes: Indexes,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: u8,
    warning: u8,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    pub(super) check_id: String,
    name: &'static str,
    pub(super) status: &'static str,
    notes: &'static str,
    output: &'static str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    /// Fabio takes its routes from here.
    service_tags: &'a [String],
    #[serde(rename = "Type")]
    kind: &'static str,
    /// Those of the whole instance: Traefik reads services again only when a check has changed.
    #[serde(flatten)]
    indexes: Indexes,
}

/// An element of `health/service/NAME`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Health<'a> {
    node: Node<'a>,
    service: Service<'a>,
    checks: [Check<'a>; 2],
}

/// An element of `catalog/service/NAME`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Flat<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: IpAddr,
    datacenter: &'a str,
    tagged_addresses: TaggedAddresses,
    node_meta: &'a Meta,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    service_address: IpAddr,
    service_port: u16,
    service_meta: &'a Meta,
    service_weights: Weights,
    service_enable_tag_override: bool,
    #[serde(flatten)]
    indexes: Indexes,
}

/// The answer of `catalog/node/NAME` and `catalog/node-services/NAME`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NodeServices<'a, T> {
    pub(super) node: Node<'a>,
    pub(super) services: T,
}

/// An instance with all that its objects show.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) name: &'a str,
    pub(super) instance: &'a Entry<CatalogInstance>,
    pub(super) node: &'a Entry<CatalogNode>,
    pub(super) datacenter: &'a str,
}

impl<'a> Row<'a> {
    pub(super) fn service(self) -> Service<'a> {
        let instance = &self.instance.value;
        Service {
            id: &instance.id,
            service: self.name,
            tags: &instance.tags,
            address: instance.address,
            port: instance.port,
            meta: &instance.meta,
            weights: WEIGHTS,
            enable_tag_override: false,
            indexes: self.instance.indexes,
        }
    }

    pub(super) fn check(self) -> Check<'a> {
        let instance = &self.instance.value;
        Check {
            check_id: format!("service:{}", instance.id),
            name: "Service check",
            status: status(instance.is_passing),
            service_id: &instance.id,
            service_name: self.name,
            service_tags: &instance.tags,
            indexes: self.instance.indexes,
            ..node_check(self.node)
        }
    }

    pub(super) fn health(self) -> Health<'a> {
        Health {
            node: node(self.node, self.datacenter),
            service: self.service(),
            checks: [node_check(self.node), self.check()],
        }
    }

    pub(super) fn flat(self) -> Flat<'a> {
        let (node, service) = (node(self.node, self.datacenter), self.service());
        Flat {
            id: node.id,
            node: node.node,
            address: node.address,
            datacenter: node.datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_id: service.id,
            service_name: service.service,
            service_tags: service.tags,
            service_address: service.address,
            service_port: service.port,
            service_meta: service.meta,
            service_weights: service.weights,
            service_enable_tag_override: service.enable_tag_override,
            indexes: service.indexes,
        }
    }
}

pub(super) fn node<'a>(entry: &'a Entry<CatalogNode>, datacenter: &'a str) -> Node<'a> {
    let node = &entry.value;
    Node {
        id: &node.id,
        node: &node.name,
        address: node.address,
        datacenter,
        tagged_addresses: TaggedAddresses {
            lan: node.address,
            wan: node.address,
        },
        meta: &node.labels,
        indexes: entry.indexes,
    }
}

pub(super) fn node_check(entry: &Entry<CatalogNode>) -> Check<'_> {
    Check {
        node: &entry.value.name,
        check_id: "serfHealth".to_owned(),
        name: "Serf Health Status",
        status: status(entry.value.is_up),
        notes: "",
        output: "",
        service_id: "",
        service_name: "",
        service_tags: &[],
        kind: "",
        indexes: entry.indexes,
    }
}

/// Calls `read` with a row whose objects have all fields.
pub(super) fn with_example<T>(read: impl FnOnce(Row<'_>) -> T) -> T {
    let (address, indexes) = (IpAddr::from([0; 4]), Indexes::default());
    let node = CatalogNode {
        id: String::new(),
        name: String::new(),
        address,
        labels: Meta::new(),
        is_up: true,
        version: 0,
    };
    let instance = CatalogInstance {
        id: String::new(),
        node: String::new(),
        address,
        port: 0,
        protocol: api::Protocol::Tcp,
        tags: Vec::new(),
        meta: Meta::new(),
        is_passing: true,
        version: 0,
    };
    read(Row {
        name: "",
        instance: &Entry {
            value: instance,
            indexes,
        },
        node: &Entry {
            value: node,
            indexes,
        },
        datacenter: "",
    })
}

const fn status(is_passing: bool) -> &'static str {
    if is_passing { "passing" } else { "critical" }
}
