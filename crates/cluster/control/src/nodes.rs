//! Liveness of nodes.
//!
//! A node is alive by its heartbeats to the leader and by gossip. Each can be wrong alone: heartbeats end when a
//! session breaks, gossip fails on a busy machine. Together they detect failures quickly and reliably.
//!
//! Heartbeats that come in time cost the leader nothing: the session reports a *contact*, and later its end. Only nodes
//! without a contact have a deadline. So a heartbeat that a busy manager has yet to read counts against no node.

mod heartbeat;
mod names;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::Id;
use model::spec::ClusterSpec;

use crate::draft::Draft;
use crate::format9;
use crate::object::{Description, Kind, Node, NodeState, Origin, Reachability};
use crate::time::Time;
use crate::timers::Timers;
use crate::volumes::ties;
pub use heartbeat::HeartbeatPeriod;

/// Nodes that fail within this time fail together, in a small cluster.
const OUTAGE_WINDOW: Duration = Duration::from_secs(5);
/// How long a failure of many nodes is ignored: this manager is probably isolated itself.
const OUTAGE_DELAY: Duration = Duration::from_secs(15);
/// Time that nodes need for a new session after an outage, or after a stall of the leader, in a small cluster.
const RECOVERY: Duration = Duration::from_secs(4);

const GOSSIP_BLOCKED: &str = "gossip between this node and the leader is blocked: check that its port (7946 by default) is open for TCP and UDP";

/// Liveness of all nodes, as the leader sees it.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    liveness: BTreeMap<Id, Liveness>,
    /// Reports of nodes until they are committed.
    updates: BTreeMap<Id, NodeUpdate>,
    /// The period of heartbeats in the cluster's settings.
    stated: Duration,
    /// Nodes that the next decision examines.
    changed: BTreeSet<Id>,
    /// The times at which nodes without a contact are lost.
    deadlines: Timers,
    /// Present nodes whose deadline has passed.
    lost: BTreeSet<Id>,
    /// Start of a failure of many nodes.
    outage: Option<Time>,
    /// Until then no node is set to down.
    recovery: Time,
    /// Time since the last decision that says nothing about nodes.
    stall: Duration,
    /// Time of the last decision.
    decided: Time,
}

/// Signs of life of a node.
#[derive(Clone, Debug, Default)]
struct Liveness {
    /// Start of its silence; `None` if it has not been present in this term.
    heartbeat: Option<Time>,
    /// Whether it has found this leader.
    is_heard: bool,
    /// The numbers of its contacts. An old session may still be open beside a new one.
    contacts: BTreeSet<u64>,
    period: HeartbeatPeriod,
    gossip: GossipState,
    faults: Faults,
}

