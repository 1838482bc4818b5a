//! The next steps of one service's update.

use std::time::Duration;

use model::Id;
use model::spec::{FailureAction, RestartCondition, ServiceSpec, UpdateOrder, UpdateSpec};

use super::slot_update::SlotUpdate;
use crate::draft::Draft;
use crate::new_tasks::NewTasks;
use crate::object::{Service, Task, TaskState, Update, UpdateState};
use crate::time::Time;
use crate::volumes::claim::writes_any;
use crate::volumes::ties::has_one_writer;
use crate::{releases, restrictions};

/// One decision about a service. The next one sees its result in the state.
pub(super) struct ServiceUpdate<'a> {
    draft: &'a mut Draft,
    service: &'a Service,
    slots: &'a [SlotUpdate],
    /// State of the update.
    state: Option<UpdateState>,
    rule: UpdateSpec,
    now: Time,
    /// Time of the next step without a change of the state.
    pub(super) due: Option<Time>,
}

impl<'a> ServiceUpdate<'a> {
    pub(super) fn new(draft: &'a mut Draft, service: &'a Service, slots: &'a [SlotUpdate]) -> Self {
        let state = service.update.as_ref().map(|update| update.state);
        let rule = match state {
            Some(UpdateState::RollbackStarted) => service.spec.rollback,
            _ => service.spec.update,
        };
        Self {
            now: draft.time(),
            draft,
            service,
            slots,
            state,
            rule,
            due: None,
        }
    }

    /// Whether tasks are being replaced or monitored.
    pub(super) fn is_under_way(&self) -> bool {
        use UpdateState::{RollbackStarted, Updating};
        matches!(self.state, Some(Updating | RollbackStarted))
    }

    /// Stops tasks whose successor has its image or needs their room, also those of an earlier update.
    pub(super) fn make_room(&mut self) {
        let are_alike = !self.service.spec.mode.is_global() && !writes_any(self.service);
        let mut may_fit = true;
        for place in self.slots {
            if place.needs_room() {
                self.stop(place);
            } else if may_fit && place.lacks_node() {
                if place.would_fit(self.draft) {
                    self.stop(place);
                } else {
                    may_fit = !are_alike;
                }
            }
        }
    }

    /// Starts prepared tasks for which there is room, also those of an earlier update.
    pub(super) fn start_prepared(&mut self) {
        for (task, latest) in self.slots.iter().filter_map(SlotUpdate::prepared) {
            match latest.filter(|time| *time > self.now) {
                Some(time) => self.wait_until(time),
                None => self.aim(task, TaskState::Running),
            }
        }
    }

    /// Starts an update if there is none, and takes the steps that are possible now.
    pub(super) fn advance(&mut self) {
        use UpdateState::{Paused, RollbackPaused, Updating};
        match self.state {
            Some(Paused | RollbackPaused) => return,
            None if self.slots.iter().any(|it| {
                it.is_waiting() || it.settled().is_none() && it.replacement.is_some()
            }) =>
            {
                let mut message = "update in progress".to_owned();
                if self.rule.order != UpdateOrder::StopFirst && has_one_writer(self.service) {
                    message.push_str("; stop-first, since a volume has one writer");
                }
                self.set_state(Updating, message);
            }
            _ => {}
        }
        if self.is_under_way()
            && let Some(task) = self.excess_failure()
        {
            return self.handle_failure(task);
        }
        self.stop_replaced();
        let waiting: Vec<_> = self.slots.iter().filter(|it| it.is_waiting()).collect();
        let delay = self.rule.delay;
        let begun = self.slots.iter().filter(|it| it.replacement.is_some());
        let ends: Vec<_> = begun
            .map(|it| it.settled().map(|time| time.after(delay)))
            .collect();
        if waiting.is_empty() {
            self.watch(&ends);
        } else {
            self.replace(&waiting, &ends);
        }
    }

    /// The task whose failure exceeds the allowed ratio, if there is one.
    fn excess_failure(&self) -> Option<Id> {
        if self.rule.failure_action == FailureAction::Continue {
            return None;
        }
        let is_concerned = |it: &&SlotUpdate| it.replacement.is_some() || it.is_waiting();
        let all = self.slots.iter().filter(is_concerned).count();
        let new = self.slots.iter().filter_map(|it| it.replacement.as_ref());
        let failed = new
            .filter(|task| has_failed(task, self.rule.monitor) && !is_done_again(self.draft, task));
        let mut failed: Vec<_> = failed.map(|task| (task.status.since, task.id)).collect();
        failed.sort_unstable();
        let are_too_many = |count: usize| count as f32 / all as f32 > self.rule.max_failure_ratio;
        let mut counted = (1..).zip(failed);
        counted
            .find(|(count, _)| are_too_many(*count))
            .map(|(_, (_, task))| task)
    }

    /// Pauses the update, or starts the rollback.
    fn handle_failure(&mut self, task: Id) {
        use UpdateState::{Paused, RollbackPaused, RollbackStarted};
        let is_rollback = self.state == Some(RollbackStarted);
        let may_roll_back = self.rule.failure_action == FailureAction::Rollback;
        let earlier = self
            .earlier_spec()
            .filter(|_| may_roll_back && !is_rollback);
        let (state, what) = match (is_rollback, may_roll_back) {
            (true, true) => (RollbackPaused, "rollback paused"),
            (true, false) => (RollbackPaused, "update paused"),
            (false, true) if earlier.is_some() => (RollbackStarted, "update rolled back"),
            (false, _) => (Paused, "update paused"),
        };
        self.set_state(
            state,
            format!("{what} due to failure or early termination of task {task}"),
        );
        releases::note_failed_update(self.draft, self.service);
        if let Some(earlier) = earlier {
            restrictions::ports::follow(self.draft, Some(&self.service.spec), Some(&earlier));
            self.draft.change(self.service.id, |service: &mut Service| {
                (service.spec, service.previous) = (earlier, None);
                service.generation += 1;
            });
        }
    }

