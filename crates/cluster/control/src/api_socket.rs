//! The label that gives the tasks of a service a socket of the API.

use std::sync::Arc;

use model::spec::Labels;

use crate::object::{Service, Task};

/// Name of the label, on a service or on its containers.
pub const API_LABEL: &str = "netd.api";
/// Its only value: root on a worker can use the socket, too.
pub(crate) const DISCOVER: &str = "discover";

/// Whether a task gets the socket. Its service may have been removed.
#[must_use]
pub fn has_api_socket(service: Option<&Arc<Service>>, task: &Task) -> bool {
    let process = &task.spec.process;
    let is_labelled = |labels: &Labels| labels.get(API_LABEL).is_some_and(|it| it == DISCOVER);
    process.container.is_some()
        && (is_labelled(&process.labels) || service.is_some_and(|it| is_labelled(&it.spec.labels)))
}
