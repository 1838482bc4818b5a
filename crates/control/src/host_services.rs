//! Tells all nodes where the services with ports in host mode may run: floating addresses forward to those that may run on one of their nodes.
//! The others are private, and only a command ends that.

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::Id;
use model::edge::Places;

use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Kind, Node, Service};
use crate::state::State;

#[derive(Debug, Default)]
pub(crate) struct HostServices(BTreeSet<Id>);

impl HostServices {
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let mut is_due = [Kind::Edge, Kind::Node]
            .into_iter()
            .any(|it| !draft.changed(it).is_empty());
        for id in draft.changed(Kind::Service) {
            is_due |= self.0.remove(&id);
            if draft
                .get::<Service>(id)
                .is_some_and(|it| it.spec.public_host_ports().next().is_some())
            {
                is_due |= self.0.insert(id);
            }
        }
        let Some(edge) = draft.get::<Edge>(Edge::ID).filter(|_| is_due) else {
            return;
        };
        let mut addresses = edge.addresses.clone();
        for (address, floating) in &mut addresses {
            let all = self.0.iter().filter_map(|it| draft.get::<Service>(*it));
            let services = Vec::from_iter(
                all.map(AsRef::as_ref)
                    .filter(|it| floating.forwards(&it.spec)),
            );
            admit(draft, *address, floating, &services);
            floating.places = services
                .iter()
                .map(|it| (it.spec.name.to_string(), places(draft, floating, it)))
                .collect();
        }
        if addresses != edge.addresses {
            draft.change(Edge::ID, |it: &mut Edge| it.addresses = addresses);
        }
    }
}

impl FloatingAddress {
    /// Whether a node may hold it.
    #[must_use]
    pub fn admits(&self, node: &Node) -> bool {
        meets(node, &self.constraints) && !self.withheld.contains(&node.id)
    }
}

impl Node {
    pub(crate) fn has_subnet_of(&self, address: IpAddr) -> bool {
        let networks = self.description.host_networks();
        networks.is_some_and(|it| it.overlapping(address.into()).is_some())
    }
}

fn places(state: &State, address: &FloatingAddress, service: &Service) -> Places {
    let (allowed, others): (Vec<_>, Vec<_>) = state
        .all::<Node>()
        .partition(|it| address.admits(it) && may_run(it, service));
    (!others.is_empty()).then(|| {
        allowed
            .iter()
            .map(|it| it.description.hostname.clone())
            .collect()
    })
}

/// Withholds the nodes that would end the privacy of one of the `services` without a command: by an interface that they may
/// get at any time, or by their own description, as at a join.
fn admit(draft: &Draft, address: IpAddr, floating: &mut FloatingAddress, services: &[&Service]) {
    let has_subnet = |node: &Node| node.has_subnet_of(address);
    let mut described = Vec::new();
    for id in draft.changed(Kind::Node) {
        let [before, now] =
            [draft.base(), draft].map(|it| it.get::<Node>(id).map(AsRef::as_ref).filter(is_known));
        let Some(node) = now else {
            floating.withheld.remove(&id);
            floating.connected.remove(&id);
            continue;
        };
        if before.is_none_or(|it| it.description != node.description) {
            described.push(node);
            floating
                .connected
                .extend(before.filter(|it| has_subnet(it)).map(|it| it.id));
        }
    }
    if services.is_empty() && floating.withheld.is_empty() {
        return;
    }
    let [earlier, nodes] = [draft.base(), draft]
        .map(|it| Vec::from_iter(it.all::<Node>().map(AsRef::as_ref).filter(is_known)));
    let on_link = BTreeSet::from_iter(nodes.iter().filter(|it| has_subnet(it)).map(|it| it.id));
    let is_routed = floating.interface.is_none() && (floating.is_on_all || on_link.is_empty());
    let is_near =
        |it: &Node| is_routed || on_link.contains(&it.id) || floating.connected.contains(&it.id);
    let private = |nodes: &[&Node], is_near: &dyn Fn(&Node) -> bool| {
        private_services(services, nodes, |it| floating.admits(it) && is_near(it))
    };
    let opens = |node: &Node, private: &[&Service]| {
        meets(node, &floating.constraints) && private.iter().any(|it| may_run(node, it))
    };
    let mut withheld = floating.withheld.clone();
    if !described.is_empty() {
        let was_near =
            |it: &Node| is_routed || has_subnet(it) || floating.connected.contains(&it.id);
        let private = private(&earlier, &was_near);
        withheld.extend(
            described
                .iter()
                .filter(|it| opens(it, &private))
                .map(|it| it.id),
        );
    }
    let private = private(&nodes, &is_near);
    // Without an eligible node no service counts as private.
    let has_eligible = nodes.iter().any(|it| floating.admits(it) && is_near(it));
    for node in nodes.iter().filter(|it| has_eligible && !is_near(it)) {
        withheld.remove(&node.id);
        withheld.extend(opens(node, &private).then_some(node.id));
    }
    floating.withheld = withheld;
}

