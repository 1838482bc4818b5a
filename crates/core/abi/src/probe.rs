//! Packet tracing: the filter for a probe's packets, and the record that each program writes.
//!
//! The filter matches the client's address and port, the only part of the five-tuple that is the
//! same on every node and in both directions.

use crate::{Address, Header, NetId};

/// The single entry of `probe`: the filter for traced packets.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Probe {
    /// End of the trace, nanoseconds of the monotonic clock; 0 if tracing is off.
    pub until_ns: u64,
    /// The client's address; unspecified to match by port only.
    pub client: Address,
    /// The client's address after translation: the gateway for hairpin flows, else the same.
    pub alias: Address,
    /// The dialled address.
    pub dialled: Address,
    /// The client's port.
    pub port: u16,
    /// The dialled port.
    pub dialled_port: u16,
    /// TCP or UDP.
    pub protocol: u8,
    /// Zero.
    pub reserved: [u8; 3],
}

const _: () = assert!(size_of::<Probe>() == 64);

/// Relation of a packet to the probe.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeRole {
    /// No relation.
    Unrelated = 0,
    /// Sent by the client.
    Sent = 1,
    /// Sent to the client.
    Answer = 2,
    /// An ICMP error to the client.
    Error = 3,
}

impl Probe {
    /// Classifies a packet.
    #[inline(always)]
    #[must_use]
    pub fn role(&self, header: &Header) -> ProbeRole {
        if header.protocol == self.protocol {
            if header.source_port == self.port && self.is_client(&header.source) {
                return ProbeRole::Sent;
            }
            if header.destination_port == self.port && self.is_client(&header.destination) {
                return ProbeRole::Answer;
            }
        } else if header.is_error()
            && !self.client.is_unspecified()
            && self.is_client(&header.destination)
        {
            return ProbeRole::Error;
        }
        ProbeRole::Unrelated
    }

    /// Whether a socket connects to the probe's destination.
    #[inline(always)]
    #[must_use]
    pub fn is_dial(&self, header: &Header) -> bool {
        header.protocol == self.protocol
            && header.destination_port == self.dialled_port
            && header.destination == self.dialled
    }

    #[inline(always)]
    fn is_client(&self, address: &Address) -> bool {
        self.client.is_unspecified() || *address == self.client || *address == self.alias
    }
}

/// The program that wrote a record.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observer {
    /// The program `from_task`.
    FromTask = 0,
    /// The program `to_task`.
    ToTask = 1,
    /// The program `from_overlay`, or `from_uplink` after decapsulation.
    FromOverlay = 2,
    /// The program `from_uplink`.
    FromUplink = 3,
    /// A socket hook.
    Socket = 4,
}

/// Result of a program: the value of [`TraceRecord::decision`].
pub mod decision {
    use crate::Action;

    /// [`Action::Pass`].
    pub const PASS: u32 = Action::Pass as u32;
    /// [`Action::Peer`].
    pub const PEER: u32 = Action::Peer as u32;
    /// [`Action::Device`].
    pub const DEVICE: u32 = Action::Device as u32;
    /// [`Action::Neighbour`].
    pub const NEIGHBOUR: u32 = Action::Neighbour as u32;
    /// [`Action::Redirected`].
    pub const REDIRECTED: u32 = Action::Redirected as u32;
    /// [`Action::Routed`].
    pub const ROUTED: u32 = Action::Routed as u32;
    /// [`Action::Ask`]. No record has it.
    pub const ASKED: u32 = Action::Ask as u32;
    /// The packet was dropped or the connection refused for `reason`.
    pub const DROPPED: u32 = 16;
    /// The packet was answered with a reset or an ICMP error for `reason`.
    pub const REFUSED: u32 = 17;
}

