//! The size of the path to each node, and the probes that measure it (RFC 8899).

use crate::{Address, NetId};

/// Value of `paths`, an array indexed like `vteps`. All sizes are bytes of IP packets, and 0 while they are unknown.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Path {
    /// The node's underlay address.
    pub address: Address,
    /// The largest outer packet; in slot 0 the MTU of this node's underlay.
    pub mtu: u16,
    /// The largest inner packet of a plain network.
    pub plain: u16,
    /// The largest inner packet of an encrypted network.
    pub encrypted: u16,
    /// The MTU of the other node's underlay. The programs write this field and the next three.
    pub far_mtu: u16,
    /// The largest probe that was answered since netd has cleared this field.
    pub answered: u16,
    /// The last [`SizeProbe::round`] that was answered.
    pub round: u16,
    /// Not zero if a large packet has taken the path since netd has cleared this field.
    pub is_used: u32,
}

const _: () = assert!(size_of::<Path>() == 32);

impl Path {
    /// Inner packets up to this size fit into every path, also with encryption.
    pub const SMALL: u32 = 400;
    /// Every link of IPv6 has to carry this size, so its senders go no lower (RFC 8200 §5).
    pub const LEAST_V6: u16 = 1280;
}

/// A probe or its answer: a VXLAN frame of [`Self::NET`] with these fields in its Ethernet addresses. A probe is padded to
/// its size, and an answer is not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SizeProbe {
    /// The size of the probe's outer packet.
    pub size: u16,
    /// Not zero in the small probe that ends a burst. Its answer shows that all larger probes have had their chance.
    pub round: u16,
    /// In an answer the MTU of the answering node's underlay, which is not zero; zero in a probe.
    pub mtu: u16,
}

impl SizeProbe {
    /// No network has this VNI.
    pub const NET: NetId = NetId(0);
    /// Length of the frame without padding.
    pub const LENGTH: u32 = 42;
    const MARK: [u8; 2] = [0x02, b'p'];

    /// The Ethernet addresses of the frame.
    #[inline(always)]
    #[must_use]
    pub const fn to_addresses(self) -> [u8; 12] {
        let ([a, b], [c, d]) = (Self::MARK, self.size.to_be_bytes());
        let ([e, f], [g, h]) = (self.round.to_be_bytes(), self.mtu.to_be_bytes());
        [a, b, c, d, e, f, a, b, g, h, 0, 0]
    }

    /// Reads the Ethernet addresses of a frame; `None` if it is no probe.
    #[inline(always)]
    #[must_use]
    pub const fn from_addresses(bytes: &[u8; 12]) -> Option<Self> {
        let [a, b, c, d, e, f, _, _, g, h, _, _] = *bytes;
        if a != Self::MARK[0] || b != Self::MARK[1] {
            return None;
        }
        Some(Self {
            size: u16::from_be_bytes([c, d]),
            round: u16::from_be_bytes([e, f]),
            mtu: u16::from_be_bytes([g, h]),
        })
    }
}

/// The addresses of the fragmenter: a block of reserved IPv4 addresses with a route to a narrow veth pair.
///
/// The kernel does not fragment VXLAN over IPv6. Such a packet is therefore sent over IPv4, to the address in this block that
/// stands for its node, and the program at the pair turns each IPv4 fragment into an IPv6 fragment.
pub mod fragmenter {
    /// The bits of a destination with the node's number.
    pub const NODE: u32 = crate::MOST_NODES - 1;
    /// The bit of a destination for the node's address inside the encrypted underlay.
    pub const ENCRYPTED: u32 = 0x4000;
    /// The prefix length of the destinations.
    pub const PREFIX: u8 = 17;
    /// The offset of the source address in the block.
    pub const SOURCE: u32 = 0x8001;
    /// The offset of the next hop.
    pub const NEXT_HOP: u32 = 0x8002;
    /// The pair's MTU: the headers of IPv6 and its fragments are 28 bytes longer than that of IPv4.
    pub const MTU: u32 = super::Path::LEAST_V6 as u32 - 28;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MeshHeader;

    #[test]
    fn a_probe_survives_the_round_trip_and_is_no_frame_of_the_mesh() {
        let answer = SizeProbe {
            size: 1400,
            round: 7,
            mtu: 9000,
        };
        let addresses = answer.to_addresses();
        assert_eq!(SizeProbe::from_addresses(&addresses), Some(answer));
        assert_eq!(MeshHeader::from_addresses(&addresses), None);
        assert_eq!(SizeProbe::from_addresses(&[0; 12]), None);
    }
}
