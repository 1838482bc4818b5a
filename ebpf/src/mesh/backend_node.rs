//! Client packets at the backend's node: translates them, and records the ingress node for the
//! replies.

use abi::{
    Backend, Delivery, Direction, DropReason, FlowKey, Header, MeshDirection, MeshHeader, Settings,
    Side, Verdict, delivery, protocol, tcp,
};

use super::previous;
use crate::{
    answer::{self, ReplyPath},
    balance, deliver, flows,
    flows::{FastPath, Opening, Translation},
    maps::{BACKENDS, KeySlot},
    recent, rewrite, route,
    skb::Skb,
    vip,
};

/// Delivers the packet to the backend in its mesh header.
#[inline(never)]
pub(super) fn forward(
    skb: Skb,
    settings: &Settings,
    mesh: &MeshHeader,
    vtep: u32,
    header: &Header,
) -> Result<Verdict, DropReason> {
    let net = settings.ingress_net;
    let Some(backend) = BACKENDS.get_ptr(mesh.backend) else {
        // The backend is not known yet or already removed. Dropped silently, since the ingress node
        // may not know of the change yet.
        return if previous::may_relay(mesh, header) {
            Ok(Verdict::UNDECIDED)
        } else {
            Err(DropReason::UnknownBackend)
        };
    };
    // SAFETY: as in `balance::choose`.
    let backend: &Backend = unsafe { &*backend };
    if backend.vtep != 0 || backend.net != net {
        return Err(DropReason::NotLocal);
    }
    if backend.address.is_v4() != header.destination.is_v4() {
        return Err(DropReason::BadMesh);
    }
    let port = if backend.port == 0 {
        header.destination_port
    } else {
        backend.port
    };
    let key = KeySlot::Arrived.get()?;
    // Field by field, to save stack.
    key.net = net;
    key.client = header.source;
    key.server = backend.address;
    key.client_port = header.source_port;
    key.server_port = port;
    key.protocol = header.protocol;
    key.side = Side::Reverse as u8;
    key.reserved = 0;
    let is_unchanged = match flows::fast_path_single(skb, key, Direction::Forward, header) {
        FastPath::Hit(flow) => {
            let is_direct = flow.delivery.kind == delivery::DIRECT;
            let is_same = is_direct == wants_direct(mesh) && flow.via == vtep;
            Some(is_same && flow.delivery.previous() == mesh.relay())
        }
        FastPath::Miss | FastPath::Slow if flows::note_vacancy(key, header) => None,
        FastPath::Miss | FastPath::Slow => {
            // The routes may have changed since the last validation.
            let owned = flows::by_owner(skb, key, Direction::Forward, header);
            owned.map(|flow| {
                flow.via == vtep
                    && !wants_direct(mesh)
                    && flow.delivery.kind == delivery::MESH
                    && flow.delivery.previous() == mesh.relay()
            })
        }
    };
    if let Some(is_unchanged) = is_unchanged {
        if !is_unchanged {
            update_ingress(skb, mesh, vtep, header, key);
        }
        rewrite::destination(skb, header, &backend.address, port)?;
    } else {
        let known = port_translated(skb, mesh, vtep, header, key);
        if known.is_none() && previous::may_relay(mesh, header) {
            return Ok(Verdict::UNDECIDED);
        }
        if known.is_none()
            && let Err(reason) = open(skb, mesh, vtep, header, backend)
        {
            let backend = mesh.backend;
            return answer::reject(skb, header, reason, ReplyPath::Mesh { vtep, backend });
        }
        vip::apply_forward(skb, header, flows::translation()?)?;
    }
    let task = recent::endpoint(net, &backend.address).ok_or(DropReason::UnknownBackend)?;
    if task.vtep != 0 {
        return Err(DropReason::NotLocal);
    }
    deliver::to_endpoint(skb, net, task)
}

/// Updates a flow whose client port is translated, and sets the port in `key`.
#[inline(never)]
fn port_translated(
    skb: Skb,
    mesh: &MeshHeader,
    vtep: u32,
    header: &Header,
    key: &mut FlowKey,
) -> Option<&'static Translation> {
    // The flow of the same client and frontend has another backend: it entered here, through an
    // address that has moved since, or was reassigned.
    if !flows::translates_to(key.net, header, mesh.backend) {
        return None;
    }
    let flow = flows::forward(skb, key.net, header)?;
    key.client_port = flow.client_port;
    update_ingress(skb, mesh, vtep, header, key);
    Some(flow)
}

/// Sends the flow's replies through the node that this packet came from.
#[inline(never)]
fn update_ingress(skb: Skb, mesh: &MeshHeader, vtep: u32, header: &Header, key: &FlowKey) {
    if let Ok(opening) = Opening::slot() {
        set_reply_path(skb, mesh, vtep, header, &mut opening.reply);
        flows::set_ingress(key, vtep, &opening.reply);
    }
}

/// Sets the delivery of replies: directly to the client, if the ingress node asks for it and this
/// node has a route, else through the ingress node.
#[inline(always)]
fn set_reply_path(skb: Skb, mesh: &MeshHeader, vtep: u32, header: &Header, reply: &mut Delivery) {
    reply.target = vtep;
    reply.set_previous(mesh.relay());
    reply.kind = delivery::MESH;
    if wants_direct(mesh) {
        let ifindex = route::reply_interface(skb, header);
        if ifindex != 0 {
            reply.target = ifindex;
            reply.mac = [0; 6];
            reply.kind = delivery::DIRECT;
        }
    }
}

#[inline(always)]
fn wants_direct(mesh: &MeshHeader) -> bool {
    mesh.direction == MeshDirection::ForwardDirect
}

#[inline(never)]
fn open(
    skb: Skb,
    mesh: &MeshHeader,
    vtep: u32,
    header: &Header,
    backend: &Backend,
) -> Result<(), DropReason> {
    // The last packet of a closed or unknown connection.
    let is_last = header.protocol == protocol::TCP && header.flags & (tcp::FIN | tcp::RST) != 0;
    if is_last && header.has_transport() {
        return Err(DropReason::NoFlow);
    }
    let opening = Opening::slot()?;
    opening.net = backend.net;
    opening.client = header.source;
    opening.backend = mesh.backend;
    opening.address = backend.address;
    opening.port = if backend.port == 0 {
        header.destination_port
    } else {
        backend.port
    };
    opening.service = 0;
    balance::delivery_to(backend, &mut opening.forward)?;
    set_reply_path(skb, mesh, vtep, header, &mut opening.reply);
    opening.via = vtep;
    opening.seen = 0;
    flows::open_from_mesh(skb, header, opening)?;
    opening.set_translation()
}
