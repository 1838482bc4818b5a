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
use tokio::time::{MissedTickBehavior, interval};
use topology::TaskId;
use tracing::warn;

use super::client::{Client, ServerContext, Views};
use super::datagrams::{self, Batch};
use super::streams;

/// How often one looks whether a namespace still is where it was. Its sockets keep it alive, and with it
/// interfaces that are no longer needed.
pub(super) const LOOK: Duration = Duration::from_secs(1);
/// Namespaces in each look. Only one that another program deletes has to wait for its turn.
const PER_LOOK: usize = 8;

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
    /// With the [`identity`] of each namespace.
    served: BTreeMap<PathBuf, (AbortHandle, Option<(u64, u64)>)>,
}

impl ServedTasks {
    async fn follow(mut self, mut commands: mpsc::UnboundedReceiver<ServerCommand>) {
        let (mut looks, mut unseen) = (interval(LOOK), Vec::new());
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let command = tokio::select! {
                command = commands.recv() => command,
                _ = looks.tick(), if !self.served.is_empty() => {
                    self.leave_gone(&mut unseen);
                    continue;
                }
            };
            let Some(command) = command else { return };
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

    /// Looks at the next namespaces of a round, and leaves those that are gone or replaced.
    fn leave_gone(&mut self, unseen: &mut Vec<PathBuf>) {
        if unseen.is_empty() {
            unseen.extend(self.served.keys().cloned());
        }
        for namespace in unseen.split_off(unseen.len().saturating_sub(PER_LOOK)) {
            if self
                .served
                .get(&namespace)
                .is_some_and(|(_, known)| *known != identity(&namespace))
            {
                self.leave(&namespace);
            }
        }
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
