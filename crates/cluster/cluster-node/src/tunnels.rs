//! Connects managers with the API of any node, by the leader.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::Id;
use rpc::{Tls, Tunnel};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tracing::debug;

/// Requests to a node that may wait.
const QUEUE: usize = 16;
/// Time for a node to accept a tunnel.
const ACCEPTING: Duration = Duration::from_secs(5);

/// Connects managers with nodes, on the leader. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(super) struct TunnelBroker(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Nodes with a session on this manager.
    sessions: BTreeMap<Id, mpsc::Sender<u64>>,
    /// Tunnels that their nodes have not accepted yet.
    pending: BTreeMap<u64, (Id, oneshot::Sender<Tunnel>)>,
    last_request: u64,
}

impl TunnelBroker {
    /// Registers a node's session; returns the requests to send on it.
    pub(super) fn register(&self, node: Id) -> mpsc::Receiver<u64> {
        let (requests, queue) = mpsc::channel(QUEUE);
        self.state().sessions.insert(node, requests);
        queue
    }

    /// Removes a node's session, unless a new one has taken its place.
    pub(super) fn unregister(&self, node: Id) {
        let sessions = &mut self.state().sessions;
        sessions
            .extract_if(node..=node, |_, requests| requests.is_closed())
            .for_each(drop);
    }

    /// Connects a manager with a node until one of them ends it.
    pub(super) async fn open(&self, to: Id, tunnel: Tunnel) {
        let Some((request, accepted)) = self.request(to) else {
            debug!(node = %to, "a node without a session cannot be reached");
            return;
        };
        let accepted = timeout(ACCEPTING, accepted).await;
        self.state().pending.remove(&request);
        let Ok(Ok(other)) = accepted else {
            debug!(node = %to, "a node has not accepted a connection");
            return;
        };
        if let Err(error) = tunnel.relay(other).await {
            debug!(node = %to, %error, "a connection with a node has broken off");
        }
    }

    fn request(&self, to: Id) -> Option<(u64, oneshot::Receiver<Tunnel>)> {
        let mut state = self.state();
        state.last_request += 1;
        let request = state.last_request;
        state.sessions.get(&to)?.try_send(request).ok()?;
        let (tunnel, accepted) = oneshot::channel();
        state.pending.insert(request, (to, tunnel));
        Some((request, accepted))
    }

    /// Takes a node's end of a tunnel. [`Self::open`] has it from then on.
    pub(super) fn accept(&self, node: Id, request: u64, tunnel: Tunnel) {
        let mut state = self.state();
        let is_asked = |(asked, _): &(Id, _)| *asked == node;
        if state.pending.get(&request).is_some_and(is_asked)
            && let Some((_, pending)) = state.pending.remove(&request)
        {
            // Without a receiver it is closed.
            let _ = pending.send(tunnel);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Connects a manager with this node's API.
pub(super) async fn accept(leader: String, tls: Tls, request: u64, socket: PathBuf) {
    let joined = async {
        let stream = UnixStream::connect(socket).await?;
        let tunnel = rpc::accept_tunnel(&leader, &tls, request).await?;
        tunnel.join(stream).await
    };
    let joined: Result<(), rpc::Error> = joined.await;
    if let Err(error) = joined {
        debug!(leader, %error, "a connection with this node's API has broken off");
    }
}
