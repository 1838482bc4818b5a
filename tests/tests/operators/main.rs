//! Operators' sequences against the managers' decisions, with nodes that keep volumes in real directories.
//!
//! `NETD_TEST_LONG` has 2,000 seeds instead of 20, and the default run has one. `NETD_TEST_SEED` has only that one.

#![expect(
    clippy::unwrap_used,
    reason = "tests may, and so may what only they are made of"
)]

mod cluster;
mod commands;
mod machine;

use std::env;

use simulation::operators::Operator;

const ROUNDS: usize = 12;

#[test]
fn no_sequence_of_everyday_commands_loses_or_forks_data() {
    let count = if env::var_os("NETD_TEST_LONG").is_some() {
        2_000
    } else {
        tier::quick_or_full(1, 20)
    };
    let only = env::var("NETD_TEST_SEED").map(|it| it.parse().unwrap());
    for seed in only.map_or(0..count, |it| it..it + 1) {
        let mut operator = Operator::new(cluster::Cluster::new(seed), seed);
        for _ in 0..ROUNDS {
            operator.round();
            let (story, faults) = (&operator.story, &operator.faults);
            assert!(
                faults.is_empty(),
                "{}\n\nseed {seed}: {faults:#?}",
                story[story.len().saturating_sub(40)..].join("\n")
            );
        }
    }
}
