//! Recent failures of services on nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Id;

use crate::Time;
use crate::object::{Task, TaskState};

/// How long a failure counts.
const COUNTED: Duration = Duration::from_secs(5 * 60);

/// Failed tasks with their nodes, by service, generation and task. The state removes ended tasks sooner.
#[derive(Debug, Default)]
pub(super) struct Failures(BTreeMap<(Id, u64, Id), (Id, Time)>);

impl Failures {
    pub(super) fn note(&mut self, task: &Task) {
        let has_failed = matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
        if let Some(node) = task.node.filter(|_| has_failed) {
            let key = (task.service, task.generation, task.id);
            self.0.insert(key, (node, task.status.since));
        }
    }

    pub(super) fn forget(&mut self, now: Time) {
        self.0.retain(|_, (_, when)| now.since(*when) <= COUNTED);
    }

    pub(super) fn of(&self, service: Id, generation: u64) -> impl Iterator<Item = Id> {
        let (first, last) = (Id::new(0), Id::new(u128::MAX));
        let tasks = (service, generation, first)..=(service, generation, last);
        self.0.range(tasks).map(|(_, (node, _))| *node)
    }
}
