//! The first process of a task's namespaces. It furnishes them, starts the command, passes signals on, and reaps.
//! When it ends, the kernel kills whatever is left of the task.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::set_name;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{Pid, sethostname};
use rustix::process::{WaitOptions, WaitStatus, wait};
use shim::{Exit, Mount, SECRETS, Status, Task};

use crate::setup::Setup;
use crate::{again, listeners};

const SYSFS: &str = "/sys";

/// What the supervisor is told when the command runs.
pub(crate) const BEGUN: u8 = b'\n';

const NO_TYPE: Option<&str> = None;

/// Runs the task in namespaces of its own, and reports its end to the supervisor, which is at stdin.
pub(crate) fn execute(directory: &Path) -> Result<()> {
    set_name(c"netd-shim")?;
    // Before any other file stays open: the listeners need the first descriptors.
    let task = shim::read::<Task>(&directory.join(shim::TASK)).context("read the task");
    let prepared = task.and_then(|task| Ok((listeners::open(directory, &task)?, task)));
    let mut channel = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let exit =
        prepared.and_then(|(listeners, task)| live(directory, &task, listeners, &mut channel));
    match exit.unwrap_or_else(|error| Some(Exit::Failed(format!("{error:#}")))) {
        Some(exit) => report(&mut channel, &exit),
        None => Ok(()),
    }
}

/// Tells the supervisor how the task has ended.
pub(crate) fn report(channel: &mut impl Write, exit: &Exit) -> Result<()> {
    let mut line = serde_json::to_vec(exit)?;
    line.push(b'\n');
    channel.write_all(&line).context("report the end")
}

/// `None` when the supervisor has died before the task.
fn live(
    directory: &Path,
    task: &Task,
    listeners: Vec<OwnedFd>,
    channel: &mut UnixStream,
) -> Result<Option<Exit>> {
    let status: Status = shim::read(&directory.join(shim::STATUS)).context("read the status")?;
    let setup = Setup::new(task, &status.groups)?;
    furnish(task)?;
    let mut children = SigSet::empty();
    children.add(Signal::SIGCHLD);
    children.thread_block()?;
    let ended = SignalFd::with_flags(&children, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    let (mut begun, other) = UnixStream::pair()?;
    let command = again("run", &setup.path())
        .stdin(Stdio::from(OwnedFd::from(other)))
        .spawn()
        .context("start a process")?;
    // A listener has to close when the command closes it.
    drop(listeners);
    let command = Pid::from_raw(i32::try_from(command.id())?);
    // It ends when the command has taken the process's place, or with the reason why it cannot.
    let mut said = Vec::new();
    begun.read_to_end(&mut said).context("start the command")?;
    if said.is_empty() {
        said.push(BEGUN);
    }
    channel.write_all(&said).context("report the start")?;
    loop {
        let mut files = [
            PollFd::new(ended.as_fd(), PollFlags::POLLIN),
            PollFd::new(channel.as_fd(), PollFlags::POLLIN),
        ];
        match poll(&mut files, PollTimeout::NONE) {
            Err(Errno::EINTR) => continue,
            result => result.context("wait for the command")?,
        };
        let is_asked = files[1].any().unwrap_or(true);
        while ended.read_signal()?.is_some() {}
        if let Some(exit) = reap(command)? {
            return Ok(Some(exit));
        }
        if is_asked && !pass(channel, command) {
            return Ok(None);
        }
    }
}

/// Makes the namespaces and what is in them.
fn furnish(task: &Task) -> Result<()> {
    if task.listeners.is_empty() {
        listeners::enter_network(task)?;
    }
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWIPC)
        .context("make namespaces")?;
    // What the host mounts later is seen here, not the other way round.
    let inherit = MsFlags::MS_REC | MsFlags::MS_SLAVE;
    mount(NO_TYPE, "/", NO_TYPE, inherit, NO_TYPE).context("unshare the host's mounts")?;
    let bare = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), bare, NO_TYPE).context("mount /proc")?;
    if let Some(hostname) = &task.hostname {
        sethostname(hostname).context("set the hostname")?;
    }
    if task
        .files
        .iter()
        .any(|file| file.target.starts_with(SECRETS))
    {
        fs::create_dir_all(SECRETS).with_context(|| format!("make {SECRETS}"))?;
        mount(
            Some("tmpfs"),
            SECRETS,
            Some("tmpfs"),
            bare,
            Some("mode=755"),
        )
        .with_context(|| format!("mount {SECRETS}"))?;
    }
    task.files.iter().try_for_each(|file| {
        show(file).with_context(|| format!("mount {}", file.target.display()))
    })?;
    for directory in &task.hidden {
        hide(directory).with_context(|| format!("hide {}", directory.display()))?;
    }
    if task.capabilities.is_some() {
        protect(SYSFS).with_context(|| format!("protect {SYSFS}"))?;
    }
    Ok(())
}

/// Mounts an empty read-only file system over a directory.
fn hide(directory: &Path) -> Result<()> {
    if !directory.is_dir() {
        return Ok(());
    }
    let fixed = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let (kind, options) = (Some("tmpfs"), Some("size=4k,mode=755"));
    Ok(mount(kind, directory, kind, fixed, options)?)
}

/// Remounts everything at and below a path read-only.
fn protect(place: &str) -> Result<()> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let mounts = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    for mount_point in mounts.filter(|it| Path::new(it).starts_with(place)) {
        // Fails for mounts that are covered by others, which no process can reach.
        let _ = remount_read_only(Path::new(mount_point));
    }
    Ok(())
}

fn remount_read_only(place: &Path) -> nix::Result<()> {
    let flags = statvfs(place)?.flags();
    let kept = [
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
    ];
    let kept = kept.into_iter().filter(|(flag, _)| flags.contains(*flag));
    let fixed = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    let flags = kept.fold(fixed, |all, (_, flag)| all | flag);
    mount(NO_TYPE, place, NO_TYPE, flags, NO_TYPE)
}

fn show(Mount { source, target }: &Mount) -> Result<()> {
    if !target.exists() {
        if let Some(parent) = target.parent() {
            fs::create_dir_all(parent)?;
        }
        File::create(target)?;
    }
    mount(Some(source), target, NO_TYPE, MsFlags::MS_BIND, NO_TYPE)?;
    let fixed = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    mount(NO_TYPE, target, NO_TYPE, fixed, NO_TYPE)?;
    Ok(())
}

/// Takes leave of all processes that have ended; the command's end is the task's.
fn reap(command: Pid) -> Result<Option<Exit>> {
    let mut end = None;
    while let Some((pid, status)) = wait(WaitOptions::NOHANG).or_else(none_left)? {
        if pid.as_raw_nonzero().get() == command.as_raw() {
            end = exit(status);
        }
    }
    Ok(end)
}

fn none_left(
    error: rustix::io::Errno,
) -> rustix::io::Result<Option<(rustix::process::Pid, WaitStatus)>> {
    match error {
        rustix::io::Errno::CHILD => Ok(None),
        error => Err(error),
    }
}

pub(crate) fn exit(status: WaitStatus) -> Option<Exit> {
    let code = status.exit_status().map(Exit::Code);
    code.or_else(|| status.terminating_signal().map(Exit::Signal))
}

/// Passes signals on from the supervisor to the command. False when there is no supervisor.
fn pass(channel: &mut UnixStream, command: Pid) -> bool {
    let mut buffer = [0; 16];
    let count = channel.read(&mut buffer).unwrap_or(0);
    for number in &buffer[..count] {
        crate::signal::send(command, *number);
    }
    count > 0
}
