//! Liveness of nodes.
//!
//! A node is alive by its heartbeats to the leader and by gossip. Each can be wrong alone: heartbeats end when a
//! session breaks, gossip fails on a busy machine. Together they detect failures quickly and reliably.

mod names;

use std::collections::BTreeMap;
use std::time::Duration;

use model::Id;
use model::spec::ClusterSpec;

use crate::draft::Draft;
use crate::format9;
use crate::object::{Description, Kind, Node, NodeState, Origin, Reachability};
use crate::time::Time;
use crate::volumes::ties;

/// Time without a heartbeat after which gossip decides that a node is dead.
const GOSSIP_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time after which a heartbeat is overdue. A node that fails together with a lost one has been silent for longer.
const OVERDUE: Duration = Duration::from_millis(800);
/// Nodes that fail within this time fail together.
const OUTAGE_WINDOW: Duration = Duration::from_secs(5);
/// How long a failure of many nodes is ignored: this manager is probably isolated itself.
const OUTAGE_DELAY: Duration = Duration::from_secs(15);
/// Time that nodes need for a new session after an outage, or after a stall of the leader.
const RECOVERY: Duration = Duration::from_secs(4);

const GOSSIP_BLOCKED: &str = "gossip between this node and the leader is blocked: check that its port (7946 by default) is open for TCP and UDP";

/// Liveness of all nodes, as the leader sees it.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    liveness: BTreeMap<Id, Liveness>,
    /// Reports of nodes until they are committed.
    updates: BTreeMap<Id, NodeUpdate>,
    timeouts: Timeouts,
    /// Start of a failure of many nodes.
    outage: Option<Time>,
    /// Until then no node is set to down.
    recovery: Time,
    /// Time since the last decision that says nothing about nodes.
    stall: Duration,
    /// Time of the last decision.
    decided: Time,
}

/// Times without a heartbeat after which a node is down, by its state in gossip.
#[derive(Clone, Copy, Debug, Default)]
struct Timeouts {
    alive: Duration,
    dead: Duration,
}

/// Signs of life of a node.
#[derive(Clone, Copy, Debug, Default)]
struct Liveness {
    /// Start of its silence; `None` if it has not been present in this term.
    heartbeat: Option<Time>,
    /// Whether it has found this leader.
    is_heard: bool,
    gossip: GossipState,
    faults: Faults,
}

/// Lasting faults of a node that sends heartbeats, as the leader observes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Gossip does not reach the node.
    pub gossip: bool,
    /// The node's manager does not follow the log.
    pub log: bool,
}

/// State of a node in gossip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GossipState {
    /// Alive, or unknown to gossip.
    #[default]
    Alive,
    Dead,
}

#[derive(Debug)]
enum NodeUpdate {
    /// The node has begun a session.
    Session(Box<Description>, Origin),
    /// The node leaves.
    Leave,
    /// The node has other [`Faults`].
    Faults,
}

impl Nodes {
    pub(crate) fn handle_session(
        &mut self,
        node: Id,
        mut description: Description,
        origin: Origin,
        now: Time,
    ) {
        /// Maximum length in bytes, as in DNS: messages about the node repeat it.
        const MAX_HOSTNAME: usize = 255;
        let hostname = &mut description.hostname;
        hostname.truncate(hostname.floor_char_boundary(MAX_HOSTNAME));
        self.handle_heartbeat(node, now);
        self.updates
            .insert(node, NodeUpdate::Session(Box::new(description), origin));
    }

    /// Returns whether the heartbeat calls for a decision: the node was lost, or may end a wait for many.
    pub(crate) fn handle_heartbeat(&mut self, node: Id, now: Time) -> bool {
        let liveness = self.liveness.entry(node).or_default();
        // The state of gossip may have changed since the node was set to down, so the shorter time counts.
        let is_in_time = liveness.is_heard
            && liveness
                .heartbeat
                .is_some_and(|it| now.since(it) < self.timeouts.dead);
        (liveness.heartbeat, liveness.is_heard) = (Some(now), true);
        !is_in_time || self.outage.is_some()
    }

