//! From what people type to a packet, and where it meets the first program.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use api::TraceQuestion;
use dataplane::trace::Packet;
use dns::server::Lookup;
use model::{EndpointName, NodeName, PerFamily};
use topology::cluster::Wanted;
use topology::{Endpoint, Node, Topology};

use super::super::refusal::Refusal;
use super::super::snapshot::Snapshot;
use super::{number, place};
use crate::Handle;
use agent::TraceOrigin;

/// A port that clients are given for a while: any would do.
const SOURCE_PORT: u16 = 40_000;

/// Where a trace begins.
pub(super) enum Start {
    Here(TraceOrigin, Packet),
    /// On the node of this name.
    Elsewhere(String),
}

/// Sender of the packet.
enum Source<'a> {
    Task(&'a EndpointName, &'a Endpoint),
    Node(&'a NodeName, &'a Node),
    Outside(IpAddr),
}

/// Source and destination of a probe.
#[derive(Debug)]
pub(crate) struct Ends {
    /// The node that the sender is on.
    pub(crate) node: NodeName,
    /// Its namespace; `None` for the node's own processes.
    pub(crate) namespace: Option<PathBuf>,
    /// TCP or UDP, as on the wire.
    pub(crate) protocol: u8,
    /// The address that it sends from, and the one that its own network shows of it when it dials itself;
    /// `None` where its routes decide.
    pub(crate) own: Option<[IpAddr; 2]>,
    /// The port that it sends from; never 0.
    pub(crate) port: u16,
    /// Address that the sender dials.
    pub(crate) target: SocketAddr,
}

/// The agent now, with the objects that a question is about: this node may hold neither the source nor the destination.
pub(crate) async fn snapshot(
    agent: &Handle,
    question: &TraceQuestion,
) -> Result<Snapshot, Refusal> {
    let (host, _) = split(&question.destination).unwrap_or_default();
    let wanted = [question.source.as_str(), host].map(|typed| match typed.parse() {
        Ok(address) => Wanted::Address(address),
        Err(_) => Wanted::Named(typed.to_owned()),
    });
    let named = Snapshot::of(agent)?.with(wanted.to_vec()).await?;
    let endpoint = match source(&named.topology, question) {
        Ok(Source::Task(name, _)) => name.to_string(),
        Ok(Source::Node(..) | Source::Outside(_)) | Err(_) => return Ok(named),
    };
    named.around(&endpoint, wanted.to_vec()).await
}

/// Resolves the source and destination of a probe.
pub(crate) fn ends(
    snapshot: &Snapshot,
    names: &Lookup,
    question: &TraceQuestion,
) -> Result<Ends, Refusal> {
    let topology = &*snapshot.topology;
    let source = source(topology, question)?;
    let (host, port) = split(&question.destination)?;
    let target = target((snapshot, names), &source, host, question)?;
    let (node, namespace, own) = match source {
        Source::Outside(own) => {
            return Err(Refusal::Unusable(format!(
                "no probe can be sent from {own}: it is not the address of a local task or of this node"
            )));
        }
        Source::Node(name, _) => (name.clone(), None, None),
        Source::Task(name, endpoint) => {
            let (_, own) = leave(topology, name, endpoint, target)?;
            let namespace = endpoint.task.namespace.clone();
            let alias = alias(topology, endpoint, own).unwrap_or(own);
            let node = endpoint.task.node.clone();
            (node, Some(namespace), Some([own, alias]))
        }
    };
    Ok(Ends {
        node,
        namespace,
        protocol: number(&question.protocol)?,
        own,
        port: match question.source_port {
            0 => SOURCE_PORT,
            port => port,
        },
        target: place(target, port),
    })
}

/// The gateway address of the network in which a task has an address; by its way out, of the ingress
/// network.
fn alias(topology: &Topology, endpoint: &Endpoint, own: IpAddr) -> Option<IpAddr> {
    let same = |both: &PerFamily<IpAddr>| {
        let mut both = both.iter().copied();
        both.find(|it| it.is_ipv4() == own.is_ipv4())
    };
    let task = topology.task_of(endpoint);
    let endpoints = task.endpoints.iter().map(|name| &topology.endpoints[name]);
    let mut having = endpoints.filter(|it| it.addresses.iter().any(|address| *address == own));
    let home = having.next().map(|it| it.network.as_ref());
    match home {
        Some(home) => same(&topology.network_of(home)?.gateways),
        None => same(&topology.ingress.as_ref()?.gateways),
    }
}

