//! Moves running tasks to nodes that have fewer, start-first.
//!
//! The plan is stored with the service, so the next leader continues it. An old task stops once its successor has run for
//! as long as an update would wait; at the first failure the rest of the plan is dropped, and the old tasks stay.

mod automatic;

use std::collections::BTreeMap;
use std::time::Duration;

use model::spec::{Availability, Mode};
use model::{Id, PublishMode};

use crate::draft::Draft;
use crate::new_tasks::{NewTasks, takes_task};
use crate::object::{Node, Rebalance, Service, Task, TaskMove, TaskState};
use crate::replacement::{is_outdated, stops_first};
use crate::scheduler::plan_moves;
use crate::state::State;
use crate::time::Time;
use crate::timers::Timers;
use crate::volumes::claim::{data_mounts, written_paths};
use automatic::Automatic;

/// With the value `false`, the tasks of a service stay.
pub(crate) const LABEL: &str = "netd.rebalance";
/// Time for a successor to get its image and become healthy.
const START_TIMEOUT: Duration = Duration::from_secs(900);

/// The outcome for each service, by its identifier.
#[derive(Debug)]
pub struct RebalancePlan {
    pub moves: BTreeMap<Id, Vec<TaskMove>>,
    pub skipped: BTreeMap<Id, Unmovable>,
}

/// The reason why the tasks of a service stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unmovable {
    #[error("it is a global service or a job, or has no replicas")]
    Mode,
    #[error(
        "its only replica updates stop-first; to let two tasks run at once, use `--update-order start-first`"
    )]
    StopFirst,
    #[error("its only replica shares a network namespace with another service")]
    SharedNetwork,
    #[error("it has the label netd.rebalance=false")]
    Label,
    #[error("its tasks have volumes or directories of their nodes")]
    Data,
    #[error("it has ports in host mode")]
    HostPorts,
    #[error("it is being updated or rebalanced, or not all its tasks run")]
    Busy,
}

#[derive(Debug, Default)]
pub(crate) struct Rebalancer {
    timers: Timers,
    automatic: Automatic,
}

impl Rebalancer {
    /// Before restarts and updates, which leave a service's moves alone.
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        self.automatic.decide(draft);
        let mut services = draft.services_with_changes();
        services.extend(self.timers.expired(draft.time()));
        for id in services {
            let service = draft
                .get::<Service>(id)
                .filter(|it| !it.moves().is_empty())
                .cloned();
            self.timers
                .set(id, service.and_then(|it| advance(draft, &it)));
        }
    }

    pub(crate) fn due(&self) -> Option<Time> {
        self.timers
            .due()
            .into_iter()
            .chain(self.automatic.due())
            .min()
    }
}

/// Plans the moves of the selected services, and stores them.
pub(crate) fn begin(
    draft: &mut Draft,
    is_selected: impl Fn(Id) -> bool,
    is_target: impl Fn(Id) -> bool,
) -> RebalancePlan {
    let mut services = Vec::from_iter(
        draft
            .all::<Service>()
            .filter(|it| is_selected(it.id))
            .cloned(),
    );
    let skipped = BTreeMap::from_iter(
        services
            .iter()
            .filter_map(|it| Some((it.id, unmovable(draft, it)?))),
    );
    services.retain(|it| !skipped.contains_key(&it.id));
    let moves = plan_moves(draft, &services, is_target);
    for (id, moves) in moves.clone() {
        draft.change(id, |it: &mut Service| {
            it.rebalance = Some(Box::new(Rebalance {
                generation: it.generation,
                moves,
                error: String::new(),
            }));
        });
    }
    RebalancePlan { moves, skipped }
}

fn unmovable(state: &State, service: &Service) -> Option<Unmovable> {
    let spec = &service.spec;
    let Mode::Replicated {
        replicas: replicas @ 1..,
    } = spec.mode
    else {
        return Some(Unmovable::Mode);
    };
    let wanted = || state.tasks_of(service.id).filter(|it| it.is_wanted());
    let has_guest = |task: &Task| {
        let mut beside = task.node.into_iter().flat_map(|node| state.tasks_on(node));
        beside.any(|other| other.network_of == Some(task.id) && other.is_wanted())
    };
    if spec.any_label(LABEL) == Some("false") {
        Some(Unmovable::Label)
    } else if data_mounts(&spec.task).next().is_some()
        || written_paths(&spec.task).next().is_some()
        || !service.unnamed_volumes.is_empty()
        || !service.holding_ties().is_empty()
        || state.pin(spec).is_some()
    {
        Some(Unmovable::Data)
    } else if spec
        .endpoint
        .ports
        .iter()
        .any(|it| it.mode == PublishMode::Host)
    {
        Some(Unmovable::HostPorts)
    } else if replicas == 1 && stops_first(service) {
        Some(Unmovable::StopFirst)
    } else if replicas == 1 && wanted().any(|task| task.network_of.is_some() || has_guest(task)) {
        Some(Unmovable::SharedNetwork)
    } else {
        let is_steady = service.moves().is_empty()
            && service.update.as_ref().is_none_or(|it| it.ended.is_some())
            && wanted().count() as u64 == replicas
            && wanted().all(|it| runs(state, it) && !is_outdated(state, service, it));
        (!is_steady).then_some(Unmovable::Busy)
    }
}

