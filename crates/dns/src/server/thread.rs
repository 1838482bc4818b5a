//! The thread that serves all tasks, and its commands.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use dataplane::ResolverSockets;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::{self, AbortHandle, LocalSet};
use tokio::time::sleep;
use topology::TaskId;
use tracing::warn;

use super::client::{Client, ServerContext, Views};
use super::datagrams::{self, Batch};
use super::streams;

/// How often one looks whether a namespace still is where it was. Its sockets keep it alive, and with it
/// interfaces that are no longer needed.
pub(super) const LOOK: Duration = Duration::from_secs(1);

/// A command for the server thread.
#[derive(Debug)]
pub(super) enum ServerCommand {
    /// Serve a task, by these sockets and no older ones.
    Serve(TaskId, ResolverSockets),
    /// Serve it no more.
    Leave(PathBuf),
}

/// Serves tasks until the command channel closes.
pub(super) fn run(
    commands: mpsc::UnboundedReceiver<ServerCommand>,
    views: Views,
    context: ServerContext,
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
    LocalSet::new().block_on(&runtime, tasks.follow(commands));
    Ok(())
}

/// The served tasks, and their shared state.
struct ServedTasks {
    views: Views,
    context: Rc<ServerContext>,
    batch: Rc<RefCell<Batch>>,
    served: BTreeMap<PathBuf, AbortHandle>,
}

impl ServedTasks {
    async fn follow(mut self, mut commands: mpsc::UnboundedReceiver<ServerCommand>) {
        while let Some(command) = commands.recv().await {
            match command {
                ServerCommand::Serve(task, sockets) => {
                    self.leave(&task.namespace);
                    let namespace = task.namespace.clone();
                    let serving = self.serve(task, sockets);
                    self.served.insert(namespace, serving);
                }
                ServerCommand::Leave(namespace) => self.leave(&namespace),
            }
        }
    }

    fn leave(&mut self, namespace: &Path) {
        let before = self.served.remove(namespace);
        before.inspect(AbortHandle::abort);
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
            if let Err(error) = serve(&namespace, sockets, &client, &batch).await {
                let namespace = namespace.display();
                warn!(%namespace, %error, "a task's names are not served");
            }
        };
        task::spawn_local(serving).abort_handle()
    }
}

/// Serves a task as long as its namespace is there.
async fn serve(
    namespace: &Path,
    sockets: ResolverSockets,
    client: &Rc<Client>,
    batch: &RefCell<Batch>,
) -> io::Result<()> {
    let udp = UdpSocket::from_std(sockets.udp)?;
    let tcp = TcpListener::from_std(sockets.tcp)?;
    tokio::select! {
        () = datagrams::serve(udp, client, batch) => {}
        () = streams::serve(tcp, client) => {}
        () = gone(namespace) => {}
    }
    Ok(())
}

/// Waits until another namespace, or none, is at this place.
async fn gone(namespace: &Path) {
    let there = identity(namespace);
    while identity(namespace) == there {
        // At whole seconds, so that the thread wakes once for all tasks.
        let past = UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos();
        sleep(LOOK.saturating_sub(Duration::from_nanos(past.into()))).await;
    }
}

/// Distinguishes a namespace from earlier ones at the same path.
pub(super) fn identity(namespace: &Path) -> Option<(u64, u64)> {
    let metadata = fs::metadata(namespace).ok()?;
    Some((metadata.dev(), metadata.ino()))
}
