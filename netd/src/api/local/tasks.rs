//! Containers of tasks that run on this node, as those that belong to no service are described.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use api::{ContainerState, HealthTest, HealthTests};
use control::{Assignment, Network, Service, Task, Time};
use model::Id;
use runtime::{Exit, HealthLog, Running, Signal};

use super::Refusal;
use crate::agent::Handle;
use crate::api::managed::{timestamp, wire_container};
use crate::containers::ContainerError;
use crate::worker;

/// All of them.
pub(super) fn all(agent: &Handle) -> Vec<api::Container> {
    let assignment = agent.containers.assigned().get();
    let running = agent.containers.tasks().unwrap_or_default().into_iter();
    let all = running.filter_map(|(id, running)| describe(&assignment, id, &running));
    all.collect()
}

/// One of them, by the names that [`crate::containers::Containers::task`] takes.
pub(super) fn find(agent: &Handle, name: &str) -> Result<api::Container, Refusal> {
    let (id, running) = agent.containers.task(name)?;
    let found = describe(&agent.containers.assigned().get(), id, &running);
    found.ok_or_else(|| Refusal::NotFound {
        noun: "container",
        name: name.to_owned(),
    })
}

/// Results of a container's health checks.
pub(super) fn tests(log: HealthLog) -> HealthTests {
    let test = |it: runtime::HealthTest| HealthTest {
        start: it.start.into(),
        end: it.end.into(),
        exit: it.exit,
        output: it.output,
    };
    HealthTests {
        failures: log.failures,
        last: log.tests.into_iter().map(test).collect(),
    }
}

/// Ends the container of a task, which its service replaces.
pub(super) async fn end(
    agent: &Handle,
    name: &str,
    (signal, grace): (Signal, Duration),
) -> Result<api::Container, Refusal> {
    let container = find(agent, name)?;
    let (_, running) = agent.containers.task(name)?;
    let stopping = running.stop(signal, grace).await;
    stopping.map_err(ContainerError::from)?;
    Ok(container)
}

/// Returns when the container of a task has ended.
pub(super) async fn wait(agent: &Handle, name: &str) -> Result<api::Container, Refusal> {
    let container = find(agent, name)?;
    let (_, running) = agent.containers.task(name)?;
    let exit = running.wait().await.map_err(ContainerError::from)?;
    Ok(api::Container {
        exit: code(&exit),
        state: ContainerState::Exited,
        ..container
    })
}

/// Stops the processes of a task where they are, or has them go on.
pub(super) fn freeze(
    agent: &Handle,
    name: &str,
    is_frozen: bool,
) -> Result<api::Container, Refusal> {
    let (_, running) = agent.containers.task(name)?;
    running.freeze(is_frozen).map_err(ContainerError::from)?;
    find(agent, name)
}

fn code(exit: &Exit) -> Option<i32> {
    match exit {
        Exit::Code(code) => Some(*code),
        Exit::Signal(signal) => Some(128 + signal),
        Exit::Failed(_) => None,
    }
}

/// `None` for a command of the host.
fn describe(assignment: &Assignment, id: Id, running: &Running) -> Option<api::Container> {
    let task = assignment.get::<Task>(id)?;
    let process = &task.spec.process;
    let container = process.container.as_deref()?;
    let status = running.status().unwrap_or_default();
    let end = status.end.as_ref();
    let state = match (end, status.started) {
        (Some(_), _) => ContainerState::Exited,
        (None, Some(_)) if running.is_frozen() => ContainerState::Paused,
        (None, Some(_)) => ContainerState::Running,
        (None, None) => ContainerState::Created,
    };
    let health = running.health();
    let mut labels = process.labels.clone();
    labels.extend(origin(assignment, task));
    let image = container.image.clone();
    let digest = image.split_once('@').map(|(_, digest)| digest.to_owned());
    Some(api::Container {
        id: id.container_id(),
        name: worker::full_name(assignment, task),
        image,
        image_digest: digest.unwrap_or_default(),
        command: process.command.clone(),
        created: created(task.meta.created, status.started),
        state,
        health: health
            .as_ref()
            .map_or("", |it| it.condition.as_str())
            .to_owned(),
        health_tests: health.map(tests).unwrap_or_default(),
        started: status.started.map(Into::into),
        finished: end.map(|it| it.time.into()),
        exit: end.and_then(|it| code(&it.exit)),
        out_of_memory: end.is_some_and(|it| it.out_of_memory),
        error: String::new(),
        pid: status.pid,
        restarts: 0,
        addresses: addresses(assignment, task),
        ports: Vec::new(),
        spec: api::ContainerSpec {
            task: api::cluster::TaskSpec {
                command: process.command.clone(),
                environment: process.environment.clone(),
                directory: process.directory.clone(),
                user: process.user.clone(),
                hostname: process.hostname.clone(),
                labels,
                stop_signal: process.stop_signal.clone(),
                container: Some(wire_container(container)),
                ..api::cluster::TaskSpec::default()
            },
            open_stdin: container.has_input,
            ..api::ContainerSpec::default()
        },
    })
}

fn created(task: Time, started: Option<std::time::SystemTime>) -> api::Timestamp {
    started.map_or_else(|| timestamp(task), Into::into)
}

/// The labels by which Docker's tools find the containers of a service.
fn origin(assignment: &Assignment, task: &Task) -> BTreeMap<String, String> {
    let service = assignment.get::<Service>(task.service);
    let name = service.map_or_else(String::new, |it| it.spec.name.to_string());
    let node = task.node.map_or_else(String::new, |it| it.to_string());
    let labels = [
        ("node.id", node),
        ("service.id", task.service.to_string()),
        ("service.name", name),
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", worker::full_name(assignment, task)),
    ];
    let label = |(name, value)| (format!("com.docker.swarm.{name}"), value);
    labels.into_iter().map(label).collect()
}

fn addresses(assignment: &Assignment, task: &Task) -> BTreeMap<String, Vec<IpAddr>> {
    let attachments = task.attachments.iter();
    let places = attachments.filter_map(|it| {
        let network = assignment.get::<Network>(it.network)?;
        Some((network.spec.name.to_string(), it.addresses.clone()))
    });
    places.collect()
}
