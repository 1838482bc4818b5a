//! Packets from other nodes: of their tasks, and of the mesh.

use abi::{Address, FlowKey, NetId};
use integration::testrun::Packet;

use super::errors::{self, About};
use super::{builder, known, tcp_flags, vary};
use crate::oracle::Oracle;
use crate::oracle::flows::{FORWARD, REVERSE};
use crate::packet_builder::{self as frames, PacketBuilder};
use crate::random_state::{INGRESS, NETWORK, NODE_HOST, NODES, OUTSIDE, RandomState, pair};
use crate::rng::Rng;

pub(super) fn packet(
    rng: &mut Rng,
    random_state: &RandomState,
    oracle: &Oracle,
    packet: &mut Packet,
    family: usize,
) {
    if rng.percent(50) {
        return from_mesh(rng, random_state, oracle, packet, family);
    }
    let is_v4 = |address: &Address| address.is_v4() == (family == 0);
    let senders: Vec<_> = random_state
        .remote
        .iter()
        .filter(|(key, _)| is_v4(&key.address) && key.net != random_state.ingress)
        .collect();
    let Some((sender, node)) = senders.get(rng.below(senders.len().max(1))) else {
        return from_mesh(rng, random_state, oracle, packet, family);
    };
    let node = if rng.percent(5) {
        rng.word() % 9
    } else {
        *node
    };
    let net = if rng.percent(4) {
        rng.word() % (1 << 24)
    } else {
        sender.net.0
    };
    packet.origin = [net, node];
    let reply = |key: &FlowKey| {
        key.side == REVERSE && key.net == sender.net && key.server == sender.address
    };
    if rng.percent(50)
        && let Some(builder) = known(rng, oracle, false, reply)
    {
        packet.frame = builder.frame();
        return;
    }
    if rng.percent(15)
        && let Some(builder) = errors::known(rng, oracle, About::Request, reply)
    {
        packet.frame = builder.frame();
        return;
    }
    let source = if rng.percent(5) {
        pair(NETWORK, rng.byte() % 20)[family]
    } else {
        sender.address
    };
    let target = pair(NETWORK, rng.byte() % 18)[family];
    packet.frame = builder(rng, source, target).frame();
    if rng.percent(2) {
        packet.frame = frames::arp(1, source, target);
    }
}

fn from_mesh(
    rng: &mut Rng,
    random_state: &RandomState,
    oracle: &Oracle,
    packet: &mut Packet,
    family: usize,
) {
    let node = if rng.percent(5) {
        rng.word() % 9
    } else {
        1 + rng.word() % 3
    };
    packet.origin = [random_state.ingress.0, node];
    if rng.percent(10) {
        // Outside of the mesh: between a node's own process and a task.
        let other = NODE_HOST + u8::try_from(node % 4).unwrap();
        let hosts = [other, NODE_HOST, 20 + rng.byte() % 7, 18 + rng.byte() % 18];
        let (from, to) = (rng.of(&hosts), rng.of(&hosts));
        packet.frame = builder(rng, pair(INGRESS, from)[family], pair(INGRESS, to)[family]).frame();
        return;
    }
    let backends = &random_state.contents.backends;
    let is_v4 = |address: &Address| address.is_v4() == (family == 0);
    let near = rng.percent(80);
    let is_ours = |id: &&u32| {
        let backend = &backends[id];
        backend.net == random_state.ingress
            && (backend.vtep == 0) == near
            && is_v4(&backend.address)
    };
    let ids: Vec<u32> = backends.keys().filter(is_ours).copied().collect();
    let all: Vec<u32> = backends.keys().copied().collect();
    let mut backend = rng.of(if ids.is_empty() { &all } else { &ids });
    let outside = pair(OUTSIDE, rng.byte() % 4)[family];
    let mut direction = u8::from(rng.percent(10));
    let mut builder = if direction == 0 {
        let frontend = pair(NODES, 11 + rng.byte() % 3)[family];
        let again = |key: &FlowKey| key.side == REVERSE && key.net == random_state.ingress;
        match known(rng, oracle, true, again) {
            // The same client again, possibly with the same backend or through another frontend.
            Some(builder) if rng.percent(40) => {
                let dport = rng.of(&[builder.dport, 8080, 53]);
                let destination = if is_v4(&builder.source) {
                    frontend
                } else {
                    builder.destination
                };
                PacketBuilder {
                    destination,
                    dport,
                    ..builder
                }
            }
            _ => builder(rng, outside, frontend),
        }
    } else {
        builder(rng, pair(NODES, 10)[family], outside)
    };
    if rng.percent(35) {
        let replied = |key: &FlowKey| key.side == FORWARD && key.net == random_state.ingress;
        if let Some(reply) = known(rng, oracle, false, replied) {
            direction = 1;
            if rng.percent(80) {
                packet.origin[1] = home(oracle, &reply, random_state.ingress).unwrap_or(node);
            }
            builder = reply;
        }
    } else if rng.percent(15) {
        if let Some(found) = error(rng, oracle, random_state.ingress, &mut packet.origin[1]) {
            (backend, builder, direction) = found;
        }
    } else if rng.percent(40) {
        let (found, again) =
            repeat(rng, oracle, random_state.ingress).unwrap_or((backend, builder.clone()));
        (backend, builder, direction) = (found, again, 0);
    }
    if direction == 0 && rng.percent(50) {
        direction = rng.of(&[2, 3]);
    }
    if rng.percent(5) {
        let other = rng.of(&all);
        backend = rng.of(&[other, other ^ 1]);
    }
    let [a, b, c, d] = backend.to_be_bytes();
    // Another backend, or another node.
    let second = match (direction, rng.percent(30)) {
        (_, false) => 0,
        (0 | 2, true) => rng.of(&all),
        (_, true) => rng.word() % 6,
    };
    let [e, f, g, h] = second.to_be_bytes();
    builder.link = [2, 1, a, b, c, d, 6, direction, e, f, g, h];
    if rng.percent(3) {
        let at = rng.below(12);
        builder.link[at] = rng.byte();
    }
    packet.frame = builder.frame();
}