    pub(crate) fn handle_leave(&mut self, node: Id) {
        // Earlier signs of life do not count any more.
        self.liveness.insert(node, Liveness::default());
        self.updates.insert(node, NodeUpdate::Leave);
    }

    pub(crate) fn handle_gossip(&mut self, node: Id, gossip: GossipState) {
        self.liveness.entry(node).or_default().gossip = gossip;
    }

    pub(crate) fn handle_faults(&mut self, node: Id, faults: Faults) {
        self.liveness.entry(node).or_default().faults = faults;
        self.updates.entry(node).or_insert(NodeUpdate::Faults);
    }

    pub(crate) const fn handle_stall(&mut self, length: Duration) {
        self.stall = self.stall.saturating_add(length);
    }

    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let now = draft.time();
        self.decided = now;
        self.timeouts = Timeouts::of(draft.cluster().map(|it| it.spec.heartbeat));
        for (id, update) in std::mem::take(&mut self.updates) {
            let Some(node) = draft.get::<Node>(id).cloned() else {
                continue;
            };
            let faults = self.liveness.get(&id).map(|it| it.faults);
            let next = update.applied(draft, &node, faults.unwrap_or_default());
            if next != *node {
                let (old, new) = (
                    &node.description.hostname,
                    next.description.hostname.clone(),
                );
                draft.put(next);
                let is_named = |node: &std::sync::Arc<Node>| node.description.hostname == *old;
                if *old != new && !old.is_empty() && !draft.all::<Node>().any(is_named) {
                    ties::follow_rename(draft, old, &new);
                    format9::follow_rename(draft, old, &new);
                }
                self.updates.insert(id, update);
            }
        }
        self.sync(draft);
        let (mut lost, mut found) = (Vec::new(), Vec::new());
        for (id, liveness) in &self.liveness {
            let is_lost = liveness.end(self.timeouts) <= now;
            match draft.get::<Node>(*id) {
                Some(node) if node.is_present() && is_lost => lost.push(*id),
                Some(node) if node.status.state == NodeState::Down && !is_lost => {
                    found.push((*id, liveness.faults));
                }
                _ => {}
            }
        }
        if self.is_plausible(draft, &lost) {
            for id in lost {
                draft.change(id, |node: &mut Node| node.set_silent(now));
            }
        }
        for (id, faults) in found {
            draft.change(id, |node: &mut Node| {
                let problem = node.description.problem().to_owned();
                set_present(node, &problem, faults, now);
            });
        }
    }

    /// Adds new nodes and drops removed ones. A new leader has no heartbeats yet, and gives every present node the full
    /// time. The time of a stall counts against no node.
    fn sync(&mut self, draft: &Draft) {
        let now = draft.time();
        for id in draft.changed(Kind::Node) {
            match draft.get::<Node>(id) {
                None => drop(self.liveness.remove(&id)),
                Some(node) if node.is_present() => {
                    let liveness = self.liveness.entry(id).or_default();
                    liveness.heartbeat.get_or_insert(now);
                }
                Some(_) => {}
            }
        }
        let stall = std::mem::take(&mut self.stall);
        if !stall.is_zero() {
            // In proportion: a leader with many slow rounds must still notice a dead node.
            let recovery = RECOVERY.min(stall.saturating_mul(2));
            (self.outage, self.recovery) = (None, now.after(recovery));
            for (id, liveness) in &mut self.liveness {
                let node = draft.get::<Node>(*id);
                let shifted = liveness
                    .heartbeat
                    .map_or(now, |it| now.min(it.after(stall)));
                liveness.heartbeat = node.filter(|it| it.is_present()).map(|_| shifted);
            }
        }
    }

    /// Whether the lost nodes are set to down now. The leader waits if more than a third of all nodes have fallen
    /// silent together. Gossip confirms such failures one by one, so overdue heartbeats count, too.
    fn is_plausible(&mut self, draft: &Draft, lost: &[Id]) -> bool {
        let now = draft.time();
        let begin = self.outage.take().unwrap_or(now);
        if lost.is_empty() {
            return false;
        }
        let is_overdue = |id| {
            let liveness = self.liveness.get(&id).filter(|it| it.is_heard);
            let heartbeat = liveness.and_then(|it| it.heartbeat);
            heartbeat.is_some_and(|it| now.since(it) >= OVERDUE)
        };
        let (mut all, mut silent) = (0, 0);
        for node in draft.all::<Node>() {
            let has_just_gone = node.is_silent() && begin.since(node.status.since) < OUTAGE_WINDOW;
            if has_just_gone || node.is_present() {
                let is_lost = lost.binary_search(&node.id).is_ok();
                all += 1;
                silent += usize::from(has_just_gone || is_lost || is_overdue(node.id));
            }
        }
        if silent > 1 && silent * 3 > all {
            self.outage = Some(begin).filter(|it| now.since(*it) < OUTAGE_DELAY);
        } else {
            // Nodes return one by one, too.
            let rest = now.since(begin).min(RECOVERY);
            self.recovery = self.recovery.max(now.after(rest));
        }
        self.outage.is_none() && self.recovery <= now
    }

    /// The time at which the next node has been silent for too long.
    pub(crate) fn due(&self) -> Option<Time> {
        let silent = self.liveness.values().map(|it| it.end(self.timeouts));
        let outage = self.outage.map(|it| it.after(OUTAGE_DELAY));
        let all = silent.chain(outage).chain([self.recovery]);
        // Nodes that are lost already need no further decision.
        all.filter(|end| *end > self.decided).min()
    }
}

