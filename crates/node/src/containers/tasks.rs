//! Tasks of this node, where they are treated like its own containers.
//!
//! The container of an ended task is removed at once. Its description and log stay for as long as managers keep the task.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::{Assignment, Task, TaskState};
use model::Id;
use runtime::{LogReader, Running};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::description::{describe, ended, planned, with_status};
use super::{Container, ContainerError, Containers, OpenFiles};
use crate::worker;

/// Stores the description of a task's container: the next netd may have no manager.
pub fn store_description(assignment: &Assignment, id: Id, running: &Running) {
    if let Some(Err(error)) = planned(assignment, id).map(|it| running.set_description(&it)) {
        warn!(task = %id, %error, "the next netd needs a manager to list the container of a task");
    }
}

/// Keeps the description of a task's container beyond its end. `error` says why the task has failed.
pub fn keep_summary(assignment: &Assignment, id: Id, running: &Running, error: &str) {
    let description = planned(assignment, id).map(|it| with_status(it, running));
    let description = description.map(|it| ended(it, error.to_owned()));
    if let Some(Err(error)) = description.map(|it| running.set_summary(&it)) {
        warn!(task = %id, %error, "the container of an ended task is not listed");
    }
}

impl Containers {
    /// The containers of tasks that have not been removed.
    pub fn task_containers(&self) -> Vec<api::Container> {
        let assignment = self.0.assigned.get();
        let all = self.0.tasks.adopt().unwrap_or_default().into_iter();
        let all = all.filter_map(|(id, running)| describe(&assignment, id, &running));
        all.collect()
    }

    /// The same with those of ended tasks. This blocks.
    pub fn task_history(&self) -> Vec<api::Container> {
        // In this order no task is missed that ends meanwhile.
        let mut all = self.task_containers();
        let ended = self.0.tasks.summaries::<api::Container>(|_| true);
        let ids: BTreeSet<_> = ended.values().map(|it| &it.id).collect();
        all.retain(|it| !ids.contains(&it.id));
        all.extend(ended.into_values());
        all
    }

    /// The container of a task, by the names that [`Self::task`] takes; that of an ended one by its own name or ID only.
    pub fn task_container(&self, name: &str) -> Result<(Id, api::Container), ContainerError> {
        let present = match self.present_task(name) {
            Ok((id, running)) => describe(&self.0.assigned.get(), id, &running).map(|it| (id, it)),
            Err(ContainerError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        present.map_or_else(|| self.ended_task(name), Ok)
    }

    /// A task with a process, by its name `web.1.ID`, or the beginning of its ID or of its container's. `web.1` is the task
    /// that runs.
    pub fn task(&self, name: &str) -> Result<(Id, Running), ContainerError> {
        match self.present_task(name) {
            Err(ContainerError::NotFound(_)) => {
                let (_, container) = self.ended_task(name)?;
                Err(ContainerError::NotRunning(container.name))
            }
            found => found,
        }
    }

    /// `None` once the task has been removed.
    pub fn task_process(&self, id: Id) -> Option<Running> {
        self.0.tasks.find(id)
    }

    fn present_task(&self, name: &str) -> Result<(Id, Running), ContainerError> {
        let wanted = name.trim_start_matches('/');
        let assignment = self.0.assigned.get();
        let is_slot = |id: Id, running: &Running| {
            let name = match assignment.get::<Task>(id) {
                Some(task) if task.desired > TaskState::Running => None,
                Some(task) => Some(worker::full_name(&assignment, task)),
                None => describe(&assignment, id, running)
                    .filter(|it| it.state.is_active())
                    .map(|it| it.name),
            };
            name.is_some_and(|it| it.rsplit_once('.').is_some_and(|(slot, _)| slot == wanted))
        };
        let all = self.0.tasks.adopt()?.into_iter();
        only(
            name,
            all.filter(|(id, running)| is_named(*id, name) || is_slot(*id, running)),
        )
    }

    fn ended_task(&self, name: &str) -> Result<(Id, api::Container), ContainerError> {
        // `docker inspect` looks for a container first, and has to find the task by the task's ID.
        let is_it = |id: Id| is_named(id, name) && !id.to_string().starts_with(name);
        let all = self.0.tasks.summaries(is_it);
        only(name, all.into_iter())
    }

    /// Removes description and log of a task whose process has ended.
    pub async fn remove_ended_task(&self, id: Id) -> Result<(), ContainerError> {
        const LIMIT: Duration = Duration::from_secs(8);
        // The worker removes the rest first.
        let cleared = async {
            while self.task_process(id).is_some() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let cleared = timeout(LIMIT, cleared).await;
        cleared.map_err(|_| ContainerError::Removing(id.container_id()))?;
        Ok(self.0.tasks.remove_ended_log(id)?)
    }

    /// The files of a task's container, with what is mounted in it.
    pub fn task_files(&self, name: &str) -> Result<(Id, OpenFiles), ContainerError> {
        let (id, running) = self.task(name)?;
        let files = running.files()?;
        Ok((id, OpenFiles { files, _turn: None }))
    }

    /// One of this node's own containers. One of a task is refused with the reason.
    pub fn own(&self, name: &str) -> Result<Arc<Container>, ContainerError> {
        let found = self.find(name);
        if matches!(found, Err(ContainerError::NotFound(_))) && self.is_task(name) {
            return Err(ContainerError::OfService(name.to_owned()));
        }
        found
    }

    fn is_task(&self, name: &str) -> bool {
        matches!(self.task(name), Ok(_) | Err(ContainerError::NotRunning(_)))
    }

    /// The log of a task.
    pub fn task_log(&self, id: Id, tail: Option<u64>) -> Result<LogReader, ContainerError> {
        Ok(self.0.tasks.read_log(id, tail)?)
    }
}

/// Whether a name ends with the ID of a task, or is the beginning of that or of its container's.
fn is_named(id: Id, name: &str) -> bool {
    let name = name.trim_start_matches('/');
    let begins = |id: String| !name.is_empty() && id.starts_with(name);
    match name.rsplit_once('.') {
        Some((_, last)) => id.to_string() == last,
        None => begins(id.to_string()) || begins(id.container_id()),
    }
}

fn only<T>(name: &str, mut found: impl Iterator<Item = T>) -> Result<T, ContainerError> {
    match (found.next(), found.next()) {
        (Some(found), None) => Ok(found),
        (Some(_), Some(_)) => Err(ContainerError::Ambiguous(name.to_owned())),
        _ => Err(ContainerError::NotFound(name.to_owned())),
    }
}
