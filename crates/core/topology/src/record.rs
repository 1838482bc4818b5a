//! Records of a node: the parts of its own file, by key.
//!
//! Parts are encoded as written, and validated when they are joined with those of other nodes. The encoding is
//! postcard; a change of it, or of a type in `crate::raw`, requires another [`VERSION`].
//!
//! Published ports for certain clients only have a record of their own, so a node that lacks that record does not answer
//! them at all. Ports that exceed a record travel as [`spans`].

mod assigned;
mod idle;
mod own;
mod routes;
mod spans;
mod starting;
mod steering;
mod targets;
pub mod tombstones;
pub mod unheard;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use gossip::limits;
use ipnetwork::IpNetwork;
use model::persistent::OrdMap;
use serde::{Deserialize, Serialize};

use crate::raw::{
    Endpoint, Field, Gateway, Ingress, Located, Network, Node, Publish, Relocate, Service, Topology,
};

pub use gossip::RECORD_VERSION as VERSION;
pub use own::{OwnEndpoint, OwnRecords};

/// The records of one node by key.
pub type RecordMap = OrdMap<Arc<str>, gossip::Body>;

/// A part of a node's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// `[ingress]`
    Ingress(Located<Ingress>),
    /// `[gateway]`
    Gateway(Located<Gateway>),
    /// The node itself.
    Node(Located<Node>),
    /// One `[[network]]`.
    Network(Located<Network>),
    /// One `[[endpoint]]`.
    Endpoint(Located<Endpoint>),
    /// One `[[service]]`, with its backends on this node.
    Service(Located<Service>),
}

/// The bytes are not a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a part of a node's file")]
pub struct BadRecord;

/// Ports of one service with restricted clients, each with the allowed prefixes.
type Filtered = Vec<(Located<Publish>, Vec<String>)>;

/// Prefix of the key of a [`Filtered`]. It sorts after that of services: these records are written last, and the last
/// ones are sent first.
const FILTERED: &str = "source/";
/// The prefixes of the records that add to a service, before its name.
const PARTS: [&str; 8] = [
    FILTERED,
    routes::ROUTES,
    steering::SHARE,
    starting::STARTING,
    steering::BYPASS,
    steering::HANDOVER,
    steering::STEERING,
    targets::TARGETS,
];
/// Adds such a record to its service.
type Reader = fn(&[u8], &mut Service) -> Result<(), BadRecord>;
/// The readers by prefix, in the order in which they apply.
const READERS: [(&str, Reader); 3] = [
    (starting::STARTING, starting::read),
    (targets::TARGETS, targets::read),
    (routes::ROUTES, routes::read),
];
pub(crate) const ENDPOINT: &str = "endpoint/";
pub(crate) const NETWORK: &str = "network/";
pub(crate) const SERVICE: &str = "service/";

/// Cuts a node's file, completed by [`crate::complete`], into records.
#[must_use]
pub fn cut(mut file: Topology) -> BTreeMap<String, Arc<[u8]>> {
    let mut services = std::mem::take(&mut file.services);
    let starting = Vec::from_iter(
        services
            .iter_mut()
            .filter_map(|it| starting::take(&mut it.value)),
    );
    let targets = Vec::from_iter(services.iter().filter_map(|it| targets::cut(&it.value)));
    let single = [
        file.ingress.map(Record::Ingress),
        file.gateway.map(Record::Gateway),
    ];
    let records = single
        .into_iter()
        .flatten()
        .chain(file.nodes.into_iter().map(Record::Node))
        .chain(file.networks.into_iter().map(Record::Network))
        .chain(file.endpoints.into_iter().map(Record::Endpoint));
    records
        .map(|record| (record.key(), record.encode()))
        .chain(services.into_iter().flat_map(cut_service))
        .chain(starting)
        .chain(targets)
        .collect()
}

/// The records of a service. Where its ports fit, they are as every release reads them.
fn cut_service(mut service: Located<Service>) -> Vec<(String, Arc<[u8]>)> {
    let entry = |service| {
        let record = Record::Service(service);
        (record.key(), record.encode())
    };
    let (mut open, routes) = (service.clone(), routes::cut(&service.value));
    let filtered = take_filtered(&mut open);
    let records: Vec<_> = [entry(open)]
        .into_iter()
        .chain(filtered)
        .chain(routes.clone())
        .collect();
    if records.iter().all(|(_, body)| body.len() <= limits::BODY) {
        return records;
    }
    let mut ports = std::mem::take(&mut service.value.publish);
    // In the order in which they are read from the other form: all nodes must describe a service alike.
    ports.sort_by_key(|port| port.value.from != Field::Absent);
    let name = service.value.name.given().map_or("", |it| &it.value);
    let mut records = spans::cut(name, ports);
    records.extend(routes);
    records.push(entry(service));
    records
}

