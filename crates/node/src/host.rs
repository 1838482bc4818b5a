//! The machine that this netd is on: its clock and random numbers.

use std::time::{SystemTime, UNIX_EPOCH};

use control::Time;
use rustix::rand::{GetRandomFlags, getrandom};

/// This machine, for those who do not ask it themselves.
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

/// The time by this host's clock.
pub fn now() -> Time {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    let millis = time.map_or(0, |time| time.as_millis());
    Time(u64::try_from(millis).unwrap_or(u64::MAX))
}

/// A random number.
pub fn random() -> u128 {
    let mut bytes = [0; 16];
    getrandom(&mut bytes, GetRandomFlags::empty()).expect("the kernel has random numbers");
    u128::from_ne_bytes(bytes)
}
