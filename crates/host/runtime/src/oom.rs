//! Notices kills for want of memory that a task survives.

use std::convert::Infallible;
use std::sync::LazyLock;
use std::time::Duration;
use std::{fs, thread};

use tokio::sync::watch;
use tokio::time::sleep;

use crate::running::Running;

const INTERVAL: Duration = Duration::from_secs(2);

/// The host's count. One reader of it costs the same for any number of tasks, with either version of control groups.
static HOST_KILLS: LazyLock<watch::Receiver<Option<u64>>> = LazyLock::new(|| {
    let (sender, receiver) = watch::channel(host_kills());
    thread::spawn(move || {
        loop {
            thread::sleep(tick::delay(INTERVAL));
            let now = host_kills();
            sender.send_if_modified(|it| std::mem::replace(it, now) != now);
        }
    });
    receiver
});

fn host_kills() -> Option<u64> {
    fs::read_to_string("/proc/vmstat")
        .ok()?
        .lines()
        .find_map(|it| it.strip_prefix("oom_kill ")?.parse().ok())
}

impl Running {
    /// Calls `notify` after the kernel has killed some of its processes, unless that ends the task.
    pub async fn watch_oom_kills(&self, notify: impl Fn()) -> Infallible {
        let count = || {
            self.status()
                .map_or(0, |it| shim::cgroup::oom_kills(&it.groups))
        };
        let (mut host, mut known) = (HOST_KILLS.clone(), count());
        while host.changed().await.is_ok() {
            let now = count();
            if now > std::mem::replace(&mut known, now) {
                sleep(INTERVAL).await;
                if self.status().is_ok_and(|it| it.end.is_none()) {
                    notify();
                }
            }
        }
        std::future::pending().await
    }
}
