//! The problem of a scheduled job.

use std::sync::Arc;
use std::time::Duration;

use super::{Rules, with_output};
use crate::new_tasks::is_meant_for;
use crate::object::{Node, Service, Task, TaskState, is_placed};
use crate::problems::nodes::down_key;
use crate::problems::{Code, Problem};
use crate::time::Time;

/// Delay from which a scheduled run is late.
const LATE: Duration = Duration::from_secs(60);

/// Whether the run of a scheduled job keeps the next one waiting.
#[must_use]
pub fn is_late(job: &Service, now: Time) -> bool {
    late_since(job).is_some_and(|since| now > since)
}

fn late_since(job: &Service) -> Option<Time> {
    Some(job.runs.as_ref()?.schedule.next?.after(LATE))
}

impl Rules<'_> {
    pub(super) fn scheduled_job(&self) -> Option<Problem> {
        self.run_on_lost_node()
            .or_else(|| self.late_run())
            .or_else(|| self.failed_run())
    }

    /// A run that waits for its data, or for a task that may still run on a node that is down.
    fn run_on_lost_node(&self) -> Option<Problem> {
        let waiting = self
            .tasks()
            .find(|task| task.is_wanted() && !task.status.state.has_ended());
        let has_failed = self.failed_run().is_some();
        let task = waiting.or_else(|| self.tasks().last().filter(|_| has_failed))?;
        if let Some(lost) = self.lost_data(task) {
            return Some(Problem {
                effect_of: lost.effect_of,
                ..self.problem(Code::JobLate, &lost.cause, lost.since, lost.next)
            });
        }
        let may_run =
            |task: &&Arc<Task>| is_placed(task) && task.spec.force == self.service.spec.task.force;
        let mut nodes = self
            .tasks()
            .filter(may_run)
            .filter_map(|task| self.state.get::<Node>(task.node?));
        let node = nodes.find(|node| node.is_silent())?;
        let cause = format!(
            "its run may go on at {}, which is down; if the node is off, restart the job to give the run up",
            node.description.hostname
        );
        Some(Problem {
            effect_of: Some(down_key(node.id)),
            ..self.problem(
                Code::JobLate,
                &cause,
                node.status.since,
                self.command("restart"),
            )
        })
    }

    /// The problem of a node that is down, if a run needs that node: as one of all nodes, or as the only one that suits it.
    fn missed_node(&self) -> Option<String> {
        let spec = &self.service.spec;
        let suitable = self
            .state
            .all::<Node>()
            .filter(|node| is_meant_for(node, self.service));
        let (down, up): (Vec<_>, Vec<_>) = suitable.partition(|node| self.state.is_down(node.id));
        let missed = down
            .first()
            .filter(|_| spec.mode.is_global() || up.is_empty());
        missed.map(|node| down_key(node.id))
    }

    fn late_run(&self) -> Option<Problem> {
        let unplaced = self.tasks().find(|task| {
            task.is_wanted()
                && task.status.state < TaskState::Assigned
                && self.now.since(task.meta.created) > LATE
        });
        if let Some(task) = unplaced {
            let cause = format!("its run has not started: {}", task.status.failure());
            let since = task.meta.created.after(LATE);
            return Some(Problem {
                effect_of: self.missed_node(),
                ..self.problem(Code::JobLate, &cause, since, self.list_tasks())
            });
        }
        let since = late_since(self.service)
            .filter(|since| self.now > *since && !self.service.is_idle())?;
        let cause = "its run has not ended, and the next run waits";
        Some(self.problem(Code::JobLate, cause, since, self.command("restart")))
    }

    fn failed_run(&self) -> Option<Problem> {
        let run = self.service.runs.as_ref()?.last.as_ref();
        let run = run.filter(|run| !run.error.is_empty())?;
        let cause = format!("its last run has failed: {}", run.error);
        let started = self.tasks().filter(|task| {
            task.iteration == run.iteration
                && task.status.state != TaskState::Complete
                && with_output(task).is_some()
        });
        let task = started.max_by_key(|task| task.status.since);
        let next = task.map_or_else(|| self.list_tasks(), |task| self.explain(task));
        Some(Problem {
            task: task.map(|task| task.id),
            effect_of: task.is_none().then(|| self.missed_node()).flatten(),
            ..self.problem(Code::JobFailed, &cause, run.ended, next)
        })
    }
}
