//! The flow table: keys, values and state transitions. [`Flow`] lists the kinds of entries.

use crate::{Address, Mac, NetId, protocol, tcp};

/// Key of `flows` and `embryos`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FlowKey {
    /// The network shared by client and server.
    pub net: NetId,
    /// The client address, as the server sees it.
    pub client: Address,
    /// The backend in a reverse entry, the frontend in a forward one.
    pub server: Address,
    /// The client's port.
    pub client_port: u16,
    /// The server's port.
    pub server_port: u16,
    /// IP protocol number.
    pub protocol: u8,
    /// A [`Side`] as u8.
    pub side: u8,
    /// Zero.
    pub reserved: u16,
}

const _: () = assert!(size_of::<FlowKey>() == 44);

/// The two entries of a flow.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// {client, backend}: rewrites replies, owns state and counters.
    Reverse = 0,
    /// {client, frontend}: rewrites the client's packets.
    Forward = 1,
}

/// Value of `flows`, for established and half-closed flows, and of `embryos`, for half-open and closed
/// ones.
///
/// A translated flow has two entries: the *reverse* one translates replies, the *forward* one the
/// client's packets. Flows that need only one of them have a single entry. One entry owns the flow's
/// state: `last_ns`, `seen` and the counters of replies.
///
/// | entry | location | key: client, server | `peer` | `client` | `delivery` | `via` | state |
/// |---|---|---|---|---|---|---|---|
/// | reverse | ingress node | translated, backend | frontend | original | `ENDPOINT` to a task by its network, `TASK` by its gateway, `NODE` to a process of the node, `UPLINK` outside | 0 | owner |
/// | forward | with every reverse entry that is not single | original, frontend | backend | translated | `TASK` or `TUNNEL` | 0 | none: invalid without its reverse entry |
/// | forward, [`Seen::SINGLE`] | ingress node, for a backend on another node | original, frontend | frontend | original | `MESH` to the backend's node | uplink of the client, 0 for a task here | owner |
/// | reverse, [`Seen::VIA_MESH`] | backend's node; `SINGLE` unless the client's port is translated | translated, backend | frontend | original | `MESH` to the ingress node, or `DIRECT` | ingress node | owner |
/// | either, [`Seen::PLACEHOLDER`] | `embryos`, while the flow is in `flows` | – | – | – | – | – | none: reused when the flow closes |
///
/// Entries are in `embryos` until the server replies, or for datagrams until they are a [`Seen::STREAM`]; then in `flows` until both
/// sides have closed, then in `embryos` again. They are removed if a packet finds them expired ([`Seen::timeout_ns`]), if
/// a new connection needs their key, and by netd, if they are expired or their backend is removed.
/// `embryos` evicts its oldest entries.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    /// Time of the last packet in nanoseconds of the coarse monotonic clock; on a busy flow up to
    /// [`Flow::CONFIRMED_TICKS`] behind. Only maintained in the entry that owns the state.
    pub last_ns: u64,
    /// Time of the last validation in jiffies, 0 if never validated; the bits from
    /// [`FlowKey::TAG_SHIFT`] up hold the tag of the key. Entries created by 616c3d2 have no tag
    /// until they are validated.
    pub confirmed: u64,
    /// Packets and bytes from the client. The first packet counts in the entry that owns the state,
    /// the others in the entry that their lookup finds. Updates are not atomic: concurrent CPUs may
    /// lose a count.
    pub forward: TransferCount,
    /// Packets and bytes to the client.
    pub reply: TransferCount,
    /// New address for packets of this entry's direction: in a forward entry the backend
    /// (destination), in a reverse entry the frontend (source).
    pub peer: Address,
    /// The client address in the other entry. Differs from the key's only for hairpin flows, where
    /// the network's gateway replaces the task's address.
    pub client: Address,
    /// Port for `peer`.
    pub peer_port: u16,
    /// Port for `client`. Differs from the key's only if the source port was translated to avoid a
    /// collision at the backend (see [`crate::other_port`]).
    pub client_port: u16,
    /// The backend; 0 for a direct connection to a backend that is only translated to avoid a
    /// collision.
    pub backend: u32,
    /// The service; 0 if unknown on this node.
    pub service: u32,
    /// Bits of [`Seen`].
    pub seen: u32,
    /// Delivery of packets of this entry's direction.
    pub delivery: Delivery,
    /// The ingress node of a flow from the mesh, a key of `vteps`; 0 if this node is the ingress
    /// node. In a single forward entry: the client's uplink, 0 for a task on this node.
    pub via: u32,
}

