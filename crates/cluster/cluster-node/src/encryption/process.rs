//! The process that encrypts. One of another release is replaced without a gap.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::thread::{Builder, sleep};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tracing::{info, warn};
use tunnel::{Client, Settings, Status, program};

/// How long a new process may take to answer.
const START: Duration = Duration::from_secs(3);
/// How long it may take until it has replaced another one, or given up.
const REPLACED: Duration = Duration::from_secs(15);
/// Interval between two looks at it.
const PAUSE: Duration = Duration::from_millis(20);
/// Shortest time between attempts to replace a process.
const AGAIN: Duration = Duration::from_secs(60);

pub(super) struct TunnelProcess {
    instance: String,
    client: Client,
    /// Those that this netd has started, and that have not ended.
    children: Vec<Child>,
    /// Time of the last attempt to replace the process.
    replaced: Option<Instant>,
}

impl TunnelProcess {
    pub(super) fn new(instance: &str) -> Self {
        Self {
            instance: instance.to_owned(),
            client: Client::new(instance),
            children: Vec::new(),
            replaced: None,
        }
    }

    /// The status of the process, which is started if it does not run; without one if it was.
    pub(super) async fn status(&mut self) -> io::Result<Option<Status>> {
        // One that has ended waits to be asked for its status.
        self.children
            .retain_mut(|it| matches!(it.try_wait(), Ok(None)));
        let client = self.client.clone();
        if let Ok(status) = blocking(move || client.status()).await {
            return Ok(Some(status));
        }
        info!("starting the tunnel process");
        let client = self.client.clone();
        self.spawn(client.listen()?)?;
        blocking(move || wait(&client, START, |_| true)).await?;
        Ok(None)
    }

    pub(super) async fn configure(&self, settings: Settings) -> io::Result<Status> {
        let client = self.client.clone();
        blocking(move || client.configure(settings)).await
    }

    /// Replaces the process if it executes another file than netd: that of an earlier release.
    pub(super) async fn renew(&mut self, status: Status, mut settings: Settings) -> Status {
        let is_due = self.replaced.is_none_or(|last| last.elapsed() > AGAIN);
        if status.program == program() || !is_due {
            return status;
        }
        self.replaced = Some(Instant::now());
        settings.replaces = Some(status.replaced());
        match self.replace(settings).await {
            Ok(next) => {
                info!("upgraded the tunnel process");
                next
            }
            Err(error) => {
                warn!(%error, "cannot upgrade the tunnel process");
                status
            }
        }
    }

    /// The new process takes the place of the former one as soon as it has its sessions, also if netd ends meanwhile.
    async fn replace(&mut self, settings: Settings) -> io::Result<Status> {
        let (client, successor) = (self.client.clone(), self.client.successor());
        if !successor.is_running() {
            self.spawn(successor.listen()?)?;
            let successor = successor.clone();
            blocking(move || {
                wait(&successor, START, |_| true).and_then(|_| successor.configure(settings))
            })
            .await?;
        }
        let outcome = move || {
            wait(&client, REPLACED, |it| {
                it.program == program() || !successor.is_running()
            })?;
            client.status()
        };
        // netd waits for the runtime's threads at its exit, and a restart of this length would cost the node its tasks.
        let (sender, status) = oneshot::channel();
        Builder::new().spawn(move || drop(sender.send(outcome())))?;
        let status = status.await.map_err(io::Error::other)??;
        if status.program == program() {
            Ok(status)
        } else {
            Err(io::Error::other("the new one reaches too few nodes"))
        }
    }

    fn spawn(&mut self, listener: OwnedFd) -> io::Result<()> {
        let process = Command::new("/proc/self/exe")
            .arg0("netd")
            .args(["tunnel", &self.instance])
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::from(listener))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        self.children.push(process);
        Ok(())
    }

    pub(super) async fn end(&mut self) {
        // An error means that no such process runs.
        for client in [self.client.successor(), self.client.clone()] {
            let _ = blocking(move || client.end()).await;
        }
        for mut process in self.children.drain(..) {
            let _ = spawn_blocking(move || process.wait()).await;
        }
    }

    /// Closes with the process. The thread that waits for it is one that netd does not wait for when it ends.
    pub(super) fn watch(&self) -> oneshot::Receiver<()> {
        let (running, mut ended) = oneshot::channel::<()>();
        let client = self.client.clone();
        let waiting = Builder::new().spawn(move || {
            client.wait_for_end();
            drop(running);
        });
        if let Err(error) = waiting {
            warn!(%error, "cannot watch the tunnel process; its exit will be noticed late");
            // Takes note that nobody waits.
            let _ = ended.try_recv();
        }
        ended
    }
}

/// Looks at a process until it is as wanted, or time is up; returns its last status.
fn wait(
    client: &Client,
    limit: Duration,
    is_ready: impl Fn(&Status) -> bool,
) -> io::Result<Status> {
    let begin = Instant::now();
    loop {
        let is_late = begin.elapsed() > limit;
        match client.status() {
            Ok(status) if is_late || is_ready(&status) => return Ok(status),
            Err(error) if is_late => return Err(error),
            Ok(_) | Err(_) => sleep(PAUSE),
        }
    }
}

/// Waits for an answer on a thread of its own.
pub(super) async fn blocking<T: Send + 'static>(
    ask: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(ask).await.map_err(io::Error::other)?
}