/// The key of the object that a record describes: that of the service, for a record of its ports or its steering.
#[must_use]
pub fn object(key: &str) -> Cow<'_, str> {
    let of_spans = || Some(spans::parse_key(key)?.0);
    let of_part = PARTS.iter().find_map(|it| key.strip_prefix(it));
    match of_part.or_else(of_spans) {
        Some(service) => format!("{SERVICE}{service}").into(),
        None => key.into(),
    }
}

/// The records of one [`object`] among those of a node.
pub(crate) fn of_object<'a>(
    records: &'a OrdMap<Arc<str>, Arc<[u8]>>,
    key: &str,
) -> Vec<(&'a str, &'a Arc<[u8]>)> {
    let mut found = Vec::from_iter(records.get_key_value(key));
    if let Some(name) = key.strip_prefix(SERVICE) {
        let mut part = String::with_capacity(2 * key.len());
        for prefix in PARTS {
            part.clear();
            part.extend([prefix, name]);
            found.extend(records.get_key_value(part.as_str()));
        }
        let spans = keys_with_prefix(records, spans::SPANS).filter(|span| object(span) == key);
        found.extend(spans.filter_map(|span| records.get_key_value(span)));
    }
    found
        .into_iter()
        .map(|(key, body)| (&**key, body))
        .collect()
}

pub(crate) fn keys_with_prefix<'a>(
    records: &'a RecordMap,
    prefix: &'a str,
) -> impl Iterator<Item = &'a Arc<str>> {
    let range = records.range::<_, str>((Included(prefix), Unbounded));
    let keys = range.map(|(key, _)| key);
    keys.take_while(move |key| key.starts_with(prefix))
}

/// Moves the ports with restricted clients out of a service, into a record of their own.
fn take_filtered(service: &mut Located<Service>) -> Option<(String, Arc<[u8]>)> {
    let (open, filtered): (Vec<_>, Vec<_>) = std::mem::take(&mut service.value.publish)
        .into_iter()
        .partition(|port| port.value.from == Field::Absent);
    service.value.publish = open;
    let name = service.value.name.given()?;
    let with_prefixes = |mut port: Located<Publish>| {
        let from = port.value.from.given().map(|it| &it.value);
        let from = from.into_iter().flatten().map(|it| it.value.clone());
        let from = from.collect();
        port.relocate(0);
        (port, from)
    };
    let filtered: Filtered = filtered.into_iter().map(with_prefixes).collect();
    (!filtered.is_empty()).then(|| (format!("{FILTERED}{}", name.value), encode(&filtered)))
}

/// Parses the records of one node, and returns such ports to their services. Unknown keys are ignored.
pub fn read<'a>(
    records: impl IntoIterator<Item = (&'a str, &'a Arc<[u8]>)>,
) -> BTreeMap<&'a str, Result<Record, BadRecord>> {
    let (mut read, mut filtered) = (BTreeMap::new(), Vec::new());
    let (mut ranges, mut parts) = (BTreeMap::new(), Vec::new());
    for (key, body) in records {
        if let Some(place) = spans::parse_key(key) {
            ranges.insert(place, (key, body));
        } else if let Some(service) = key.strip_prefix(FILTERED) {
            match decode::<Filtered>(body) {
                Ok(ports) => filtered.push((format!("{SERVICE}{service}"), ports)),
                Err(bad) => drop(read.insert(key, Err(bad))),
            }
        } else if let Some(rank) = READERS
            .iter()
            .position(|(prefix, _)| key.starts_with(prefix))
        {
            parts.push((rank, key, body));
        } else if Record::has_key(key) && !steering::has_key(key) {
            read.insert(key, Record::decode(body));
        }
    }
    for (key, body) in ranges.into_values() {
        if let Some(Ok(Record::Service(service))) = read.get_mut(&*object(key))
            && let Err(bad) = spans::read(body, &mut service.value.publish)
        {
            read.insert(key, Err(bad));
        }
    }
    parts.sort_unstable_by_key(|(rank, ..)| *rank);
    for (rank, key, body) in parts {
        if let Some(Ok(Record::Service(service))) = read.get_mut(&*object(key))
            && let Err(bad) = READERS[rank].1(body, &mut service.value)
        {
            read.insert(key, Err(bad));
        }
    }
    for (service, ports) in filtered {
        // Without its service the port is not published yet.
        if let Some(Ok(Record::Service(service))) = read.get_mut(service.as_str()) {
            add_filtered(service, ports);
        }
    }
    read
}

