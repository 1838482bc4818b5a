//! Containers of this node: standalone ones, and those of tasks.

pub(crate) mod alter;
pub(crate) mod backup;
pub(crate) mod files;
pub(crate) mod top;

use std::time::Duration;

use api::cluster::Reference;
use api::{Accepted, ContainerSpec, Streams};
use runtime::Signal;

use super::refusal::Refusal;
use super::relay::connect;
use crate::Handle;
use workloads::containers::{ContainerError, Scope, Stop};
use workloads::images::blocking;

pub(crate) async fn list(
    agent: &Handle,
    tasks: bool,
    ended: bool,
) -> Result<Vec<api::Container>, Refusal> {
    let node = agent.clone();
    let scope = match (ended, tasks) {
        (true, _) => Scope::EndedTasks,
        (false, true) => Scope::Tasks,
        (false, false) => Scope::Standalone,
    };
    Ok(blocking(move || Ok(node.containers.describe_all(scope))).await?)
}

pub(crate) async fn show(agent: &Handle, name: &str) -> Result<api::Container, Refusal> {
    let container = agent.containers.lookup(name)?;
    let log_path = container.log_path().unwrap_or_default();
    Ok(api::Container {
        log_path: log_path.to_string_lossy().into_owned(),
        ..container.describe()?
    })
}

/// The named volumes of a container that may have an owner.
fn volumes(spec: &ContainerSpec) -> Vec<String> {
    let mounts = spec.task.container.iter().flat_map(|it| &it.mounts);
    let volumes = mounts.filter(|it| it.kind == api::cluster::MountKind::Volume);
    let is_own = |labels| control::ScopeLabel::of(labels) == Some(control::ScopeLabel::Node);
    let named = volumes.filter(|it| {
        !it.volume_labels.contains_key(api::Volume::ANONYMOUS)
            && !is_own(&it.volume_labels)
            && it.volume_options.is_empty()
    });
    named.filter_map(|it| it.source.clone()).collect()
}

/// Refuses a container that would not get the data of its volumes, and returns warnings.
async fn check_volumes(
    agent: &crate::ThisNode,
    spec: &ContainerSpec,
) -> Result<Vec<String>, Refusal> {
    for name in volumes(spec) {
        agent.containers.check_owned_volume(&name).await?;
    }
    crate::volume::check_copies(agent, volumes(spec), crate::volume::Use::Container).await
}

pub(crate) async fn create(
    agent: &crate::ThisNode,
    spec: &ContainerSpec,
) -> Result<Accepted, Refusal> {
    let of_volumes = check_volumes(agent, spec).await?;
    let (container, mut warnings) = agent.containers.create(spec.clone()).await?;
    warnings.extend(of_volumes);
    warnings.extend(crate::managed::address::container_warning(agent, spec));
    let created = agent.containers.describe(&container).spec;
    warnings.extend(crate::volume::inner_volumes(spec, &created));
    let mounts = spec.task.container.iter().flat_map(|it| &it.mounts);
    let written = mounts
        .filter(|it| !it.read_only)
        .filter_map(|it| it.source.as_ref());
    warnings.extend(written.filter_map(|it| crate::volume::second_writer(agent, it)));
    if spec.task.labels.contains_key(control::API_LABEL) {
        let label = control::API_LABEL;
        warnings.push(format!(
            "the label {label} gives a socket only to the tasks of services"
        ));
    }
    let id = container.id.container_id();
    Ok(Accepted { id, warnings })
}

pub(crate) async fn start(agent: &crate::ThisNode, name: &str) -> Result<api::Container, Refusal> {
    let container = agent.containers.own(name)?;
    // A service may have taken the name of a volume since.
    check_volumes(agent, &agent.containers.describe(&container).spec).await?;
    agent.containers.run(&container).await?;
    Ok(agent.containers.describe(&container))
}

fn read_stop(stop: &api::Stop) -> Result<Stop, Refusal> {
    let signal = stop.signal.as_deref().map(str::parse::<Signal>).transpose();
    Ok(Stop {
        signal: signal.map_err(ContainerError::from)?,
        grace: stop.grace_ms.map(Duration::from_millis),
    })
}

pub(crate) async fn stop(
    agent: &Handle,
    name: &str,
    stop: &api::Stop,
) -> Result<api::Container, Refusal> {
    let stop = read_stop(stop)?;
    Ok(agent.containers.lookup(name)?.stop(stop).await?)
}

pub(crate) async fn restart(
    agent: &crate::ThisNode,
    name: &str,
    stop: &api::Stop,
) -> Result<api::Container, Refusal> {
    let stop = read_stop(stop)?;
    if let Ok(container) = agent.containers.own(name) {
        check_volumes(agent, &agent.containers.describe(&container).spec).await?;
    }
    Ok(agent.containers.lookup(name)?.restart(stop).await?)
}