fn runs(state: &State, task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running && !state.is_stranded(task)
}

/// Takes the possible steps, as many at a time as an update would; returns the time of the next one.
fn advance(draft: &mut Draft, service: &Service) -> Option<Time> {
    let mut plan = service.rebalance.clone()?;
    if plan.generation != service.generation {
        "the service has changed meanwhile".clone_into(&mut plan.error);
    }
    let (mut times, parallelism) = (Vec::new(), service.spec.update.parallelism);
    plan.moves.retain_mut(|it| {
        if !plan.error.is_empty() || parallelism != 0 && times.len() as u64 >= parallelism {
            return true;
        }
        match step(draft, service, it) {
            Ok(None) => return false,
            Ok(Some(time)) => times.push(time),
            Err(reason) => {
                plan.error = format!(
                    "a task has not moved to {}: {reason}",
                    draft.node_name(it.to)
                )
            }
        }
        true
    });
    if !plan.error.is_empty() {
        plan.moves.drain(..).for_each(|it| withdraw(draft, it));
    }
    if service.rebalance.as_ref() != Some(&plan) {
        draft.change(service.id, |it: &mut Service| it.rebalance = Some(plan));
    }
    times.into_iter().min()
}

/// Returns the time of the move's next step; `None` when it is done.
fn step(
    draft: &mut Draft,
    service: &Service,
    planned: &mut TaskMove,
) -> Result<Option<Time>, String> {
    let now = draft.time();
    let old = draft.get::<Task>(planned.task).filter(|it| runs(draft, it));
    let (slot, from) = old
        .map(|it| (it.slot, it.node))
        .ok_or("it has ended meanwhile")?;
    if from
        .and_then(|it| draft.get::<Node>(it))
        .is_some_and(|it| it.spec.availability == Availability::Pause)
    {
        return Err("its node is paused".to_owned());
    }
    if !draft
        .get::<Node>(planned.to)
        .is_some_and(|it| takes_task(it, service))
    {
        return Err("that node is not available".to_owned());
    }
    let Some(successor) = planned.successor else {
        let task = Task {
            node: Some(planned.to),
            ..NewTasks::of(service).task(draft, slot)
        };
        planned.successor = Some(task.id);
        draft.put(task);
        return Ok(Some(now.after(START_TIMEOUT)));
    };
    let new = draft
        .get::<Task>(successor)
        .filter(|it| it.is_wanted())
        .ok_or("the task that was to replace it was stopped")?;
    let status = &new.status;
    if status.state.has_ended() || status.state < TaskState::Assigned && !status.error.is_empty() {
        return Err(format!(
            "the task that was to replace it is {}: {}",
            status.state.as_str(),
            status.failure()
        ));
    }
    let Some(running) = status.running else {
        let end = status.since.after(START_TIMEOUT);
        return if end > now {
            Ok(Some(end))
        } else {
            Err("the task that was to replace it has not started in time".to_owned())
        };
    };
    let end = running.after(service.spec.update.monitor.max(service.spec.update.delay));
    if end <= now {
        draft.change(planned.task, |it: &mut Task| {
            it.desired = TaskState::Shutdown
        });
    }
    Ok((end > now).then_some(end))
}

/// Ends the successor of a task, unless the slot needs it by now.
fn withdraw(draft: &mut Draft, planned: TaskMove) {
    let has_old = draft
        .get::<Task>(planned.task)
        .is_some_and(|it| runs(draft, it));
    if let Some(id) = planned.successor {
        draft.change(id, |it: &mut Task| {
            if it.status.state < TaskState::Assigned {
                it.desired = TaskState::Remove;
            } else if has_old {
                it.desired = it.desired.max(TaskState::Shutdown);
            }
        });
    }
}
