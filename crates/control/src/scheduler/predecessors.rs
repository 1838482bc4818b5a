//! Tasks that must not run beside one that is still ending. Volumes have a fence of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;
use model::spec::{Mode, Source, TaskSpec};

use crate::object::{Node, Service, Slot, Task, TaskState, is_placed, stack_of};
use crate::state::State;
use crate::volumes::claim::mounts;

/// The tasks that are ending, as far as one decision has asked. On a node that is down, only a stack's single job is waited for.
#[derive(Debug, Default)]
pub(super) struct Predecessors {
    /// The slots of a job's earlier runs.
    runs: BTreeMap<Id, BTreeSet<Slot>>,
    /// The tasks of services that were removed from their stacks, perhaps by a rename, by those stacks.
    removed: Option<BTreeMap<String, Vec<Arc<Task>>>>,
}

impl Predecessors {
    /// Why a task is not placed yet.
    pub(super) fn reason_to_wait(&mut self, state: &State, task: &Task) -> Option<&'static str> {
        let service = state.get::<Service>(task.service)?;
        let runs = |it: &Task| is_placed(it) && it.node.is_some_and(|it| !state.is_down(it));
        if service.spec.mode.is_job() {
            let slots = self.runs.entry(service.id).or_insert_with(|| {
                let earlier = state
                    .tasks_of(service.id)
                    .filter(|it| it.iteration < service.iteration);
                earlier.filter(|it| runs(it)).map(|it| it.slot).collect()
            });
            if slots.contains(&task.slot)
                || !slots.is_empty() && !matches!(task.slot, Slot::Node(_))
            {
                return Some("the previous run of the job is ending");
            }
        }
        let shares_path = |it: &Task| {
            written_paths(&it.spec).any(|path| written_paths(&task.spec).any(|own| own == path))
        };
        let mut own = state.tasks_of(service.id);
        if service.spec.mode == (Mode::Replicated { replicas: 1 })
            && own.any(|it| it.desired == TaskState::Remove && runs(it) && shares_path(it))
        {
            return Some("a task that was scaled away still writes its directory");
        }
        let stack = stack_of(&task.spec.process.labels)?;
        // A time-out is no proof that a migration has ended.
        let may_run = |it: &Arc<Task>| {
            is_placed(it) && it.node.is_some_and(|it| state.get::<Node>(it).is_some())
        };
        if matches!(service.spec.mode, Mode::ReplicatedJob { total: 1, .. })
            && state.tasks_of(service.id).any(may_run)
        {
            return Some("the job may still run: if its node is off, see `netctl node rm`");
        }
        if !service.spec.mode.is_job() && written_paths(&task.spec).next().is_none() {
            return None;
        }
        let removed = self.removed.get_or_insert_with(|| {
            let mut all = BTreeMap::<_, Vec<_>>::new();
            for it in state
                .all::<Task>()
                .filter(|it| runs(it) && state.get::<Service>(it.service).is_none())
            {
                let stack = stack_of(&it.spec.process.labels).unwrap_or_default();
                all.entry(stack.to_owned()).or_default().push(it.clone());
            }
            all
        });
        let removed = removed.get(stack)?;
        if removed.iter().any(|it| shares_path(it)) {
            return Some("a task of a removed service still writes its directory");
        }
        service
            .spec
            .mode
            .is_job()
            .then_some("tasks of the stack's removed services are ending")
    }
}

/// The sources of a task's writable binds.
pub(crate) fn written_paths(task: &TaskSpec) -> impl Iterator<Item = &str> {
    mounts(task).filter_map(|mount| match &mount.source {
        Source::Bind { path, .. } if !mount.is_read_only => Some(path.as_str()),
        Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => None,
    })
}
