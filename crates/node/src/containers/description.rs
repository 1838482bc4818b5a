//! Containers of tasks, described like those that belong to no service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::{ContainerPort, ContainerState, HealthTest, HealthTests};
use control::{Assignment, Network, Service, Task};
use model::{Id, Protocol, PublishMode};
use runtime::{Exit, HealthLog, Running};

use crate::spec::{timestamp, wire_task};
use crate::worker;

/// Results of a container's health checks.
pub fn health_tests(log: HealthLog) -> HealthTests {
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

/// The exit code that a shell would report.
pub fn exit_code(exit: &Exit) -> Option<i32> {
    match exit {
        Exit::Code(code) => Some(*code),
        Exit::Signal(signal) => Some(128 + signal),
        Exit::Failed(_) => None,
    }
}

/// A task's container as it is now; `None` for a command of the host. After a restart of netd there
/// is no assignment until managers answer: the stored description takes its place.
pub(super) fn describe(
    assignment: &Assignment,
    id: Id,
    running: &Running,
) -> Option<api::Container> {
    if let Some(container) = planned(assignment, id) {
        return Some(with_status(container, running));
    }
    let container = with_status(running.description()?, running);
    // Without an assignment the worker does not watch the process.
    let is_lost = container.state.is_active() && !running.has_shim();
    Some(if is_lost {
        ended(container, String::new())
    } else {
        container
    })
}

/// Adds the state of the process.
pub(super) fn with_status(container: api::Container, running: &Running) -> api::Container {
    let status = running.status().unwrap_or_default();
    // After the status, which is removed when there is a summary.
    if let Some(summary) = running
        .summary()
        .filter(|_| status.pid.is_none() || status.end.is_some())
    {
        return summary;
    }
    let end = status.end.as_ref();
    let state = match (end, status.started) {
        (Some(_), _) => ContainerState::Exited,
        (None, Some(_)) if running.is_frozen() => ContainerState::Paused,
        (None, Some(_)) => ContainerState::Running,
        (None, None) => ContainerState::Created,
    };
    let health = running.health();
    api::Container {
        created: status.started.map_or(container.created, Into::into),
        state,
        health: health
            .as_ref()
            .map_or("", |it| it.condition.as_str())
            .to_owned(),
        health_tests: health.map(health_tests).unwrap_or_default(),
        started: status.started.map(Into::into),
        finished: end.map(|it| it.time.into()),
        exit: end.and_then(|it| exit_code(&it.exit)),
        out_of_memory: end.is_some_and(|it| it.out_of_memory),
        pid: status.pid,
        ..container
    }
}

/// A task's container before its start; `None` for a command of the host.
pub(super) fn planned(assignment: &Assignment, id: Id) -> Option<api::Container> {
    let task = assignment.get::<Task>(id)?;
    let process = &task.spec.process;
    let container = process.container.as_deref()?;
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
        created: timestamp(task.meta.created),
        state: ContainerState::Created,
        health: String::new(),
        health_tests: HealthTests::default(),
        started: None,
        finished: None,
        exit: None,
        out_of_memory: false,
        error: String::new(),
        pid: None,
        restarts: 0,
        addresses: addresses(assignment, task),
        ports: ports(task),
        spec: api::ContainerSpec {
            task: api::cluster::TaskSpec {
                labels,
                networks: networks(assignment, task),
                ..wire_task(&task.spec, |id| id.to_string())
            },
            open_stdin: container.has_input,
            ..api::ContainerSpec::default()
        },
    })
}

/// A container after its end, which is also the end of one whose shim was killed.
pub(super) fn ended(container: api::Container, error: String) -> api::Container {
    api::Container {
        state: ContainerState::Exited,
        finished: container
            .finished
            .or_else(|| Some(std::time::SystemTime::now().into())),
        // As Docker reports a container that was lost.
        exit: container.exit.or(Some(255)),
        error,
        pid: None,
        addresses: BTreeMap::new(),
        ports: Vec::new(),
        ..container
    }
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

/// Ports in host mode. Those of the routing mesh belong to the service.
fn ports(task: &Task) -> Vec<ContainerPort> {
    let ports = task.endpoint.ports.iter();
    let ports = ports.filter(|it| it.spec.mode == PublishMode::Host);
    let ports = ports.map(|it| ContainerPort {
        address: None,
        port: Some(it.port.get()),
        target: it.spec.target.get(),
        protocol: match it.spec.protocol {
            Protocol::Tcp => api::Protocol::Tcp,
            Protocol::Udp => api::Protocol::Udp,
        },
    });
    ports.collect()
}

fn networks(assignment: &Assignment, task: &Task) -> Vec<api::cluster::NetworkUse> {
    let known = task.spec.networks.iter().filter_map(|it| {
        Some(api::cluster::NetworkUse {
            network: assignment.get::<Network>(it.network)?.spec.name.to_string(),
            aliases: it.aliases.iter().map(ToString::to_string).collect(),
        })
    });
    known.collect()
}

fn addresses(assignment: &Assignment, task: &Task) -> BTreeMap<String, Vec<IpAddr>> {
    let attachments = task.attachments.iter();
    let places = attachments.filter_map(|it| {
        let network = assignment.get::<Network>(it.network)?;
        Some((network.spec.name.to_string(), it.addresses.clone()))
    });
    places.collect()
}
