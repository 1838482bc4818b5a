//! The bind(2) hook.

use abi::{Address, DropReason, Netns, ReplyKey, Service, endpoint, netns, protocol, service_flag};

use super::{ADDRESS_IN_USE, ALLOW, Dial, frontend};
use crate::{deliver, mesh};

/// Refuses to bind published ports of the node: the socket would never receive a packet.
#[inline(always)]
pub(crate) fn run(dial: Dial) -> i32 {
    match super::netns(dial) {
        Some(netns) if is_taken(dial, netns) => {
            super::refuse(dial, DropReason::PortReserved, ADDRESS_IN_USE)
        }
        Some(netns) if is_unseen_server(dial, netns) => {
            if let Some(role) = super::role(dial) {
                role.is_server = 1;
            }
            ALLOW
        }
        Some(_) | None => ALLOW,
    }
}

/// Whether a later policy could take the socket for a client's: its port is ephemeral, and its requests are not recorded.
#[inline(always)]
fn is_unseen_server(dial: Dial, namespace: &Netns) -> bool {
    if namespace.flags & netns::NODE != 0
        || !dial.is(protocol::UDP)
        || dial.port() < ReplyKey::FIRST_EPHEMERAL
    {
        return false;
    }
    let mut index = 0;
    while index < Netns::NETWORKS && namespace.networks[index].net.0 != 0 {
        let network = &namespace.networks[index];
        let address = if network.v4.is_unspecified() {
            &network.v6
        } else {
            &network.v4
        };
        if deliver::endpoint(network.net, address)
            .is_some_and(|it| it.flags & endpoint::GUARDED != 0)
        {
            return false;
        }
        index += 1;
    }
    true
}

#[inline(always)]
fn is_taken(dial: Dial, namespace: &Netns) -> bool {
    if namespace.flags & netns::NODE == 0 || !dial.is_balanced() {
        return false;
    }
    let header = dial.header();
    if frontend::published(&header).is_some_and(is_exclusive) {
        return true;
    }
    // Binding the IPv6 wildcard address also takes the IPv4 port, unless `IPV6_V6ONLY` is set.
    header.destination.is_unspecified()
        && mesh::published_on(&header, Address::ANY_V4).is_some_and(is_exclusive)
}

#[inline(always)]
const fn is_exclusive(service: &Service) -> bool {
    service.flags & service_flag::SHARED == 0
}
