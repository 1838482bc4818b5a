//! The network policy of this node's tasks, and the identities of all tasks.

use control::{Assignment, Network, Service, Task};
use model::policy::{CONTAINER, TaskPolicy};
use model::{EndpointName, Id, ServiceName};
use topology::Endpoint;

use super::files::HOSTNAME;

/// The policy of a task; `None` while its service or one of its networks is not in the assignment, as after
/// their removal.
pub(super) fn of_task(assignment: &Assignment, task: &Task) -> Option<Option<TaskPolicy>> {
    let networks = task.spec.networks.iter();
    let networks = networks.map(|it| Some(&assignment.get::<Network>(it.network)?.spec));
    let networks = networks.collect::<Option<Vec<_>>>()?;
    let (identity, service) = match task.own_name() {
        Some(name) => (format!("{CONTAINER}{name}"), None),
        None => {
            let spec = &assignment.get::<Service>(task.service)?.spec;
            (spec.name.to_string(), Some(spec))
        }
    };
    let identity = identity.to_ascii_lowercase();
    Some(TaskPolicy::new(identity, service, &networks))
}

/// The identity of an endpoint on any node, from its record alone: it is known as soon as the address is.
///
/// The names of tasks and containers can look alike. Only a service's task has the beginning of its ID as an alias:
/// a container cannot know the ID of its attachment in advance.
#[must_use]
pub fn endpoint_identity(name: &EndpointName, endpoint: &Endpoint) -> String {
    let name = name.as_str().to_ascii_lowercase();
    let namespace = endpoint.task.namespace.to_string_lossy();
    let id = namespace.rsplit('-').next().unwrap_or_default();
    let is_task = id.parse::<Id>().is_ok_and(|parsed| {
        let host_names = [&parsed.container_id()[..HOSTNAME], &id[..HOSTNAME]].map(str::to_owned);
        host_names
            .iter()
            .any(|it| endpoint.aliases.iter().any(|alias| alias.as_str() == it))
    });
    // Containers of the cluster are on networks, and a task without one has no alias.
    if is_task || (endpoint.network.is_none() && id.parse::<Id>().is_ok()) {
        return first_label(&name);
    }
    match name.split_once(&format!(".{id}")) {
        Some((own, _)) => format!("{CONTAINER}{own}"),
        // Not on a network with managers, where alone there are policies.
        None => name,
    }
}

/// The identity of a service of the topology, whose name may end with that of a network.
#[must_use]
pub fn service_identity(name: &ServiceName) -> String {
    first_label(&name.as_str().to_ascii_lowercase())
}

fn first_label(name: &str) -> String {
    name.split('.').next().unwrap_or_default().to_owned()
}
