//! Allocates numbers and addresses to networks, services, nodes and tasks.
//!
//! The replicated state alone determines who owns a number. The [`Ledger`] is an index of it that finds free numbers
//! quickly. Numbers are allocated in turn: a search starts after the number that was allocated last. A new leader
//! starts after the number of the youngest object.
//!
//! An object that gets nothing waits, and is retried when something becomes free.

mod claims;
mod ledger;
mod network;
mod ranges;
mod renumber;
mod service;
mod task;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use model::{Family, Id, Protocol};

use crate::object::Stored;
use crate::{Draft, Kind, Network, Node, Service, State, Task, TaskState};
use ledger::{Holder, Ledger, Space};
pub(crate) use renumber::fits;

/// Allocates numbers and addresses.
#[derive(Debug)]
pub(crate) struct Allocator {
    ledger: Ledger,
    /// Spaces in which something has become free since the waiting objects were retried.
    freed: BTreeSet<Space>,
    waiting: BTreeSet<(Space, Holder)>,
    /// Reasons why networks and services lack something.
    lacking: BTreeMap<Holder, String>,
    /// Reasons why services lack some of their ports.
    left_out: BTreeMap<Id, String>,
    /// The ingress network, once it has subnets.
    ingress: Option<Id>,
    /// The nodes that are silent.
    silent: BTreeSet<Id>,
}

/// Something that cannot be allocated at present.
struct Shortage {
    space: Space,
    reason: String,
}

impl Default for Allocator {
    fn default() -> Self {
        let mut ledger = Ledger::default();
        ledger.open(Space::Vnis, (1, (1 << 24) - 1));
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            ledger.open(Space::Ports(protocol), (1, u16::MAX.into()));
        }
        for family in Family::ALL {
            let all = u128::MAX >> (128 - family.bits());
            ledger.open(Space::Subnets(family), (0, all));
        }
        for kept in model::kept_ranges() {
            let family = Family::of_subnet(kept);
            ledger.withhold((Space::Subnets(family), claims::range(kept)));
        }
        Self {
            ledger,
            freed: BTreeSet::new(),
            waiting: BTreeSet::new(),
            lacking: BTreeMap::new(),
            left_out: BTreeMap::new(),
            ingress: None,
            silent: BTreeSet::new(),
        }
    }
}

impl Allocator {
    /// Whether the first network of a new cluster could get a subnet.
    pub(crate) fn has_room(state: &State, first: &Network) -> bool {
        let subnet = Self::default().any_subnet(state, first, Family::V4);
        subnet.is_ok()
    }

