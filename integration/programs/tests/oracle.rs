//! The oracle: computes the correct result of each program from the design and the RFCs. It shares
//! the types of map entries with the programs, but not the code for parsing, backend selection,
//! translation and answers.

mod answers;
mod direct_connections;
mod encapsulation;
mod errors;
pub(crate) mod flows;
mod from_overlay;
mod from_task;
mod load_based;
mod mesh;
mod node;
mod pick;
mod previous_table;
pub(crate) mod read;
mod size;
mod translate;
mod vip;

use std::collections::BTreeMap;

use abi::{Address, AffinityKey, DropReason, Endpoint, EndpointKey, Mac, NetId, ROUTER_MAC, iface};
use integration::testrun::{Contents, Packet, Program};

pub(crate) use errors::Quote;
use flows::Flows;
use read::{Piece, Reading, UDP, Unreadable};

/// Requirement for a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sum {
    /// Updated incrementally: correct if it was correct before, otherwise with the same error.
    Kept,
    Right,
}

/// A packet that is forwarded.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    /// The frame; the checksums listed below count as zero.
    pub(crate) frame: Vec<u8>,
    /// The requirement for the IPv4 header checksum, if it may differ from `frame`.
    pub(crate) ip: Option<Sum>,
    /// The requirement for the transport checksum, if it may differ from `frame`.
    pub(crate) upper: Option<Sum>,
    /// The drop reason, if this packet is the answer to a rejected one.
    pub(crate) rejected_for: Option<DropReason>,
    /// The packet quoted by an ICMP error, whose checksums must be updated incrementally.
    pub(crate) quote: Option<Quote>,
    /// Whether two octets follow that keep the answer intact if hardware completes the checksum of
    /// the original packet.
    pub(crate) padded: bool,
    /// For a packet to another node, the network and the node's number.
    pub(crate) carried: Option<(NetId, u32)>,
}

/// Result for a packet that is not dropped.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    Pass,
    Sent(Sent),
}

pub(crate) type Verdict = Result<Action, DropReason>;

/// Key of a fragmented packet: network, identification, source, destination, protocol.
type Pieces = (NetId, u32, Address, Address, u8);

/// The oracle with its state.
#[derive(Clone, Debug)]
pub(crate) struct Oracle {
    pub(crate) contents: Contents,
    pub(crate) flows: Flows,
    /// Whether the kernel decapsulates packets of another family than the underlay's.
    pub(crate) changes_family: bool,
    ports: BTreeMap<Pieces, (u16, u16)>,
    /// Session affinities.
    pub(crate) clients: BTreeMap<AffinityKey, u32>,
    /// Backends assigned to destinations.
    pub(crate) destinations: BTreeMap<AffinityKey, [u32; 8]>,
}

/// Whether a frame has the uplink's Ethernet address; others belong to devices on top of it.
pub(crate) fn is_for_uplink(packet: &Packet) -> bool {
    packet.frame.starts_with(&ROUTER_MAC)
}

impl Oracle {
    pub(crate) fn new(contents: Contents) -> Self {
        let backends = contents.backends.iter();
        let flows = Flows {
            loads: contents.loads.clone(),
            staying: backends
                .filter(|(_, backend)| backend.state == 1)
                .map(|(id, _)| *id)
                .collect(),
            ..Flows::default()
        };
        Self {
            changes_family: true,
            contents,
            flows,
            ports: BTreeMap::new(),
            clients: BTreeMap::new(),
            destinations: BTreeMap::new(),
        }
    }

    /// Computes the correct result for a packet.
    pub(crate) fn expected(&mut self, program: Program, packet: &Packet) -> Verdict {
        let reading = Reading::of(&packet.frame);
        match program {
            Program::FromTask => self.task_sends(packet, reading),
            Program::ToTask => self.task_gets(packet, reading),
            Program::FromOverlay => self.node_sends(packet, reading),
            Program::FromUplink => self.outside_sends(packet, reading),
        }
    }

    fn task_gets(&self, packet: &Packet, reading: Result<Reading, Unreadable>) -> Verdict {
        let reading = match reading {
            Ok(reading) => reading,
            Err(Unreadable::Broken(reason)) => return Err(reason),
            Err(_) => return Err(DropReason::NeighbourNoise),
        };
        let Some(iface) = self.contents.ifaces.get(&packet.ifindex) else {
            return Err(DropReason::UnknownInterface);
        };
        if is_group(&reading.destination) {
            Err(DropReason::Multicast)
        } else if ![iface.v4, iface.v6].contains(&reading.destination) {
            Err(DropReason::NoEndpoint)
        } else if packet.mark == 0x6e65_7464 {
            Err(DropReason::Unsolicited)
        } else {
            Ok(Action::Pass)
        }
    }

