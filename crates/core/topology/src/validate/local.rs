//! The file of one node alone, completed so that it can stand beside those of others.
//!
//! Where one file describes the cluster, what is not given follows from its order. Nodes that find each
//! other have a file each, and none knows the others': here everything follows from the node's own address
//! and from names, so that no two nodes give the same address and an edit moves nobody else.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::{EndpointMode, Failure, Family, Line, NodeName};

use super::endpoints::NAMESPACES;
use super::report::Report;
use super::{nodes, space};
use crate::ProblemKind;
use crate::problem::Position;
use crate::raw::{self, Field, Located};

/// The node whose file it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its name.
    pub node: NodeName,
    /// Its underlay address.
    pub address: IpAddr,
}

/// Parts into which a subnet is divided: one for each value of the last octet of nodes' addresses.
const SHARES: u128 = 256;
/// Fewest addresses of a share: the node's own, and some for tasks.
const LEAST: u128 = 8;
/// Addresses of a share that are looked at.
const MOST: u128 = 65_536;
/// The first address of a share that is given away, to the node: the subnet's first share begins with its
/// own and the network's.
const FIRST: u128 = 2;

/// Completes the file of one node: the node itself, where its endpoints are, its block of the gateway pool,
/// and its part of the ingress network for itself and its tasks. [`super::validate`] takes what comes back,
/// alone or together with what other nodes say.
///
/// # Errors
///
/// What a file of one node cannot say, or has to say and does not, by line.
pub fn complete(
    mut file: raw::Topology,
    place: &Place,
) -> Result<raw::Topology, Vec<Failure<Line, ProblemKind>>> {
    let mut report = Report::default();
    if let Field::Given(port) = &file.data_path_port {
        let (key, flag) = ("data_path_port", "--data-path-port");
        report.add(port.line, ProblemKind::IsSetting { key, flag });
    }
    check_addresses(&file, &mut report);
    for endpoint in &mut file.endpoints {
        let (line, value) = (endpoint.line, &mut endpoint.value.node);
        belong(value, line, place, &mut report);
    }
    let mut node = own_node(&mut file.nodes, place, &mut report);
    let host = last_octet(place.address);
    let mut gateway = Vec::new();
    for pool in nodes::pools(&file, &mut Report::default()).iter() {
        let line = pool.line.unwrap_or(node.line);
        match nodes::block(pool.subnet, host.into()) {
            Some(block) => gateway.push(at(line, block)),
            None => report.add(line, ProblemKind::PoolExhausted { pool: pool.subnet }),
        }
    }
    keep_missing(&mut node.value.gateway, &gateway);
    let mut blocks: Vec<Share> = node.value.gateway.iter().filter_map(Share::whole).collect();
    let mut ingress = shares(&file, (host, &node.value.ingress), &mut report);
    for share in &mut ingress {
        share.give(&mut node.value.ingress, None);
    }
    address_tasks(&mut file.endpoints, &mut blocks, &mut ingress);
    file.nodes = vec![node];
    report.finish()?;
    Ok(file)
}

/// Addresses that other nodes have to agree on are not made up.
fn check_addresses(file: &raw::Topology, report: &mut Report) {
    let mut subnets: BTreeMap<&str, usize> = BTreeMap::new();
    for network in &file.networks {
        let count = network.value.subnets.given().map_or(0, |it| it.value.len());
        if let Some(name) = network.value.name.given() {
            subnets.insert(&name.value, count);
        }
    }
    let mut check = |line, (noun, key), network: &Field<String>, given: usize| {
        let name = network.given().map(|name| name.value.as_str());
        let needed = name.and_then(|name| subnets.get(name)).copied();
        if needed.is_some_and(|needed| given < needed) {
            report.add(line, ProblemKind::AddressNeeded { noun, key });
        }
    };
    for Located { line, value } in &file.endpoints {
        let what = ("endpoint", "addresses");
        check(*line, what, &value.network, value.addresses.len());
    }
    for Located { line, value } in &file.services {
        let mode = value.endpoint_mode.given();
        if mode.is_none_or(|mode| mode.value != EndpointMode::RoundRobin.as_str()) {
            check(*line, ("service", "vips"), &value.network, value.vips.len());
        }
    }
}

