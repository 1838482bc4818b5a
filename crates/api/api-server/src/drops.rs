//! Dropped packets, and traffic that the network policy has refused or audited.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::{Denial, DropCount, DropSample, NodeAudit};
use dataplane::{DropReason, Identity, NetId};
use model::NodeName;
use model::policy::node_identity;

use super::names::{Names, protocol};
use super::refusal::Refusal;
use crate::Handle;

/// The name of a node's processes in denials.
pub(crate) const NODE: &str = "#node";

pub(crate) async fn list(agent: &Handle) -> Result<Vec<DropCount>, Refusal> {
    let drops = agent.live.drops().await?;
    let topology = agent.state.borrow().topology.clone();
    let node = agent.state.borrow().node.clone();
    let names = Names::new(topology.as_deref());
    let mut rows = Vec::from_iter(drops.iter().map(|drop| count(&names, &node, drop)));
    let is_of_firewall =
        |row: &&mut DropCount| row.reason == DropReason::HostFirewall.name() && row.count > 0;
    if let Some(row) = rows.iter_mut().find(is_of_firewall)
        && let Some(firewall) = agent.live.attached().await?.firewall
    {
        row.remedy = firewall
            .refused
            .iter()
            .map(|refused| firewall.describe(refused))
            .collect();
    }
    Ok(rows)
}

pub(crate) async fn audits(agent: &Handle) -> Result<Vec<NodeAudit>, Refusal> {
    let audits = agent.live.audits().await?.into_iter();
    Ok(audits
        .map(|audit| NodeAudit {
            service: audit.service,
            rules: audit.rules,
            observed_ms: audit.observed_ms,
            gap: audit.gap,
            names: audit.names,
        })
        .collect())
}

pub(crate) async fn denials(agent: &Handle) -> Result<Vec<Denial>, Refusal> {
    let denials = agent.live.denials().await?;
    let topology = agent.state.borrow().topology.clone();
    let endpoints = topology.iter().flat_map(|it| &it.endpoints);
    let names = endpoints.map(|(_, it)| it.identity.to_string());
    let nodes = topology.iter().flat_map(|it| it.nodes.keys());
    let nodes = nodes.map(|it| (Identity::of(&node_identity(it)), NODE.to_owned()));
    let names = BTreeMap::from_iter(names.map(|it| (Identity::of(&it), it)).chain(nodes));
    let ingress = topology
        .as_ref()
        .and_then(|it| Some(NetId(it.ingress.as_ref()?.vni.get())));
    let name = |net, it| match names.get(&it) {
        Some(name) => name.clone(),
        None if it == Identity::ANY && Some(net) == ingress => NODE.to_owned(),
        None => unnamed(it),
    };
    let denials = denials.into_iter().map(|it| Denial {
        client: name(it.net, it.client),
        server: it
            .outside
            .map_or_else(|| name(it.net, it.server), |it| it.to_string()),
        outside: it.outside.is_some(),
        protocol: protocol(it.protocol),
        port: it.port,
        audited: it.is_audit,
        count: it.count,
        first: it.first.into(),
        last: it.last.into(),
        ended: false,
    });
    Ok(denials.collect())
}

/// The text for an identity that no task has at present.
pub(crate) fn unnamed(Identity([high, low]): Identity) -> String {
    format!("#{high:08x}{low:08x}")
}

fn count(names: &Names<'_>, node: &NodeName, drop: &agent::Drop) -> DropCount {
    DropCount {
        id: drop.number.to_string(),
        name: drop.reason.to_owned(),
        reason: drop.reason.to_owned(),
        count: drop.count,
        description: drop.description.to_owned(),
        remedy: Vec::new(),
        last_sample: drop.last.as_ref().map(|last| sample(names, node, last)),
    }
}

fn sample(names: &Names<'_>, node: &NodeName, sample: &agent::Sample) -> DropSample {
    let name = |place: Option<SocketAddr>| {
        place
            .map(|it| names.identity(it.ip(), node))
            .unwrap_or_default()
    };
    DropSample {
        source_name: name(sample.source),
        destination_name: name(sample.destination),
        time: sample.time.into(),
        interface: sample.interface.clone(),
        network: match sample.net {
            0 => String::new(),
            vni => names.network(vni),
        },
        protocol: match sample.protocol {
            0 => String::new(),
            number => protocol(number),
        },
        source: place(sample.source),
        destination: place(sample.destination),
        length: sample.length,
    }
}

/// An address, with its port if there is one; empty if there is no address.
fn place(place: Option<SocketAddr>) -> String {
    match place {
        None => String::new(),
        Some(place) if place.port() == 0 => place.ip().to_string(),
        Some(place) => place.to_string(),
    }
}
