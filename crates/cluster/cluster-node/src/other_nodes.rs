//! Requests to other nodes, through the leader: images, leases for pulls, and their API.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use images::{Digest, Name};
use rpc::{BlobPart, BlobQuery, MessageReceiver, Tls, Tunnel};
use tokio::io::{DuplexStream, duplex};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, mpsc, watch};
use tracing::debug;
use workloads::images::{ImagePeers, Lease, PeerReply};

/// Capacity of the queues for the parts of a blob, and for clients.
const QUEUE: usize = 16;
/// Bytes that may wait in each direction of a client's connection.
const BUFFER: usize = 64 << 10;

/// Other nodes of the cluster: the leader and this node's credentials, while there is a session.
#[derive(Clone, Debug, Default)]
pub struct OtherNodes {
    leader: watch::Sender<Option<(String, Tls)>>,
    clients: Arc<Clients>,
}

/// A connection of another node to the API of this manager.
#[derive(Debug)]
pub struct NodeClient {
    pub stream: DuplexStream,
    /// Whether the node runs a task with the label `netd.api`. The connection ends with the last such task.
    pub has_api_task: bool,
}

/// Queue from the manager's server to that of the API.
#[derive(Debug)]
struct Clients(mpsc::Sender<NodeClient>, Mutex<mpsc::Receiver<NodeClient>>);

impl Default for Clients {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE);
        Self(sender, Mutex::new(receiver))
    }
}

impl OtherNodes {
    /// Asks this leader from now on.
    pub fn set_leader(&self, leader: (String, Tls)) {
        self.leader.send_replace(Some(leader));
    }

    /// Connects with the API of a node, by its identifier. Only managers may.
    pub async fn connect(&self, node: &str) -> io::Result<UnixStream> {
        let node = node.parse().map_err(io::Error::other)?;
        let (leader, tls) = self.leader()?;
        let tunnel = rpc::open_tunnel(&leader, &tls, node).await;
        stream(tunnel.map_err(|error| io::Error::other(format!("reach the node: {error}")))?)
    }

    /// Connects with the part of the leader's API that this node may use.
    pub async fn connect_manager(&self) -> io::Result<UnixStream> {
        let (leader, tls) = self.leader()?;
        let tunnel = rpc::open_api(&leader, &tls).await;
        stream(tunnel.map_err(|error| io::Error::other(format!("reach {leader}: {error}")))?)
    }

    /// Passes the other end of [`Self::connect_manager`] to [`Self::next_client`], and returns when it has ended.
    pub async fn serve_client(&self, tunnel: Tunnel, has_api_task: bool) {
        let (stream, far) = duplex(BUFFER);
        let client = NodeClient {
            stream,
            has_api_task,
        };
        // The receiver lives as long as the sender.
        let _ = self.clients.0.send(client).await;
        if let Err(error) = tunnel.join(far).await {
            debug!(%error, "a connection of a node with the API has broken off");
        }
    }

    /// The next connection of another node.
    pub async fn next_client(&self) -> NodeClient {
        let next = self.clients.1.lock().await.recv().await;
        next.expect("the sender lives as long as the receiver")
    }

    fn leader(&self) -> io::Result<(String, Tls)> {
        let leader = self.leader.borrow().clone();
        leader.ok_or_else(|| io::Error::other("the leader is not known"))
    }

    async fn ask(&self, query: BlobQuery) -> Option<MessageReceiver<BlobPart>> {
        let (leader, tls) = self.leader.borrow().clone()?;
        let asked = rpc::query_blob(&leader, &tls, query).await;
        asked
            .inspect_err(|error| debug!(leader, %error, "no images from other nodes"))
            .ok()
    }

    async fn digest(&self, query: BlobQuery) -> Option<Digest> {
        let mut parts = self.query(query).await?;
        std::str::from_utf8(&parts.recv().await?).ok()?.parse().ok()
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

impl ImagePeers for OtherNodes {
    fn resolve<'a>(&'a self, name: &'a Name, is_from_registry: bool) -> PeerReply<'a, Digest> {
        Box::pin(self.digest(BlobQuery::Name {
            name: name.to_string(),
            is_from_registry,
        }))
    }

    fn loaded<'a>(&'a self, name: &'a Name) -> PeerReply<'a, Digest> {
        Box::pin(self.digest(BlobQuery::Loaded(name.to_string())))
    }

    /// Without an answer of the leader, every node pulls.
    fn lease<'a>(&'a self, name: &'a Name) -> PeerReply<'a, Lease> {
        Box::pin(async move {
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
        })
    }

    fn blob(&self, digest: &Digest) -> PeerReply<'_, mpsc::Receiver<Bytes>> {
        Box::pin(self.query(BlobQuery::Content(digest.to_string())))
    }
}

/// A tunnel as a stream.
fn stream(tunnel: Tunnel) -> io::Result<UnixStream> {
    let (near, far) = UnixStream::pair()?;
    tokio::spawn(async move {
        if let Err(error) = tunnel.join(far).await {
            debug!(%error, "a connection with a node has broken off");
        }
    });
    Ok(near)
}
