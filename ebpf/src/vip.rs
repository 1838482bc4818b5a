//! VIPs of overlay networks, translated in both directions on the client's node.

use abi::{
    Address, Delivery, Direction, DropReason, Endpoint, Family, Header, Iface, MeshDirection,
    NetId, Verdict, delivery, endpoint, iface, protocol,
};

use crate::{
    answer::{self, ReplyPath},
    balance,
    deliver::{self, policy},
    flows,
    flows::{FastPath, Opening, Translation},
    fragments, icmp,
    maps::NETWORKS,
    node, recent, rewrite, size,
    skb::Skb,
};

/// Fast path for a client's packet to a VIP.
#[inline(always)]
pub(crate) fn fast_path(skb: Skb, net: NetId, header: &Header) -> FastPath {
    match flows::keep_forward(net, header) {
        Ok(key) => flows::fast_path(skb, key, Direction::Forward, header),
        Err(_) => FastPath::Slow,
    }
}

/// Fast path for a packet that may be a reply.
#[inline(always)]
pub(crate) fn fast_path_reply(skb: Skb, net: NetId, header: &Header) -> FastPath {
    match flows::keep_reverse(net, header) {
        Ok(key) => flows::fast_path(skb, key, Direction::Reply, header),
        Err(_) => FastPath::Slow,
    }
}

/// Handles a task's packet to a VIP.
#[inline(never)]
pub(crate) fn forward(
    skb: Skb,
    iface: &Iface,
    vip: &Endpoint,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    let back = ReplyPath::Task {
        ifindex: skb.ifindex(),
        mac: iface.mac,
    };
    if header.is_echo_request() {
        if vip.flags & endpoint::HAS_BACKENDS == 0 {
            return answer::reject(skb, header, DropReason::NoBackend, back);
        }
        return answer::echo(skb, header, back);
    }
    if header.protocol == protocol::ICMP || header.protocol == protocol::ICMPV6 {
        return icmp::to_vip(skb, iface.net, header);
    }
    fragments::resolve(iface.net, header)?;
    let translation = match flows::forward(skb, iface.net, header) {
        Some(translation) => translation,
        None => {
            if let Err(reason) = open(skb, iface, header) {
                return answer::reject(skb, header, reason, back);
            }
            flows::translation()?
        }
    };
    if is_refused(iface.net, header, translation) {
        flows::keep_from_fast_path(iface.net, header);
        return answer::reject(skb, header, DropReason::Policy, back);
    }
    if translation.delivery.kind == delivery::TUNNEL
        && let Some(mtu) = size::fit(skb, header, (iface.net, translation.delivery.target), false)?
    {
        return answer::too_big(skb, header, &hairpin_client(iface.net, header)?, back, mtu);
    }
    apply_forward(skb, header, translation)?;
    deliver::by_translation(skb, iface.net, translation, MeshDirection::Forward)
}

/// Whether the policy of a backend on this node refuses the packet. Other nodes judge for their own.
#[inline(always)]
fn is_refused(net: NetId, header: &Header, flow: &Translation) -> bool {
    flow.delivery.kind == delivery::TASK
        && header.may_open()
        && recent::endpoint(net, &flow.peer).is_some_and(|task| {
            policy::refuses(net, task.flags, header, &flow.peer, flow.peer_port)
        })
}

/// The translation for a backend's packet; `None` if it is not a reply of a translated flow.
#[inline(never)]
pub(crate) fn reply(skb: Skb, net: NetId, header: &mut Header) -> Option<&'static Translation> {
    if is_icmp(header) {
        return icmp::reply(skb, net, header);
    }
    fragments::resolve(net, header).ok()?;
    let key = flows::keep_reverse(net, header).ok()?;
    flows::by_owner(skb, key, Direction::Reply, header)
}

/// Translates a client's packet.
#[inline(always)]
pub(crate) fn apply_forward(
    skb: Skb,
    header: &Header,
    translation: &Translation,
) -> Result<(), DropReason> {
    rewrite::destination(skb, header, &translation.peer, translation.peer_port)?;
    if translation.client != header.source || translation.client_port != header.source_port {
        rewrite::source_by_helper(skb, header, &translation.client, translation.client_port)?;
    }
    Ok(())
}

/// Translates a backend's packet.
#[inline(always)]
pub(crate) fn apply_reply(
    skb: Skb,
    header: &Header,
    translation: &Translation,
) -> Result<(), DropReason> {
    if is_icmp(header) {
        return icmp::apply_reply(skb, header, translation);
    }
    rewrite::source(skb, header, &translation.peer, translation.peer_port)?;
    if translation.client != header.destination
        || translation.client_port != header.destination_port
    {
        rewrite::destination_by_helper(skb, header, &translation.client, translation.client_port)?;
    }
    Ok(())
}

#[inline(always)]
const fn is_icmp(header: &Header) -> bool {
    matches!(header.protocol, protocol::ICMP | protocol::ICMPV6)
}

/// The client address for hairpin connections: the network's gateway.
#[inline(always)]
pub(crate) fn hairpin_client(net: NetId, header: &Header) -> Result<Address, DropReason> {
    let network = NETWORKS.get_ptr(net).ok_or(DropReason::NotReady)?;
    // SAFETY: the pointer came from the map during this run.
    let network = unsafe { &*network };
    Ok(match header.family {
        Family::V4 => network.gateway_v4,
        Family::V6 => network.gateway_v6,
    })
}

#[inline(never)]
fn open(skb: Skb, iface: &Iface, header: &Header) -> Result<(), DropReason> {
    let is_node = iface.flags & iface::NODE != 0;
    let service = if is_node {
        node::dialled_service(skb, header)
    } else {
        balance::service(iface.net, header)
    };
    let service = service.ok_or(DropReason::NoPort)?;
    balance::admit(service, header)?;
    let opening = Opening::slot()?;
    opening.net = iface.net;
    opening.reply = Delivery::default();
    if is_node {
        opening.reply.target = skb.ifindex();
        opening.reply.mac = iface.mac;
        opening.reply.kind = delivery::NODE;
    }
    opening.via = 0;
    opening.seen = 0;
    balance::choose_other(service, header, opening)?;
    opening.client = header.source;
    if opening.forward.kind == delivery::TASK && opening.forward.target == skb.ifindex() {
        opening.client = hairpin_client(iface.net, header)?;
    }
    flows::open_pair(skb, header, opening)?;
    opening.set_translation()
}
