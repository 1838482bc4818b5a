//! The routing mesh: published ports accept connections on every node, for backends on any node,
//! and keep the client's address.
//!
//! The ingress node selects the backend. If it is on another node, the packet is forwarded there
//! without translation, and the backend's node translates it. Replies return through the ingress
//! node, or directly to the client with direct server return.

mod backend_node;
pub(crate) mod firewall;
mod previous;

use core::mem::swap;

use abi::{
    Address, Delivery, Direction, DropReason, EndpointKind, FlowKey, Fragment, Header, Iface,
    MeshDirection, MeshHeader, NetId, PublishedKey, Seen, Service, Settings, Side, Verdict,
    delivery, protocol, service_flag,
};

use crate::{
    answer::{self, ReplyPath},
    balance, deliver,
    encapsulation::{self, Origin},
    flows,
    flows::{FastPath, Opening},
    fragments,
    global::global,
    icmp,
    maps::{ADDRESSES, KeySlot, PUBLISHED},
    node, recent, rewrite, route, size,
    skb::Skb,
    vip,
};

/// Origin of a packet to a published port.
#[derive(Clone, Copy)]
pub(crate) enum Client<'a> {
    /// A client outside, through the packet's interface.
    Uplink,
    /// A task on this node, through its gateway attachment.
    Task(&'a Iface),
}

/// Handles a packet on an uplink. Fast and slow path are separate calls, so that their stack frames
/// do not add up.
#[inline(always)]
pub(crate) fn from_outside(
    skb: Skb,
    settings: &Settings,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    let verdict = fast_path(skb, settings, header)?;
    if verdict != Verdict::UNDECIDED {
        return Ok(verdict);
    }
    from_client::<true>(skb, settings, header, Client::Uplink)
}

/// Whether [`from_outside`] might change the packet.
#[inline(always)]
pub(crate) fn may_handle(settings: &Settings, header: &Header) -> bool {
    if header.protocol != protocol::TCP && header.protocol != protocol::UDP {
        return header.is_error();
    }
    header.fragment == Fragment::Later || published(settings, header).is_some()
}

/// Fast path for packets from outside: established flows, and packets for the node itself. Returns
/// [`Verdict::UNDECIDED`] for others.
#[inline(never)]
fn fast_path(skb: Skb, settings: &Settings, header: &Header) -> Result<Verdict, DropReason> {
    let net = settings.ingress_net;
    let has_ports = header.protocol == protocol::TCP || header.protocol == protocol::UDP;
    if !has_ports || flows::may_change(header) {
        return Ok(Verdict::UNDECIDED);
    }
    if header.fragment != Fragment::Later && !recent::is_published(settings, header) {
        return Ok(Verdict::PASS);
    }
    let key = flows::keep(flows::forward_key(net, header))?;
    let FastPath::Hit(flow) = flows::fast_path_single(skb, key, Direction::Forward, header) else {
        return Ok(Verdict::UNDECIDED);
    };
    if flow.delivery.kind != delivery::MESH {
        rewrite::destination_here(skb, header, &flow.peer, flow.peer_port)?;
    }
    deliver::by_entry(skb, net, flow, MeshDirection::Forward)
}

