//! The real clock and random numbers for the managers' log.

use control::Time;
use workloads::host::{now, random};

/// This machine.
#[derive(Clone, Copy, Debug)]
pub struct Machine;

impl raft::Host for Machine {
    fn now(&self) -> Time {
        now()
    }

    fn random(&self) -> u128 {
        random()
    }
}
