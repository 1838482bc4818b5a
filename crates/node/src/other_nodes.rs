//! Requests to other nodes, through the leader: images, leases for pulls, and their API.

use std::io;

use bytes::Bytes;
use images::{Digest, Name, Peers};
use model::Id;
use rpc::{BlobPart, BlobQuery, MessageReceiver, Tls};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::debug;

/// Capacity of the queue for the parts of a blob.
const QUEUE: usize = 16;

/// Keeps other nodes from pulling an image until it is dropped.
#[derive(Debug, Default)]
pub struct Lease(JoinSet<()>);

/// Other nodes of the cluster: the leader and this node's credentials, while there is a session.
#[derive(Clone, Debug, Default)]
pub struct OtherNodes(watch::Sender<Option<(String, Tls)>>);

impl OtherNodes {
    /// Asks this leader from now on.
    pub fn set_leader(&self, leader: (String, Tls)) {
        self.0.send_replace(Some(leader));
    }

    /// The digest that the name of an image stands for on another node. Images from a registry count only if that is wanted.
    pub async fn resolve(&self, name: &Name, is_from_registry: bool) -> Option<Digest> {
        let query = BlobQuery::Name {
            name: name.to_string(),
            is_from_registry,
        };
        let mut parts = self.query(query).await?;
        std::str::from_utf8(&parts.recv().await?).ok()?.parse().ok()
    }

    /// Connects with the API of a node, by its identifier. Only managers may.
    pub async fn connect(&self, node: &str) -> io::Result<UnixStream> {
        let node = node.parse().map_err(io::Error::other)?;
        let leader = self.0.borrow().clone();
        let (leader, tls) = leader.ok_or_else(|| io::Error::other("the leader is not known"))?;
        open(leader, tls, node).await
    }

    /// Takes the lease for an image; `None` after waiting for that of another node. Without an answer of the leader,
    /// every node pulls.
    pub async fn lease(&self, name: &Name) -> Option<Lease> {
        let mut lease = Lease::default();
        let Some(mut receiver) = self.ask(BlobQuery::Lease(name.to_string())).await else {
            return Some(lease);
        };
        loop {
            match receiver.next().await {
                Ok(BlobPart::Data(_)) => {}
                Ok(BlobPart::Missing) => return None,
                Ok(BlobPart::End) | Err(_) => break,
            }
        }
        lease
            .0
            .spawn(async move { while receiver.next().await.is_ok() {} });
        Some(lease)
    }

    async fn ask(&self, query: BlobQuery) -> Option<MessageReceiver<BlobPart>> {
        let (leader, tls) = self.0.borrow().clone()?;
        let asked = rpc::query_blob(&leader, &tls, query).await;
        asked
            .inspect_err(|error| debug!(leader, %error, "no images from other nodes"))
            .ok()
    }

    async fn query(&self, query: BlobQuery) -> Option<mpsc::Receiver<Bytes>> {
        let mut receiver = self.ask(query).await?;
        let first = match receiver.next().await {
            Ok(BlobPart::Data(part)) => part,
            Ok(BlobPart::End) => Bytes::new(),
            Ok(BlobPart::Missing) | Err(_) => return None,
        };
        let (parts, queue) = mpsc::channel(QUEUE);
        tokio::spawn(async move {
            let mut next = Ok(BlobPart::Data(first));
            while let Ok(BlobPart::Data(part)) = next {
                if parts.send(part).await.is_err() {
                    return;
                }
                next = receiver.next().await;
            }
        });
        Some(queue)
    }
}

impl Peers for OtherNodes {
    async fn open(&self, blob: &Digest) -> Option<mpsc::Receiver<Bytes>> {
        self.query(BlobQuery::Content(blob.to_string())).await
    }
}

/// Connects with the API of another node.
async fn open(leader: String, tls: Tls, node: Id) -> io::Result<UnixStream> {
    let tunnel = rpc::open_tunnel(&leader, &tls, node).await;
    let tunnel = tunnel.map_err(|error| io::Error::other(format!("reach the node: {error}")))?;
    let (near, far) = UnixStream::pair()?;
    tokio::spawn(async move {
        if let Err(error) = tunnel.join(far).await {
            debug!(%node, %error, "a connection with a node has broken off");
        }
    });
    Ok(near)
}
