//! Reports to the leader which nodes gossip considers dead, and which have lasting faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use control::{Faults, GossipState, Node, NodeState, State};
use model::Id;
use raft::{Manager, NodeReport};
use swim::Presence;
use tokio::sync::watch;

/// Interval at which gossip is checked.
const INTERVAL: Duration = Duration::from_millis(100);
/// A manager that has answered the leader within this time is alive, whatever gossip says: after a restart it takes part
/// in Raft before it gossips and has found the leader. Shorter than gossip needs to notice a failure.
const RAFT_SILENCE: Duration = Duration::from_millis(500);

/// Number of checks, 10 s, after which a fault is reported. Unlike a time, it does not count stalls of this manager.
const LASTING: u32 = 100;
/// A manager that has not answered the leader for this long does not follow the log.
const RAFT_TIMEOUT: Duration = Duration::from_secs(2);

/// Observations of one node.
#[derive(Debug, Default)]
struct Observations {
    gossip: GossipState,
    faults: Faults,
    /// Numbers of failed checks in a row.
    without_gossip: u32,
    without_log: u32,
    /// Log index that its manager has to store next. A manager with a full disk answers, and stores nothing.
    awaited: u64,
}

/// Runs until it is dropped.
pub(super) async fn run(manager: Manager, mut gossip: watch::Receiver<Option<swim::Cluster>>) {
    let mut ticks = tick::interval(INTERVAL);
    let mut observed: BTreeMap<Id, Observations> = BTreeMap::new();
    let mut leadership = manager.leadership();
    let mut term = leadership.borrow().clone();
    // The input of the last check, and the nodes for which the same input may give another result.
    let (mut checked, mut unsettled) = (None::<(State, Arc<_>)>, BTreeSet::new());
    loop {
        ticks.tick().await;
        let now = leadership.borrow_and_update().clone();
        if std::mem::replace(&mut term, now) != term {
            // A new leader has no reports yet.
            observed.clear();
            checked = None;
        }
        let cluster = gossip.borrow_and_update().clone();
        let Some(cluster) = cluster.filter(|_| term.is_leader()) else {
            continue;
        };
        let mut snapshots = cluster.snapshots();
        let snapshot = snapshots.borrow_and_update().clone();
        let presence = |node: &Node| {
            let name: model::NodeName = node.description.hostname.parse().ok()?;
            Some(snapshot.liveness.get(&name)?.presence)
        };
        let (leader, index) = (manager.leader(), manager.index());
        let state = State::clone(&manager.state());
        let last = checked.replace((state.clone(), snapshot.liveness.clone()));
        match last.filter(|(_, liveness)| Arc::ptr_eq(liveness, &snapshot.liveness)) {
            Some((known, _)) => {
                unsettled.extend(state.changed_since::<Node>(&known).map(|node| node.id))
            }
            None => unsettled.extend(state.all::<Node>().map(|node| node.id)),
        }
        for id in std::mem::take(&mut unsettled) {
            let Some(node) = state.get::<Node>(id) else {
                observed.remove(&id);
                continue;
            };
            let member = node.manager.as_ref().map(|it| it.raft);
            if member.is_some() && member == leader {
                continue;
            }
            let silence = member.and_then(|it| manager.silence(it));
            let answers = |within| silence.is_some_and(|it| it < within);
            let known = observed.entry(node.id).or_default();
            let gossip = match presence(node) {
                Some(Presence::Dead | Presence::Left) if !answers(RAFT_SILENCE) => {
                    GossipState::Dead
                }
                Some(_) | None => GossipState::Alive,
            };
            if std::mem::replace(&mut known.gossip, gossip) != gossip {
                manager.report(NodeReport::Gossip(node.id, gossip)).await;
            }
            let is_ready = node.status.state == NodeState::Ready;
            let gossips = !is_ready || presence(node) == Some(Presence::Alive);
            let stored = member.map_or(Some(index), |it| {
                manager.stored_by(it).filter(|_| answers(RAFT_TIMEOUT))
            });
            if let Some(faults) = known.check(gossips, stored, index) {
                manager.report(NodeReport::Faults(node.id, faults)).await;
            }
            if member.is_some() || (1..LASTING).contains(&known.without_gossip) {
                unsettled.insert(node.id);
            }
        }
        if unsettled.is_empty() {
            tokio::select! {
                _ = manager.changed(index) => {}
                _ = snapshots.changed() => {}
                _ = gossip.changed() => {}
                _ = leadership.changed() => {}
            }
        }
    }
}

impl Observations {
    /// Counts a check; returns the faults if they have changed. `stored` is the log index of the node's manager if it
    /// answers, and `index` that of the leader.
    fn check(&mut self, gossips: bool, stored: Option<u64>, index: u64) -> Option<Faults> {
        let follows = stored.is_some_and(|it| it >= self.awaited);
        if follows {
            self.awaited = index;
        }
        let lasts = |count: &mut u32, is_well: bool| {
            *count = if is_well { 0 } else { count.saturating_add(1) };
            *count >= LASTING
        };
        let faults = Faults {
            gossip: lasts(&mut self.without_gossip, gossips),
            log: lasts(&mut self.without_log, follows),
        };
        (std::mem::replace(&mut self.faults, faults) != faults).then_some(faults)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reports of 300 checks, during each of which the leader appends an entry.
    fn reports(node: impl Fn(u64) -> (bool, Option<u64>)) -> Vec<(u64, bool, bool)> {
        let mut observations = Observations::default();
        let check = |index| {
            let (gossips, stored) = node(index);
            let faults = observations.check(gossips, stored, index)?;
            Some((index, faults.gossip, faults.log))
        };
        (1..=300).filter_map(check).collect()
    }

    #[test]
    fn a_manager_that_stores_nothing_is_reported_and_one_that_lags_is_not() {
        assert_eq!(reports(|it| (true, Some(it.saturating_sub(50)))), []);
        assert_eq!(reports(|_| (true, None)), [(100, false, true)]);
        let full = |index| (true, Some(if index < 200 { 0 } else { index }));
        assert_eq!(reports(full), [(101, false, true), (200, false, false)]);
    }

    #[test]
    fn gossip_is_reported_as_blocked_only_if_that_lasts() {
        assert_eq!(reports(|it| (it % 90 == 0, Some(it))), []);
        assert_eq!(reports(|it| (false, Some(it))), [(100, true, false)]);
    }
}
