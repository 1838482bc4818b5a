//! The ports in host mode that addresses follow. Only commands about an address change its list; those about services warn.

use std::net::IpAddr;

use formats::Format;
use model::edge::{FollowedPorts, HostPort, port_names};
use model::spec::{Mode, ServiceSpec};
use model::{Port, Protocol, PublishMode};

use super::{BadEdge, change};
use crate::command::CommandError;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, NodeContainers, Service, StandalonePort};
use crate::scheduler::meets;
use crate::state::{Refusal, State};

/// The first format with them.
pub const ADDRESS_PORTS_SINCE: Format = Format::new(9);

/// HTTPS and HTTP, one in use first, and the ports of the only service that has any. These go first, unless it answers on every node anyway.
#[must_use]
pub fn automatic_ports(state: &State) -> FollowedPorts {
    let web = [443_i64, 80].into_iter().flat_map(Port::try_from);
    let mut order = Vec::from_iter(web.map(|it| (it, Protocol::Tcp)));
    order.sort_by_key(|port| !specs(state).any(|it| has_any(it, &[*port])));
    let servers = specs(state).filter(|it| !it.endpoint.ports.is_empty() || is_on_host(it));
    if let [only] = Vec::from_iter(servers.take(2))[..]
        && containers(state, &FloatingAddress::default())
            .next()
            .is_none()
        && !has_any(only, &order)
    {
        let place = if is_everywhere(only) { order.len() } else { 0 };
        order.splice(
            place..place,
            host_ports(only).take(FollowedPorts::PER_SERVICE),
        );
    }
    FollowedPorts {
        order,
        is_automatic: true,
    }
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

/// Warnings of the addresses at which a service may not answer, or which it takes from another server.
pub(in crate::command) fn warnings(
    state: &State,
    spec: &ServiceSpec,
    coming: &[ServiceSpec],
) -> Vec<String> {
    let all = addresses(state).filter(|_| host_ports(spec).next().is_some());
    all.flat_map(|it| it.warnings(spec, coming)).collect()
}

/// Those about the addresses that a new service may take from containers, or from `is_earlier` services.
pub(in crate::command) fn displacements(
    state: &State,
    spec: &ServiceSpec,
    is_earlier: impl Fn(&Service) -> bool,
) -> Vec<String> {
    let earlier = || {
        state
            .all::<Service>()
            .filter(|it| is_earlier(it) && !it.spec.mode.is_job())
            .map(|it| &it.spec)
    };
    addresses(state)
        .filter(|it| it.follows(spec))
        .filter_map(|it| it.rival(spec, earlier()))
        .collect()
}

/// Those warnings of one address, and one for each given port that no service publishes in host mode.
#[must_use]
pub fn address_warnings(state: &State, address: IpAddr, floating: &FloatingAddress) -> Vec<String> {
    let is_published = |port: &HostPort| {
        state
            .all::<Service>()
            .flat_map(|it| &it.endpoint.ports)
            .any(|it| it.spec.mode == PublishMode::Host && (it.port, it.spec.protocol) == *port)
    };
    let given = floating
        .ports
        .order
        .iter()
        .filter(|_| !floating.ports.is_automatic);
    let vacant = port_names(given.filter(|it| !is_published(it))).into_iter();
    let follower = Follower {
        state,
        address,
        floating,
    };
    specs(state)
        .filter(|it| host_ports(it).next().is_some())
        .flat_map(|it| follower.warnings(it, &[]))
        .chain(vacant.map(|it| format!("no service publishes {it} in host mode yet")))
        .collect()
}

/// A warning if an address may leave another server for this one.
pub(super) fn rivalry(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    spec: &ServiceSpec,
) -> Option<String> {
    Some(Follower {
        state,
        address,
        floating,
    })
    .filter(|it| it.follows(spec))?
    .rival(spec, specs(state))
}

pub(super) fn is_public(port: &StandalonePort) -> bool {
    port.address.is_none_or(|it| !it.is_loopback())
}

/// An address in its cluster.
struct Follower<'a> {
    state: &'a State,
    address: IpAddr,
    floating: &'a FloatingAddress,
}

impl<'a> Follower<'a> {
    fn warnings(&self, spec: &ServiceSpec, coming: &'a [ServiceSpec]) -> Vec<String> {
        if spec.mode.is_job() {
            Vec::from_iter(self.follows(spec).then(|| format!("address {} may leave other servers while job {} runs, since it follows its port", self.address, spec.name)))
        } else if self.follows(spec) {
            self.beyond(spec)
                .into_iter()
                .chain(self.rival(spec, specs(self.state).chain(coming)))
                .collect()
        } else {
            Vec::from_iter(self.unfollowed(spec))
        }
    }

