//! Lets the replies of this node's backends follow their floating addresses.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::edge::Holders;

use super::effect::{Effect, Effects};

/// Seconds from a change to each pass. A late packet through the former holder takes its flow back there.
const PASSES: [u64; 4] = [0, 1, 11, 71];

#[derive(Debug, Default)]
pub(super) struct Replies {
    holders: BTreeMap<IpAddr, Holders>,
    /// The times of the remaining passes.
    passes: VecDeque<Instant>,
}

impl Replies {
    pub(super) fn set(&mut self, holders: BTreeMap<IpAddr, Holders>, now: Instant) {
        if holders != self.holders {
            self.holders = holders;
            self.passes = PASSES.map(|after| now + Duration::from_secs(after)).into();
        }
    }

    pub(super) fn proceed(&mut self, effects: &mut Effects, now: Instant) {
        if self.passes.front().is_some_and(|due| *due <= now) && !self.holders.is_empty() {
            self.passes.pop_front();
            effects.push(Effect::RedirectReplies(self.holders.clone()));
        }
    }
}
