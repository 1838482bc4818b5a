//! Generates packets: mostly valid for the present maps, often of existing flows, and often
//! corrupted.

mod encapsulated;
mod errors;
mod overlay;

use abi::{Address, FlowKey, Iface};
use integration::testrun::{Packet, Program};

use errors::About;

use crate::corrupt;
use crate::oracle::Oracle;
use crate::oracle::flows::{FORWARD, REVERSE};
use crate::packet_builder::{self, PacketBuilder, Part};
use crate::random_state::{
    INGRESS, NETWORK, NODE_HOST, NODES, OUTSIDE, POOL, PORTS, RandomState, TUNNEL_PORT, UPLINK,
    pair,
};
use crate::rng::Rng;

/// Where packets enter the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryPoint {
    /// A task's attachment to a network.
    Network,
    /// A task's gateway attachment.
    Gateway,
    /// From the node's IP stack to a task.
    ToTask,
    /// From the tunnel.
    Overlay,
    /// From the uplink.
    Uplink,
    /// From the tunnel, still encapsulated.
    Wrapped,
}

impl EntryPoint {
    const ALL: [Self; 6] = [
        Self::Network,
        Self::Gateway,
        Self::ToTask,
        Self::Overlay,
        Self::Uplink,
        Self::Wrapped,
    ];

    pub(crate) const fn program(self) -> Program {
        match self {
            Self::Network | Self::Gateway => Program::FromTask,
            Self::ToTask => Program::ToTask,
            Self::Overlay => Program::FromOverlay,
            Self::Uplink | Self::Wrapped => Program::FromUplink,
        }
    }
}

/// Selects the entry point of the next packet: usually `main`, sometimes another one, to create
/// flows.
pub(crate) fn entry_point(rng: &mut Rng, main: EntryPoint) -> EntryPoint {
    if rng.percent(75) {
        main
    } else {
        rng.of(&EntryPoint::ALL)
    }
}

/// The next packet for an entry point.
pub(crate) fn packet(
    rng: &mut Rng,
    random_state: &RandomState,
    oracle: &Oracle,
    entry_point: EntryPoint,
) -> Packet {
    let mut packet = Packet {
        ifindex: UPLINK,
        mark: if rng.percent(10) {
            0x6e65_7464
        } else {
            rng.word() % 3
        },
        gso_size: if rng.percent(5) { 100 } else { 0 },
        ..Packet::default()
    };
    let family = rng.below(2);
    match entry_point {
        EntryPoint::Network => {
            let Some(iface) = interface(rng, &mut packet, &random_state.inside, random_state)
            else {
                return stray(rng, packet);
            };
            packet.frame = from_network(rng, random_state, oracle, &iface, family);
            if rng.percent(8)
                && let Some(own) = random_state.own
            {
                packet.ifindex = own;
                packet.frame = from_node(rng, family);
            }
        }
        EntryPoint::Gateway => {
            let Some(iface) = interface(rng, &mut packet, &random_state.gateways, random_state)
            else {
                return stray(rng, packet);
            };
            packet.frame = from_gateway(rng, oracle, random_state, &iface, family);
        }
        EntryPoint::ToTask => {
            let both = [&random_state.inside[..], &random_state.gateways[..]].concat();
            let Some(iface) = interface(rng, &mut packet, &both, random_state) else {
                return stray(rng, packet);
            };
            packet.frame = to_task(rng, &iface, family);
        }
        EntryPoint::Overlay | EntryPoint::Wrapped => {
            overlay::packet(rng, random_state, oracle, &mut packet, family);
            packet.is_marked =
                entry_point == EntryPoint::Overlay && packet.gso_size == 0 && rng.percent(40);
        }
        EntryPoint::Uplink => packet.frame = from_uplink(rng, random_state, oracle, family),
    }
    if rng.percent(12) {
        corrupt::frame(rng, &mut packet.frame);
    } else if rng.percent(10) {
        corrupt::unfinished(&mut packet.frame);
    }
    lengthen(&mut packet.frame);
    if entry_point == EntryPoint::Wrapped {
        encapsulated::wrap(rng, random_state, &mut packet);
    }
    packet
}

/// The kernel does not run programs on frames that end within their IP header.
fn lengthen(frame: &mut Vec<u8>) {
    let least = match frame[12..14] {
        [8, 0] => 34,
        [0x86, 0xdd] => 54,
        _ => 15,
    };
    frame.resize(frame.len().max(least), 0);
}

