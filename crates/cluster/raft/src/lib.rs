//! The replicated log: a [`control::State`] on every manager, with the same changes in the same order.
//!
//! The leader proposes transactions ([`Log::propose`]); a quorum writes them, and every manager applies them. This is
//! the only crate that knows openraft. The caller provides a [`Transport`], a [`Disk`] and a [`Host`]: the crate opens
//! no sockets. [`control::Leader`] makes the decisions of the leader ([`Manager`]).
//!
//! ```text
//! propose ─► proposals ─► openraft ─► writer, journal (a file) ─► machine (State) ─► state(), events()
//!                           ▲ │                                       │
//!            handle() ──────┘ └─► network ─► Transport                └─► snapshot (a file)
//! ```
//!
//! # Durability
//!
//! All writes to the log's file go through one queue, in order. These operations wait for an fsync of this manager's
//! disk:
//!
//! | operation | waits until this is durable | where |
//! |---|---|---|
//! | the leader appends entries and sends them to followers | nothing: all disks write at the same time | `writer.rs`, `append` |
//! | openraft uses new members | the entry with the members: openraft uses it before it is committed | `writer.rs`, `append` |
//! | a follower acknowledges entries | the last acknowledged entry | `log/requests.rs`, `append` |
//! | a member grants a vote or asks for votes | the vote | `writer.rs`, `save_vote` |
//! | the leader sends a commit index | the entry with that index | `network.rs`, `append_entries` |
//! | a member applies entries, and the leader answers their clients | the last of the entries | `machine.rs`, `apply` |
//! | truncation of conflicting entries | the record of the truncation | `writer.rs`, `truncate` |
//! | purge of entries | a snapshot that has them, then the record of the purge | `writer.rs`, `purge` |
//! | installation of the leader's snapshot | the snapshot | `machine.rs`, `install_snapshot` |
//! | opening the log | the file, which is written again: it may have been in the page cache only | `wal.rs`, `open` |
//!
//! The commit index is written with the next records, or alone when the log is idle. Without it
//! a manager learns the index from the next leader.
#![forbid(unsafe_code)]

mod backup;
mod clock;
mod directory;
mod disk;
mod durable;
mod elections;
mod events;
mod frame;
mod host;
mod journal;
mod leader;
mod leadership;
mod log;
mod log_cache;
mod log_size;
mod machine;
mod manager;
mod members;
mod network;
mod poll;
mod pre_vote;
mod proposals;
mod record;
mod record_batch;
mod recovery;
mod rekey;
mod seal;
mod snapshot;
mod start;
mod store;
mod succession;
mod transport;
mod wal;
mod wire;
mod write_format;
mod writer;

#[cfg(test)]
mod testing;

pub use backup::{Backup, BackupFormat, ForeignFormat};
pub use directory::Directory;
pub use disk::{Disk, DiskError, Lock, Work};
pub use events::{Committed, StateEvent, StateEvents};
pub use host::Host;
pub use leadership::Leadership;
pub use log::{Fault, Log, ProposeError, Unavailable};
pub use manager::{Manager, NodeReport, NotDone};
pub use members::{ChangeError, LogMember};
pub use recovery::{force_new_cluster, restore};
pub use rekey::RekeyError;
pub use seal::Key;
pub use start::{OpenError, Settings};
pub use transport::{Answer, Member, Transport, Unreachable};
