//! The thread that serves all tasks, and its commands.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use dataplane::ResolverSockets;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::{self, AbortHandle, LocalSet};
use tokio::time::{Instant, sleep_until};
use topology::TaskId;
use tracing::warn;

use super::client::{Client, ServerContext, Views};
use super::datagrams::{self, Batch};
use super::streams;

/// Shortest time between two looks whether namespaces still are where they were. Its sockets keep a namespace alive, and
/// with it interfaces that are no longer needed.
pub(super) const LOOK: Duration = Duration::from_secs(1);
/// Longest time: the kernel announces the end of a mount, but not that of a path such as `/proc/PID/ns/net`.
pub(super) const IDLE_LOOK: Duration = Duration::from_secs(10);

/// A command for the server thread.
#[derive(Debug)]
pub(super) enum ServerCommand {
    /// Serve a task, by these sockets and no older ones.
    Serve(TaskId, ResolverSockets),
    /// Serve it no more.
    Leave(PathBuf),
}

/// Serves tasks until the command channel closes. Calls `has_gone` when another program has removed namespaces.
pub(super) fn run(
    commands: mpsc::UnboundedReceiver<ServerCommand>,
    views: Views,
    context: ServerContext,
    has_gone: impl Fn(),
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let tasks = ServedTasks {
        views,
        context: Rc::new(context),
        batch: Rc::new(RefCell::new(Batch::new())),
        served: BTreeMap::new(),
    };
    LocalSet::new().block_on(&runtime, tasks.follow(commands, has_gone));
    Ok(())
}

/// The served tasks, and their shared state.
struct ServedTasks {
    views: Views,
    context: Rc<ServerContext>,
    batch: Rc<RefCell<Batch>>,
    /// With the [`identity`] of each namespace.
    served: BTreeMap<PathBuf, (AbortHandle, Option<(u64, u64)>)>,
}

impl ServedTasks {
    async fn follow(
        mut self,
        mut commands: mpsc::UnboundedReceiver<ServerCommand>,
        has_gone: impl Fn(),
    ) {
        let mut mounts = super::mounts::changes();
        let (mut due, mut earliest) = (tick::next(IDLE_LOOK), Instant::now());
        loop {
            let command = tokio::select! {
                command = commands.recv() => command,
                Ok(()) = mounts.changed(), if due > earliest => {
                    due = earliest;
                    continue;
                }
                () = sleep_until(due), if !self.served.is_empty() => {
                    if self.leave_gone() {
                        has_gone();
                    }
                    (due, earliest) = (tick::next(IDLE_LOOK), Instant::now() + LOOK);
                    continue;
                }
            };
            let Some(command) = command else {
                return;
            };
            match command {
                ServerCommand::Serve(task, sockets) => {
                    self.leave(&task.namespace);
                    let namespace = task.namespace.clone();
                    let serving = (self.serve(task, sockets), identity(&namespace));
                    self.served.insert(namespace, serving);
                }
                ServerCommand::Leave(namespace) => self.leave(&namespace),
            }
        }
    }

    fn leave(&mut self, namespace: &Path) {
        let before = self.served.remove(namespace);
        before.inspect(|(serving, _)| serving.abort());
    }

    /// Leaves the namespaces that are gone or replaced; returns whether there were any.
    fn leave_gone(&mut self) -> bool {
        let gone = self
            .served
            .extract_if(.., |namespace, (_, known)| *known != identity(namespace));
        gone.map(|(_, (serving, _))| serving.abort()).count() > 0
    }

    fn serve(&self, task: TaskId, sockets: ResolverSockets) -> AbortHandle {
        let (views, context, batch) = (
            self.views.clone(),
            Rc::clone(&self.context),
            Rc::clone(&self.batch),
        );
        let serving = async move {
            let namespace = task.namespace.clone();
            let client = Rc::new(Client::new(task, views, context).await);
            if let Err(error) = serve(sockets, &client, &batch).await {
                let namespace = namespace.display();
                warn!(%namespace, %error, "a task's names are not served");
            }
        };
        task::spawn_local(serving).abort_handle()
    }
}

async fn serve(
    sockets: ResolverSockets,
    client: &Rc<Client>,
    batch: &RefCell<Batch>,
) -> io::Result<()> {
    let udp = UdpSocket::from_std(sockets.udp)?;
    let tcp = TcpListener::from_std(sockets.tcp)?;
    tokio::select! {
        () = datagrams::serve(udp, client, batch) => {}
        () = streams::serve(tcp, client) => {}
    }
    Ok(())
}

/// Distinguishes a namespace from earlier ones at the same path.
pub(super) fn identity(namespace: &Path) -> Option<(u64, u64)> {
    let metadata = fs::metadata(namespace).ok()?;
    Some((metadata.dev(), metadata.ino()))
}
