//! The ports in host mode that addresses follow. Only commands change their order, so a failure never does.

use std::net::IpAddr;

use formats::Format;
use model::PublishMode;
use model::edge::{FollowedPorts, HostPort, is_web, port_names};
use model::spec::{Mode, ServiceSpec};

use super::{BadEdge, change};
use crate::command::CommandError;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, NodeContainers, Service, StandalonePort};
use crate::scheduler::meets;
use crate::state::{Refusal, State};

/// The first format with them.
pub const ADDRESS_PORTS_SINCE: Format = Format::new(9);

/// The ports of all services: HTTP and HTTPS first, then by the age of the service.
#[must_use]
pub fn automatic_ports(state: &State) -> FollowedPorts {
    let mut services = Vec::from_iter(state.all::<Service>());
    services.sort_by_key(|it| (!host_ports(&it.spec).any(is_web), it.meta.created));
    let mut order = Vec::new();
    for service in services {
        add(&mut order, None, &service.spec);
    }
    let mut ports = FollowedPorts {
        order,
        is_automatic: true,
        minor: Vec::new(),
    };
    tidy(state, &mut ports);
    ports
}

/// Replaces the ports of an address, and returns that.
///
/// # Errors
/// When it does not exist, there are too many ports, or a node is not upgraded.
pub fn set_address_ports(
    draft: &mut Draft,
    address: IpAddr,
    ports: FollowedPorts,
) -> Result<FloatingAddress, CommandError> {
    if ports != FollowedPorts::default() && draft.format() < ADDRESS_PORTS_SINCE {
        return Err(Refusal::Format {
            what: "a port of a floating address".to_owned(),
        }
        .into());
    }
    if ports.order.len() > FollowedPorts::MAX {
        return Err(CommandError::Limit {
            owner: "an address",
            limit: FollowedPorts::MAX as u64,
            what: "ports",
            wanted: ports.order.len() as u64,
        });
    }
    change(draft, |edge| {
        let it = edge
            .addresses
            .get_mut(&address)
            .ok_or(BadEdge::NoAddress(address))?;
        it.ports = ports;
        Ok(it.clone())
    })
}

/// Adds the new ports of a stored service to the automatic lists.
pub(crate) fn follow_ports(draft: &mut Draft, before: Option<&ServiceSpec>, spec: &ServiceSpec) {
    let Some(edge) = draft
        .get::<Edge>(Edge::ID)
        .filter(|_| has_new_ports(before, spec))
    else {
        return;
    };
    let mut addresses = edge.addresses.clone();
    for it in addresses.values_mut().filter(|it| it.ports.is_automatic) {
        if unlisted_server(draft, it, before, spec).is_some() {
            it.ports.order = occupied(draft, &it.ports.order, before, spec);
            continue;
        }
        let is_new = host_ports(spec).any(|port| !it.ports.order.contains(&port));
        add(&mut it.ports.order, before, spec);
        if is_new {
            forget_vacant(draft, &mut it.ports.order, spec);
        }
        tidy(draft, &mut it.ports);
    }
    if addresses != edge.addresses {
        draft.change(Edge::ID, |it: &mut Edge| it.addresses = addresses);
    }
}

