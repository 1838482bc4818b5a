//! Packets from the node's stack to a task's gateway attachment: replies to the task's connections,
//! and packets of the node's own processes.

use abi::{DropReason, Header, HeaderError, Iface, MARK_UNSOLICITED, Verdict};

use crate::{action::Parsed, maps::IFACES, masquerade, multicast, skb::Skb};

/// Handles a packet to a task.
#[inline(always)]
pub(crate) fn run(skb: Skb, header: &mut Header, parsed: Parsed) -> Result<Verdict, DropReason> {
    match parsed {
        Ok(()) => {}
        Err(HeaderError::Arp | HeaderError::NotIp) => return Err(DropReason::NeighbourNoise),
        Err(HeaderError::Malformed(reason)) => return Err(reason),
    }
    let iface = IFACES
        .get_ptr(skb.ifindex())
        .ok_or(DropReason::UnknownInterface)?;
    // SAFETY: the pointer came from the map during this run.
    let iface: &Iface = unsafe { &*iface };
    if header.destination.is_group() {
        return multicast::is_copy(skb, iface)
            .then_some(Verdict::PASS)
            .ok_or(DropReason::Multicast);
    }
    if header.destination != iface.v4 && header.destination != iface.v6 {
        return Err(DropReason::NoEndpoint);
    }
    let is_unjudged = masquerade::ports().is_some() && skb.ingress_ifindex() != 0;
    if skb.mark() == MARK_UNSOLICITED || is_unjudged && !masquerade::is_solicited(skb, header) {
        return Err(DropReason::Unsolicited);
    }
    Ok(Verdict::PASS)
}
