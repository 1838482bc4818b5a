//! Raft's requests and responses as they are sent, and their conversion from and to openraft's types.

use openraft::{error, raft};
use serde::{Deserialize, Serialize};

use super::Types;
use super::entry::{Entry, LogId, SnapshotMeta, Vote};

/// Implements `From` in both directions for two types with the same names inside. `$source` names the converted type.
macro_rules! convert {
    ($ours:ty, $theirs:ty, |$it:ident: $source:ident| $body:expr) => {
        convert!($ours => $theirs, $it, $source, $body);
        convert!($theirs => $ours, $it, $source, $body);
    };
    ($from:ty => $to:ty, $it:ident, $source:ident, $body:expr) => {
        const _: () = {
            type $source = $from;
            impl From<$source> for $to {
                fn from($it: $source) -> Self {
                    $body
                }
            }
        };
    };
}

#[derive(Serialize, Deserialize)]
pub(crate) struct AppendEntriesRequest {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

convert!(
    AppendEntriesRequest,
    raft::AppendEntriesRequest<Types>,
    |it: Source| Self {
        vote: it.vote.into(),
        prev_log_id: it.prev_log_id.map(Into::into),
        entries: it.entries.into_iter().map(Into::into).collect(),
        leader_commit: it.leader_commit.map(Into::into),
    }
);

#[derive(Serialize, Deserialize)]
pub(crate) enum AppendEntriesResponse {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

convert!(
    AppendEntriesResponse,
    raft::AppendEntriesResponse<u64>,
    |it: Source| match it {
        Source::Success => Self::Success,
        Source::PartialSuccess(last) => Self::PartialSuccess(last.map(Into::into)),
        Source::Conflict => Self::Conflict,
        Source::HigherVote(vote) => Self::HigherVote(vote.into()),
    }
);

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
}

convert!(VoteRequest, raft::VoteRequest<u64>, |it: Source| Self {
    vote: it.vote.into(),
    last_log_id: it.last_log_id.map(Into::into),
});

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteResponse {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

convert!(VoteResponse, raft::VoteResponse<u64>, |it: Source| Self {
    vote: it.vote.into(),
    vote_granted: it.vote_granted,
    last_log_id: it.last_log_id.map(Into::into),
});

#[derive(Serialize, Deserialize)]
pub(crate) struct InstallSnapshotRequest {
    vote: Vote,
    meta: SnapshotMeta,
    offset: u64,
    data: Vec<u8>,
    done: bool,
}

convert!(
    InstallSnapshotRequest,
    raft::InstallSnapshotRequest<Types>,
    |it: Source| Self {
        vote: it.vote.into(),
        meta: it.meta.into(),
        offset: it.offset,
        data: it.data,
        done: it.done,
    }
);

#[derive(Serialize, Deserialize)]
pub(crate) struct InstallSnapshotResponse {
    vote: Vote,
}

convert!(
    InstallSnapshotResponse,
    raft::InstallSnapshotResponse<u64>,
    |it: Source| Self {
        vote: it.vote.into()
    }
);

#[derive(Serialize, Deserialize)]
pub(crate) enum InstallSnapshotError {
    SnapshotMismatch(SnapshotMismatch),
}

convert!(
    InstallSnapshotError,
    error::InstallSnapshotError,
    |it: Source| match it {
        Source::SnapshotMismatch(it) => Self::SnapshotMismatch(it.into()),
    }
);

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMismatch {
    expect: SnapshotSegmentId,
    got: SnapshotSegmentId,
}

convert!(SnapshotMismatch, error::SnapshotMismatch, |it: Source| {
    Self {
        expect: it.expect.into(),
        got: it.got.into(),
    }
});

#[derive(Serialize, Deserialize)]
struct SnapshotSegmentId {
    id: String,
    offset: u64,
}

convert!(
    SnapshotSegmentId,
    openraft::SnapshotSegmentId,
    |it: Source| Self {
        id: it.id,
        offset: it.offset
    }
);
