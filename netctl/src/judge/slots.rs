//! The rules of `netctl stack`: a service is judged by the tasks in its slots.
//!
//! The status of an update is of little use here: it has no end before its monitor period, and calls the regular end of a
//! one-shot task a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use api::Timestamp;
use api::cluster::{Mode, RestartCondition, Service, Task};

use super::state::{
    describe, has_crashed, has_ended, has_failed, has_timed_out, held_back, is_current, is_job,
    is_paused, is_wanted, left_out, shortfall, update_state,
};
use super::{Convergence, Status};

/// Time for which a task has to run: programs with a wrong setting end at once.
const STEADY: Duration = Duration::from_secs(1);
/// The same for a task whose predecessor has crashed.
const STEADY_AFTER_CRASH: Duration = Duration::from_secs(5);
/// Crashes in one slot that fail a deploy. The first ones may be for lack of a service that is still starting.
const MOST_CRASHES: u64 = 3;

/// The history of a service during one command.
#[derive(Debug, Default)]
pub(super) struct Slots {
    /// Whether the update's monitor period is waited for.
    is_monitored: bool,
    /// Tasks that had ended before the command.
    ended: BTreeSet<String>,
    /// The time at which a task was first seen in a state. Other nodes have other clocks.
    since: BTreeMap<(String, String), SystemTime>,
    /// The tasks that have crashed, by slot.
    crashes: BTreeMap<String, BTreeSet<String>>,
    /// The last task that was seen to run, by slot.
    last: BTreeMap<String, String>,
    first_look: Option<SystemTime>,
    was_paused: bool,
    was_held: bool,
    /// Service and tasks come from two requests, so their counts may differ in one look.
    was_stranded: bool,
}

/// Numbers of a service's tasks.
#[derive(Clone, Copy, Default)]
struct Counts {
    /// Up to date, and with a process.
    started: u64,
    running: u64,
    /// Running and up to date.
    new: u64,
    succeeded: u64,
    /// On nodes that are down.
    stranded: u64,
    /// Slots that have a task, or whose task has ended by itself.
    filled: u64,
    has_outdated: bool,
    /// Whether one has not run for long enough.
    has_young: bool,
}

impl Slots {
    pub(super) fn new(service: &Service, tasks: &[Task], start: SystemTime) -> Self {
        let ended = tasks.iter().filter(|it| has_ended(it));
        let since = |it: &Task| ((it.id.clone(), it.state.clone()), it.since.0.min(start));
        Self {
            ended: ended.map(|it| it.id.clone()).collect(),
            since: tasks.iter().map(since).collect(),
            first_look: Some(service.updated.0.min(start)),
            ..Self::default()
        }
    }

    pub(super) const fn begin_update(&mut self, is_monitored: bool) {
        self.is_monitored = is_monitored;
        self.first_look = None;
    }

    pub(super) fn next_due(&self, now: SystemTime) -> Option<Duration> {
        let starts = self.since.values().chain(&self.first_look);
        let ends =
            starts.flat_map(|start| [STEADY, STEADY_AFTER_CRASH].map(|steady| *start + steady));
        ends.filter_map(|end| end.duration_since(now).ok()).min()
    }

    pub(super) fn observe(
        &mut self,
        service: &Service,
        tasks: &[Task],
        is_submitted: bool,
        now: SystemTime,
    ) -> Status {
        let name = &service.name;
        let slots = slots(service, tasks);
        let counts = self.count(service, &slots, now);
        let Counts {
            started,
            running,
            succeeded,
            filled,
            ..
        } = counts;
        let (wanted, is_known) = match service.spec.mode {
            Mode::Replicated { replicas: count } | Mode::ReplicatedJob { total: count, .. } => {
                (count, true)
            }
            // Without tasks, either no node fits or managers have yet to create them.
            Mode::Global | Mode::GlobalJob => {
                let first = Timestamp(*self.first_look.get_or_insert(now));
                (filled, filled > 0 || first.age(now) >= STEADY)
            }
        };
        let (done, is_ready) = if is_job(service) {
            (succeeded, succeeded >= wanted)
        } else {
            // An update leaves the tasks of a global service on paused nodes as they are.
            let is_replaced = !counts.has_outdated || update_state(service) == "completed";
            (
                counts.new + succeeded,
                running + succeeded >= wanted && is_replaced,
            )
        };
        let is_ready = is_ready && is_known;
        let is_watched = self.is_monitored && update_state(service) == "updating";
        let has_no_node =
            is_known && wanted == 0 && matches!(service.spec.mode, Mode::Global | Mode::GlobalJob);
        let no_node = has_no_node.then(|| format!("{name} fits no node"));
        let culprit = self.culprit(service, tasks);
        let verb = if is_job(service) || succeeded > 0 {
            "completed"
        } else if counts.has_outdated && !is_ready {
            "updated"
        } else {
            "running"
        };
        let mut text = format!("{name}: {done} of {wanted} tasks {verb}");
        let was_stranded = std::mem::replace(&mut self.was_stranded, counts.stranded > 0);
        match &culprit {
            _ if is_ready && is_watched => text.push_str("; monitoring the update"),
            _ if is_ready => {}
            Some(task) if self.is_notable(task, now) => {
                text.push_str(&format!("; {}", describe(task)))
            }
            _ if was_stranded && self.was_stranded => text.push_str("; the node of a task is down"),
            _ => {}
        }
        let left_out = left_out(service, tasks).filter(|_| is_ready);
        let least = if is_job(service) { 1 } else { wanted };
        let failure = self.failure(service, &slots, is_submitted, is_ready);
        let held = held_back(service, tasks);
        let was_held = std::mem::replace(&mut self.was_held, held.is_some());
        let failure = failure.or(held.filter(|_| was_held));
        let failure = failure.or_else(|| no_node.clone().filter(|_| is_job(service)));
        Status {
            convergence: Convergence::new(failure, is_ready && !counts.has_young && !is_watched),
            text,
            warning: no_node.or(left_out).or_else(|| shortfall(service, tasks)),
            culprit,
            is_started: is_ready || is_known && started + succeeded >= least,
            is_ready,
        }
    }