pub(crate) async fn signal(
    agent: &Handle,
    name: &str,
    signal: &str,
) -> Result<api::Container, Refusal> {
    let signal = signal.parse().map_err(ContainerError::Signal)?;
    Ok(agent.containers.lookup(name)?.signal(signal).await?)
}

pub(crate) async fn pause(agent: &Handle, name: &str) -> Result<api::Container, Refusal> {
    freeze(agent, name, true)
}

pub(crate) async fn resume(agent: &Handle, name: &str) -> Result<api::Container, Refusal> {
    freeze(agent, name, false)
}

fn freeze(agent: &Handle, name: &str, is_paused: bool) -> Result<api::Container, Refusal> {
    Ok(agent.containers.lookup(name)?.set_paused(is_paused)?)
}

pub(crate) async fn wait(
    agent: &Handle,
    name: &str,
    removed: bool,
) -> Result<api::Container, Refusal> {
    let container = agent.containers.lookup(name)?;
    Ok(if removed {
        container.removed().await?
    } else {
        container.ended().await?
    })
}

pub(crate) async fn remove(agent: &Handle, name: &str, force: bool) -> Result<Reference, Refusal> {
    let container = agent.containers.lookup(name)?;
    container.remove(force).await?;
    let id = container.id();
    Ok(Reference { id })
}

pub(crate) async fn attach(agent: &Handle, name: &str) -> Result<Streams, Refusal> {
    let container = agent.containers.lookup(name)?;
    let connecting = container.attach()?;
    container.emit("attach");
    Ok(connect(async move {
        let (output, input) = connecting.await?.into_split();
        Some((input, output))
    }))
}

pub(crate) async fn exec(agent: &Handle, name: &str, exec: &api::Exec) -> Result<Streams, Refusal> {
    let exec = exec.clone();
    if exec.command.is_empty() {
        return Err(Refusal::Unusable("No exec command specified".to_owned()));
    }
    let container = agent.containers.lookup(name)?;
    let running = container.process()?;
    if running.is_frozen() {
        return Err(ContainerError::Frozen(name.to_owned()).into());
    }
    let command = exec.command.join(" ");
    let order = runtime::Exec {
        command: exec.command,
        environment: exec.environment,
        directory: exec.directory.map(Into::into),
        user: exec.user,
        has_terminal: exec.tty,
        is_privileged: exec.privileged,
        ..runtime::Exec::default()
    };
    let mut process = running.exec(order).await.map_err(ContainerError::from)?;
    let streams = process.stdin.take().zip(process.stdout.take());
    // A command of the host has no description, and no events.
    let (events, described) = (agent.containers.events(), container.describe().ok());
    let emit = move |action: &str, more: Option<(&str, &str)>| {
        let id = exec.id.as_deref().map(|id| ("execID", id));
        let more: Vec<_> = id.into_iter().chain(more).collect();
        if let Some(container) = &described {
            events.container_with(action, container.clone(), &more);
        }
    };
    emit(&format!("exec_create: {command}"), None);
    emit(&format!("exec_start: {command}"), None);
    tokio::spawn(async move {
        let code = process.wait().await.ok().and_then(|it| it.code());
        let code = code.map(|it| it.to_string());
        emit("exec_die", code.as_deref().map(|it| ("exitCode", it)));
    });
    Ok(connect(async move { streams }))
}

pub(crate) fn processes(agent: &Handle, name: &str) -> Result<Vec<api::Process>, Refusal> {
    let running = agent.containers.lookup(name)?.process()?;
    let all = running.processes().map_err(ContainerError::from)?;
    let process = |it: runtime::Process| api::Process {
        pid: it.pid,
        uid: it.user,
        command: it.command,
    };
    Ok(all.into_iter().map(process).collect())
}

pub(crate) fn usage(agent: &Handle, name: &str) -> Result<api::Usage, Refusal> {
    let container = agent.containers.lookup(name)?;
    let usage = container.process()?.usage().map_err(ContainerError::from)?;
    Ok(wire_usage(container.name().to_owned(), usage))
}

pub(crate) fn wire_usage(name: String, usage: runtime::Usage) -> api::Usage {
    api::Usage {
        name,
        cpu_ns: usage.cpu_ns,
        memory: usage.memory,
        memory_limit: usage.memory_limit,
        pids: usage.pids,
        oom_kills: usage.oom_kills,
        disk_read: usage.disk.0,
        disk_written: usage.disk.1,
        interfaces: usage.interfaces.into_iter().map(traffic).collect(),
    }
}

fn traffic((name, it): (String, runtime::Traffic)) -> (String, api::Traffic) {
    let traffic = api::Traffic {
        received_bytes: it.received.0,
        received_packets: it.received.1,
        sent_bytes: it.sent.0,
        sent_packets: it.sent.1,
    };
    (name, traffic)
}
