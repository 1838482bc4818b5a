//! The verdicts of the failure detector about other members.

use std::time::Instant;

/// Liveness of a member. A suspicion does not change it: there is nothing to do about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Alive,
    /// The death is confirmed.
    Dead,
    Left,
}

/// Liveness of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Liveness {
    pub presence: Presence,
    /// Time of the last change.
    pub since: Instant,
}