/// Handles a packet that may be for a published port; passes others to the node's stack.
///
/// Only the programs on uplinks ask the host's firewall (`ASKS`): `from_task` has no room for further maps.
#[inline(never)]
pub(crate) fn from_client<const ASKS: bool>(
    skb: Skb,
    settings: &Settings,
    header: &mut Header,
    client: Client<'_>,
) -> Result<Verdict, DropReason> {
    if header.protocol != protocol::TCP && header.protocol != protocol::UDP {
        return icmp::from_client(skb, settings, header, client);
    }
    let net = settings.ingress_net;
    if fragments::recall(net, header).is_err() {
        return Ok(Verdict::PASS);
    }
    let Some(service) = published(settings, header) else {
        return Ok(Verdict::PASS);
    };
    let found = flows::forward(skb, net, header).filter(|flow| {
        // Otherwise the flow entered through another node, whose address has moved here. Its
        // replies would go to that node.
        flow.seen & Seen::VIA_MESH == 0
    });
    let translation = match found {
        Some(translation) => translation,
        None if is_for_host(service, header) => return Ok(Verdict::PASS),
        None => {
            if ADDRESSES.get_ptr(header.destination).is_none() {
                // The address may have moved here just now. The stack would reset the connection;
                // by the time of the retransmission, netd has entered the address.
                if matches!(client, Client::Uplink) && route::is_stray(skb, header) {
                    return Err(DropReason::NoFlow);
                }
                return Ok(Verdict::PASS);
            }
            // There is no route for replies, or it leads to this node itself. A task's source is its gateway address,
            // which may be in the reserved range.
            if matches!(client, Client::Uplink)
                && (header.source.is_martian() || ADDRESSES.get_ptr(header.source).is_some())
            {
                return Err(DropReason::Martian);
            }
            if ASKS {
                let verdict = firewall::check(skb, net, service, header)?;
                if verdict != Verdict::UNDECIDED {
                    return Ok(verdict);
                }
            }
            if let Err(reason) = open(skb, service, header, client) {
                return answer::reject(skb, header, reason, reply_path(skb, header, client));
            }
            flows::translation()?
        }
    };
    fragments::remember(net, header);
    if translation.delivery.kind != delivery::MESH {
        if translation.via != 0 {
            reclaim(skb, net, header, client)?;
        }
        vip::apply_forward(skb, header, translation)?;
    } else if let Some(mtu) = size::fit(skb, header, (net, translation.delivery.target), false)?
        && !is_between_nodes(header)
    {
        let back = reply_path(skb, header, client);
        return answer::too_big(skb, header, &header.destination, back, mtu);
    }
    deliver::by_translation(skb, net, translation, MeshDirection::Forward)
}

/// Whether a packet without a flow belongs to the program with which the port is shared.
#[inline(always)]
const fn is_for_host(service: &Service, header: &Header) -> bool {
    service.flags & service_flag::SHARED != 0
        && (service.flags & service_flag::STANDBY != 0 || !header.may_open())
}

global! {
    /// Handles a packet from the task with address `server` in the ingress network; passes it if it
    /// is not a reply.
    pub(crate) fn reply(
        skb: Skb,
        settings: &Settings,
        header: &mut Header,
        server: &Address,
        iface: &Iface,
    ) -> Result<Verdict, DropReason> = reply_here as reply_to_outside;
}

#[inline(always)]
fn reply_here(
    skb: Skb,
    settings: &Settings,
    header: &mut Header,
    server: &Address,
    iface: &Iface,
) -> Result<Verdict, DropReason> {
    let net = settings.ingress_net;
    let is_icmp = matches!(header.protocol, protocol::ICMP | protocol::ICMPV6);
    if !is_icmp && fragments::resolve(net, header).is_err() {
        return Ok(Verdict::PASS);
    }
    let key = flows::keep(FlowKey {
        server: *server,
        ..flows::reverse_key(net, header)
    })?;
    if let FastPath::Hit(flow) = flows::fast_path_single(skb, key, Direction::Reply, header) {
        rewrite::source_here(skb, header, &flow.peer, flow.peer_port)?;
        return deliver::by_entry(skb, net, flow, MeshDirection::Reply);
    }
    let found = if is_icmp {
        icmp::reply(skb, net, header)
    } else {
        flows::by_owner(skb, key, Direction::Reply, header)
    };
    let Some(translation) = found else {
        return Ok(Verdict::PASS);
    };
    if translation.delivery.kind == delivery::MESH {
        if let Some(mtu) = size::fit(skb, header, (net, translation.delivery.target), true)? {
            let source = vip::hairpin_client(net, header)?;
            let back = ReplyPath::Task {
                ifindex: skb.ifindex(),
                mac: iface.mac,
            };
            return answer::too_big(skb, header, &source, back, mtu);
        }
    } else if translation.delivery.kind == delivery::DIRECT {
        // The client's packets still pass through the mesh.
        size::clamp(skb, header, net, translation.via)?;
    }
    vip::apply_reply(skb, header, translation)?;
    deliver::by_translation(skb, net, translation, MeshDirection::Reply)
}

