//! Packets sent by tasks.

use abi::{
    DropReason, Endpoint, EndpointKind, Family, Header, HeaderError, Iface, MeshDirection, NetId,
    Settings, Verdict, endpoint, icmp, iface, protocol,
};

use crate::{
    action::Parsed,
    answer::{self, ReplyPath},
    deliver::{self, policy},
    direct,
    encapsulation::{self, fragmenter},
    flows::{self, FastPath},
    masquerade, mesh,
    mesh::Client,
    multicast, node, recent, rewrite, size,
    skb::Skb,
    vip,
};

/// Handles a packet sent by a task.
#[inline(always)]
pub(crate) fn run(skb: Skb, header: &mut Header, parsed: Parsed) -> Result<Verdict, DropReason> {
    let epoch = recent::epoch().ok_or(DropReason::NotReady)?;
    let iface = recent::iface(epoch, skb.ifindex()).ok_or(DropReason::UnknownInterface)?;
    match parsed {
        Ok(()) => {}
        Err(HeaderError::Arp) => return answer::arp(skb, iface),
        Err(HeaderError::NotIp) => return Err(DropReason::UnknownEtherType),
        Err(HeaderError::Malformed(reason)) => return Err(reason),
    }
    if header.family == Family::V6
        && header.protocol == protocol::ICMPV6
        && (130..=143).contains(&header.flags)
    {
        if header.flags == icmp::V6_NEIGHBOUR_SOLICITATION {
            return answer::neighbour(skb, iface, header);
        }
        return Err(DropReason::NeighbourNoise);
    }
    if header.destination.is_group() {
        if iface.flags & iface::FRAGMENTER != 0 {
            return fragmenter::convert(skb, header);
        }
        return match multicast::send(skb, header, iface) {
            Ok(Verdict::UNDECIDED) => Err(DropReason::Multicast),
            verdict => verdict,
        };
    }
    // Also matches an interface without an address of this family, which is all zero.
    if header.source.is_unspecified() {
        return Err(DropReason::SpoofedSource);
    }
    if iface.flags & iface::GATEWAY != 0 {
        from_gateway(skb, iface, header)
    } else {
        from_network(skb, iface, header, epoch)
    }
}

/// From an attachment to an overlay network.
#[inline(always)]
fn from_network(
    skb: Skb,
    iface: &Iface,
    header: &mut Header,
    epoch: u64,
) -> Result<Verdict, DropReason> {
    if header.source != iface.v4 && header.source != iface.v6 {
        return Err(DropReason::SpoofedSource);
    }
    // The node forwards this for another host, such as a container of dockerd, and has put its own address on it.
    if iface.flags & iface::NODE != 0 && header.may_open() && skb.socket().is_null() {
        return Err(DropReason::CrossNetwork);
    }
    let net = iface.net;
    let Some(target) = recent::endpoint_in(epoch, net, &header.destination) else {
        // Only its Ethernet address tells the broadcast of a subnet.
        let verdict = multicast::send(skb, header, iface)?;
        if verdict != Verdict::UNDECIDED {
            return Ok(verdict);
        }
        // Rejected rather than dropped, so that connections to a removed task end at once.
        return answer::reject(skb, header, DropReason::NoEndpoint, reply_path(skb, iface));
    };
    policy::expect_replies(skb, net, iface.flags, header, target);
    let (server, port) = (&header.destination, header.destination_port);
    if policy::refuses(net, target.flags, header, server, port) {
        return answer::reject(skb, header, DropReason::Policy, reply_path(skb, iface));
    }
    let kind = if iface.flags & iface::NODE != 0 && node::is_for_published_port(target, header) {
        Some(EndpointKind::Vip)
    } else {
        EndpointKind::from_u8(target.kind)
    };
    match kind {
        Some(EndpointKind::Vip) => match vip::fast_path(skb, net, header) {
            FastPath::Hit(flow) => {
                rewrite::destination_here(skb, header, &flow.peer, flow.peer_port)?;
                deliver::by_entry(skb, net, flow, MeshDirection::Forward)
            }
            FastPath::Miss | FastPath::Slow => vip::forward(skb, iface, target, header),
        },
        Some(EndpointKind::Task) => match fast_path(net, skb, iface, target, header) {
            FastPath::Hit(flow) => {
                rewrite::source_here(skb, header, &flow.peer, flow.peer_port)?;
                deliver::to_endpoint(skb, net, target)
            }
            FastPath::Miss => deliver::to_endpoint(skb, net, target),
            FastPath::Slow => to_task(skb, iface, target, header),
        },
        Some(EndpointKind::Gateway) => to_gateway(skb, iface, header),
        Some(EndpointKind::Node) if iface.flags & iface::NODE != 0 => {
            node::ping(skb, net, target, header)
        }
        Some(EndpointKind::Node) | None => Err(DropReason::NoEndpoint),
    }
}

/// Path back to the sending task.
#[inline(always)]
fn reply_path(skb: Skb, iface: &Iface) -> ReplyPath {
    ReplyPath::Task {
        ifindex: skb.ifindex(),
        mac: iface.mac,
    }
}