    fn outside_sends(&mut self, packet: &Packet, reading: Result<Reading, Unreadable>) -> Verdict {
        let settings = self.contents.settings;
        let (Ok(reading), true) = (reading, is_for_uplink(packet)) else {
            return Ok(Action::Pass);
        };
        let is_tunnel = reading.protocol == UDP && reading.dport == settings.data_path_port;
        if settings.ingress_net == NetId(0) || is_tunnel {
            return Ok(Action::Pass);
        }
        self.enter(packet, reading, None)
    }

    fn ready(&self) -> Result<(), DropReason> {
        if self.contents.settings.vxlan_ifindex == 0 {
            return Err(DropReason::NotReady);
        }
        Ok(())
    }

    fn endpoint(&self, net: NetId, address: Address) -> Option<Endpoint> {
        let key = EndpointKey { net, address };
        self.contents.endpoints.get(&key).copied()
    }

    /// The underlay address of a node.
    fn node(&self, number: u32) -> Option<Address> {
        let vtep = self.contents.vteps.get(&number)?;
        (vtep.address != Address::default()).then_some(vtep.address)
    }

    /// Stores the ports of a first fragment, and looks them up for later ones.
    fn pieces(&mut self, net: NetId, reading: &mut Reading) -> Result<(), DropReason> {
        self.keep_ports(net, reading);
        self.find_ports(net, reading)
    }

    fn keep_ports(&mut self, net: NetId, reading: &Reading) {
        if reading.piece == Piece::First {
            let ports = (reading.sport, reading.dport);
            self.ports.insert(pieces(net, reading), ports);
        }
    }

    fn find_ports(&self, net: NetId, reading: &mut Reading) -> Result<(), DropReason> {
        if reading.piece == Piece::Later {
            let ports = self.ports.get(&pieces(net, reading));
            let (sport, dport) = *ports.ok_or(DropReason::OrphanFragment)?;
            (reading.sport, reading.dport) = (sport, dport);
        }
        Ok(())
    }

    /// Delivers the packet to `endpoint`.
    fn deliver(&self, packet: &Packet, sent: Sent, endpoint: &Endpoint) -> Verdict {
        if endpoint.kind != 1 {
            return Err(DropReason::NoEndpoint);
        }
        if endpoint.vtep != 0 {
            return self.tunnel(packet, sent, endpoint.vtep);
        }
        Ok(Action::Sent(to_mac(sent, endpoint.mac)))
    }

    /// Sends the packet to another node, if that is known.
    fn tunnel(&self, packet: &Packet, sent: Sent, node: u32) -> Verdict {
        self.ready()?;
        if self.node(node).is_none() || self.node(0).is_none() {
            return Err(DropReason::NoVtep);
        }
        self.check_fragments(packet, &sent, node)?;
        let iface = self.contents.ifaces.get(&packet.ifindex);
        let net = iface
            .filter(|iface| !is_gateway(iface))
            .map_or(self.contents.settings.ingress_net, |iface| iface.net);
        Ok(Action::Sent(Sent {
            carried: Some((net, node)),
            ..sent
        }))
    }
}

fn pieces(net: NetId, reading: &Reading) -> Pieces {
    (
        net,
        reading.id,
        reading.source,
        reading.destination,
        reading.protocol,
    )
}

/// Sets the destination Ethernet address to a task's.
fn to_mac(mut sent: Sent, mac: Mac) -> Sent {
    sent.frame[..6].copy_from_slice(&mac);
    sent.frame[6..12].copy_from_slice(&ROUTER_MAC);
    sent
}

impl Sent {
    /// The packet as it is.
    fn unchanged(packet: &Packet) -> Self {
        Self::exactly(packet.frame.clone())
    }

    fn exactly(frame: Vec<u8>) -> Self {
        Self {
            frame,
            ip: None,
            upper: None,
            rejected_for: None,
            quote: None,
            padded: false,
            carried: None,
        }
    }
}

/// Multicast, or the reserved and broadcast addresses above it.
fn is_group(address: &Address) -> bool {
    let octets = address.octets();
    if address.is_v4() {
        octets[12] >= 224 && !(248..252).contains(&octets[12])
    } else {
        octets[0] == 0xff
    }
}

const fn is_gateway(iface: &abi::Iface) -> bool {
    iface.flags & iface::GATEWAY != 0
}

const fn backs(iface: &abi::Iface) -> bool {
    iface.flags & iface::BACKEND != 0
}
