//! Data formats of all releases: what is on disk, and what nodes send each other.
//!
//! Values are encoded by postcard, which writes neither field names nor lengths: a value can only be read by the types
//! that wrote it. So each release's types are recorded as a [`Schema`], and `translate.rs` rewrites bytes from one
//! schema to another. Data of the newest format is not translated.
//!
//! ```text
//! today's types ── Tracer ──► Schema, recorded as its difference from the one before
//! old bytes ── translate ──► today's bytes, with zeros for new fields ── postcard ──► today's value
//! today's value ── postcard ──► today's bytes ── translate ──► old bytes, or an error
//! ```
//!
//! All data of a cluster has one [`Format`], which is raised when no node of the release before is left. Data
//! below [`Format::FLOOR`] is raised to that format as soon as it has a leader.
#![forbid(unsafe_code)]

mod codec;
mod error;
mod format;
mod label;
mod packing;
mod schema;
mod trace;
mod translate;

#[cfg(test)]
mod tests;

/// What to do when types differ from the recorded schema of [`Format::NEWEST`].
pub const HOW_TO_RECORD: &str = "\
These types differ from their recorded schema. If a release has that format, raise `Format::NEWEST` and add a file \
to crates/shared/formats/schemas. Add these lines to the newest file there; fields and variants are added at the \
end of their types, and only a line `remove TYPE.FIELD` removes a field. Then record the log: `NETD_RECORD_FORMATS=1 cargo xtask test netd-raft`.\n\n";

pub use codec::{decode, encode, take};
pub use error::{DecodeError, EncodeError};
pub use format::Format;
pub use label::{label, read_label};
pub use packing::{pack, unpack};
pub use schema::{BadSchema, Schema, Unknown};
pub use trace::{TraceError, Tracer};
