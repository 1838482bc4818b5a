//! Gossip keys of the cluster.
//!
//! The leader generates the keys and sends them to nodes on their sessions, never by gossip: a removed node gets no new
//! key, and is out of gossip as soon as the old ones are forgotten. Nodes accept a key before any node uses it, so that
//! at every step any two nodes can decrypt each other's messages.
//!
//! ```text
//! [old] ── accept ──► [old, new] ── use ──► [new, old] ── forget, after a removal ──► [new]
//! ```
//!
//! These steps are commands of their own, not decisions of [`Leader`](crate::Leader): a transaction's random number
//! determines the IDs of all objects created in it, and must not reveal a key.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// Interval between rotations, as in Swarm.
const ROTATION: Duration = Duration::from_secs(12 * 3600);
/// Time for all nodes to accept a key before it is used. Sessions deliver it within milliseconds; to a node that is
/// late, others send in both keys.
const ACCEPT: Duration = Duration::from_secs(1);
/// Time for all nodes to use a key before the old ones are forgotten.
const USE: Duration = Duration::from_secs(3);

/// A key in the form of the key file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GossipKey(pub String);

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GossipKey(…)")
    }
}

/// The cluster's keys. Empty until the leader has stored the key that the nodes use already.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipKeyRing {
    /// Nodes use the first one, and accept all.
    pub keys: Vec<GossipKey>,
    /// Time of the last step.
    pub since: Time,
    /// State of the rotation.
    pub rotation: KeyRotation,
    /// Request for a rotation ahead of time.
    pub request: Option<RotationReason>,
}

/// State of a rotation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRotation {
    /// None is under way. The previous key may still be accepted.
    #[default]
    Idle,
    /// Nodes accept the last key, and use it next.
    Accepting {
        /// Whether nodes forget the old key afterwards.
        forget_old: bool,
    },
    /// Nodes use the first key, and forget the others next.
    Using,
}

/// Reason for a rotation ahead of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationReason {
    /// `netctl key rotate`.
    Requested,
    /// A removed node has the present keys.
    NodeRemoved,
}

impl GossipKeyRing {
    /// The time of the next step; `None` without keys.
    #[must_use]
    pub fn due(&self) -> Option<Time> {
        self.keys.first()?;
        Some(match (self.request, self.rotation) {
            (Some(RotationReason::NodeRemoved), _) => Time::default(),
            // Any node may request one, and this one drops the previous key.
            (Some(_), KeyRotation::Idle) => self.since.after(USE),
            (_, KeyRotation::Idle) => self.since.after(ROTATION),
            (_, KeyRotation::Accepting { .. }) => self.since.after(ACCEPT),
            (_, KeyRotation::Using) => self.since.after(USE),
        })
    }

    pub(crate) fn advance(&mut self, now: Time, fresh: GossipKey) {
        let forget_old = self.request == Some(RotationReason::NodeRemoved);
        self.since = now;
        self.rotation = match self.rotation {
            // A removal starts again: the removed node may know the key that is being introduced.
            _ if forget_old => self.introduce(fresh, forget_old),
            KeyRotation::Idle => self.introduce(fresh, forget_old),
            KeyRotation::Accepting { forget_old } => {
                self.keys.reverse();
                if forget_old {
                    KeyRotation::Using
                } else {
                    KeyRotation::Idle
                }
            }
            KeyRotation::Using => {
                self.keys.truncate(1);
                KeyRotation::Idle
            }
        };
    }

    fn introduce(&mut self, key: GossipKey, forget_old: bool) -> KeyRotation {
        self.keys.truncate(1);
        self.keys.push(key);
        self.request = None;
        KeyRotation::Accepting { forget_old }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{adopt_keys, advance_keys, revoke_keys, rotate_keys};
    use crate::testing::World;

    const ACCEPTING: KeyRotation = KeyRotation::Accepting { forget_old: false };

    fn ring(world: &World) -> (String, KeyRotation) {
        let ring = &world.state.cluster().unwrap().gossip;
        let keys: Vec<_> = ring.keys.iter().map(|key| key.0.as_str()).collect();
        (keys.join(" "), ring.rotation)
    }

    fn pass(world: &mut World, time: Duration, fresh: &str) -> (String, KeyRotation) {
        world.time = world.time.after(time);
        let fresh = GossipKey(fresh.to_owned());
        world.ask(|draft| advance_keys(draft, &fresh)).unwrap();
        ring(world)
    }

    fn world() -> World {
        let mut world = World::with_nodes(2);
        let first = GossipKey("a".to_owned());
        world.ask(|draft| adopt_keys(draft, &[first])).unwrap();
        world
    }

    #[test]
    fn a_key_is_accepted_before_it_is_used_and_the_one_before_it_stays() {
        let mut world = world();
        assert_eq!(
            pass(&mut world, ACCEPT, "b"),
            ("a".into(), KeyRotation::Idle)
        );
        assert_eq!(pass(&mut world, ROTATION, "b"), ("a b".into(), ACCEPTING));
        assert_eq!(pass(&mut world, ACCEPT / 2, "c").0, "a b");
        assert_eq!(
            pass(&mut world, ACCEPT, "c"),
            ("b a".into(), KeyRotation::Idle)
        );
        world.ask(rotate_keys).unwrap();
        assert_eq!(pass(&mut world, ACCEPT, "d").0, "b a");
        assert_eq!(pass(&mut world, USE, "d").0, "b d");
    }

    #[test]
    fn a_removed_node_knows_no_key_soon() {
        let mut world = world();
        world.ask(rotate_keys).unwrap();
        assert_eq!(pass(&mut world, USE, "b").0, "a b");
        world.decide(revoke_keys);
        assert_eq!(pass(&mut world, ACCEPT, "c").0, "a c", "it knows b");
        assert_eq!(
            pass(&mut world, ACCEPT, "d"),
            ("c a".into(), KeyRotation::Using)
        );
        assert_eq!(pass(&mut world, USE, "d"), ("c".into(), KeyRotation::Idle));
    }
}
