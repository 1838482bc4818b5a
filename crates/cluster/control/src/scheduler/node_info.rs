//! Nodes as the scheduler sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::persistent::{changed_keys, changes};
use model::spec::{Availability, Resources};
use model::subnet::{WIDE_GATEWAY_PREFIX, gateway_capacity};
use model::{Id, Port, Protocol, PublishMode};

use super::avoidance::Avoidance;
use super::{is_placed, is_wanted};
use crate::State;
use crate::encryption::EncryptedNetworks;
use crate::object::Table;
use crate::object::{DiskState, Network, Node, Task};

/// Free resources of a node.
#[derive(Debug, PartialEq)]
pub(crate) struct Room {
    nano_cpus: u64,
    memory_bytes: u64,
    generic: BTreeMap<String, u64>,
}

impl Room {
    /// All resources of a node.
    pub(crate) fn of(node: &Node) -> Self {
        Self {
            nano_cpus: node.description.nano_cpus,
            memory_bytes: node.description.memory_bytes,
            generic: node.description.generic.clone(),
        }
    }

    pub(crate) fn has(&self, wanted: &Resources) -> bool {
        self.missing(wanted).next().is_none()
    }

    /// The kinds of resources of which too little is free.
    pub(super) fn missing<'a>(&'a self, wanted: &'a Resources) -> impl Iterator<Item = &'a str> {
        let generic = wanted.reserve_generic.iter().map(|(kind, count)| {
            let left = self.generic.get(kind).copied().unwrap_or_default();
            (kind.as_str(), *count, left)
        });
        let own = [
            ("CPU", wanted.reserve_nano_cpus, self.nano_cpus),
            ("memory", wanted.reserve_memory_bytes, self.memory_bytes),
        ];
        let all = own.into_iter().chain(generic);
        all.filter_map(|(kind, count, left)| (count > left).then_some(kind))
    }

    /// Reserves resources. A node that has shrunk may have less than its tasks reserve.
    pub(crate) fn take(&mut self, taken: &Resources) {
        self.nano_cpus = self.nano_cpus.saturating_sub(taken.reserve_nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_sub(taken.reserve_memory_bytes);
        for (kind, count) in &taken.reserve_generic {
            if let Some(left) = self.generic.get_mut(kind) {
                *left = left.saturating_sub(*count);
            }
        }
    }
}

/// A node with its tasks.
#[derive(Debug, PartialEq)]
pub(super) struct NodeInfo {
    pub(super) node: Arc<Node>,
    /// Whether it takes new tasks: it is neither drained nor paused.
    pub(super) is_open: bool,
    avoidance: Avoidance,
    /// How much it is avoided at present. Nodes that are avoided less come first, whatever their rank.
    pub(super) avoided: DiskState,
    pub(super) room: Room,
    /// Ports published in host mode.
    pub(super) ports: BTreeSet<(Protocol, Port)>,
    /// Encrypted networks, if the node cannot encrypt.
    unreachable: Arc<EncryptedNetworks>,
    /// Networks without a gateway.
    internal: Arc<BTreeSet<Id>>,
    /// Number of tasks with a gateway address, including those that are shutting down.
    gateways: usize,
    tasks: u64,
    /// Number of tasks of the present service.
    pub(super) of_service: u64,
    /// Those among them that run only until their successors are ready. Counting them would make each update less even.
    replaced: u64,
    failures: u64,
}

/// Rank of a node, the lowest first: recent failures, tasks of the service, all tasks.
pub(super) type Rank = (u64, u64, u64);

impl NodeInfo {
    fn new(
        state: &State,
        node: &Arc<Node>,
        encrypted: &Arc<EncryptedNetworks>,
        internal: &Arc<BTreeSet<Id>>,
    ) -> Self {
        let can_encrypt = encrypted.is_empty()
            || node.description.tunnel().is_some() && node.description.tunnel_problem().is_none();
        Self {
            node: node.clone(),
            is_open: node.spec.availability == Availability::Active,
            avoidance: Avoidance::of(state, node),
            avoided: DiskState::Good,
            room: Room::of(node),
            ports: BTreeSet::new(),
            unreachable: if can_encrypt {
                Arc::default()
            } else {
                encrypted.clone()
            },
            internal: internal.clone(),
            gateways: 0,
            tasks: 0,
            of_service: 0,
            replaced: 0,
            failures: 0,
        }
    }

    /// Whether the node can have the task on all its networks.
    pub(super) fn reaches_networks(&self, task: &Task) -> bool {
        !self.unreachable.have(task)
    }

    /// Whether the task needs a gateway address, and the node has none left.
    pub(super) fn is_full_for(&self, task: &Task) -> bool {
        self.gateways >= gateway_capacity(WIDE_GATEWAY_PREFIX) && self.needs_gateway(task)
    }

    fn needs_gateway(&self, task: &Task) -> bool {
        let mut networks = task.attachments.iter().map(|it| it.network);
        task.attachments.is_empty() || networks.any(|it| !self.internal.contains(&it))
    }

