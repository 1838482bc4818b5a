//! Group commit: proposals that arrive during a write form the next entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use control::Transaction;
use openraft::error::{ClientWriteError, RaftError};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time;

use crate::log::{QUORUM_TIMEOUT, Unavailable};
use crate::wire::{Outcome, Raft};

/// A transaction with the channel for its outcome.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) transaction: Transaction,
    pub(crate) answer: Answer,
}

type Answer = oneshot::Sender<Result<Outcome, Unavailable>>;

/// Maximum number of transactions in an entry.
const MAX_TRANSACTIONS: usize = 64;

/// How long an entry waits for as many proposals as were under way with the one before: clients that were answered together
/// often propose together again. Every entry costs an fsync on each manager. tokio rounds this up, to 2 ms at most.
const GATHER_TIMEOUT: Duration = Duration::from_millis(1);
/// Fewer proposals are not waited for: two are usually a command and the leader's decision on it.
const MIN_GATHERED: usize = 3;

/// Queues proposals. Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    queue: mpsc::Sender<Proposal>,
    gather: Arc<Gather>,
}

#[derive(Debug)]
pub(crate) struct Receiver {
    queue: mpsc::Receiver<Proposal>,
    gather: Arc<Gather>,
}

/// Wakes the receiver once for an entry, instead of for each of its proposals.
#[derive(Debug, Default)]
struct Gather {
    /// The length of the queue that the receiver waits for.
    wanted: AtomicUsize,
    reached: Notify,
}

pub(crate) fn queue() -> (Sender, Receiver) {
    let (sender, queue) = mpsc::channel(4 * MAX_TRANSACTIONS);
    let gather = Arc::<Gather>::default();
    let sender = Sender {
        queue: sender,
        gather: gather.clone(),
    };
    (sender, Receiver { queue, gather })
}

impl Sender {
    pub(crate) async fn send(&self, proposal: Proposal) -> Result<(), Unavailable> {
        let queued = self.queue.send(proposal).await;
        queued.map_err(|_| Unavailable::Closed)?;
        let length = self.queue.max_capacity() - self.queue.capacity();
        if length >= self.gather.wanted.load(Ordering::SeqCst) {
            self.gather.reached.notify_waiters();
        }
        Ok(())
    }
}

impl Receiver {
    /// The proposals for the next entry; none when all senders are dropped. `under_way` is their number during the last write.
    async fn next(&mut self, under_way: usize) -> Vec<Proposal> {
        let expected = under_way.min(MAX_TRANSACTIONS);
        let mut batch = Vec::with_capacity(expected);
        self.queue.recv_many(&mut batch, MAX_TRANSACTIONS).await;
        if expected >= MIN_GATHERED && (1..expected).contains(&batch.len()) {
            self.wait_for(expected - batch.len()).await;
            let queued = std::iter::from_fn(|| self.queue.try_recv().ok());
            batch.extend(queued.take(MAX_TRANSACTIONS - batch.len()));
        }
        batch
    }

    /// Waits until the queue has this length, or for [`GATHER_TIMEOUT`].
    async fn wait_for(&self, length: usize) {
        let reached = self.gather.reached.notified();
        self.gather.wanted.store(length, Ordering::SeqCst);
        if self.queue.len() < length {
            let _ = time::timeout(GATHER_TIMEOUT, reached).await;
        }
    }
}

/// Writes queued proposals until all senders are dropped.
pub(crate) async fn run(raft: Raft, mut receiver: Receiver) {
    let mut under_way = 0;
    loop {
        let batch = receiver.next(std::mem::take(&mut under_way)).await;
        if batch.is_empty() {
            return;
        }
        // The callers of closed channels have given up.
        let batch = batch.into_iter().filter(|it| !it.answer.is_closed());
        let (transactions, answers): (Vec<_>, Vec<_>) =
            batch.map(|it| (it.transaction, it.answer)).unzip();
        if answers.is_empty() {
            continue;
        }
        let outcomes = write(&raft, transactions).await;
        // Before the answers, after which a client could count twice.
        under_way = answers.len() + receiver.queue.len();
        answer(answers, outcomes);
    }
}

fn answer(answers: Vec<Answer>, outcomes: Result<Vec<Outcome>, Unavailable>) {
    match outcomes {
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

#[cfg(test)]
mod tests {
    use control::Time;
    use model::Id;
    use tokio::time::Instant;

    use super::*;

    /// Size of the next entry and the time until it is complete, when proposals come one by one.
    async fn gather(under_way: usize, coming: usize) -> (usize, Duration) {
        let (sender, mut receiver) = queue();
        let propose = async {
            for _ in 0..coming {
                tokio::task::yield_now().await;
                let transaction = Transaction {
                    id: Id::new(1),
                    time: Time(0),
                    changes: Vec::new(),
                    format: None,
                };
                let answer = oneshot::channel().0;
                sender
                    .send(Proposal {
                        transaction,
                        answer,
                    })
                    .await
                    .unwrap();
            }
        };
        let begin = Instant::now();
        let (batch, ()) = tokio::join!(biased; receiver.next(under_way), propose);
        (batch.len(), begin.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_waits_for_the_expected_proposals_and_no_longer() {
        assert_eq!(gather(5, 5).await, (5, Duration::ZERO));
        assert_eq!(gather(5, 4).await, (4, GATHER_TIMEOUT));
        assert_eq!(gather(2, 1).await, (1, Duration::ZERO));
        assert_eq!(gather(200, 200).await, (MAX_TRANSACTIONS, Duration::ZERO));
    }
}