    fn follows(&self, spec: &ServiceSpec) -> bool {
        has_any(spec, &self.floating.ports.order)
    }

    /// A given list leaves other services out on purpose, but not one that has just changed its ports.
    fn unfollowed(&self, spec: &ServiceSpec) -> Option<String> {
        let (address, ports) = (self.address, &self.floating.ports);
        let before = self.state.named::<Service>(spec.name.as_str());
        let may_be_meant = before.is_some_and(|it| self.follows(&it.spec))
            || ports.is_automatic && !addresses(self.state).any(|it| it.follows(spec));
        let own = Vec::from_iter(host_ports(spec).take(FollowedPorts::PER_SERVICE));
        let (used, unused): (Vec<_>, Vec<_>) = ports
            .order
            .iter()
            .partition(|port| specs(self.state).any(|it| has_any(it, &[**port])));
        may_be_meant.then(|| format!(
            "address {address} does not follow the ports of {} in host mode: if it should, run `netctl address update {address} --port {}`, with the most important first",
            spec.name,
            port_names(used.into_iter().chain(&own).chain(unused)).join(",")
        ))
    }

    /// A service may run where the address cannot go.
    fn beyond(&self, spec: &ServiceSpec) -> Option<String> {
        if spec.mode == Mode::Global && self.reaches(spec) {
            return None;
        }
        let node = self.state.all::<Node>().find(|it| {
            meets(it, &spec.task.placement.constraints) && !meets(it, &self.floating.constraints)
        })?;
        Some(format!(
            "address {} loses {} if that runs only on a node such as {}: give the service the constraints of the address",
            self.address, spec.name, node.description.hostname
        ))
    }

    /// Another server answers only on its own nodes, and the list does not say which matters more: it is the default, or has a port of both.
    fn rival(
        &self,
        spec: &ServiceSpec,
        mut others: impl Iterator<Item = &'a ServiceSpec>,
    ) -> Option<String> {
        let (address, ports) = (self.address, &self.floating.ports);
        if is_everywhere(spec) || !self.reaches(spec) {
            return None;
        }
        let own = Vec::from_iter(host_ports(spec).filter(|it| ports.order.contains(it)));
        let is_local =
            |it| !is_everywhere(it) && (is_on_host(it) || host_ports(it).next().is_some());
        let service = others.find(|it| {
            it.name != spec.name
                && (has_any(it, &own) || ports.is_automatic && is_local(it))
                && self.reaches(it)
        });
        let container = || {
            containers(self.state, self.floating)
                .next()
                .filter(|_| ports.is_automatic)
        };
        let rival = service.map(|it| it.name.as_str()).or_else(container)?;
        Some(format!(
            "address {address} serves only one of {} and {rival} where no node has both, and follows any task with {}: choose by its constraints, or with `netctl address update {address} --port`",
            spec.name,
            port_names(&ports.order).join(",")
        ))
    }

    /// Whether a service may run on a node of the address.
    fn reaches(&self, spec: &ServiceSpec) -> bool {
        self.state.all::<Node>().any(|it| {
            meets(it, &spec.task.placement.constraints) && meets(it, &self.floating.constraints)
        })
    }
}

fn addresses(state: &State) -> impl Iterator<Item = Follower<'_>> {
    let all = state.all::<Edge>().flat_map(|it| &it.addresses);
    all.map(move |(address, floating)| Follower {
        state,
        address: *address,
        floating,
    })
}

fn specs(state: &State) -> impl Iterator<Item = &ServiceSpec> {
    state
        .all::<Service>()
        .map(|it| &it.spec)
        .filter(|it| !it.mode.is_job())
}

/// The names of the standalone containers that publish ports on the nodes of an address.
fn containers<'a>(state: &'a State, address: &'a FloatingAddress) -> impl Iterator<Item = &'a str> {
    let nodes = state.all::<NodeContainers>().filter(|it| {
        state
            .get::<Node>(it.id)
            .is_some_and(|it| meets(it, &address.constraints))
    });
    let all = nodes.flat_map(|it| &it.containers);
    all.filter(|it| it.ports.iter().any(is_public))
        .map(|it| it.name.as_str())
}

/// The ports in host mode that clients can know and reach.
fn host_ports(spec: &ServiceSpec) -> impl Iterator<Item = HostPort> {
    let ports = spec.endpoint.ports.iter().filter(|it| {
        let from = spec.clients(it);
        it.mode == PublishMode::Host
            && (from.is_empty() || from.iter().any(|it| !it.ip().is_loopback()))
    });
    ports.filter_map(|it| Some((it.published?, it.protocol)))
}

