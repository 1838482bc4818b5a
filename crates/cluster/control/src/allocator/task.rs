//! Addresses of tasks, and of nodes on the ingress network.

use std::sync::Arc;

use model::{Id, PublishMode};

use super::ledger::{Holder, Space};
use super::{Allocator, Shortage, claims};
use crate::{Attachment, Draft, Kind, Network, Node, Service, State, Task, TaskState, TaskStatus};

impl Allocator {
    /// The node's own processes reach published ports by this address.
    pub(super) fn provide_node(&mut self, draft: &mut Draft, id: Id) -> Result<(), Shortage> {
        let Some(node) = draft.get::<Node>(id) else {
            return Ok(());
        };
        let before = node.ingress.as_ref().map(|it| it.network);
        if before.is_some() && before == self.ingress {
            return Ok(());
        }
        let attachment = self.attach_ingress(draft, (Kind::Node, id))?;
        draft.change(id, |node: &mut Node| node.ingress = Some(attachment));
        Ok(())
    }

    pub(super) fn provide_task(&mut self, draft: &mut Draft, id: Id) -> Result<(), Shortage> {
        let task = draft.get::<Task>(id).filter(|task| is_new(task));
        let Some(task) = task.cloned() else {
            return Ok(());
        };
        let service = draft.get::<Service>(task.service).cloned();
        if service.is_none() && task.slot.has_service() {
            // The log may refuse to remove the service.
            let space = Space::Provided(task.service);
            self.waiting.insert((space, (Kind::Task, id)));
            return Ok(());
        }
        let attachments = self.attach(draft, &task, service.as_deref())?;
        let status = TaskStatus {
            state: TaskState::Pending,
            since: draft.time(),
            message: "pending task scheduling".to_owned(),
            error: self
                .left_out
                .get(&task.service)
                .cloned()
                .unwrap_or_default(),
            ..TaskStatus::default()
        };
        draft.change(id, |task: &mut Task| {
            task.attachments = attachments;
            task.status = status;
            if let Some(service) = service
                && *task.endpoint != service.endpoint
            {
                task.endpoint = Arc::new(service.endpoint.clone());
            }
        });
        Ok(())
    }

    /// Gives ingress addresses to the tasks that a service had before its first port or route. Each node would derive some, from the
    /// records of the whole cluster. New tasks go first, and a shortage holds up nothing.
    pub(super) fn attach_earlier_tasks(&mut self, draft: &mut Draft, service: Id) {
        if draft
            .get::<Service>(service)
            .is_none_or(|service| service.endpoint.ports.is_empty() && !service.spec.has_routes())
        {
            return;
        }
        let lacks = |task: &&Arc<Task>| {
            task.status.state > TaskState::New
                && !task.status.state.has_ended()
                && task
                    .attachments
                    .iter()
                    .all(|it| Some(it.network) != self.ingress)
        };
        for id in Vec::from_iter(draft.all_tasks_of(service).filter(lacks).map(|it| it.id)) {
            let holder = (Kind::Task, id);
            let Ok(attachment) = self.attach_ingress(draft, holder) else {
                self.ledger.trim(holder, &claims::of(draft, holder));
                return;
            };
            draft.change(id, |task: &mut Task| task.attachments.push(attachment));
        }
    }

    fn attach(
        &mut self,
        state: &State,
        task: &Task,
        service: Option<&Service>,
    ) -> Result<Vec<Attachment>, Shortage> {
        if let Some(reason) = self.lacking.get(&(Kind::Service, task.service)) {
            let (space, reason) = (Space::Provided(task.service), reason.clone());
            return Err(Shortage { space, reason });
        }
        let holder = (Kind::Task, task.id);
        let fixed = task.spec.fixed_addresses().unwrap_or_default();
        let mut attachments = Vec::new();
        for network in task.spec.networks.iter().map(|it| it.network) {
            let addresses = self.addresses_with(state, holder, network, &fixed)?;
            attachments.push(Attachment { network, addresses });
        }
        // Also where another service has the port: it may become free. Ports in host mode are translated to this
        // address, too; without it nodes would derive one that changes as other tasks come and go.
        let mut ports = service.iter().flat_map(|it| &it.spec.endpoint.ports);
        if ports.any(|port| port.mode == PublishMode::Ingress || self.ingress.is_some())
            || service.is_some_and(|service| service.spec.has_routes())
        {
            attachments.push(self.attach_ingress(state, holder)?);
        }
        Ok(attachments)
    }

    fn attach_ingress(&mut self, state: &State, holder: Holder) -> Result<Attachment, Shortage> {
        let network = self.ingress.ok_or_else(|| {
            let mut networks = state.all::<Network>();
            let ingress = networks.find(|it| it.spec.ingress);
            let reason = ingress.and_then(|it| self.lacking.get(&(Kind::Network, it.id)));
            let reason = reason.map_or("no ingress network is present", String::as_str);
            Shortage {
                space: Space::Ingress,
                reason: reason.to_owned(),
            }
        })?;
        let addresses = self.addresses(state, holder, network)?;
        Ok(Attachment { network, addresses })
    }
}

fn is_new(task: &Task) -> bool {
    task.status.state == TaskState::New && task.desired < TaskState::Shutdown
}

/// Sets the reason why a task has no addresses.
pub(super) fn set_error(draft: &mut Draft, id: Id, reason: String) {
    let task = draft.get::<Task>(id);
    if task.is_some_and(|task| task.status.error != reason) {
        draft.change(id, |task: &mut Task| task.status.error = reason);
    }
}
