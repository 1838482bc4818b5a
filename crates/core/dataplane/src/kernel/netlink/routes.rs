//! netd's routes and rules, and route lookups.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use futures_util::StreamExt;
use ipnetwork::IpNetwork;
use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteLwEnCapType, RouteMessage,
    RouteMetric, RouteProtocol, RouteScope, RouteType, RouteVia,
};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::{IpVersion, RouteMessageBuilder};

use super::addresses::family;
use super::{Netlink, NetlinkError, PROTOCOL, collect};
use crate::kernel_state::{Route, Rule};

/// Result of a route lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hop {
    /// The interface's index.
    pub(crate) index: u32,
    /// The neighbour to send to.
    pub(crate) address: IpAddr,
    /// Whether the route encapsulates packets, like those of MPLS and segment routing.
    pub(crate) is_encapsulating: bool,
}

/// The routes that netd relies on, each with its interface index.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// Added by netd.
    pub(crate) own: Vec<(u32, Route)>,
    /// Added by the kernel with an address: interface, table and destination.
    pub(crate) automatic: BTreeSet<(u32, u32, IpNetwork)>,
}

impl Netlink {
    /// Looks up the route of a packet; `None` if there is none.
    pub(crate) async fn hop(
        &self,
        destination: IpAddr,
        source: IpAddr,
    ) -> Result<Option<Hop>, NetlinkError> {
        let query = match (destination, source) {
            (IpAddr::V4(to), IpAddr::V4(from)) => RouteMessageBuilder::<Ipv4Addr>::new()
                .destination_prefix(to, 32)
                .source_prefix(from, 32)
                .build(),
            (IpAddr::V6(to), IpAddr::V6(from)) => RouteMessageBuilder::<Ipv6Addr>::new()
                .destination_prefix(to, 128)
                .source_prefix(from, 128)
                .build(),
            _ => return Ok(None),
        };
        let mut answers = std::pin::pin!(self.handle.route().get(query).execute());
        match answers.next().await {
            Some(Ok(answer)) => Ok(read_hop(&answer, destination)),
            Some(Err(error)) => {
                let error = NetlinkError::new("find the route to", destination, error);
                if error.is_unreachable() {
                    Ok(None)
                } else {
                    Err(error)
                }
            }
            None => Ok(None),
        }
    }

    pub(crate) async fn routes(&self) -> Result<Routes, NetlinkError> {
        let mut routes = Routes::default();
        for query in [
            RouteMessageBuilder::<Ipv4Addr>::new().build(),
            RouteMessageBuilder::<Ipv6Addr>::new().build(),
        ] {
            let messages = collect("list routes", self.handle.route().get(query).execute()).await?;
            for message in &messages {
                let RouteHeader {
                    protocol,
                    kind,
                    flags,
                    ..
                } = message.header;
                // A learnt path MTU is listed as a route, with the protocol of its parent.
                if flags.contains(RouteFlags::Cloned) {
                    continue;
                }
                if protocol == RouteProtocol::Other(PROTOCOL) && kind == RouteType::Unicast {
                    routes.own.extend(read_route(message));
                } else if protocol == RouteProtocol::Kernel {
                    let route = read_route(message);
                    routes
                        .automatic
                        .extend(route.map(|(index, it)| (index, it.table, it.destination)));
                }
            }
        }
        Ok(routes)
    }

