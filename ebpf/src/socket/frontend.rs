//! Frontend lookup for the socket hooks.

use abi::{
    Address, DropReason, EndpointKind, Header, NetId, Netns, Service, endpoint, netns,
    netns_network, service_flag,
};

use super::Dial;
use crate::{
    balance, deliver,
    maps::{ADDRESSES, SETTINGS, first},
    mesh,
};

/// The frontend that a process connects to.
#[derive(Clone, Copy)]
pub(super) struct Frontend {
    pub(super) service: &'static Service,
    /// The VIP's network, or the ingress network.
    pub(super) net: NetId,
}

/// Looks up the frontend for `header`, and sets the source address that the backend will see.
/// `None` if the destination is not a frontend, or is translated per packet.
///
/// # Errors
/// [`DropReason::NoPort`] for a VIP without this port.
#[inline(always)]
pub(super) fn find(
    dial: Dial,
    namespace: &'static Netns,
    header: &mut Header,
) -> Result<Option<Frontend>, DropReason> {
    let mut index = 0;
    while index < Netns::NETWORKS {
        let network = &namespace.networks[index];
        index += 1;
        if network.net.0 == 0 {
            break;
        }
        header.source = if header.destination.is_v4() {
            network.v4
        } else {
            network.v6
        };
        let net = network.net;
        if namespace.flags & netns::NODE != 0 {
            let service = published(header).filter(|it| {
                it.flags & service_flag::NOT_FOR_NODE == 0 && dial.can_send_from(&header.source)
            });
            return Ok(service.map(|service| Frontend { service, net }));
        }
        let Some(endpoint) = deliver::endpoint(net, &header.destination) else {
            continue;
        };
        let is_vip = EndpointKind::from_u8(endpoint.kind) == Some(EndpointKind::Vip);
        if !is_vip || network.flags & netns_network::PER_PACKET != 0 {
            return Ok(None);
        }
        // The flag and the frontends do not change at the same moment.
        let service = (endpoint.flags & endpoint::ALL_PORTS != 0)
            .then(|| balance::wildcard(net, header))
            .flatten()
            .or_else(|| balance::service(net, header))
            .ok_or(DropReason::NoPort)?;
        return Ok(Some(Frontend { service, net }));
    }
    Ok(None)
}

/// The service that publishes the port, if the address is one of the node's own. A port on all addresses leaves the other
/// loopback addresses to the host.
#[inline(always)]
pub(super) fn published(header: &Header) -> Option<&'static Service> {
    let any = if header.destination.is_v4() {
        Address::ANY_V4
    } else {
        Address::UNSPECIFIED
    };
    let is_addressed = first(&SETTINGS).is_some_and(|settings| settings.addressed_ports != 0);
    let service = is_addressed
        .then(|| mesh::published_on(header, header.destination))
        .flatten()
        .or_else(|| {
            mesh::published_on(header, any).filter(|_| !header.destination.is_other_loopback())
        })?;
    let is_own = is_loopback(&header.destination)
        || header.destination == any
        || ADDRESSES.get_ptr(header.destination).is_some();
    (is_own && service.flags & service_flag::STANDBY == 0).then_some(service)
}

#[inline(always)]
fn is_loopback(address: &Address) -> bool {
    if address.is_v4() {
        address.v4_word().to_ne_bytes()[0] == 127
    } else {
        *address == LOOPBACK_V6
    }
}

/// `::1`.
const LOOPBACK_V6: Address =
    Address::from_v6_octets([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
