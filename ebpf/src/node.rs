//! The node's own attachment to the ingress network, through which its processes connect to
//! backends of published ports, on any node, and ping other nodes. Only the packets of connected datagram
//! sockets are translated here: they go to the network's gateway, which acts as their VIP.

use abi::{
    Address, DropReason, Endpoint, EndpointKind, Header, Iface, NetId, PublishedKey, Service,
    Verdict, iface, protocol, tcp,
};

use crate::{
    answer::{self, ReplyPath},
    deliver::{self, policy},
    encapsulation,
    maps::{CONNECTED, IFACES},
    mesh, rewrite,
    skb::Skb,
    vip,
};

/// Whether a packet of the node is one of a connected datagram socket, or an error about its answers.
#[inline(always)]
pub(crate) fn is_for_published_port(target: &Endpoint, header: &Header) -> bool {
    target.kind == EndpointKind::Gateway as u8
        && (header.protocol == protocol::UDP || header.is_error())
}

/// The service of the published port to which the packet's socket is connected.
#[inline(never)]
pub(crate) fn dialled_service(skb: Skb, header: &Header) -> Option<&'static Service> {
    let dialled = &skb.socket_storage(&CONNECTED)?.frontend;
    mesh::published_on(header, *dialled)
        .or_else(|| mesh::published_on(header, PublishedKey::on_any(dialled, 0, 0).address))
}

/// Forwards a task's reply to a node; `server` is the task's address in the ingress network.
#[inline(never)]
pub(crate) fn reply(
    skb: Skb,
    iface: &Iface,
    node: &Endpoint,
    header: &Header,
    server: &Address,
) -> Result<Verdict, DropReason> {
    let settings = deliver::settings()?;
    if policy::confines_to_replies(settings.ingress_net, iface.flags, header, server) {
        let back = ReplyPath::Task {
            ifindex: skb.ifindex(),
            mac: iface.mac,
        };
        return answer::reject(skb, header, DropReason::Policy, back);
    }
    if header.protocol == protocol::TCP && tcp::is_initial(header.flags) {
        return Err(DropReason::CrossNetwork);
    }
    if header.source != *server {
        // A server that replies to datagrams from an unbound socket uses the source address of the
        // route.
        if header.protocol != protocol::UDP {
            return Err(DropReason::CrossNetwork);
        }
        rewrite::source(skb, header, server, header.source_port)?;
    }

    if node.vtep != 0 {
        return encapsulation::send(skb, settings, settings.ingress_net, node.vtep);
    }
    to_stack(skb, node)
}

/// Sends an echo request to another node, which tests the tunnel. Nodes exchange nothing else here.
#[inline(never)]
pub(crate) fn ping(
    skb: Skb,
    net: NetId,
    node: &Endpoint,
    header: &Header,
) -> Result<Verdict, DropReason> {
    if node.vtep == 0 || !header.is_echo_request() {
        return Err(DropReason::NoEndpoint);
    }
    encapsulation::send(skb, deliver::settings()?, net, node.vtep)
}

/// Handles a packet of the ingress network without mesh header: from another node's process to a
/// task, or the reply; and a [`ping`], or its reply.
#[inline(never)]
pub(crate) fn from_node(
    skb: Skb,
    net: NetId,
    vtep: u32,
    header: &mut Header,
) -> Result<Verdict, DropReason> {
    let sender = deliver::endpoint(net, &header.source).ok_or(DropReason::BadMesh)?;
    let target = deliver::endpoint(net, &header.destination).ok_or(DropReason::BadMesh)?;
    let is_ping = header.is_echo_request() || header.is_echo_reply();
    if is_node(&sender) == is_node(&target) && !(is_node(&sender) && is_ping) {
        return Err(DropReason::BadMesh);
    }
    if sender.vtep != vtep {
        return Err(DropReason::SpoofedInner);
    }
    if target.vtep != 0 {
        return Err(DropReason::NotLocal);
    }
    if is_node(&target) {
        // The node's firewall has no say in the traffic of tasks, so it must not hide the answer.
        if is_node(&sender) && header.is_echo_request() {
            return answer::echo(skb, header, ReplyPath::Overlay { net, vtep });
        }
        if header.protocol != protocol::TCP
            && let Some(translation) = vip::reply(skb, net, header)
        {
            vip::apply_reply(skb, header, translation)?;
        }
        return to_stack(skb, &target);
    }
    let (server, port) = (&header.destination, header.destination_port);
    if policy::refuses(net, target.flags, header, server, port) {
        return answer::reject(
            skb,
            header,
            DropReason::Policy,
            ReplyPath::Overlay { net, vtep },
        );
    }
    policy::expect_replies(skb, net, iface::NODE, header, &target);
    deliver::to_endpoint(skb, net, &target)
}

#[inline(always)]
pub(crate) fn is_node(endpoint: &Endpoint) -> bool {
    EndpointKind::from_u8(endpoint.kind) == Some(EndpointKind::Node)
}

/// Redirects to the far end of a veth, given the near one.
#[inline(always)]
pub(crate) fn to_veth_peer(ifindex: u32) -> Verdict {
    let is_own = IFACES.get_ptr(ifindex).is_some_and(|iface| {
        // SAFETY: the pointer came from the map during this run.
        unsafe { (*iface).flags & iface::NODE != 0 }
    });
    if is_own {
        Verdict::device(ifindex)
    } else {
        Verdict::peer(ifindex)
    }
}

/// Delivers to the node's own stack. Both veth ends are in the node's namespace, where
/// `bpf_redirect_peer` fails, so the packet leaves through the near end.
#[inline(always)]
fn to_stack(skb: Skb, node: &Endpoint) -> Result<Verdict, DropReason> {
    rewrite::to_task(skb, node.mac)?;
    Ok(Verdict::device(node.ifindex))
}
