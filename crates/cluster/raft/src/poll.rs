//! One request to every other voter, and whether some of them are a quorum.

use std::collections::BTreeSet;

use formats::Format;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::transport::{Transport, Unreachable};
use crate::wire::{Raft, Request};
use crate::{leadership, network};

/// A voter's ID and its answer, which is `None` if it is malformed.
type Answer<T> = (u64, Result<Option<T>, Unreachable>);

/// Requests in flight. Dropping the poll cancels them.
pub(crate) struct Poll<T> {
    /// The voters; two sets while the membership changes.
    voters: Vec<BTreeSet<u64>>,
    answers: JoinSet<Answer<T>>,
}

impl<T: DeserializeOwned + Send + 'static> Poll<T> {
    /// Sends the request to every voter except this member.
    pub(crate) fn start(
        raft: &Raft,
        transport: (&dyn Transport, Format),
        request: fn() -> Request,
    ) -> Self {
        let now = raft.metrics().borrow().clone();
        let members = now.membership_config.membership();
        let others = members.voter_ids().filter(|it| *it != now.id);
        let mut answers = JoinSet::new();
        for other in others.filter_map(|it| leadership::member(&now, it)) {
            let mut request = network::ask(transport, &other, request());
            answers.spawn(async move { (other.id, request.answer().await) });
        }
        Self {
            voters: members.get_joint_config().clone(),
            answers,
        }
    }

    /// The next answer; `None` after the last one and after the deadline.
    pub(crate) async fn next(&mut self, deadline: Instant) -> Option<Answer<T>> {
        loop {
            if let Ok(answer) = timeout_at(deadline, self.answers.join_next())
                .await
                .ok()??
            {
                return Some(answer);
            }
        }
    }

    /// Whether these members are a majority of every set of voters.
    pub(crate) fn is_quorum(&self, members: &BTreeSet<u64>) -> bool {
        let mut sets = self.voters.iter();
        sets.all(|voters| 2 * voters.intersection(members).count() > voters.len())
    }
}
