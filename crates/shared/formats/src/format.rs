//! The number of a format.

use serde::{Deserialize, Serialize};

/// Number of the format of everything stored and sent. `docs/reference/compatibility.md` lists the formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Format(u16);

impl Format {
    /// The format of release 0.1.0 (commit 616c3d2), whose data has no number.
    pub const FIRST: Self = Self(1);
    /// The oldest format in which this release talks to other nodes and makes decisions: that of [`Self::FLOOR_RELEASE`].
    /// Older data is only read, and raised to this format.
    pub const FLOOR: Self = Self(10);
    /// The release before this one, the oldest that a cluster mixes with.
    pub const FLOOR_RELEASE: &str = "0.11.0";
    /// The format of today's types.
    pub const NEWEST: Self = Self(11);

    /// The format with this number, whether or not this release knows it.
    #[must_use]
    pub const fn new(number: u16) -> Self {
        Self(number)
    }

    /// Its number.
    #[must_use]
    pub const fn number(self) -> u16 {
        self.0
    }

    /// Whether this release can read and write it.
    #[must_use]
    pub const fn is_known(self) -> bool {
        Self::FIRST.0 <= self.0 && self.0 <= Self::NEWEST.0
    }

    /// All formats of this release, the newest first.
    pub fn known() -> impl Iterator<Item = Self> {
        (Self::FIRST.0..=Self::NEWEST.0).rev().map(Self)
    }

    /// The formats of messages between nodes, the newest first.
    pub fn spoken() -> impl Iterator<Item = Self> {
        Self::known().filter(|format| *format >= Self::FLOOR)
    }
}

/// The first one: data of that release does not name its format.
impl Default for Format {
    fn default() -> Self {
        Self::FIRST
    }
}

impl std::fmt::Display for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
