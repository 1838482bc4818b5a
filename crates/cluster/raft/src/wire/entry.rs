//! Log entries, votes and members as they are stored and sent, and their conversion from and to openraft's types.

use std::collections::{BTreeMap, BTreeSet};

use control::Transaction;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Serialize, Deserialize)]
struct LeaderId {
    term: u64,
    node_id: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Vote {
    leader_id: LeaderId,
    committed: bool,
}

impl From<super::Vote> for Vote {
    fn from(vote: super::Vote) -> Self {
        let openraft::LeaderId { term, node_id } = vote.leader_id;
        Self {
            leader_id: LeaderId { term, node_id },
            committed: vote.committed,
        }
    }
}

impl From<Vote> for super::Vote {
    fn from(
        Vote {
            leader_id,
            committed,
        }: Vote,
    ) -> Self {
        Self {
            committed,
            ..Self::new(leader_id.term, leader_id.node_id)
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LogId {
    leader_id: LeaderId,
    index: u64,
}

impl From<super::LogId> for LogId {
    fn from(id: super::LogId) -> Self {
        let openraft::LeaderId { term, node_id } = id.leader_id;
        Self {
            leader_id: LeaderId { term, node_id },
            index: id.index,
        }
    }
}

impl From<LogId> for super::LogId {
    fn from(LogId { leader_id, index }: LogId) -> Self {
        Self::new(
            openraft::LeaderId::new(leader_id.term, leader_id.node_id),
            index,
        )
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    log_id: LogId,
    payload: EntryPayload,
}

#[derive(Serialize, Deserialize)]
enum EntryPayload {
    Blank,
    Normal(Vec<Transaction>),
    Membership(Membership),
}

impl From<super::Entry> for Entry {
    fn from(entry: super::Entry) -> Self {
        let payload = match entry.payload {
            openraft::EntryPayload::Blank => EntryPayload::Blank,
            openraft::EntryPayload::Normal(it) => EntryPayload::Normal(it),
            openraft::EntryPayload::Membership(it) => EntryPayload::Membership((&it).into()),
        };
        let log_id = entry.log_id.into();
        Self { log_id, payload }
    }
}

impl From<Entry> for super::Entry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => openraft::EntryPayload::Blank,
            EntryPayload::Normal(it) => openraft::EntryPayload::Normal(it),
            EntryPayload::Membership(it) => openraft::EntryPayload::Membership(it.into()),
        };
        let log_id = entry.log_id.into();
        Self { log_id, payload }
    }
}

#[derive(Serialize, Deserialize)]
struct Membership {
    /// Sets of voters: two during joint consensus.
    configs: Vec<BTreeSet<u64>>,
    /// Addresses of voters and learners.
    nodes: BTreeMap<u64, String>,
}

impl From<&openraft::Membership<u64, String>> for Membership {
    fn from(members: &openraft::Membership<u64, String>) -> Self {
        Self {
            configs: members.get_joint_config().clone(),
            nodes: members.nodes().map(|(id, at)| (*id, at.clone())).collect(),
        }
    }
}

impl From<Membership> for openraft::Membership<u64, String> {
    fn from(members: Membership) -> Self {
        Self::new(members.configs, members.nodes)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl From<super::SnapshotMeta> for SnapshotMeta {
    fn from(meta: super::SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: StoredMembership {
                log_id: meta.last_membership.log_id().map(Into::into),
                membership: meta.last_membership.membership().into(),
            },
            snapshot_id: meta.snapshot_id,
        }
    }
}

impl From<SnapshotMeta> for super::SnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        let StoredMembership { log_id, membership } = meta.last_membership;
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: super::Membership::new(log_id.map(Into::into), membership.into()),
            snapshot_id: meta.snapshot_id,
        }
    }
}
