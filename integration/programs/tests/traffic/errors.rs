//! ICMP errors about packets of existing flows and others.

use abi::{Address, FlowKey};

use super::vary;
use crate::oracle::Oracle;
use crate::packet_builder::PacketBuilder;
use crate::rng::Rng;

/// Whose packet is quoted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum About {
    /// The client's, as received by `server`.
    Request,
    /// The server's, as received by the client.
    Answer,
}

/// An error about a packet of a flow whose key matches `wanted`, usually from the packet's
/// receiver.
pub(super) fn known(
    rng: &mut Rng,
    oracle: &Oracle,
    about: About,
    wanted: impl Fn(&FlowKey) -> bool,
) -> Option<PacketBuilder> {
    let tables = [&oracle.flows.settled, &oracle.flows.opening];
    let all = tables.iter().flat_map(|table| table.keys());
    let keys: Vec<&FlowKey> = all.filter(|key| wanted(key)).collect();
    let key = keys.get(rng.below(keys.len().max(1)))?;
    let client = (key.client, key.client_port);
    let server = (key.server, key.server_port);
    let (from, to) = match about {
        About::Request => (client, server),
        About::Answer => (server, client),
    };
    let quoted = PacketBuilder::new(from, to, key.protocol);
    Some(error(rng, to.0, from.0, quoted))
}

/// An error that quotes the beginning of a packet, rarely less than required.
pub(super) fn error(
    rng: &mut Rng,
    from: Address,
    to: Address,
    mut quoted: PacketBuilder,
) -> PacketBuilder {
    vary(rng, &mut quoted);
    if !rng.percent(15) {
        quoted.options = 0;
        quoted.extensions.clear();
        quoted.part = None;
    }
    if rng.percent(5) {
        quoted.dport ^= 1;
    }
    // About a packet of another host.
    if rng.percent(5) {
        quoted.destination.words[3] ^= 1u32.to_be();
    }
    let packet = quoted.frame().split_off(14);
    let header = if from.is_v4() { 20 } else { 40 } + usize::from(quoted.options) * 4;
    let length = match rng.below(10) {
        0 => rng.below(packet.len() + 1),
        1..=3 => packet.len(),
        _ => header + 8,
    };
    let protocol = if from.is_v4() { 1 } else { 58 };
    let mut builder = PacketBuilder::new((from, 0), (to, 0), protocol);
    let any = rng.byte();
    builder.kind = if from.is_v4() {
        rng.of(&[3, 3, 3, 11, 12, 4, 5, any])
    } else {
        rng.of(&[1, 2, 3, 4, 1, 2, 5, any])
    };
    builder.payload = packet[..length.min(packet.len())].to_vec();
    if rng.percent(3) {
        builder.options = 1;
    }
    builder
}