/// Has something belong to the node unless it says so itself.
fn belong(field: &mut Field<String>, line: usize, place: &Place, report: &mut Report) {
    match field {
        Field::Absent => *field = Field::Given(at(line, &place.node)),
        Field::Given(name) if name.value == place.node.as_str() => {}
        Field::Given(name) => {
            let (node, own) = (name.value.clone(), place.node.clone());
            report.add(name.line, ProblemKind::ForeignNode { node, own });
        }
        Field::Malformed => report.passed_over(),
    }
}

/// The node as the file has it, or as it is without a word of the file.
fn own_node(
    nodes: &mut Vec<Located<raw::Node>>,
    place: &Place,
    report: &mut Report,
) -> Located<raw::Node> {
    let mut all = std::mem::take(nodes).into_iter();
    let mut node = all.next().unwrap_or(Located {
        line: 1,
        value: raw::Node::default(),
    });
    let line = node.line;
    for other in all {
        report.add(
            other.line,
            ProblemKind::SecondNode {
                first: Position::Line(line),
            },
        );
    }
    belong(&mut node.value.name, line, place, report);
    if let Field::Given(address) = &node.value.address {
        let (key, flag) = ("address", "--advertise-addr");
        report.add(address.line, ProblemKind::IsSetting { key, flag });
    }
    node.value.address = Field::Given(at(line, place.address));
    node
}

/// The node's part of every subnet of the ingress network.
///
/// A node that states its address there has the part in which that lies.
fn shares(
    file: &raw::Topology,
    (host, stated): (u8, &[Located<String>]),
    report: &mut Report,
) -> Vec<Share> {
    let Some(subnets) = file
        .ingress
        .as_ref()
        .and_then(|it| it.value.subnets.given())
    else {
        return Vec::new();
    };
    let mut shares = Vec::new();
    for text in &subnets.value {
        // What is no subnet is told when the file is checked.
        let Ok(subnet) = text.value.parse::<IpNetwork>() else {
            continue;
        };
        let stated = stated.iter().filter_map(|text| text.value.parse().ok());
        let stated = stated.into_iter().find(|address| subnet.contains(*address));
        let part = stated.map_or(host.into(), |it| {
            space::offset(subnet, it) * SHARES / space::size(subnet)
        });
        match Share::of(subnet, part) {
            Some(mut share) => {
                share.taken.extend(stated);
                shares.push(share);
            }
            None => report.add(text.line, ProblemKind::TooSmallToShare { subnet }),
        }
    }
    shares
}

/// Gives every task its addresses, at its first endpoint.
fn address_tasks(
    endpoints: &mut [Located<raw::Endpoint>],
    blocks: &mut [Share],
    ingress: &mut [Share],
) {
    for endpoint in endpoints.iter() {
        let written = endpoint.value.ingress.iter().chain(&endpoint.value.gateway);
        for address in written.filter_map(|text| text.value.parse().ok()) {
            for share in blocks.iter_mut().chain(ingress.iter_mut()) {
                share.taken.insert(address);
            }
        }
    }
    let mut seen = BTreeSet::new();
    for Located { value, .. } in endpoints {
        let Some(namespace) = value.namespace.given() else {
            continue;
        };
        let name = namespace.value.trim_start_matches(NAMESPACES);
        let name = name.trim_start_matches('/').to_owned();
        if !seen.insert(name.clone()) {
            continue;
        }
        for share in &mut *ingress {
            share.give(&mut value.ingress, Some(&name));
        }
        for block in &mut *blocks {
            block.give(&mut value.gateway, Some(&name));
        }
    }
}

