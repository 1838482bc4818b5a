//! Removal of the tasks and containers of a netd that does not run.

use std::fs;

use anyhow::Result;
use dataplane::Cleanup;
use runtime::{Executor, Volumes};

use crate::host::{TASKS, shim};
use crate::{containers, worker};

/// Stops and removes the tasks of one instance, or of all, whose netd is not running. Returns a
/// list of them.
///
/// # Errors
/// When something is left.
pub async fn clean(wanted: &Cleanup) -> Result<Vec<String>> {
    let mut places = Vec::new();
    match &wanted.instance {
        Some(instance) => places.push((instance.clone(), wanted.state.clone())),
        None => {
            let entries = fs::read_dir(&wanted.state).into_iter().flatten().flatten();
            let place =
                |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.path()));
            places.extend(entries.filter_map(place));
        }
    }
    let mut told = Vec::new();
    for (instance, state) in places {
        let tasks = worker::found(&instance, &Executor::new(shim(), state.join(TASKS)))?;
        told.extend(
            tasks
                .iter()
                .map(|task| format!("task {task} of {instance}")),
        );
        if !wanted.dry_run {
            worker::end_all(&instance, &state).await?;
        }
        told.extend(containers::clean(&instance, &state, wanted.dry_run).await?);
        for volume in Volumes::new(&state).mounted()? {
            told.push(format!("the mount of volume {} of {instance}", volume.name));
            if !wanted.dry_run {
                mounts::detach(&volume.directory)?;
            }
        }
    }
    Ok(told)
}
