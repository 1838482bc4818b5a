//! Reconnects members that have lost each other by a partition, a suspended process, or lost messages.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gossip::Rng;
use model::NodeName;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::member_table::{Peer, Presence, Roster};
use crate::membership::{MemberEvent, Membership};

/// Approximate interval at which each dead member is probed, by all others together.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of dead members that a node probes at a time.
const MAX_PROBES: usize = 4;
/// Number of probes before a member counts as dead: all at once, so that they cost no extra time.
const FINAL_PROBES: usize = 4;
/// How long the lists of two members may differ before they are exchanged: longer than an update takes to reach all
/// members.
const SETTLE: Duration = Duration::from_millis(700);

/// Probes dead members, and joins those that answer.
///
/// memberlist does neither: it would never notice that a partition has healed.
pub(crate) async fn probe_dead(
    membership: Membership,
    mut roster: watch::Receiver<Arc<Roster>>,
    mut rng: Rng,
) {
    let died = |roster: &Arc<Roster>| roster.values().any(|peer| peer.presence == Presence::Dead);
    while roster.wait_for(died).await.is_ok() {
        sleep(PROBE_INTERVAL).await;
        let known = roster.borrow().clone();
        let is = |presence| move |(_, peer): &(&NodeName, &Arc<Peer>)| peer.presence == presence;
        let dead: Vec<_> = known.iter().filter(is(Presence::Dead)).collect();
        let members = known.iter().filter(is(Presence::Alive)).count() + 1;
        // All live members do the same. Each probes its share, rounded at random.
        let rest = usize::from(rng.below(members) < dead.len() % members);
        let share = (dead.len() / members + rest).min(MAX_PROBES);
        for _ in 0..share {
            let (name, peer) = dead[rng.below(dead.len())];
            tokio::spawn(welcome(membership.clone(), name.to_string(), peer.address));
        }
    }
}

async fn welcome(membership: Membership, name: String, address: SocketAddr) {
    if membership.answers(&name, address).await
        && let Err(error) = membership.join(address).await
    {
        tracing::debug!(%error, "join a member that is back");
    }
}

/// Probes a member that memberlist considers dead, and reports if it does not answer.
///
/// A node sometimes receives a suspicion but misses its refutation. So a member that still answers
/// is not dead: it is sent the suspicion, and refutes it to all.
pub(crate) async fn last_call(
    membership: Membership,
    name: NodeName,
    roster: watch::Receiver<Arc<Roster>>,
    events: mpsc::Sender<MemberEvent>,
) {
    loop {
        let peer = roster.borrow().get(&name).cloned();
        let Some(peer) = peer.filter(|peer| peer.doubted) else {
            return;
        };
        let address = peer.address;
        let mut calls = JoinSet::new();
        for _ in 0..FINAL_PROBES {
            let (membership, name) = (membership.clone(), name.to_string());
            calls.spawn(async move { membership.answers(&name, address).await });
        }
        let mut answered = false;
        while let Some(call) = calls.join_next().await
            && !answered
        {
            answered = call.unwrap_or(false);
        }
        if !answered {
            let _ = events.send(MemberEvent::Dead(name)).await;
            return;
        }
        if let Err(error) = membership.join(address).await {
            tracing::debug!(%error, "notify a member that it was declared dead");
        }
        sleep(SETTLE).await;
    }
}

/// Exchanges lists with members whose list differs from this node's, unless the difference disappears by itself.
///
/// memberlist exchanges them with one random member every 30 s, and its updates are lost at times.
pub(crate) async fn compare(
    membership: Membership,
    mut differing: mpsc::Receiver<SocketAddr>,
    digest: Arc<AtomicU64>,
) {
    while let Some(member) = differing.recv().await {
        let before = digest.load(Ordering::Relaxed);
        sleep(SETTLE).await;
        // Reports since then are about the same difference.
        while differing.try_recv().is_ok() {}
        if digest.load(Ordering::Relaxed) == before
            && let Err(error) = membership.join(member).await
        {
            tracing::debug!(%error, "exchange members");
        }
    }
}