impl Timeouts {
    /// Three periods, as in Swarm. Gossip shortens that unless the operator has asked for more than the default.
    fn of(period: Option<Duration>) -> Self {
        let default = ClusterSpec::HEARTBEAT;
        let period = period.unwrap_or(default);
        let alive = period.saturating_mul(3).max(GOSSIP_TIMEOUT);
        let dead = if period > default {
            alive
        } else {
            GOSSIP_TIMEOUT
        };
        Self { alive, dead }
    }
}

impl Liveness {
    /// The time at which the node is lost without another heartbeat.
    fn end(&self, timeouts: Timeouts) -> Time {
        let timeout = match self.gossip {
            GossipState::Alive => timeouts.alive,
            GossipState::Dead => timeouts.dead,
        };
        self.heartbeat.map_or(Time(0), |it| it.after(timeout))
    }
}

impl NodeUpdate {
    /// The node after the report.
    fn applied(&self, draft: &Draft, node: &Node, faults: Faults) -> Node {
        let now = draft.time();
        let mut next = node.clone();
        match self {
            Self::Session(description, origin) => {
                next.description = (**description).clone();
                next.status.address = origin.address;
                next.status.authority = origin.authority.clone();
                let problem = names::settle(draft, node, &mut next.description);
                set_present(&mut next, &problem, faults, now);
            }
            Self::Leave => next.set_left(now),
            Self::Faults if !node.is_present() => {}
            Self::Faults if node.status.state == NodeState::Ready => {
                set_present(&mut next, "", faults, now);
            }
            Self::Faults => set_present(&mut next, &node.status.message, faults, now),
        }
        next
    }
}

/// Marks a node as present. A node with a problem gets no tasks, and keeps those that it has. One without gossip stays
/// ready: the fault may be the leader's.
fn set_present(node: &mut Node, problem: &str, faults: Faults, now: Time) {
    match problem {
        "" if faults.gossip => node.set_state(NodeState::Ready, GOSSIP_BLOCKED, now),
        "" => node.set_state(NodeState::Ready, "", now),
        problem => node.set_state(NodeState::Unknown, problem, now),
    }
    if let Some(manager) = &mut node.manager {
        manager.reachability = if faults.log {
            Reachability::Unreachable
        } else {
            Reachability::Reachable
        };
    }
}

#[cfg(test)]
mod tests;
