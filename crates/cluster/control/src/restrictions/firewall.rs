//! The record of the ports that bypass the firewalls of the hosts.
//!
//! All other ports obey. The record is part of the edge, which every node gets.

use std::collections::BTreeSet;

use model::firewall::{Bypass, Bypasses};

use crate::draft::Draft;
use crate::object::{Edge, Published, Service};
use crate::state::State;

/// The recorded bypasses; `None` in data of format 9, where all ports bypass.
#[must_use]
pub fn bypasses(state: &State) -> Option<&BTreeSet<Bypass>> {
    match &state.get::<Edge>(Edge::ID)?.bypasses {
        Bypasses::All => None,
        Bypasses::Listed(listed) => Some(listed),
    }
}

/// Starts the record with the ports that exist: in an upgraded cluster they have needed no rule so far.
pub(crate) fn begin(draft: &mut Draft) {
    if draft.cluster().is_some() && bypasses(draft).is_none() {
        let services = draft.all::<Service>();
        let existing = services.flat_map(|service| of_service(draft, service));
        store(draft, existing.collect());
    }
}

/// A bypass for each number that a service or one of its tasks has.
pub(crate) fn of_service(state: &State, service: &Service) -> Vec<Bypass> {
    let name = service.spec.name.as_str();
    let tasks = state
        .tasks_of(service.id)
        .filter(|task| !task.status.state.has_ended());
    let allocated = service
        .endpoint
        .ports
        .iter()
        .chain(tasks.flat_map(|task| &task.endpoint.ports));
    let allocated = allocated.map(|port: &Published| (port.port, port.spec.protocol));
    let stated = service
        .spec
        .endpoint
        .ports
        .iter()
        .filter_map(super::ports::number);
    stated
        .chain(allocated)
        .map(|number| Bypass::new(name, number))
        .collect()
}

/// Changes the record.
pub(crate) fn change(draft: &mut Draft, change: impl FnOnce(&mut BTreeSet<Bypass>)) {
    begin(draft);
    if let Some(present) = bypasses(draft) {
        let mut next = present.clone();
        change(&mut next);
        if next != *present {
            store(draft, next);
        }
    }
}

fn store(draft: &mut Draft, listed: BTreeSet<Bypass>) {
    let present = draft.get::<Edge>(Edge::ID);
    let edge = Edge {
        bypasses: Bypasses::Listed(listed.into()),
        ..present.map_or_else(Edge::empty, |edge| Edge::clone(edge))
    };
    draft.put(edge);
}
