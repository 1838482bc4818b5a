//! Container images on a node.
//!
//! ```text
//! registry ─┐
//! archive  ─┼→ blobs (an OCI image layout) → layers (a directory each) → overlayfs of a container
//! node     ─┘
//! ```
//!
//! [`Store`] owns all files. Blobs are verified while they are written, and named by their SHA-256 digest. A layer is extracted
//! once, whichever images have it. [`Registry`] pulls images, and uploads them. This crate knows no containers, tasks or networks.
#![forbid(unsafe_code)]

mod archive;
mod blob;
mod changes;
mod collect;
mod commit;
mod digest;
mod distribution;
mod document;
mod error;
mod import;
mod kept;
mod layer;
mod layout;
mod member;
mod name;
mod outline;
pub mod outside;
mod peer;
mod platform;
mod push;
mod registry;
mod space;
mod store;
#[cfg(test)]
mod testing;
mod tree;

pub use blob::BlobWriter;
pub use changes::{Change, ChangeKind, changes};
pub use digest::{BadDigest, Digest};
pub use distribution::{Credentials, RegistryError, Settings};
pub use document::{BuildStep, HealthCheck, ProcessDefaults};
pub use error::Error;
pub use import::Commit;
pub use kept::KeptImages;
pub use layer::{LayerError, extract_archive};
pub use name::{BadName, Name};
pub use outline::Outline;
pub use peer::Peers;
pub use platform::{BadPlatform, Platform};
pub use registry::{Progress, Registry};
pub use store::{Image, Layer, Store};
pub use tree::Tree;
