//! Tells all nodes where the services with ports in host mode may run: floating addresses forward to those that may run on one of their nodes.

use std::collections::BTreeSet;

use model::Id;
use model::edge::Places;

use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Kind, Node, Service};
use crate::scheduler::meets;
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
        for address in addresses.values_mut() {
            let services = self
                .0
                .iter()
                .filter_map(|it| draft.get::<Service>(*it))
                .filter(|it| address.forwards(&it.spec));
            address.places = services
                .map(|it| (it.spec.name.to_string(), places(draft, address, it)))
                .collect();
        }
        if addresses != edge.addresses {
            draft.change(Edge::ID, |it: &mut Edge| it.addresses = addresses);
        }
    }
}

fn places(state: &State, address: &FloatingAddress, service: &Service) -> Places {
    let (allowed, others): (Vec<_>, Vec<_>) = state.all::<Node>().partition(|it| {
        meets(it, &address.constraints) && meets(it, &service.spec.task.placement.constraints)
    });
    (!others.is_empty()).then(|| {
        allowed
            .iter()
            .map(|it| it.description.hostname.clone())
            .collect()
    })
}