/// A node has no name before its first session.
fn is_known(node: &&Node) -> bool {
    !node.description.hostname.is_empty()
}

/// The services that may run only on nodes that are not eligible. Neither they nor the address are waiting for a node.
fn private_services<'a>(
    services: &[&'a Service],
    nodes: &[&Node],
    is_eligible: impl Fn(&Node) -> bool,
) -> Vec<&'a Service> {
    let (eligible, others): (Vec<&Node>, Vec<_>) = nodes.iter().partition(|it| is_eligible(it));
    let is_private = |service: &&Service| {
        let runs_on = |nodes: &[&Node]| nodes.iter().any(|it| may_run(it, service));
        !eligible.is_empty() && !runs_on(&eligible) && runs_on(&others)
    };
    services.iter().copied().filter(is_private).collect()
}

fn may_run(node: &Node, service: &Service) -> bool {
    meets(node, &service.spec.task.placement.constraints)
}

#[cfg(test)]
mod tests {
    use model::PublishMode;
    use model::edge::ForwardedPorts;
    use model::spec::PublishSpec;

    use super::*;
    use crate::command::{admit_nodes, create_address};
    use crate::testing::{World, node, port, service};

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 50));

    /// An address that avoids n2, and a service with a port in host mode.
    fn world(constraint: &str) -> World {
        let mut world = World::with_nodes(2);
        let mut db = service(9, "db", 1);
        db.spec.task.placement.constraints = vec![constraint.parse().unwrap()];
        db.spec.endpoint.ports = vec![PublishSpec {
            mode: PublishMode::Host,
            ..port(5432)
        }];
        world.put(db);
        let address = FloatingAddress {
            constraints: vec!["node.hostname!=n2".parse().unwrap()],
            ports: ForwardedPorts::All,
            ..FloatingAddress::default()
        };
        world
            .ask(|it| create_address(it, ADDRESS, address))
            .unwrap();
        world
    }

    fn is_n3_admitted(world: &mut World, change: impl FnOnce(&mut Draft)) -> bool {
        world.decide(|draft| {
            change(draft);
            HostServices::default().decide(draft);
        });
        world.state.get::<Edge>(Edge::ID).unwrap().addresses[&ADDRESS].admits(&node(3))
    }

    #[test]
    fn a_node_that_joins_ends_no_privacy() {
        for (constraint, is_admitted) in [
            ("node.hostname!=n1", false),
            ("node.hostname!=n2", true),
            ("node.hostname==n2", true),
            ("node.hostname==n3", true),
        ] {
            let found = is_n3_admitted(&mut world(constraint), |it| it.put(node(3)));
            assert_eq!(found, is_admitted, "{constraint}");
        }
    }

    #[test]
    fn only_a_node_that_has_never_had_the_subnet_is_new_with_it() {
        let plug = |number, has_subnet: bool| {
            move |draft: &mut Draft| {
                let host = model::HostNetworks::new(has_subnet.then_some(ADDRESS.into()));
                draft.change(Id::new(number), |it: &mut Node| {
                    it.description = it.description.clone().reporting(&host, "")
                });
            }
        };
        for has_had in [false, true] {
            let mut world = world("node.hostname!=n1");
            world.put(node(3));
            world.decide(plug(1, true));
            world.decide(plug(3, has_had));
            for has_subnet in [false, true] {
                assert_eq!(is_n3_admitted(&mut world, plug(3, has_subnet)), has_had);
            }
        }
    }

    #[test]
    fn a_node_is_withheld_until_a_command_admits_it() {
        let mut world = world("node.hostname!=n1");
        assert!(!is_n3_admitted(&mut world, |it| it.put(node(3))));
        assert!(!is_n3_admitted(&mut world, |it| it.remove::<Service>(Id::new(9))));
        assert!(is_n3_admitted(&mut world, |it| {
            admit_nodes(it, ADDRESS, &["n3".to_owned()].into()).unwrap();
        }));
    }

    #[test]
    fn a_node_without_the_interface_is_withheld_for_as_long_as_it_has_a_private_service() {
        let mut world = world("node.hostname==n3");
        world.put(node(3));
        assert!(!is_n3_admitted(&mut world, |draft| {
            draft.change(Edge::ID, |it: &mut Edge| {
                it.addresses.get_mut(&ADDRESS).unwrap().interface = Some("pub".to_owned());
            });
            admit_nodes(draft, ADDRESS, &["n1".to_owned()].into()).unwrap();
        }));
        assert!(!is_n3_admitted(&mut world, |it| it.remove::<Node>(Id::new(1))));
        assert!(is_n3_admitted(&mut world, |it| {
            it.remove::<Service>(Id::new(9));
            it.put(node(4));
            admit_nodes(it, ADDRESS, &["n4".to_owned()].into()).unwrap();
        }));
    }
}
