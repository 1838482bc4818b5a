//! Service lookup and backend selection for new flows.

mod affinity;
mod allowed;
mod load_based;
mod locality;
mod pick;

use abi::{
    Algorithm, Backend, Delivery, DropReason, EndpointKey, Header, NetId, Service, ServiceKey,
    backend_state, delivery, pick_index, protocol, tcp,
};

pub(crate) use self::allowed::{check as check_client, check_listed, spend};
pub(crate) use self::pick::Request;
use crate::{
    flows::Opening,
    maps::{BACKENDS, ENDPOINTS, PICKS, SERVICES},
};

/// The service of a VIP: by port, else the wildcard for the whole address.
#[inline(always)]
pub(crate) fn service(net: NetId, header: &Header) -> Option<&'static Service> {
    let mut key = ServiceKey {
        net,
        address: header.destination,
        port: header.destination_port,
        protocol: header.protocol,
        reserved: 0,
    };
    let service = SERVICES.get_ptr(key).or_else(|| {
        key.port = 0;
        key.protocol = 0;
        SERVICES.get_ptr(key)
    })?;
    // SAFETY: the pointer came from the map during this run. A value that user space replaces at
    // the same moment may be read half old, half new: offset and length of either lie inside
    // `picks`, whose old range keeps its content until long after this run.
    Some(unsafe { &*service })
}

/// The service for all ports of a VIP.
#[inline(always)]
pub(crate) fn wildcard(net: NetId, header: &Header) -> Option<&'static Service> {
    let service = SERVICES.get_ptr(ServiceKey {
        net,
        address: header.destination,
        ..ServiceKey::default()
    })?;
    // SAFETY: as in `service`.
    Some(unsafe { &*service })
}

/// Whether the packet may open a flow to this service.
///
/// In the middle of a connection only Maglev hashing finds the backend that was chosen before, by this
/// node or another one.
#[inline(always)]
pub(crate) fn admit(service: &Service, header: &Header) -> Result<(), DropReason> {
    if service.table_length == 0 {
        return Err(DropReason::NoBackend);
    }
    if header.protocol != protocol::TCP || tcp::is_initial(header.flags) || !header.has_transport()
    {
        return Ok(());
    }
    let is_closing = header.flags & (tcp::RST | tcp::FIN) != 0;
    if is_closing || Algorithm::from_u32(service.algorithm) != Some(Algorithm::Maglev) {
        return Err(DropReason::NoFlow);
    }
    Ok(())
}

/// Selects a backend for a new flow; `attempt` counts from 0 and selects others. Inlined, because
/// socket hooks have no stack left for another frame.
#[inline(always)]
pub(crate) fn choose(
    service: &Service,
    header: &Header,
    attempt: u32,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    let request = &mut opening.request;
    request.client = header.source;
    request.server = header.destination;
    request.client_port = header.source_port;
    request.server_port = header.destination_port;
    request.protocol = header.protocol;
    let id = pick::pick_backend(service, request, attempt);
    set_backend(service, id, header, opening)
}

/// The backend in the previous Maglev table, for a packet in the middle of a connection that this
/// node does not know; 0 for none, or if both tables have the same backend. Call after [`choose`].
#[inline(never)]
pub(crate) fn previous_backend(service: &Service, header: &Header, opening: &Opening) -> u32 {
    if service.previous_length == 0
        || header.protocol != protocol::TCP
        || tcp::is_initial(header.flags)
        || !header.has_transport()
    {
        return 0;
    }
    let index = pick_index(
        pick::maglev(service, &opening.request),
        service.previous_length,
    );
    match PICKS.get(service.previous_offset.wrapping_add(index)) {
        Some(id) if *id != opening.backend && BACKENDS.get_ptr(*id).is_some() => *id,
        _ => 0,
    }
}

/// Sets the backend of the new flow.
#[inline(never)]
pub(crate) fn set_backend(
    service: &Service,
    id: u32,
    header: &Header,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    let backend = BACKENDS.get_ptr(id).ok_or(DropReason::NoBackend)?;
    // SAFETY: the pointer came from the map during this run; numbers are never given again while a
    // flow can hold them, so the value does not change under it.
    let backend: &Backend = unsafe { &*backend };
    opening.service = service.id;
    opening.backend = id;
    opening.address = backend.address;
    opening.port = if backend.port == 0 {
        header.destination_port
    } else {
        backend.port
    };
    delivery_to(backend, &mut opening.forward)
}

/// Maximum number of attempts to avoid an unresponsive backend.
const ATTEMPTS: u32 = 4;

/// As [`choose`], but avoids the backend that has not answered the client, if there is another.
#[inline(always)]
pub(crate) fn choose_other(
    service: &Service,
    header: &Header,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    let mut attempt = 0;
    while attempt < ATTEMPTS {
        choose_out_of_line(service, header, attempt, opening)?;
        if opening.backend != opening.avoid {
            break;
        }
        attempt += 1;
    }
    Ok(())
}

/// [`choose`] with its own stack frame.
#[inline(never)]
fn choose_out_of_line(
    service: &Service,
    header: &Header,
    attempt: u32,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    choose(service, header, attempt, opening)
}

/// Whether a backend is draining or removed.
#[inline(never)]
pub(crate) fn is_leaving(id: u32) -> bool {
    let Some(backend) = BACKENDS.get_ptr(id) else {
        return true;
    };
    // SAFETY: as in `choose`.
    let backend: &Backend = unsafe { &*backend };
    backend.state == backend_state::DRAINING
}

/// Delivery from this node to a backend.
#[inline(never)]
pub(crate) fn delivery_to(backend: &Backend, delivery: &mut Delivery) -> Result<(), DropReason> {
    if backend.vtep != 0 {
        delivery.target = backend.vtep;
        delivery.mac = [0; 6];
        delivery.kind = delivery::TUNNEL;
        return Ok(());
    }
    let key = EndpointKey {
        net: backend.net,
        address: backend.address,
    };
    let endpoint = ENDPOINTS.get_ptr(key).ok_or(DropReason::NoBackend)?;
    // SAFETY: the pointer came from the map during this run.
    let endpoint = unsafe { &*endpoint };
    delivery.target = endpoint.ifindex;
    delivery.mac = endpoint.mac;
    delivery.kind = delivery::TASK;
    Ok(())
}
