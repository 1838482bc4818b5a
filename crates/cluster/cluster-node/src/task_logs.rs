//! Log broker of the leader: requests logs of tasks from the nodes, and forwards them to the managers that query them.

mod merge;
mod reader;
mod sender;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::Id;
use raft::Manager;
use rpc::{LogEvent, LogQuery, LogRequest, MessageReceiver, MessageSender};
use tokio::sync::{Semaphore, mpsc};

use merge::Source;
use reader::Reader;
pub(super) use sender::send;

/// Capacity of queues: requests to a node, events of a stream.
const QUEUE: usize = 16;
/// Longest time between two messages of a stream: the receiver's timeout is 15 s, and only sending detects a closed
/// connection.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Maximum number of concurrent queries. Each uses a connection from every node with tasks of the query.
const MAX_QUERIES: usize = 256;

/// Connects queries with nodes. Clones share the state.
#[derive(Clone, Debug)]
pub(super) struct LogBroker {
    state: Arc<Mutex<State>>,
    queries: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct State {
    /// Nodes with a session on this manager.
    sessions: BTreeMap<Id, mpsc::Sender<LogRequest>>,
    /// Requests whose node has not connected yet.
    pending: BTreeMap<u64, Pending>,
    last_request: u64,
}

#[derive(Debug)]
struct Pending {
    node: Id,
    tasks: BTreeSet<Id>,
    query: mpsc::Sender<LogEvent>,
}

impl Default for LogBroker {
    fn default() -> Self {
        Self {
            state: Arc::default(),
            queries: Arc::new(Semaphore::new(MAX_QUERIES)),
        }
    }
}

impl LogBroker {
    /// Registers a node's session; returns the requests to send on it.
    pub(super) fn register(&self, node: Id) -> mpsc::Receiver<LogRequest> {
        let (requests, queue) = mpsc::channel(QUEUE);
        self.state().sessions.insert(node, requests);
        queue
    }

    /// Removes a closed session, and fails the requests that the node may not have received.
    pub(super) fn unregister(&self, node: Id) {
        let mut state = self.state();
        state
            .sessions
            .extract_if(node..=node, |_, requests| requests.is_closed())
            .for_each(drop);
        state.pending.retain(|_, it| it.node != node);
    }

    /// Forwards a node's events until the stream ends or the query is closed.
    pub(super) async fn receive(
        &self,
        node: Id,
        request: u64,
        mut receiver: MessageReceiver<LogEvent>,
    ) {
        let Pending { tasks, query, .. } = match self.state().pending.entry(request) {
            Entry::Occupied(it) if it.get().node == node => it.remove(),
            Entry::Occupied(_) | Entry::Vacant(_) => return,
        };
        loop {
            let event = tokio::select! {
                event = receiver.next() => event,
                () = query.closed() => return,
            };
            let mut event = event.unwrap_or_else(|error| LogEvent::Missing {
                node,
                reason: error.to_string(),
            });
            // A node reports on itself and its own tasks only.
            match &mut event {
                LogEvent::Lines(lines) => lines.retain(|it| tasks.contains(&it.task)),
                LogEvent::Missing { node: named, .. } => *named = node,
                LogEvent::CaughtUp | LogEvent::End => {}
            }
            let is_last = matches!(event, LogEvent::Missing { .. } | LogEvent::End);
            if query.send(event).await.is_err() || is_last {
                return;
            }
        }
    }

    /// Answers the query of a manager on the node `client`.
    pub(super) async fn answer(
        &self,
        manager: &Manager,
        client: Id,
        query: LogQuery,
        sender: MessageSender<LogEvent>,
    ) {
        let permit = self.queries.try_acquire();
        let reader = Reader::new(self, (manager, client), query, sender);
        let answered = match permit {
            Ok(_) => reader.run().await,
            Err(_) => reader.refuse("too many queries at a time").await,
        };
        if let Err(error) = answered {
            tracing::debug!(%client, %error, "a query for logs was closed");
        }
    }

    /// Whether the node has a session.
    fn is_reachable(&self, node: Id) -> bool {
        let state = self.state();
        let session = state.sessions.get(&node);
        session.is_some_and(|requests| !requests.is_closed())
    }

    /// Sends a request to a node, and numbers it. An unreachable node yields [`LogEvent::Missing`].
    fn request(&self, node: Id, mut request: LogRequest) -> Source {
        let (events, stream) = mpsc::channel(QUEUE);
        let mut state = self.state();
        state.last_request += 1;
        request.id = state.last_request;
        let (id, tasks) = (request.id, request.tasks.clone());
        let reason = match state.sessions.get(&node) {
            Some(requests) if requests.try_send(request).is_ok() => {
                state.pending.insert(
                    id,
                    Pending {
                        node,
                        tasks,
                        query: events,
                    },
                );
                return Source::new(node, stream);
            }
            Some(_) | None => "it has no session with the leader",
        };
        let reason = reason.to_owned();
        // There is room: the queue is empty.
        let _ = events.try_send(LogEvent::Missing { node, reason });
        Source::new(node, stream)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
