//! Announces mounts and unmounts: the path of a namespace usually is a mount.

use std::fs::File;
use std::io;
use std::sync::LazyLock;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use tokio::sync::watch;
use tracing::warn;

/// A receiver that changes with the mounts of this process.
pub(super) fn changes() -> watch::Receiver<()> {
    static CHANGES: LazyLock<watch::Receiver<()>> = LazyLock::new(|| {
        let (sender, receiver) = watch::channel(());
        if let Err(error) = follow(sender) {
            warn!(%error, "removed namespaces are noticed late");
        }
        receiver
    });
    CHANGES.clone()
}

fn follow(changes: watch::Sender<()>) -> io::Result<()> {
    // proc_pid_mounts(5): each change is a priority event of this file.
    let mounts = File::open("/proc/self/mounts")?;
    let run = move || {
        while retry_on_intr(|| poll(&mut [PollFd::new(&mounts, PollFlags::PRI)], None)).is_ok() {
            changes.send_replace(());
        }
    };
    std::thread::Builder::new()
        .name("mounts".to_owned())
        .spawn(run)
        .map(drop)
}
