//! The part of a container's spec that depends on this node: its defaults, other containers, and the kernel.

use std::io;

use api::ContainerSpec;
use images::ProcessDefaults;
use model::chain;
use tokio::task::spawn_blocking;

use super::{ContainerError, Containers};
use crate::description::merged;

impl Containers {
    /// Fixes the settings that later changes of the node must not affect.
    pub(super) fn complete(&self, spec: &mut ContainerSpec) -> Result<(), ContainerError> {
        for other in [&mut spec.pid_container, &mut spec.ipc_container]
            .into_iter()
            .flatten()
        {
            // Not `NotFound`, at which clients pull the image.
            let found = self.lookup(other);
            *other = found
                .map_err(|error| ContainerError::Spec(error.to_string()))?
                .id();
        }
        let directories = std::mem::take(&mut spec.make_directories);
        let Some(container) = &mut spec.task.container else {
            return Ok(());
        };
        for mount in &mut container.mounts {
            mount.create_source |= mount
                .source
                .as_ref()
                .is_some_and(|it| directories.contains(it));
        }
        let log = crate::spec::container(container.clone()).log;
        runtime::check_log_tag(&log).map_err(|error| ContainerError::Spec(error.to_string()))?;
        let log = log.or(&self.settings().log);
        container.log_driver = Some(log.driver).filter(|it| !it.is_empty());
        container.log_options = log.options;
        Ok(())
    }

    /// Refuses settings that this host cannot enforce, and returns warnings of those that it can do without.
    pub(super) async fn check_host(
        &self,
        spec: &ContainerSpec,
        image: &ProcessDefaults,
    ) -> Result<Vec<String>, ContainerError> {
        let merged = merged(&spec.task, image);
        let (process, resources) =
            merged.map_err(|error| ContainerError::Spec(error.to_string()))?;
        let entrypoint = process.container.iter().flat_map(|it| &it.entrypoint);
        if process.command.is_empty() && entrypoint.flatten().next().is_none() {
            return Err(ContainerError::Spec("no command specified".to_owned()));
        }
        let executor = self.0.executor.clone();
        let checked = spawn_blocking(move || executor.check(&process, &resources)).await;
        let checked = checked.map_err(|error| ContainerError::Write(io::Error::other(error)))?;
        checked.map_err(|error| ContainerError::Spec(chain(&error)))
    }
}
