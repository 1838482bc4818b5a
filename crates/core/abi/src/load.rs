//! Load counters of backends.

/// Value of `loads`, keyed by backend number: flows and sockets from this node to the backend.
/// Counters only increase; the current load is a difference. A flow counts from its first packet.
///
/// The eBPF programs count what they see. User space adds flows that expired or were evicted, and
/// the load of other nodes ([`RemoteLoad`]).
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Flows assigned to the backend.
    pub picked: u64,
    /// Assigned flows that were answered.
    pub opened: u64,
    /// Answered flows that have ended.
    pub closed: u64,
    /// Assigned flows that ended without an answer.
    pub failed: u64,
    /// Sockets translated at connect; their packets are not counted.
    pub sockets_opened: u64,
    /// Sockets of `sockets_opened` that are closed or use another backend.
    pub sockets_closed: u64,
    /// Load from other nodes.
    pub remote: RemoteLoad,
}

const _: () = assert!(size_of::<Load>() == 64);

/// Load on a backend from other nodes. They report it periodically; in between it is extrapolated
/// from the changes on this node, because otherwise all nodes would choose the same idle backend
/// (ADR 22). Only user space writes it; zeroes mean no other node.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteLoad {
    /// Reported flows, minus this node's flows at that time for each of `alike`. Often negative.
    pub flows: i64,
    /// Number of other nodes assumed to gain and lose flows as this node does.
    pub alike: u64,
}

const _: () = assert!(size_of::<RemoteLoad>() == 16);

impl RemoteLoad {
    /// The difference to `wanted`, field by field, with wrap-around.
    #[must_use]
    pub const fn delta_to(&self, wanted: &Self) -> Self {
        Self {
            flows: wanted.flows.wrapping_sub(self.flows),
            alike: wanted.alike.wrapping_sub(self.alike),
        }
    }
}

impl Load {
    /// Current load from all nodes, as far as this node knows: the value that algorithms compare.
    #[inline(always)]
    #[must_use]
    pub const fn current(&self) -> u32 {
        let each = self.remote.alike.wrapping_add(1);
        let flows = self.difference().wrapping_mul(each);
        count(flows.wrapping_add(self.remote.flows.cast_unsigned()))
    }

    /// Current load from this node.
    #[must_use]
    pub const fn carried(&self) -> u32 {
        count(self.difference())
    }

    #[inline(always)]
    const fn difference(&self) -> u64 {
        let over = self
            .closed
            .wrapping_add(self.failed)
            .wrapping_add(self.sockets_closed);
        let begun = self.picked.wrapping_add(self.sockets_opened);
        begun.wrapping_sub(over)
    }

    /// Answered flows that have not ended, and open sockets.
    #[must_use]
    pub const fn active(&self) -> u64 {
        let flows = self.opened.saturating_sub(self.closed);
        flows + self.sockets_opened.saturating_sub(self.sockets_closed)
    }

    /// Half-open flows.
    #[must_use]
    pub const fn inactive(&self) -> u64 {
        self.picked
            .saturating_sub(self.opened)
            .saturating_sub(self.failed)
    }

    /// All flows and sockets since the backend was added.
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.picked + self.sockets_opened
    }
}

/// Limits a sum to u32. Negative sums, from non-atomic reads or wrong extrapolation, become 0.
#[inline(always)]
const fn count(flows: u64) -> u32 {
    if flows > u32::MAX as u64 {
        return 0;
    }
    #[expect(clippy::cast_possible_truncation, reason = "compared above")]
    let count = flows as u32;
    count
}

/// Correction of a backend's counters by user space. A run of the program `correct` takes up to
/// [`Correction::MAX`] of them, after a zeroed Ethernet header.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Correction {
    /// The backend's number.
    pub backend: u32,
    /// Zero.
    pub reserved: u32,
    /// The values to add.
    pub load: Load,
}

const _: () = assert!(size_of::<Correction>() == 72);

impl Correction {
    /// Maximum number per run.
    pub const MAX: usize = 16;
    /// Where the first begins.
    pub const OFFSET: usize = 16;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_is_inactive_then_active_then_gone() {
        let mut load = Load {
            picked: 1,
            ..Load::default()
        };
        assert_eq!((load.inactive(), load.active(), load.current()), (1, 0, 1));
        load.opened = 1;
        assert_eq!((load.inactive(), load.active(), load.current()), (0, 1, 1));
        load.closed = 1;
        assert_eq!((load.inactive(), load.active(), load.current()), (0, 0, 0));
        assert_eq!(load.total(), 1);
    }

    #[test]
    fn unanswered_flows_end_too() {
        let load = Load {
            picked: 3,
            opened: 1,
            failed: 1,
            sockets_opened: 5,
            sockets_closed: 3,
            ..Load::default()
        };
        assert_eq!((load.inactive(), load.active(), load.current()), (1, 3, 4));
        assert_eq!(load.total(), 8);
    }

    #[test]
    fn negative_load_is_zero() {
        let load = Load {
            closed: 1,
            ..Load::default()
        };
        assert_eq!((load.inactive(), load.active(), load.current()), (0, 0, 0));
        assert_eq!(load.carried(), 0);
    }

    #[test]
    fn remote_load_counts_for_algorithms_only() {
        let mut load = Load {
            picked: 7,
            opened: 5,
            remote: RemoteLoad {
                flows: 20,
                alike: 0,
            },
            ..Load::default()
        };
        assert_eq!((load.current(), load.carried()), (27, 7));
        assert_eq!((load.active(), load.inactive(), load.total()), (5, 2, 7));
        load.remote.flows = -8;
        assert_eq!((load.current(), load.carried()), (0, 7));
    }

    #[test]
    fn remote_load_is_extrapolated_from_this_node() {
        // Two other nodes reported 20 flows when this node had 6.
        let others = RemoteLoad {
            flows: 20 - 2 * 6,
            alike: 2,
        };
        let with = |picked| Load {
            picked,
            remote: others,
            ..Load::default()
        };
        assert_eq!(with(6).current(), 26);
        assert_eq!(with(7).current(), 29, "each of them has one more");
        assert_eq!(with(0).current(), 8);
    }

    #[test]
    fn the_delta_leads_from_any_remote_load_to_any() {
        let (few, many) = (
            RemoteLoad {
                flows: -3,
                alike: 9,
            },
            RemoteLoad { flows: 5, alike: 2 },
        );
        for (from, to) in [(few, many), (many, few), (many, RemoteLoad::default())] {
            let more = from.delta_to(&to);
            let sum = RemoteLoad {
                flows: from.flows.wrapping_add(more.flows),
                alike: from.alike.wrapping_add(more.alike),
            };
            assert_eq!(sum, to);
        }
    }
}
