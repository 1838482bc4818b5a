//! Rebalancing without a command, once a node has been ready for a while. A new leader counts from its election.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::Id;
use model::spec::Availability;

use super::{Unmovable, begin};
use crate::draft::Draft;
use crate::object::{Kind, Node, NodeState};
use crate::time::Time;
use crate::timers::Timers;

/// Time for which a node has to be ready, after none, one, two and more failures in a row.
const WAITS: [Duration; 4] = [
    Duration::from_mins(5),
    Duration::from_mins(5),
    Duration::from_hours(1),
    Duration::from_hours(24),
];
/// Time after which a busy service is looked at again.
const RETRY: Duration = Duration::from_secs(15);
/// Further time after which its failures are forgotten.
const STABLE: Duration = Duration::from_hours(6);

#[derive(Debug, Default)]
pub(super) struct Automatic {
    nodes: BTreeMap<Id, Uptime>,
    /// The nodes that are about to get tasks.
    timers: Timers,
    /// The services that were busy at the last time, and their next one.
    deferred: Option<(Time, BTreeSet<Id>)>,
}

#[derive(Debug, Default)]
struct Uptime {
    /// The time from which the node gets tasks; `None` unless it is ready and active.
    trusted_from: Option<Time>,
    failures: usize,
}

impl Automatic {
    pub(super) fn decide(&mut self, draft: &mut Draft) {
        if !draft.cluster().is_some_and(|it| it.spec.rebalance) {
            *self = Self::default();
            return;
        }
        let changed = if self.nodes.is_empty() {
            draft.all::<Node>().map(|it| it.id).collect()
        } else {
            draft.changed(Kind::Node)
        };
        changed.into_iter().for_each(|it| self.observe(draft, it));
        let now = draft.time();
        if self.due().is_none_or(|it| it > now) {
            return;
        }
        let ready = Vec::from_iter(self.timers.expired(now));
        ready.iter().for_each(|it| self.timers.set(*it, None));
        let (_, deferred) = self.deferred.take().unwrap_or_default();
        let is_target = |id| {
            self.nodes
                .get(&id)
                .and_then(|it| it.trusted_from)
                .is_some_and(|it| it <= now)
        };
        let mut busy = begin(
            draft,
            |it| !ready.is_empty() || deferred.contains(&it),
            is_target,
        )
        .skipped;
        busy.retain(|_, it| *it == Unmovable::Busy);
        self.deferred = (!busy.is_empty()).then(|| (now.after(RETRY), busy.into_keys().collect()));
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.deferred
            .iter()
            .map(|(time, _)| *time)
            .chain(self.timers.due())
            .min()
    }

    fn observe(&mut self, draft: &Draft, id: Id) {
        let Some(node) = draft.get::<Node>(id) else {
            self.nodes.remove(&id);
            return self.timers.set(id, None);
        };
        let (uptime, now) = (self.nodes.entry(id).or_default(), draft.time());
        let is_ready = node.status.state == NodeState::Ready;
        if is_ready && node.spec.availability == Availability::Active {
            let time = now.after(WAITS[uptime.failures.min(WAITS.len() - 1)]);
            // A later one is from before a step of the clock.
            if uptime.trusted_from.is_none_or(|it| it > time) {
                uptime.trusted_from = Some(time);
                self.timers.set(id, Some(time));
            }
        } else if let Some(time) = uptime.trusted_from.take() {
            let earlier = if now.since(time) < STABLE {
                uptime.failures
            } else {
                0
            };
            uptime.failures = earlier + usize::from(!is_ready);
            self.timers.set(id, None);
        }
    }
}
