//! Summaries of the cluster, without the specifications that make lists of services and tasks expensive.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use api::{NodeSummary, NodeWork, Overview, ServiceSummary};
use control::{
    Key, Node, NodeState, Service, State, Task, TaskEndings, TaskState, Time, Volume, VolumeUsers,
    problems, stack_of,
};
use model::Id;
use model::spec::Mode;

use super::{node, service, task, volume};
use crate::ThisNode;
use crate::refusal::Refusal;
use crate::this_node::Summaries;

pub(crate) async fn show(agent: &ThisNode) -> Result<Overview, Refusal> {
    let manager = crate::this_node::manager(agent)?;
    let isolation = super::problems::confirm_quorum(agent, &manager).await;
    let silent = isolation.as_ref().map(|isolation| isolation.silent.clone());
    let problems = super::problems::find(agent, &manager, isolation).await?;
    let mut known = agent
        .summaries
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let (state, now) = (manager.state(), manager.now());
    forget_changed(&mut known, &state);
    let Summaries {
        services, running, ..
    } = &mut *known;
    let count = |id: &Id| {
        let tasks = state
            .tasks_on(*id)
            .filter(|it| runs(&state, it))
            .map(|it| &it.spec.resources);
        tasks.fold([0; 3], |[count, cpus, memory], it| {
            [
                count + 1,
                cpus + it.reserve_nano_cpus,
                memory + it.reserve_memory_bytes,
            ]
        })
    };
    let node = |(id, node)| {
        let [running, reserved_nano_cpus, reserved_memory_bytes] =
            *running.entry(id).or_insert_with_key(count);
        NodeSummary {
            node,
            running,
            reserved_nano_cpus,
            reserved_memory_bytes,
        }
    };
    let of_services = problems
        .iter()
        .filter(|problem| problem.code.topic() == "service");
    let causes =
        BTreeMap::from_iter(of_services.map(|problem| (&*problem.object, &*problem.cause)));
    let services = state.all::<Service>().map(|service| {
        let known = services
            .entry(service.id)
            .or_insert_with(|| summary(&state, service, now));
        ServiceSummary {
            reason: causes
                .get(&*known.name)
                .copied()
                .unwrap_or_default()
                .to_owned(),
            ..known.clone()
        }
    });
    let mut services: Vec<_> = services.collect();
    services.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    Ok(Overview {
        manager: agent.state.borrow().node.to_string(),
        is_leader: silent.is_none() && manager.leads(),
        has_quorum: silent.is_none(),
        problems: problems.iter().map(super::problems::wire).collect(),
        backups: super::backup::status::of(&state),
        nodes: node::all(&manager, &state, silent.as_ref())
            .into_iter()
            .map(node)
            .collect(),
        services,
    })
}

fn forget_changed(known: &mut Summaries, state: &State) {
    let old = std::mem::replace(&mut known.state, state.clone());
    // Failures age, and runs become late, without a change of the state.
    known.services.retain(|_, it| {
        it.recent_failures == 0
            && it
                .schedule
                .as_ref()
                .is_none_or(|it| it.running_since.is_none())
    });
    if state.changed_since::<Node>(&old).next().is_some() {
        known.services.clear();
        known.running.clear();
    }
    for service in state.changed_since::<Service>(&old) {
        known.services.remove(&service.id);
    }
    for endings in state.changed_since::<TaskEndings>(&old) {
        known.services.remove(&endings.id);
    }
    for task in state.changed_since::<Task>(&old) {
        known.services.remove(&task.service);
        task.node.and_then(|it| known.running.remove(&it));
    }
}

pub(crate) async fn node_work(agent: &ThisNode, name: &str) -> Result<NodeWork, Refusal> {
    let state = agent.manager()?.latest().await?;
    let node = state.find::<Node>(name)?.id;
    // One that has moved may return until its tasks have started.
    let returns = |it: &Volume| {
        it.arrival.is_some_and(|it| it.from == node)
            || it
                .moving
                .as_ref()
                .is_some_and(|it| it.is_return && it.to == node)
    };
    let owned = state
        .candidates::<Volume>(Key::Node(node))
        .filter(|it| it.owner == Some(node) || returns(it));
    // Also the volume of a slot that is scaled away stays behind.
    let users = VolumeUsers::of(&state);
    let is_up = state
        .get::<Node>(node)
        .is_some_and(|it| it.status.state != NodeState::Down);
    let services = |it: &Volume| {
        if is_up && it.services.is_empty() {
            users.naming(&it.name)
        } else {
            it.services.clone()
        }
    };
    let owned = owned.map(|it| api::Volume {
        name: it.name.clone(),
        ownership: volume::ownership(&state, services(it), &it.name).ok(),
        ..api::Volume::default()
    });
    Ok(NodeWork {
        tasks: task::describe_all(&state, state.tasks_on(node).collect()),
        volumes: owned.collect(),
    })
}

fn runs(state: &State, task: &Task) -> bool {
    let is_running = task.status.state == TaskState::Running;
    let is_wanted = task.desired <= TaskState::Complete;
    is_running && task.slot.has_service() && is_wanted && !state.is_stranded(task)
}

/// Of the slots that a job's last run has started: those whose task runs or has completed, and all.
fn job_counts(state: &State, job: &Service) -> (u64, u64) {
    let mut slots = BTreeMap::<_, bool>::new();
    for task in state
        .tasks_of(job.id)
        .filter(|it| it.iteration == job.iteration)
    {
        let is_good = matches!(task.status.state, TaskState::Running | TaskState::Complete);
        *slots.entry(task.slot).or_default() |= is_good;
    }
    (
        slots.values().filter(|it| **it).count() as u64,
        slots.len() as u64,
    )
}

fn summary(state: &State, it: &Service, now: Time) -> ServiceSummary {
    let is_job = it.spec.mode.is_job();
    // The result of a scheduled job is that of its last run.
    let (running, desired) = if it.is_idle() {
        (0, 0)
    } else if is_job {
        job_counts(state, it)
    } else {
        service::task_counts(state, it)
    };
    let given_up = problems::given_up(state, it);
    // Only its tasks say how many a global service is to have.
    let desired = desired
        + given_up
            .iter()
            .filter(|task| it.spec.mode == Mode::Global && task.status.state != TaskState::Complete)
            .count() as u64;
    let endings = state.get::<TaskEndings>(it.id);
    let container = it.spec.task.process.container.as_ref();
    let mode = match it.spec.mode {
        Mode::Replicated { .. } => "replicated",
        Mode::Global => "global",
        Mode::ReplicatedJob { .. } => "replicated-job",
        Mode::GlobalJob => "global-job",
    };
    ServiceSummary {
        name: it.spec.name.to_string(),
        stack: stack_of(&it.spec.labels).unwrap_or_default().to_owned(),
        mode: mode.to_owned(),
        image: container.map(|it| it.image.clone()).unwrap_or_default(),
        running,
        desired,
        recent_failures: problems::recent_failures(state, it, now),
        failures: endings.map_or(0, |it| it.failures),
        restarts: endings.map_or(0, |it| it.restarts),
        reason: String::new(),
        schedule: super::upkeep::schedule(it),
        update: it
            .update
            .as_ref()
            .map(|it| service::update_status(it).state)
            .unwrap_or_default(),
        ports: it.endpoint.ports.iter().map(service::port).collect(),
    }
}
