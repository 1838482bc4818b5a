//! Why a service lacks tasks, and the command that leads on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::spec::Mode;

use crate::new_tasks::takes_task;
use crate::object::{
    Node, Service, Slot, Task, TaskEndings, TaskState, TaskStatus, UpdateState, Volume,
};
use crate::state::{Key, State};
use crate::time::Time;

/// Time for which a failure of a task is recent.
const RECENT: Duration = Duration::from_secs(600);

/// Delay from which a scheduled run is late.
const LATE: Duration = Duration::from_secs(60);

/// Number of recent failures. Those in data from before format 9 are only in the task history.
#[must_use]
pub fn recent_failures(state: &State, service: &Service, now: Time) -> u64 {
    let kept = state
        .tasks_of(service.id)
        .filter(|it| is_recent_failure(&it.status, now));
    let times = state
        .get::<TaskEndings>(service.id)
        .into_iter()
        .flat_map(|it| &it.failed_at);
    kept.count()
        .max(times.filter(|it| it.after(RECENT) > now).count()) as u64
}

/// The last tasks of the slots that the restart policy leaves empty. The reaper keeps these.
#[must_use]
pub fn given_up<'a>(state: &'a State, service: &Service) -> Vec<&'a Arc<Task>> {
    let mut slots = BTreeMap::<_, &Arc<Task>>::new();
    for task in state
        .tasks_of(service.id)
        .filter(|it| it.iteration == service.iteration)
    {
        let last = slots.entry(task.slot).or_insert(task);
        *last = std::cmp::max_by_key(*last, task, |it| (it.is_wanted(), it.meta.created));
    }
    let has_place = |task: &Task| match task.slot {
        Slot::Node(id) => state
            .get::<Node>(id)
            .is_some_and(|it| takes_task(it, service)),
        Slot::Number(_) | Slot::Attachment | Slot::Container => true,
    };
    slots
        .into_values()
        .filter(|it| {
            it.desired == TaskState::Shutdown && it.status.has_ended_by_itself() && has_place(it)
        })
        .collect()
}

/// The reason and the command. A service that is not short of tasks has them only for an error.
#[must_use]
pub fn explain(
    state: &State,
    service: &Service,
    (is_short, now): (bool, Time),
) -> Option<(String, String)> {
    let is_paused = service
        .update
        .as_ref()
        .is_some_and(|it| it.state == UpdateState::Paused);
    of_waiting(state, service)
        .or_else(|| of_nodes(state, service))
        .or_else(|| of_runs(state, service, now))
        .or_else(|| is_short.then(|| of_empty_slots(state, service)).flatten())
        .or_else(|| of_endings(state, service, (is_short || is_paused, now)))
        .or_else(|| {
            is_short.then(|| {
                (
                    "its tasks have yet to start".to_owned(),
                    command("ps", service),
                )
            })
        })
}

fn of_waiting(state: &State, service: &Service) -> Option<(String, String)> {
    let waiting = state
        .tasks_of(service.id)
        .filter(|it| it.desired <= TaskState::Complete && !it.status.state.has_ended());
    let task = waiting
        .filter(|it| !it.status.error.is_empty())
        .max_by_key(|it| it.status.since)?;
    let is_lost = |it: &&Arc<Volume>| {
        it.services
            .iter()
            .any(|it| it == service.spec.name.as_str())
            && it.owner.is_some_and(|it| state.is_down(it))
    };
    let remedy = match state
        .candidates::<Volume>(Key::Service(service.spec.name.as_str()))
        .find(is_lost)
    {
        Some(volume) if volume.backup.awaits_restore => "netctl backup status".to_owned(),
        Some(volume) if volume.backup.last.is_some() => {
            format!("netctl volume recover {}", volume.name)
        }
        Some(volume) => format!("netctl volume recover {} NODE", volume.name),
        None if crate::backups::awaited_restore(state, task).is_some() => {
            "netctl backup status".to_owned()
        }
        None if task.status.state == TaskState::Pending => "netctl node ls".to_owned(),
        None => command("ps", service),
    };
    Some((task.status.failure(), remedy))
}

