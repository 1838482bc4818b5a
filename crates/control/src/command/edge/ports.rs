//! The ports in host mode that addresses forward, and warnings of servers that compete for one.

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::Id;
use model::edge::{ForwardedPorts, HostPort, port_names};
use model::spec::ServiceSpec;

use super::{BadEdge, change};
use crate::command::CommandError;
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, NodeContainers, Service, StandalonePort};
use crate::state::State;

/// Replaces the ports of an address, and returns it.
///
/// # Errors
/// When it does not exist, or there are too many ports.
pub fn set_address_ports(
    draft: &mut Draft,
    address: IpAddr,
    ports: ForwardedPorts,
) -> Result<FloatingAddress, CommandError> {
    if ports.listed().len() > ForwardedPorts::MAX {
        return Err(CommandError::Limit {
            owner: "an address",
            limit: ForwardedPorts::MAX as u64,
            what: "ports",
            wanted: ports.listed().len() as u64,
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

/// Records that the nodes with these names have an interface for an address, and returns those.
///
/// # Errors
/// When it does not exist.
pub fn connect_nodes(
    draft: &mut Draft,
    address: IpAddr,
    names: &BTreeSet<String>,
) -> Result<BTreeSet<Id>, CommandError> {
    let nodes = draft
        .all::<Node>()
        .filter(|node| node.is_present() && names.contains(&node.description.hostname));
    let nodes = BTreeSet::from_iter(nodes.map(|it| it.id));
    change(draft, |edge| {
        let it = edge
            .addresses
            .get_mut(&address)
            .ok_or(BadEdge::NoAddress(address))?;
        it.connected.extend(&nodes);
        Ok(nodes)
    })
}

/// As [`connect_nodes`], and admits the withheld ones among them. Returns the address.
///
/// # Errors
/// When it does not exist.
pub fn admit_nodes(
    draft: &mut Draft,
    address: IpAddr,
    names: &BTreeSet<String>,
) -> Result<FloatingAddress, CommandError> {
    let nodes = connect_nodes(draft, address, names)?;
    change(draft, |edge| {
        let it = edge
            .addresses
            .get_mut(&address)
            .ok_or(BadEdge::NoAddress(address))?;
        it.withheld.retain(|it| !nodes.contains(it));
        Ok(it.clone())
    })
}

/// Takes a node for connected if a command makes it eligible, and so shows the services that this opens.
/// Until then gossip does not tell whether it has a named interface.
pub(in crate::command) fn admit_changed(draft: &mut Draft, before: &Node, next: &Node) {
    let is_opened = |floating: &FloatingAddress| {
        floating.interface.is_some()
            && !floating.admits(before)
            && floating.admits(next)
            && specs(draft)
                .any(|it| floating.forwards(it) && meets(next, &it.task.placement.constraints))
    };
    let opened = Vec::from_iter(
        addresses(draft)
            .filter(|it| is_opened(it.floating))
            .map(|it| it.address),
    );
    for address in opened {
        draft.change(Edge::ID, |edge: &mut Edge| {
            edge.addresses
                .entry(address)
                .and_modify(|it| it.connected.extend([next.id]));
        });
    }
}

/// Warnings of the addresses at which a service shares a port with another server.
pub(in crate::command) fn warnings(
    state: &State,
    spec: &ServiceSpec,
    coming: &[ServiceSpec],
) -> Vec<String> {
    addresses(state)
        .filter_map(|it| it.rival(spec, specs(state).chain(coming)))
        .collect()
}

/// Those warnings of one address, and one for each given port that no service publishes in host mode.
#[must_use]
pub fn address_warnings(state: &State, address: IpAddr, floating: &FloatingAddress) -> Vec<String> {
    let is_published = |port: HostPort| {
        specs(state)
            .flat_map(ServiceSpec::public_host_ports)
            .any(|it| it == port)
    };
    let vacant = port_names(
        floating
            .ports
            .listed()
            .iter()
            .filter(|it| !is_published(**it)),
    );
    let placed = Placed {
        state,
        address,
        floating,
    };
    let exposed = specs(state).filter(|it| {
        floating.ports == ForwardedPorts::All
            && floating.forwards(it)
            && placed.reaches(it)
            && placed.runs_beyond(it)
    });
    specs(state)
        .filter_map(|it| placed.rival(it, specs(state)))
        .chain(exposed.map(|it| exposure(address, it)))
        .chain(
            vacant
                .iter()
                .map(|it| format!("no service publishes {it} in host mode yet")),
        )
        .collect()
}

/// Warnings of the services that are private in `state`, and that an address reaches in its `next` form.
#[must_use]
pub fn new_exposures(state: &State, address: IpAddr, next: &FloatingAddress) -> Vec<String> {
    let Some(now) = addresses(state).find(|it| it.address == address) else {
        return Vec::new();
    };
    let then = Placed {
        floating: next,
        ..now
    };
    let exposed =
        specs(state).filter(|it| next.forwards(it) && then.reaches(it) && !now.reaches(it));
    exposed.map(|it| exposure(address, it)).collect()
}

/// A warning if a service shares a port of an address with another server.
pub(super) fn rivalry(
    state: &State,
    (address, floating): (IpAddr, &FloatingAddress),
    spec: &ServiceSpec,
) -> Option<String> {
    Placed {
        state,
        address,
        floating,
    }
    .rival(spec, specs(state))
}

pub(super) fn exposure(address: IpAddr, spec: &ServiceSpec) -> String {
    format!(
        "the ports of {} in host mode answer on address {address}",
        spec.name
    )
}

pub(super) fn is_public(port: &StandalonePort) -> bool {
    port.address.is_none_or(|it| !it.is_loopback())
}

pub(super) fn is_on_host(spec: &ServiceSpec) -> bool {
    let container = spec.task.process.container.as_ref();
    !spec.mode.is_job() && container.is_some_and(|it| it.host_access.has_host_network)
}

/// An address in its cluster.
struct Placed<'a> {
    state: &'a State,
    address: IpAddr,
    floating: &'a FloatingAddress,
}

impl<'a> Placed<'a> {
    /// Another server on the nodes of the address has one of the service's ports.
    fn rival(
        &self,
        spec: &ServiceSpec,
        mut others: impl Iterator<Item = &'a ServiceSpec>,
    ) -> Option<String> {
        let own = BTreeSet::from_iter(
            spec.public_host_ports()
                .filter(|it| self.floating.ports.contains(*it)),
        );
        if own.is_empty() || !self.reaches(spec) {
            return None;
        }
        let service = others.find_map(|other| {
            let port = other.public_host_ports().find(|it| own.contains(it))?;
            (other.name != spec.name && self.reaches(other)).then_some((other.name.as_str(), port))
        });
        let (rival, (port, protocol)) =
            service.or_else(|| self.container_ports().find(|it| own.contains(&it.1)))?;
        Some(format!(
            "address {} serves {port}/{protocol} of only one of {} and {rival}: give one another port, or a node outside the address's constraints",
            self.address, spec.name
        ))
    }

    /// Whether a service may run on a node of the address.
    fn reaches(&self, spec: &ServiceSpec) -> bool {
        self.nodes()
            .any(|it| meets(it, &spec.task.placement.constraints))
    }

    /// Whether a service has a task outside its constraints.
    fn runs_beyond(&self, spec: &ServiceSpec) -> bool {
        let service = self.state.named::<Service>(spec.name.as_str());
        let tasks = service
            .into_iter()
            .flat_map(|it| self.state.tasks_of(it.id))
            .filter(|it| it.is_wanted());
        tasks
            .filter_map(|it| self.state.get::<Node>(it.node?))
            .any(|it| !self.floating.admits(it))
    }

    fn nodes(&self) -> impl Iterator<Item = &'a Node> {
        let all = self.state.all::<Node>().map(AsRef::as_ref);
        all.filter(|it| self.floating.admits(it))
    }

    /// The ports of standalone containers on its nodes, with their names.
    fn container_ports(&self) -> impl Iterator<Item = (&'a str, HostPort)> {
        let nodes = self
            .nodes()
            .filter_map(|it| self.state.get::<NodeContainers>(it.id));
        nodes.flat_map(|it| &it.containers).flat_map(|container| {
            let public = container.ports.iter().filter(|it| is_public(it));
            public.filter_map(|it| {
                Some((
                    container.name.as_str(),
                    (i64::from(it.port).try_into().ok()?, it.protocol),
                ))
            })
        })
    }
}

fn addresses(state: &State) -> impl Iterator<Item = Placed<'_>> {
    let all = state.all::<Edge>().flat_map(|it| &it.addresses);
    all.map(move |(address, floating)| Placed {
        state,
        address: *address,
        floating,
    })
}

fn specs(state: &State) -> impl Iterator<Item = &ServiceSpec> {
    state.all::<Service>().map(|it| &it.spec)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use model::PublishMode;
    use model::spec::PublishSpec;

    use super::*;
    use crate::command::{AddressReport, create_address, create_service, reach_warnings};
    use crate::testing::{World, port};

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 50));

    #[test]
    fn services_compete_only_for_the_same_port() {
        let world = world(ForwardedPorts::All, &[]);
        assert!(warnings(&world.state, &server("web", 443), &[]).is_empty());
        assert!(
            warnings(&world.state, &server("twin", 25), &[])[0].contains("one of twin and mail")
        );
    }

    #[test]
    fn a_list_warns_only_of_a_service_that_leaves_it() {
        let listed = server("mail", 25).public_host_ports().collect();
        let world = world(ForwardedPorts::Listed(listed), &[]);
        assert!(reach_warnings(&world.state, &server("other", 587), &[].into()).is_empty());
        assert!(all_warnings(&world, &server("mail", 587))[0].contains("does not forward 587"));
    }

    #[test]
    fn a_port_out_of_reach_gets_one_warning() {
        let mut world = world(ForwardedPorts::All, &["node.labels.edge==yes"]);
        assert!(all_warnings(&world, &server("mail", 25)).is_empty());
        let id = world.state.named::<Service>("mail").unwrap().id;
        world.decide(|it| {
            it.change(id, |it: &mut Service| {
                it.spec.endpoint.ports[0].mode = PublishMode::Ingress
            })
        });
        assert!(all_warnings(&world, &server("mail", 25))[0].contains("does not reach mail"));
    }

    #[test]
    fn a_node_without_an_interface_is_out_of_reach() {
        let state = world(ForwardedPorts::All, &[]).state;
        let unconnected = state
            .all::<Node>()
            .map(|it| it.description.hostname.clone())
            .collect();
        let reports = [(
            ADDRESS,
            AddressReport {
                unconnected,
                ..AddressReport::default()
            },
        )]
        .into();
        assert!(
            reach_warnings(&state, &server("web", 443), &reports)[0].contains("does not reach web")
        );
    }

    fn all_warnings(world: &World, spec: &ServiceSpec) -> Vec<String> {
        let of_reach = crate::command::edge::reach::warnings(&world.state, spec);
        [warnings(&world.state, spec, &[]), of_reach].concat()
    }

    fn server(name: &str, number: i64) -> ServiceSpec {
        let mut spec = ServiceSpec::new(name.parse().unwrap(), &["serve"]);
        spec.endpoint.ports = vec![PublishSpec {
            mode: PublishMode::Host,
            ..port(number)
        }];
        spec
    }

    /// The service `mail` with port 25, and an address.
    fn world(ports: ForwardedPorts, constraints: &[&str]) -> World {
        let mut world = World::with_nodes(1);
        world
            .ask(|it| create_service(it, server("mail", 25)))
            .unwrap();
        let constraints = constraints.iter().map(|it| it.parse().unwrap()).collect();
        let address = FloatingAddress {
            ports,
            constraints,
            ..FloatingAddress::default()
        };
        world
            .ask(|it| create_address(it, ADDRESS, address))
            .unwrap();
        world
    }
}
