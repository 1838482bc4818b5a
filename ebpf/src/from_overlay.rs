//! Packets received from other nodes through the tunnel.

use abi::{
    Address, DropReason, Endpoint, EndpointKind, Header, HeaderError, NetId, SizeProbe, Verdict,
    endpoint,
};

use crate::{
    action::Parsed,
    answer::{self, ReplyPath},
    deliver::{self, policy},
    encapsulation::{self, Origin, encrypted},
    flows::{self, FastPath},
    link,
    maps::{NETWORKS, VTEP_IDS},
    mesh, multicast, recent, rewrite,
    skb::Skb,
    vip,
};

/// Handles a packet from the VXLAN device.
#[inline(always)]
pub(crate) fn run(skb: Skb, header: &mut Header, parsed: Parsed) -> Result<Verdict, DropReason> {
    if link::is_tagged(skb) {
        return Err(DropReason::UnknownEtherType);
    }
    // The inner Ethernet destination is not the device's own address.
    link::accept(skb);
    let mut origin = Origin::default();
    if !encapsulation::origin(skb, &mut origin) {
        return Err(DropReason::NoTunnelKey);
    }
    // The kernel accepts VXLAN on every address of the node. Tasks cannot send VXLAN to VTEP
    // addresses, so only packets to those are trusted.
    if encapsulation::address(0) != Some(origin.local) && !encrypted::resolve(&mut origin) {
        return Err(DropReason::WrongVtep);
    }
    receive(skb, &origin, header, parsed)
}

/// Handles a decapsulated packet.
#[inline(always)]
pub(crate) fn receive(
    skb: Skb,
    origin: &Origin,
    header: &mut Header,
    parsed: Parsed,
) -> Result<Verdict, DropReason> {
    match parsed {
        Ok(()) => {}
        Err(HeaderError::Arp | HeaderError::NotIp) => return Err(DropReason::UnknownEtherType),
        Err(HeaderError::Malformed(reason)) => return Err(reason),
    }
    if origin.net == SizeProbe::NET {
        return answer::size_probe(skb, origin);
    }
    encrypted::check(origin)?;
    let settings = deliver::settings()?;
    if origin.net == settings.ingress_net {
        return mesh::from_node(skb, settings, origin, header);
    }
    // A call of its own, so that the stack frames do not add up.
    match in_network(skb, origin, header) {
        Err(DropReason::NoEndpoint) => multicast::receive(skb, header, origin.net),
        verdict => verdict,
    }
}

/// Handles a packet of an overlay network other than the ingress network.
#[inline(never)]
fn in_network(skb: Skb, origin: &Origin, header: &mut Header) -> Result<Verdict, DropReason> {
    let epoch = recent::epoch().ok_or(DropReason::NotReady)?;
    let sender = recent::endpoint_in(epoch, origin.net, &header.source)
        .ok_or_else(|| unknown_sender(origin))?;
    authenticate(sender, origin)?;
    let vtep = sender.vtep;
    let mut target = header.destination;
    let mut is_reply = false;
    if sender.flags & endpoint::BACKEND != 0 && flows::may_exist(origin.net, header) {
        match vip::fast_path_reply(skb, origin.net, header) {
            FastPath::Hit(flow) => {
                rewrite::source_here(skb, header, &flow.peer, flow.peer_port)?;
                is_reply = true;
            }
            FastPath::Miss => {}
            FastPath::Slow => {
                if let Some(translation) = vip::reply(skb, origin.net, header) {
                    vip::apply_reply(skb, header, translation)?;
                    target = translation.client;
                    is_reply = true;
                }
            }
        }
    }
    let net = origin.net;
    let task = local_task(epoch, net, &target)?;
    let (server, port) = (&header.destination, header.destination_port);
    if !is_reply && policy::refuses(net, task.flags, header, server, port) {
        let back = ReplyPath::Overlay { net, vtep };
        return answer::reject(skb, header, DropReason::Policy, back);
    }
    deliver::to_endpoint(skb, net, task)
}

#[inline(always)]
fn local_task(epoch: u64, net: NetId, address: &Address) -> Result<&'static Endpoint, DropReason> {
    let task = recent::endpoint_in(epoch, net, address).ok_or(DropReason::NoEndpoint)?;
    if task.vtep != 0 || EndpointKind::from_u8(task.kind) != Some(EndpointKind::Task) {
        return Err(DropReason::NotLocal);
    }
    Ok(task)
}

/// Checks that the inner source address belongs to an endpoint on the node with the outer source
/// address.
#[inline(always)]
fn authenticate(sender: &Endpoint, origin: &Origin) -> Result<(), DropReason> {
    if sender.vtep != 0 && encapsulation::address(sender.vtep) == Some(origin.remote) {
        return Ok(());
    }
    let reason = unknown_sender(origin);
    Err(if reason == DropReason::UnknownVtep {
        reason
    } else {
        DropReason::SpoofedInner
    })
}

/// Drop reason for a packet with an unknown inner source address.
#[inline(always)]
fn unknown_sender(origin: &Origin) -> DropReason {
    if VTEP_IDS.get_ptr(origin.remote).is_none() {
        DropReason::UnknownVtep
    } else if NETWORKS.get_ptr(origin.net).is_none() {
        DropReason::UnknownVni
    } else {
        DropReason::SpoofedInner
    }
}
