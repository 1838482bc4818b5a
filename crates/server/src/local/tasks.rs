//! Commands for the containers of tasks on this node.

use std::time::Duration;

use api::ContainerState;
use runtime::Signal;
use tokio::time::sleep;

use super::Refusal;
use crate::Handle;
use node::containers::{ContainerError, exit_code};

/// Ends the container of a task, which its service replaces.
pub(super) async fn end(
    agent: &Handle,
    name: &str,
    (signal, grace): (Signal, Duration),
) -> Result<api::Container, Refusal> {
    let (id, container) = agent.containers.task_container(name)?;
    if let Some(running) = agent.containers.task_process(id) {
        let stopping = running.stop(signal, grace).await;
        stopping.map_err(ContainerError::from)?;
    }
    Ok(container)
}

/// Removes the container of an ended task with its log; one that runs is killed if `force` says so.
pub(super) async fn remove(agent: &Handle, name: &str, force: bool) -> Result<String, Refusal> {
    let (id, container) = agent.containers.task_container(name)?;
    if container.state == ContainerState::Exited {
        agent.containers.remove_ended_task(id).await?;
    } else if force {
        end(agent, name, (Signal::KILL, Duration::ZERO)).await?;
        agent.containers.remove_ended_task(id).await?;
    } else {
        return Err(ContainerError::Running(container.name).into());
    }
    Ok(container.id)
}

/// Returns when the container of a task has ended.
pub(super) async fn wait(agent: &Handle, name: &str) -> Result<api::Container, Refusal> {
    let (id, container) = agent.containers.task_container(name)?;
    let running = agent.containers.task_process(id);
    let Some(running) = running.filter(|_| container.state != ContainerState::Exited) else {
        return Ok(container);
    };
    let exit = match running.wait().await {
        Ok(exit) => exit,
        // The worker may have replaced the status by a summary already.
        Err(error) => return Ok(running.summary().ok_or(ContainerError::from(error))?),
    };
    Ok(api::Container {
        exit: exit_code(&exit),
        state: ContainerState::Exited,
        ..container
    })
}

/// Returns when the container of an ended task is not listed any more.
pub(super) async fn gone(agent: &Handle, name: &str) {
    while agent.containers.task_container(name).is_ok() {
        sleep(Duration::from_secs(1)).await;
    }
}

/// Stops the processes of a task where they are, or has them go on.
pub(super) fn freeze(
    agent: &Handle,
    name: &str,
    is_frozen: bool,
) -> Result<api::Container, Refusal> {
    let (_, running) = agent.containers.task(name)?;
    running.freeze(is_frozen).map_err(ContainerError::from)?;
    Ok(agent.containers.task_container(name)?.1)
}
