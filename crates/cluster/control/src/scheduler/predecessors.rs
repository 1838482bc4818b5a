//! Tasks that must not run beside one that is still ending. Volumes have a fence of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;
use model::spec::{Mode, RestartCondition};

use crate::object::{Node, Service, Slot, Task, TaskState, is_placed, stack_of};
use crate::state::State;
use crate::volumes::claim::written_paths;
use crate::volumes::ties::has_one_writer;

/// The tasks that are ending, as far as one decision has asked. On a node that is down, only a stack's single job is waited for.
#[derive(Debug, Default)]
pub(super) struct Predecessors {
    /// The slots of a job's earlier runs.
    runs: BTreeMap<Id, BTreeSet<Slot>>,
    /// The tasks that were scaled away, or whose services were removed.
    dismissed: Option<Vec<Arc<Task>>>,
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
                earlier
                    .filter(|it| {
                        runs(it)
                            || service.awaits_end_of(it)
                                && it
                                    .node
                                    .and_then(|it| state.get::<Node>(it))
                                    .is_some_and(|it| it.is_silent())
                    })
                    .map(|it| it.slot)
                    .collect()
            });
            if slots.contains(&task.slot)
                || !slots.is_empty() && !matches!(task.slot, Slot::Node(_))
            {
                return Some("the previous run of the job is ending");
            }
        }
        if service.spec.mode == Mode::Global && has_one_writer(service) {
            // The updater prepares a task beside the one that it replaces, and starts it afterwards.
            let mut slot = state.tasks_in(service.id, task.slot);
            if slot.any(|it| !it.is_wanted() && runs(it)) {
                return Some("a task that is ending still writes its volumes");
            }
        }
        let own_stack = stack_of(&task.spec.process.labels);
        let stack = own_stack.filter(|_| service.spec.mode.is_job() && service.runs.is_none());
        // A time-out is no proof that a migration has ended.
        let may_run = |it: &Arc<Task>| {
            is_placed(it)
                && it
                    .node
                    .is_some_and(|it| state.get::<Node>(it).is_some_and(|it| !it.has_left()))
        };
        if stack.is_none() && service.runs.is_none() && written_paths(&task.spec).next().is_none() {
            return None;
        }
        let dismissed = self.dismissed.get_or_insert_with(|| {
            let all = state
                .all::<Task>()
                .filter(|it| it.desired == TaskState::Remove && may_run(it));
            all.cloned().collect()
        });
        // A job that is renamed, or removed and created again, has another ID.
        let is_former_run = |it: &Arc<Task>| {
            it.iteration > 0
                && it.service != service.id
                && (task.node.is_none() || it.node == task.node)
                && it.spec.process.is_same_as(&task.spec.process)
        };
        if service.runs.is_some() && dismissed.iter().any(is_former_run) {
            return Some(
                "a removed job with this command may still run: its node has not reported the end; if its node is off, see `netctl node rm`",
            );
        }
        let is_single =
            service.spec.mode == (Mode::Replicated { replicas: 1 }) || service.runs.is_some();
        let is_removed = |it: &Task| {
            own_stack.is_some()
                && stack_of(&it.spec.process.labels) == own_stack
                && state.get::<Service>(it.service).is_none()
        };
        let is_earlier_run =
            |it: &Arc<Task>| !runs(it) && is_removed(it) && may_be_run_of(it, task);
        if stack.is_some()
            && matches!(service.spec.mode, Mode::ReplicatedJob { total: 1, .. })
            && (state.tasks_of(service.id).any(may_run) || dismissed.iter().any(is_earlier_run))
        {
            return Some(
                "the job may still run: its node has not reported the end; if its node is off, see `netctl node rm`",
            );
        }
        let ending = || dismissed.iter().filter(|it| runs(it));
        let shares_path = |old: &Arc<Task>| {
            (is_single || is_removed(old))
                && written_paths(&old.spec)
                    .any(|path| written_paths(&task.spec).any(|own| own == path))
        };
        if ending().any(shares_path) {
            return Some("a task that is ending still writes its directory");
        }
        (stack.is_some() && ending().any(|it| is_removed(it)))
            .then_some("tasks of the stack's removed services are ending")
    }
}

/// Whether the task of a removed service, whose mode is not known any more, may be an earlier run of a job.
fn may_be_run_of(old: &Task, job: &Task) -> bool {
    old.spec.restart.condition == RestartCondition::None
        || old.spec.process.is_same_as(&job.spec.process)
}
