//! Gives tasks the generic resources that they have reserved.
//!
//! The scheduler counts them; the node picks their names. A file beside the tasks' directories says which task holds
//! which name, so the next netd knows it too. It is written before the task starts. An entry counts while the task has its
//! network namespace, which outlasts its processes and does not survive a reboot.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

use anyhow::{Context as _, Result, ensure};
use api::cluster::is_cdi_name;
use control::{Assignment, GenericResources, Node};
use model::Id;
use runtime::{Executor, TaskFiles};

use crate::host::lock;

const LEDGER: &str = "generic-resources.json";

/// Held from reading the ledger until it is written: tasks start concurrently.
static EXCLUSIVE: Mutex<()> = Mutex::new(());

/// Names by kind.
type Names = BTreeMap<String, Vec<String>>;

/// Adds `DOCKER_RESOURCE_KIND` to the variables of a task, and names of CDI devices to its container. `is_alive` says
/// whether another task still has its namespace.
pub(crate) fn grant(
    files: &mut TaskFiles,
    (executor, assignment): (&Executor, &Assignment),
    is_alive: impl Fn(Id) -> bool,
) -> Result<()> {
    let wanted = &files.resources.reserve_generic;
    if wanted.is_empty() {
        return Ok(());
    }
    let node = assignment.all::<Node>().next();
    let all = node.map(|it| it.description.generic_resources());
    let path = executor
        .running(files.id)
        .directory()
        .with_file_name(LEDGER);
    let names = allocate(
        &path,
        &all.unwrap_or_default(),
        (files.id, wanted),
        is_alive,
    )?;
    for (kind, count) in wanted {
        let value = names.get(kind).map(|it| it.join(","));
        let value = value.unwrap_or_else(|| count.to_string());
        let variable = format!("DOCKER_RESOURCE_{}={value}", kind.to_uppercase());
        files.process.environment.push(variable);
    }
    if let Some(container) = &mut files.process.container {
        let devices = names.into_values().flatten().filter(|it| is_cdi_name(it));
        container.host_access.cdi_devices.extend(devices);
    }
    Ok(())
}

/// Picks free names of the kinds that have names, and records them in the ledger at `path`.
fn allocate(
    path: &Path,
    all: &GenericResources,
    (task, wanted): (Id, &BTreeMap<String, u64>),
    is_alive: impl Fn(Id) -> bool,
) -> Result<Names> {
    let _exclusive = lock(&EXCLUSIVE);
    // Only a power failure damages it, and no task survives that.
    let stored = fs::read(path).unwrap_or_default();
    let mut ledger: BTreeMap<String, Names> = serde_json::from_slice(&stored).unwrap_or_default();
    ledger.retain(|holder, _| holder.parse().is_ok_and(|it| it != task && is_alive(it)));
    let mut picked = Names::new();
    for (kind, count) in wanted.iter().filter(|it| !all.names(it.0).is_empty()) {
        let held = || ledger.values().filter_map(|it| it.get(kind)).flatten();
        let is_free = |name: &&String| !held().any(|it| it == *name);
        let count = usize::try_from(*count).unwrap_or(usize::MAX);
        let free = all.names(kind).iter().filter(is_free);
        let names: Vec<_> = free.take(count).cloned().collect();
        ensure!(
            names.len() == count,
            "the task needs {count} of the resource {kind}, but other tasks have left {}",
            names.len()
        );
        picked.insert(kind.clone(), names);
    }
    if !picked.is_empty() {
        ledger.insert(task.to_string(), picked.clone());
        write(path, &ledger).context("record the task's generic resources")?;
    }
    Ok(picked)
}

fn write(path: &Path, ledger: &BTreeMap<String, Names>) -> Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let new = path.with_extension("new");
    fs::write(&new, serde_json::to_vec(ledger)?)?;
    Ok(fs::rename(new, path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_one_task_until_that_has_gone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tasks").join(LEDGER);
        let all: GenericResources = "gpu=a,gpu=b,gpu=c,ssd=2".parse().unwrap();
        let take = |task, gpus, gone| {
            let wanted = [("gpu".to_owned(), gpus), ("ssd".to_owned(), 1)].into();
            let is_alive = |it| it != Id::new(gone);
            let names = allocate(&path, &all, (Id::new(task), &wanted), is_alive).ok()?;
            Some(names.into_values().flatten().collect::<String>())
        };
        assert_eq!(take(1, 1, 0).as_deref(), Some("a"));
        assert_eq!(take(2, 1, 0).as_deref(), Some("b"));
        assert_eq!(take(3, 2, 0), None);
        assert_eq!(take(3, 2, 1).as_deref(), Some("ac"));
    }
}
