//! The header in front of each packet of the device.

/// Ethernet address of the device: the kernel sends all packets to it, and takes those to it.
pub const DEVICE_MAC: [u8; 6] = [0x0a, 0x6e, 0x65, 0x74, 0x64, 0x01];
/// Length of an Ethernet header. The kernel takes segments in tunnels on devices with such headers only.
const ETHERNET: u16 = 14;
/// The checksum field has the sum of the pseudo header only.
const NEEDS_CHECKSUM: u8 = 1;
/// Kinds of segmentation.
pub(super) const TCP_V4: u8 = 1;
pub(super) const TCP_V6: u8 = 4;
/// With [`TCP_V4`] or [`TCP_V6`]: the segments are inside VXLAN over IPv6.
const IN_TUNNEL_V6: u8 = 0x40;

/// What is left to do for a packet. All offsets begin with the IP packet; on the device they begin with the Ethernet
/// header before it.
///
/// ```text
/// 0     1    2          4            6              8               10          12       20              22            24
/// flags kind header len segment size checksum start checksum offset buffers (0) hash (0) outer transport inner network Ethernet
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Header {
    /// Offset of the transport header whose checksum is to be completed, and of the field from there.
    pub(super) checksum: Option<(u16, u16)>,
    /// Payload of each segment but the last, and the kind; `None` for a packet that stays whole.
    pub(super) segments: Option<(u16, u8)>,
    /// For VXLAN, the offsets of its UDP header and of the inner IP header.
    pub(super) tunnel: Option<(u16, u16)>,
    /// Length of all headers.
    pub(super) length: u16,
}

impl Header {
    /// With an Ethernet header.
    pub(crate) const LENGTH: usize = 24 + 14;

    /// Reads the header in front of a packet.
    pub(crate) fn read(bytes: &[u8; Self::LENGTH]) -> Self {
        let word = |at: usize| u16::from_le_bytes([bytes[at], bytes[at + 1]]);
        let offset = |at: usize| word(at).saturating_sub(ETHERNET);
        let [flags, kind, ..] = *bytes;
        let plain = kind & (TCP_V4 | TCP_V6);
        Self {
            checksum: (flags & NEEDS_CHECKSUM != 0).then(|| (offset(6), word(8))),
            segments: (plain != 0).then(|| (word(4), plain)),
            tunnel: (kind & IN_TUNNEL_V6 != 0).then(|| (offset(20), offset(22))),
            length: offset(2),
        }
    }

    /// The header for a packet of IPv6, or else IPv4.
    pub(crate) fn write(&self, is_v6: bool) -> [u8; Self::LENGTH] {
        let mut bytes = [0; Self::LENGTH];
        let mut put = |at: usize, word: u16| {
            bytes[at..at + 2].copy_from_slice(&word.to_le_bytes());
        };
        if self.segments.is_some() {
            put(2, self.length + ETHERNET);
        }
        let mut first = [0, 0];
        if let Some((start, offset)) = self.checksum {
            first[0] = NEEDS_CHECKSUM;
            put(6, start + ETHERNET);
            put(8, offset);
        }
        if let Some((size, kind)) = self.segments {
            first[1] = kind;
            put(4, size);
        }
        if let Some((outer, inner)) = self.tunnel {
            first[1] |= IN_TUNNEL_V6;
            put(20, outer + ETHERNET);
            put(22, inner + ETHERNET);
        }
        bytes[..2].copy_from_slice(&first);
        let ethernet = &mut bytes[24..];
        ethernet[..6].copy_from_slice(&DEVICE_MAC);
        ethernet[6..12].copy_from_slice(&DEVICE_MAC);
        ethernet[12..].copy_from_slice(if is_v6 { &[0x86, 0xdd] } else { &[0x08, 0x00] });
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_those_of_the_kernel() {
        let header = Header {
            checksum: Some((90, 16)),
            segments: Some((1318, TCP_V4)),
            tunnel: Some((40, 70)),
            length: 122,
        };
        let bytes = header.write(true);
        let expected = [
            1, 0x41, 136, 0, 0x26, 5, 104, 0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 54, 0, 84, 0,
        ];
        assert_eq!(bytes[..24], expected);
        assert_eq!(Header::read(&bytes), header);
        assert_eq!(Header::read(&[0; Header::LENGTH]), Header::default());
    }
}
