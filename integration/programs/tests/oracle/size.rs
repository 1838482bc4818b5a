//! MTU of the tunnel.

use abi::DropReason;
use integration::testrun::Packet;

use super::read::{Piece, Reading, TCP};
use super::{Oracle, Sent, Sum, answers};

impl Oracle {
    /// The MTU that the sender is told; `None` if the packet fits, may be fragmented, or cannot be answered.
    pub(super) fn reported_mtu(&self, packet: &Packet, reading: &Reading) -> Option<u16> {
        let mut mtu = self.contents.settings.overlay_mtu;
        let mut l4 = 34;
        if reading.v6 {
            mtu = mtu.max(1280);
            l4 = if reading.piece == Piece::First {
                62
            } else {
                54
            };
        }
        let is_answerable = reading.has_ports() && reading.has_upper() && reading.l4 == l4;
        let may_fragment = !reading.v6 && packet.frame[20] & 0x40 == 0;
        (packet.frame.len() > 414
            && Self::exceeds(packet, reading, mtu)
            && is_answerable
            && !may_fragment)
            .then_some(mtu)
    }

    /// Whether the outer packet is left to the kernel to fragment.
    pub(super) fn needs_fragments(&self, packet: &Packet, sent: &Sent) -> bool {
        let mtu = self.contents.settings.overlay_mtu;
        if sent.frame.len() <= 414 {
            return false;
        }
        match Reading::of(&packet.frame) {
            Ok(reading) if sent.frame.len() == packet.frame.len() => {
                Self::exceeds(packet, &reading, mtu)
            }
            Ok(_) | Err(_) => sent.frame.len() > usize::from(mtu) + 14,
        }
    }

    /// These tables have no fragmenter, which an underlay of IPv6 needs.
    pub(super) fn check_fragments(
        &self,
        packet: &Packet,
        sent: &Sent,
        node: u32,
    ) -> Result<(), DropReason> {
        if self.needs_fragments(packet, sent) && self.node(node).is_some_and(|it| !it.is_v4()) {
            return Err(DropReason::TooBig);
        }
        Ok(())
    }

    /// Whether the packet, or one of its segments, is larger than `mtu`.
    fn exceeds(packet: &Packet, reading: &Reading, mtu: u16) -> bool {
        let segment = usize::try_from(packet.gso_size).unwrap();
        let length = if segment == 0 || !reading.has_upper() {
            packet.frame.len() - 14
        } else if reading.protocol == TCP {
            let header = usize::from(packet.frame[reading.l4 + 12] / 16) * 4;
            reading.l4 - 14 + header + segment
        } else {
            reading.l4 - 14 + 8 + segment
        };
        length > usize::from(mtu)
    }

    /// The ICMP "too big" error with the MTU, from the network's gateway address.
    pub(super) fn too_big_for(
        &self,
        packet: &Packet,
        reading: &Reading,
        mtu: u16,
        net: abi::NetId,
    ) -> Result<Sent, DropReason> {
        let network = self.contents.networks.get(&net);
        let network = network.ok_or(DropReason::NotReady)?;
        let source = if reading.v6 {
            network.gateway_v6
        } else {
            network.gateway_v4
        };
        Ok(answers::too_big(packet, reading, source, mtu))
    }

    /// Clamps the MSS of a SYN to the tunnel MTU.
    pub(super) fn clamp(&self, mut sent: Sent, reading: &Reading) -> Sent {
        if reading.protocol != TCP || reading.kind & 2 == 0 || !reading.has_upper() {
            return sent;
        }
        let mtu = self.contents.settings.overlay_mtu;
        let most = mtu - if reading.v6 { 60 } else { 40 };
        let l4 = reading.l4;
        let end = l4 + usize::from(sent.frame[l4 + 12] / 16) * 4;
        let options = &sent.frame[l4 + 20..end];
        if let Some(at) = segment_size(options) {
            let field = &mut sent.frame[l4 + 20 + at..][..2];
            if u16::from_be_bytes([field[0], field[1]]) > most {
                field.copy_from_slice(&most.to_be_bytes());
                sent.upper = sent.upper.or(Some(Sum::Kept));
            }
        }
        sent
    }
}

/// Offset of the MSS value in the TCP options.
fn segment_size(options: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        match options.get(at..at + 2)? {
            [0, _] => return None,
            [1, _] => at += 1,
            [2, 4] if options.len() >= at + 4 => return Some(at + 2),
            [_, length] if *length < 2 => return None,
            [_, length] => at += usize::from(*length),
            _ => return None,
        }
    }
}
