//! Moves that no command has named: off a drained owner, or off one that a writer's constraints exclude.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::Availability;

use super::moves;
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Node, NodeState, Service, Task, Volume, is_wanted};
use crate::state::State;
use crate::time::Time;
use crate::volumes::claim;

/// Nodes that are tried one after the other, without a delay.
const TARGETS: usize = 3;
/// Delay before the next attempt. It doubles with each failure, up to about an hour.
const RETRY: Duration = Duration::from_secs(60);
const MAX_DOUBLINGS: u32 = 6;
const NO_NODE: &str = "not moved: no suitable node";

/// Begins the moves that are due; returns the time of the next attempt. Of the `volumes`, those remain that have to leave.
pub(super) fn decide(draft: &mut Draft, volumes: &mut BTreeSet<Id>) -> Option<Time> {
    volumes.retain(|id| {
        draft
            .get::<Volume>(*id)
            .is_some_and(|volume| draft.has_to_leave(volume))
    });
    volumes.iter().filter_map(|id| evacuate(draft, *id)).min()
}

fn evacuate(draft: &mut Draft, id: Id) -> Option<Time> {
    let volume = draft.get::<Volume>(id)?.clone();
    if volume.moving.is_some() || volume.arrival.is_some() || !draft.has_to_leave(&volume) {
        return None;
    }
    let group = moves::group(draft, &volume);
    if group.iter().any(|it| it.moving.is_some()) {
        return None;
    }
    let failure = volume.failure.as_ref();
    let lacked_node = failure.is_some_and(|it| it.reason.starts_with(NO_NODE));
    let failed = failure.map_or(&[][..], |it| &it.targets);
    let is_other = |node| Some(node) != volume.owner;
    if (1..TARGETS).contains(&failed.len())
        && let Ok(to) = moves::target(draft, &group, |node| {
            is_other(node) && !failed.contains(&node)
        })
    {
        moves::begin(draft, &group, to);
        return None;
    }
    let due = failure.filter(|_| !lacked_node).map(|it| {
        let doublings = it.count.saturating_sub(1).min(MAX_DOUBLINGS);
        it.time.after(RETRY * 2_u32.pow(doublings))
    });
    if due.is_some_and(|it| it > draft.time()) {
        return due;
    }
    match moves::target(draft, &group, is_other) {
        Ok(to) => {
            for member in group.iter().filter(|it| it.failure.is_some()) {
                draft.change(member.id, |it: &mut Volume| {
                    it.failure.iter_mut().for_each(|it| it.targets.clear())
                });
            }
            moves::begin(draft, &group, to);
        }
        Err(_) if lacked_node => {}
        Err(reason) if reason.is_empty() => moves::fail(draft, id, None, NO_NODE.to_owned()),
        Err(reason) => moves::fail(draft, id, None, format!("{NO_NODE} ({reason})")),
    }
    None
}

impl State {
    /// Whether tasks need a volume on another node than its owner, which is up.
    #[must_use]
    pub fn has_to_leave(&self, volume: &Arc<Volume>) -> bool {
        let owner = volume.owner.and_then(|it| self.get::<Node>(it));
        let Some(owner) = owner.filter(|it| it.status.state == NodeState::Ready) else {
            return false;
        };
        let is_used = |id: &Id| self.get::<Task>(*id).is_some_and(|it| is_wanted(it));
        let is_drained = owner.spec.availability == Availability::Drain
            && (volume.users.keys().any(is_used)
                || !moves::next_runs(self, slice::from_ref(volume)).is_empty());
        let mut services = volume
            .services
            .iter()
            .filter_map(|it| self.named::<Service>(it));
        let is_excluded = services
            .any(|it| !meets(owner, &it.spec.task.placement.constraints) && claim::writes_any(it));
        // Only the tasks that the target is chosen for, or the volume would move on for ever.
        let needs_other = |task: &Task| {
            !meets(owner, &task.spec.placement.constraints)
                && claim::claims(self, task).iter().any(|it| it.writes)
        };
        is_drained
            || is_excluded
                && moves::successors(self, slice::from_ref(volume))
                    .iter()
                    .any(needs_other)
    }
}
