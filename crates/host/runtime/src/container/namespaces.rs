//! The namespaces of a container: its own, the host's, or another container's.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::thread;

use model::spec::HostAccess;
use nix::sched::{CloneFlags, setns, unshare};
use rustix::fs::CWD;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use serde_json::{Value, json};

use super::runtimes::Hierarchy;
use crate::executor::TaskFiles;

pub(super) const SHM: &str = "/dev/shm";

/// The namespaces that are not the host's.
pub(super) fn of(task: &TaskFiles, access: &HostAccess, groups: Hierarchy) -> Vec<Value> {
    let has_host_cgroups = access.has_host_cgroups.unwrap_or(groups == Hierarchy::V1);
    let kinds = [
        ("mount", false, None),
        ("uts", access.has_host_uts, None),
        ("cgroup", has_host_cgroups, None),
        (
            "pid",
            access.has_host_processes,
            task.keeping.pid_namespace_of,
        ),
        ("ipc", access.has_host_ipc, task.keeping.ipc_namespace_of),
    ];
    let entry = |(kind, is_hosts, owner): (&str, bool, Option<i32>)| match owner {
        Some(pid) => Some(json!({"type": kind, "path": format!("/proc/{pid}/ns/{kind}")})),
        None => (!is_hosts).then(|| json!({"type": kind})),
    };
    let network = task.network.iter();
    let network = network.map(|path| json!({"type": "network", "path": path}));
    kinds.into_iter().filter_map(entry).chain(network).collect()
}

/// Mounts `/dev/shm` of a process in a task's directory, and returns the path. A bind mount cannot cross mount namespaces.
pub(super) fn borrow_shm(pid: i32, directory: &Path) -> io::Result<PathBuf> {
    let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
    let clone = || -> io::Result<OwnedFd> {
        // Only this thread changes its namespace.
        unshare(CloneFlags::CLONE_FS)?;
        setns(&namespace, CloneFlags::CLONE_NEWNS)?;
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        Ok(open_tree(CWD, SHM, flags)?)
    };
    let cloned = thread::scope(|scope| scope.spawn(clone).join());
    let cloned = cloned.map_err(|_| io::Error::other("the thread that mounts has panicked"))??;
    let place = directory.join("shm");
    fs::create_dir(&place)?;
    move_mount(
        cloned,
        "",
        CWD,
        &place,
        MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
    )?;
    Ok(place)
}
