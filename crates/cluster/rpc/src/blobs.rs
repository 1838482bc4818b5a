//! Images on their way from one node to another, by the leader: workers do not reach each other's control plane.
//!
//! ```text
//! node ── BlobQuery ──► leader ── FromManager::SendBlob, by sessions ──► other nodes
//!      ◄── BlobPart ──         ◄── BlobPart, on a connection of its own, from the first that has it ──
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::certificate::Identity;
use crate::connection::TIMEOUT;
use crate::error::Error;
use crate::frames::{FrameReader, FrameWriter};
use crate::server::Services;
use crate::service::Service;
use crate::session::{MessageReceiver, MessageSender, NODE_TIMEOUT, Session};
use crate::tls::Tls;

/// What a node looks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobQuery {
    /// The digest that the name of an image stands for.
    Name {
        /// The full name.
        name: String,
        /// Whether an image from a registry counts, whose name may stand for something newer there.
        is_from_registry: bool,
    },
    /// The content with this digest.
    Content(String),
    /// The lease to pull the image of this name from its registry. The leader answers [`BlobPart::End`] if the node has
    /// it, until it closes the connection, or [`BlobPart::Missing`] when the lease of another node has ended. Empty data
    /// is a keepalive.
    Lease(String),
    /// The digest of the image that was loaded under this full name on any node, also on a worker.
    Loaded(String),
}

/// The leader's request to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobRequest {
    /// Identifies the request on this leader; the node's connection names it.
    pub id: u64,
    /// What is looked for.
    pub query: BlobQuery,
}

/// An element of the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobPart {
    /// The next bytes.
    Data(Bytes),
    /// The content is complete.
    End,
    /// The node does not have it.
    Missing,
}

/// Purpose of a connection, its first message.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BlobPurpose {
    /// A node looks for something.
    Query(BlobQuery),
    /// A node answers the [`BlobRequest`] of this number.
    Deliver(u64),
}

/// Asks the leader for something that another node may have.
///
/// # Errors
/// When the leader is unreachable.
pub async fn query_blob(
    address: &str,
    tls: &Tls,
    query: BlobQuery,
) -> Result<MessageReceiver<BlobPart>, Error> {
    let session =
        Session::relayed((address, tls), Service::Blobs, &BlobPurpose::Query(query)).await?;
    Ok(session.receiver)
}

/// Opens a stream to the leader for the answer to a [`BlobRequest`].
///
/// # Errors
/// When the leader is unreachable.
pub async fn deliver_blob(
    address: &str,
    tls: &Tls,
    request: u64,
) -> Result<MessageSender<BlobPart>, Error> {
    let session = Session::relayed(
        (address, tls),
        Service::Blobs,
        &BlobPurpose::Deliver(request),
    )
    .await?;
    Ok(session.sender)
}

/// Serves a connection on a manager.
pub(crate) async fn serve(
    node: Identity,
    (mut reader, writer): (FrameReader, FrameWriter),
    services: &impl Services,
) -> Result<(), Error> {
    let purpose = timeout(TIMEOUT, reader.next()).await??;
    reader.set_limit(Service::Blobs.limit());
    let Session { sender, receiver } = Session::new((reader, writer), NODE_TIMEOUT);
    match purpose {
        BlobPurpose::Query(query) => services.send_blob(node, query, sender).await,
        BlobPurpose::Deliver(request) => services.receive_blob(node, request, receiver).await,
    }
    Ok(())
}