const _: () = assert!(size_of::<Flow>() == 112);

impl Flow {
    /// Validity of an established entry after its last validation: the fast path uses it without
    /// checking the state for 32 jiffies, which is 32 to 320 ms.
    pub const CONFIRMED_TICKS: u64 = 32;

    /// Whether the entry of a key with this tag is still valid at the tick `now`.
    #[inline(always)]
    #[must_use]
    pub const fn is_confirmed(&self, tag: u64, now: u64) -> bool {
        // With another tag the difference is far too large.
        now.wrapping_sub(self.confirmed ^ tag) < Self::CONFIRMED_TICKS
    }

    /// The task or the port to whose share the flow belongs: the client of a VIP, or else the published port. Only for the entry
    /// that owns the state.
    #[inline(always)]
    #[must_use]
    pub const fn holder(&self) -> u32 {
        if self.delivery.kind == delivery::ENDPOINT {
            self.client.words[3]
        } else {
            self.peer_port as u32
        }
    }

    /// Whether `confirmed` has this tag. True for entries without a tag.
    #[inline(always)]
    #[must_use]
    pub const fn has_tag(confirmed: u64, tag: u64) -> bool {
        let there = confirmed >> FlowKey::TAG_SHIFT << FlowKey::TAG_SHIFT;
        there == tag || there == 0
    }
}

impl FlowKey {
    /// Position of the tag. The bits below hold the jiffies.
    pub const TAG_SHIFT: u32 = 40;

    /// 24-bit hash of the key, never 0, to detect reused map memory.
    ///
    /// The kernel reuses a removed entry's memory at once, while another CPU may still read it
    /// (`alloc_htab_elem` of kernel/bpf/hashtab.c). Two keys share a tag with probability 2^-23.
    #[inline(always)]
    #[must_use]
    pub const fn tag(&self) -> u64 {
        let ends = (self.client.words[3] as u64) << 32 | self.server.words[3] as u64;
        let ports = (self.client_port as u64) << 16 | self.server_port as u64;
        let kind = (self.net.0 as u64) << 2 | (self.side as u64) << 1 | self.protocol as u64 & 1;
        let mixed = (ends ^ kind << 37).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ ports << 29;
        let mixed = mixed.wrapping_mul(0xd6e8_feb8_6659_fd93);
        (mixed >> Self::TAG_SHIFT | 1) << Self::TAG_SHIFT
    }
}

/// Packet and byte counters of one direction.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferCount {
    /// Packets; a GSO packet of up to 64 kB counts as one.
    pub packets: u64,
    /// Bytes of whole frames.
    pub bytes: u64,
}

/// Delivery of a flow's packets.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// An interface for [`delivery::TASK`], [`delivery::UPLINK`] and [`delivery::DIRECT`], a key of
    /// `vteps` for [`delivery::TUNNEL`] and [`delivery::MESH`].
    pub target: u32,
    /// For [`delivery::TASK`] the Ethernet address of the task side; for [`delivery::MESH`] the
    /// `previous` field of the mesh header, see [`Delivery::set_previous`].
    pub mac: Mac,
    /// One of [`delivery`].
    pub kind: u16,
}

const _: () = assert!(size_of::<Delivery>() == 12);

impl Delivery {
    /// The `previous` field of the mesh header: [`crate::MeshHeader::previous`].
    #[inline(always)]
    #[must_use]
    pub const fn previous(&self) -> u32 {
        let [a, b, c, d, _, _] = self.mac;
        u32::from_ne_bytes([a, b, c, d])
    }

    /// Sets the `previous` field of the mesh header.
    #[inline(always)]
    pub const fn set_previous(&mut self, previous: u32) {
        let [a, b, c, d] = previous.to_ne_bytes();
        self.mac = [a, b, c, d, 0, 0];
    }
}

/// Kinds of [`Delivery`].
pub mod delivery {
    /// Look up the destination among the endpoints of the network.
    pub const ENDPOINT: u16 = 0;
    /// To a task on this node.
    pub const TASK: u16 = 1;
    /// To another node, in the flow's own network.
    pub const TUNNEL: u16 = 2;
    /// To another node, through the mesh.
    pub const MESH: u16 = 3;
    /// Out of the client's uplink.
    pub const UPLINK: u16 = 4;
    /// Direct server return: from the backend's node to the client by this node's routes, not
    /// through the ingress node.
    pub const DIRECT: u16 = 5;
    /// To a process of this node, through the node's own attachment.
    pub const NODE: u16 = 6;
}