    pub(crate) async fn add_route(&self, index: u32, route: &Route) -> Result<(), NetlinkError> {
        let request = self.handle.route().add(write_route(index, route));
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("add route", route.destination, e))
    }

    /// Adds one of [`Route::of_address`] as the kernel does: it is removed with its address, and
    /// comes after the routes of other interfaces to the same subnet.
    pub(crate) async fn restore_route(
        &self,
        index: u32,
        route: &Route,
    ) -> Result<(), NetlinkError> {
        /// `IP6_RT_PRIO_ADDRCONF`.
        const METRIC_V6: u32 = 256;
        let mut message = write_route(index, route);
        message.header.protocol = RouteProtocol::Kernel;
        if route.table == Route::LOCAL {
            message.header.kind = RouteType::Local;
            message.header.scope = RouteScope::Host;
        } else if route.destination.is_ipv6() {
            message.attributes.push(RouteAttribute::Priority(METRIC_V6));
        }
        let mut request = NetlinkMessage::from(RouteNetlinkMessage::NewRoute(message));
        request.header.flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_APPEND;
        let error = |e| NetlinkError::new("restore route", route.destination, e);
        let mut answers = self.handle.clone().request(request).map_err(error)?;
        while let Some(answer) = answers.next().await {
            if let NetlinkPayload::Error(answer) = answer.payload
                && answer.code.is_some()
            {
                return Err(error(rtnetlink::Error::NetlinkError(answer)));
            }
        }
        Ok(())
    }

    /// Drops packets to a network for which there is no other route: they must not take the default
    /// route.
    pub(crate) async fn add_blackhole(&self, network: IpNetwork) -> Result<(), NetlinkError> {
        let request = self.handle.route().add(blackhole(network)).replace();
        let result = request.execute().await;
        result.map_err(|e| NetlinkError::new("add blackhole route", network, e))
    }

    /// The networks of netd's blackhole routes.
    pub(crate) async fn blackholes(&self) -> Result<Vec<IpNetwork>, NetlinkError> {
        let query = RouteMessageBuilder::<Ipv6Addr>::new().build();
        let routes = self.handle.route().get(query).execute();
        let messages = collect("list blackhole routes", routes).await?;
        Ok(messages.iter().filter_map(read_blackhole).collect())
    }

    pub(crate) async fn remove_blackhole(&self, network: IpNetwork) -> Result<(), NetlinkError> {
        let request = self.handle.route().del(blackhole(network));
        let result = request.execute().await;
        result.map_err(|e| NetlinkError::new("remove blackhole route", network, e))
    }

    pub(crate) async fn remove_route(&self, index: u32, route: &Route) -> Result<(), NetlinkError> {
        let request = self.handle.route().del(write_route(index, route));
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("remove route", route.destination, e))
    }

    /// netd's rules.
    pub(crate) async fn rules(&self) -> Result<Vec<Rule>, NetlinkError> {
        let mut rules = Vec::new();
        for version in [IpVersion::V4, IpVersion::V6] {
            let messages = collect("list rules", self.handle.rule().get(version).execute()).await?;
            rules.extend(messages.iter().filter_map(read_rule));
        }
        Ok(rules)
    }

    pub(crate) async fn add_rule(&self, rule: &Rule) -> Result<(), NetlinkError> {
        let mut request = self.handle.rule().add();
        *request.message_mut() = write_rule(rule);
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("add rule from", rule.from, e))
    }

    pub(crate) async fn remove_rule(&self, rule: &Rule) -> Result<(), NetlinkError> {
        let request = self.handle.rule().del(write_rule(rule));
        request
            .execute()
            .await
            .map_err(|e| NetlinkError::new("remove rule from", rule.from, e))
    }
}

fn read_hop(message: &RouteMessage, destination: IpAddr) -> Option<Hop> {
    if message.header.kind != RouteType::Unicast {
        return None;
    }
    let mut hop = Hop {
        index: 0,
        address: destination,
        is_encapsulating: false,
    };
    for attribute in &message.attributes {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "dozens of attributes, four of use"
        )]
        match attribute {
            RouteAttribute::Oif(oif) => hop.index = *oif,
            RouteAttribute::EncapType(kind) => {
                hop.is_encapsulating = *kind != RouteLwEnCapType::None;
            }
            RouteAttribute::Gateway(address) => hop.address = read_ip(address)?,
            RouteAttribute::Via(RouteVia::Inet(v4)) => hop.address = IpAddr::V4(*v4),
            RouteAttribute::Via(RouteVia::Inet6(v6)) => hop.address = IpAddr::V6(*v6),
            _ => {}
        }
    }
    (hop.index != 0).then_some(hop)
}

fn blackhole(network: IpNetwork) -> RouteMessage {
    fn finish<T>(builder: RouteMessageBuilder<T>) -> RouteMessage {
        builder
            .kind(RouteType::BlackHole)
            .priority(u32::MAX)
            .protocol(RouteProtocol::Other(PROTOCOL))
            .build()
    }
    match network {
        IpNetwork::V4(v4) => {
            let builder = RouteMessageBuilder::<Ipv4Addr>::new();
            finish(builder.destination_prefix(v4.network(), v4.prefix()))
        }
        IpNetwork::V6(v6) => {
            let builder = RouteMessageBuilder::<Ipv6Addr>::new();
            finish(builder.destination_prefix(v6.network(), v6.prefix()))
        }
    }
}

fn read_blackhole(message: &RouteMessage) -> Option<IpNetwork> {
    let is_ours = message.header.protocol == RouteProtocol::Other(PROTOCOL);
    if !is_ours || message.header.kind != RouteType::BlackHole {
        return None;
    }
    let mut destinations = message.attributes.iter().filter_map(|it| {
        if let RouteAttribute::Destination(address) = it {
            read_ip(address)
        } else {
            None
        }
    });
    let length = message.header.destination_prefix_length;
    IpNetwork::new(destinations.next()?, length).ok()
}

