//! Finds the ports in host mode whose tasks have no other node. A floating address stays with those while netd is down.

use std::collections::BTreeSet;

use model::edge::HostPort;
use model::spec::{Availability, Mode};
use model::{Id, PublishMode};

use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Kind, Node, NodeState, Service, Volume};
use crate::scheduler::meets;
use crate::state::State;
use crate::volumes::claim;

/// The services with ports in each mode.
#[derive(Debug, Default)]
pub(crate) struct TiedPorts {
    on_host: BTreeSet<Id>,
    in_mesh: BTreeSet<Id>,
}

impl TiedPorts {
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let mut is_due = [Kind::Edge, Kind::Node, Kind::Volume]
            .into_iter()
            .any(|it| !draft.changed(it).is_empty());
        for id in draft.changed(Kind::Service) {
            let ports = draft.get::<Service>(id).map(|it| &it.endpoint.ports);
            for (all, mode) in [
                (&mut self.on_host, PublishMode::Host),
                (&mut self.in_mesh, PublishMode::Ingress),
            ] {
                is_due |= all.remove(&id);
                if ports.into_iter().flatten().any(|it| it.spec.mode == mode) {
                    is_due |= all.insert(id);
                }
            }
        }
        let Some(edge) = draft.get::<Edge>(Edge::ID).filter(|_| is_due) else {
            return;
        };
        let mut addresses = edge.addresses.clone();
        for it in addresses.values_mut() {
            it.tied_ports = self.of(draft, it);
        }
        if addresses != edge.addresses {
            draft.change(Edge::ID, |it: &mut Edge| it.addresses = addresses);
        }
    }

    fn of(&self, state: &State, address: &FloatingAddress) -> Vec<HostPort> {
        let services = self
            .on_host
            .iter()
            .filter_map(|it| state.get::<Service>(*it));
        let followed =
            services.filter(|it| host_ports(it).any(|it| address.ports.order.contains(&it)));
        let tied = followed.filter(|it| is_tied(state, it, address));
        let tied = BTreeSet::from_iter(tied.flat_map(|it| host_ports(it)));
        let mut ports = address.ports.order.clone();
        ports.retain(|it| tied.contains(it));
        // A node without netd follows no change of backends. Only the operator's own list puts a port above the mesh.
        if address.ports.is_automatic && !self.in_mesh.is_empty() {
            ports.clear();
        }
        ports
    }
}

fn is_tied(state: &State, service: &Service, address: &FloatingAddress) -> bool {
    let has_owner = |name| {
        state
            .named::<Volume>(name)
            .is_some_and(|it| it.owner.is_some())
    };
    let mut places = state.all::<Node>().filter(|it| {
        it.status.state == NodeState::Ready
            && it.spec.availability != Availability::Drain
            && meets(it, &address.constraints)
            && meets(it, &service.spec.task.placement.constraints)
    });
    service.spec.mode == Mode::Global
        || places.nth(1).is_none()
        || claim::first(service).iter().any(|it| has_owner(&it.name))
}

fn host_ports(service: &Service) -> impl Iterator<Item = HostPort> {
    let ports = service.endpoint.ports.iter();
    ports
        .filter(|it| it.spec.mode == PublishMode::Host)
        .map(|it| (it.port, it.spec.protocol))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use model::edge::port_names;
    use model::spec::{NetworkSpec, PublishSpec};

    use super::*;
    use crate::command::{
        ADDRESS_PORTS_SINCE, automatic_ports, create_address, create_network, create_service,
        set_address_ports,
    };
    use crate::testing::{World, port, with_volumes};

    #[test]
    fn a_port_is_tied_while_its_task_has_no_other_node() {
        let (mut world, address) = (World::with_nodes(2), IpAddr::from([198, 51, 100, 50]));
        world.decide(|it| it.raise(ADDRESS_PORTS_SINCE));
        for (number, volumes, constraint) in [
            (25, [].as_slice(), "node.labels.edge!=no"),
            (80, &[], "node.labels.other!=no"),
            (5432, &["data"], "node.labels.other!=no"),
        ] {
            let mut spec = with_volumes(&format!("s{number}"), 1, volumes);
            spec.task.placement.constraints = vec![constraint.parse().unwrap()];
            spec.endpoint.ports = vec![PublishSpec {
                mode: PublishMode::Host,
                ..port(number)
            }];
            world.ask(|it| create_service(it, spec.clone())).unwrap();
        }
        world.decide(|it| {
            create_address(it, address, FloatingAddress::default()).unwrap();
            let mut ports = automatic_ports(it);
            ports
                .order
                .extend([25, 5432].map(|it| (port(it).published.unwrap(), model::Protocol::Tcp)));
            set_address_ports(it, address, ports).unwrap();
        });
        let tied = |world: &mut World| {
            world.lead();
            let edge = world.state.get::<Edge>(Edge::ID).unwrap();
            port_names(&edge.addresses[&address].tied_ports).join(" ")
        };
        assert_eq!(tied(&mut world), "5432/tcp");
        world.decide(|it| {
            it.change(Id::new(2), |it: &mut Node| {
                it.spec.labels.insert("edge".to_owned(), "no".to_owned());
            });
        });
        assert!(tied(&mut world).contains("25/tcp") && !tied(&mut world).contains("80"));
        let mut ingress = NetworkSpec::named("ingress".parse().unwrap());
        ingress.ingress = true;
        world.ask(|it| create_network(it, ingress)).unwrap();
        let mut meshed = with_volumes("meshed", 1, &[]);
        meshed.endpoint.ports = vec![port(8080)];
        world.ask(|it| create_service(it, meshed.clone())).unwrap();
        assert_eq!(tied(&mut world), "");
    }
}
