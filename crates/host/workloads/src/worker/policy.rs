//! The network policy of this node's tasks.

use control::{Assignment, Network, Service, Task};
use model::policy::{CONTAINER, TaskPolicy};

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
