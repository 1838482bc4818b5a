//! Settings of containers that can change.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::{ContainerSpec, ContainerUpdate, RestartPolicy};
use model::Id;

use super::record;
use super::{Container, ContainerError, Containers, StartError, lock};
use crate::lifecycle::Stop;

impl Containers {
    /// Gives a container another name. On a network of the cluster its name decides its interfaces and its
    /// identity in policies, so it has to be stopped.
    pub async fn rename(
        &self,
        container: &Arc<Container>,
        name: &str,
    ) -> Result<(), ContainerError> {
        let (turn, name) = (container.turn.lock().await, name.trim_start_matches('/'));
        let is_running = container.phase.borrow().state.is_active();
        if is_running && container.record().identity(container.id).task.is_some() {
            return Err(ContainerError::RenameShared);
        }
        let before = {
            // No other container gets the name meanwhile.
            let all = lock(&self.0.all);
            check_name(&all, name)?;
            std::mem::replace(&mut lock(&container.record).name, name.to_owned())
        };
        if let Err(error) = self.copy_bypasses(&container.record(), &before) {
            lock(&container.record).name = before;
            return Err(ContainerError::Write(error));
        }
        self.apply_or_undo(container, self.is_connected(container), |it| {
            it.name.clone_from(&before)
        })
        .await?;
        self.emit("rename", container);
        drop(turn);
        let all = Vec::from_iter(lock(&self.0.all).values().cloned());
        let mut result = Ok(());
        for other in all
            .iter()
            .filter(|it| follow_rename(&mut it.record().spec, &before, name))
        {
            let _turn = other.turn.lock().await;
            let spec = other.record().spec;
            follow_rename(&mut lock(&other.record).spec, &before, name);
            let applied = self.apply_or_undo(other, self.is_connected(other), |it| it.spec = spec);
            result = result.and(applied.await);
        }
        result
    }

    /// Between two runs a container has no addresses, and its next start reads its record.
    fn is_connected(&self, container: &Container) -> bool {
        !self.addresses(container).is_empty()
    }

    /// Ends a container and starts it again, also one that is removed at its end.
    pub(super) async fn restart(
        &self,
        container: &Arc<Container>,
        stop: Stop,
    ) -> Result<(), ContainerError> {
        let (containers, container) = (self.clone(), container.clone());
        // It goes on when the client disconnects.
        let restarting = tokio::spawn(async move {
            container.is_kept.store(true, Ordering::Relaxed);
            // It is still wanted if netd ends meanwhile.
            if container.phase.borrow().state.is_active() {
                container.end(stop).await;
                containers.emit("stop", &container);
            }
            container.is_kept.store(false, Ordering::Relaxed);
            containers.run(&container).await
        });
        let restarted = restarting.await;
        restarted.unwrap_or_else(|error| Err(ContainerError::Write(io::Error::other(error))))
    }

    /// Gives a container another restart policy.
    pub async fn set_restart_policy(
        &self,
        container: &Arc<Container>,
        (policy, max_restarts): (RestartPolicy, u64),
    ) -> Result<(), ContainerError> {
        let before = {
            let spec = &mut lock(&container.record).spec;
            if spec.auto_remove && policy != RestartPolicy::No {
                let text = "Restart policy cannot be updated because AutoRemove is enabled for the container";
                return Err(ContainerError::Spec(text.to_owned()));
            }
            let before = (spec.restart, spec.max_restarts);
            (spec.restart, spec.max_restarts) = (policy, max_restarts);
            before
        };
        if let Err(error) = container.save().await {
            let spec = &mut lock(&container.record).spec;
            (spec.restart, spec.max_restarts) = before;
            return Err(ContainerError::Write(error));
        }
        self.emit("update", container);
        Ok(())
    }

    /// Gives a container other limits, at once if it runs. Returns warnings.
    pub async fn update(
        &self,
        container: &Arc<Container>,
        update: &ContainerUpdate,
    ) -> Result<Vec<String>, ContainerError> {
        // A start in between would run with the former limits.
        let _turn = container.turn.lock().await;
        let mut spec = container.record().spec;
        let before = ContainerUpdate::of(&spec);
        apply(update, &mut spec);
        record::check(&spec).map_err(ContainerError::Spec)?;
        // The source of a mount may have gone since the start.
        spec.task
            .container
            .iter_mut()
            .for_each(|it| it.mounts.clear());
        let warnings = self.check_host(&spec, &container.image).await?;
        let (process, resources) = crate::spec::local_task(&spec.task).map_err(StartError::from)?;
        if let Some((running, settings)) = container.process().ok().zip(process.container) {
            running.limit(&resources, &settings.cgroup)?;
        }
        apply(update, &mut lock(&container.record).spec);
        if let Err(error) = container.save().await {
            apply(&before, &mut lock(&container.record).spec);
            return Err(ContainerError::Write(error));
        }
        self.emit("update", container);
        Ok(warnings)
    }
}

/// Renames another container in links and shared namespaces; returns whether there are any.
fn follow_rename(spec: &mut ContainerSpec, old: &str, new: &str) -> bool {
    let links = spec
        .interfaces
        .values_mut()
        .flat_map(|it| it.links.values_mut());
    let names = links
        .chain(&mut spec.pid_container)
        .chain(&mut spec.ipc_container)
        .map(|it| ("", it));
    let networks = spec
        .task
        .networks
        .iter_mut()
        .map(|it| ("container:", &mut it.network));
    let mut is_changed = false;
    for (prefix, reference) in names.chain(networks) {
        if reference.strip_prefix(prefix) == Some(old) {
            (*reference, is_changed) = (format!("{prefix}{new}"), true);
        }
    }
    is_changed
}

fn apply(update: &ContainerUpdate, spec: &mut ContainerSpec) {
    spec.task.resources = update.resources.clone();
    spec.docker.clone_from(&update.docker);
    if let Some(container) = &mut spec.task.container {
        container.cgroup = update.cgroup.clone();
    }
}

/// Makes sure that a container can have a name.
pub(super) fn check_name(
    all: &BTreeMap<Id, Arc<Container>>,
    name: &str,
) -> Result<(), ContainerError> {
    if !model::spec::is_volume_name(name) || name.len() > 63 {
        return Err(ContainerError::Name(name.to_owned()));
    }
    let mut others = all.values();
    match others.find(|it| lock(&it.record).name == name) {
        Some(other) => Err(ContainerError::NameTaken {
            name: name.to_owned(),
            id: other.id.container_id(),
        }),
        None => Ok(()),
    }
}
