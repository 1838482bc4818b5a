//! The problem of a service or a job. Each has at most one: that of the first rule that applies.

mod runs;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::{Mode, RestartCondition};

use super::data::last_backup;
use super::nodes::down_key;
use super::{Code, Problem, netctl};
use crate::backups::awaited_restore;
use crate::constraint::meets;
use crate::endings;
use crate::new_tasks::takes_task;
use crate::object::{
    EndingSeries, Node, NodeData, Service, Slot, Task, TaskEndings, TaskState, TaskStatus,
    UpdateState, Volume, is_placed, is_wanted,
};
use crate::restart::{END_TIMEOUT, ending_since, is_followed};
use crate::state::{Key, State};
use crate::time::Time;
pub use runs::is_late;

/// Time for which the end of a task is recent.
const RECENT: Duration = Duration::from_secs(600);

/// Number of recent failures. Those in data from before format 9 are only in the task history.
#[must_use]
pub fn recent_failures(state: &State, service: &Service, now: Time) -> u64 {
    let is_recent = |time: &Time| time.after(RECENT) > now;
    let kept = state.tasks_of(service.id).filter(|task| {
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            && is_recent(&task.status.since)
    });
    let endings = state.get::<TaskEndings>(service.id).into_iter();
    let times = endings.flat_map(|endings| &endings.failed_at);
    kept.count()
        .max(times.filter(|time| is_recent(time)).count()) as u64
}

/// The last tasks of the slots that the restart policy leaves empty. The reaper keeps these.
#[must_use]
pub fn given_up<'a>(state: &'a State, service: &Service) -> Vec<&'a Arc<Task>> {
    let mut slots = BTreeMap::<_, &Arc<Task>>::new();
    let tasks = state.tasks_of(service.id);
    for task in tasks.filter(|task| task.iteration == service.iteration) {
        let last = slots.entry(task.slot).or_insert(task);
        *last = std::cmp::max_by_key(*last, task, |task| (task.is_wanted(), task.meta.created));
    }
    let is_given_up = |task: &&Arc<Task>| {
        task.desired == TaskState::Shutdown
            && task.status.has_ended_by_itself()
            && has_place(state, service, task.slot)
    };
    slots.into_values().filter(is_given_up).collect()
}

/// Whether the problem of a service can change by time alone, or by objects that the service does not name.
pub(super) fn is_volatile(state: &State, service: &Service, now: Time) -> bool {
    let rules = Rules {
        state,
        service,
        now,
    };
    if service.runs.is_some() {
        return !service.is_idle() || rules.scheduled_job().is_some();
    }
    let awaits_work =
        |task: &Arc<Task>| rules.is_making_way(task) || awaited_restore(state, task).is_some();
    rules.failing_series().next().is_some()
        || rules
            .tasks()
            .filter(|task| is_waiting(task))
            .any(awaits_work)
}

/// Whether the service with this name has a slot in which no task runs yet.
pub(crate) fn is_short(state: &State, name: &str) -> bool {
    let service = state
        .named::<Service>(name)
        .filter(|service| !service.spec.mode.is_job());
    let wanted = service
        .iter()
        .flat_map(|service| state.tasks_of(service.id));
    let mut slots = BTreeMap::<_, bool>::new();
    for task in wanted.filter(|task| task.is_wanted()) {
        *slots.entry(task.slot).or_default() |= task.is_serving() && !state.is_stranded(task);
    }
    slots.values().any(|runs| !runs)
}

/// Whether a slot still exists: that of a global service goes with its node.
fn has_place(state: &State, service: &Service, slot: Slot) -> bool {
    match slot {
        Slot::Node(id) => (state.get::<Node>(id)).is_some_and(|node| takes_task(node, service)),
        Slot::Number(_) | Slot::Canary(_) | Slot::Attachment | Slot::Container => true,
    }
}

fn is_waiting(task: &Task) -> bool {
    is_wanted(task) && !task.status.state.has_ended() && !task.status.error.is_empty()
}

pub(super) fn of(state: &State, service: &Service, now: Time) -> Option<Problem> {
    let rules = Rules {
        state,
        service,
        now,
    };
    if service.runs.is_some() {
        return rules.scheduled_job();
    }
    let mut problem = rules
        .paused_update()
        .or_else(|| rules.repeated_endings())
        .or_else(|| rules.waiting_task())
        .or_else(|| rules.given_up_slot())
        .or_else(|| rules.empty_slot())
        .or_else(|| rules.no_node())?;
    let runs = |task: &Arc<Task>| task.is_serving() && !state.is_stranded(task);
    problem.is_critical |= problem.code == Code::TasksMissing
        && !service.spec.mode.is_job()
        && !state.tasks_of(service.id).any(runs);
    Some(problem)
}