/// A list without the vacant ports that a service brings back, other than those of HTTP.
fn occupied(
    state: &State,
    order: &[HostPort],
    before: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Vec<HostPort> {
    let others = state
        .all::<Service>()
        .map(|it| &it.spec)
        .filter(|it| it.name != spec.name);
    let published = Vec::from_iter(others.chain(before).flat_map(host_ports));
    let returns = |port: &HostPort| {
        !is_web(*port) && !published.contains(port) && host_ports(spec).any(|it| it == *port)
    };
    order.iter().copied().filter(|it| !returns(it)).collect()
}

/// A server that no list can name, and from which the new ports of a service would take an address. A proxy yields only to
/// one that may be another.
fn unlisted_server(
    state: &State,
    address: &FloatingAddress,
    before: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Option<String> {
    if is_everywhere(spec) || host_ports(spec).next().is_none() {
        return None;
    }
    let order = occupied(state, &address.ports.order, before, spec);
    if host_ports(spec).all(|it| order.contains(&it)) {
        return None;
    }
    let is_proxy = host_ports(spec).any(is_web);
    let is_eligible = |node| {
        state
            .get::<Node>(node)
            .is_some_and(|it| meets(it, &address.constraints))
    };
    let nodes = state
        .all::<NodeContainers>()
        .filter(|it| is_eligible(it.id));
    let container = nodes.flat_map(|it| &it.containers).find(|it| {
        it.ports
            .iter()
            .any(|it| is_public(it) && (!is_proxy || [80, 443].contains(&it.port)))
    });
    let is_on_host = |it: &&ServiceSpec| {
        let container = it.task.process.container.as_ref();
        container.is_some_and(|it| it.host_access.has_host_network)
            && !it.mode.is_job()
            && !is_everywhere(it)
    };
    let mut services = state
        .all::<Service>()
        .map(|it| &it.spec)
        .filter(|it| !is_proxy && it.name != spec.name);
    container
        .map(|it| format!("container {}", it.name))
        .or_else(|| {
            services
                .find(is_on_host)
                .map(|it| format!("service {}", it.name))
        })
}

pub(super) fn is_public(port: &StandalonePort) -> bool {
    port.address.is_none_or(|it| !it.is_loopback())
}

/// A warning for each address that does not follow a service because of such a server, or cannot follow it everywhere.
pub(in crate::command) fn unfollowed(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let before = state
        .named::<Service>(spec.name.as_str())
        .map(|it| &it.spec);
    let warning = |(address, it): (&IpAddr, &FloatingAddress)| {
        let mut order = it.ports.order.clone();
        if it.ports.is_automatic {
            add(&mut order, None, spec);
        }
        match unlisted_server(state, it, before, spec).filter(|_| it.ports.is_automatic) {
            Some(server) => Some(format!(
                "address {address} does not follow {}, since {server} may answer on it: if it should, run `netctl address update {address} --port {}`",
                spec.name,
                port_names(&order).join(",")
            )),
            None => beyond(state, (*address, it), &order, spec),
        }
    };
    state
        .all::<Edge>()
        .flat_map(|it| &it.addresses)
        .filter_map(warning)
        .collect()
}

/// A warning if a service with the first port of an address may run where that cannot go.
fn beyond(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    order: &[HostPort],
    spec: &ServiceSpec,
) -> Option<String> {
    let first = order
        .first()
        .filter(|first| spec.mode != Mode::Global && host_ports(spec).any(|it| it == **first))?;
    let node = state.all::<Node>().find(|it| {
        meets(it, &spec.task.placement.constraints) && !meets(it, &floating.constraints)
    })?;
    Some(format!(
        "address {address} loses {} if {} runs only on a node such as {}: give the service the constraints of the address",
        port_names([first]).concat(),
        spec.name,
        node.description.hostname
    ))
}

/// Such warnings of all services.
#[must_use]
pub fn stray_services(state: &State, address: IpAddr, floating: &FloatingAddress) -> Vec<String> {
    let services = state.all::<Service>();
    services
        .filter_map(|it| beyond(state, (address, floating), &floating.ports.order, &it.spec))
        .collect()
}

/// A warning for each address whose automatic list has to choose between this service and another.
pub(in crate::command) fn warnings(
    state: &State,
    spec: &ServiceSpec,
    coming: &[ServiceSpec],
) -> Vec<String> {
    let own = Vec::from_iter(host_ports(spec));
    if own.is_empty() || is_agent(spec) {
        return Vec::new();
    }
    let others = state
        .all::<Service>()
        .map(|it| &it.spec)
        .chain(coming)
        .filter(|it| {
            it.name != spec.name && !is_agent(it) && !(is_everywhere(it) && is_everywhere(spec))
        });
    let Some(rival) = others
        .into_iter()
        .find(|it| host_ports(it).any(|it| !own.contains(&it)))
    else {
        return Vec::new();
    };
    let addresses = state
        .all::<Edge>()
        .flat_map(|it| &it.addresses)
        .filter(|it| it.1.ports.is_automatic);
    let warning = |(address, it): (&IpAddr, &FloatingAddress)| {
        let mut order = it.ports.order.clone();
        add(&mut order, None, rival);
        add(&mut order, None, spec);
        format!(
            "address {address} serves only one of {} and {} where no node has both: put the most important port first in `netctl address update {address} --port {}`",
            spec.name,
            rival.name,
            port_names(&order).join(",")
        )
    };
    addresses.map(warning).collect()
}

/// A warning for each port of a given list that no service publishes in host mode.
#[must_use]
pub fn unpublished_ports(state: &State, ports: &FollowedPorts) -> Vec<String> {
    let is_published = |port: &HostPort| {
        state
            .all::<Service>()
            .flat_map(|it| &it.endpoint.ports)
            .any(|it| it.spec.mode == PublishMode::Host && (it.port, it.spec.protocol) == *port)
    };
    let names = port_names(
        ports
            .order
            .iter()
            .filter(|it| !ports.is_automatic && !is_published(it)),
    );
    names
        .iter()
        .map(|it| format!("no service publishes {it} in host mode yet"))
        .collect()
}

/// A vacant port keeps its place for a successor until the list gets another: it must not return ahead of that one. Only the
/// ports of HTTP outlast others, which a deploy may create first.
fn forget_vacant(state: &State, order: &mut Vec<HostPort>, spec: &ServiceSpec) {
    let published = Vec::from_iter(state.all::<Service>().flat_map(|it| host_ports(&it.spec)));
    let has_web = host_ports(spec).any(is_web);
    order.retain(|it| published.contains(it) || is_web(*it) && !has_web);
}

/// New ports go behind those that their service has had, or to the end. So they take no address from another service.
fn add(order: &mut Vec<HostPort>, before: Option<&ServiceSpec>, spec: &ServiceSpec) {
    let own = Vec::from_iter(before.into_iter().chain([spec]).flat_map(host_ports));
    let place = order
        .iter()
        .rposition(|it| own.contains(it))
        .map_or(order.len(), |it| it + 1);
    let new = Vec::from_iter(host_ports(spec).filter(|it| !order.contains(it)));
    order.splice(place..place, new);
}

/// Puts the ports of agents last, and keeps the list within its limit. Those from 1024, as of exporters, are not worth the connections
/// of the mesh that a move may reset.
fn tidy(state: &State, FollowedPorts { order, minor, .. }: &mut FollowedPorts) {
    let specs = || state.all::<Service>().map(|it| &it.spec);
    let agents = Vec::from_iter(specs().filter(|it| is_agent(it)).flat_map(host_ports));
    order.sort_by_key(|it| agents.contains(it));
    if order.len() > FollowedPorts::MAX {
        let published = Vec::from_iter(specs().flat_map(host_ports));
        order.retain(|it| published.contains(it));
        order.truncate(FollowedPorts::MAX);
    }
    let has_mesh = specs().any(|it| it.endpoint.needs_ingress());
    *minor = Vec::from_iter(
        order
            .iter()
            .copied()
            .filter(|it| has_mesh && it.0.get() >= 1024 && agents.contains(it)),
    );
}

fn has_new_ports(before: Option<&ServiceSpec>, spec: &ServiceSpec) -> bool {
    host_ports(spec).any(|port| !before.into_iter().flat_map(host_ports).any(|it| it == port))
        || spec.endpoint.needs_ingress() && !before.is_some_and(|it| it.endpoint.needs_ingress())
}

/// The first ports in host mode that clients can know and reach.
fn host_ports(spec: &ServiceSpec) -> impl Iterator<Item = HostPort> {
    let ports = spec.endpoint.ports.iter().filter(|it| {
        let from = spec.clients(it);
        it.mode == PublishMode::Host
            && !spec.mode.is_job()
            && (from.is_empty() || from.iter().any(|it| !it.ip().is_loopback()))
    });
    ports
        .filter_map(|it| Some((it.published?, it.protocol)))
        .take(FollowedPorts::PER_SERVICE)
}

fn is_everywhere(spec: &ServiceSpec) -> bool {
    spec.mode == Mode::Global
        && spec
            .task
            .placement
            .constraints
            .iter()
            .all(|it| it.to_string().starts_with("node.platform.os"))
}

/// Whether it runs on all nodes, and is no proxy.
fn is_agent(spec: &ServiceSpec) -> bool {
    is_everywhere(spec) && !host_ports(spec).any(is_web)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{create_address, create_service, remove_service};
    use crate::testing::{World, port};

    /// The automatic list after services are created with these ports, and removed for negative ones.
    fn order_after(steps: &[i64]) -> String {
        let (mut world, address) = (World::with_nodes(1), IpAddr::from([198, 51, 100, 50]));
        world.decide(|it| it.raise(ADDRESS_PORTS_SINCE));
        world
            .ask(|it| create_address(it, address, FloatingAddress::default()))
            .unwrap();
        world
            .ask(|it| set_address_ports(it, address, automatic_ports(it)))
            .unwrap();
        for step in steps {
            let name = format!("s{}", step.abs());
            let mut spec = ServiceSpec::new(name.parse().unwrap(), &["serve"]);
            spec.endpoint.ports = vec![model::spec::PublishSpec {
                mode: PublishMode::Host,
                ..port(step.abs())
            }];
            match world.state.named::<Service>(&name).map(|it| it.id) {
                Some(id) => world.ask(|it| remove_service(it, id)).unwrap(),
                None => drop(world.ask(|it| create_service(it, spec.clone())).unwrap()),
            }
        }
        let edge = world.state.get::<Edge>(Edge::ID).unwrap();
        port_names(&edge.addresses[&address].ports.order)
            .join(" ")
            .replace("/tcp", "")
    }

    #[test]
    fn a_port_returns_to_its_place_but_not_ahead_of_a_later_one() {
        assert_eq!(order_after(&[25, 9100, -25, -9100, 9100, 25]), "25 9100");
        assert_eq!(order_after(&[9100, -9100, 443, 9100]), "443 9100");
        assert_eq!(order_after(&[80, -80, 443, 80]), "443 80");
        assert_eq!(order_after(&[443, -443, 9100, 443]), "443 9100");
    }

    #[test]
    fn a_new_port_takes_no_address_from_a_container() {
        let (mut world, address) = (World::with_nodes(1), IpAddr::from([198, 51, 100, 50]));
        world.decide(|it| it.raise(ADDRESS_PORTS_SINCE));
        world.decide(|it| {
            create_address(it, address, FloatingAddress::default()).unwrap();
            set_address_ports(it, address, automatic_ports(it)).unwrap();
        });
        let (id, protocol) = (model::Id::new(1), model::Protocol::Tcp);
        let ports = vec![StandalonePort {
            address: None,
            port: 80,
            target: 80,
            protocol,
        }];
        let containers = vec![crate::StandaloneContainer {
            id,
            name: "proxy".to_owned(),
            labels: [].into(),
            ports,
            is_healthy: true,
        }];
        world.put(NodeContainers {
            id,
            meta: crate::object::Meta::default(),
            containers,
        });
        let mut spec = ServiceSpec::new("db".parse().unwrap(), &["serve"]);
        spec.endpoint.ports = vec![model::spec::PublishSpec {
            mode: PublishMode::Host,
            ..port(5432)
        }];
        world.ask(|it| create_service(it, spec.clone())).unwrap();
        let edge = world.state.get::<Edge>(Edge::ID).unwrap();
        assert_eq!(edge.addresses[&address].ports.order, []);
        assert!(unfollowed(&world.state, &spec)[0].contains("container proxy"));

        world.decide(|it| {
            it.change(id, |it: &mut NodeContainers| {
                it.containers[0].ports[0].port = 5000
            })
        });
        spec.name = "front".parse().unwrap();
        spec.endpoint.ports[0].published = port(443).published;
        world.ask(|it| create_service(it, spec.clone())).unwrap();
        let mut floating = world.state.get::<Edge>(Edge::ID).unwrap().addresses[&address].clone();
        assert_eq!(port_names(&floating.ports.order), ["443/tcp"]);
        floating.constraints = vec!["node.labels.edge==yes".parse().unwrap()];
        assert!(
            stray_services(&world.state, address, &floating)[0].contains("loses 443/tcp if front")
        );
    }

    #[test]
    fn a_global_proxy_competes_and_an_exporter_is_minor_beside_the_mesh() {
        let mut world = World::with_nodes(1);
        let mut add = |number: u16, mode, publish| {
            let mut it = crate::testing::service(number.into(), &format!("s{number}"), 1);
            it.spec.mode = mode;
            it.spec.endpoint.ports = vec![model::spec::PublishSpec {
                mode: publish,
                ..port(number.into())
            }];
            world.put(it.clone());
            (
                it.spec,
                port_names(&automatic_ports(&world.state).major()).join(" "),
            )
        };
        let single = Mode::Replicated { replicas: 1 };
        let (exporter, major) = add(9100, Mode::Global, PublishMode::Host);
        assert_eq!(major, "9100/tcp");
        assert_eq!(add(8080, single, PublishMode::Ingress).1, "");
        assert_eq!(add(25, single, PublishMode::Host).1, "25/tcp");
        let (proxy, _) = add(443, Mode::Global, PublishMode::Host);
        let address = IpAddr::from([198, 51, 100, 50]);
        world.decide(|it| it.raise(ADDRESS_PORTS_SINCE));
        world
            .ask(|it| create_address(it, address, FloatingAddress::default()))
            .unwrap();
        world
            .ask(|it| set_address_ports(it, address, automatic_ports(it)))
            .unwrap();
        assert_eq!(
            [&exporter, &proxy].map(|it| warnings(&world.state, it, &[]).len()),
            [0, 1]
        );
    }
}
