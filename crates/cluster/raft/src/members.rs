//! Members of the log.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};

use crate::log::{Log, Unavailable, within_timeout};
use crate::transport::Member;
use crate::wire::Membership;

/// A member of the log: a voter or a learner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogMember {
    pub member: Member,
    /// Whether it is a voter. Learners receive the log and do not count for the quorum.
    ///
    /// A change of voters takes two entries (joint consensus), and counts once the second one is committed. Until then a
    /// quorum of the former voters is needed, too: two managers that get a third do not survive the loss of their leader.
    pub votes: bool,
}

/// The members were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The log is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// Another change is in progress.
    #[error("another change of the managers is under way")]
    Busy,
    /// The last voter cannot be removed.
    #[error("the last manager cannot be removed")]
    Last,
    /// The learner has not caught up with the log. As a voter it could cost the quorum.
    #[error("manager {0} does not have the log yet")]
    Behind(u64),
}

type Change = ChangeMembers<u64, String>;

impl Log {
    /// Initialises a new log with one member. Does nothing if the log has members.
    ///
    /// # Errors
    /// When the log is closed.
    pub async fn init(&self, first: Member) -> Result<(), Unavailable> {
        let members = BTreeMap::from([(first.id, first.address)]);
        match self.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(_)) => Ok(()),
            Err(RaftError::Fatal(_)) => Err(Unavailable::Closed),
        }
    }

    /// All members, as far as this manager knows.
    #[must_use]
    pub fn members(&self) -> Vec<LogMember> {
        let metrics = self.raft.metrics();
        let membership = metrics.borrow().membership_config.clone();
        let committed = self.membership.borrow().clone();
        let member = |(id, address): (&u64, &String)| LogMember {
            member: Member {
                id: *id,
                address: address.clone(),
            },
            votes: is_voter(&membership, *id) && is_voter(&committed, *id),
        };
        membership.nodes().map(member).collect()
    }

    /// Returns when this member is a voter, or the log is closed.
    pub(crate) async fn wait_for_vote(&self) {
        let mut membership = self.membership.clone();
        let _ = membership.wait_for(|now| is_voter(now, self.id)).await;
    }

    /// Adds a learner. Only the leader can.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn add(&self, member: Member) -> Result<(), ChangeError> {
        let node = BTreeMap::from([(member.id, member.address)]);
        self.change(ChangeMembers::AddNodes(node)).await
    }

    /// Makes a learner a voter as soon as it has caught up with the log. Completes an interrupted change.
    ///
    /// # Errors
    /// When it does not catch up within 3 s, or without a quorum.
    pub async fn promote(&self, id: u64) -> Result<(), ChangeError> {
        let caught_up = async {
            let mut metrics = self.raft.metrics();
            let target = metrics.borrow().last_applied;
            let level = metrics.wait_for(|now| {
                let progress = now.replication.as_ref().and_then(|all| all.get(&id));
                progress.is_some_and(|matching| *matching >= target)
            });
            level.await.map(drop).map_err(|_| Unavailable::Closed)
        };
        if id != self.id {
            match within_timeout(caught_up).await {
                Err(Unavailable::NoQuorum) => return Err(ChangeError::Behind(id)),
                other => other?,
            }
        }
        let voters = ChangeMembers::AddVoterIds(BTreeSet::from([id]));
        self.change(voters).await
    }

    /// Makes a voter a learner.
    ///
    /// # Errors
    /// When it is the last voter, or without a quorum.
    pub async fn demote(&self, id: u64) -> Result<(), ChangeError> {
        let voters = ChangeMembers::RemoveVoters(BTreeSet::from([id]));
        self.change(voters).await
    }

    /// Removes a member for good: its identifier is never used again.
    ///
    /// # Errors
    /// When it is the last voter, or without a quorum.
    pub async fn remove(&self, id: u64) -> Result<(), ChangeError> {
        self.demote(id).await?;
        let nodes = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
        self.change(nodes).await
    }

    async fn change(&self, change: Change) -> Result<(), ChangeError> {
        const RETAIN: bool = true;
        within_timeout(async {
            if let Some(leader) = self.other_leader().await? {
                return Err(Unavailable::NotLeader { leader }.into());
            }
            match self.raft.change_membership(change, RETAIN).await {
                Ok(_) => Ok(()),
                Err(RaftError::APIError(error)) => Err(error.into()),
                Err(RaftError::Fatal(_)) => Err(Unavailable::Closed.into()),
            }
        })
        .await
    }
}

fn is_voter(membership: &Membership, id: u64) -> bool {
    let sets = membership.membership().get_joint_config();
    !sets.is_empty() && sets.iter().all(|voters| voters.contains(&id))
}

impl From<ClientWriteError<u64, String>> for ChangeError {
    fn from(error: ClientWriteError<u64, String>) -> Self {
        match error {
            ClientWriteError::ForwardToLeader(to) => Self::Unavailable(to.into()),
            ClientWriteError::ChangeMembershipError(error) => match error {
                ChangeMembershipError::InProgress(_) => Self::Busy,
                ChangeMembershipError::EmptyMembership(_) => Self::Last,
                ChangeMembershipError::LearnerNotFound(error) => Self::Behind(error.node_id),
            },
        }
    }
}