fn add_filtered(service: &mut Located<Service>, ports: Filtered) {
    let publish = &mut service.value.publish;
    for (mut port, from) in ports {
        // One of the two records may be slightly older: the list of clients counts.
        publish.retain(|open| !is_same_place(&open.value, &port.value));
        port.value.from = from
            .into_iter()
            .map(Located::from)
            .collect::<Vec<_>>()
            .into();
        publish.push(port);
    }
}

/// Whether two ports have the same address. Both come from records without line numbers.
fn is_same_place(one: &Publish, other: &Publish) -> bool {
    (&one.port, &one.nodes, &one.addresses) == (&other.port, &other.nodes, &other.addresses)
}

/// Joins the records of one node; malformed ones are left out.
#[must_use]
pub fn join(records: &BTreeMap<String, Arc<[u8]>>) -> Topology {
    let mut file = Topology::default();

    let records = read(records.iter().map(|(key, body)| (key.as_str(), body)));
    for record in records.into_values().filter_map(Result::ok) {
        match record {
            Record::Ingress(it) => file.ingress = Some(it),
            Record::Gateway(it) => file.gateway = Some(it),
            Record::Node(it) => file.nodes.push(it),
            Record::Network(it) => file.networks.push(it),
            Record::Endpoint(it) => file.endpoints.push(it),
            Record::Service(it) => file.services.push(it),
        }
    }
    file
}

/// The key of an empty record in the table of a node that does not serve the routing mesh. No join reads it.
pub const NO_MESH: &str = "no-mesh";

/// The key of the record about the node itself.
pub const NODE: &str = "node";

/// The underlay address and the gateway blocks in that record.
#[must_use]
pub fn node_addresses(body: &[u8]) -> Option<(IpAddr, Vec<IpNetwork>)> {
    let Record::Node(Located { value: node, .. }) = Record::decode(body).ok()? else {
        return None;
    };
    let blocks = node.gateway.iter().filter_map(|it| it.value.parse().ok());
    Some((node.address.given()?.value.parse().ok()?, blocks.collect()))
}

impl Record {
    /// The key: `service/web`.
    #[must_use]
    pub fn key(&self) -> String {
        let named = |kind: &str, name: &Field<String>| {
            let name = name.given().map_or("", |name| name.value.as_str());
            format!("{kind}/{name}")
        };
        match self {
            Self::Ingress(_) => "ingress".to_owned(),
            Self::Gateway(_) => "gateway".to_owned(),
            Self::Node(_) => NODE.to_owned(),
            Self::Network(it) => named("network", &it.value.name),
            Self::Endpoint(it) => named("endpoint", &it.value.name),
            Self::Service(it) => named("service", &it.value.name),
        }
    }

    /// Whether a key is that of a record; tables have others, too.
    #[must_use]
    pub fn has_key(key: &str) -> bool {
        let kind = key.split('/').next().unwrap_or_default();
        [
            "ingress", "gateway", "node", "network", "endpoint", "service", "source", "spans",
            "starting", "targets", "site",
        ]
        .contains(&kind)
            || steering::has_key(key)
    }

    /// Encodes the part without the line numbers inside it, so that an edit above it only changes the order.
    #[must_use]
    pub fn encode(&self) -> Arc<[u8]> {
        let mut plain = self.clone();
        let line = plain.line();
        plain.relocate(0);
        plain.set_line(line);
        encode(&plain)
    }

    /// Decodes untrusted bytes.
    ///
    /// # Errors
    /// When they are not exactly one record.
    pub fn decode(bytes: &[u8]) -> Result<Self, BadRecord> {
        decode(bytes)
    }

    /// Line number in its node's file.
    #[must_use]
    pub const fn line(&self) -> usize {
        match self {
            Self::Ingress(it) => it.line,
            Self::Gateway(it) => it.line,
            Self::Node(it) => it.line,
            Self::Network(it) => it.line,
            Self::Endpoint(it) => it.line,
            Self::Service(it) => it.line,
        }
    }

    const fn set_line(&mut self, line: usize) {
        *match self {
            Self::Ingress(it) => &mut it.line,
            Self::Gateway(it) => &mut it.line,
            Self::Node(it) => &mut it.line,
            Self::Network(it) => &mut it.line,
            Self::Endpoint(it) => &mut it.line,
            Self::Service(it) => &mut it.line,
        } = line;
    }
}

fn encode<T: Serialize>(value: &T) -> Arc<[u8]> {
    let bytes = postcard::to_allocvec(value);
    bytes
        .expect("numbers, strings and lists have an encoding")
        .into()
}

fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, BadRecord> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok(_) | Err(_) => Err(BadRecord),
    }
}

