//! Delivery of a packet to a local task, another node or an uplink.

pub(crate) mod policy;

use abi::{
    Address, Delivery, DropReason, Endpoint, EndpointKey, EndpointKind, Flow, MeshDirection,
    MeshHeader, NetId, Seen, Settings, Verdict, delivery,
};

use crate::{
    encapsulation,
    flows::Translation,
    maps::{ENDPOINTS, SETTINGS, first},
    rewrite, route,
    skb::Skb,
};

/// This node's settings.
#[inline(always)]
pub(crate) fn settings() -> Result<&'static Settings, DropReason> {
    first(&SETTINGS)
        .filter(|settings| settings.vxlan_ifindex != 0)
        .ok_or(DropReason::NotReady)
}

/// Looks up an endpoint by address.
#[inline(always)]
pub(crate) fn endpoint(net: NetId, address: &Address) -> Option<Endpoint> {
    let endpoint = ENDPOINTS.get_ptr(EndpointKey {
        net,
        address: *address,
    })?;
    // SAFETY: the pointer came from the map during this run; the copy is one of whole words, and a
    // value that is replaced meanwhile is read as either.
    Some(unsafe { *endpoint })
}

/// Delivers to the endpoint that has the packet's destination address.
#[inline(always)]
pub(crate) fn to_endpoint(
    skb: Skb,
    net: NetId,
    endpoint: &Endpoint,
) -> Result<Verdict, DropReason> {
    if EndpointKind::from_u8(endpoint.kind) != Some(EndpointKind::Task) {
        return Err(DropReason::NoEndpoint);
    }
    if endpoint.vtep != 0 {
        return encapsulation::send(skb, settings()?, net, endpoint.vtep);
    }
    rewrite::to_task(skb, endpoint.mac)?;
    Ok(Verdict::peer(endpoint.ifindex))
}

/// Delivers as the translation says.
#[inline(always)]
pub(crate) fn by_translation(
    skb: Skb,
    net: NetId,
    flow: &Translation,
    direction: MeshDirection,
) -> Result<Verdict, DropReason> {
    let direction = marked(direction, flow.seen);
    let path = (flow.delivery, flow.backend, direction);
    send(skb, net, path, &flow.client, &flow.peer)
}

/// Delivers as the flow entry of this direction says.
#[inline(always)]
pub(crate) fn by_entry(
    skb: Skb,
    net: NetId,
    flow: &Flow,
    direction: MeshDirection,
) -> Result<Verdict, DropReason> {
    let direction = marked(direction, flow.seen);
    let path = (flow.delivery, flow.backend, direction);
    send(skb, net, path, &flow.client, &flow.peer)
}

/// The direction in the mesh header, given the flow's flags.
#[inline(always)]
fn marked(direction: MeshDirection, seen: u32) -> MeshDirection {
    if seen & Seen::ONE_WAY != 0 {
        MeshDirection::ForwardDirect
    } else {
        direction
    }
}

#[inline(always)]
fn send(
    skb: Skb,
    net: NetId,
    (delivery, backend, direction): (Delivery, u32, MeshDirection),
    client: &Address,
    frontend: &Address,
) -> Result<Verdict, DropReason> {
    let Delivery { target, mac, kind } = delivery;
    match kind {
        delivery::TASK => {
            rewrite::to_task(skb, mac)?;
            Ok(Verdict::peer(target))
        }
        delivery::NODE => {
            rewrite::to_task(skb, mac)?;
            Ok(Verdict::device(target))
        }
        delivery::TUNNEL => encapsulation::send(skb, settings()?, net, target),
        delivery::MESH => {
            let mesh = MeshHeader {
                backend,
                previous: delivery.previous(),
                direction,
            };
            skb.store(0, &mesh.to_addresses())?;
            encapsulation::send(skb, settings()?, net, target)
        }
        delivery::UPLINK | delivery::DIRECT => Ok(route::redirect(skb, target, client, frontend)),
        _ => Err(DropReason::NoEndpoint),
    }
}
