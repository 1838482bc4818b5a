//! Liveness of nodes.
//!
//! A node is alive by its heartbeats to the leader and by gossip. Each can be wrong alone: heartbeats end when a
//! session breaks, gossip fails on a busy machine. Together they detect failures quickly and reliably.

mod names;

use std::collections::BTreeMap;
use std::time::Duration;

use model::Id;

use crate::draft::Draft;
use crate::object::{Description, Kind, Node, NodeState, NodeStatus, Origin};
use crate::time::Time;

/// Time without a heartbeat after which gossip decides that a node is dead.
const GOSSIP_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time without a heartbeat after which a node is down even if gossip says otherwise.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);
/// Nodes that fail within this time fail together.
const OUTAGE_WINDOW: Duration = Duration::from_secs(5);
/// How long a failure of many nodes is ignored: this manager is probably isolated itself.
const OUTAGE_DELAY: Duration = Duration::from_secs(15);

/// Liveness of all nodes, as the leader sees it.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    liveness: BTreeMap<Id, Liveness>,
    /// Reports of nodes until they are committed.
    updates: BTreeMap<Id, NodeUpdate>,
    /// Until then no node is set to down.
    outage_until: Option<Time>,
    /// Time of the last decision.
    decided: Time,
}

/// Signs of life of a node.
#[derive(Clone, Copy, Debug, Default)]
struct Liveness {
    heartbeat: Time,
    gossip: GossipState,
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

    pub(crate) fn handle_heartbeat(&mut self, node: Id, now: Time) {
        self.liveness.entry(node).or_default().heartbeat = now;
    }

    pub(crate) fn handle_leave(&mut self, node: Id) {
        // Earlier signs of life do not count any more.
        self.liveness.insert(node, Liveness::default());
        self.updates.insert(node, NodeUpdate::Leave);
    }

    pub(crate) fn handle_gossip(&mut self, node: Id, gossip: GossipState) {
        self.liveness.entry(node).or_default().gossip = gossip;
    }

    pub(crate) fn handle_clock_step(&mut self, step: Duration) {
        for liveness in self.liveness.values_mut() {
            liveness.heartbeat = liveness.heartbeat.after(step);
        }
    }

    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        self.sync(draft);
        let now = draft.time();
        self.decided = now;
        for (id, update) in std::mem::take(&mut self.updates) {
            let Some(node) = draft.get::<Node>(id).cloned() else {
                continue;
            };
            let next = update.applied(draft, &node);
            if next != *node {
                draft.put(next);
                self.updates.insert(id, update);
            }
        }
        let (mut lost, mut found) = (Vec::new(), Vec::new());
        for (id, liveness) in &self.liveness {
            match draft.get::<Node>(*id) {
                Some(node) if node.is_present() && liveness.is_lost(now) => lost.push(*id),
                Some(node) if node.status.state == NodeState::Down && !liveness.is_lost(now) => {
                    found.push(*id);
                }
                _ => {}
            }
        }
        if self.is_plausible(draft, lost.len()) {
            for id in lost {
                draft.change(id, |node: &mut Node| {
                    node.set_state(NodeState::Down, "heartbeat failure", now);
                });
            }
        }
        for id in found {
            draft.change(id, |node: &mut Node| {
                let problem = node.description.problem().to_owned();
                node.set_present(&problem, now);
            });
        }
    }

    /// Adds new nodes and drops removed ones. A new leader has no heartbeats yet, and gives every present node the full
    /// time.
    fn sync(&mut self, draft: &Draft) {
        for id in draft.changed(Kind::Node) {
            let Some(node) = draft.get::<Node>(id) else {
                self.liveness.remove(&id);
                continue;
            };
            self.liveness.entry(id).or_insert(Liveness {
                heartbeat: if node.is_present() {
                    draft.time()
                } else {
                    Time::default()
                },
                gossip: GossipState::Alive,
            });
        }
    }

    /// Whether so many nodes can have failed, or the leader should wait.
    fn is_plausible(&mut self, draft: &Draft, lost: usize) -> bool {
        let now = draft.time();
        let has_just_gone = |status: &NodeStatus| {
            status.state == NodeState::Down && now.since(status.since) < OUTAGE_WINDOW
        };
        let gone = draft.all::<Node>().filter(|it| has_just_gone(&it.status));
        let together = gone.count() + lost;
        let is_much = lost > 0 && together > 1 && together * 3 > self.liveness.len();
        self.outage_until = is_much.then(|| self.outage_until.unwrap_or(now.after(OUTAGE_DELAY)));
        self.outage_until.is_none_or(|end| end <= now)
    }

    /// The time at which the next node has been silent for too long.
    pub(crate) fn due(&self) -> Option<Time> {
        let silent = self.liveness.values().map(Liveness::end);
        // Nodes that are lost already need no further decision.
        let silent = silent.filter(|end| *end > self.decided);
        silent.chain(self.outage_until).min()
    }
}