/// A run of addresses that are this node's alone.
struct Share {
    subnet: IpNetwork,
    /// Offset of the first that is given away.
    start: u128,
    /// How many are.
    count: u128,
    taken: BTreeSet<IpAddr>,
}

impl Share {
    /// One part of a subnet, by its number from 0; `None` when the subnet is too small.
    fn of(subnet: IpNetwork, part: u128) -> Option<Self> {
        let size = space::size(subnet) / SHARES;
        (size >= LEAST).then(|| Self {
            subnet,
            start: part * size + FIRST,
            // The last address of an IPv4 subnet is its broadcast address.
            count: (size - FIRST - 1).min(MOST),
            taken: BTreeSet::new(),
        })
    }

    /// All of a subnet; `None` when the text is none.
    fn whole(text: &Located<String>) -> Option<Self> {
        let subnet = text.value.parse().ok()?;
        let count = space::size(subnet).saturating_sub(FIRST + 1).min(MOST);
        Some(Self {
            subnet,
            start: FIRST,
            count,
            taken: BTreeSet::new(),
        })
    }

    /// Adds an address of the share to a list that has none of its family. A name leads to the same one as
    /// long as nobody else has it; without a name it is the first. A full share gives nothing: whoever
    /// needs an address is told so when the file is checked.
    fn give(&mut self, list: &mut Vec<Located<String>>, name: Option<&str>) {
        let family = Family::of_subnet(self.subnet);
        if has_family(list, family) || self.count == 0 {
            return;
        }
        let begin = name.map_or(0, |name| {
            let hash = xxhash_rust::xxh32::xxh32(name.as_bytes(), 0);
            // The first is the node's.
            1 + u128::from(hash) % (self.count - 1).max(1)
        });
        let free = (0..self.count)
            .map(|step| space::address(self.subnet, self.start + (begin + step) % self.count))
            .find(|address| !self.taken.contains(address));
        if let Some(address) = free {
            self.taken.insert(address);
            list.push(at(0, address));
        }
    }
}

/// Adds those whose family has none yet.
fn keep_missing(list: &mut Vec<Located<String>>, more: &[Located<String>]) {
    for text in more {
        let family = text.value.parse().ok().map(Family::of_subnet);
        if family.is_some_and(|family| !has_family(list, family)) {
            list.push(text.clone());
        }
    }
}

fn has_family(list: &[Located<String>], family: Family) -> bool {
    let parsed = |text: &Located<String>| text.value.parse::<IpNetwork>().ok();
    let families = list.iter().filter_map(parsed).map(Family::of_subnet);
    families.into_iter().any(|it| it == family)
}

fn at(line: usize, value: impl ToString) -> Located<String> {
    let value = value.to_string();
    Located { line, value }
}