/// Direction of a packet within its flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server.
    Forward,
    /// From the server to the client.
    Reply,
}

/// Events seen on a flow. The bits are only ever set, so CPUs may process packets of both
/// directions concurrently and in any order.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen(pub u32);

/// State of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlowState {
    /// No reply yet.
    HalfOpen,
    /// Both sides have spoken.
    Established,
    /// One side has sent FIN.
    Closing,
    /// Both sides have sent FIN, or one has sent RST.
    Closed,
}

const SECOND_NS: u64 = 1_000_000_000;

impl Seen {
    /// The server has answered.
    pub const REPLIED: u32 = 1 << 0;
    /// The client has sent FIN.
    pub const FORWARD_FIN: u32 = 1 << 1;
    /// The server has sent FIN.
    pub const REPLY_FIN: u32 = 1 << 2;
    /// Either side has sent RST.
    pub const RESET: u32 = 1 << 3;
    /// The end of the flow is counted in `loads`.
    pub const COUNTED: u32 = 1 << 4;
    /// Replies bypass this ingress node (direct server return): it sees the client's packets only.
    pub const ONE_WAY: u32 = 1 << 5;
    /// The flow has a single entry.
    pub const SINGLE: u32 = 1 << 6;
    /// Not a flow but a placeholder in `embryos` for a flow in `flows`, which reuses it when it
    /// closes.
    pub const PLACEHOLDER: u32 = 1 << 7;
    /// The flow came through the mesh: its ingress node has chosen the backend and counts the flow.
    pub const VIA_MESH: u32 = 1 << 8;
    /// A flow other than TCP gets one of these bits for each packet after the first, from the lowest on.
    pub const DATAGRAMS: u32 = 0x7f << 9;
    /// The last of them: the flow is a stream, and no single exchange such as a query and its answer.
    pub const STREAM: u32 = 1 << 15;

    /// The bits of [`Self::DATAGRAMS`] after one more packet.
    #[inline(always)]
    #[must_use]
    pub const fn next_datagram(self) -> u32 {
        (self.0 << 1 | 1 << Self::DATAGRAMS.trailing_zeros()) & Self::DATAGRAMS
    }

    /// Whether this is a flow of datagrams that counts as opened in `loads`, in either map: it is answered, or a stream.
    #[inline(always)]
    #[must_use]
    pub const fn is_exchange(self) -> bool {
        self.0 & Self::DATAGRAMS != 0 && self.0 & (Self::REPLIED | Self::STREAM) != 0
    }

    /// Minimum age of an unanswered SYN, in nanoseconds, before its retransmission may go to
    /// another backend. TCP retransmits after a second (RFC 6298 §2.1); earlier copies are
    /// duplicates of the network.
    pub const SYN_TIMEOUT_NS: u64 = 500_000_000;

    /// Whether the packet retransmits a SYN that the backend has not answered, so that another
    /// backend may be chosen.
    #[inline(always)]
    #[must_use]
    pub const fn is_unanswered_syn(
        self,
        protocol: u8,
        tcp_flags: u8,
        last_ns: u64,
        now_ns: u64,
    ) -> bool {
        protocol == protocol::TCP
            && tcp::is_initial(tcp_flags)
            && matches!(self.state(), FlowState::HalfOpen)
            && now_ns.saturating_sub(last_ns) >= Self::SYN_TIMEOUT_NS
    }

    /// The bits that a packet sets.
    #[inline(always)]
    #[must_use]
    pub const fn of_packet(protocol: u8, direction: Direction, tcp_flags: u8) -> u32 {
        let mut bits = match direction {
            Direction::Forward => 0,
            Direction::Reply => Self::REPLIED,
        };
        if protocol == protocol::TCP {
            if tcp_flags & tcp::FIN != 0 {
                bits |= match direction {
                    Direction::Forward => Self::FORWARD_FIN,
                    Direction::Reply => Self::REPLY_FIN,
                };
            }
            if tcp_flags & tcp::RST != 0 {
                bits |= Self::RESET;
            }
        }
        bits
    }

    /// The bits that a client's packet sets if replies bypass this node: an ACK implies a reply.
    #[inline(always)]
    #[must_use]
    pub const fn of_one_way(protocol: u8, tcp_flags: u8) -> u32 {
        let is_answer = tcp_flags & (tcp::SYN | tcp::ACK) == tcp::ACK;
        if protocol == protocol::TCP && is_answer {
            Self::REPLIED
        } else {
            0
        }
    }

