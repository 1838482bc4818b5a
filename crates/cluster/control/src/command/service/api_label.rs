//! The label `netd.api` in the spec of a service.

use model::spec::ServiceSpec;

use crate::api_socket::{API_LABEL, DISCOVER};
use crate::command::CommandError;

pub(super) fn check(spec: &ServiceSpec) -> Result<(), CommandError> {
    let process = &spec.task.process;
    let values = [&spec.labels, &process.labels].map(|labels| labels.get(API_LABEL));
    for value in values.into_iter().flatten() {
        if value != DISCOVER {
            return Err(CommandError::ApiLabel("its only value is `discover`"));
        }
        if process.container.is_none() {
            return Err(CommandError::ApiLabel("it needs a service with an image"));
        }
    }
    Ok(())
}

/// Has all tasks replaced when the service's label comes or goes: a container gets its mounts at its start.
pub(super) fn replacing_tasks(before: &ServiceSpec, mut spec: ServiceSpec) -> ServiceSpec {
    let has_changed = before.labels.get(API_LABEL) != spec.labels.get(API_LABEL);
    if has_changed && spec.task.force == before.task.force {
        spec.task.force = spec.task.force.wrapping_add(1);
    }
    spec
}
