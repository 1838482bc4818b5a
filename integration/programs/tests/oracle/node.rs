//! The node's own attachment: traffic between its processes and tasks behind published ports.

use abi::{Address, DropReason, Endpoint};
use integration::testrun::Packet;

use super::read::{ICMP, ICMP6, Reading, TCP, UDP};
use super::{Action, Oracle, Sent, Verdict, answers, to_mac};

pub(super) const NODE: u8 = 4;

impl Oracle {
    /// From a task with address `server` in the ingress network to a process of a node.
    pub(super) fn node_gets(
        &self,
        packet: &Packet,
        reading: &Reading,
        node: &Endpoint,
        server: Address,
    ) -> Verdict {
        let opens = reading.protocol == TCP && reading.kind & 0x17 == 0x02;
        let is_answer = reading.source == server || reading.protocol == UDP;
        if opens || !is_answer {
            return Err(DropReason::CrossNetwork);
        }
        let sent = if reading.source == server {
            Sent::unchanged(packet)
        } else {
            Sent::from(packet, reading, server)
        };
        if node.vtep != 0 {
            return self.tunnel(packet, sent, node.vtep);
        }
        Ok(Action::Sent(to_mac(sent, node.mac)))
    }

    /// From the tunnel, outside of the mesh.
    pub(super) fn node_talks(&self, packet: &Packet, reading: &Reading, from: u32) -> Verdict {
        let net = self.contents.settings.ingress_net;
        let end = |address| self.endpoint(net, address).ok_or(DropReason::BadMesh);
        let (sender, target) = (end(reading.source)?, end(reading.destination)?);
        let reply = if reading.v6 { (ICMP6, 129) } else { (ICMP, 0) };
        let is_ping = reading.is_echo() || (reading.protocol, reading.kind) == reply;
        match (sender.kind == NODE, target.kind == NODE) {
            (false, false) => Err(DropReason::BadMesh),
            (true, true) if !is_ping => Err(DropReason::BadMesh),
            _ if sender.vtep != from => Err(DropReason::SpoofedInner),
            _ if target.vtep != 0 => Err(DropReason::NotLocal),
            (true, true) if reading.is_echo() => {
                self.tunnel(packet, answers::echo(&packet.frame, reading), from)
            }
            (_, true) => Ok(Action::Sent(to_mac(Sent::unchanged(packet), target.mac))),
            (_, false) => self.deliver(packet, Sent::unchanged(packet), &target),
        }
    }
}
