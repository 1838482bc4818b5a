//! Types in the log and in messages between managers.
//!
//! openraft is built without serde: its types cannot reach a file or a socket, and a new release of it changes no format.

use std::io::Cursor;
use std::sync::Arc;

use control::{Event, Refusal, Transaction};
use formats::{Format, Unknown};
use serde::{Deserialize, Serialize};

pub(crate) mod entry;
mod message;

use message::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotError, InstallSnapshotRequest,
    InstallSnapshotResponse, VoteRequest, VoteResponse,
};

openraft::declare_raft_types!(
    /// openraft's type parameters. The node of a member is its address.
    pub(crate) Types:
        D = Vec<Transaction>,
        R = Outcomes,
        Node = String,
        SnapshotData = Cursor<Vec<u8>>,
);

pub(crate) type Raft = openraft::Raft<Types>;
pub(crate) type Entry = openraft::Entry<Types>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type Membership = openraft::StoredMembership<u64, String>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, String>;
pub(crate) type StorageError = openraft::StorageError<u64>;

/// Events of a transaction, or the reason why it was refused.
pub(crate) type Outcome = Result<Arc<[Event]>, Refusal>;

/// Outcomes of an entry's transactions.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    pub(crate) all: Vec<Outcome>,
}

/// A request with the identifier of its receiver: another member may have the address by now.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub(crate) to: u64,
    pub(crate) request: Request,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Append(AppendEntriesRequest),
    Vote(VoteRequest),
    Snapshot(InstallSnapshotRequest),
    /// Index that must be applied before a linearizable read.
    ReadIndex,
    /// Proposal of a follower.
    Propose(Transaction),
    /// Whether the member runs, and is the leader. Unlike the other requests it has no effect.
    Presence,
    /// Whether the member has no leader either. It has no effect.
    PreVote,
}

impl Request {
    /// Name of the answer's type in the schemas.
    pub(crate) const fn answer(&self) -> &'static str {
        match self {
            Self::Append(_) => "AppendAnswer",
            Self::Vote(_) => "VoteAnswer",
            Self::Snapshot(_) => "SnapshotAnswer",
            Self::ReadIndex => "ReadIndexAnswer",
            Self::Propose(_) => "ProposeAnswer",
            Self::Presence | Self::PreVote => "PresenceAnswer",
        }
    }
}

/// `Err` if the other log has stopped.
pub(crate) type AppendAnswer = Result<AppendEntriesResponse, ()>;
pub(crate) type VoteAnswer = Result<VoteResponse, ()>;
pub(crate) type SnapshotAnswer = Result<InstallSnapshotResponse, SnapshotFault>;

/// A part of a snapshot was refused.
#[derive(Serialize, Deserialize)]
pub(crate) enum SnapshotFault {
    /// It is not the next part.
    APIError(InstallSnapshotError),
    /// The other log has stopped.
    Fatal,
}

/// Encodes data for other managers and later starts of this one. Transactions were adapted to the format when they were
/// proposed; all other types are the same in all formats.
pub(crate) fn encode<T: Serialize>(format: Format, name: &str, value: &T) -> Vec<u8> {
    let encoded = formats::encode(format, name, value, Unknown::Drop);
    encoded.expect("each format can express it")
}

#[cfg(test)]
mod tests {
    use formats::{Schema, Tracer};

    use super::*;
    use crate::log::ProposeError;
    use crate::record::Record;

    #[test]
    fn types_are_those_of_the_newest_format() {
        let texts = [
            "subnet", "range", "pools", "subnets", "from", "blocks", "trusted",
        ];
        let mut tracer = Tracer::new(&texts.map(|field| (field, "10.0.0.0/8")));
        tracer.add::<Record>("Record").unwrap();
        tracer
            .add::<(entry::SnapshotMeta, Vec<u8>)>("Snapshot")
            .unwrap();
        tracer.add::<control::State>("State").unwrap();
        tracer.add::<Envelope>("Envelope").unwrap();
        tracer.add::<AppendAnswer>("AppendAnswer").unwrap();
        tracer.add::<VoteAnswer>("VoteAnswer").unwrap();
        tracer.add::<SnapshotAnswer>("SnapshotAnswer").unwrap();
        tracer.add::<Option<u64>>("ReadIndexAnswer").unwrap();
        tracer.add::<bool>("PresenceAnswer").unwrap();
        let name = "ProposeAnswer";
        tracer.add::<Result<(), ProposeError>>(name).unwrap();
        let changed = tracer.finish().beyond(Schema::of(Format::NEWEST).unwrap());
        assert!(changed.is_empty(), "{}{changed}", formats::HOW_TO_RECORD);
    }
}