fn write_route(index: u32, route: &Route) -> RouteMessage {
    match route.destination {
        IpNetwork::V4(destination) => {
            let mut builder = RouteMessageBuilder::<Ipv4Addr>::new()
                .destination_prefix(destination.network(), destination.prefix());
            if let Some(IpAddr::V4(gateway)) = route.gateway {
                builder = builder.gateway(gateway).onlink();
            } else {
                builder = builder.scope(RouteScope::Link);
            }
            if let Some(IpAddr::V4(source)) = route.source {
                builder = builder.pref_source(source);
            }
            finish(builder, index, route.table)
        }
        IpNetwork::V6(destination) => {
            let mut builder = RouteMessageBuilder::<Ipv6Addr>::new()
                .destination_prefix(destination.network(), destination.prefix());
            if let Some(IpAddr::V6(gateway)) = route.gateway {
                builder = builder.gateway(gateway).onlink();
            }
            if let Some(IpAddr::V6(source)) = route.source {
                builder = builder.pref_source(source);
            }
            finish(builder, index, route.table)
        }
    }
}

fn finish<T>(builder: RouteMessageBuilder<T>, index: u32, table: u32) -> RouteMessage {
    builder
        .output_interface(index)
        .table_id(table)
        .protocol(RouteProtocol::Other(PROTOCOL))
        .build()
}

fn read_route(message: &RouteMessage) -> Option<(u32, Route)> {
    let any = if message.header.address_family == AddressFamily::Inet {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED)
    } else {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED)
    };
    let mut index = None;
    let mut table = u32::from(message.header.table);
    let (mut destination, mut gateway, mut source) = (any, None, None);
    for attribute in &message.attributes {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "dozens of attributes, five of use"
        )]
        match attribute {
            RouteAttribute::Oif(oif) => index = Some(*oif),
            RouteAttribute::Table(number) => table = *number,
            RouteAttribute::Destination(address) => destination = read_ip(address)?,
            RouteAttribute::Gateway(address) => gateway = read_ip(address),
            RouteAttribute::PrefSource(address) => source = read_ip(address),
            _ => {}
        }
    }
    let destination = IpNetwork::new(destination, message.header.destination_prefix_length).ok()?;
    Some((
        index?,
        Route {
            table,
            destination,
            gateway,
            source,
        },
    ))
}

pub(super) fn read_mtu(metrics: &[RouteMetric]) -> Option<u32> {
    metrics.iter().find_map(|it| {
        if let RouteMetric::Mtu(mtu) = it {
            Some(*mtu)
        } else {
            None
        }
    })
}

pub(super) fn read_ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(v4) => Some(IpAddr::V4(*v4)),
        RouteAddress::Inet6(v6) => Some(IpAddr::V6(*v6)),
        RouteAddress::Mpls(_) | RouteAddress::Other(_) | _ => None,
    }
}

fn write_rule(rule: &Rule) -> RuleMessage {
    let mut message = RuleMessage::default();
    message.header.family = family(rule.from);
    message.header.src_len = if rule.from.is_ipv4() { 32 } else { 128 };
    message.header.table = u8::try_from(rule.table).unwrap_or(RouteHeader::RT_TABLE_UNSPEC);
    message.header.action = RuleAction::ToTable;
    message.attributes = vec![
        RuleAttribute::Source(rule.from),
        RuleAttribute::Table(rule.table),
        RuleAttribute::Priority(rule.priority),
        RuleAttribute::Protocol(RouteProtocol::Other(PROTOCOL)),
    ];
    message
}

fn read_rule(message: &RuleMessage) -> Option<Rule> {
    let mut ours = false;
    let mut from = None;
    let mut priority = 0;
    let mut table = u32::from(message.header.table);
    for attribute in &message.attributes {
        #[expect(
            clippy::wildcard_enum_match_arm,
            reason = "dozens of attributes, four of use"
        )]
        match attribute {
            RuleAttribute::Protocol(protocol) => ours = *protocol == RouteProtocol::Other(PROTOCOL),
            RuleAttribute::Source(address) => from = Some(*address),
            RuleAttribute::Priority(number) => priority = *number,
            RuleAttribute::Table(number) => table = *number,
            _ => {}
        }
    }
    ours.then_some(Rule {
        from: from?,
        table,
        priority,
    })
}
