//! Containers as clients see them: one form for tasks and standalone containers.

use std::collections::BTreeMap;
use std::time::SystemTime;

use api::{Container, ContainerSpec, ContainerState, HealthTest, HealthTests, Timestamp};
use model::Id;
use runtime::{HealthLog, Running};

/// A container before its first start.
pub(crate) fn created(id: Id, name: String, created: Timestamp, spec: ContainerSpec) -> Container {
    let image = spec.task.container.as_ref().map(|it| it.image.clone());
    let image = image.unwrap_or_default();
    let digest = image.split_once('@').map(|(_, digest)| digest.to_owned());
    Container {
        id: id.container_id(),
        name,
        image,
        image_digest: digest.unwrap_or_default(),
        command: spec.task.command.clone(),
        created,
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
        addresses: BTreeMap::new(),
        ports: Vec::new(),
        spec,
    }
}

/// Adds the state of the process.
pub(crate) fn with_process(container: Container, running: &Running) -> Container {
    let status = running.status().unwrap_or_default();
    // After the status, which is removed when there is a summary.
    let is_over = status.pid.is_none() || status.end.is_some();
    if let Some(summary) = is_over.then(|| running.summary()).flatten() {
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
    let condition = health.as_ref().map_or("", |it| it.condition.as_str());
    Container {
        created: status.started.map_or(container.created, Into::into),
        state,
        health: condition.to_owned(),
        health_tests: health.map(health_tests).unwrap_or_default(),
        started: status.started.map(Into::into),
        finished: end.map(|it| it.time.into()),
        exit: end.and_then(|it| it.exit.shell_code()),
        out_of_memory: end.is_some_and(|it| it.out_of_memory),
        pid: status.pid,
        ..container
    }
}

/// A container after its end, which is also the end of one whose shim was killed.
pub(crate) fn ended(container: Container, error: String) -> Container {
    Container {
        state: ContainerState::Exited,
        finished: container
            .finished
            .or_else(|| Some(SystemTime::now().into())),
        // As Docker reports a container that was lost.
        exit: container.exit.or(Some(255)),
        error,
        pid: None,
        addresses: BTreeMap::new(),
        ports: Vec::new(),
        ..container
    }
}

/// Results of a container's health checks.
pub(crate) fn health_tests(log: HealthLog) -> HealthTests {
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
