//! New tasks of a service, for scaling, restarts and updates.

use std::sync::Arc;

use model::Id;
use model::spec::{Availability, TaskSpec};

use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Endpoint, Node, NodeState, Service, Slot, Task, TaskState, TaskStatus};

/// Creates tasks from a service's present spec. They share the common parts.
#[derive(Debug)]
pub(crate) struct NewTasks {
    service: Id,
    spec: Arc<TaskSpec>,
    canary: Option<Arc<TaskSpec>>,
    endpoint: Arc<Endpoint>,
    generation: u64,
    iteration: u64,
}

impl NewTasks {
    pub(crate) fn of(service: &Service) -> Self {
        Self {
            service: service.id,
            spec: Arc::new(service.spec.task.clone()),
            canary: (service.canary.as_ref()).map(|canary| Arc::new(canary.task.clone())),
            endpoint: Arc::new(service.endpoint.clone()),
            generation: service.generation,
            iteration: service.iteration,
        }
    }

    /// A task that is desired to run. The caller adds it to the draft.
    pub(crate) fn task(&self, draft: &mut Draft, slot: Slot) -> Task {
        self.with_id(draft.new_id(), slot, draft.time())
    }

    pub(crate) fn with_id(&self, id: Id, slot: Slot, since: crate::Time) -> Task {
        let canary = self.canary.as_ref().filter(|_| slot.is_canary());
        Task {
            id,
            meta: crate::Meta::default(),
            service: self.service,
            slot,
            spec: canary.unwrap_or(&self.spec).clone(),
            endpoint: self.endpoint.clone(),
            generation: self.generation,
            iteration: self.iteration,
            update: None,
            node: match slot {
                Slot::Node(node) => Some(node),
                Slot::Number(_) | Slot::Canary(_) | Slot::Attachment | Slot::Container => None,
            },
            attachments: Vec::new(),
            network_of: None,
            desired: TaskState::Running,
            status: TaskStatus {
                since,
                message: "created".to_owned(),
                ..TaskStatus::default()
            },
        }
    }
}

/// Whether a node is eligible for a task of a global service.
#[must_use]
pub fn takes_task(node: &Node, service: &Service) -> bool {
    node.status.state == NodeState::Ready && is_meant_for(node, service)
}

/// The same, whether it is ready or not.
pub(crate) fn is_meant_for(node: &Node, service: &Service) -> bool {
    node.spec.availability == Availability::Active
        && meets(node, &service.spec.task.placement.constraints)
        && service.may_run_on(node)
}