impl Liveness {
    /// The time at which the node is lost without another heartbeat.
    fn end(&self) -> Time {
        self.heartbeat.after(match self.gossip {
            GossipState::Alive => HEARTBEAT_TIMEOUT,
            GossipState::Dead => GOSSIP_TIMEOUT,
        })
    }

    fn is_lost(&self, now: Time) -> bool {
        self.end() <= now
    }
}

impl NodeUpdate {
    /// The node after the report.
    fn applied(&self, draft: &Draft, node: &Node) -> Node {
        let now = draft.time();
        let mut next = node.clone();
        match self {
            Self::Session(description, origin) => {
                next.description = (**description).clone();
                next.status.address = origin.address;
                next.status.authority = origin.authority.clone();
                let problem = names::settle(draft, node, &mut next.description);
                next.set_present(&problem, now);
            }
            Self::Leave => next.set_state(NodeState::Down, "it has left the cluster", now),
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use model::HostNetworks;

    use super::*;
    use crate::testing::World;

    /// Lets time pass in steps of half a second, with heartbeats of all nodes but `silent` and a decision in each.
    fn pass(world: &mut World, nodes: &mut Nodes, halves: u32, silent: &[u128]) {
        for _ in 0..halves {
            world.wait(Duration::from_millis(500));
            let ids: Vec<Id> = world.state.all::<Node>().map(|node| node.id).collect();
            for id in ids {
                if !silent.iter().any(|number| Id::new(*number) == id) {
                    nodes.handle_heartbeat(id, world.time);
                }
            }
            world.decide(|draft| nodes.decide(draft));
        }
    }

    fn state(world: &World, number: u128) -> NodeState {
        world
            .state
            .get::<Node>(Id::new(number))
            .unwrap()
            .status
            .state
    }

    #[test]
    fn a_node_is_down_after_moments_if_gossip_agrees_and_else_after_long_silence() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        pass(&mut world, &mut nodes, 2, &[]);
        nodes.handle_gossip(Id::new(1), GossipState::Dead);
        pass(&mut world, &mut nodes, 2, &[1, 2]);
        assert_eq!(state(&world, 1), NodeState::Ready);
        pass(&mut world, &mut nodes, 1, &[1, 2]);
        assert_eq!(state(&world, 1), NodeState::Down);
        pass(&mut world, &mut nodes, 26, &[1, 2]);
        assert_eq!(state(&world, 2), NodeState::Ready);
        pass(&mut world, &mut nodes, 1, &[1, 2]);
        assert_eq!(state(&world, 2), NodeState::Down);
    }

    #[test]
    fn who_is_dead_by_gossip_and_sends_heartbeats_is_ready() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        nodes.handle_gossip(Id::new(1), GossipState::Dead);
        pass(&mut world, &mut nodes, 40, &[]);
        assert_eq!(state(&world, 1), NodeState::Ready);
    }

    fn connect(world: &mut World, nodes: &mut Nodes, (number, name): (u128, &str), problem: &str) {
        let description = Description {
            hostname: name.to_owned(),
            ..Description::default()
        };
        let description = description.reporting(&HostNetworks::default(), problem);
        let origin = Origin {
            address: [192, 0, 2, 1].into(),
            authority: crate::ca::KeyId::default(),
        };
        nodes.handle_session(Id::new(number), description, origin, world.time);
        world.decide(|draft| nodes.decide(draft));
    }