/// Whether the run of a scheduled job keeps the next one waiting.
#[must_use]
pub fn is_late(job: &Service, now: Time) -> bool {
    job.runs
        .as_ref()
        .and_then(|it| it.schedule.next)
        .is_some_and(|it| now.since(it) > LATE)
}

/// The reason and the command for a scheduled job that has failed, or is late.
#[must_use]
pub fn of_runs(state: &State, job: &Service, now: Time) -> Option<(String, String)> {
    let runs = job.runs.as_ref()?;
    if let Some(task) = state
        .tasks_of(job.id)
        .find(|it| !job.is_idle() && state.is_stranded(it))
    {
        let node = state.node_name(task.node?);
        return Some((
            format!(
                "its run may go on at {node}, which is down; if the node is off, restart the job to give the run up"
            ),
            command("restart", job),
        ));
    }
    let is_unplaced = |it: &Task| {
        it.is_wanted() && it.status.state < TaskState::Assigned && now.since(it.meta.created) > LATE
    };
    if let Some(task) = state.tasks_of(job.id).find(|it| is_unplaced(it)) {
        return Some((
            format!("its run has not started: {}", task.status.failure()),
            command("ps", job),
        ));
    }
    if is_late(job, now) {
        return Some((
            "its run has not ended, and the next one waits".to_owned(),
            command("restart", job),
        ));
    }
    let last = runs.last.as_ref().filter(|it| !it.error.is_empty())?;
    Some((
        format!("its last run has failed: {}", last.error),
        command(if last.exit.is_some() { "logs" } else { "ps" }, job),
    ))
}

/// A global service has no tasks that could wait for a node.
fn of_nodes(state: &State, service: &Service) -> Option<(String, String)> {
    let is_empty =
        service.spec.mode == Mode::Global && state.tasks_of(service.id).all(|it| !it.is_wanted());
    (is_empty && state.all::<Node>().all(|it| !takes_task(it, service))).then(|| {
        let constraints = service
            .spec
            .task
            .placement
            .constraints
            .iter()
            .map(|it| format!(" with {it}"));
        (
            format!(
                "there is no active node{}",
                Vec::from_iter(constraints).join(" and")
            ),
            "netctl node ls".to_owned(),
        )
    })
}

fn of_empty_slots(state: &State, service: &Service) -> Option<(String, String)> {
    if let Some(task) = given_up(state, service)
        .into_iter()
        .max_by_key(|it| it.status.since)
    {
        return Some((
            format!(
                "{}; its restart policy allows no further attempt",
                ending(&task.status)
            ),
            command("restart", service),
        ));
    }
    let node = state
        .tasks_of(service.id)
        .find(|it| state.is_stranded(it))?
        .node?;
    Some((
        format!("node {} is down", state.node_name(node)),
        "netctl node ls".to_owned(),
    ))
}

/// While it `is_troubled`, the last ending of the present spec does not age.
fn of_endings(
    state: &State,
    service: &Service,
    (is_troubled, now): (bool, Time),
) -> Option<(String, String)> {
    let recorded = state
        .get::<TaskEndings>(service.id)
        .map(|it| (&it.last, it.generation));
    let all = state
        .tasks_of(service.id)
        .map(|it| (&it.status, it.generation))
        .chain(recorded);
    let counts = |(status, generation): &(&TaskStatus, u64)| {
        let is_success = status.state == TaskState::Complete && service.spec.mode.is_job();
        is_recent_failure(status, now)
            || is_troubled
                && *generation == service.generation
                && status.has_ended_by_itself()
                && !is_success
    };
    let (last, _) = all.filter(counts).max_by_key(|(it, _)| it.since)?;
    let verb = if last.exit.is_none() { "ps" } else { "logs" };
    Some((ending(last), command(verb, service)))
}

fn ending(status: &TaskStatus) -> String {
    if status.state == TaskState::Complete {
        return "its command has ended with status 0: the command of a service has to stay in the foreground".to_owned();
    }
    status.failure()
}

fn command(verb: &str, service: &Service) -> String {
    format!("netctl service {verb} {}", service.spec.name)
}

fn is_recent_failure(status: &TaskStatus, now: Time) -> bool {
    matches!(status.state, TaskState::Failed | TaskState::Rejected)
        && status.since.after(RECENT) > now
}
