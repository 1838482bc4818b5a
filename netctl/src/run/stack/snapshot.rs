//! One look at a stack.

use std::collections::BTreeMap;
use std::time::SystemTime;

use api::cluster::{Service, Task};
use api::{Client, ClientError, NodeApi as _, STACK_LABEL};

use crate::judge::{Judge, Status, is_job, is_stuck};

/// The services of a stack, with their tasks except those of canaries.
pub(super) struct Snapshot {
    pub(super) services: BTreeMap<String, (Service, Vec<Task>)>,
    time: SystemTime,
}

impl Snapshot {
    pub(super) async fn read(client: &Client, stack: &str) -> Result<Self, ClientError> {
        // Tasks come first: after a rollback by managers the old ones are up to date, and only the service tells why.
        let tasks = client.list_tasks(None, None, Some(label(stack))).await?;
        let services = services(client, stack).await?.into_iter();
        let mut services: BTreeMap<_, _> = services
            .map(|it| (it.name.clone(), (it, Vec::new())))
            .collect();
        for task in tasks.into_iter().filter(|task| !task.is_canary()) {
            if let Some((_, tasks)) = services.get_mut(&task.service) {
                tasks.push(task);
            }
        }
        Ok(Self {
            services,
            time: SystemTime::now(),
        })
    }

    pub(super) fn service(&self, name: &str) -> Option<&Service> {
        self.services.get(name).map(|(service, _)| service)
    }

    /// Whether managers have given up a service.
    pub(super) fn is_stuck(&self, name: &str) -> bool {
        let found = self.services.get(name);
        found.is_some_and(|(service, tasks)| is_stuck(service, tasks))
    }

    /// Whether a service that is no job has ended by itself.
    pub(super) fn has_exited(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(|(service, tasks)| {
            let last = tasks.iter().max_by_key(|it| it.created);
            !is_job(service)
                && service.running == 0
                && service.desired > 0
                && last.is_some_and(|it| it.state == "complete")
        })
    }

    /// Whether a service has all its tasks, and no update of it is under way or has failed.
    pub(super) fn works(&self, name: &str) -> bool {
        self.service(name).is_some_and(|it| {
            let is_updated = it
                .update
                .as_ref()
                .is_none_or(|it| it.state.ends_with("completed"));
            it.schedule.is_some()
                || is_updated && !it.failed && it.running >= it.desired && !self.is_stuck(name)
        })
    }

    /// The judge of a service, for a command that starts from this state.
    pub(super) fn judge(&self, name: &str) -> Judge {
        let before = self.services.get(name);
        Judge::of_stack(
            before.map(|(service, tasks)| (service, &tasks[..])),
            self.time,
        )
    }

    /// The status of a service; `None` if it does not exist.
    pub(super) fn status(&self, name: &str, judge: &mut Judge) -> Option<Status> {
        let (service, tasks) = self.services.get(name)?;
        Some(judge.observe(service, tasks, self.time))
    }
}

/// The services of a stack. The filter also passes those with the label only on their containers.
pub(super) async fn services(client: &Client, stack: &str) -> Result<Vec<Service>, ClientError> {
    let mut services = client.list_services(Some(label(stack)), &[]).await?;
    services.retain(|service| {
        service
            .spec
            .labels
            .get(STACK_LABEL)
            .is_some_and(|own| own == stack)
    });
    Ok(services)
}

fn label(stack: &str) -> String {
    format!("{STACK_LABEL}={stack}")
}
