//! Containers as clients see them: one form for tasks and standalone containers.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use api::cluster::{self as wire, TaskSpec};
use api::{Container, ContainerSpec, ContainerState, HealthTest, HealthTests, Timestamp};
use images::ProcessDefaults;
use model::Id;
use model::spec::{Health, Process, Resources};
use runtime::{HealthLog, Running};

use crate::spec::{BadSpec, local_task};

/// The label by which clients know the container of a task.
const TASK_LABEL: &str = "com.docker.swarm.task.id";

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
        macs: BTreeMap::new(),
        ports: Vec::new(),
        log_path: String::new(),
        spec,
    }
}

/// The process and the limits of a container with this image.
pub(crate) fn merged(
    task: &TaskSpec,
    image: &ProcessDefaults,
) -> Result<(Process, Resources), BadSpec> {
    let (mut process, resources) = local_task(task)?;
    // Without netd's defaults, which come after the image's.
    let time = |it: Option<u64>| Duration::from_millis(it.unwrap_or_default());
    process.health = task.health.as_ref().map(|it| Health {
        test: it.test.clone(),
        interval: time(it.interval_ms),
        timeout: time(it.timeout_ms),
        retries: it.retries.unwrap_or_default(),
        start_period: time(it.start_period_ms),
        start_interval: time(it.start_interval_ms),
    });
    Ok((runtime::with_image(process, image), resources))
}

/// Adds the settings of the image.
pub(crate) fn with_image(mut container: Container, image: &ProcessDefaults) -> Container {
    let ContainerSpec { task, exposed, .. } = &mut container.spec;
    let Ok((mut process, _)) = merged(task, image) else {
        return container;
    };
    if !task.labels.contains_key(TASK_LABEL) {
        process.labels.remove(TASK_LABEL);
    }
    if let Some((shown, merged)) = task.container.as_mut().zip(process.container) {
        shown.entrypoint = merged.entrypoint;
    }
    task.command = process.command;
    task.environment = process.environment;
    task.user = process.user;
    task.directory = process.directory;
    task.labels = process.labels;
    task.stop_signal = process.stop_signal;
    let time = |it: Duration| u64::try_from(it.as_millis()).ok().filter(|it| *it != 0);
    task.health = process.health.map(|it| wire::Health {
        test: it.test,
        interval_ms: time(it.interval),
        timeout_ms: time(it.timeout),
        retries: Some(it.retries).filter(|it| *it != 0),
        start_period_ms: time(it.start_period),
        start_interval_ms: time(it.start_interval),
    });
    exposed.extend(image.exposed_ports.iter().flatten().map(|it| it.0.clone()));
    exposed.sort();
    exposed.dedup();
    container
}

/// Adds the state of a task's process, and the settings of its image.
pub(crate) fn with_process(container: Container, running: &Running) -> Container {
    let status = running.status().unwrap_or_default();
    // After the status, which is removed when there is a summary.
    let is_over = status.pid.is_none() || status.end.is_some();
    if let Some(summary) = is_over.then(|| running.summary()).flatten() {
        return summary;
    }
    let container = with_image(container, &running.image_defaults().unwrap_or_default());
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
