//! Handle of the replicated log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use control::{Event, Refusal, State, Transaction};
use formats::{EncodeError, Format, Unknown};
use model::Id;
use openraft::EntryPayload;
use openraft::error::{Fatal, ForwardToLeader};
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast::WeakSender;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{self, Instant};

use crate::clock::Clock;
use crate::durable::Durable;
use crate::elections::LEASE;
use crate::events::{Committed, StateEvent, StateEvents};
use crate::host::Host;
use crate::journal::WeakJournal;
use crate::leadership::Leadership;
use crate::network::{self, PendingRequest};
use crate::proposals::{self, Proposal};
use crate::rekey::Rekey;
use crate::transport::{Member, Transport};
use crate::wire::{Membership, Raft, Request};
use crate::write_format::WriteFormat;

mod requests;

/// Timeout of all operations that need a quorum.
pub(crate) const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// The replicated log. Clones share it.
#[derive(Clone)]
pub struct Log {
    pub(crate) id: u64,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) clock: Clock,
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) proposals: proposals::Sender,
    pub(crate) state: watch::Receiver<Committed>,
    /// The last committed membership. openraft uses a later one as soon as it is appended.
    pub(crate) membership: watch::Receiver<Membership>,
    pub(crate) events: WeakSender<StateEvent>,
    /// Time of the leader's last message; `None` after a vote for a candidate. Each change resets the election timer.
    pub(crate) leader_seen: watch::Sender<Option<Instant>>,
    pub(crate) rekey: mpsc::Sender<Rekey>,
    /// Term of the last candidate whose log is behind this one.
    pub(crate) refused: watch::Sender<u64>,
    /// `true` while this manager transfers its leadership.
    pub(crate) is_transferring: watch::Sender<bool>,
    pub(crate) contacts: network::Contacts,
    pub(crate) durable: Durable,
    pub(crate) journal: WeakJournal,
    pub(crate) write_format: WriteFormat,
    /// Closes when the files are closed.
    pub(crate) files: watch::Receiver<()>,
}

/// The log cannot answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Unavailable {
    /// Another manager is the leader. Nothing has changed.
    #[error("manager {} at {} leads", leader.id, leader.address)]
    NotLeader { leader: Member },
    /// Too few managers have answered in time. The proposal may still be committed when they do. Clients look for this
    /// text.
    #[error(
        "The swarm does not have a leader. It's possible that too few managers are online. \
         Make sure more than half of the managers are online."
    )]
    NoQuorum,
    /// The log is closed, or has stopped after a fault.
    #[error("the log is closed")]
    Closed,
}

/// A proposal has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ProposeError {
    /// The transaction conflicts with the present state.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The log is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The log has stopped because its files are unreliable, or after a panic. It has to be closed and opened again.
