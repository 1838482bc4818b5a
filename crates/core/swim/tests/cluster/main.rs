//! Clusters of a few nodes in one process, over real sockets on addresses 127.77.x.y.
#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests, which fail where they cannot go on"
)]

mod failures;
mod frozen;
mod joining;
mod keys;
mod refusals;
mod site;
mod tables;
