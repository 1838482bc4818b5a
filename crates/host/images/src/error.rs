//! Why something cannot be done with an image.

use std::io;
use std::path::{Path, PathBuf};

use http::StatusCode;

use crate::digest::Digest;
use crate::distribution::{MAX_WAIT, RegistryError, is_denied};
use crate::layer::LayerError;
use crate::name::{BadName, Name};

/// Why something cannot be done with an image. Nothing has changed then, except that complete blobs are kept for the next
/// attempt.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file of the store cannot be read or written.
    #[error("{}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The node has no image of this name.
    #[error("No such image: {0}")]
    NotFound(String),
    /// An abbreviated image ID has several completions.
    #[error("image ID {0} is ambiguous: several images begin with it")]
    Ambiguous(String),
    /// Not the name of an image.
    #[error(transparent)]
    Name(#[from] BadName),
    /// Content is not what its digest says.
    #[error("the content has digest {actual} instead of {expected}")]
    WrongDigest {
        /// As announced.
        expected: Digest,
        /// As computed.
        actual: Digest,
    },
    /// Content is larger than announced, or than the limit.
    #[error("{what} has more than {limit} bytes")]
    TooLarge {
        /// The content.
        what: String,
        /// Its maximum size.
        limit: u64,
    },
    /// A manifest, index or configuration cannot be read.
    #[error("{what} does not conform to the OCI image specification")]
    Document {
        /// The document.
        what: String,
        /// Where it differs.
        source: serde_json::Error,
    },
    /// An image has no variant for this node.
    #[error("no matching manifest for {wanted} in the manifest list entries: there is {available}")]
    Platform {
        /// The platform of this node.
        wanted: String,
        /// Those of the image.
        available: String,
    },
    /// A layer cannot be extracted.
    #[error("extract layer {layer}")]
    Layer {
        /// The digest of its uncompressed content.
        layer: Digest,
        /// Why.
        source: LayerError,
    },
    /// The layers of an image do not match its configuration, or there are too many.
    #[error("{0}")]
    Layers(&'static str),
    /// Unused files are removed later.
    #[error("images are being pulled or loaded on this node: try again later")]
    Busy,
    /// The images in use are not known.
    #[error("the tasks of this node cannot be listed")]
    Tasks,
    /// Not an archive of images.
    #[error("{0}")]
    Archive(&'static str),
    /// Not an instruction for new images.
    #[error(
        "{0:?} is none of CMD, ENTRYPOINT, ENV, EXPOSE, LABEL, STOPSIGNAL, USER, VOLUME and WORKDIR with a value, as in a Dockerfile"
    )]
    Instruction(String),
    /// The archive cannot be read to its end.
    #[error("read the archive")]
    ReadArchive(#[source] io::Error),
    /// The registry does not have the image.
    #[error(
        "manifest for {image} not found: manifest unknown: neither its registry nor a node of the cluster has it"
    )]
    Missing {
        /// The image.
        image: String,
    },
    /// The registry wants a login, or another one.
    #[error(
        "pull access denied for {image}, repository does not exist or may require 'docker login'"
    )]
    Denied {
        /// The image.
        image: String,
    },
    /// The registry does not accept a user and password.
    #[error(
        "login attempt to https://{0}/v2/ failed: unauthorized: incorrect username or password"
    )]
    Login(String),
    /// The registry takes no request of this node for a long time.
    #[error("toomanyrequests: the registry of {image} takes further requests in {seconds} s")]
    RateLimit {
        /// The image.
        image: String,
        /// As the registry says.
        seconds: u64,
    },
    /// The registry refuses, or does not answer.
    #[error("{image}")]
    Registry {
        /// What it was asked for.
        image: String,
        /// Why.
        source: Box<RegistryError>,
    },
}

impl Error {
    pub(crate) fn file(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File { path, source }
    }

    /// The failure of a request for a manifest, in the words that Docker's clients look for.
    pub(crate) fn pull(name: &Name) -> impl FnOnce(RegistryError) -> Self {
        move |source| {
            let image = name.short();
            match source.status() {
                Some(StatusCode::NOT_FOUND) => Self::Missing { image },
                Some(status) if is_denied(status) => Self::Denied { image },
                Some(_) | None => Self::registry(name)(source),
            }
        }
    }

    pub(crate) fn registry(name: &Name) -> impl FnOnce(RegistryError) -> Self {
        move |source| {
            let (image, wait) = (name.short(), source.retry_after());
            if wait > MAX_WAIT {
                let seconds = wait.as_secs();
                return Self::RateLimit { image, seconds };
            }
            let source = Box::new(source);
            Self::Registry { image, source }
        }
    }
}