struct Rules<'a> {
    state: &'a State,
    service: &'a Service,
    now: Time,
}

impl<'a> Rules<'a> {
    fn paused_update(&self) -> Option<Problem> {
        let update = self.service.update.as_ref()?;
        let next = match update.state {
            UpdateState::Paused if self.service.previous.is_some() => self.command("rollback"),
            UpdateState::Paused | UpdateState::RollbackPaused => self.list_tasks(),
            UpdateState::Updating
            | UpdateState::Completed
            | UpdateState::RollbackStarted
            | UpdateState::RollbackCompleted => return None,
        };
        let last = self.last_ended();
        let cause = last.map_or(update.message.clone(), |task| self.ending(task));
        let since = update.ended.unwrap_or(self.service.meta.updated);
        Some(Problem {
            task: last.and_then(|task| with_output(task)),
            ..self.problem(Code::UpdatePaused, &cause, since, next)
        })
    }

    fn waiting_task(&self) -> Option<Problem> {
        let waiting = self.tasks().filter(|task| is_waiting(task));
        let mut waiting = Vec::from_iter(waiting);
        waiting.sort_by_key(|task| task.meta.updated);
        waiting.into_iter().find_map(|task| self.wait_of(task))
    }

    fn wait_of(&self, task: &Task) -> Option<Problem> {
        if let Some(problem) = self.lost_data(task) {
            return Some(problem);
        }
        if self.is_making_way(task) {
            return None;
        }
        let next = match awaited_restore(self.state, task) {
            Some(_) => netctl(&["backup", "status"]),
            None => self.list_tasks(),
        };
        let cause = task.status.failure();
        let slot = self.state.tasks_in(task.service, task.slot);
        let placed = slot.filter_map(|task| Some((task.age(), task.node?)));
        Some(Problem {
            effect_of: placed.max().and_then(|(_, node)| self.if_down(node)),
            ..self.problem(Code::TasksMissing, &cause, task.meta.updated, next)
        })
    }

    /// Whether a task waits for work that is under way: a move of a volume, the end of its slot's last task, or the start of the
    /// task whose network it shares.
    fn is_making_way(&self, task: &Task) -> bool {
        let is_ending = |task: &Arc<Task>| {
            !is_wanted(task)
                && is_placed(task)
                && task.node.is_some_and(|node| !self.state.is_down(node))
                && self.now < ending_since(self.state, task).after(END_TIMEOUT)
        };
        let is_starting = |task: &Arc<Task>| {
            task.is_wanted() && is_placed(task) && task.status.state < TaskState::Running
        };
        let provider = task.spec.network_provider();
        let provider = provider.and_then(|name| self.state.named::<Service>(name));
        self.volumes().any(|volume| volume.moving.is_some())
            || self.state.tasks_in(task.service, task.slot).any(is_ending)
            || provider.is_some_and(|provider| self.state.tasks_of(provider.id).any(is_starting))
    }

    /// The problem of a task whose volume or directory is on a node that is down.
    fn lost_data(&self, task: &Task) -> Option<Problem> {
        let state = self.state;
        let lost_volumes = self.volumes().filter_map(|volume| {
            let mut nodes = volume.owner.into_iter().chain(
                (volume.users.values().map(|user| user.node)).filter(|_| volume.owner.is_none()),
            );
            Some((volume, nodes.find(|node| state.is_down(*node))?))
        });
        let lost_volume = lost_volumes.min_by_key(|(volume, _)| &volume.name);
        let (node, cause, next) = if let Some((volume, node)) = lost_volume {
            let (name, record) = (&volume.name, &volume.backup);
            let next = if record.awaits_restore {
                netctl(&["backup", "status"])
            } else if volume.owner.is_none() || record.last.is_some() {
                netctl(&["volume", "recover", name])
            } else {
                netctl(&["volume", "recover", "--help"])
            };
            let cause = format!(
                "the task waits for volume {name} on {}, and {}; start the node, or if the node is lost, turn it off and recover the volume",
                state.node_name(node),
                last_backup(record)
            );
            (node, cause, next)
        } else {
            let ties = self.service.holding_ties();
            let (tie, node) = ties.iter().find_map(|tie| {
                let node = state.node_named(&tie.node)?;
                state.is_down(node).then_some((tie, node))
            })?;
            let data = state.named::<NodeData>(&NodeData::name_of(&tie.source, &tie.node));
            let next = match data.and_then(|data| data.backup.last.as_ref()) {
                Some(_) => netctl(&["node", "recover", &tie.node]),
                None => self.list_tasks(),
            };
            let cause = format!(
                "the task waits for directory {} on {}; start the node, or if the node is lost, turn it off and restore or replace the files",
                tie.source, tie.node
            );
            (node, cause, next)
        };
        let lost = state.get::<Node>(node);
        let since = lost.map_or(task.meta.updated, |node| {
            node.status.since.max(task.meta.created)
        });
        Some(Problem {
            effect_of: Some(down_key(node)),
            ..self.problem(Code::TasksMissing, &cause, since, next)
        })
    }

