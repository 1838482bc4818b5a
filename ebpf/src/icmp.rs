//! ICMP errors about packets of translated flows. The error is delivered like the flow's packets of
//! its direction; the error and the quoted packet are translated, so that the receiver can match
//! them (RFC 5508 §4.2).
//!
//! Errors neither open flows nor refresh their timeouts.

mod translate;

use abi::{
    DropReason, FlowKey, Header, MeshDirection, MeshHeader, NetId, Quote, Settings, Side, Verdict,
    delivery, protocol,
};

use crate::{
    answer, deliver,
    flows::{self, Translation},
    global::global,
    maps::{BACKENDS, KeySlot, RARE, slot},
    mesh::{self, Client},
    skb::{HelperRead, Skb},
};

pub(crate) use translate::{apply_forward, apply_reply, quote_reply, readdress};

/// A client task's error about a reply from a VIP: sent to the backend.
#[inline(never)]
pub(crate) fn to_vip(skb: Skb, net: NetId, header: &Header) -> Result<Verdict, DropReason> {
    let quote = quote(skb, header).ok_or(DropReason::UnknownProtocol)?;
    // No router is between a task and its network, so the task must quote a packet to itself.
    if quote.destination != header.source {
        return Err(DropReason::SpoofedSource);
    }
    let translation = frontend_key(net, quote)
        .and_then(|key| flows::peek(key))
        .ok_or(DropReason::NoFlow)?;
    apply_forward(skb, header, quote, translation)?;
    deliver::by_translation(skb, net, translation, MeshDirection::Forward)
}

/// The translation for a backend task's error about a client's packet; `None` if it is none.
#[inline(never)]
pub(crate) fn reply(skb: Skb, net: NetId, header: &Header) -> Option<&'static Translation> {
    if !header.is_error() {
        return None;
    }
    let quote = quote(skb, header)?;
    if quote.destination != header.source {
        return None;
    }
    let translation = flows::peek(client_key(net, quote, Side::Reverse)?)?;
    Some(translation)
}

/// An error, or an echo request, from outside or from a task's gateway attachment. Errors about
/// replies of published ports are translated; other packets pass to the node's stack.
#[inline(never)]
pub(crate) fn from_client(
    skb: Skb,
    settings: &Settings,
    header: &Header,
    client: Client<'_>,
) -> Result<Verdict, DropReason> {
    let Some(quote) = quote(skb, header) else {
        if header.is_echo_request() && matches!(client, Client::Uplink) {
            return answer::direct_return(skb, header);
        }
        return Ok(Verdict::PASS);
    };
    if matches!(client, Client::Task(_)) && quote.destination != header.source {
        return Ok(Verdict::PASS);
    }
    let net = settings.ingress_net;
    let Some(translation) = frontend_key(net, quote).and_then(|key| flows::peek(key)) else {
        return Ok(Verdict::PASS);
    };
    if translation.delivery.kind != delivery::MESH {
        apply_forward(skb, header, quote, translation)?;
    }
    deliver::by_translation(skb, net, translation, MeshDirection::Forward)
}

/// An ICMP error from another node through the mesh.
#[inline(never)]
pub(crate) fn from_node(
    skb: Skb,
    settings: &Settings,
    mesh: &MeshHeader,
    vtep: u32,
    header: &Header,
) -> Result<Verdict, DropReason> {
    let quote = quote(skb, header).ok_or(DropReason::UnknownProtocol)?;
    let net = settings.ingress_net;
    if mesh.direction == MeshDirection::Reply {
        // At the ingress node the client's packets are not translated, so neither is an error about
        // them.
        let key = client_key(net, quote, Side::Forward).ok_or(DropReason::NotReady)?;
        let flow = flows::peek(key).ok_or(DropReason::NoFlow)?;
        let path = (flow.delivery, flow.via);
        return mesh::to_client(skb, path, vtep, &header.destination, &header.source);
    }
    let backend = BACKENDS
        .get_ptr(mesh.backend)
        .ok_or(DropReason::UnknownBackend)?;
    // SAFETY: as in `balance::choose`.
    let backend = unsafe { &*backend };
    if backend.vtep != 0 || backend.net != net {
        return Err(DropReason::NotLocal);
    }
    let port = if backend.port == 0 {
        quote.source_port
    } else {
        backend.port
    };
    let key = frontend_key(net, quote).ok_or(DropReason::NotReady)?;
    key.server = backend.address;
    key.server_port = port;
    key.side = Side::Reverse as u8;
    let found = flows::peek(key).filter(|flow| {
        flow.peer == quote.source
            && flow.peer_port == quote.source_port
            && flow.client_port == quote.destination_port
    });
    let flow = match found {
        Some(flow) => {
            // The entry has the translation for replies; this is the opposite direction.
            flow.peer = backend.address;
            flow.peer_port = port;
            flow.client = quote.destination;
            flow.client_port = quote.destination_port;
            flow
        }
        // Only flows with a translated client port have a forward entry on this node.
        None => frontend_key(net, quote)
            .and_then(|key| flows::peek(key))
            .filter(|flow| flow.backend == mesh.backend && flow.delivery.kind == delivery::TASK)
            .ok_or(DropReason::NoFlow)?,
    };
    apply_forward(skb, header, quote, flow)?;
    let task = deliver::endpoint(net, &backend.address).ok_or(DropReason::UnknownBackend)?;
    if task.vtep != 0 {
        return Err(DropReason::NotLocal);
    }
    deliver::to_endpoint(skb, net, &task)
}

/// The packet quoted by an ICMP error; `None` for other packets, and for quotes that cannot belong
/// to a flow.
#[inline(always)]
fn quote(skb: Skb, header: &Header) -> Option<&'static Quote> {
    any_quote(skb, header).filter(|it| it.protocol == protocol::TCP || it.protocol == protocol::UDP)
}

/// As [`quote`], for any protocol.
#[inline(always)]
pub(crate) fn any_quote(skb: Skb, header: &Header) -> Option<&'static Quote> {
    if !header.is_error() {
        return None;
    }
    let quote = &mut slot(&RARE).ok()?.quote;
    if read_quote(skb, header, quote) {
        Some(quote)
    } else {
        None
    }
}

global! {
    fn read_quote(skb: Skb, header: &Header, quote: &mut Quote) -> bool
        = read_quote_here as read_quote;
}

#[inline(always)]
fn read_quote_here(skb: Skb, header: &Header, quote: &mut Quote) -> bool {
    quote.read_into(&HelperRead(skb), header).is_some()
}

/// Key of the forward entry, given a quoted reply from the frontend.
#[inline(always)]
fn frontend_key(net: NetId, quote: &Quote) -> Option<&'static mut FlowKey> {
    let key = client_key(net, quote, Side::Forward)?;
    key.client = quote.destination;
    key.server = quote.source;
    key.client_port = quote.destination_port;
    key.server_port = quote.source_port;
    Some(key)
}

/// Key of a flow, given a quoted client's packet: the reverse entry as the backend received it, or
/// the forward entry as the client sent it.
#[inline(always)]
fn client_key(net: NetId, quote: &Quote, side: Side) -> Option<&'static mut FlowKey> {
    let key = KeySlot::Quoted.get().ok()?;
    key.net = net;
    key.client = quote.source;
    key.server = quote.destination;
    key.client_port = quote.source_port;
    key.server_port = quote.destination_port;
    key.protocol = quote.protocol;
    key.side = side as u8;
    key.reserved = 0;
    Some(key)
}