    pub(super) fn rank(&self) -> Rank {
        /// Fewer failures may be the service's fault.
        const TOO_MANY: u64 = 5;
        let failures = Some(self.failures).filter(|it| *it >= TOO_MANY);
        (
            failures.unwrap_or(0),
            self.lasting(),
            self.tasks - self.replaced,
        )
    }

    /// Number of tasks of the present service that have no successor.
    pub(super) const fn lasting(&self) -> u64 {
        self.of_service - self.replaced
    }

    /// Stops counting a task of the present service, which keeps its resources until it has ended.
    pub(super) const fn count_out(&mut self) {
        self.tasks -= 1;
        self.of_service -= 1;
    }

    /// Adds a task of the present service.
    pub(super) fn take(&mut self, task: &Task) {
        self.room.take(&task.spec.resources);
        self.ports.extend(host_ports(task));
        self.gateways += usize::from(self.needs_gateway(task));
        if is_wanted(task) {
            self.tasks += 1;
            self.of_service += 1;
        }
    }
}

/// Ports that a task publishes in host mode.
pub(super) fn host_ports(task: &Task) -> impl Iterator<Item = (Protocol, Port)> {
    let ports = task.endpoint.ports.iter();
    ports
        .filter(|it| it.spec.mode == PublishMode::Host)
        .map(|it| (it.spec.protocol, it.port))
}

/// All nodes by identifier, with the parts of the state that they are counted from.
#[derive(Debug, Default)]
pub(super) struct NodeSet {
    all: Vec<NodeInfo>,
    nodes: Table<Node>,
    tasks: Table<Task>,
    encrypted: Arc<EncryptedNetworks>,
    internal: Arc<BTreeSet<Id>>,
}

impl NodeSet {
    pub(super) fn of(state: &State) -> Self {
        let mut set = Self::default();
        set.update(state);
        set
    }

    /// Counts those nodes again that have changed, or whose tasks have.
    pub(super) fn update(&mut self, state: &State) {
        let encrypted = Arc::new(state.encrypted_networks());
        let internal = state.all::<Network>().filter(|it| it.spec.internal);
        let internal = Arc::new(internal.map(|it| it.id).collect());
        if self.encrypted != encrypted || self.internal != internal {
            *self = Self {
                encrypted,
                internal,
                ..Self::default()
            };
        }
        let tasks = changes(&self.tasks, &state.tables.tasks)
            .flat_map(|(_, old, new)| old.into_iter().chain(new));
        let changed = tasks
            .filter_map(|it| it.node)
            .chain(changed_keys(&self.nodes, &state.tables.nodes));
        for id in BTreeSet::from_iter(changed) {
            let info = state.get(id).map(|node| {
                let mut info = NodeInfo::new(state, node, &self.encrypted, &self.internal);
                state
                    .tasks_on(id)
                    .filter(|it| is_placed(it))
                    .for_each(|it| info.take(it));
                info
            });
            let place = self
                .all
                .binary_search_by_key(&id, |it| it.node.id)
                .map_or_else(|it| it..it, |it| it..it + 1);
            self.all.splice(place, info);
        }
        for host in &mut self.all {
            host.avoided = host.avoidance.at(state.time());
        }
        self.mark_counted(state);
    }

    /// Notes that the nodes have taken all tasks that a state places on them.
    pub(super) fn mark_counted(&mut self, state: &State) {
        (self.nodes, self.tasks) = (state.tables.nodes.clone(), state.tables.tasks.clone());
    }

    /// Compares the nodes with a count of the whole state.
    #[cfg(test)]
    pub(super) fn check(&mut self, state: &State) {
        let mut whole = Self::of(state);
        for set in [&mut *self, &mut whole] {
            set.select_service(Id::new(0), state, std::iter::empty());
        }
        assert_eq!(self.all, whole.all);
    }

    /// Selects a service, and counts its failures on each node.
    pub(super) fn select_service(
        &mut self,
        service: Id,
        state: &State,
        failures: impl Iterator<Item = Id>,
    ) {
        for host in &mut self.all {
            (host.of_service, host.replaced, host.failures) = (0, 0, 0);
        }
        let wanted: Vec<_> = state
            .all_tasks_of(service)
            .filter(|it| is_wanted(it))
            .collect();
        for slot in wanted.chunk_by(|one, next| one.slot == next.slot) {
            let newest = slot.iter().map(|it| it.generation).max();
            for task in slot.iter().filter(|it| is_placed(it)) {
                if let Some(host) = task.node.and_then(|node| self.get_mut(node)) {
                    host.of_service += 1;
                    host.replaced += u64::from(Some(task.generation) < newest);
                }
            }
        }
        for node in failures {
            if let Some(host) = self.get_mut(node) {
                host.failures += 1;
            }
        }
    }

    pub(super) fn get_mut(&mut self, node: Id) -> Option<&mut NodeInfo> {
        let index = self.all.binary_search_by_key(&node, |host| host.node.id);
        self.all.get_mut(index.ok()?)
    }

    pub(super) fn all_mut(&mut self) -> &mut [NodeInfo] {
        &mut self.all
    }
}