    /// A slot that the restart policy leaves empty.
    fn given_up_slot(&self) -> Option<Problem> {
        let tasks = self
            .tasks()
            .filter(|task| task.iteration == self.service.iteration);
        let tasks = Vec::from_iter(tasks.cloned());
        let slots = tasks.chunk_by(|one, next| one.slot == next.slot);
        let is_job = self.service.spec.mode.is_job();
        let is_done = |task: &Arc<Task>| is_job && task.status.state == TaskState::Complete;
        let lost = slots
            .filter(|slot| !slot.iter().any(is_done))
            .filter_map(|slot| {
                let last = slot
                    .iter()
                    .max_by_key(|task| (task.is_wanted(), task.age()))?;
                (self.is_given_up(last) && !is_followed(self.service, last, slot)).then_some(last)
            });
        let task = lost.max_by_key(|task| task.status.since)?;
        let mut cause = self.ending(task);
        if !task.status.has_timed_out() {
            cause.push_str("; its restart policy allows no further attempt");
        }
        // Whether a job may run again is for its output to tell.
        let (code, next) = if self.service.spec.mode.is_job() {
            (Code::JobFailed, self.explain(task))
        } else {
            (Code::TasksMissing, self.command("restart"))
        };
        Some(Problem {
            task: with_output(task),
            ..self.problem(code, &cause, task.status.since, next)
        })
    }

    /// Whether the last task of a slot has left work undone.
    fn is_given_up(&self, last: &Task) -> bool {
        let (spec, state) = (&self.service.spec, last.status.state);
        let is_undone = if spec.mode.is_job() {
            // A rollback stops a job, and gives it the earlier spec without a run.
            *last.spec == spec.task
                && state.has_ended()
                && ![TaskState::Complete, TaskState::Shutdown].contains(&state)
        } else {
            // A task that is never to be restarted, and that has succeeded, is a job in all but its mode.
            state != TaskState::Complete || last.spec.restart.condition != RestartCondition::None
        };
        last.desired == TaskState::Shutdown
            && has_place(self.state, self.service, last.slot)
            && is_undone
    }

    fn repeated_endings(&self) -> Option<Problem> {
        let endings = self.state.get::<TaskEndings>(self.service.id)?;
        let first = self.failing_series().map(|series| series.first).min()?;
        let wanted = self.tasks().filter(|task| task.is_wanted());
        let slots = BTreeSet::from_iter(wanted.map(|task| task.slot)).len();
        let spec = &self.service.spec.task;
        let is_present = endings.generation == self.service.generation
            || endings::has_spec(self.state, endings, spec);
        if !is_present || slots == 0 {
            return None;
        }
        let last = self.last_ended();
        let cause = last.map_or_else(|| reason(&endings.last), |task| self.ending(task));
        let next = last.map_or_else(|| self.list_tasks(), |task| self.explain(task));
        Some(Problem {
            task: last.and_then(|task| with_output(task)),
            is_critical: !self.service.spec.mode.is_job()
                && self.failing_series().count() >= slots.min(endings::MAX_SERIES),
            ..self.problem(Code::TasksFailing, &cause, first, next)
        })
    }

    /// The replicas that keep ending.
    fn failing_series(&self) -> impl Iterator<Item = &EndingSeries> {
        let endings = self.state.get::<TaskEndings>(self.service.id);
        let all = endings.into_iter().flat_map(|endings| &endings.series);
        all.filter(|series| series.failing_until() > Some(self.now))
    }

