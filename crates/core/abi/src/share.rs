//! Shares of the maps that traffic fills, so that no task and no port can take all of one.
//!
//! At each collection of garbage netd clears the array `shares`, and writes for each map the number of connections that one holder may
//! add until the next. The programs count what each holder has added since.

/// A map that traffic fills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedMap {
    /// `flows`, whose holders are those of [`Flow::holder`](crate::Flow::holder).
    Flows = 0,
    /// `masqueraded`, whose holders are the interfaces of tasks.
    Masqueraded = 1,
}

impl SharedMap {
    /// Length of `shares`.
    pub const SLOTS: u32 = 3 * Self::COUNTERS;
    /// Counters of one map. Holders with the same hash have one share together.
    const COUNTERS: u32 = 1024;
    /// The allowance of a map to which nothing may be added. That of 0 is no limit.
    pub const CLOSED: i32 = i32::MIN;

    /// The index of the map's allowance.
    #[inline(always)]
    #[must_use]
    pub const fn allowance_slot(self) -> u32 {
        self as u32
    }

    /// The index of a holder's counter.
    #[inline(always)]
    #[must_use]
    pub const fn counter_slot(self, holder: u32) -> u32 {
        let hash = holder.wrapping_mul(0x9e37_79b9) >> (u32::BITS - Self::COUNTERS.ilog2());
        (self as u32 + 1) * Self::COUNTERS + hash
    }

    /// The indexes of all its counters.
    #[must_use]
    pub const fn counter_slots(self) -> core::ops::Range<u32> {
        (self as u32 + 1) * Self::COUNTERS..(self as u32 + 2) * Self::COUNTERS
    }

    /// The allowance for a map with so many free entries: three quarters of them, at two for each connection.
    #[must_use]
    pub fn allowance(free: usize) -> i32 {
        i32::try_from(free * 3 / 8).map_or(0, |it| it.max(1))
    }
}
