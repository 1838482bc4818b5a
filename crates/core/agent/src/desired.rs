//! One node's part of the cluster, in the terms of the data plane.
//!
//! [`Translator`] computes the entries of the changed tasks and services, before and after the change, and replaces the
//! former by the latter. All other entries stay shared with the last desired state.

mod entries;
mod forwarding;
mod new_backends;
mod policy;
mod spare;
#[cfg(test)]
mod tests;

use std::mem::{replace, take};
use std::net::Ipv4Addr;
use std::sync::Arc;

use dataplane::Desired;
use model::NodeName;
use topology::{Changes, Topology};

use entries::Part;
use forwarding::{Forwarding, ForwardingInput};
pub(crate) use new_backends::NewBackends;
use policy::PolicyIndex;
pub(crate) use policy::{PolicyInput, ResolvedNames};
pub(crate) use spare::spare;

/// The last topology with its translation.
#[derive(Clone, Debug)]
pub(crate) struct Translator {
    pub(crate) node: NodeName,
    topology: Arc<Topology>,
    desired: Desired,
    policy: PolicyIndex,
    forwarding: Forwarding,
}

impl Translator {
    /// Starts without any object, before the `first` topology.
    pub(crate) fn new(node: NodeName, first: &Topology) -> Self {
        Self {
            node,
            topology: Topology::empty(first.data_path_port).into(),
            desired: Desired::empty(Ipv4Addr::UNSPECIFIED.into()),
            policy: PolicyIndex::default(),
            forwarding: Forwarding::default(),
        }
    }

    /// Returns a check, for another thread, that a translation of the whole topology gives the present result.
    pub(crate) fn audit(&self) -> impl FnOnce() -> bool + Send + use<> {
        let Self {
            node,
            topology,
            desired,
            policy,
            forwarding,
        } = self.clone();
        move || {
            let mut whole = Self::new(node, &topology);
            whole.set_forwarding(forwarding.input);
            whole
                .update(&topology, &policy.input)
                .is_none_or(|it| it == desired)
        }
    }

    /// Takes the floating addresses for the next update.
    pub(crate) fn set_forwarding(&mut self, input: ForwardingInput) {
        let (edge, eligible) = &self.forwarding.input;
        self.forwarding.is_stale |= *eligible != input.1
            || !Arc::ptr_eq(edge, &input.0) && edge.addresses != input.0.addresses;
        self.forwarding.input = input;
    }

    /// The desired state for the next topology; `None` when that lacks the node.
    pub(crate) fn update(
        &mut self,
        new: &Arc<Topology>,
        policies: &PolicyInput,
    ) -> Option<Desired> {
        let this = new.nodes.get(&self.node)?;
        let old = replace(&mut self.topology, new.clone());
        let part = |topology| Part {
            topology,
            node: &self.node,
        };
        let has_same_networks = old.networks == new.networks;
        if !has_same_networks
            || old.nodes != new.nodes
            || old.interfaces.bridge != new.interfaces.bridge
            || (&old.ingress, old.local, old.data_path_port)
                != (&new.ingress, new.local, new.data_path_port)
        {
            part(new).set_node(this, &mut self.desired);
        }
        let changes = Changes::between(&old, new);
        let [mut before, mut after] = [&old, new].map(|it| part(it).entries(&changes));
        let has_other_clients = self.policy.splice(
            &take(&mut before.identities),
            &take(&mut after.identities),
            &mut self.desired,
        );
        self.forwarding
            .withdraw(&part(new), &changes.services, &mut self.desired.published);
        self.desired.splice(&before, &after);
        self.forwarding
            .restore(&part(new), &mut self.desired.published);
        let has_other_tasks =
            before.attachments != after.attachments || before.gateways != after.gateways;
        let has_other_ports = self.policy.note_ports(new, &changes.services, &self.node);
        if has_other_clients
            || has_other_ports
            || old.nodes != new.nodes && self.policy.names_nodes()
            || has_other_tasks
            || !has_same_networks
            || self.policy.input != *policies
        {
            self.policy.input.clone_from(policies);
            self.policy.set_rules(new, &self.node, &mut self.desired);
        }
        Some(self.desired.clone())
    }
}
