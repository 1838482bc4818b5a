//! Other nodes as a source of images.

use std::fmt::Debug;
use std::pin::Pin;

use bytes::Bytes;
use images::{Digest, Name, Peers};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::Images;

/// The answer of other nodes, if they have one.
pub type PeerReply<'a, T> = Pin<Box<dyn Future<Output = Option<T>> + Send + 'a>>;

/// Keeps other nodes from pulling an image until it is dropped.
#[derive(Debug, Default)]
pub struct Lease(pub JoinSet<()>);

/// Requests for images. The default answers are those of a node that is alone.
pub trait ImagePeers: Debug + Send + Sync {
    /// The digest that the name of an image stands for on another node. Images from a registry count only if that is wanted.
    fn resolve<'a>(&'a self, _name: &'a Name, _is_from_registry: bool) -> PeerReply<'a, Digest> {
        Box::pin(async { None })
    }

    /// The digest of the image that was loaded under this name on another node, also on a worker.
    fn loaded<'a>(&'a self, _name: &'a Name) -> PeerReply<'a, Digest> {
        Box::pin(async { None })
    }

    /// Takes the lease for an image; `None` after waiting for that of another node.
    fn lease<'a>(&'a self, _name: &'a Name) -> PeerReply<'a, Lease> {
        Box::pin(async { Some(Lease::default()) })
    }

    /// As [`Peers::open`].
    fn blob(&self, _digest: &Digest) -> PeerReply<'_, mpsc::Receiver<Bytes>> {
        Box::pin(async { None })
    }
}

#[derive(Debug)]
pub(super) struct Alone;

impl ImagePeers for Alone {}

impl Peers for Images {
    async fn open(&self, blob: &Digest) -> Option<mpsc::Receiver<Bytes>> {
        self.others.blob(blob).await
    }
}