    /// The state given by these bits.
    #[inline(always)]
    #[must_use]
    pub const fn state(self) -> FlowState {
        let fins = self.0 & (Self::FORWARD_FIN | Self::REPLY_FIN);
        if self.0 & Self::RESET != 0 || fins == (Self::FORWARD_FIN | Self::REPLY_FIN) {
            FlowState::Closed
        } else if fins != 0 {
            FlowState::Closing
        } else if self.0 & Self::REPLIED != 0 {
            FlowState::Established
        } else {
            FlowState::HalfOpen
        }
    }

    /// Idle timeout in nanoseconds.
    ///
    /// An established TCP connection outlives the default keepalive interval of two hours (RFC 5382
    /// REQ-5 requires 2 h 4 min). So does a half-closed one, whose server may still be sending. A
    /// closed one stays for late segments.
    #[inline(always)]
    #[must_use]
    pub const fn timeout_ns(self, protocol: u8) -> u64 {
        let is_answered = self.0 & Self::REPLIED != 0;
        let seconds = match (protocol == protocol::TCP, self.state()) {
            (true, FlowState::Established) => 7_440,
            (true, FlowState::Closing) if is_answered => 7_440,
            (true, FlowState::Closing) => 120,
            (_, FlowState::Closed) => 10,
            (false, FlowState::Established) => 60,
            (_, FlowState::HalfOpen | FlowState::Closing) => 30,
        };
        seconds * SECOND_NS
    }

    /// Whether these are the bits of a flow, not of a placeholder.
    #[inline(always)]
    #[must_use]
    pub const fn is_flow(self) -> bool {
        self.0 & Self::PLACEHOLDER == 0
    }

    /// Whether a flow with its last packet at `last_ns` has expired by `now_ns`. Always true for
    /// placeholders.
    #[inline(always)]
    #[must_use]
    pub const fn is_expired(self, protocol: u8, last_ns: u64, now_ns: u64) -> bool {
        !self.is_flow() || now_ns.saturating_sub(last_ns) > self.timeout_ns(protocol)
    }