impl Relocate for Record {
    fn relocate(&mut self, line: usize) {
        match self {
            Self::Ingress(it) => it.relocate(line),
            Self::Gateway(it) => it.relocate(line),
            Self::Node(it) => it.relocate(line),
            Self::Network(it) => it.relocate(line),
            Self::Endpoint(it) => it.relocate(line),
            Self::Service(it) => it.relocate(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn network(line: usize) -> Record {
        let name = Field::Given(Located {
            line: line + 1,
            value: "app".to_owned(),
        });
        let value = Network {
            name,
            ..Network::default()
        };
        Record::Network(Located { line, value })
    }

    #[test]
    fn a_record_reads_back_and_knows_its_key() {
        let record = network(7);
        assert_eq!(record.key(), "network/app");
        assert!(Record::has_key(&record.key()) && !Record::has_key("load/1"));
        let read = Record::decode(&record.encode()).unwrap();
        assert_eq!((read.line(), read.key()), (7, record.key()));
    }

    #[test]
    fn a_file_that_was_cut_can_be_joined() {
        let Record::Network(network) = network(3) else {
            panic!("a network")
        };
        let file = Topology {
            networks: vec![network],
            ..Topology::default()
        };
        let records = cut(file);
        assert_eq!(cut(join(&records)), records);
    }

    #[test]
    fn more_than_a_record_is_none() {
        let mut bytes = network(1).encode().to_vec();
        bytes.push(0);
        assert_eq!(Record::decode(&bytes), Err(BadRecord));
    }

    fn port(number: i64, from: &[&str]) -> Located<Publish> {
        let from: Vec<Located<String>> = from.iter().map(|it| Located::from(*it)).collect();
        let port = crate::raw::Port {
            port: number.into(),
            ..crate::raw::Port::default()
        };
        let publish = Publish {
            port,
            from: if from.is_empty() {
                Field::Absent
            } else {
                from.into()
            },
            ..Publish::default()
        };
        publish.into()
    }

    fn service(publish: Vec<Located<Publish>>) -> Topology {
        let service = Service {
            name: "web".into(),
            publish,
            ..Service::default()
        };
        Topology {
            services: vec![service.into()],
            ..Topology::default()
        }
    }

    #[test]
    fn ports_with_a_list_of_clients_travel_apart_from_their_service() {
        let (open, filtered) = (port(80, &[]), port(81, &["192.0.2.0/24", "::/0"]));
        let file = service(vec![open.clone(), filtered]);
        let mut records = cut(file.clone());
        let keys: Vec<_> = records.keys().map(String::as_str).collect();
        assert_eq!(keys, ["service/web", "source/web"]);
        assert_eq!(join(&records), file);
        // A node that does not know the second key does not publish the port.
        records.remove("source/web");
        assert_eq!(join(&records), service(vec![open]));
    }

    #[test]
    fn starting_backends_travel_apart_from_their_service() {
        let with = |states: &[(&str, &str)]| {
            let backend = |(endpoint, state): &(&str, &str)| crate::raw::Backend {
                endpoint: (*endpoint).into(),
                state: (*state).into(),
                ..crate::raw::Backend::default()
            };
            let mut file = service(Vec::new());
            file.services[0].value.backends = states.iter().map(|it| backend(it).into()).collect();
            file
        };
        let file = with(&[("one", "ready"), ("two", "starting")]);
        let mut records = cut(file.clone());
        assert_eq!(join(&records), file);
        let later = with(&[("one", "ready"), ("two", "ready")]);
        let mut mixed = records.clone();
        mixed.extend(cut(later.clone()));
        assert_eq!(join(&mixed), later);
        records.remove("starting/web");
        assert_eq!(join(&records), with(&[("one", "ready")]));
    }

    #[test]
    fn the_list_of_clients_counts_while_records_are_of_two_moments() {
        let before = cut(service(vec![port(80, &[])]));
        let mut records = cut(service(vec![port(80, &["192.0.2.0/24"])]));
        records.extend(before);
        let file = join(&records);
        assert_eq!(file, service(vec![port(80, &["192.0.2.0/24"])]));
        assert_eq!(object("source/web"), "service/web");
    }

    #[test]
    fn any_number_of_ports_fits_into_records() {
        let range = (10_000..20_000).map(|number| port(number, &[]));
        let scattered = (0..9_000).map(|number| port(30_000 + 2 * number, &["192.0.2.0/24"]));
        for (ports, is_short) in [(range.collect(), true), (scattered.collect(), false)] {
            let file = service(ports);
            let records = cut(file.clone());
            let bytes: usize = records.values().map(|body| body.len()).sum();
            assert_eq!(bytes < 200, is_short, "{bytes}");
            assert!(records.values().all(|body| body.len() <= limits::BODY));
            assert!(records.keys().all(|key| object(key) == "service/web"));
            assert!(join(&records) == file);
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_record_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Record::decode(&bytes);
        }
    }
}
