//! Decodes the facts that records carry only in names. Nodes of earlier releases read the same records, so these cannot
//! get fields for them.
//!
//! | object | name |
//! |---|---|
//! | namespace of a task | `INSTANCE-ID` |
//! | endpoint of a service's task | `SERVICE.SLOT.ID`, on further networks with `.NETWORK` |
//! | endpoint of a container | `NAME.ID`, likewise |
//! | service | `SERVICE`, likewise |
//! | service with the host ports of one task | that of the task's first endpoint |

use std::collections::BTreeSet;
use std::sync::Arc;

use model::policy::CONTAINER;
use model::{Alias, EndpointName, Id, ServiceName};

use super::TaskId;

/// Length of the host name of a task whose service states none.
pub const HOSTNAME_LENGTH: usize = 12;

/// A task's place in its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// Its successor has the same number.
    Replica(u64),
    /// It belongs to its node, and gets no successor on another.
    Global,
    /// Of the service's canary. Its successor has the same number.
    Canary(u64),
}

/// The beginning of the slot of a canary's task.
const CANARY: &str = "canary-";

/// Whether an endpoint belongs to a task of a canary.
#[must_use]
pub fn is_canary(endpoint: &EndpointName) -> bool {
    let slot = endpoint.as_str().split('.').nth(1);
    slot.is_some_and(|slot| slot.starts_with(CANARY)) && task_name(endpoint).is_some()
}

/// `SERVICE.SLOT.ID`, if an endpoint belongs to the task of a service.
pub(crate) fn task_name(endpoint: &EndpointName) -> Option<&str> {
    let name = endpoint.as_str();
    let end = name
        .match_indices('.')
        .nth(2)
        .map_or(name.len(), |dot| dot.0);
    name[..end].splitn(3, '.').nth(2)?.parse::<Id>().ok()?;
    Some(&name[..end])
}

/// The slot of a task, from one of its endpoints.
pub(crate) fn slot(endpoint: &EndpointName, task: &TaskId) -> Option<Slot> {
    let id = id(task);
    let (_, slot) = endpoint
        .as_str()
        .rsplit_once(&format!(".{id}"))?
        .0
        .rsplit_once('.')?;
    if let Some(number) = slot.strip_prefix(CANARY) {
        return number.parse().ok().map(Slot::Canary);
    }
    match slot.parse::<Id>() {
        Ok(_) => Some(Slot::Global),
        Err(_) => slot.parse().ok().map(Slot::Replica),
    }
}

/// The name of a task's endpoint on its first network, from that of any.
pub(crate) fn first_endpoint<'a>(endpoint: &'a EndpointName, task: &TaskId) -> Option<&'a str> {
    let (name, id) = (endpoint.as_str(), id(task));
    name.get(..name.rfind(id)? + id.len())
}

/// The identity of an endpoint; `aliases` is `None` if it is on no network.
///
/// The names of tasks and containers can look alike. Only a service's task has the beginning of its ID as an alias:
/// a container cannot know the ID of its attachment in advance.
pub(crate) fn identity(
    name: &EndpointName,
    task: &TaskId,
    aliases: Option<&BTreeSet<Alias>>,
) -> Arc<str> {
    let (name, id) = (name.as_str().to_ascii_lowercase(), id(task));
    let is_task = id.parse::<Id>().is_ok_and(|parsed| {
        let container = parsed.container_id();
        let host_names = [&container[..HOSTNAME_LENGTH], &id[..HOSTNAME_LENGTH]];
        // Containers of the cluster are on networks, and a task without one has no alias.
        aliases.is_none_or(|all| all.iter().any(|it| host_names.contains(&it.as_str())))
    });
    if is_task {
        return first_label(&name).into();
    }
    match name.split_once(&format!(".{id}")) {
        Some((own, _)) => format!("{CONTAINER}{own}").into(),
        // Not on a network with managers, where alone there are policies.
        None => name.into(),
    }
}

/// The name by which policies and the traffic map know a service.
#[must_use]
pub fn service_identity(name: &ServiceName) -> String {
    first_label(name.as_str()).to_ascii_lowercase()
}

fn id(task: &TaskId) -> &str {
    task_id(task.namespace.to_str().unwrap_or_default())
}

pub(crate) fn task_id(namespace: &str) -> &str {
    namespace.rsplit('-').next().unwrap_or_default()
}

pub(crate) fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}