/// Entry of the ring buffer `sightings`: a program's result for one packet.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TraceRecord {
    /// Nanoseconds of the monotonic clock.
    pub time_ns: u64,
    /// An [`Observer`] as u32.
    pub observer: u32,
    /// A [`ProbeRole`] as u32.
    pub role: u32,
    /// One of [`decision`].
    pub decision: u32,
    /// A [`crate::DropReason`] as u32, for dropped and refused packets.
    pub reason: u32,
    /// The target interface of the action.
    pub target: u32,
    /// The interface of the hook; 0 for a socket hook.
    pub ifindex: u32,
    /// Length of the outgoing frame in bytes.
    pub length: u32,
    /// Captured bytes in `frame`.
    pub captured: u32,
    /// TCP flags or ICMP type. This field and the next five describe the incoming packet.
    pub flags: u32,
    /// IP protocol.
    pub protocol: u32,
    /// Source port, in host byte order.
    pub source_port: u16,
    /// Destination port, in host byte order.
    pub destination_port: u16,
    /// Source address.
    pub source: Address,
    /// Destination address.
    pub destination: Address,
    /// Address family of the tunnel key, 4 or 6; 0 without tunnel key.
    pub key_family: u32,
    /// The packet's tunnel key; see [`TunnelKey::read`].
    pub key: [u32; TunnelKey::WORDS],
    /// Zero.
    pub reserved: u32,
    /// The first bytes of the outgoing frame.
    pub frame: [u64; Self::FRAME / 8],
}

const _: () = assert!(size_of::<TraceRecord>() == 136 + TraceRecord::FRAME);

impl TraceRecord {
    /// Maximum capture length in bytes: outer IPv6 headers, and inner headers with the options of a
    /// SYN.
    pub const FRAME: usize = 256;
}

/// Tunnel metadata of a packet: `struct bpf_tunnel_key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TunnelKey {
    /// The network.
    pub net: NetId,
    /// The second of the two addresses, the destination: this node for a received packet, the other
    /// node for a sent one.
    pub to: Address,
}

impl TunnelKey {
    /// Length of `struct bpf_tunnel_key` in words.
    pub const WORDS: usize = 11;

    /// Decodes a tunnel key of this address family; `None` for family 0.
    #[must_use]
    pub const fn read(key: &[u32; Self::WORDS], family: u32) -> Option<Self> {
        let [net, _, _, _, _, _, _, a, b, c, d] = *key;
        let to = match family {
            4 => Address::from_v4_word(a.to_be()),
            6 => Address {
                words: [a, b, c, d],
            },
            _ => return None,
        };
        Some(Self {
            net: NetId(net),
            to,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Family, Fragment, icmp, protocol};

    fn address(last: u8) -> Address {
        Address::from_v4_word(u32::from_ne_bytes([10, 0, 1, last]))
    }

    fn header(source: (u8, u16), destination: (u8, u16)) -> Header {
        Header {
            family: Family::V4,
            source: address(source.0),
            destination: address(destination.0),
            protocol: protocol::TCP,
            flags: 0,
            source_port: source.1,
            destination_port: destination.1,
            l4: 34,
            end: 54,
            fragment_id: 0,
            fragment: Fragment::Whole,
        }
    }

    fn probe() -> Probe {
        Probe {
            until_ns: 1,
            client: address(3),
            alias: address(1),
            dialled: address(2),
            port: 4000,
            dialled_port: 80,
            protocol: protocol::TCP,
            reserved: [0; 3],
        }
    }

    #[test]
    fn a_probe_is_matched_by_client_address_and_port() {
        let probe = probe();
        for far in [(2, 80), (12, 8080)] {
            assert_eq!(probe.role(&header((3, 4000), far)), ProbeRole::Sent);
            assert_eq!(probe.role(&header(far, (3, 4000))), ProbeRole::Answer);
            assert_eq!(probe.role(&header((1, 4000), far)), ProbeRole::Sent);
            assert_eq!(probe.role(&header((3, 4001), far)), ProbeRole::Unrelated);
            assert_eq!(probe.role(&header((4, 4000), far)), ProbeRole::Unrelated);
        }
        let mut datagram = header((3, 4000), (2, 80));
        datagram.protocol = protocol::UDP;
        assert_eq!(probe.role(&datagram), ProbeRole::Unrelated);
    }

    #[test]
    fn only_icmp_errors_to_the_client_match() {
        let mut error = header((9, 0), (3, 0));
        error.protocol = protocol::ICMP;
        error.flags = icmp::UNREACHABLE;
        assert_eq!(probe().role(&error), ProbeRole::Error);
        error.flags = icmp::ECHO_REPLY;
        assert_eq!(probe().role(&error), ProbeRole::Unrelated);
    }

    #[test]
    fn a_client_without_an_address_is_matched_by_port() {
        let probe = Probe {
            client: Address::UNSPECIFIED,
            ..probe()
        };
        assert_eq!(probe.role(&header((9, 4000), (2, 80))), ProbeRole::Sent);
        assert_eq!(
            probe.role(&header((9, 4001), (2, 80))),
            ProbeRole::Unrelated
        );
    }
}