/// Finds out what is to be traced.
pub(super) fn first(
    snapshot: &Snapshot,
    names: &Lookup,
    question: &TraceQuestion,
) -> Result<Start, Refusal> {
    let protocol = number(&question.protocol)?;
    let topology = &*snapshot.topology;
    let source = source(topology, question)?;
    let port = match question.source_port {
        0 => SOURCE_PORT,
        port => port,
    };
    let (host, target_port) = split(&question.destination)?;
    let target = target((snapshot, names), &source, host, question)?;
    let packet = |own| Packet {
        protocol,
        source: place(own, port),
        destination: place(target, target_port),
    };
    match source {
        Source::Node(name, node) => by_node(snapshot, (name, node), packet(node.address)),
        Source::Outside(own) => {
            let node = topology
                .nodes
                .iter()
                .find(|(name, it)| it.address == target && **name != snapshot.state.node);
            Ok(match node {
                Some((name, _)) => Start::Elsewhere(name.to_string()),
                None if own.is_ipv4() != target.is_ipv4() => return Err(families(own, target)),
                None => Start::Here(TraceOrigin::Outside, packet(own)),
            })
        }
        Source::Task(_, endpoint) if endpoint.task.node != snapshot.state.node => {
            Ok(Start::Elsewhere(endpoint.task.node.to_string()))
        }
        Source::Task(name, endpoint) => {
            let (place, own) = leave(topology, name, endpoint, target)?;
            Ok(Start::Here(place, packet(own)))
        }
    }
}

/// A node's own process: the first program that its packets meet is the other node's.
fn by_node(
    snapshot: &Snapshot,
    (name, node): (&NodeName, &Node),
    packet: Packet,
) -> Result<Start, Refusal> {
    let (own, target) = (node.address, packet.destination.ip());
    if own.is_ipv4() != target.is_ipv4() {
        return Err(families(own, target));
    }
    let mut nodes = snapshot.topology.nodes.iter();
    match nodes.find(|(_, it)| it.address == target) {
        Some((there, _)) if there == name => Err(Refusal::Unusable(format!(
            "a process of {name} that dials {name} is redirected to a backend at connect(), before it sends"
        ))),
        Some((there, _)) if *there == snapshot.state.node => {
            Ok(Start::Here(TraceOrigin::Outside, packet))
        }
        Some((there, _)) => Ok(Start::Elsewhere(there.to_string())),
        None => Err(Refusal::Unusable(format!(
            "{target} is not the underlay address of any node: its route is unknown"
        ))),
    }
}

fn families(own: IpAddr, target: IpAddr) -> Refusal {
    Refusal::Unusable(format!(
        "{own} and {target} have different address families"
    ))
}

fn source<'a>(topology: &'a Topology, question: &TraceQuestion) -> Result<Source<'a>, Refusal> {
    let typed = question.source.as_str();
    let named = topology
        .endpoints
        .iter()
        .find(|(name, _)| name.as_str() == typed);
    if let Some((name, endpoint)) = named {
        return Ok(Source::Task(name, endpoint));
    }
    let mut nodes = topology.nodes.iter();
    if let Some((name, node)) = nodes.find(|(name, _)| name.as_str() == typed) {
        return Ok(Source::Node(name, node));
    }
    let unknown = || Refusal::NotFound {
        noun: "source",
        name: typed.to_owned(),
    };
    let Ok(address) = typed.parse::<IpAddr>() else {
        // Any task of a slot or a service. All nodes choose the same one.
        let prefix = format!("{typed}.").to_ascii_lowercase();
        let mut endpoints = topology.endpoints.iter();
        let task =
            endpoints.find(|(name, _)| name.as_str().to_ascii_lowercase().starts_with(&prefix));
        return task
            .map(|(name, it)| Source::Task(name, it))
            .ok_or_else(unknown);
    };
    let mut having = topology.endpoints.iter().filter(|(_, it)| {
        let meant = question.network.is_empty() || home(it) == question.network;
        meant && it.addresses.iter().any(|own| *own == address)
    });
    match (having.next(), having.next()) {
        (Some((name, endpoint)), None) => Ok(Source::Task(name, endpoint)),
        (Some((_, one)), Some((_, other))) => Err(Refusal::Unusable(format!(
            "{address} is in {} and in {}: select one with --network",
            home(one),
            home(other)
        ))),
        (None, _) if question.network.is_empty() => Ok(Source::Outside(address)),
        (None, _) => Err(unknown()),
    }
}

/// The name of an endpoint's network; empty if it is on none.
fn home(endpoint: &Endpoint) -> &str {
    endpoint.network.as_ref().map_or("", |it| it.as_str())
}

