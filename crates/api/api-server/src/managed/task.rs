use std::collections::BTreeSet;
use std::sync::Arc;

use api::cluster::{Task, TaskNetwork};
use control::{Attachment, Slot, State};
use model::{Id, PublishMode};

use super::{spec, timestamp};
use crate::ThisNode;
use crate::list_filter::ListFilter;
use crate::refusal::Refusal;

pub(crate) async fn list(
    agent: &ThisNode,
    service: Option<String>,
    node: Option<String>,
    label: Option<String>,
) -> Result<Vec<Task>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let read = |text: Option<String>, parameter: &str| {
        let id = text.map(|text| text.parse::<Id>()).transpose();
        id.map_err(|_| Refusal::Unusable(format!("`{parameter}` is not a valid ID")))
    };
    let (service, node) = (read(service, "service")?, read(node, "node")?);
    let mut services = service.map(|id| BTreeSet::from([id]));
    if label.is_some() {
        let labelled =
            ListFilter::new(label.as_deref(), &[])?.select(&state, super::service::labels);
        let ids = labelled.into_iter().map(|labelled| labelled.id);
        services = Some(
            ids.filter(|id| service.is_none_or(|service| service == *id))
                .collect(),
        );
    }
    let mut tasks: Vec<_> = match (services, node) {
        (Some(services), _) => services
            .into_iter()
            .flat_map(|id| state.all_tasks_of(id))
            .collect(),
        (None, Some(node)) => state.tasks_on(node).collect(),
        (None, None) => state.all().collect(),
    };
    tasks.retain(|task| node.is_none() || task.node == node);
    Ok(describe_all(&state, tasks))
}

/// By service and slot; within a slot the newest is the first.
pub(super) fn describe_all(state: &State, mut tasks: Vec<&Arc<control::Task>>) -> Vec<Task> {
    tasks.sort_by_key(|it| (it.service, it.slot, std::cmp::Reverse(it.meta.created)));
    tasks.iter().map(|it| task(state, it)).collect()
}

pub(crate) async fn show(agent: &ThisNode, name: &str) -> Result<Task, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    Ok(task(&state, &*find(&state, name)?))
}

/// A task by its full name, its slot, or its ID.
pub(crate) fn find(state: &State, name: &str) -> Result<Arc<control::Task>, Refusal> {
    match named(state, name).or_else(|| newest(state, name)) {
        Some(found) => Ok(found.clone()),
        None => Ok(state.find::<control::Task>(name)?),
    }
}

/// The task with this full name: `web.1.ID`.
fn named<'a>(state: &'a State, text: &str) -> Option<&'a Arc<control::Task>> {
    let (slot, id) = text.rsplit_once('.')?;
    let found = state.get::<control::Task>(id.parse().ok()?)?;
    (name(state, found) == slot).then_some(found)
}

/// The newest task of the slot with this name, `web.1`, but not one that a rollback has given up for an older one.
fn newest<'a>(state: &'a State, text: &str) -> Option<&'a Arc<control::Task>> {
    let service = state
        .find::<control::Service>(text.rsplit_once('.')?.0)
        .ok()?;
    let tasks = state.all_tasks_of(service.id);
    tasks
        .filter(|it| name(state, it) == text)
        .max_by_key(|it| (it.is_wanted(), it.meta.created))
}

/// Its service and slot: `web.1`.
pub(crate) fn name(state: &State, task: &control::Task) -> String {
    if let Some(name) = task.own_name() {
        return name.to_owned();
    }
    let service = service(state, task);
    match task.slot {
        Slot::Attachment | Slot::Container => service,
        Slot::Number(number) => format!("{service}.{number}"),
        Slot::Node(node) => format!("{service}.{node}"),
        Slot::Canary(_) => format!("{service}.{}", task.slot),
    }
}

/// Its service's name; empty for one that is of none.
fn service(state: &State, task: &control::Task) -> String {
    if !task.slot.has_service() {
        return String::new();
    }
    let service = state.get::<control::Service>(task.service);
    service.map_or_else(|| task.service.to_string(), |it| it.spec.name.to_string())
}

fn task(state: &State, task: &control::Task) -> Task {
    let node = task.node.and_then(|id| state.get::<control::Node>(id));
    let place = |it: &Attachment| TaskNetwork {
        network: spec::network_name(state, it.network),
        addresses: it.addresses.clone(),
    };
    let status = &task.status;
    let differs = state
        .get::<control::Service>(task.service)
        .is_none_or(|it| it.spec.task != *task.spec);
    let host_ports = task
        .endpoint
        .ports
        .iter()
        .filter(|it| it.spec.mode == PublishMode::Host);
    // Ports in host mode have an ingress address, too. Docker's have none, and Prometheus would scrape it.
    let is_host_only = host_ports.clone().count() == task.endpoint.ports.len();
    let is_hidden = |it: &Attachment| {
        let network = state.get::<control::Network>(it.network);
        is_host_only && !task.endpoint.ports.is_empty() && network.is_some_and(|it| it.spec.ingress)
    };
    let attachments = task.attachments.iter().filter(|it| !is_hidden(it));
    let container = task.spec.process.container.as_ref();
    Task {
        id: task.id.to_string(),
        name: name(state, task),
        service: service(state, task),
        node: node.map_or_else(String::new, |it| it.description.hostname.clone()),
        node_id: task.node.map_or_else(String::new, |id| id.to_string()),
        desired_state: task.desired.as_str().to_owned(),
        state: status.state.as_str().to_owned(),
        since: timestamp(status.since),
        message: status.message.clone(),
        error: state
            .get::<control::Service>(task.service)
            .filter(|it| task.is_wanted() && control::awaits_move(state, it, task))
            .and_then(|_| super::volume::held_back(state, task.id))
            .unwrap_or_else(|| task.status.error.clone()),
        exit: status.exit,
        pid: status.pid,
        command: task.spec.process.command.clone(),
        networks: attachments.map(place).collect(),
        service_id: if task.slot.has_service() {
            task.service.to_string()
        } else {
            String::new()
        },
        slot: match task.slot {
            Slot::Number(number) => number,
            Slot::Node(_) | Slot::Canary(_) | Slot::Attachment | Slot::Container => 0,
        },
        version: task.meta.version,
        created: Some(timestamp(task.meta.created)),
        updated: Some(timestamp(task.meta.updated)),
        container_id: container.map_or_else(String::new, |_| task.id.container_id()),
        image: container.map_or_else(String::new, |it| it.image.clone()),
        up_to_date: state
            .get::<control::Service>(task.service)
            .filter(|_| !matches!(task.slot, Slot::Canary(_)))
            .is_some_and(|service| {
                // The leader allocates ports a moment after a change.
                let ports = service.endpoint.ports.iter().map(|it| &it.spec);
                (task.generation == service.generation || ports.eq(&service.spec.endpoint.ports))
                    && !control::is_outdated(state, service, task)
                    && !control::awaits_move(state, service, task)
            }),
        iteration: task.iteration,
        spec: differs.then(|| {
            Box::new(spec::wire_task(&task.spec, |id| {
                spec::network_name(state, id)
            }))
        }),
        host_ports: host_ports.map(super::service::port).collect(),
    }
}