/// The end of a contact: a heartbeat is overdue, or the session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The number of the contact.
    pub contact: u64,
    /// The period that the node was told.
    pub period: HeartbeatPeriod,
    /// Time since the last heartbeat.
    pub length: Duration,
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
        let stated = self.stated;
        let liveness = self.change(node);
        // The state of gossip may have changed since the node was set to down, so the shorter time counts.
        let timeout = liveness.period.timeout(stated, GossipState::Dead);
        let is_recent = liveness
            .heartbeat
            .is_some_and(|last| now.since(last) < timeout);
        let is_in_time = liveness.is_heard && (is_recent || !liveness.contacts.is_empty());
        (liveness.heartbeat, liveness.is_heard) = (Some(now), true);
        !is_in_time || self.outage.is_some()
    }

    /// Returns the same as [`Self::handle_heartbeat`].
    pub(crate) fn handle_contact(&mut self, node: Id, contact: u64, now: Time) -> bool {
        let calls_for_decision = self.handle_heartbeat(node, now);
        self.change(node).contacts.insert(contact);
        calls_for_decision
    }

    pub(crate) fn handle_silence(&mut self, node: Id, silence: Silence, now: Time) {
        let liveness = self.liveness.get_mut(&node);
        let Some(liveness) = liveness.filter(|known| known.contacts.contains(&silence.contact))
        else {
            return;
        };
        liveness.contacts.remove(&silence.contact);
        // If the session has noticed the silence late, that was the fault of this manager.
        let length = silence.length.min(silence.period.overdue());
        liveness.heartbeat = liveness.heartbeat.max(Some(now.before(length)));
        liveness.period = silence.period;
        self.changed.insert(node);
    }

    pub(crate) fn handle_leave(&mut self, node: Id) {
        // Earlier signs of life do not count any more.
        *self.change(node) = Liveness::default();
        self.updates.insert(node, NodeUpdate::Leave);
    }

    pub(crate) fn handle_gossip(&mut self, node: Id, gossip: GossipState) {
        self.change(node).gossip = gossip;
    }

    pub(crate) fn handle_faults(&mut self, node: Id, faults: Faults) {
        self.change(node).faults = faults;
        self.updates.entry(node).or_insert(NodeUpdate::Faults);
    }

    fn change(&mut self, node: Id) -> &mut Liveness {
        self.changed.insert(node);
        self.liveness.entry(node).or_default()
    }

    pub(crate) const fn handle_stall(&mut self, length: Duration) {
        self.stall = self.stall.saturating_add(length);
    }

    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let now = draft.time();
        self.decided = now;
        let stated = draft
            .cluster()
            .map_or(ClusterSpec::HEARTBEAT, |cluster| cluster.spec.heartbeat);
        if std::mem::replace(&mut self.stated, stated) != stated {
            self.changed.extend(self.liveness.keys());
        }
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
                if *old != new && !old.is_empty() && draft.nodes_named(old).next().is_none() {
                    ties::follow_rename(draft, old, &new);
                    format9::follow_rename(draft, old, &new);
                }
                self.updates.insert(id, update);
            }
        }
        self.sync(draft);
        self.changed.extend(self.deadlines.expired(now));
        let changed = std::mem::take(&mut self.changed).into_iter();
        let found = Vec::from_iter(changed.filter_map(|id| Some((id, self.examine(draft, id)?))));
        if self.is_plausible(draft) {
            for id in std::mem::take(&mut self.lost) {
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

    /// Sets the deadline of a node, and notes whether it is lost. Returns its faults if it is down and has returned.
    fn examine(&mut self, draft: &Draft, id: Id) -> Option<Faults> {
        #[cfg(test)]
        crate::testing::visit_node();
        let liveness = self.liveness.get(&id);
        let end = liveness.and_then(|liveness| liveness.end(self.stated));
        let is_lost = end.is_some_and(|end| end <= draft.time());
        self.deadlines.set(id, end.filter(|_| !is_lost));
        self.lost.remove(&id);
        let (node, liveness) = draft.get::<Node>(id).zip(liveness)?;
        if node.is_present() && is_lost {
            self.lost.insert(id);
        }
        (node.status.state == NodeState::Down && !is_lost).then_some(liveness.faults)
    }

    /// Adds new nodes and drops removed ones. A new leader has no heartbeats yet, and gives every present node the full
    /// time. The time of a stall counts against no node.
    fn sync(&mut self, draft: &Draft) {
        let (now, period) = (draft.time(), HeartbeatPeriod::of(draft));
        for id in draft.changed(Kind::Node) {
            self.changed.insert(id);
            match draft.get::<Node>(id) {
                None => drop(self.liveness.remove(&id)),
                Some(node) if node.is_present() => {
                    let liveness = self.liveness.entry(id).or_default();
                    if liveness.heartbeat.is_none() {
                        (liveness.heartbeat, liveness.period) = (Some(now), period);
                    }
                }
                Some(_) => {}
            }
        }
        let stall = std::mem::take(&mut self.stall);
        if !stall.is_zero() {
            // In proportion: a leader with many slow rounds must still notice a dead node.
            let recovery = recovery(period).min(stall.saturating_mul(2));
            (self.outage, self.recovery) = (None, now.after(recovery));
            self.changed.extend(self.liveness.keys());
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
    fn is_plausible(&mut self, draft: &Draft) -> bool {
        let now = draft.time();
        let begin = self.outage.take().unwrap_or(now);
        if self.lost.is_empty() {
            return false;
        }
        let is_overdue = |id| {
            self.liveness
                .get(&id)
                .is_some_and(|known| known.is_overdue(now))
        };
        let period = HeartbeatPeriod::of(draft);
        let window = OUTAGE_WINDOW.max(period.confirmed());
        let (mut all, mut silent) = (0, 0);
        for node in draft.all::<Node>() {
            let has_just_gone = node.is_silent() && begin.since(node.status.since) < window;
            if has_just_gone || node.is_present() {
                let is_lost = self.lost.contains(&node.id);
                all += 1;
                silent += usize::from(has_just_gone || is_lost || is_overdue(node.id));
            }
        }
        if silent > 1 && silent * 3 > all {
            self.outage = Some(begin).filter(|it| now.since(*it) < OUTAGE_DELAY);
        } else {
            // Nodes return one by one, too.
            let rest = now.since(begin).min(recovery(period));
            self.recovery = self.recovery.max(now.after(rest));
        }
        self.outage.is_none() && self.recovery <= now
    }

    /// The time at which the next node has been silent for too long.
    pub(crate) fn due(&self) -> Option<Time> {
        let silent = self.deadlines.due().into_iter();
        let outage = self.outage.map(|it| it.after(OUTAGE_DELAY));
        let all = silent.chain(outage).chain([self.recovery]);
        // Nodes that are lost already need no further decision.
        all.filter(|end| *end > self.decided).min()
    }
}

fn recovery(period: HeartbeatPeriod) -> Duration {
    RECOVERY.max(period.confirmed())
}

impl Liveness {
    /// The time at which the node is lost without another heartbeat; `None` during a contact.
    fn end(&self, stated: Duration) -> Option<Time> {
        let timeout = self.period.timeout(stated, self.gossip);
        let end = self.heartbeat.map_or(Time(0), |last| last.after(timeout));
        self.contacts.is_empty().then_some(end)
    }

    fn is_overdue(&self, now: Time) -> bool {
        let is_old = |last| now.since(last) >= self.period.overdue();
        self.is_heard && self.contacts.is_empty() && self.heartbeat.is_some_and(is_old)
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