const fn last_octet(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(address) => address.octets()[3],
        IpAddr::V6(address) => address.octets()[15],
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{cluster, text};
    use super::*;

    fn place(node: &str, host: u8) -> Place {
        Place {
            node: node.parse().unwrap(),
            address: IpAddr::from([192, 0, 2, host]),
        }
    }

    /// What one node of the cluster would write of itself.
    fn file(endpoint: usize) -> raw::Topology {
        let mut file = cluster();
        file.nodes.clear();
        file.endpoints = vec![file.endpoints.swap_remove(endpoint)];
        let own = &mut file.endpoints[0].value;
        own.node = Field::Absent;
        own.addresses = vec![
            at(30, format!("10.0.1.{}", 20 + endpoint)),
            at(30, format!("fd00:1::{endpoint}9")),
        ];
        let service = &mut file.services[0].value;
        service.vips = vec![at(40, "10.0.1.2"), at(40, "fd00:1::2")];
        let name = own.name.given().map(|it| it.value.clone());
        let named =
            |it: &Located<raw::Backend>| it.value.endpoint.given().map(|it| it.value.clone());
        service.backends.retain(|it| named(it) == name);
        file
    }

    fn messages(outcome: Result<raw::Topology, Vec<Failure<Line, ProblemKind>>>) -> Vec<String> {
        outcome
            .unwrap_err()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_completed_file_holds_alone_and_says_where_its_node_is() {
        let completed = complete(file(0), &place("n1", 11)).unwrap();
        let topology = super::super::validate(&completed).unwrap();
        let node = &topology.nodes[&"n1".parse::<NodeName>().unwrap()];
        assert_eq!(node.address, IpAddr::from([192, 0, 2, 11]));
        assert_eq!(node.gateway.v4.unwrap().to_string(), "172.30.11.0/24");
        assert_eq!(node.ingress.v4.unwrap().to_string(), "10.255.11.2");
        let task = topology.tasks.values().next().unwrap();
        let share: IpNetwork = "10.255.11.0/24".parse().unwrap();
        assert!(share.contains(task.ingress.v4.unwrap()));
        assert!(node.gateway.v4.unwrap().contains(task.gateway.v4.unwrap()));
        assert!(task.ingress.v6.is_some() && task.gateway.v6.is_some());
    }

    #[test]
    fn a_tasks_addresses_do_not_depend_on_the_tasks_around_it() {
        let alone = complete(file(1), &place("n1", 11)).unwrap();
        let mut both = file(1);
        both.endpoints.insert(0, file(0).endpoints.swap_remove(0));
        let both = complete(both, &place("n1", 11)).unwrap();
        assert_eq!(both.endpoints[1], alone.endpoints[0]);
    }

    #[test]
    fn a_node_whose_address_ends_like_anothers_can_say_where_its_tasks_are() {
        let mut stated = file(0);
        let node = raw::Node {
            gateway: vec![at(9, "172.30.200.0/24")],
            ingress: vec![at(9, "10.255.200.9")],
            ..raw::Node::default()
        };
        stated.nodes.push(Located {
            line: 9,
            value: node,
        });
        let completed = complete(stated, &place("n1", 11)).unwrap();
        let topology = super::super::validate(&completed).unwrap();
        let task = topology.tasks.values().next().unwrap();
        let share: IpNetwork = "10.255.200.0/24".parse().unwrap();
        assert!(share.contains(task.ingress.v4.unwrap()), "{task:?}");
        assert_ne!(task.ingress.v4.unwrap().to_string(), "10.255.200.9");
    }

    #[test]
    fn what_others_have_to_know_is_not_made_up() {
        let mut wanting = file(0);
        wanting.endpoints[0].value.addresses.pop();
        wanting.services[0].value.vips.clear();
        let told = messages(complete(wanting, &place("n1", 11)));
        assert!(
            told[0].starts_with("30: endpoint has no `addresses` in every subnet"),
            "{told:?}"
        );
        assert!(
            told[1].starts_with("40: service has no `vips` in every subnet"),
            "{told:?}"
        );
    }

    #[test]
    fn other_nodes_are_not_this_files_business() {
        let mut foreign = cluster();
        foreign.endpoints.clear();
        foreign.services.clear();
        let told = messages(complete(foreign, &place("n1", 11)));
        assert_eq!(told.len(), 3, "{told:?}");
        let mut foreign = file(0);
        foreign.endpoints[0].value.node = text(30, "n2");
        let told = messages(complete(foreign, &place("n1", 11)));
        assert_eq!(
            told,
            ["30: node `n2`: this file is that of node `n1` alone"]
        );
    }

    #[test]
    fn an_ingress_network_has_room_for_every_nodes_share() {
        let mut narrow = file(0);
        let ingress = &mut narrow.ingress.as_mut().unwrap().value;
        ingress.subnets = Field::Given(Located {
            line: 6,
            value: vec![at(6, "10.255.0.0/24")],
        });
        let told = messages(complete(narrow, &place("n1", 11)));
        assert!(
            told[0].starts_with("6: 10.255.0.0/24 is too small"),
            "{told:?}"
        );
    }
}