    fn count(&mut self, service: &Service, slots: &[Vec<&Task>], now: SystemTime) -> Counts {
        let mut counts = Counts::default();
        for slot in slots {
            let is_down = has_crashed(service, slot[0]);
            let has_succeeded =
                is_current(service, slot[0]) && slot[0].state == "complete" && !is_down;
            counts.succeeded += u64::from(has_succeeded);
            counts.filled +=
                u64::from(has_succeeded || is_down || slot.iter().any(|it| is_wanted(it)));
            let has_relapsed = slot.get(1).is_some_and(|it| has_crashed(service, it));
            let steady = if has_relapsed {
                STEADY_AFTER_CRASH
            } else {
                STEADY
            };
            for task in slot.iter().filter(|it| is_wanted(it) && !has_ended(it)) {
                let key = (task.id.clone(), task.state.clone());
                let age = Timestamp(*self.since.entry(key).or_insert(now)).age(now);
                let (runs, is_new) = (task.state == "running", is_current(service, task));
                counts.has_outdated |= !is_new;
                counts.has_young |= age < steady;
                counts.running += u64::from(runs);
                counts.new += u64::from(runs && is_new);
                // A task with a health check is `starting` until that passes.
                let is_checked = task.state == "starting" && age >= STEADY;
                counts.started += u64::from(is_new && (runs || is_checked));
            }
        }
        // A task on a node that is down keeps its state, but the service does not count it.
        counts.stranded = counts.running.saturating_sub(service.running);
        for count in [&mut counts.running, &mut counts.new, &mut counts.started] {
            *count = count.saturating_sub(counts.stranded);
        }
        if service.spec.mode == Mode::Global {
            counts.filled = counts.filled.saturating_sub(counts.stranded);
        }
        counts
    }

