//! A manager: the log, and the decisions of its leader.
//!
//! The leader's task decides on the present state and proposes one transaction at a time. Commands of users are drafts
//! of their own that any manager proposes at the same time: the log refuses the second of two conflicting transactions,
//! and its manager drafts it again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::command::CommandError;
use control::{
    Assignment, Description, Draft, Faults, GossipState, Origin, Refusal, Silence, State,
    TaskStatus, Time,
};
use formats::{Format, Unknown};
use model::Id;
use tokio::sync::{mpsc, watch};

use crate::backup::Backup;
use crate::events::StateEvents;
use crate::leader;
use crate::leadership::Leadership;
use crate::log::{Log, ProposeError, Unavailable, within_timeout};

/// Capacity of the queue of reports while a decision is written to the log.
const QUEUE: usize = 4096;
/// Maximum number of attempts of a command whose transactions conflict with others.
const MAX_ATTEMPTS: usize = 20;

/// Handle of the manager on this node. Clones share it.
#[derive(Clone, Debug)]
pub struct Manager {
    log: Arc<Log>,
    reports: mpsc::Sender<NodeReport>,
    /// Whether [`latest`](Self::latest) returns this manager's state without a quorum.
    allows_stale: bool,
}

/// Reports to the leader about nodes and their tasks.
#[derive(Debug)]
pub enum NodeReport {
    /// A node's description, at the start of a session and after changes.
    Description(Id, Description, Origin),
    /// A single sign of life.
    Heartbeat(Id),
    /// The node's heartbeats are in time, until a [`Silence`] has the same number.
    Contact(Id, u64),
    /// The end of a contact.
    Silence(Id, Silence),
    /// The node leaves the cluster.
    Leave(Id),
    /// Status of one of the node's tasks.
    Status(Id, Id, TaskStatus),
    /// State of the node in gossip.
    Gossip(Id, GossipState),
    /// Faults that the leader observes in the node.
    Faults(Id, Faults),
}

/// A command has failed.
#[derive(Debug, thiserror::Error)]
pub enum NotDone {
    /// The command is refused.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The log is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl Manager {
    /// Starts to decide whenever this manager is the leader.
    pub fn start(log: Log) -> Self {
        let (reports, received) = mpsc::channel(QUEUE);
        tokio::spawn(leader::run(log.clone(), received));
        Self {
            log: Arc::new(log),
            reports,
            allows_stale: false,
        }
    }

    /// Makes [`latest`](Self::latest) return this manager's state without a quorum.
    pub fn allow_stale(self) -> Self {
        Self {
            allows_stale: true,
            ..self
        }
    }

    /// This manager's state, which may be behind the leader's.
    pub fn state(&self) -> State {
        self.log.state().borrow().state.clone()
    }

    /// This manager's state after all entries of its log. Without a quorum it has the last changes, which
    /// [`state`](Self::state) may lack, but also changes that may never be committed. `None` if the log cannot be read.
    pub fn tentative_state(&self) -> Option<State> {
        self.log.tentative_state()
    }

