//! Pre-vote (Ongaro, "Consensus: Bridging Theory and Practice", §9.6), which openraft 0.9 lacks.
//!
//! A member that is cut off, or has stalled, must not raise its term: the leader would step down as soon as it hears of
//! that term. So a member becomes a candidate only if a quorum has no leader either, or if the leader's process has ended
//! and a quorum is reachable.

use std::collections::BTreeSet;

use formats::Format;
use tokio::time::Instant;

use crate::elections::LEASE;
use crate::log::QUORUM_TIMEOUT;
use crate::poll::Poll;
use crate::transport::Transport;
use crate::wire::{Raft, Request};

/// Whether this member may become a candidate.
pub(crate) async fn is_granted(raft: &Raft, transport: (&dyn Transport, Format)) -> bool {
    ask(raft, transport, || Request::PreVote, |it| it == Some(true)).await
}

/// Whether a quorum answers at all. This also opens connections, which between distant members takes longer than a vote.
pub(crate) async fn reaches_quorum(raft: &Raft, transport: (&dyn Transport, Format)) -> bool {
    ask(raft, transport, || Request::Presence, |_| true).await
}

/// Whether this member and those that agree are a quorum.
async fn ask(
    raft: &Raft,
    transport: (&dyn Transport, Format),
    request: fn() -> Request,
    agrees: fn(Option<bool>) -> bool,
) -> bool {
    let mut poll = Poll::start(raft, transport, request);
    let mut granted = BTreeSet::from([raft.metrics().borrow().id]);
    let mut deadline = Instant::now() + QUORUM_TIMEOUT;
    while !poll.is_quorum(&granted) {
        match poll.next(deadline).await {
            Some((id, Ok(answer))) if agrees(answer) => drop(granted.insert(id)),
            // This member may agree next time: a silent one must not delay that.
            Some(_) => deadline = deadline.min(Instant::now() + LEASE),
            None => return false,
        }
    }
    true
}
