//! Operations on tasks and packets that a manager passes on to the nodes that have them.

use std::collections::BTreeSet;

use api::{
    Container, Exec, Pending, Process, ServiceUsage, SharedApi, Streams, Trace, TraceQuestion,
    Usage,
};
use control::{Node, NodeState, Service, State, TaskState};
use model::Id;
use workloads::containers::ContainerError;

use crate::managed::gather::{api_of, gather, is_own};
use crate::managed::task;
use crate::managed::volume::refused;
use crate::refusal::Refusal;
use crate::{ThisNode, local, trace};

pub(crate) async fn exec(agent: &ThisNode, name: &str, exec: &Exec) -> Result<Streams, Refusal> {
    match Remote::unless_local(agent, name).await? {
        Some(it) => it.ask(it.api.exec(&it.name, exec)).await,
        None => local::exec(agent, name, exec).await,
    }
}

pub(crate) async fn processes(agent: &ThisNode, name: &str) -> Result<Vec<Process>, Refusal> {
    match Remote::unless_local(agent, name).await? {
        Some(it) => it.ask(it.api.processes(&it.name)).await,
        None => local::processes(agent, name),
    }
}

pub(crate) async fn usage(agent: &ThisNode, name: &str) -> Result<Usage, Refusal> {
    let Some(it) = Remote::unless_local(agent, name).await? else {
        return local::usage(agent, name);
    };
    let usage = it.ask(it.api.usage(&it.name)).await?;
    Ok(Usage {
        name: name.to_owned(),
        ..usage
    })
}

pub(crate) async fn container(agent: &ThisNode, name: &str) -> Result<Container, Refusal> {
    let it = Remote::new(agent, agent.manager()?.latest().await?, name)?;
    it.ask(it.api.container(&it.name)).await
}

pub(crate) async fn service_usage(agent: &ThisNode, name: &str) -> Result<ServiceUsage, Refusal> {
    let state = agent.manager()?.latest().await?;
    let service = state.find::<Service>(name)?.id;
    let running = state
        .all_tasks_of(service)
        .filter(|it| it.status.state == TaskState::Running && it.desired <= TaskState::Complete);
    let nodes: BTreeSet<_> = running.filter_map(|it| it.node).collect();
    let nodes = nodes
        .into_iter()
        .filter_map(|it| state.get::<Node>(it))
        .collect();
    let ask = |node: SharedApi| async move { node.task_usage(Some(service.to_string())).await };
    let (tasks, warnings) = gather(agent, nodes, "usage", ask).await;
    let mut tasks: Vec<_> = tasks.into_iter().flatten().collect();
    tasks.sort_by_cached_key(|it| (it.slot.len(), it.slot.clone()));
    Ok(ServiceUsage { tasks, warnings })
}

pub(crate) async fn node_usage(agent: &ThisNode, name: &str) -> Result<ServiceUsage, Refusal> {
    let node = agent.manager()?.state().find::<Node>(name)?;
    let ask = |node: SharedApi| async move { node.task_usage(None).await };
    let (tasks, warnings) = gather(agent, vec![&node], "usage", ask).await;
    Ok(ServiceUsage {
        tasks: tasks.concat(),
        warnings,
    })
}

/// Where a node does not answer, the trace ends with the guess of the node before it.
pub(crate) async fn trace(agent: &ThisNode, question: &TraceQuestion) -> Result<Trace, Refusal> {
    let state = agent.manager()?.state();
    let mut trace = trace::show(agent, question).await?;
    let mut visited = BTreeSet::new();
    // A second visit means a loop.
    while let Some(next) = trace
        .next
        .clone()
        .filter(|it| visited.insert(it.node.clone()))
    {
        let node = state.find::<Node>(&next.node)?.id;
        match api_of(agent, node).trace(&next.question).await {
            Ok(answer) => trace.extend(answer),
            Err(error) if trace.hops.is_empty() => return Err(refused(&state, node)(error)),
            Err(_) => break,
        }
    }
    Ok(trace)
}

/// A task, and the API of its node.
struct Remote {
    state: State,
    node: Id,
    api: SharedApi,
    /// Its full name, which matches no other container there.
    name: String,
}

impl Remote {
    /// `None` if this node answers: it has the container, is no manager, or knows no such task on another node.
    async fn unless_local(agent: &ThisNode, name: &str) -> Result<Option<Self>, Refusal> {
        let is_missing = matches!(
            agent.containers.lookup(name),
            Err(ContainerError::NotFound(_))
        );
        let Some(manager) = agent.manager().ok().filter(|_| is_missing) else {
            return Ok(None);
        };
        let state = manager.latest().await.unwrap_or_else(|_| manager.state());
        // The name of a service, such as `db`, may begin the ID of any task.
        if state
            .find::<Service>(name)
            .is_ok_and(|it| it.spec.name.as_str() == name)
        {
            return Ok(None);
        }
        match task::find(&state, name) {
            Ok(task) if task.node.is_none_or(|it| !is_own(agent, it)) => {
                Self::new(agent, state, name).map(Some)
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    fn new(agent: &ThisNode, state: State, name: &str) -> Result<Self, Refusal> {
        let task = task::find(&state, name)?;
        let Some(node) = task.node.and_then(|it| state.get::<Node>(it)) else {
            return Err(Refusal::Busy(format!("task {name} has no node")));
        };
        if node.status.state == NodeState::Down {
            let node = &node.description.hostname;
            return Err(Refusal::Busy(format!(
                "task {name} is on node {node}, which is down"
            )));
        }
        Ok(Self {
            name: format!("{}.{}", task::name(&state, &task), task.id),
            api: api_of(agent, node.id),
            node: node.id,
            state,
        })
    }

    async fn ask<T>(&self, answer: Pending<'_, T>) -> Result<T, Refusal> {
        answer.await.map_err(refused(&self.state, self.node))
    }
}
