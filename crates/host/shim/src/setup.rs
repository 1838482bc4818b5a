//! Passes a task's settings to `netd-shim run` by an anonymous file. That process runs in the task's mount namespace, where the
//! task's directory is hidden and control groups are read-only.

use std::fs::{self, File};
use std::io::{Seek, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};
use shim::Task;

/// Files that a child process inherits. They are closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Setup {
    contents: File,
    _groups: Vec<OwnedFd>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Contents {
    task: Task,
    /// The `cgroup.procs` files of the control groups.
    groups: Vec<PathBuf>,
}

impl Setup {
    /// Opens the files in the caller's mount namespace.
    pub(crate) fn new(task: &Task, groups: &[PathBuf]) -> Result<Self> {
        let open = |group: &PathBuf| {
            let file = File::options().write(true).open(group.join("cgroup.procs"));
            inherited(file?.into())
        };
        let groups = groups.iter().map(open).collect::<Result<Vec<_>>>();
        let groups = groups.context("open control groups")?;
        let contents = Contents {
            task: task.clone(),
            groups: groups.iter().map(path).collect(),
        };
        let file = memfd_create("task", MemfdFlags::empty()).context("create a memfd")?;
        let mut file = File::from(inherited(file)?);
        file.write_all(&serde_json::to_vec(&contents)?)?;
        file.rewind()?;
        Ok(Self {
            contents: file,
            _groups: groups,
        })
    }

    /// Path of the settings for a child process.
    pub(crate) fn path(&self) -> PathBuf {
        path(&self.contents)
    }

    /// Joins the control groups, closes the inherited files, and returns the settings.
    pub(crate) fn enter(settings: &Path) -> Result<Task> {
        let Contents { task, groups } = shim::read(settings).context("read the task")?;
        for group in &groups {
            fs::write(group, "0").context("enter control groups")?;
        }
        for file in groups.iter().map(PathBuf::as_path).chain([settings]) {
            close(file)?;
        }
        Ok(task)
    }
}

/// Clears `FD_CLOEXEC`.
fn inherited(file: OwnedFd) -> Result<OwnedFd> {
    fcntl_setfd(&file, FdFlags::empty())?;
    Ok(file)
}

fn path(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Closes an inherited file, by its path in `/proc`.
fn close(file: &Path) -> Result<()> {
    let number = file.file_name().and_then(|name| name.to_str());
    let number: i32 = number.unwrap_or_default().parse()?;
    nix::unistd::close(number).context("close a file")
}