/// Handles a packet of the ingress network from another node.
#[inline(never)]
pub(crate) fn from_node(
    skb: Skb,
    settings: &Settings,
    origin: &Origin,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    let vtep = encapsulation::number(&origin.remote).ok_or(DropReason::UnknownVtep)?;
    let addresses = abi::Bytes::load(&skb, 0).ok_or(DropReason::Truncated)?;
    let Some(mut mesh) = MeshHeader::from_addresses(&addresses) else {
        return node::from_node(skb, settings.ingress_net, vtep, header);
    };
    let is_reply = mesh.direction == MeshDirection::Reply;
    if is_reply && mesh.previous != 0 {
        let ingress = mesh.previous;
        mesh.previous = 0;
        return previous::relay(skb, settings, &mesh, ingress);
    }
    if header.protocol != protocol::TCP && header.protocol != protocol::UDP {
        return icmp::from_node(skb, settings, &mesh, vtep, header);
    }
    fragments::resolve(settings.ingress_net, header)?;
    if is_reply {
        return match reply_from_node(skb, settings, vtep, header) {
            Err(DropReason::BadReply) => inherited_reply(skb, settings, header),
            verdict => verdict,
        };
    }
    let verdict = backend_node::forward(skb, settings, &mesh, vtep, header)?;
    if verdict != Verdict::UNDECIDED {
        return Ok(verdict);
    }
    // The flow is unknown at the current backend: try the backend of the previous table.
    let node = previous::retarget(settings, &mut mesh, vtep);
    if node != 0 {
        return previous::relay(skb, settings, &mesh, node);
    }
    backend_node::forward(skb, settings, &mesh, vtep, header)
}

/// Handles a reply at the ingress node.
#[inline(never)]
fn reply_from_node(
    skb: Skb,
    settings: &Settings,
    vtep: u32,
    header: &Header,
) -> Result<Verdict, DropReason> {
    let key = flows::keep(FlowKey {
        side: Side::Forward as u8,
        ..flows::reverse_key(settings.ingress_net, header)
    })?;
    let (delivery, via) = match flows::fast_path_single(skb, key, Direction::Reply, header) {
        FastPath::Hit(flow) => (flow.delivery, flow.via),
        FastPath::Miss | FastPath::Slow => {
            let flow = flows::by_owner(skb, key, Direction::Reply, header);
            let flow = flow.ok_or(DropReason::BadReply)?;
            (flow.delivery, flow.via)
        }
    };
    let path = (delivery, via);
    to_client(skb, path, vtep, &header.destination, &header.source)
}

/// Forwards a reply without a flow if it is from a floating address: the flow was at the former holder, and a client
/// that only listens sends nothing that would open it here.
#[inline(never)]
fn inherited_reply(
    skb: Skb,
    settings: &Settings,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    // SAFETY: the pointer came from the map during this run; an aligned word.
    let interface = ADDRESSES.get_ptr(header.source).map(|it| unsafe { *it });
    if interface != Some(settings.vxlan_ifindex) {
        return Err(DropReason::BadReply);
    }
    // As the client's packets are.
    swap(&mut header.source, &mut header.destination);
    swap(&mut header.source_port, &mut header.destination_port);
    let service = published(settings, header).ok_or(DropReason::BadReply)?;
    balance::check_listed(service, header)?;
    Ok(route::redirect(
        skb,
        skb.ifindex(),
        &header.source,
        &header.destination,
    ))
}

/// Forwards a reply from the node `vtep` to the client; `delivery` and `via` are the flow's.
#[inline(always)]
pub(crate) fn to_client(
    skb: Skb,
    (delivery, via): (Delivery, u32),
    vtep: u32,
    client: &Address,
    frontend: &Address,
) -> Result<Verdict, DropReason> {
    if delivery.kind != delivery::MESH || delivery.target != vtep {
        return Err(DropReason::SpoofedInner);
    }
    if via != 0 {
        return Ok(route::redirect(skb, via, client, frontend));
    }
    let task = recent::endpoint(NetId::GATEWAY, client)
        .filter(|task| EndpointKind::from_u8(task.kind) == Some(EndpointKind::Task))
        .ok_or(DropReason::NoEndpoint)?;
    rewrite::to_task(skb, task.mac)?;
    Ok(Verdict::peer(task.ifindex))
}