pub(super) fn has_any(spec: &ServiceSpec, ports: &[HostPort]) -> bool {
    host_ports(spec).any(|it| ports.contains(&it))
}

pub(in crate::command) fn is_on_host(spec: &ServiceSpec) -> bool {
    let container = spec.task.process.container.as_ref();
    !spec.mode.is_job() && container.is_some_and(|it| it.host_access.has_host_network)
}

fn is_everywhere(spec: &ServiceSpec) -> bool {
    let mut constraints = spec.task.placement.constraints.iter();
    spec.mode == Mode::Global
        && constraints.all(|it| it.to_string().starts_with("node.platform.os"))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use model::spec::PublishSpec;

    use super::*;
    use crate::command::{create_address, create_service};
    use crate::testing::{World, port};

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 50));

    #[test]
    fn the_default_adds_only_the_ports_of_an_only_service() {
        let global = ServiceSpec {
            mode: Mode::Global,
            ..server(9100)
        };
        for (services, expected) in [
            (vec![], "443 80"),
            (vec![server(25)], "25 443 80"),
            (vec![server(80)], "80 443"),
            (vec![global], "443 80 9100"),
            (vec![server(25), server(5432)], "443 80"),
        ] {
            let order = floating(&world(&services)).ports.order;
            assert_eq!(port_names(&order).join(" ").replace("/tcp", ""), expected);
        }
    }

    #[test]
    fn a_later_service_changes_no_list_and_gets_a_warning() {
        let mut world = world(&[]);
        let before = floating(&world);
        assert!(warnings(&world.state, &server(443), &[]).is_empty());
        assert!(
            warnings(&world.state, &server(25), &[])[0].contains("--port 25/tcp,443/tcp,80/tcp")
        );
        world.ask(|it| create_service(it, server(25))).unwrap();
        assert_eq!(floating(&world), before);
        assert!(warnings(&world.state, &server(443), &[])[0].contains("one of s443 and s25"));
    }

    #[test]
    fn a_job_with_a_followed_port_gets_a_warning() {
        let job = |port| ServiceSpec {
            mode: Mode::GlobalJob,
            ..server(port)
        };
        assert_eq!(
            [443, 25].map(|it| warnings(&world(&[]).state, &job(it), &[]).len()),
            [1, 0]
        );
    }

    #[test]
    fn a_given_list_warns_of_a_service_that_leaves_it_or_shares_a_port() {
        let mut world = world(&[server(25)]);
        let ports = FollowedPorts {
            is_automatic: false,
            ..floating(&world).ports
        };
        world
            .ask(|it| set_address_ports(it, ADDRESS, ports))
            .unwrap();
        assert!(warnings(&world.state, &server(587), &[]).is_empty());
        let changed = ServiceSpec {
            name: server(25).name,
            ..server(587)
        };
        assert!(warnings(&world.state, &changed, &[])[0].contains("does not follow"));

        let twin = ServiceSpec {
            name: server(587).name,
            ..server(25)
        };
        assert!(displacements(&world.state, &twin, |_| true)[0].contains("one of s587 and s25"));

        let mut narrow = floating(&world);
        narrow.constraints = vec!["node.labels.edge==yes".parse().unwrap()];
        assert!(address_warnings(&world.state, ADDRESS, &narrow)[0].contains("loses s25"));
        let follower = Follower {
            state: &world.state,
            address: ADDRESS,
            floating: &narrow,
        };
        assert!(
            follower
                .beyond(&ServiceSpec {
                    mode: Mode::Global,
                    ..server(25)
                })
                .is_some()
        );
    }

    fn server(number: i64) -> ServiceSpec {
        let mut spec = ServiceSpec::new(format!("s{number}").parse().unwrap(), &["serve"]);
        spec.endpoint.ports = vec![PublishSpec {
            mode: PublishMode::Host,
            ..port(number)
        }];
        spec
    }

    /// These services, and then an address with the default ports.
    fn world(services: &[ServiceSpec]) -> World {
        let mut world = World::with_nodes(1);
        world.decide(|it| it.raise(ADDRESS_PORTS_SINCE));
        for spec in services {
            world.ask(|it| create_service(it, spec.clone())).unwrap();
        }
        world.decide(|it| {
            create_address(it, ADDRESS, FloatingAddress::default()).unwrap();
            set_address_ports(it, ADDRESS, automatic_ports(it)).unwrap();
        });
        world
    }

    fn floating(world: &World) -> FloatingAddress {
        world.state.get::<Edge>(Edge::ID).unwrap().addresses[&ADDRESS].clone()
    }
}