    /// Whether the packet opens a new connection in place of this one: a SYN after a FIN or RST.
    #[inline(always)]
    #[must_use]
    pub const fn is_reopened_by(self, protocol: u8, tcp_flags: u8) -> bool {
        protocol == protocol::TCP
            && tcp::is_initial(tcp_flags)
            && matches!(self.state(), FlowState::Closing | FlowState::Closed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn packets() -> impl Strategy<Value = std::vec::Vec<(bool, u8)>> {
        proptest::collection::vec((any::<bool>(), any::<u8>()), 0..12)
    }

    extern crate std;

    fn after(packets: &[(bool, u8)]) -> Seen {
        packets
            .iter()
            .fold(Seen::default(), |seen, (reply, flags)| {
                let direction = if *reply {
                    Direction::Reply
                } else {
                    Direction::Forward
                };
                Seen(seen.0 | Seen::of_packet(protocol::TCP, direction, *flags))
            })
    }

    proptest! {
        #[test]
        fn states_never_go_back(packets in packets()) {
            let mut last = FlowState::HalfOpen;
            for end in 0..=packets.len() {
                let state = after(&packets[..end]).state();
                prop_assert!(state >= last, "{last:?} then {state:?}");
                last = state;
            }
        }

        #[test]
        fn order_does_not_matter(packets in packets()) {
            let mut reversed = packets.clone();
            reversed.reverse();
            prop_assert_eq!(after(&packets), after(&reversed));
        }

        #[test]
        fn a_flow_lives_exactly_its_timeout(bits in 0u32..64, proto in any::<u8>(), last in 0u64..1 << 60) {
            let seen = Seen(bits);
            let end = last + seen.timeout_ns(proto);
            prop_assert!(!seen.is_expired(proto, last, end));
            prop_assert!(seen.is_expired(proto, last, end + 1));
            prop_assert!(!seen.is_expired(proto, last, last.saturating_sub(1)), "clocks of CPUs differ");
        }
    }

    #[test]
    fn one_fin_closes_one_side_only() {
        let seen = after(&[
            (false, tcp::SYN),
            (true, tcp::SYN | tcp::ACK),
            (false, tcp::FIN | tcp::ACK),
        ]);
        assert_eq!(seen.state(), FlowState::Closing);
        assert!(seen.is_reopened_by(protocol::TCP, tcp::SYN));
        assert!(!seen.is_reopened_by(protocol::TCP, tcp::SYN | tcp::ACK));
        assert!(!seen.is_reopened_by(protocol::UDP, tcp::SYN));
    }

    #[test]
    fn a_half_closed_connection_may_rest_as_long_as_an_open_one() {
        let answered = [(false, tcp::SYN), (true, tcp::SYN | tcp::ACK)];
        let open = after(&answered).timeout_ns(protocol::TCP);
        assert!(open >= 7_440 * SECOND_NS, "RFC 5382 REQ-5");
        for side in [false, true] {
            let half = after(&[&answered[..], &[(side, tcp::FIN | tcp::ACK)]].concat());
            assert_eq!(half.timeout_ns(protocol::TCP), open);
        }
        let unanswered = after(&[(false, tcp::SYN), (false, tcp::FIN)]);
        assert!(unanswered.timeout_ns(protocol::TCP) < open);
    }

    #[test]
    fn an_entry_is_valid_only_for_its_own_key() {
        let key = FlowKey {
            net: NetId(4097),
            client: Address::from_v4_word(u32::from_ne_bytes([10, 0, 1, 5])),
            server: Address::from_v4_word(u32::from_ne_bytes([10, 0, 1, 9])),
            client_port: 40_000,
            server_port: 80,
            protocol: protocol::TCP,
            ..FlowKey::default()
        };
        let now = 5_000_000_000;
        let at = |confirmed| Flow {
            confirmed,
            ..Flow::default()
        };
        let entry = at(key.tag() | (now - 3));
        assert!(entry.is_confirmed(key.tag(), now));
        assert!(!entry.is_confirmed(key.tag(), now + Flow::CONFIRMED_TICKS));
        assert!(!at(key.tag()).is_confirmed(key.tag(), now), "not yet");
        assert!(Flow::has_tag(entry.confirmed, key.tag()));
        let others = [
            FlowKey {
                net: NetId(4098),
                ..key
            },
            FlowKey { side: 1, ..key },
            FlowKey {
                client_port: 40_001,
                ..key
            },
            FlowKey {
                server_port: 81,
                ..key
            },
            FlowKey {
                server: key.client,
                client: key.server,
                ..key
            },
        ];
        for other in others {
            assert!(!entry.is_confirmed(other.tag(), now), "{other:?}");
            assert!(!Flow::has_tag(entry.confirmed, other.tag()), "{other:?}");
        }
        // Without a tag, as 616c3d2 writes it: validated first, then used.
        assert!(!at(now).is_confirmed(key.tag(), now));
        assert!(Flow::has_tag(now, key.tag()));
    }

    #[test]
    fn only_a_late_retransmission_of_an_unanswered_syn_counts() {
        let (begin, later) = (1_000_000_000, 1_000_000_000 + Seen::SYN_TIMEOUT_NS);
        let is_unanswered_syn =
            |seen: Seen, flags, now| seen.is_unanswered_syn(protocol::TCP, flags, begin, now);
        let waiting = after(&[(false, tcp::SYN)]);
        assert!(is_unanswered_syn(waiting, tcp::SYN, later));
        assert!(
            !is_unanswered_syn(waiting, tcp::SYN, later - 1),
            "a duplicate"
        );
        assert!(!is_unanswered_syn(waiting, tcp::ACK, later));
        assert!(!waiting.is_unanswered_syn(protocol::UDP, tcp::SYN, begin, later));
        let answered = after(&[(false, tcp::SYN), (true, tcp::SYN | tcp::ACK)]);
        assert!(!is_unanswered_syn(answered, tcp::SYN, later));
        assert!(
            !is_unanswered_syn(waiting, tcp::SYN, 0),
            "clocks of CPUs differ"
        );
    }

    #[test]
    fn the_eighth_datagram_makes_a_stream() {
        let next = |seen: &Seen| Some(Seen(seen.0 | seen.next_datagram()));
        let mut states = core::iter::successors(Some(Seen(Seen::VIA_MESH)), next);
        assert_eq!(states.position(|it| it.0 & Seen::STREAM != 0), Some(7));
    }

    #[test]
    fn udp_has_no_flags() {
        let bits = Seen::of_packet(protocol::UDP, Direction::Reply, tcp::FIN | tcp::RST);
        assert_eq!(Seen(bits).state(), FlowState::Established);
    }
}
