//! Routing without encapsulation between the nodes of one Ethernet segment.
//!
//! A node sends a network's packets that way only under a [`Lease`], which the answer to a [`PathProbe`] grants.

use crate::{Address, Mac, NetId};

/// Value of `neighbours`, an array indexed like `vteps`; all zero for a node that is not on the segment. In slot 0
/// `ifindex` is not zero while there are `subnets`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Neighbour {
    /// Until this time its probes get no answer, since a packet of its tasks has come from another Ethernet address.
    /// All times are nanoseconds of the coarse monotonic clock.
    pub refused_until_ns: u64,
    /// The node's underlay address.
    pub address: Address,
    /// The Ethernet addresses of a frame to it: its own, then this node's.
    pub ethernet: [Mac; 2],
    /// The uplink.
    pub ifindex: u32,
}

const _: () = assert!(size_of::<Neighbour>() == 40);

impl Neighbour {
    /// Has the node fall back to VXLAN: some bonds send each flow from another address, so a probe proves nothing for
    /// them. At first only briefly, since the task's address may just have moved to another node.
    #[inline(always)]
    pub const fn refuse(&mut self, now_ns: u64) {
        const SECOND: u64 = 1_000_000_000;
        if let Some(since) = now_ns.checked_sub(self.refused_until_ns) {
            let is_repeated = self.refused_until_ns != 0 && since < 60 * SECOND;
            self.refused_until_ns = now_ns + SECOND * if is_repeated { 3600 } else { 10 };
        }
    }
}

/// Key of `subnets`, a longest-prefix trie.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubnetKey {
    /// Prefix length; IPv4 is mapped.
    pub bits: u32,
    /// The prefix.
    pub address: Address,
}

const _: () = assert!(size_of::<SubnetKey>() == 20);

/// Value of `subnets`: the network of packets that arrive without a VNI.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Subnet {
    /// The network.
    pub net: NetId,
    /// Not zero if probes get no answer. Packets are still taken, until all leases have ended.
    pub is_draining: u32,
}

const _: () = assert!(size_of::<Subnet>() == 8);

/// Key of `leases`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseKey {
    /// The other node, a key of `vteps`.
    pub node: u32,
    /// The network.
    pub net: NetId,
    /// 1 for IPv6.
    pub is_v6: u32,
}

const _: () = assert!(size_of::<LeaseKey>() == 12);

/// Value of `leases`. The first packet adds it, and netd probes while it is used.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// Its end; 0 if no probe was answered.
    pub until_ns: u64,
    /// Time of the last packet.
    pub used_ns: u64,
}

const _: () = assert!(size_of::<Lease>() == 16);

impl Lease {
    /// Its duration from an answer, and so the longest loss on a path that begins to drop packets.
    pub const DURATION_NS: u64 = 1_200_000_000;
}

/// Payload of a probe: a UDP datagram of the overlay's MTU from a subnet's gateway address, which no task can send from, to
/// its last one, so that a filter which passes only a part of the subnet drops it. The answer has addresses and ports swapped.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PathProbe {
    /// Underlay address of the node that asks.
    pub from: Address,
    /// That of the node that answers.
    pub to: Address,
    /// The VNI, big-endian: both must mean the same network by the subnet.
    pub net_be: u32,
}

const _: () = assert!(size_of::<PathProbe>() == 36);

impl PathProbe {
    /// Source and destination port. Not VXLAN's, for which a filter that drops the tasks' packets may have an exception.
    pub const PORTS: (u16, u16) = (0x6e64, 0x6e65);
}
