//! Unnamed volumes while some nodes run a release before 0.10.0. Nothing passes them to the next task until then.

use std::path::Path;
use std::sync::Arc;

use api::NodeApi as _;
use control::command::{CommandError, VolumeRefusal};
use control::{
    Node, Service, State, Task, TaskState, VOLUME_CHECKS_SINCE, Volume, is_outdated, meets,
    passes_on,
};
use model::spec::{Availability, Source, holds_data};
use tokio::time::timeout;

use super::{ANSWER_TIMEOUT, client};
use crate::ThisNode;

/// The single tasks that have an unnamed volume, with its path.
#[derive(Debug, Default)]
pub(in crate::managed) struct Unprotected(Vec<(Arc<Task>, String)>);

impl Unprotected {
    /// Looks at the images of the tasks that a command may replace.
    pub(in crate::managed) async fn find(
        agent: &ThisNode,
        state: &State,
        is_meant: impl Fn(&Service, &Task) -> bool,
    ) -> Self {
        let mut all = Vec::new();
        if !(rpc::TUNNELS_SINCE..VOLUME_CHECKS_SINCE).contains(&state.format()) {
            return Self(all);
        }
        let runs = |it: &Task| {
            it.is_wanted() && it.status.state == TaskState::Running && !state.is_stranded(it)
        };
        let services = state.all::<Service>().filter(|it| passes_on(&it.spec));
        let tasks = services.filter_map(|service| {
            state
                .tasks_of(service.id)
                .find(|it| runs(it) && is_meant(service, it))
        });
        for task in Vec::from_iter(tasks) {
            all.extend(unnamed_path(agent, task).await.map(|it| (task.clone(), it)));
        }
        Self(all)
    }

    /// Looks at the tasks that have a volume.
    pub(super) async fn of_volume(agent: &ThisNode, state: &State, name: &str) -> Self {
        let volume = state.named::<Volume>(name);
        Self::find(agent, state, |_, task| {
            volume.is_some_and(|it| it.users.contains_key(&task.id))
        })
        .await
    }

    /// Warnings for the removal of their services.
    pub(in crate::managed) fn losses(&self, state: &State) -> Vec<String> {
        let warning = |(task, path): &(Arc<Task>, String)| {
            let service = &state.get::<Service>(task.service)?.spec.name;
            Some(format!(
                "the files of {service} at {path} are deleted if its node runs a release before 0.10.0"
            ))
        };
        self.0.iter().filter_map(warning).collect()
    }

    /// Refuses a command that ends those tasks.
    pub(in crate::managed) fn check_stop(&self, state: &State) -> Result<(), CommandError> {
        let refusal = self.0.iter().find_map(|(task, path)| {
            let service = state.get::<Service>(task.service)?.spec.name.to_string();
            Some(VolumeRefusal::Upgrade {
                service,
                path: path.clone(),
            })
        });
        refusal.map_or(Ok(()), |it| Err(it.into()))
    }

    /// Refuses a change of a service, node or volume that replaces one of those tasks.
    pub(in crate::managed) fn check(&self, after: &State) -> Result<(), CommandError> {
        for (task, path) in &self.0 {
            let (Some(service), Some(node)) = (
                after.get::<Service>(task.service),
                task.node.and_then(|it| after.get::<Node>(it)),
            ) else {
                continue;
            };
            let is_replaced = service.spec.mode.tasks_at_a_time(0) == 0
                || is_outdated(after, service, task)
                || node.spec.availability == Availability::Drain
                || !meets(node, &service.spec.task.placement.constraints);
            let moves = after
                .all::<Volume>()
                .any(|it| it.moving.is_some() && it.users.contains_key(&task.id));
            if (is_replaced || moves) && passes_on(&service.spec) {
                let (service, path) = (service.spec.name.to_string(), path.clone());
                return Err(VolumeRefusal::Upgrade { service, path }.into());
            }
        }
        Ok(())
    }
}

async fn unnamed_path(agent: &ThisNode, task: &Task) -> Option<String> {
    let (container, node) = (
        task.spec.process.container.as_ref()?,
        client(agent, task.node?),
    );
    let declared = match timeout(ANSWER_TIMEOUT, node.image(&container.image)).await {
        Ok(Ok(image)) => image.volumes,
        Ok(Err(error)) if error.status() == Some(404) => Vec::new(),
        Ok(Err(_)) | Err(_) => {
            return Some(
                "the volumes that its image may have (its node does not answer)".to_owned(),
            );
        }
    };
    let mounts = || container.mounts.iter();
    let declared = declared
        .into_iter()
        .filter(|path| mounts().all(|it| Path::new(&it.target) != Path::new(path)));
    let stated = mounts().filter(|it| matches!(it.source, Source::Volume { name: None, .. }));
    declared
        .chain(stated.map(|it| it.target.clone()))
        .find(|it| holds_data(it))
}
