//! Reports and orders about images that no registry has. The content travels as [blobs](crate::query_blob).

use serde::{Deserialize, Serialize};

/// An image on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageCopy {
    /// The full name: a tag, or a name with the digest.
    pub name: String,
    pub digest: String,
}

/// State of an [`ImageCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// The image was built, loaded, imported or tagged on the node under this name.
    Loaded,
    /// The node has the image, and protects it from removal.
    Kept,
    /// The node is to keep the image, and does not have all of it yet.
    Copying,
    /// The node has failed to copy the image, and does not want to try again yet.
    Failed,
}
