//! Group commit: proposals that arrive during a write form the next entry.

use std::time::Duration;

use control::Transaction;
use openraft::error::{ClientWriteError, RaftError};
use tokio::sync::{mpsc, oneshot};
use tokio::time;

use crate::log::{QUORUM_TIMEOUT, Unavailable};
use crate::wire::{Outcome, Raft};

/// A transaction with the channel for its outcome.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) transaction: Transaction,
    pub(crate) answer: oneshot::Sender<Result<Outcome, Unavailable>>,
}

/// Maximum number of transactions in an entry.
const MAX_TRANSACTIONS: usize = 64;

pub(crate) fn queue() -> (mpsc::Sender<Proposal>, mpsc::Receiver<Proposal>) {
    mpsc::channel(4 * MAX_TRANSACTIONS)
}

/// How long an entry waits for as many proposals as the one before had: clients that were answered together often
/// propose together again. That saves messages to followers; a single manager is faster without it.
const GATHER_TIMEOUT: Duration = Duration::from_millis(1);

/// Writes queued proposals until all senders are dropped.
pub(crate) async fn run(raft: Raft, mut queue: mpsc::Receiver<Proposal>) {
    let mut waiting = Vec::with_capacity(MAX_TRANSACTIONS);
    let mut usual = 1;
    while queue.recv_many(&mut waiting, MAX_TRANSACTIONS).await > 0 {
        if waiting.len() < usual && has_followers(&raft) {
            let rest = async {
                while waiting.len() < usual
                    && let Some(next) = queue.recv().await
                {
                    waiting.push(next);
                }
            };
            let _ = time::timeout(GATHER_TIMEOUT, rest).await;
        }
        // The callers of these have given up.
        waiting.retain(|proposal: &Proposal| !proposal.answer.is_closed());
        usual = waiting.len();
        if usual > 0 {
            commit(&raft, std::mem::take(&mut waiting)).await;
        }
    }
}

fn has_followers(raft: &Raft) -> bool {
    let metrics = raft.metrics();
    metrics.borrow().membership_config.nodes().count() > 1
}

async fn commit(raft: &Raft, batch: Vec<Proposal>) {
    let parts = batch.into_iter().map(|it| (it.transaction, it.answer));
    let (transactions, answers): (Vec<_>, Vec<_>) = parts.unzip();
    match write(raft, transactions).await {
        Ok(outcomes) => {
            for (answer, outcome) in answers.into_iter().zip(outcomes) {
                let _ = answer.send(Ok(outcome));
            }
        }
        Err(error) => {
            for answer in answers {
                let _ = answer.send(Err(error.clone()));
            }
        }
    }
}

async fn write(raft: &Raft, transactions: Vec<Transaction>) -> Result<Vec<Outcome>, Unavailable> {
    let written = time::timeout(QUORUM_TIMEOUT, raft.client_write(transactions)).await;
    match written {
        Ok(Ok(response)) => Ok(response.data.all),
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => Err(to.into()),
        Ok(Err(RaftError::Fatal(_))) => Err(Unavailable::Closed),
        // openraft refuses changes of the membership only.
        Err(_) | Ok(Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(_)))) => {
            Err(Unavailable::NoQuorum)
        }
    }
}
