//! The nodes that get a task only if no other node suits it.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::object::{DiskState, Node, TaskState};
use crate::state::State;
use crate::time::Time;

/// The rejections of one specification may be its own fault. Those of so many are the node's.
const REJECTED_SPECS: usize = 3;
/// Time after its last rejection for which such a node is avoided. It then gets tasks again, since nothing else shows a repair.
const AVOIDED: Duration = Duration::from_mins(5);

/// The reasons to avoid a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Avoidance {
    disk: DiskState,
    rejects_until: Time,
}

impl Avoidance {
    pub(super) fn of(state: &State, node: &Node) -> Self {
        let tasks = || state.tasks_on(node.id);
        let last_start = tasks().filter_map(|task| task.status.running).max();
        let rejected = Vec::from_iter(tasks().filter(|task| {
            task.status.state == TaskState::Rejected && Some(task.status.since) > last_start
        }));
        let specs =
            BTreeSet::from_iter(rejected.iter().map(|task| (task.service, task.generation)));
        let last = rejected.iter().map(|task| task.status.since).max();
        let last = last.filter(|_| specs.len() >= REJECTED_SPECS);
        let disk = node.description.disk();
        Self {
            disk: disk.map(|disk| disk.state()).unwrap_or_default(),
            rejects_until: last.map_or(Time(0), |last| last.after(AVOIDED)),
        }
    }

    /// A node that keeps rejecting tasks is as bad as one with a full disk.
    pub(super) fn at(self, now: Time) -> DiskState {
        if now < self.rejects_until {
            return DiskState::Full;
        }
        match self.disk {
            DiskState::Good | DiskState::Low => DiskState::Good,
            avoided @ (DiskState::NearlyFull | DiskState::Full) => avoided,
        }
    }
}
