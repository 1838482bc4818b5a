//! The surroundings that the steps of all addresses share.

use std::time::{Duration, Instant};

use super::effect::Effects;
use super::input::{Observation, Wanted};
use super::links::Links;
use super::nodes::Nodes;
use super::paths::Paths;
use crate::Rng;

pub(super) struct Round<'a> {
    pub(super) now: Instant,
    /// Whether the host has just been observed.
    pub(super) is_tick: bool,
    pub(super) wanted: &'a Wanted,
    pub(super) nodes: &'a Nodes<'a>,
    pub(super) host: &'a mut Observation,
    pub(super) paths: &'a Paths,
    pub(super) links: &'a mut Links,
    pub(super) effects: &'a mut Effects,
    pub(super) rng: &'a mut Rng,
}

impl Round<'_> {
    pub(super) fn since(&self, earlier: Instant) -> Duration {
        self.now.duration_since(earlier)
    }
}
