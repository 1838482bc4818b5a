//! Task statuses that nodes report.

use std::collections::BTreeMap;

use model::Id;

use crate::draft::Draft;
use crate::object::{Task, TaskState, TaskStatus};
use crate::state::State;
use crate::time::Time;
use crate::volumes::{ties, unnamed};

/// Maximum length of a message or an error in bytes; the rest is cut off.
const MAX_TEXT: usize = 4096;

/// The latest status of each task and node until it is committed. Nodes that are not the task's are ignored.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    pending: BTreeMap<(Id, Id), TaskStatus>,
}

impl Reports {
    pub(crate) fn insert(&mut self, node: Id, task: Id, mut status: TaskStatus) {
        for text in [&mut status.message, &mut status.error] {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
        }
        // A node that has rebooted knows them no more.
        if let Some(known) = self.pending.remove(&(task, node)) {
            if status.unnamed_volumes.is_empty() {
                status.unnamed_volumes = known.unnamed_volumes;
            }
            if status.directories.is_empty() {
                status.directories = known.directories;
            }
        }
        self.pending.insert((task, node), status);
    }

    /// Reports of tasks with mounts never count as known: they also keep the ties of a service current.
    pub(crate) fn is_known(&self, state: &State, node: Id, task: Id, status: &TaskStatus) -> bool {
        let is_same = |task: &Task| {
            let container = task.spec.process.container.as_ref();
            !is_newer(status, &task.status)
                && container.is_none_or(|container| container.mounts.is_empty())
        };
        status.directories.is_empty()
            && status.unnamed_volumes.is_empty()
            && !self.pending.contains_key(&(task, node))
            && state.get::<Task>(task).is_some_and(|task| is_same(task))
    }

    /// Commits statuses that are newer than the known ones. A report may be late, or from the task's previous node.
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let now = draft.time();
        self.pending.retain(|(id, node), reported| {
            let task = draft.get::<Task>(*id).filter(|it| it.node == Some(*node));
            let Some(task) = task.cloned() else {
                return false;
            };
            let is_newer = is_newer(reported, &task.status);
            if is_newer {
                draft.change(*id, |task: &mut Task| {
                    // The run has succeeded before its node heard of the time limit.
                    if task.status.has_timed_out() && reported.state == TaskState::Complete {
                        task.desired = TaskState::Complete;
                    }
                    task.status = merged(&task.status, reported, now);
                });
            }
            // A canary leaves no trace in the records of its service's data.
            if task.slot.is_canary() {
                return is_newer;
            }
            if reported.state == TaskState::Running || !reported.directories.is_empty() {
                ties::note(draft, &task, &reported.directories);
            }
            unnamed::note(draft, task.service, &reported.unnamed_volumes) || is_newer
        });
    }
}

/// Whether a report has a later state, or another text for the same.
fn is_newer(reported: &TaskStatus, known: &TaskStatus) -> bool {
    let about = |status: &TaskStatus| (status.message.clone(), status.exit, status.pid);
    let has_other_error = || reported.error != known.error && !known.has_timed_out();
    reported.state > known.state
        || reported.state == known.state && (about(reported) != about(known) || has_other_error())
}

fn merged(known: &TaskStatus, reported: &TaskStatus, now: Time) -> TaskStatus {
    let began = (reported.state == TaskState::Running).then_some(now);
    let mut status = TaskStatus {
        since: if reported.state == known.state {
            known.since
        } else {
            now
        },
        running: known.running.or(began),
        unnamed_volumes: Vec::new(),
        directories: Vec::new(),
        ..reported.clone()
    };
    // The node knows only that it was told to stop the task. A task that it reports as complete had ended before that.
    if known.has_timed_out() && reported.state != TaskState::Complete {
        status.error.clone_from(&known.error);
        if status.state.has_ended() {
            status.state = status.state.max(TaskState::Failed);
        }
    }
    status
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::{World, service, task};

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus {
            state,
            ..TaskStatus::default()
        }
    }

    #[test]
    fn a_repeated_status_is_known_unless_it_replaces_a_pending_one() {
        let (mut world, mut reports) = (World::with_nodes(1), Reports::default());
        let (node, id) = (Id::new(1), Id::new(20));
        let mut one = task(20, &service(10, "web", 1), 1);
        (one.node, one.status) = (Some(node), status(TaskState::Running));
        world.put(one);
        let is_known =
            |reports: &Reports, state| reports.is_known(&world.state, node, id, &status(state));
        assert!(is_known(&reports, TaskState::Running) && !is_known(&reports, TaskState::Failed));
        let unhealthy = TaskStatus {
            message: "unhealthy".to_owned(),
            ..status(TaskState::Running)
        };
        reports.insert(node, id, unhealthy);
        assert!(!is_known(&reports, TaskState::Running));
    }

    #[test]
    fn a_task_only_goes_on_and_only_its_node_knows() {
        let mut world = World::with_nodes(2);
        let mut one = task(20, &service(10, "web", 1), 1);
        one.node = Some(Id::new(1));
        world.put(one);
        let mut reports = Reports::default();
        let mut report = |world: &mut World, node, state| {
            world.wait(Duration::from_secs(1));
            reports.insert(Id::new(node), Id::new(20), status(state));
            world.decide(|draft| reports.decide(draft));
            world.state.get::<Task>(Id::new(20)).unwrap().status.clone()
        };
        assert_eq!(
            report(&mut world, 1, TaskState::Running).state,
            TaskState::Running
        );
        assert_eq!(
            report(&mut world, 1, TaskState::Starting).state,
            TaskState::Running
        );
        assert_eq!(
            report(&mut world, 2, TaskState::Failed).state,
            TaskState::Running
        );
        let last = report(&mut world, 1, TaskState::Failed);
        assert_eq!(last.state, TaskState::Failed);
        assert!(last.running.is_some_and(|running| running < last.since));
    }
}