    #[test]
    fn a_node_that_cannot_run_tasks_says_why_and_is_not_ready() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        connect(&mut world, &mut nodes, (1, "n1"), "no kernel for it");
        let status = |world: &World| world.state.get::<Node>(Id::new(1)).unwrap().status.clone();
        assert_eq!(state(&world, 1), NodeState::Unknown);
        assert_eq!(status(&world).message, "no kernel for it");
        pass(&mut world, &mut nodes, 31, &[1]);
        assert_eq!(state(&world, 1), NodeState::Down);
        pass(&mut world, &mut nodes, 1, &[]);
        assert_eq!(state(&world, 1), NodeState::Unknown);
        connect(&mut world, &mut nodes, (1, "n1"), "");
        assert_eq!(
            (state(&world, 1), &*status(&world).message),
            (NodeState::Ready, "")
        );
    }

    #[test]
    fn nodes_of_one_host_name_get_names_of_their_own() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        let names = |world: &World| {
            let nodes = world.state.all::<Node>();
            nodes
                .map(|it| it.description.hostname.clone())
                .collect::<Vec<_>>()
        };
        for number in [3, 4, 1, 3] {
            connect(&mut world, &mut nodes, (number, "n1"), "");
        }
        assert_eq!(names(&world), ["n1", "n2", "n1-2", "n1-3"]);
        nodes.handle_leave(Id::new(1));
        connect(&mut world, &mut nodes, (2, "n1"), "");
        assert_eq!(names(&world), ["n1", "n1", "n1-2", "n1-3"], "it is gone");
        connect(&mut world, &mut nodes, (1, "n1"), "");
        assert_eq!(names(&world), ["n1", "n1-4", "n1-2", "n1-3"], "it is back");
        connect(&mut world, &mut nodes, (4, "db"), "");
        assert_eq!(names(&world)[3], "db");
    }

    #[test]
    fn a_node_that_leaves_is_down_at_once_and_stays_so() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        pass(&mut world, &mut nodes, 31, &[]);
        nodes.handle_leave(Id::new(1));
        pass(&mut world, &mut nodes, 1, &[1]);
        assert_eq!(state(&world, 1), NodeState::Down);
        pass(&mut world, &mut nodes, 2, &[1]);
        assert_eq!(state(&world, 1), NodeState::Down);
    }

    #[test]
    fn a_node_that_is_heard_again_is_ready_again() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        pass(&mut world, &mut nodes, 31, &[3]);
        assert_eq!(state(&world, 3), NodeState::Down);
        pass(&mut world, &mut nodes, 1, &[]);
        assert_eq!(state(&world, 3), NodeState::Ready);
    }

    #[test]
    fn a_failure_of_a_third_of_all_nodes_is_ignored_for_a_while() {
        let (mut world, mut nodes) = (World::with_nodes(5), Nodes::default());
        pass(&mut world, &mut nodes, 1, &[]);
        let gone = [1, 2];
        for number in gone {
            nodes.handle_gossip(Id::new(number), GossipState::Dead);
        }
        pass(&mut world, &mut nodes, 30, &gone);
        assert_eq!(state(&world, 1), NodeState::Ready);
        pass(&mut world, &mut nodes, 4, &gone);
        assert_eq!(
            [1, 2, 3].map(|it| state(&world, it)),
            [NodeState::Down, NodeState::Down, NodeState::Ready]
        );
    }

    #[test]
    fn a_new_leader_gives_present_nodes_time_and_revives_none() {
        let (mut world, mut nodes) = (World::with_nodes(4), Nodes::default());
        pass(&mut world, &mut nodes, 31, &[3]);
        let mut next = Nodes::default();
        world.wait(Duration::from_secs(60));
        world.decide(|draft| next.decide(draft));
        assert_eq!(state(&world, 1), NodeState::Ready);
        assert_eq!(state(&world, 3), NodeState::Down);
    }

    #[test]
    fn a_step_of_the_clock_loses_no_node_and_a_lost_one_sets_no_timer() {
        let (mut world, mut nodes) = (World::with_nodes(1), Nodes::default());
        world.decide(|draft| nodes.decide(draft));
        for (is_step, expected) in [(true, NodeState::Ready), (false, NodeState::Down)] {
            world.wait(2 * HEARTBEAT_TIMEOUT);
            if is_step {
                nodes.handle_clock_step(2 * HEARTBEAT_TIMEOUT);
            }
            world.decide(|draft| nodes.decide(draft));
            assert_eq!(
                world.state.get::<Node>(Id::new(1)).unwrap().status.state,
                expected
            );
        }
        assert_eq!(nodes.due(), None);
    }
}
