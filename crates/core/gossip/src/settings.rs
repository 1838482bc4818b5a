//! Settings of the engine.

use std::time::Duration;

use model::NodeName;

/// Settings of a node. The defaults suit 2 to 5,000 nodes in one data centre.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The node itself.
    pub node: NodeName,
    /// Seed of random numbers. It must differ between nodes and between starts.
    pub seed: u64,
    /// Number of members to which each node sends a fresh change, and again in each repetition. With fewer than 3 a
    /// change may not reach all.
    pub fan_out: usize,
    /// Number of members to which a node sends its own changes at once. In clusters of this size, all members get a
    /// change from its owner.
    pub first_fan_out: usize,
    /// Number of repetitions. Each leaves about e^-`fan_out` of the members that had missed the change.
    pub repetitions: u32,
    /// Interval between repetitions: longer than a message takes to reach all members, so that a repetition only finds
    /// those that have missed it.
    pub repeat_every: Duration,
    /// Minimum time between two messages with fresh changes. The first change is sent at once; later ones are sent
    /// together, from any number of owners.
    pub pace: Duration,
    /// Interval at which the node compares its tables with a random member's.
    pub compare_every: Duration,
    /// How long a node waits for missing records, which may be on their way, before it requests them. A member that
    /// does not answer within three times as long is replaced.
    pub pull_delay: Duration,
    /// Delay before an owner repeats its request to members that have not confirmed a change, and between further
    /// repetitions.
    pub ask_every: Duration,
    /// Timeout of the acknowledgements of a write.
    pub acknowledge_within: Duration,
    /// How long a removal is remembered. A node that was away for longer gets the whole table.
    pub remember_removed: Duration,
    /// Number of removals of one table that are remembered for so long; further ones, the oldest first, are forgotten
    /// after [`Settings::acknowledge_within`].
    pub most_removed: usize,
    /// How long the table of a dead node is kept.
    pub remember_dead: Duration,
}

impl Settings {
    /// The defaults for a node.
    #[must_use]
    pub const fn new(node: NodeName, seed: u64) -> Self {
        Self {
            node,
            seed,
            fan_out: 5,
            first_fan_out: 16,
            repetitions: 2,
            repeat_every: Duration::from_millis(60),
            pace: Duration::from_millis(10),
            compare_every: Duration::from_secs(1),
            pull_delay: Duration::from_millis(100),
            ask_every: Duration::from_millis(150),
            acknowledge_within: Duration::from_secs(2),
            remember_removed: Duration::from_secs(600),
            most_removed: 1_024,
            remember_dead: Duration::from_secs(24 * 3600),
        }
    }
}