/// The target node of a flow in the mesh, given a reply.
fn home(oracle: &Oracle, reply: &PacketBuilder, net: NetId) -> Option<u32> {
    let key = FlowKey {
        net,
        client: reply.destination,
        server: reply.source,
        client_port: reply.dport,
        server_port: reply.sport,
        protocol: reply.protocol,
        side: FORWARD,
        reserved: 0,
    };
    let (_, entry) = oracle.flows.find(&key)?;
    Some(entry.flow.delivery.target)
}

/// An error about a packet in the mesh: from the client about a reply, or from the backend's node
/// about the client's packet.
fn error(
    rng: &mut Rng,
    oracle: &Oracle,
    net: NetId,
    node: &mut u32,
) -> Option<(u32, PacketBuilder, u8)> {
    if rng.percent(50) {
        let (backend, request) = repeat(rng, oracle, net)?;
        let (client, server) = (
            (request.source, request.sport),
            (request.destination, request.dport),
        );
        let answer = PacketBuilder::new(server, client, request.protocol);
        return Some((backend, errors::error(rng, client.0, server.0, answer), 0));
    }
    let asked = |key: &FlowKey| key.side == FORWARD && key.net == net;
    let request = known(rng, oracle, true, asked)?;
    let (client, server) = (
        (request.source, request.sport),
        (request.destination, request.dport),
    );
    let reply = PacketBuilder::new(server, client, request.protocol);
    if rng.percent(80) {
        *node = home(oracle, &reply, net).unwrap_or(*node);
    }
    let quoted = PacketBuilder::new(client, server, request.protocol);
    Some((1, errors::error(rng, server.0, client.0, quoted), 1))
}

/// Another packet of a client whose flow arrived through the mesh, with its backend.
fn repeat(rng: &mut Rng, oracle: &Oracle, net: NetId) -> Option<(u32, PacketBuilder)> {
    let tables = [&oracle.flows.settled, &oracle.flows.opening];
    let all = tables.iter().flat_map(|table| table.iter());
    let came = |key: &FlowKey, via: u32| key.side == REVERSE && key.net == net && via != 0;
    let flows: Vec<_> = all
        .filter(|(key, entry)| came(key, entry.flow.via))
        .collect();
    let (key, entry) = flows.get(rng.below(flows.len().max(1)))?;
    let frontend = (entry.flow.peer, entry.flow.peer_port);
    let mut builder = PacketBuilder::new((key.client, key.client_port), frontend, key.protocol);
    builder.kind = tcp_flags(rng);
    vary(rng, &mut builder);
    Some((entry.flow.backend, builder))
}
