//! The names of one catalog, each with its records.
//!
//! | own zone | `consul` | records |
//! |---|---|---|
//! | `NODE.node`, `HEX.addr` | the same | A or AAAA: the targets of SRV records |
//! | `NAME` | `NAME.service` | A, AAAA, SRV |
//! | `_NAME._tcp`, `_NAME._udp` | the same, also below `service` | SRV |
//! | | `TAG.NAME.service` | A, AAAA, SRV |
//! | | `_NAME._TAG`, also below `service` | SRV |
//!
//! Dots in names and tags can make two of these equal. The upper one wins, so that a tag never
//! takes the name of a service, nor a service that of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::{Catalog, CatalogInstance, Protocol};

use super::name::Key;

/// One of the two zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Own,
    Consul,
}

/// The records of one name, without duplicates.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) v4: Vec<IpAddr>,
    pub(super) v6: Vec<IpAddr>,
    /// Targets, relative to the zone, with their ports.
    pub(super) ports: Vec<(Key, u16)>,
}

/// An empty non-terminal (RFC 8020).
static NO_RECORDS: Entry = Entry {
    v4: Vec::new(),
    v6: Vec::new(),
    ports: Vec::new(),
};

/// The names of a catalog, relative to their zones.
#[derive(Debug, Default)]
pub struct Index {
    own: BTreeMap<Key, Entry>,
    consul: BTreeMap<Key, Entry>,
}

/// An instance with the name of its address.
type Target<'a> = (&'a CatalogInstance, Key);

impl Index {
    /// Indexes a catalog. Names that DNS cannot carry are left out.
    #[must_use]
    pub fn new(catalog: &Catalog) -> Self {
        let mut index = Self::default();
        let mut nodes = BTreeMap::<Key, BTreeSet<IpAddr>>::new();
        for node in &catalog.nodes {
            let addresses = nodes.entry(node_key(&node.name)).or_default();
            addresses.insert(node.address);
        }
        for (key, addresses) in &nodes {
            index.add_host(key, addresses.iter().copied());
        }
        let mut services = BTreeMap::<String, Vec<Target<'_>>>::new();
        for (name, instances) in &catalog.services {
            let targets = services.entry(name.to_ascii_lowercase()).or_default();
            for instance in instances {
                let key = target(instance, &nodes);
                // Also for those that are not passing: a client may still have their SRV record.
                index.add_host(&key, [instance.address]);
                targets.push((instance, key));
            }
        }
        for (name, targets) in &services {
            index.add_service(name, &Entry::of(targets));
        }
        for (name, targets) in &services {
            for (label, protocol) in [("tcp", Protocol::Tcp), ("udp", Protocol::Udp)] {
                let targets = targets.iter().filter(|(it, _)| it.protocol == protocol);
                let entry = Entry::of(targets).ports_only();
                let name = format!("_{name}._{label}");
                index.add_service(&name, &entry);
                add(&mut index.consul, Key::from(name.as_str()), &entry);
            }
        }
        for (name, targets) in &services {
            index.add_tags(name, targets);
        }
        index
    }

    /// The records of a name; `None` if neither it nor a name below it exists.
    pub(super) fn find(&self, form: Form, key: &Key) -> Option<&Entry> {
        let names = match form {
            Form::Own => &self.own,
            Form::Consul => &self.consul,
        };
        match names.range(key..).next() {
            Some((next, entry)) if next == key => Some(entry),
            Some((next, _)) if next.below(key).is_some() => Some(&NO_RECORDS),
            Some(_) | None => key.is_empty().then_some(&NO_RECORDS),
        }
    }

    fn add_host(&mut self, key: &Key, addresses: impl IntoIterator<Item = IpAddr>) {
        let entry = Entry::with_addresses(addresses);
        add(&mut self.own, key.clone(), &entry);
        add(&mut self.consul, key.clone(), &entry);
    }

    fn add_service(&mut self, name: &str, entry: &Entry) {
        add(&mut self.own, Key::from(name), entry);
        add(&mut self.consul, service_key(name), entry);
    }

    fn add_tags(&mut self, name: &str, targets: &[Target<'_>]) {
        let mut tags = BTreeMap::<String, Vec<&Target<'_>>>::new();
        for target in targets {
            for tag in &target.0.tags {
                let tagged = tags.entry(tag.to_ascii_lowercase()).or_default();
                tagged.push(target);
            }
        }
        for (tag, targets) in tags {
            let entry = Entry::of(targets);
            add(
                &mut self.consul,
                service_key(&format!("{tag}.{name}")),
                &entry,
            );
            let (underscored, ports) = (format!("_{name}._{tag}"), entry.ports_only());
            add(&mut self.consul, service_key(&underscored), &ports);
            // A tag such as `a.node` must not add names below those of hosts.
            if !tag.contains('.') {
                add(&mut self.consul, Key::from(underscored.as_str()), &ports);
            }
        }
    }
}

impl Entry {
    /// The records of the passing instances.
    fn of<'a>(targets: impl IntoIterator<Item = &'a Target<'a>>) -> Self {
        let (addresses, ports): (BTreeSet<_>, BTreeSet<_>) = targets
            .into_iter()
            .filter(|(it, _)| it.is_passing)
            .map(|(it, key)| (it.address, (key.clone(), it.port)))
            .unzip();
        Self {
            // An instance of a network may have no port.
            ports: ports.into_iter().filter(|(_, port)| *port != 0).collect(),
            ..Self::with_addresses(addresses)
        }
    }

    fn with_addresses(addresses: impl IntoIterator<Item = IpAddr>) -> Self {
        let (v4, v6) = addresses.into_iter().partition(IpAddr::is_ipv4);
        let ports = Vec::new();
        Self { v4, v6, ports }
    }

    fn ports_only(self) -> Self {
        Self {
            ports: self.ports,
            ..Self::default()
        }
    }
}

fn add(names: &mut BTreeMap<Key, Entry>, key: Key, entry: &Entry) {
    if key.is_valid() {
        names.entry(key).or_insert_with(|| entry.clone());
    }
}

pub(super) fn node_key(name: &str) -> Key {
    Key::from("node").child(name)
}

fn service_key(name: &str) -> Key {
    Key::from("service").child(name)
}

/// The node's name if that stands for the instance's address alone, else the address in hexadecimal.
fn target(instance: &CatalogInstance, nodes: &BTreeMap<Key, BTreeSet<IpAddr>>) -> Key {
    let node = node_key(&instance.node);
    let is_alone = |all: &BTreeSet<IpAddr>| all.iter().eq([&instance.address]);
    if node.is_valid() && nodes.get(&node).is_some_and(is_alone) {
        return node;
    }
    let digits = match instance.address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    };
    Key::from("addr").child(&digits)
}