/// The service that publishes the port: on this address, else on the wildcard address.
#[inline(always)]
pub(crate) fn published(settings: &Settings, header: &Header) -> Option<&'static Service> {
    if settings.addressed_ports != 0
        && let Some(service) = published_on(header, header.destination)
    {
        return Some(service);
    }
    let any = if header.destination.is_v4() {
        Address::ANY_V4
    } else {
        Address::UNSPECIFIED
    };
    published_on(header, any)
}

/// The service that publishes the port on this address, which may be a wildcard.
#[inline(always)]
pub(crate) fn published_on(header: &Header, address: Address) -> Option<&'static Service> {
    let key = PublishedKey {
        address,
        port: header.destination_port,
        protocol: header.protocol,
        reserved: 0,
    };
    let service = PUBLISHED.get_ptr(key)?;
    // SAFETY: as in `balance::service`.
    Some(unsafe { &*service })
}

#[inline(never)]
fn open(
    skb: Skb,
    service: &Service,
    header: &Header,
    client: Client<'_>,
) -> Result<(), DropReason> {
    balance::check_client(service, header)?;
    balance::admit(service, header)?;
    let net = deliver::settings()?.ingress_net;
    let opening = Opening::slot()?;
    opening.net = net;
    opening.reply = reply_delivery(skb, client);
    opening.via = 0;
    opening.seen = 0;
    balance::choose_other(service, header, opening)?;
    previous::choose(service, header, opening)?;
    opening.client = header.source;
    if opening.forward.kind == delivery::TUNNEL {
        opening.forward.kind = delivery::MESH;
        if matches!(client, Client::Uplink) {
            opening.via = skb.ifindex();
            // Tasks are only reachable from their own node.
            if service.flags & service_flag::DSR != 0 {
                opening.seen = Seen::ONE_WAY;
            }
        }
        opening.client_port = header.source_port;
        flows::open_forward(skb, header, opening)?;
        return opening.set_translation();
    }
    if opening.forward.target == skb.ifindex() {
        opening.client = vip::hairpin_client(net, header)?;
    }
    flows::open_pair(skb, header, opening)?;
    opening.set_translation()
}

/// Makes this node the ingress node of the current flow again: the address has moved away, and has returned.
#[inline(never)]
fn reclaim(skb: Skb, net: NetId, header: &Header, client: Client<'_>) -> Result<(), DropReason> {
    let (flow, key) = (flows::translation()?, KeySlot::Arrived.get()?);
    *key = flows::reverse_key_of(net, header, &flow.peer, flow.peer_port);
    (key.client, key.client_port) = (flow.client, flow.client_port);
    flows::set_ingress(key, 0, &reply_delivery(skb, client));
    Ok(())
}

#[inline(always)]
fn reply_delivery(skb: Skb, client: Client<'_>) -> Delivery {
    let target = skb.ifindex();
    match client {
        Client::Uplink => Delivery {
            target,
            mac: [0; 6],
            kind: delivery::UPLINK,
        },
        Client::Task(iface) => Delivery {
            target,
            mac: iface.mac,
            kind: delivery::TASK,
        },
    }
}

/// Whether the packet is from another node to this node's underlay address. An ICMP error would lower the size of that node's
/// path to this one.
#[inline(never)]
fn is_between_nodes(header: &Header) -> bool {
    encapsulation::address(0) == Some(header.destination) && encapsulation::is_node(&header.source)
}

/// The path back to the client, with the frontend as the source address.
#[inline(always)]
fn reply_path(skb: Skb, header: &Header, client: Client<'_>) -> ReplyPath {
    let ifindex = skb.ifindex();
    match client {
        Client::Uplink => ReplyPath::Uplink {
            verdict: route::redirect(skb, ifindex, &header.source, &header.destination),
        },
        Client::Task(iface) => ReplyPath::Task {
            ifindex,
            mac: iface.mac,
        },
    }
}
