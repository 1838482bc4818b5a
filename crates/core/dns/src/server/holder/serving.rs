//! The holder answers while no netd does, by the names that the last one has left.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Saved;
use tokio::sync::mpsc;
use topology::TaskId;

use super::held::Held;
use super::saved::{self, Names};
use crate::server::client::{ServerContext, Views};
use crate::server::counts::Counters;
use crate::server::thread::{self, ServerCommand};

/// A thread that serves the tasks whose sockets are held. It ends with this.
#[derive(Debug)]
pub(super) struct Serving {
    commands: mpsc::UnboundedSender<ServerCommand>,
    /// The namespaces that are still served.
    served: BTreeSet<PathBuf>,
}

impl Serving {
    /// Serves everything that is held; `None` where netd has left no names, and queries wait.
    pub(super) fn start(place: &Path, held: &Held) -> Option<Self> {
        let Names {
            node,
            upstream,
            views,
        } = Names::read(&saved::path(place))?;
        let views = Views::Saved(Arc::new(Saved::read(&views).ok()?));
        let (commands, received) = mpsc::unbounded_channel();
        let mut served = BTreeSet::new();
        for (namespace, sockets) in held.iter() {
            served.insert(namespace.to_owned());
            let task = TaskId {
                node: node.clone(),
                namespace: namespace.to_owned(),
            };
            commands
                .send(ServerCommand::Serve(task, sockets.try_clone().ok()?))
                .ok()?;
        }
        let observer = super::answers::record(place, served.clone()).ok();
        let serve = move || {
            let mut context = ServerContext::new(&upstream, Arc::new(Counters::default()));
            context.observer = observer;
            // Without a thread queries wait, as they do without names.
            let _ = thread::run(received, views, context, || {});
        };
        let thread = std::thread::Builder::new().name("dns".to_owned());
        thread.spawn(serve).ok()?;
        Some(Self { commands, served })
    }

    /// Serves a task no more; returns whether none is left.
    pub(super) fn leave(&mut self, namespace: &Path) -> bool {
        // A thread that has ended serves nothing.
        let _ = self
            .commands
            .send(ServerCommand::Leave(namespace.to_owned()));
        self.served.remove(namespace);
        self.served.is_empty()
    }
}