    /// The state with everything that any manager acknowledged before the call.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn latest(&self) -> Result<State, Unavailable> {
        if !self.allows_stale {
            self.log.barrier().await?;
            self.wait_for_floor().await?;
        }
        Ok(self.state())
    }

    /// Waits until the leader has raised older data to the oldest format that commands know.
    async fn wait_for_floor(&self) -> Result<(), Unavailable> {
        let mut committed = self.log.state();
        within_timeout(async {
            let raised = committed.wait_for(|now| now.state.format() >= Format::FLOOR);
            raised.await.map(drop).map_err(|_| Unavailable::Closed)
        })
        .await
    }

    /// A backup of the latest state.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn back_up(&self) -> Result<Backup, Unavailable> {
        self.latest().await?;
        Ok(Backup::new(&self.log.state().borrow()))
    }

    /// Identifier of the leader, as far as this manager knows.
    pub fn leader(&self) -> Option<u64> {
        self.log.leader()
    }

    /// Address of the leader; `None` while there is no leader.
    pub fn leader_address(&self) -> Option<String> {
        let leader = self.log.leader()?;
        let mut members = self.log.members().into_iter();
        let leader = members.find(|it| it.member.id == leader)?;
        Some(leader.member.address)
    }

    /// The clock of the replicated state. It may differ from the host's.
    pub fn now(&self) -> Time {
        self.log.clock.now()
    }

    /// Identifiers of the voters.
    pub fn voters(&self) -> BTreeSet<u64> {
        let members = self.log.members().into_iter();
        members
            .filter(|it| it.votes)
            .map(|it| it.member.id)
            .collect()
    }

    /// Returns when this manager counts for the quorum, or has ended.
    pub async fn wait_for_vote(&self) {
        self.log.wait_for_vote().await;
    }

    /// The events of this manager's state from now on.
    pub fn events(&self) -> StateEvents {
        self.log.events()
    }

    /// Whether this manager is the leader, or has just heard from the leader.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.log.has_leader()
    }

    /// Whether this manager is the leader.
    pub fn leads(&self) -> bool {
        self.log.leadership().borrow().is_leader()
    }

    /// Time since a follower has last answered this manager as the leader; `None` if it never has.
    #[must_use]
    pub fn silence(&self, member: u64) -> Option<Duration> {
        self.log.contacts.silence(member)
    }

    /// This manager's state with its log index.
    #[must_use]
    pub fn indexed_state(&self) -> (u64, State) {
        let committed = self.log.state();
        let committed = committed.borrow();
        (committed.index, committed.state.clone())
    }

    /// Log index of this manager's state.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.log.state().borrow().index
    }

    /// Number and total time of the writes to this manager's log, each with its fsync.
    #[must_use]
    pub fn writes(&self) -> (u64, Duration) {
        self.log.durable.writes()
    }

    /// Index of the last entry that a member has stored, as far as this manager knows as the leader.
    #[must_use]
    pub fn stored_by(&self, member: u64) -> Option<u64> {
        let metrics = self.log.raft.metrics();
        let stored = *metrics.borrow().replication.as_ref()?.get(&member)?;
        stored.map(|it| it.index)
    }

    /// The present leader, and its changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.log.leadership()
    }

    /// Waits until the state has a log index greater than `since`; returns it.
    pub async fn changed(&self, since: u64) -> u64 {
        let mut state = self.log.state();
        let now = state.wait_for(|now| now.index > since).await;
        let index = now.map(|now| now.index).ok();
        match index {
            Some(index) => index,
            // The log is closed: there will be no other index.
            None => std::future::pending().await,
        }
    }

    /// The present assignment of a node.
    pub fn assignment(&self, node: Id) -> Assignment {
        Assignment::of(&self.state(), node)
    }

    /// Reports to the leader, if that is this manager; otherwise the report is dropped.
    pub async fn report(&self, reports: NodeReport) {
        // The receiver exists as long as the log.
        let _ = self.reports.send(reports).await;
    }

    /// Executes a command. `command` may be called several times.
    ///
    /// # Errors
    /// When it is refused, or without a quorum.
    pub async fn command<T>(
        &self,
        mut command: impl FnMut(&mut Draft) -> Result<T, CommandError>,
    ) -> Result<T, NotDone> {
        self.wait_for_floor().await?;
        let mut refusal = None;
        let mut is_behind = true;
        for _ in 0..MAX_ATTEMPTS {
            let (time, random) = (self.log.clock.now(), self.log.host.random());
            let mut draft = Draft::new(&self.state(), time, random);
            let answer = match command(&mut draft) {
                Ok(answer) => answer,
                // A refused command may be valid in a newer state.
                Err(error) if is_behind => {
                    refusal = Some(error);
                    self.log.barrier().await?;
                    is_behind = false;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let Some(transaction) = draft.finish() else {
                return Ok(answer);
            };
            let transaction = match self.log.fit(transaction, Unknown::Refuse) {
                Ok(transaction) => transaction,
                // The cluster's format may have been raised.
                Err(error) if is_behind => {
                    refusal = Some(error.into());
                    self.log.barrier().await?;
                    is_behind = false;
                    continue;
                }
                Err(error) => return Err(CommandError::from(error).into()),
            };
            match self.log.submit(transaction).await {
                Ok(()) => return Ok(answer),
                Err(ProposeError::Unavailable(error)) => return Err(error.into()),
                Err(ProposeError::Refused(again @ Refusal::Stale { .. })) => {
                    refusal = Some(again.into());
                    // A follower's state may be behind.
                    self.log.barrier().await?;
                    is_behind = false;
                }
                Err(ProposeError::Refused(
                    error @ (Refusal::NameTaken { .. } | Refusal::Format { .. }),
                )) => {
                    return Err(CommandError::from(error).into());
                }
            }
        }
        let refusal = refusal.expect("it was refused each time");
        Err(refusal.into())
    }
}

#[cfg(test)]
mod tests;
