//! A cluster whose leader decides only when a test says so, and by a clock that only the test moves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use control::Leader;
use raft::{Host, Log};

use super::*;

/// Longer than all delays of the leader, so that nothing stays due after a step.
const STEP: Duration = Duration::from_secs(600);

pub(super) struct SteppedCluster {
    pub(super) cluster: Cluster,
    log: Log,
    host: Arc<SeededHost>,
    now: Time,
}

/// Gives objects the same identifiers in each run, and so the same places in the state's trees.
#[derive(Debug, Default)]
struct SeededHost(AtomicU64);

impl SteppedCluster {
    pub(super) async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let host = Arc::new(SeededHost::default());
        let log = testing::log(directory.path(), host.clone()).await;
        let manager = without_leader(log.clone());
        let mut stepped = Self {
            now: manager.now(),
            cluster: Cluster::of(manager, directory),
            log,
            host,
        };
        // Commands wait until a leader has given the state its format.
        stepped.step().await;
        stepped.cluster.found().await;
        stepped.step().await;
        stepped
    }

    /// Lets time pass, and commits all decisions of a leader whose node is in contact.
    pub(super) async fn step(&mut self) {
        let state = || self.cluster.manager.state();
        let mut leader = Leader::new(&state());
        let node = machine();
        leader.handle_session(node.id, node.description, testing::origin(), self.now);
        leader.handle_contact(node.id, 1, self.now);
        // The first round sets the timers, and the second finds them due.
        for _ in 0..2 {
            self.now = self.now.after(STEP);
            while let Some(decision) = leader.decide(&state(), self.now, self.host.random()) {
                leader.handle_events(&self.log.propose(decision).await.unwrap());
            }
        }
    }
}

/// Starts the leader's task on a runtime that never runs.
fn without_leader(log: Log) -> Manager {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.unwrap();
    let entered = runtime.enter();
    let manager = Manager::start(log);
    drop(entered);
    runtime.shutdown_background();
    manager
}

impl Host for SeededHost {
    fn now(&self) -> Time {
        Time(1_800_000_000_000)
    }

    fn random(&self) -> u128 {
        /// An odd number, which spreads the counter over all bits.
        const SPREAD: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
        u128::from(self.0.fetch_add(1, Ordering::Relaxed) + 1).wrapping_mul(SPREAD)
    }
}