    /// Allocates what changed objects need, and what others need because of them.
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        self.update_ledger(draft);
        self.follow_silence(draft);
        self.renumber(draft);
        self.retry_waiting(draft);
        let mut networks = draft.changed(Kind::Network);
        let is_ingress = |id: &Id| draft.get::<Network>(*id).is_some_and(|it| it.spec.ingress);
        networks.sort_by_key(|id| !is_ingress(id));
        for id in networks {
            self.provide(draft, (Kind::Network, id));
        }
        for kind in [Kind::Node, Kind::Service, Kind::Task] {
            for id in draft.changed(kind) {
                self.provide(draft, (kind, id));
            }
        }
        self.release_former_vips(draft);
        self.retry_waiting(draft);
        for id in draft.changed(Kind::Service) {
            self.attach_earlier_tasks(draft, id);
        }
    }

    /// Updates the ledger from changed objects.
    fn update_ledger(&mut self, draft: &Draft) {
        for id in draft.changed(Kind::Network) {
            self.update_spaces(draft, id);
        }
        let nodes = draft.changed(Kind::Node);
        if !nodes.is_empty() {
            // Hosts may have stopped using addresses.
            self.freed.extend(Family::ALL.map(Space::Subnets));
        }
        let of_nodes = nodes.iter().flat_map(|node| draft.tasks_on(*node));
        let mut tasks: BTreeSet<_> = of_nodes.map(|task| task.id).collect();
        tasks.extend(draft.changed(Kind::Task));
        let holders = by_age::<Network>(draft, draft.changed(Kind::Network))
            .chain(by_age::<Node>(draft, nodes))
            .chain(by_age::<Service>(draft, draft.changed(Kind::Service)))
            .chain(by_age::<Task>(draft, tasks.into_iter().collect()));
        let claims: Vec<_> = holders
            .map(|holder| (holder, claims::of(draft, holder)))
            .collect();
        for (holder, claims) in &claims {
            self.freed.extend(self.ledger.trim(*holder, claims));
        }
        // The addresses of an orphaned task may belong to another one by now, if its node was reachable meanwhile.
        let is_orphan = |(_, id): &Holder| {
            let task = draft.get::<Task>(*id);
            task.is_some_and(|task| task.status.state == TaskState::Orphaned)
        };
        let (orphans, others): (Vec<_>, Vec<_>) =
            claims.into_iter().partition(|(it, _)| is_orphan(it));
        for (holder, claims) in others.into_iter().chain(orphans) {
            for claim in claims {
                self.ledger.claim(holder, claim);
            }
        }
    }

    /// The kernel of a node without netd goes on granting each address the rights of the task that has had it.
    fn follow_silence(&mut self, draft: &Draft) {
        let (had_any, mut has_new) = (!self.silent.is_empty(), false);
        for id in draft.changed(Kind::Node) {
            if draft.get::<Node>(id).is_some_and(|it| it.is_silent()) {
                has_new |= self.silent.insert(id);
            } else {
                self.silent.remove(&id);
            }
        }
        if has_new {
            self.ledger.avoid_addresses();
        } else if had_any && self.silent.is_empty() {
            self.ledger.avoid_nothing();
        }
    }

    /// Allocates everything that an object lacks, or nothing; VIPs of a service are independent of each other.
    fn provide(&mut self, draft: &mut Draft, holder: Holder) {
        let (kind, id) = holder;
        let outcome = match kind {
            Kind::Network => self.provide_network(draft, id),
            Kind::Node => self.provide_node(draft, id),
            Kind::Service => self.provide_service(draft, id),
            Kind::Task => self.provide_task(draft, id),
            Kind::Cluster
            | Kind::Secret
            | Kind::Config
            | Kind::Volume
            | Kind::ApiToken
            | Kind::StackHistory
            | Kind::SavedRevision
            | Kind::PortRule
            | Kind::LeftTies
            | Kind::Takeover
            | Kind::Alert
            | Kind::Proxy
            | Kind::AcmeAccount
            | Kind::Certificate
            | Kind::ProblemRecord
            | Kind::NodeData
            | Kind::Edge
            | Kind::NodeContainers
            | Kind::NodeVolumes
            | Kind::TaskEndings => Ok(()),
        };
        let freed = self.ledger.trim(holder, &claims::of(draft, holder));
        // An object that gets nothing releases what it has tried to get: retrying others for that would never end.
        if kind == Kind::Service {
            self.freed.extend(freed);
        }
        match outcome {
            Ok(()) => {
                self.lacking.remove(&holder);
                if kind == Kind::Service && draft.get::<Service>(id).is_some() {
                    self.freed.insert(Space::Provided(id));
                }
            }
            Err(shortage) => {
                self.waiting.insert((shortage.space, holder));
                if kind == Kind::Task {
                    task::set_error(draft, id, shortage.reason);
                } else {
                    self.lacking.insert(holder, shortage.reason);
                }
            }
        }
    }

    /// Retries the objects that wait for a space in which something has become free.
    fn retry_waiting(&mut self, draft: &mut Draft) {
        while let Some(space) = self.freed.pop_first() {
            self.retry_for(draft, space);
        }
    }

    fn retry_for(&mut self, draft: &mut Draft, space: Space) {
        // All addresses are equal: if one object gets none, no other does.
        let is_alike = matches!(space, Space::Addresses(..));
        let mut last = (space, (Kind::Cluster, Id::new(0)));
        while let Some(next) = self.next_waiting(last) {
            self.waiting.remove(&next);
            self.provide(draft, next.1);
            if is_alike && self.waiting.contains(&next) {
                break;
            }
            last = next;
        }
    }

    fn next_waiting(&self, last: (Space, Holder)) -> Option<(Space, Holder)> {
        let behind = (Bound::Excluded(last), Bound::Unbounded);
        let next = self.waiting.range(behind).next().copied();
        next.filter(|(space, _)| *space == last.0)
    }
}

/// Objects by age, the oldest first.
fn by_age<T: Stored>(state: &State, mut ids: Vec<Id>) -> impl Iterator<Item = Holder> + use<T> {
    ids.sort_by_cached_key(|id| (state.get::<T>(*id).map(|it| it.meta().created), *id));
    ids.into_iter().map(|id| (T::KIND, id))
}
