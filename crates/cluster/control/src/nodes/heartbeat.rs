//! The period of heartbeats, which grows with the cluster, and the timeouts that follow from it.

use std::time::Duration;

use model::spec::ClusterSpec;
use serde::{Deserialize, Serialize};

use super::GossipState;
use crate::state::State;

/// The period in milliseconds, by the largest number of nodes that has it.
const PERIODS: [(usize, u64); 3] = [(32, 500), (64, 1000), (1000, 2000)];
/// The period of all larger clusters, as in Swarm.
const LONGEST: Duration = Duration::from_secs(5);
/// Time by which a heartbeat may be late.
const GRACE: Duration = Duration::from_millis(300);

/// Time between two heartbeats of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatPeriod(Duration);

impl HeartbeatPeriod {
    /// That of small clusters, and of each session at its start.
    pub const SHORTEST: Self = Self(Duration::from_millis(500));

    /// The period for the size of a cluster.
    #[must_use]
    pub fn of(state: &State) -> Self {
        let nodes = state.node_count();
        let step = PERIODS.into_iter().find(|(most, _)| nodes <= *most);
        Self(step.map_or(LONGEST, |(_, millis)| Duration::from_millis(millis)))
    }

    #[must_use]
    pub fn get(self) -> Duration {
        self.0.clamp(Self::SHORTEST.0, LONGEST)
    }

    /// The silence after which a heartbeat is overdue.
    #[must_use]
    pub fn overdue(self) -> Duration {
        self.get() + GRACE
    }

    /// The silence after which a node that is dead in gossip is down. All nodes that have failed with it are overdue by
    /// then, even if their last heartbeats were a period later.
    #[must_use]
    pub fn confirmed(self) -> Duration {
        2 * self.get() + Self::SHORTEST.0
    }

    /// The silence after which a node is down. `stated` is the period in the cluster's settings: three of them count, as
    /// in Swarm, and gossip shortens that unless the operator has asked for more than the default.
    pub(super) fn timeout(self, stated: Duration, gossip: GossipState) -> Duration {
        if gossip == GossipState::Dead && stated <= ClusterSpec::HEARTBEAT {
            return self.confirmed();
        }
        // Nodes with a longer period need longer to notice that the leader has changed.
        let slack = 3 * self.get().saturating_sub(Self::SHORTEST.0);
        let usual = stated.saturating_mul(3).max(Self::SHORTEST.confirmed());
        usual.saturating_add(slack)
    }
}

impl Default for HeartbeatPeriod {
    fn default() -> Self {
        Self::SHORTEST
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    #[test]
    fn only_large_clusters_have_rare_heartbeats_and_slow_failover() {
        for (nodes, expected) in [
            (32, [500, 1500, 15_000]),
            (33, [1000, 2500, 16_500]),
            (65, [2000, 4500, 19_500]),
            (1001, [5000, 10_500, 28_500]),
        ] {
            let mut world = World::with_nodes(0);
            world.decide(|draft| {
                (1..=nodes).for_each(|number| draft.put(crate::testing::node(number)));
            });
            let period = HeartbeatPeriod::of(&world.state);
            let timeout = |gossip| period.timeout(ClusterSpec::HEARTBEAT, gossip);
            let times = [
                period.get(),
                timeout(GossipState::Dead),
                timeout(GossipState::Alive),
            ];
            assert_eq!(times.map(|time| time.as_millis()), expected, "{nodes}");
        }
    }
}