/// Fast path for a packet to another task, which may be the reply of a translated flow.
#[inline(always)]
fn fast_path(net: NetId, skb: Skb, iface: &Iface, target: &Endpoint, header: &Header) -> FastPath {
    let has_backend = target.flags & endpoint::BACKEND != 0 || iface.flags & iface::BACKEND != 0;
    let has_flows = has_backend && flows::may_exist(net, header);
    let collides =
        has_flows && target.flags & endpoint::BACKEND != 0 && direct::may_collide(header);
    let fits = || !size::is_syn(header) && size::fits_unsegmented(skb, net, target.vtep);
    if collides || (target.vtep != 0 && !fits()) {
        FastPath::Slow
    } else if has_flows && iface.flags & iface::BACKEND != 0 {
        vip::fast_path_reply(skb, net, header)
    } else {
        FastPath::Miss
    }
}

#[inline(never)]
fn to_task(
    skb: Skb,
    iface: &Iface,
    target: &Endpoint,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    let net = iface.net;
    let has_flows = flows::may_exist(net, header);
    if has_flows && target.flags & endpoint::BACKEND != 0 && direct::may_collide(header) {
        match direct::pass(skb, iface, target, header) {
            Err(DropReason::NoFlow) => {}
            verdict => return verdict,
        }
    }
    if has_flows
        && iface.flags & iface::BACKEND != 0
        && let Some(translation) = vip::reply(skb, net, header)
    {
        vip::apply_reply(skb, header, translation)?;
    } else if target.vtep != 0
        && let Some(mtu) = size::fit(skb, header, (net, target.vtep), false)?
    {
        let source = vip::hairpin_client(net, header)?;
        return answer::too_big(skb, header, &source, reply_path(skb, iface), mtu);
    }
    deliver::to_endpoint(skb, net, target)
}

/// To the network's gateway address: an echo request, or a hairpin reply.
#[inline(never)]
fn to_gateway(skb: Skb, iface: &Iface, header: &mut Header) -> Result<Verdict, DropReason> {
    if header.is_echo_request() {
        return answer::echo(skb, header, reply_path(skb, iface));
    }
    if iface.flags & iface::BACKEND != 0
        && let Some(translation) = vip::reply(skb, iface.net, header)
    {
        vip::apply_reply(skb, header, translation)?;
        let task =
            deliver::endpoint(iface.net, &translation.client).ok_or(DropReason::NoEndpoint)?;
        return deliver::to_endpoint(skb, iface.net, &task);
    }
    Err(DropReason::ToGateway)
}

/// From the gateway attachment: replies of published ports, or traffic to the default network or the
/// outside.
#[inline(always)]
fn from_gateway(skb: Skb, iface: &Iface, header: &mut Header) -> Result<Verdict, DropReason> {
    let settings = deliver::settings()?;
    let ingress = match header.family {
        Family::V4 => &iface.ingress_v4,
        Family::V6 => &iface.ingress_v6,
    };
    let is_ingress = header.source == *ingress;
    if !is_ingress && header.source != iface.v4 && header.source != iface.v6 {
        return Err(DropReason::SpoofedSource);
    }
    // A server that replies to datagrams from an unbound socket uses the source address of the
    // route, which is the gateway attachment's.
    let is_unbound = header.protocol == protocol::UDP && !ingress.is_unspecified();
    if is_ingress || is_unbound {
        let verdict = mesh::reply(skb, settings, header, ingress, iface)?;
        if verdict != Verdict::PASS {
            return Ok(verdict);
        }
    }
    if let Some(other) = deliver::endpoint(settings.ingress_net, &header.destination) {
        if node::is_node(&other) && !ingress.is_unspecified() {
            return node::reply(skb, iface, &other, header, ingress);
        }
        // The node has routes to these addresses, but only for its own processes.
        return Err(DropReason::CrossNetwork);
    }
    // Without a flow the source address would not be translated, and unknown outside.
    if is_ingress {
        return Err(DropReason::NoFlow);
    }
    to_outside(skb, settings, iface, header)
}

#[inline(always)]
fn to_outside(
    skb: Skb,
    settings: &Settings,
    iface: &Iface,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    if header.protocol == protocol::UDP
        && header.destination_port == settings.data_path_port
        && encapsulation::is_node(&header.destination)
    {
        return Err(DropReason::VxlanFromTask);
    }
    if let Some(other) = deliver::endpoint(NetId::GATEWAY, &header.destination) {
        if iface.flags & iface::BRIDGE == 0 || other.flags & endpoint::BRIDGE == 0 {
            return Err(DropReason::CrossNetwork);
        }
        rewrite::to_task(skb, other.mac)?;
        return Ok(Verdict::peer(other.ifindex));
    }
    if policy::confines(iface.flags, header) {
        return answer::reject(skb, header, DropReason::Policy, reply_path(skb, iface));
    }
    let verdict = mesh::from_client::<false>(skb, settings, header, Client::Task(iface))?;
    if verdict != Verdict::PASS || masquerade::ports().is_none() {
        return Ok(verdict);
    }
    match masquerade::send(skb, header) {
        Err(DropReason::TooBig) => answer::too_big(
            skb,
            header,
            &header.destination,
            reply_path(skb, iface),
            masquerade::mtu(),
        ),
        // An open connection outlasts a route that is missing for a while.
        Err(reason) if reason != DropReason::NoRoute || header.may_open() => {
            answer::reject(skb, header, reason, reply_path(skb, iface))
        }
        verdict => verdict,
    }
}
