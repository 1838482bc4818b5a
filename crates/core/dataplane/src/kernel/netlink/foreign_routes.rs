//! Routes of other programs.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteProtocol, RouteType,
};

use super::routes::{read_ip, read_mtu};
use super::{Netlink, NetlinkError, PROTOCOL, collect};

impl Netlink {
    /// Destinations of all routes, local addresses included, except netd's own routes and those
    /// through `links`.
    pub(crate) async fn destinations(
        &self,
        links: &BTreeSet<u32>,
    ) -> Result<Vec<IpNetwork>, NetlinkError> {
        self.map_routes(|it| destination(it, links)).await
    }

    /// Interface index, destination and MTU of the routes that have one, in all tables.
    pub(crate) async fn route_mtus(&self) -> Result<Vec<(u32, IpNetwork, u32)>, NetlinkError> {
        self.map_routes(|it| mtus(it).unwrap_or_default()).await
    }

    async fn map_routes<I: IntoIterator>(
        &self,
        read: impl Fn(&RouteMessage) -> I,
    ) -> Result<Vec<I::Item>, NetlinkError> {
        let mut all = Vec::new();
        for query in [
            RouteMessageBuilder::<Ipv4Addr>::new().build(),
            RouteMessageBuilder::<Ipv6Addr>::new().build(),
        ] {
            let routes = collect("list routes", self.handle.route().get(query).execute()).await?;
            all.extend(routes.iter().flat_map(&read));
        }
        Ok(all)
    }
}

fn mtus(route: &RouteMessage) -> Option<Vec<(u32, IpNetwork, u32)>> {
    let mut address = if route.header.address_family == AddressFamily::Inet {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let (mut links, mut mtu) = (Vec::new(), None);
    for attribute in &route.attributes {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "dozens of attributes, four of use"
        )]
        match attribute {
            RouteAttribute::Oif(index) => links.push(*index),
            RouteAttribute::MultiPath(hops) => {
                links.extend(hops.iter().map(|it| it.interface_index))
            }
            RouteAttribute::Destination(it) => address = read_ip(it)?,
            RouteAttribute::Metrics(metrics) => mtu = read_mtu(metrics),
            _ => {}
        }
    }
    // A learnt path MTU expires without a notification.
    let mtu = mtu.filter(|_| !route.header.flags.contains(RouteFlags::Cloned))?;
    let destination = IpNetwork::new(address, route.header.destination_prefix_length).ok()?;
    Some(links.into_iter().map(|it| (it, destination, mtu)).collect())
}

fn destination(route: &RouteMessage, ours: &BTreeSet<u32>) -> Option<IpNetwork> {
    let has_route = matches!(route.header.kind, RouteType::Unicast | RouteType::Local);
    if !has_route || route.header.protocol == RouteProtocol::Other(PROTOCOL) {
        return None;
    }
    let mut destination = None;
    for attribute in &route.attributes {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "dozens of attributes, two of use"
        )]
        match attribute {
            RouteAttribute::Oif(index) if ours.contains(index) => return None,
            RouteAttribute::Destination(RouteAddress::Inet(v4)) => {
                destination = Some(IpAddr::V4(*v4));
            }
            RouteAttribute::Destination(RouteAddress::Inet6(v6)) => {
                destination = Some(IpAddr::V6(*v6));
            }
            _ => {}
        }
    }
    // Default routes have no destination.
    IpNetwork::new(destination?, route.header.destination_prefix_length).ok()
}
