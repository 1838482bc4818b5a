//! Images from other nodes: what a node does not have, the leader asks the others for.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use images::Name;
use model::Id;
use model::spec::Role;
use rpc::{BlobPart, BlobQuery, BlobRequest, Error, MessageReceiver, MessageSender, Tls};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::debug;

use workloads::images::Images;

mod leases;

/// Capacity of queues: requests to a node, parts of a blob.
const QUEUE: usize = 16;
/// Size of a part.
const PART: usize = 256 << 10;
/// Timeout for the first answer of another node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects queries with nodes, on the leader. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(super) struct BlobBroker(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Nodes with a session on this manager, with their roles.
    sessions: BTreeMap<Id, (Role, mpsc::Sender<BlobRequest>)>,
    /// Queries that no node has answered yet.
    pending: BTreeMap<u64, Pending>,
    last_request: u64,
    leases: leases::Leases,
}

#[derive(Debug)]
struct Pending {
    parts: mpsc::Sender<BlobPart>,
    /// Nodes that have not answered.
    waiting: BTreeSet<Id>,
}

/// The nodes that get a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    Managers,
    All,
}

impl BlobBroker {
    /// Registers a node's session; returns the requests to send on it.
    pub(super) fn register(&self, (node, role): (Id, Role)) -> mpsc::Receiver<BlobRequest> {
        let (requests, queue) = mpsc::channel(QUEUE);
        self.state().sessions.insert(node, (role, requests));
        queue
    }

    /// Removes a node's session, unless a new one has taken its place.
    pub(super) fn unregister(&self, node: Id) {
        let sessions = &mut self.state().sessions;
        sessions
            .extract_if(node..=node, |_, (_, requests)| requests.is_closed())
            .for_each(drop);
    }

    /// Answers the query of a node, from this node's images or those of others.
    pub(super) async fn answer(
        &self,
        images: &Images,
        client: Id,
        query: BlobQuery,
        mut sender: MessageSender<BlobPart>,
    ) {
        let (query, asked) = match query {
            BlobQuery::Lease(image) => {
                let leases = self.state().leases.clone();
                return leases.answer(image, sender).await;
            }
            BlobQuery::Loaded(name) => {
                let query = BlobQuery::Name {
                    name,
                    is_from_registry: false,
                };
                (query, Asked::All)
            }
            // A worker must not choose what a service runs while its registry knows the name.
            BlobQuery::Name {
                is_from_registry: false,
                ..
            } => (query, Asked::Managers),
            BlobQuery::Name { .. } | BlobQuery::Content(_) => (query, Asked::All),
        };
        let mut parts = match find(images, query.clone()).await {
            Some(parts) => parts,
            None => self.ask_others(client, &query, asked),
        };
        let mut next = timeout(ANSWER_TIMEOUT, parts.recv())
            .await
            .unwrap_or_default();
        let sent = async {
            while let Some(part) = next {
                let is_last = part == BlobPart::End;
                sender.send(&part).await?;
                if is_last {
                    return Ok(());
                }
                next = parts.recv().await;
            }
            sender.send(&BlobPart::Missing).await
        };
        let sent: Result<(), Error> = sent.await;
        if let Err(error) = sent {
            debug!(%client, %error, "a query for an image was closed");
        }
    }

    /// Has other nodes look for something.
    fn ask_others(&self, client: Id, query: &BlobQuery, asked: Asked) -> mpsc::Receiver<BlobPart> {
        let (parts, queue) = mpsc::channel(QUEUE);
        let mut state = self.state();
        state.last_request += 1;
        let id = state.last_request;
        let request = BlobRequest {
            id,
            query: query.clone(),
        };
        let asked = state.sessions.iter().filter(|(node, (role, session))| {
            **node != client
                && (*role == Role::Manager || asked == Asked::All)
                && session.try_send(request.clone()).is_ok()
        });
        let waiting: BTreeSet<_> = asked.map(|(node, _)| *node).collect();
        state.pending.retain(|_, it| !it.parts.is_closed());
        if !waiting.is_empty() {
            state.pending.insert(id, Pending { parts, waiting });
        }
        queue
    }

    /// Forwards the answer of the first node that has what was looked for.
    pub(super) async fn receive(
        &self,
        node: Id,
        request: u64,
        mut receiver: MessageReceiver<BlobPart>,
    ) {
        let Ok(first) = receiver.next().await else {
            return;
        };
        let parts = {
            let mut state = self.state();
            let pending = state.pending.get_mut(&request);
            let Some(pending) = pending.filter(|it| it.waiting.contains(&node)) else {
                return;
            };
            pending.waiting.remove(&node);
            let parts = pending.parts.clone();
            if first != BlobPart::Missing || pending.waiting.is_empty() {
                state.pending.remove(&request);
            }
            if first == BlobPart::Missing {
                return;
            }
            parts
        };
        let mut next = Ok(first);
        while let Ok(part) = next {
            let is_last = part == BlobPart::End;
            if parts.send(part).await.is_err() || is_last {
                return;
            }
            next = receiver.next().await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Looks for something among this node's images; `None` if it is not there.
async fn find(images: &Images, query: BlobQuery) -> Option<mpsc::Receiver<BlobPart>> {
    let store = images.store().ok()?;
    let (parts, queue) = mpsc::channel(QUEUE);
    let found = spawn_blocking(move || match query {
        BlobQuery::Name {
            name,
            is_from_registry,
        } => {
            let name = name.parse::<Name>().ok()?;
            if !is_from_registry && store.loaded(&name).is_none() {
                return None;
            }
            let digest = store.resolve(&name).ok()??;
            store.image(&digest).ok()??;
            let digest = BlobPart::Data(digest.to_string().into());
            let sent = [digest, BlobPart::End].into_iter();
            sent.for_each(|part| {
                // There is room: the queue is empty.
                let _ = parts.try_send(part);
            });
            Some(())
        }
        // The leader does not pass these on.
        BlobQuery::Lease(_) | BlobQuery::Loaded(_) => None,
        BlobQuery::Content(digest) => {
            let path = store.blob(&digest.parse().ok()?);
            let file = File::open(path).ok()?;
            spawn_blocking(move || read(file, &parts));
            Some(())
        }
    });
    found.await.ok()??;
    Some(queue)
}

/// Reads a blob until its end, or until the receiver is closed.
fn read(mut file: File, parts: &mpsc::Sender<BlobPart>) {
    loop {
        let mut part = Vec::with_capacity(PART);
        match Read::by_ref(&mut file)
            .take(PART as u64)
            .read_to_end(&mut part)
        {
            Ok(0) => {
                let _ = parts.blocking_send(BlobPart::End);
                return;
            }
            Ok(_) if parts.blocking_send(BlobPart::Data(part.into())).is_ok() => {}
            // The other side sees that the end is missing.
            Ok(_) | Err(_) => return,
        }
    }
}

/// Answers a request of the leader.
pub(super) async fn send(leader: String, tls: Tls, request: BlobRequest, images: Images) {
    let sent = async {
        let found = find(&images, request.query).await;
        let mut sender = rpc::deliver_blob(&leader, &tls, request.id).await?;
        let Some(mut parts) = found else {
            return sender.send(&BlobPart::Missing).await;
        };
        while let Some(part) = parts.recv().await {
            sender.send(&part).await?;
        }
        Ok(())
    };
    let sent: Result<(), Error> = sent.await;
    if let Err(error) = sent {
        debug!(leader, %error, "an image was not sent to another node");
    }
}