/// A packet on an interface without an entry.
fn stray(rng: &mut Rng, mut packet: Packet) -> Packet {
    packet.ifindex = rng.of(&[1, UPLINK]);
    let source = (pair(NETWORK, 10)[0], 1);
    packet.frame = PacketBuilder::udp(source, (pair(NETWORK, 11)[0], 1)).frame();
    packet
}

fn interface(
    rng: &mut Rng,
    packet: &mut Packet,
    choices: &[u32],
    random_state: &RandomState,
) -> Option<Iface> {
    if choices.is_empty() || rng.percent(1) {
        return None;
    }
    packet.ifindex = rng.of(choices);
    random_state.contents.ifaces.get(&packet.ifindex).copied()
}

fn client_port(rng: &mut Rng) -> u16 {
    1000 + u16::from(rng.byte() % 6)
}

fn tcp_flags(rng: &mut Rng) -> u8 {
    let any = rng.byte();
    rng.of(&[
        0x02, 0x02, 0x02, 0x02, 0x10, 0x18, 0x11, 0x14, 0x04, 0x12, 0x03, any,
    ])
}

/// A packet description with random variations: protocols, options, extension headers, fragments.
fn builder(rng: &mut Rng, source: Address, destination: Address) -> PacketBuilder {
    let protocol = rng.of(&[6, 6, 6, 6, 17, 17, 17, 1, 58, 47]);
    let from = (source, client_port(rng));
    let mut builder = PacketBuilder::new(from, (destination, rng.of(&PORTS)), protocol);
    builder.kind = match protocol {
        6 => tcp_flags(rng),
        1 => rng.of(&[8, 8, 0, 3, 11]),
        _ => rng.of(&[128, 128, 129, 1, 133, 136, 143]),
    };
    vary(rng, &mut builder);
    builder
}

fn vary(rng: &mut Rng, builder: &mut PacketBuilder) {
    // Frames close to the smallest tunnel MTU, and others.
    let edge = 232 + rng.below(48);
    let length = rng.of(&[0, 1, 9, 64, 333, edge]);
    builder.payload = (0..length).map(|_| rng.byte()).collect();
    builder.ttl = rng.of(&[1, 64, 255]);
    builder.bare = rng.percent(10);
    if rng.percent(8) {
        builder.options = 1 + rng.byte() % 10;
    }
    if rng.percent(30) {
        builder.tcp_options = tcp_options(rng);
    }
    if rng.percent(8) {
        let count = 1 + rng.below(7);
        let header = |rng: &mut Rng| {
            let routing = [rng.of(&[0, 2, 4, 4]), 0];
            let other = [rng.byte(), rng.byte()];
            rng.of(&[(0, other), (60, other), (43, routing), (60, [1, 4])])
        };
        builder.extensions = (0..count).map(|_| header(rng)).collect();
    }
    if rng.percent(8) {
        builder.part = Some(Part {
            offset: rng.of(&[0, 0, 185]),
            more: rng.percent(70),
            id: 1 + rng.short() % 3,
        });
    }
}

/// TCP options, usually with an MSS at a random position; or random octets.
fn tcp_options(rng: &mut Rng) -> Vec<u8> {
    let length = 4 * (1 + rng.below(10));
    let mut options = vec![1; length];
    let [high, low] = rng
        .of(&[1460u16, 1410, 1390, 241, 240, 200, 8960])
        .to_be_bytes();
    match rng.below(8) {
        0 => {}
        1 => options.fill_with(|| rng.byte() % 9),
        2 => options[..4].copy_from_slice(&[2, 4, high, low]),
        _ => {
            let at = rng.below(length - 3);
            options[at..at + 4].copy_from_slice(&[2, 4, high, low]);
            if at >= 3 {
                options[..3].copy_from_slice(&[3, 3, 7]);
            }
        }
    }
    options
}

/// A packet of an existing flow whose key matches `wanted`, from the client or the server.
fn known(
    rng: &mut Rng,
    oracle: &Oracle,
    from_client: bool,
    wanted: impl Fn(&FlowKey) -> bool,
) -> Option<PacketBuilder> {
    let tables = [&oracle.flows.settled, &oracle.flows.opening];
    let all = tables.iter().flat_map(|table| table.keys());
    let keys: Vec<&FlowKey> = all.filter(|key| wanted(key)).collect();
    if keys.is_empty() {
        return None;
    }
    let key = keys[rng.below(keys.len())];
    let client = (key.client, key.client_port);
    let server = (key.server, key.server_port);
    let (source, destination) = if from_client {
        (client, server)
    } else {
        (server, client)
    };
    let mut builder = PacketBuilder::new(source, destination, key.protocol);
    builder.kind = tcp_flags(rng);
    vary(rng, &mut builder);
    Some(builder)
}