/// `HOST:PORT`, the host of IPv6 in brackets.
fn split(text: &str) -> Result<(&str, u16), Refusal> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| {
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        let port = port.parse().ok().filter(|port| *port != 0)?;
        (!host.is_empty()).then_some((host, port))
    });
    parts.ok_or_else(|| {
        Refusal::Unusable(format!(
            "destination {text}: a name or an address and a port are expected, as in web:80 or \
             [fd00::2]:80"
        ))
    })
}

/// The address that a destination means. The answer of a source task's name server comes first.
fn target(
    (snapshot, names): (&Snapshot, &Lookup),
    source: &Source<'_>,
    host: &str,
    question: &TraceQuestion,
) -> Result<IpAddr, Refusal> {
    if let Ok(address) = host.parse() {
        return Ok(address);
    }
    let topology = &*snapshot.topology;
    // The family of a source that was given as an address; IPv4 where there is a choice.
    let typed: Option<IpAddr> = question.source.parse().ok();
    if let Source::Task(endpoint, _) = source {
        let kind = if typed.is_some_and(|address| address.is_ipv6()) {
            "AAAA"
        } else {
            "A"
        };
        let answer = names.resolve(host, kind, Some(endpoint)).ok().flatten();
        let records = answer.into_iter().flat_map(|answer| answer.records);
        // Answers are shuffled, and all nodes have to choose the same address.
        if let Some(address) = records.filter_map(|record| record.data.parse().ok()).min() {
            return Ok(address);
        }
    }
    let choose = |both: &PerFamily<IpAddr>| {
        let fits = |it: &&IpAddr| typed.is_none_or(|typed| typed.is_ipv4() == it.is_ipv4());
        both.iter().find(fits).copied()
    };
    let unknown = || Refusal::NotFound {
        noun: "destination",
        name: host.to_owned(),
    };
    let near = match source {
        Source::Task(_, endpoint) => &endpoint.task.node,
        Source::Node(name, _) => *name,
        Source::Outside(_) => &snapshot.state.node,
    };
    let own = &topology.nodes[near];
    let service = topology
        .services
        .iter()
        .find(|(name, _)| name.as_str() == host);
    if let Some((_, service)) = service {
        let is_near = match source {
            Source::Task(_, endpoint) => topology.task_of(endpoint).endpoints.iter().any(|name| {
                let home = &topology.endpoints[name].network;
                home.is_some() && *home == service.network
            }),
            Source::Node(..) | Source::Outside(_) => false,
        };
        // All other clients dial the node.
        let vip = if is_near {
            choose(&service.vips)
        } else {
            Some(own.address)
        };
        return vip.ok_or_else(unknown);
    }
    let endpoint = topology
        .endpoints
        .iter()
        .find(|(name, _)| name.as_str() == host);
    if let Some((_, endpoint)) = endpoint {
        return choose(&endpoint.addresses).ok_or_else(unknown);
    }
    let node = topology
        .nodes
        .iter()
        .find(|(name, _)| name.as_str() == host);
    node.map(|(_, node)| node.address).ok_or_else(unknown)
}

/// The attachment and source address that a task's routes select.
fn leave(
    topology: &Topology,
    name: &EndpointName,
    endpoint: &Endpoint,
    target: IpAddr,
) -> Result<(TraceOrigin, IpAddr), Refusal> {
    let task = topology.task_of(endpoint);
    let others = task
        .endpoints
        .iter()
        .map(|name| (name, &topology.endpoints[name]));
    let mut own = std::iter::once((name, endpoint)).chain(others);
    let near = own.find_map(|(name, endpoint)| {
        let network = topology.network_of(endpoint.network.as_ref())?;
        let subnet = network.subnets.iter().find(|it| it.contains(target));
        let same = |it: &&IpAddr| it.is_ipv4() == target.is_ipv4();
        let address = *endpoint.addresses.iter().find(same)?;
        subnet.map(|_| (TraceOrigin::Attachment(name.to_string()), address))
    });
    let gateway = || {
        let same = |it: &&IpAddr| it.is_ipv4() == target.is_ipv4();
        let address = *task.gateway.iter().find(same)?;
        let namespace = endpoint.task.namespace.clone();
        Some((TraceOrigin::Gateway(namespace), address))
    };
    near.or_else(gateway).ok_or_else(|| {
        Refusal::Unusable(format!(
            "{name} has no route to {target}: it is in none of its networks, and it has no gateway"
        ))
    })
}
