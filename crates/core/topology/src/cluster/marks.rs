//! Backends of dead nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::persistent::Persistent as _;
use model::{BackendState, EndpointName, NodeName};

use super::Owner;
use crate::{Slot, Topology, is_canary};

/// Nodes that die within this time count as one failure: of a switch, or of this node itself.
const ONE_LOSS: Duration = Duration::from_secs(10);

/// Marks the backends of dead nodes. They get no new connections while the service has a live one. If it has none, the
/// backends that died last are kept: this node may be isolated itself.
pub(super) fn mark(topology: &mut Topology, owners: &[Owner<'_>]) {
    let dead = |owner: &Owner<'_>| Some((owner.name.clone(), owner.dead_since?));
    let dead: BTreeMap<NodeName, Instant> = owners.iter().filter_map(dead).collect();
    if dead.is_empty() {
        return;
    }
    let (endpoints, steering) = (&topology.endpoints, &topology.steering);
    let mut marked = BTreeMap::new();
    topology.services.retain(|name, service| {
        let service = Arc::make_mut(service);
        let died = |endpoint: &EndpointName| dead.get(&endpoints.get(endpoint)?.task.node).copied();
        let is_left = service
            .endpoints
            .iter()
            .filter(|backend| backend.state != BackendState::Starting)
            .filter(|backend| !is_canary(&backend.endpoint) || steering.canary_share(name) > 0)
            .any(|backend| backend.weight > 0 && died(&backend.endpoint).is_none());
        let last = service
            .endpoints
            .iter()
            .filter_map(|it| died(&it.endpoint))
            .max();
        for backend in &mut service.endpoints {
            let (Some(died), Some(last)) = (died(&backend.endpoint), last) else {
                continue;
            };
            backend.state = BackendState::Unreachable;
            if is_left || died + ONE_LOSS < last {
                backend.weight = 0;
            }
            marked.insert((name.clone(), backend.endpoint.clone()), backend.weight);
        }
        true
    });
    topology.backends.for_each_mut(|backend| {
        let key = (backend.service.clone(), backend.endpoint.clone());
        if let Some(weight) = marked.get(&key) {
            backend.state = BackendState::Unreachable;
            backend.weight = *weight;
        }
    });
}

/// Removes the tasks of lost nodes in whose slot a ready task runs: only managers start one there. Others stay, since
/// their node may only be cut off from gossip. The task of a global service gets no successor: it stops being a backend
/// when another is ready, and keeps its addresses, since it may still run.
pub(super) fn remove_replaced(topology: &mut Topology, owners: &[Owner<'_>]) {
    let lost = owners.iter().filter(|it| it.is_lost);
    let lost: BTreeSet<&NodeName> = lost.map(|it| it.name).collect();
    if lost.is_empty() {
        return;
    }
    let mut replaced = BTreeSet::new();
    for service in topology.services.values() {
        let backends = service.endpoints.iter();
        let backends = backends.map(|it| (it, &topology.endpoints[&it.endpoint].task));
        let ready = backends
            .clone()
            .filter(|(it, _)| it.state == BackendState::Ready);
        let slots: BTreeSet<_> = ready
            .filter_map(|(_, task)| topology.tasks[task].slot)
            .collect();
        for (_, task) in backends.filter(|(_, task)| lost.contains(&task.node)) {
            if topology.tasks[task]
                .slot
                .is_some_and(|it| slots.contains(&it))
            {
                replaced.insert(task.clone());
            }
        }
    }
    let gone = BTreeSet::from_iter(
        replaced
            .iter()
            .flat_map(|id| topology.tasks[id].endpoints.clone()),
    );
    replaced.retain(|id| topology.tasks[id].slot != Some(Slot::Global));
    topology.tasks.retain(|id, _| !replaced.contains(id));
    topology
        .endpoints
        .retain(|_, it| !replaced.contains(&it.task));
    topology
        .backends
        .retain(|_, it| !gone.contains(&it.endpoint));
    topology.services.for_each_mut(|service| {
        let service = Arc::make_mut(service);
        service.endpoints.retain(|it| !gone.contains(&it.endpoint));
        for frontend in &mut service.frontends {
            frontend
                .backends
                .retain(|id| topology.backends.contains_key(id));
        }
    });
}