    fn failure(
        &mut self,
        service: &Service,
        slots: &[Vec<&Task>],
        is_submitted: bool,
        is_ready: bool,
    ) -> Option<String> {
        let name = &service.name;
        if is_submitted && update_state(service).starts_with("rollback") {
            let losses = service
                .update
                .as_ref()
                .and_then(|it| it.message.split_once("; "));
            let losses = losses.map(|it| format!(" ({})", it.1)).unwrap_or_default();
            return Some(format!(
                "the update of {name} has failed, and managers roll the service back{losses}"
            ));
        }
        let policy = &service.spec.task.restart;
        let most = match (policy.condition, policy.max_attempts) {
            (RestartCondition::None, _) => 1,
            (_, 0) => MOST_CRASHES,
            (_, attempts) => MOST_CRASHES.min(attempts.saturating_add(1)),
        };
        for slot in slots {
            let crashed = slot
                .iter()
                .filter(|it| has_crashed(service, it) && !self.ended.contains(&it.id));
            let crashes = self.crashes.entry(slot[0].name.clone()).or_default();
            crashes.extend(crashed.map(|it| it.id.clone()));
            if most > 1 && slot[0].state == "running" && is_current(service, slot[0]) {
                // Without a task history, a crash leaves only a successor.
                let last = self.last.insert(slot[0].name.clone(), slot[0].id.clone());
                crashes.extend(last.filter(|id| slot.iter().all(|it| it.id != *id)));
            }
            if has_timed_out(service, slot[0]) && !self.ended.contains(&slot[0].id) {
                return Some(format!("{name} has exceeded its time limit"));
            }
            if most == 1 && has_crashed(service, slot[0]) {
                return Some(format!("{name} has failed"));
            }
            if service.failed
                && ["shutdown", "orphaned"].contains(&slot[0].state.as_str())
                && !self.ended.contains(&slot[0].id)
            {
                return Some(format!(
                    "{name} was stopped before it had completed, for example by a drain of its node"
                ));
            }
            let has_quit = slot[0].state == "complete"
                && is_current(service, slot[0])
                && !self.ended.contains(&slot[0].id);
            // One that says `restart: "no"` may have its health check from an anchor.
            let is_one_shot =
                policy.condition == RestartCondition::None && service.spec.ports.is_empty();
            if has_quit && !is_one_shot && is_server(service) && !has_crashed(service, slot[0]) {
                return Some(format!(
                    "{name} has exited with status 0, although it has ports or a health check"
                ));
            }
            if crashes.len() as u64 >= most {
                return Some(if slot.len() == 1 || slot.iter().any(|it| has_failed(it)) {
                    format!("tasks of {name} keep failing")
                } else {
                    format!(
                        "tasks of {name} keep ending with status 0, and are restarted; a service that runs once needs `restart: \"no\"`"
                    )
                });
            }
        }
        // The tasks are older than the service: the next look may find that they have succeeded.
        let is_halted = is_paused(service) && !is_ready;
        let was_halted = std::mem::replace(&mut self.was_paused, is_halted);
        (is_halted && was_halted).then(|| format!("the update of {name} has failed, and is paused"))
    }

    /// Whether a task's state is worth showing: it passes most states within milliseconds.
    fn is_notable(&self, task: &Task, now: SystemTime) -> bool {
        let since = self.since.get(&(task.id.clone(), task.state.clone()));
        has_ended(task)
            || !task.error.is_empty()
            || since.is_some_and(|it| Timestamp(*it).age(now) >= STEADY)
    }

    /// The last task that has crashed, or else one that does not run yet.
    fn culprit(&self, service: &Service, tasks: &[Task]) -> Option<Task> {
        let is_news = |it: &&Task| {
            (has_failed(it) || has_crashed(service, it) || has_timed_out(service, it))
                && !self.ended.contains(&it.id)
        };
        let crashed = tasks.iter().filter(is_news).max_by_key(|it| it.since);
        let waiting = tasks
            .iter()
            .filter(|it| is_wanted(it) && it.state != "running" && !has_ended(it));
        let earlier = || {
            tasks
                .iter()
                .filter(|it| has_crashed(service, it))
                .max_by_key(|it| it.since)
        };
        crashed
            .or_else(|| waiting.max_by_key(|it| !it.error.is_empty()))
            .or_else(earlier)
            .cloned()
    }
}

/// Whether managers have given up a service, so that it needs new tasks although its specification stays.
pub(crate) fn is_stuck(service: &Service, tasks: &[Task]) -> bool {
    let spec = &service.spec;
    let has_ended = |slot: &Vec<&Task>| {
        let has_quit = is_server(service) && slot[0].state == "complete";
        // As by a drain, or the loss of its node.
        let was_stopped =
            matches!(spec.mode, Mode::Replicated { .. }) && slot[0].state != "complete";
        (has_quit || was_stopped || has_crashed(service, slot[0]))
            && !slot.iter().any(|it| is_wanted(it))
    };
    let is_behind = |it: &Task| is_wanted(it) && !(it.up_to_date && it.state == "running");
    slots(service, tasks).iter().any(has_ended) || is_paused(service) && tasks.iter().any(is_behind)
}

/// One with ports or a health check is meant to run, whatever its exit status was.
fn is_server(service: &Service) -> bool {
    let is_checked = service
        .spec
        .task
        .health
        .iter()
        .any(|it| it.test != ["NONE"]);
    !is_job(service) && (!service.spec.ports.is_empty() || is_checked)
}

/// The tasks of each slot, the newest first. Of a job, only those of its last run.
fn slots<'a>(service: &Service, tasks: &'a [Task]) -> Vec<Vec<&'a Task>> {
    let mut slots: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for task in tasks {
        if task.desired_state != "remove" && (!is_job(service) || is_current(service, task)) {
            slots.entry(&task.name).or_default().push(task);
        }
    }
    let mut slots: Vec<_> = slots.into_values().collect();
    for slot in &mut slots {
        slot.sort_by_key(|it| std::cmp::Reverse(it.created));
    }
    slots
}

#[cfg(test)]
mod tests;