fn from_network(
    rng: &mut Rng,
    random_state: &RandomState,
    oracle: &Oracle,
    iface: &Iface,
    family: usize,
) -> Vec<u8> {
    let own = pair(NETWORK, iface.mac[5])[family];
    let neighbour = pair(NETWORK, rng.byte() % 16);
    match rng.below(20) {
        0 => {
            return packet_builder::arp(
                rng.of(&[1, 1, 1, 2]),
                rng.of(&[iface.v4, iface.v4, Address::ANY_V4]),
                neighbour[0],
            );
        }
        1 => {
            return packet_builder::solicitation(
                rng.of(&[iface.v6, iface.v6, Address::default()]),
                neighbour[1],
            );
        }
        2..=6 => {
            let reply =
                |key: &FlowKey| key.side == REVERSE && key.net == iface.net && key.server == own;
            if let Some(builder) = known(rng, oracle, false, reply) {
                return builder.frame();
            }
        }
        7..=9 => {
            let again =
                |key: &FlowKey| key.side == FORWARD && key.net == iface.net && key.client == own;
            if let Some(builder) = known(rng, oracle, true, again) {
                return builder.frame();
            }
        }
        10 => {
            let reply =
                |key: &FlowKey| key.side == REVERSE && key.net == iface.net && key.server == own;
            if let Some(builder) = errors::known(rng, oracle, About::Request, reply) {
                return builder.frame();
            }
        }
        11 => {
            let again =
                |key: &FlowKey| key.side == FORWARD && key.net == iface.net && key.client == own;
            if let Some(builder) = errors::known(rng, oracle, About::Answer, again) {
                return builder.frame();
            }
        }
        _ => {}
    }
    let target = match rng.below(20) {
        0 => pair(NETWORK, 1)[family],
        1 => group(rng, family),
        2 => pair(OUTSIDE, 9)[family],
        3..=8 => neighbour[family],
        _ => {
            let wanted = |vip: &&Address| vip.is_v4() == (family == 0);
            let vips: Vec<Address> = random_state.vips.iter().filter(wanted).copied().collect();
            rng.of(&vips)
        }
    };
    let source = if rng.percent(5) {
        neighbour[family]
    } else {
        own
    };
    // A connection opened by the server, from its service port.
    let mut builder = builder(rng, source, target);
    if rng.percent(10) {
        builder.sport = rng.of(&PORTS);
        builder.dport = client_port(rng);
    }
    builder.frame()
}

fn martian(which: usize, family: usize) -> Address {
    let all = [
        ["127.0.0.1", "0.0.0.0", "224.0.0.9", "255.255.255.255"],
        ["::1", "::", "ff02::9", "ff0e::1"],
    ];
    all[family][which]
        .parse::<std::net::IpAddr>()
        .unwrap()
        .into()
}

/// Packets of the node's own processes.
fn from_node(rng: &mut Rng, family: usize) -> Vec<u8> {
    let any = 18 + rng.byte() % 18;
    let source = rng.of(&[NODE_HOST, NODE_HOST, NODE_HOST, any]);
    let (source, target) = (pair(INGRESS, source), pair(INGRESS, 18 + rng.byte() % 18));
    if rng.percent(5) {
        return packet_builder::arp(1, source[0], target[0]);
    }
    builder(rng, source[family], target[family]).frame()
}

fn group(rng: &mut Rng, family: usize) -> Address {
    let text = if family == 0 {
        rng.of(&["224.0.0.1", "255.255.255.255", "239.1.1.1", "240.0.0.1"])
    } else {
        rng.of(&["ff02::1", "ff0e::5"])
    };
    text.parse::<std::net::IpAddr>().unwrap().into()
}

