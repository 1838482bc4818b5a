//! Reads the record of `netctl migrate`.

use std::collections::BTreeSet;

use model::spec::{
    Availability, Constraint, MovedService, Operator, ServiceSpec, SwarmClaim, TakeoverRecord,
};

use crate::constraint::meets;
use crate::object::{Node, Takeover};
use crate::state::State;

impl State {
    /// The record of the takeover, if one has begun.
    #[must_use]
    pub fn takeover(&self) -> Option<&TakeoverRecord> {
        Some(&self.all::<Takeover>().next()?.record)
    }

    /// The claims at the time of that record.
    #[must_use]
    pub fn swarm_claims(&self) -> BTreeSet<SwarmClaim> {
        self.takeover()
            .map(|record| record.claims.clone())
            .unwrap_or_default()
    }

    /// Whether a return to the swarm would need this volume.
    #[must_use]
    pub fn is_borrowed(&self, volume: &str) -> bool {
        self.takeover()
            .is_some_and(|record| record.borrowed.contains(volume))
    }

    /// Whether a return is about to give this volume to the swarm.
    #[must_use]
    pub fn is_returning(&self, volume: &str) -> bool {
        self.takeover()
            .is_some_and(|record| record.returning.contains(volume))
    }

    /// The entry of a service that has come from the swarm.
    #[must_use]
    pub fn moved(&self, spec: &ServiceSpec) -> Option<&MovedService> {
        self.takeover()?.services.get(spec.name.as_str())
    }

    /// The nodes to which a takeover has pinned a service.
    pub(crate) fn pin(&self, spec: &ServiceSpec) -> Option<Pin<'_>> {
        let nodes = &self.moved(spec)?.nodes;
        (!nodes.is_empty()).then_some(Pin(nodes))
    }
}

/// The host names of the only nodes on which a service may run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pin<'a>(&'a BTreeSet<String>);

impl Pin<'_> {
    fn has(self, node: &Node) -> bool {
        self.0.contains(&node.description.hostname)
    }

    /// Whether any of these nodes is pinned, and can run a task of the spec.
    pub(crate) fn leaves_any<'a, I: Iterator<Item = &'a Node>>(
        self,
        mut nodes: I,
        spec: &ServiceSpec,
    ) -> bool {
        nodes.any(|node| {
            self.has(node)
                && node.is_present()
                && node.spec.availability != Availability::Drain
                && meets(node, &spec.task.placement.constraints)
        })
    }

    /// The constraints that have the same effect.
    pub(crate) fn constraints(self, state: &State) -> Vec<Constraint> {
        let others = state.all::<Node>().filter(|node| !self.has(node));
        let constraint = |node: &Node| Constraint {
            key: "node.hostname".to_owned(),
            operator: Operator::NotEqual,
            value: node.description.hostname.clone(),
        };
        others.map(|node| constraint(node)).collect()
    }

    pub(crate) fn names(self) -> String {
        Vec::from_iter(self.0.iter().map(String::as_str)).join(", ")
    }
}
