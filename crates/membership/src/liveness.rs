//! Reports to the leader which nodes gossip considers dead.

use std::collections::BTreeMap;
use std::time::Duration;

use control::{GossipState, Node};
use members::Presence;
use model::Id;
use raft::{Manager, NodeReport};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// Interval at which gossip is checked.
const INTERVAL: Duration = Duration::from_millis(100);
/// A manager that has answered the leader within this time is alive, whatever gossip says: after a restart it takes part
/// in Raft before it gossips and has found the leader. Shorter than gossip needs to notice a failure.
const RAFT_SILENCE: Duration = Duration::from_millis(500);

/// Runs until it is dropped.
pub(super) async fn run(manager: Manager, gossip: watch::Receiver<Option<members::Cluster>>) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reported: BTreeMap<Id, GossipState> = BTreeMap::new();
    loop {
        ticks.tick().await;
        let cluster = gossip.borrow().clone();
        let Some(cluster) = cluster.filter(|_| manager.leads()) else {
            // A new leader has no reports yet.
            reported.clear();
            continue;
        };
        let snapshot = cluster.snapshots().borrow().clone();
        let presence = |node: &Node| {
            let name = node.description.hostname.parse().ok()?;
            Some(snapshot.liveness.get(&name)?.presence)
        };
        let follows = |node: &Node| {
            let member = node.manager.as_ref();
            let silence = member.and_then(|it| manager.silence(it.raft));
            silence.is_some_and(|it| it < RAFT_SILENCE)
        };
        for node in manager.state().all::<Node>() {
            let gossip = match presence(node) {
                Some(Presence::Dead | Presence::Left) if !follows(node) => GossipState::Dead,
                Some(_) | None => GossipState::Alive,
            };
            if reported.insert(node.id, gossip).unwrap_or_default() != gossip {
                manager.report(NodeReport::Gossip(node.id, gossip)).await;
            }
        }
    }
}