fn from_gateway(
    rng: &mut Rng,
    oracle: &Oracle,
    random_state: &RandomState,
    iface: &Iface,
    family: usize,
) -> Vec<u8> {
    let own = [iface.v4, iface.v6][family];
    let published = pair(INGRESS, iface.mac[5])[family];
    match rng.below(20) {
        0 => {
            return packet_builder::arp(
                1,
                iface.v4,
                rng.of(&[iface.v4, iface.ingress_v4, pair(POOL, 1)[0]]),
            );
        }
        1 => {
            return packet_builder::solicitation(
                iface.v6,
                rng.of(&[iface.v6, iface.ingress_v6, pair(POOL, 1)[1]]),
            );
        }
        2..=8 => {
            let reply = |key: &FlowKey| {
                key.side == REVERSE && key.net == random_state.ingress && key.server == published
            };
            if let Some(mut builder) = known(rng, oracle, false, reply) {
                if rng.percent(20) {
                    builder.source = own;
                }
                return builder.frame();
            }
        }
        9..=11 => {
            let again = |key: &FlowKey| {
                key.side == FORWARD && key.net == random_state.ingress && key.client == own
            };
            if let Some(builder) = known(rng, oracle, true, again) {
                return builder.frame();
            }
        }
        12 => {
            let reply = |key: &FlowKey| {
                key.side == REVERSE && key.net == random_state.ingress && key.server == published
            };
            if let Some(builder) = errors::known(rng, oracle, About::Request, reply) {
                return builder.frame();
            }
        }
        13 => {
            let again = |key: &FlowKey| {
                key.side == FORWARD && key.net == random_state.ingress && key.client == own
            };
            if let Some(builder) = errors::known(rng, oracle, About::Answer, again) {
                return builder.frame();
            }
        }
        _ => {}
    }
    let target = match rng.below(10) {
        0 => pair(POOL, 20 + rng.byte() % 7)[family],
        1 => group(rng, family),
        2 => pair(OUTSIDE, 9)[family],
        3 => pair(NODES, 10 + rng.byte() % 4)[family],
        4 => pair(NODES, 100)[family],
        5 => pair(INGRESS, NODE_HOST - 8 + rng.byte() % 14)[family],
        _ => pair(NODES, 10)[family],
    };
    let source = if rng.percent(10) { published } else { own };
    let source = if rng.percent(4) {
        pair(POOL, rng.byte())[family]
    } else {
        source
    };
    let mut builder = builder(rng, source, target);
    if rng.percent(5) {
        builder.protocol = 17;
        builder.dport = TUNNEL_PORT;
    }
    builder.frame()
}

fn to_task(rng: &mut Rng, iface: &Iface, family: usize) -> Vec<u8> {
    let own = [iface.v4, iface.v6][family];
    let target = match rng.below(10) {
        0 => group(rng, family),
        1 => pair(POOL, rng.byte())[family],
        2 => [iface.ingress_v4, iface.ingress_v6][family],
        _ => own,
    };
    if rng.percent(5) {
        return packet_builder::arp(1, pair(POOL, 1)[0], iface.v4);
    }
    let outside = pair(OUTSIDE, rng.byte())[family];
    builder(rng, outside, target).frame()
}

fn from_uplink(
    rng: &mut Rng,
    random_state: &RandomState,
    oracle: &Oracle,
    family: usize,
) -> Vec<u8> {
    if rng.percent(40) {
        let again = |key: &FlowKey| key.side == FORWARD && key.net == random_state.ingress;
        if let Some(builder) = known(rng, oracle, true, again) {
            return builder.frame();
        }
    }
    if rng.percent(15) {
        let again = |key: &FlowKey| key.side == FORWARD && key.net == random_state.ingress;
        if let Some(mut builder) = errors::known(rng, oracle, About::Answer, again) {
            // Also from a router on the path.
            if rng.percent(30) {
                let router = pair(OUTSIDE, 77)[usize::from(!builder.source.is_v4())];
                builder.source = router;
            }
            return builder.frame();
        }
    }
    let client = if rng.percent(3) {
        rng.of(&[
            martian(rng.clone().below(4), family),
            pair(NODES, 10)[family],
        ])
    } else {
        pair(OUTSIDE, rng.byte() % 4)[family]
    };
    let target = match rng.below(12) {
        0 => pair(OUTSIDE, 99)[family],
        1 => group(rng, family),
        2..=4 => pair(NODES, 100)[family],
        _ => pair(NODES, 10)[family],
    };
    let mut builder = builder(rng, client, target);
    if rng.percent(5) {
        builder.protocol = 17;
        builder.dport = TUNNEL_PORT;
    }
    builder.frame()
}
