//! Wire format of the routing mesh between ingress nodes and backends' nodes: VXLAN with the ingress
//! VNI and the unchanged client packet. The inner Ethernet addresses are unused there, and carry the
//! metadata.
//!
//! ```text
//! offset  0    1        2           6    7          8              12
//!        +----+--------+-----------+----+----------+--------------+
//!        | 02 | version| backend   | 06 | direction| previous     |
//!        +----+--------+-----------+----+----------+--------------+
//!         destination address       source address
//! ```
//! Numbers are big-endian. Both are locally administered unicast addresses, so that any VXLAN device
//! accepts the frame.

/// First bytes of the payload of an echo request that probes direct server return: the receiving
/// node replies with the requesting node's address as the source.
pub const DIRECT_RETURN_PROBE: [u8; 8] = *b"netd-dsr";

/// Metadata of a mesh frame, encoded in its inner Ethernet addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeshHeader {
    /// The backend chosen by the ingress node.
    pub backend: u32,
    /// In `Forward` and `ForwardDirect` frames: the backend from the previous Maglev table, for
    /// flows that are unknown at the current one; 0 for none. In `Relayed` frames and their
    /// replies: the ingress node, as numbered by the relaying node; else 0.
    pub previous: u32,
    /// Direction of the packet.
    pub direction: MeshDirection,
}

/// Direction of a mesh frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MeshDirection {
    /// From the ingress node to the backend's node, addressed to the frontend.
    Forward,
    /// As `Forward`, with direct server return.
    ForwardDirect,
    /// As `Forward`, relayed by a node that does not know the flow: see [`MeshHeader::previous`].
    Relayed,
    /// From the backend's node to the ingress node, addressed to the client.
    Reply,
}

const DESTINATION: u8 = 0x02;
const SOURCE: u8 = 0x06;
const VERSION: u8 = 1;

impl MeshHeader {
    /// Encodes the header as the first twelve bytes of the inner frame.
    #[inline(always)]
    #[must_use]
    pub const fn to_addresses(self) -> [u8; 12] {
        let [a, b, c, d] = self.backend.to_be_bytes();
        let [e, f, g, h] = self.previous.to_be_bytes();
        let direction = match self.direction {
            MeshDirection::Forward => 0,
            MeshDirection::Reply => 1,
            MeshDirection::ForwardDirect => 2,
            MeshDirection::Relayed => 3,
        };
        [
            DESTINATION,
            VERSION,
            a,
            b,
            c,
            d,
            SOURCE,
            direction,
            e,
            f,
            g,
            h,
        ]
    }

    /// The `previous` field for replies: the ingress node behind a relaying node, else 0.
    #[inline(always)]
    #[must_use]
    pub const fn relay(&self) -> u32 {
        match self.direction {
            MeshDirection::Relayed => self.previous,
            MeshDirection::Forward | MeshDirection::ForwardDirect | MeshDirection::Reply => 0,
        }
    }

    /// Decodes the first twelve bytes of an inner frame; `None` if they are not a mesh header of
    /// this version.
    #[inline(always)]
    #[must_use]
    pub const fn from_addresses(bytes: &[u8; 12]) -> Option<Self> {
        let [d0, d1, a, b, c, d, s0, s1, e, f, g, h] = *bytes;
        if d0 != DESTINATION || d1 != VERSION || s0 != SOURCE {
            return None;
        }
        let direction = match s1 {
            0 => MeshDirection::Forward,
            1 => MeshDirection::Reply,
            2 => MeshDirection::ForwardDirect,
            3 => MeshDirection::Relayed,
            _ => return None,
        };
        Some(Self {
            backend: u32::from_be_bytes([a, b, c, d]),
            previous: u32::from_be_bytes([e, f, g, h]),
            direction,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_survives_the_round_trip() {
        for direction in [
            MeshDirection::Forward,
            MeshDirection::Reply,
            MeshDirection::ForwardDirect,
            MeshDirection::Relayed,
        ] {
            let mesh = MeshHeader {
                backend: 0xdead_beef,
                previous: 7,
                direction,
            };
            let bytes = mesh.to_addresses();
            assert_eq!(MeshHeader::from_addresses(&bytes), Some(mesh));
            assert_eq!(
                (bytes[0] & 3, bytes[6] & 3),
                (2, 2),
                "unicast, locally administered"
            );
        }
    }

    #[test]
    fn foreign_addresses_are_refused() {
        assert_eq!(MeshHeader::from_addresses(&[0; 12]), None);
        let mut bytes = MeshHeader {
            backend: 1,
            previous: 0,
            direction: MeshDirection::Reply,
        }
        .to_addresses();
        bytes[7] = 4;
        assert_eq!(MeshHeader::from_addresses(&bytes), None);
    }
}
