//! The node's part of the edge: blocked clients for the data plane, floating addresses for their holder.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip::floating::Wanted;
use ipnetwork::IpNetwork;
use model::edge::Edge;
use tokio::sync::watch;
use tokio::time::Instant;
use topology::cluster::Mesh;

use super::NodeAgent;
use crate::floating;
use crate::saved::now_ms;

impl NodeAgent {
    /// Starts the task that holds floating addresses. It ends with the agent.
    pub(crate) fn hold_addresses(&self, is_leaving: watch::Receiver<bool>) {
        let settings = (
            self.settings.instance.clone(),
            self.settings.address_hook.clone(),
        );
        tokio::spawn(floating::run(
            settings,
            (self.floating.subscribe(), is_leaving),
            self.cluster(),
            self.views(),
            self.reported_eligible.clone(),
        ));
    }

    /// Takes the edge from the managers' assignment, and forgets it outside a cluster.
    pub(super) fn take_edge(&mut self) {
        let none = self.desired_state.is_alone.then(Edge::default);
        let part = self.desired_state.part.as_ref();
        let next = part.and_then(|it| it.edge.as_ref()).or(none.as_ref());
        if let Some(next) = next.filter(|it| *it != self.edge.get()) {
            let has_other_bypasses = next.bypasses != self.edge.get().bypasses;
            self.edge.change(|edge| edge.clone_from(next));
            if has_other_bypasses && let Some(shared) = self.shared.clone() {
                self.take(shared);
            }
            // The topology may stay as it is.
            self.apply_due = Some(Instant::now());
        }
    }

    /// The blocks that are in force.
    pub(super) fn blocked(&self) -> BTreeSet<IpNetwork> {
        let (blocks, now) = (self.edge.get().blocks.iter(), now_ms());
        let lasting = blocks.filter(|(_, end)| end.is_none_or(|it| it > now));
        lasting.map(|(prefix, _)| *prefix).collect()
    }

    /// The end of the next block that lasted at this time.
    pub(super) fn next_unblock(&self, since_ms: u64) -> Option<Instant> {
        let ends = self.edge.get().blocks.values().flatten();
        let end = ends.filter(|it| **it > since_ms).min()?;
        Instant::now().checked_add(Duration::from_millis(end.saturating_sub(now_ms()) + 1))
    }

    /// Tells the holder of floating addresses about changes.
    pub(super) fn publish_addresses(&self) {
        let next = Wanted {
            node: self.settings.node.clone(),
            addresses: self.edge.get().addresses.clone(),
            answered: self.answered.clone(),
            underlay: self.applied.as_ref().map(|it| it.address),
            clients: self.settings.ingress_from.clone(),
            serves_mesh: self.settings.mesh == Mesh::Served,
            is_leaving: false,
        };
        self.floating
            .send_if_modified(|now| std::mem::replace(now, next) != *now);
    }
}