    /// The spec to return to, with the present restrictions. `None` if the failure is not that of a release, or if the
    /// earlier spec cannot have those restrictions, as on the network of the host, excludes the node of a tie, or has a
    /// route that another service has by now.
    fn earlier_spec(&self) -> Option<ServiceSpec> {
        let previous = self.service.previous.as_deref();
        let mut earlier = previous
            .filter(|_| self.service.adjusted != self.service.generation)?
            .clone();
        let kept = restrictions::keep(self.draft, Some(self.service), &mut earlier);
        let is_stranded = crate::volumes::ties::holding(&self.service.ties, &earlier)
            .any(|(_, tie)| tie.is_excluded(self.draft, &earlier));
        let has_lost_route = crate::routes::taken(self.draft, &earlier).next().is_some();
        (!is_stranded && !has_lost_route && (kept.is_empty() || earlier.check().is_ok()))
            .then_some(earlier)
    }

    /// Stops tasks whose replacement runs.
    fn stop_replaced(&mut self) {
        let works = |task: &Task| task.status.state == TaskState::Running;
        for place in self.slots {
            if place.replacement.is_some() && place.keeper.as_ref().is_some_and(|task| works(task))
            {
                self.stop(place);
            }
        }
    }

    /// Starts to replace tasks in as many slots as `parallelism` allows. `ends` has the ends of the present ones.
    fn replace(&mut self, waiting: &[&SlotUpdate], ends: &[Option<Time>]) {
        let now = self.now;
        let busy = ends
            .iter()
            .filter(|end| end.is_none_or(|end| end > now))
            .count();
        let most = match self.rule.parallelism {
            0 => usize::MAX,
            most => usize::try_from(most).unwrap_or(usize::MAX),
        };
        for place in waiting.iter().take(most.saturating_sub(busy)) {
            self.replace_one(place);
        }
        for end in ends.iter().flatten().filter(|end| **end > now) {
            self.wait_until(*end);
        }
    }

    fn replace_one(&mut self, place: &SlotUpdate) {
        let update = Some(self.service.generation);
        let stops_first = self.rule.order == UpdateOrder::StopFirst || has_one_writer(self.service);
        if let Some(task) = &place.keeper {
            self.draft
                .change(task.id, |task: &mut Task| task.update = update);
        } else {
            let mut task = NewTasks::of(self.service).task(self.draft, place.slot);
            task.update = update;
            if stops_first {
                task.desired = TaskState::Ready;
            }
            self.draft.put(task);
        }
        // A task goes on until the image of its successor is there. One that has not started is of no use any more.
        let has_image = self.service.spec.task.process.container.is_some();
        for task in &place.surplus {
            if stops_first && !has_image || task.desired < TaskState::Running {
                self.aim(task.id, TaskState::Shutdown);
            }
        }
    }

    /// Completes the update after the last tasks have been monitored for long enough.
    fn watch(&mut self, ends: &[Option<Time>]) {
        use UpdateState::{Completed, RollbackCompleted, RollbackStarted};
        if !self.is_under_way()
            || ends.contains(&None)
            || self.slots.iter().any(SlotUpdate::awaits_move)
        {
            return;
        }
        let UpdateSpec { delay, monitor, .. } = self.rule;
        let time = if delay < monitor {
            monitor
        } else {
            delay + Duration::from_secs(1)
        };
        let last = ends.iter().flatten().max();
        let end = last.map(|last| self.service.meta.updated.max(*last).after(time));
        if let Some(end) = end.filter(|end| *end > self.now) {
            self.wait_until(end);
        } else if self.state == Some(RollbackStarted) {
            self.set_state(RollbackCompleted, "rollback completed".to_owned());
        } else {
            self.set_state(Completed, "update completed".to_owned());
        }
    }

    fn set_state(&mut self, state: UpdateState, message: String) {
        use UpdateState::{Completed, RollbackCompleted};
        self.state = Some(state);
        let now = self.now;
        self.draft.change(self.service.id, |service: &mut Service| {
            let started = service.update.as_ref().map_or(now, |update| update.started);
            service.update = Some(Update {
                state,
                started,
                ended: matches!(state, Completed | RollbackCompleted).then_some(now),
                message,
            });
        });
    }

    fn stop(&mut self, place: &SlotUpdate) {
        for task in &place.surplus {
            self.aim(task.id, TaskState::Shutdown);
        }
    }

    fn aim(&mut self, task: Id, desired: TaskState) {
        self.draft
            .change(task, |task: &mut Task| task.desired = desired);
    }

    fn wait_until(&mut self, time: Time) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }
}

/// Whether a new task has failed before it ran, or within the monitored time. One that a move has stopped has not.
fn has_failed(task: &Task, monitor: Duration) -> bool {
    let status = &task.status;
    let is_early = |running| status.since.since(running) <= monitor;
    status.state.has_ended()
        && status.state != TaskState::Shutdown
        && status.running.is_none_or(is_early)
}

/// Whether a task has completed and is not restarted, like an earlier one in its slot.
fn is_done_again(draft: &Draft, task: &Task) -> bool {
    let is_done = |it: &Task| {
        it.status.state == TaskState::Complete && it.spec.restart.condition != RestartCondition::Any
    };
    is_done(task)
        && draft
            .tasks_in(task.service, task.slot)
            .any(|it| it.generation < task.generation && is_done(it))
}