    /// A slot whose task is on a silent node or has ended by itself, and has no successor that runs.
    fn empty_slot(&self) -> Option<Problem> {
        let tasks = Vec::from_iter(self.tasks());
        let slots = tasks.chunk_by(|one, next| one.slot == next.slot);
        slots.into_iter().find_map(|slot| {
            let is_stranded = |task: &Task| self.state.is_stranded(task);
            if slot
                .iter()
                .any(|task| task.is_serving() && !is_stranded(task))
            {
                return None;
            }
            let stranded = slot.iter().find(|task| is_stranded(task));
            if let Some(problem) = stranded.and_then(|task| self.lost_data(task)) {
                return Some(problem);
            }
            if let Some(node) = stranded.and_then(|task| self.state.get::<Node>(task.node?)) {
                let cause = format!("a task is on {}, which is down", node.description.hostname);
                return Some(Problem {
                    effect_of: Some(down_key(node.id)),
                    ..self.problem(
                        Code::TasksMissing,
                        &cause,
                        node.status.since,
                        self.list_tasks(),
                    )
                });
            }
            let successor = slot.iter().find(|task| task.is_wanted())?;
            let earlier = slot.iter().filter(|task| !task.is_wanted());
            let last = earlier.max_by_key(|task| task.age())?;
            let is_lost = last.status.has_ended_by_itself()
                && (last.iteration, &last.spec) == (successor.iteration, &successor.spec);
            is_lost.then(|| {
                let (cause, next) = (self.ending(last), self.explain(last));
                Problem {
                    task: with_output(last),
                    ..self.problem(Code::TasksMissing, &cause, last.status.since, next)
                }
            })
        })
    }

    /// A global service has no tasks that could wait for a node.
    fn no_node(&self) -> Option<Problem> {
        let constraints = &self.service.spec.task.placement.constraints;
        let is_unmet = self.service.spec.mode == Mode::Global
            && !self.tasks().any(|task| task.is_wanted())
            && !self
                .state
                .all::<Node>()
                .any(|node| meets(node, constraints));
        is_unmet.then(|| {
            let texts = Vec::from_iter(constraints.iter().map(ToString::to_string));
            let cause = format!("there is no node with {}", texts.join(" and "));
            let next = netctl(&["node", "ls"]);
            self.problem(Code::TasksMissing, &cause, self.service.meta.updated, next)
        })
    }

    fn tasks(&self) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.state.tasks_of(self.service.id)
    }

    fn volumes(&self) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        let name = self.service.spec.name.as_str();
        let candidates = self.state.candidates::<Volume>(Key::Service(name));
        candidates.filter(move |volume| volume.services.iter().any(|user| user == name))
    }

    /// The last task that has ended by itself.
    fn last_ended(&self) -> Option<&'a Arc<Task>> {
        let ended = self
            .tasks()
            .filter(|task| endings::is_unexpected(self.service, &task.status));
        ended.max_by_key(|task| task.status.since)
    }

    fn ending(&self, task: &Task) -> String {
        match task.node {
            Some(node) => format!(
                "on {}: {}",
                self.state.node_name(node),
                reason(&task.status)
            ),
            None => reason(&task.status),
        }
    }

    fn if_down(&self, node: Id) -> Option<String> {
        self.state.is_down(node).then(|| down_key(node))
    }

    /// The command that shows why a task has ended.
    fn explain(&self, task: &Task) -> String {
        match with_output(task)
            .and(task.node)
            .filter(|node| !self.state.is_down(*node))
        {
            Some(_) => self.command("logs"),
            None => self.list_tasks(),
        }
    }

    fn list_tasks(&self) -> String {
        netctl(&[
            "service",
            "ps",
            "--no-trunc",
            self.service.spec.name.as_str(),
        ])
    }

    fn command(&self, verb: &str) -> String {
        netctl(&["service", verb, self.service.spec.name.as_str()])
    }

    fn problem(&self, code: Code, cause: &str, since: Time, next: String) -> Problem {
        Problem::new(code, self.service.spec.name.as_str(), cause, since, next)
    }
}

/// The identifier of a task whose process has started.
fn with_output(task: &Task) -> Option<Id> {
    (task.status.exit.is_some() || task.status.running.is_some()).then_some(task.id)
}

fn reason(status: &TaskStatus) -> String {
    if status.state == TaskState::Complete {
        return "its command has ended with status 0: the command of a service has to stay in the foreground, or the service has to be a job".to_owned();
    }
    Some(status.failure())
        .filter(|failure| !failure.is_empty())
        .unwrap_or_else(|| "the task has been stopped, or is lost with its node".to_owned())
}