#[derive(Debug, thiserror::Error)]
#[error("the log has stopped")]
pub struct Fault(#[source] Box<dyn std::error::Error + Send + Sync>);

impl Log {
    /// Proposes a decision of the leader, without the fields that the cluster's format lacks. Returns the events once the
    /// transaction is committed and applied here.
    ///
    /// # Errors
    /// When the transaction conflicts with the state, another manager is the leader, or there is no quorum for 3 s.
    pub async fn propose(&self, transaction: Transaction) -> Result<Arc<[Event]>, ProposeError> {
        within_timeout(self.queue(self.fit(transaction, Unknown::Drop)?)).await
    }

    /// Commits a transaction as it is, without a timeout. The manager that has made the transaction has fitted it to the
    /// format. This one must not: after a restart it may lead before it has applied the entry that raises the format.
    async fn queue(&self, mut transaction: Transaction) -> Result<Arc<[Event]>, ProposeError> {
        if let Some(leader) = self.other_leader().await? {
            return Err(Unavailable::NotLeader { leader }.into());
        }
        // The leader's clock is authoritative.
        transaction.time = self.clock.now();
        let (answer, outcome) = oneshot::channel();
        self.proposals
            .send(Proposal {
                transaction,
                answer,
            })
            .await?;
        Ok(outcome.await.map_err(|_| Unavailable::Closed)???)
    }

    /// The transaction as all members read it in the cluster's format. Fields that the format does not have are
    /// dropped, or refused.
    pub(crate) fn fit(
        &self,
        transaction: Transaction,
        unknown: Unknown,
    ) -> Result<Transaction, Refusal> {
        const NAME: &str = "Transaction";
        let format = transaction.format.unwrap_or_default();
        // This manager may write the next format before the cluster has it.
        let format = format.max(self.state.borrow().state.format());
        if format == Format::NEWEST {
            return Ok(transaction);
        }
        let encoded = formats::encode(format, NAME, &transaction, unknown);
        let encoded = encoded.map_err(|error| match error {
            EncodeError::Newer(what) => Refusal::Format { what },
            EncodeError::Type(_) | EncodeError::Format(_) => Refusal::Format {
                what: error.to_string(),
            },
        })?;
        let fitted = formats::decode(format, NAME, &encoded);
        Ok(fitted.expect("it was encoded just now"))
    }

    /// Commits a transaction through the leader, whichever manager that is. [`state`](Self::state) has it then.
    ///
    /// # Errors
    /// When the transaction conflicts with the state, or there is no quorum for 3 s.
    pub async fn submit(&self, transaction: Transaction) -> Result<(), ProposeError> {
        const PAUSE: Duration = Duration::from_millis(20);
        within_timeout(async {
            loop {
                let leader = self.other_leader().await?;
                let is_leader = leader.is_none();
                let outcome = match leader {
                    None => self.queue(transaction.clone()).await.map(drop),
                    Some(leader) => match self.pass_on(&leader, &transaction).await {
                        Some(outcome) => outcome,
                        // The leader may have committed it: a second proposal has no effect.
                        None => {
                            time::sleep(PAUSE).await;
                            continue;
                        }
                    },
                };
                match outcome {
                    Err(ProposeError::Unavailable(Unavailable::Closed)) if is_leader => {
                        return outcome;
                    }
                    // The manager was about to lose its leadership, or does not know yet that it has it.
                    Err(ProposeError::Unavailable(_)) => time::sleep(PAUSE).await,
                    Ok(()) if is_leader => return Ok(()),
                    Ok(()) => return Ok(self.applied(transaction.id).await?),
                    refusal => return refusal,
                }
            }
        })
        .await
    }

    /// Waits until a committed transaction is applied here. The leader's next message usually does that, two round
    /// trips before a barrier returns; but the state remembers recent transactions only.
    async fn applied(&self, transaction: Id) -> Result<(), Unavailable> {
        let mut state = self.state.clone();
        let applied = async {
            state
                .wait_for(|now| now.state.has_applied(transaction))
                .await
                .is_ok()
        };
        tokio::select! {
            biased;
            true = applied => Ok(()),
            passed = self.barrier() => passed,
        }
    }

    /// `None` if the leader has not answered; it may have committed the transaction.
    async fn pass_on(
        &self,
        leader: &Member,
        transaction: &Transaction,
    ) -> Option<Result<(), ProposeError>> {
        let request = Request::Propose(transaction.clone());
        self.ask(leader, request).answer().await.ok()?
    }

    /// Transfers the leadership to another manager, if there is one that can take it. Proposals and reads wait
    /// meanwhile: followers would take either for a heartbeat.
    pub async fn transfer_leadership(&self) {
        let set_transferring = |is_transferring: bool| {
            self.raft.runtime_config().heartbeat(!is_transferring);
            self.is_transferring.send_replace(is_transferring);
        };
        set_transferring(true);
        let mut leadership = self.leadership();
        let gone = leadership.wait_for(|now| matches!(now, Leadership::Follower(_)));
        // Without a new leader this manager remains the leader.
        let _ = time::timeout(QUORUM_TIMEOUT, gone).await;
        set_transferring(false);
    }

    /// Returns when [`state`](Self::state) has everything that any manager acknowledged before the call.
    ///
    /// # Errors
    /// Without a quorum for 3 s.
    pub async fn barrier(&self) -> Result<(), Unavailable> {
        const PAUSE: Duration = Duration::from_millis(50);
        within_timeout(async {
            let mut leadership = self.leadership();
            let index = loop {
                leadership.mark_unchanged();
                match self.read_index().await? {
                    Some(index) => break index,
                    None => drop(time::timeout(PAUSE, leadership.changed()).await),
                }
            };
            let mut state = self.state.clone();
            let applied = state.wait_for(|now| now.index >= index).await;
            applied.map(drop).map_err(|_| Unavailable::Closed)
        })
        .await
    }

    /// This manager's identifier in the log.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// This manager's state, which may be behind the leader's.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<Committed> {
        self.state.clone()
    }

    /// This manager's state after all entries of its log, also those that it does not know to be committed. `None` if the
    /// log is closed or cannot be read.
    pub(crate) fn tentative_state(&self) -> Option<State> {
        let Committed { index, mut state } = self.state.borrow().clone();
        let entries = self
            .journal
            .upgrade()?
            .entries(index + 1..u64::MAX, usize::MAX);
        for entry in entries.ok()? {
            if let EntryPayload::Normal(transactions) = entry.payload {
                for transaction in transactions {
                    // A refused transaction changes nothing.
                    let _ = state.apply(transaction, entry.log_id.index);
                }
            }
        }
        Some(state)
    }

    /// The events of the state from now on. Call this before reading the state itself.
    #[must_use]
    pub fn events(&self) -> StateEvents {
        StateEvents::new(&self.events)
    }

    /// The present leader, and its changes.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Identifier of the leader, which may be this manager.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        match *self.leadership.borrow() {
            Leadership::Unknown => None,
            Leadership::Follower(Member { id, .. }) => Some(id),
            Leadership::Leader { .. } => Some(self.id),
        }
    }

    /// Whether this manager is the leader, or has had a message from the leader within its lease.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let seen = *self.leader_seen.borrow();
        self.leadership.borrow().is_leader() || seen.is_some_and(|it| it.elapsed() < LEASE)
    }

    fn ask(&self, member: &Member, request: Request) -> PendingRequest {
        network::ask(
            (&*self.transport, self.write_format.spoken()),
            member,
            request,
        )
    }

    /// Waits for a leader; returns it unless it is this manager.
    pub(crate) async fn other_leader(&self) -> Result<Option<Member>, Unavailable> {
        let mut leadership = self.leadership.clone();
        let now = leadership.wait_for(|now| *now != Leadership::Unknown).await;
        match &*now.map_err(|_| Unavailable::Closed)? {
            Leadership::Follower(leader) => Ok(Some(leader.clone())),
            Leadership::Leader { .. } | Leadership::Unknown => Ok(None),
        }
    }

    async fn read_index(&self) -> Result<Option<u64>, Unavailable> {
        /// A leader that takes longer may have lost its leadership.
        const MOST: Duration = Duration::from_millis(500);
        let Some(leader) = self.other_leader().await? else {
            return Ok(self.read_index_here().await);
        };
        let mut asked = self.ask(&leader, Request::ReadIndex);
        let answer = time::timeout(MOST, asked.answer::<Option<u64>>()).await;
        Ok(answer.ok().and_then(Result::ok).flatten().flatten())
    }

    /// `None` if this manager is not the leader, or no quorum confirms that it is.
    async fn read_index_here(&self) -> Option<u64> {
        if *self.is_transferring.borrow() {
            return None;
        }
        let (index, _) = self.raft.get_read_log_id().await.ok()?;
        Some(index?.index)
    }

    /// Returns when the log has stopped because of a fault; never, if it is closed before.
    pub async fn fault(&self) -> Fault {
        let mut metrics = self.raft.metrics();
        let stopped = metrics.wait_for(|now| now.running_state.is_err());
        tokio::select! {
            biased;
            fault = self.durable.fault() => return Fault(Box::new(fault)),
            _ = stopped => {}
        }
        let last = metrics.borrow().running_state.clone();
        // After a panic, openraft has ended without a report.
        match last.err().unwrap_or(Fatal::Panicked) {
            Fatal::Stopped => std::future::pending().await,
            fault @ (Fatal::StorageError(_) | Fatal::Panicked) => Fault(fault.into()),
        }
    }

    /// Stops the log; returns when the files are closed. The other managers elect a new leader if this one led.
    pub async fn close(&self) {
        // It fails only if openraft has panicked, which `fault` reports.
        let _ = self.raft.shutdown().await;
        let mut files = self.files.clone();
        while files.changed().await.is_ok() {}
    }
}

/// Limits the time that an operation waits for a quorum.
pub(crate) async fn within_timeout<T, E: From<Unavailable>>(
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let done = time::timeout(QUORUM_TIMEOUT, work).await;
    done.unwrap_or_else(|_| Err(Unavailable::NoQuorum.into()))
}

impl From<ForwardToLeader<u64, String>> for Unavailable {
    fn from(to: ForwardToLeader<u64, String>) -> Self {
        match (to.leader_id, to.leader_node) {
            (Some(id), Some(address)) => Self::NotLeader {
                leader: Member { id, address },
            },
            _ => Self::NoQuorum,
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod recorded;
#[cfg(test)]
mod tests;
