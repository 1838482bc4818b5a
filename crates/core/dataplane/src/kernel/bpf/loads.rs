//! Load counters: reading, updating, and checking them against the flow maps.
//!
//! The eBPF programs update the counters, but do not notice when a half-open flow is evicted.
//! Comparing the counters with the flow maps corrects this. The loads reported by other nodes are
//! stored beside the counters and are not checked.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsFd;

use abi::{Correction, Flow, FlowKey, Load, RemoteLoad, Seen};

use super::flows::owns_state;
use super::maps::Maps;
use super::sys;
use super::table::{TableError, slice};

/// Backends without flows whose counters one comparison reads: all their flows may have been evicted.
const IDLE_CHECKED: usize = 256;

/// Load counters by backend.
pub(crate) type Loads = BTreeMap<u32, Load>;

/// Differences between counters and flow maps that are not confirmed yet: the two cannot be read
/// atomically.
#[derive(Debug, Default)]
pub(crate) struct LoadDrift {
    suspected: Loads,
    /// The backends that had flows at the last comparison.
    busy: BTreeSet<u32>,
    /// The first of the other backends whose turn is next.
    pub(crate) next: u32,
}

impl LoadDrift {
    /// Returns the corrections found by two consecutive comparisons.
    fn confirm(&mut self, found: Loads) -> Loads {
        let both = |(backend, load): (&u32, &Load)| {
            let before = self.suspected.get(backend)?;
            let both = Load {
                picked: load.picked.min(before.picked),
                opened: load.opened.min(before.opened),
                closed: load.closed.min(before.closed),
                failed: load.failed.min(before.failed),
                ..Load::default()
            };
            (both != Load::default()).then_some((*backend, both))
        };
        let confirmed: Loads = found.iter().filter_map(both).collect();
        self.suspected = found;
        for backend in confirmed.keys() {
            self.suspected.remove(backend);
        }
        confirmed
    }
}

/// Flows of a backend in the flow maps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct FlowCounts {
    active: u64,
    inactive: u64,
}

/// The correction for a backend's counters, read `before` and `after` its flows were counted; a
/// lower bound, whatever changed in between.
fn correction(before: &Load, present: FlowCounts, after: &Load) -> Load {
    let (opened, closed) = (after.opened - before.opened, after.closed - before.closed);
    let (picked, failed) = (after.picked - before.picked, after.failed - before.failed);
    let open = i128::from(before.opened) - i128::from(before.closed);
    let waiting = i128::from(before.picked) - i128::from(before.opened) - i128::from(before.failed);
    let (active, inactive) = (i128::from(present.active), i128::from(present.inactive));
    let count = |excess: i128| u64::try_from(excess).unwrap_or(0);
    let missed = count(active - open - i128::from(opened));
    let unseen = count(inactive - waiting - i128::from(picked));
    Load {
        picked: missed + unseen,
        opened: missed,
        closed: count(open - active - i128::from(closed)),
        failed: count(waiting - inactive - i128::from(opened + failed)),
        ..Load::default()
    }
}

impl Maps {
    /// The load counters of every backend.
    pub(crate) fn loads(&self) -> Result<Loads, TableError> {
        Ok(self.loads.entries()?.into_iter().collect())
    }

    /// The load counters of those of these backends that exist. Listing the map would visit a million buckets.
    pub(crate) fn loads_of(&self, backends: &BTreeSet<u32>) -> Result<Loads, TableError> {
        let mut loads = Loads::new();
        for backend in backends {
            loads.extend(self.loads.get(backend)?.map(|load| (*backend, load)));
        }
        Ok(loads)
    }

    /// Whether sockets are connected to one of these backends; true if the counters cannot be read.
    pub(crate) fn have_connected_sockets(&self, backends: &BTreeSet<u32>) -> bool {
        backends.iter().any(|backend| {
            let load = self.loads.get(backend);
            !matches!(load, Ok(Some(load)) if load.sockets_opened == load.sockets_closed)
        })
    }

    /// Adds to the counters atomically with the eBPF programs.
    pub(super) fn correct_loads(&self, loads: &Loads) -> Result<(), TableError> {
        let corrections: Vec<Correction> = loads
            .iter()
            .map(|(backend, load)| Correction {
                backend: *backend,
                reserved: 0,
                load: *load,
            })
            .collect();
        for chunk in corrections.chunks(Correction::MAX) {
            let mut packet = vec![0; Correction::OFFSET];
            packet.extend_from_slice(slice(chunk));
            sys::test_run(self.correct.as_fd(), &packet).map_err(|source| TableError::Kernel {
                action: "correct",
                name: "LOADS",
                source,
            })?;
        }
        Ok(())
    }

    /// Adds what programs have counted in an `old` map since it was `copied`.
    pub(crate) fn catch_up_loads(&self, copied: &Loads, old: &Self) -> Result<(), TableError> {
        let mut missed = old.loads()?;
        missed.retain(|backend, load| {
            let before = copied.get(backend).copied().unwrap_or_default();
            *load = Load {
                picked: load.picked.wrapping_sub(before.picked),
                opened: load.opened.wrapping_sub(before.opened),
                closed: load.closed.wrapping_sub(before.closed),
                failed: load.failed.wrapping_sub(before.failed),
                sockets_opened: load.sockets_opened.wrapping_sub(before.sockets_opened),
                sockets_closed: load.sockets_closed.wrapping_sub(before.sockets_closed),
                ..Load::default()
            };
            *load != Load::default()
        });
        self.correct_loads(&missed)
    }

    /// Sets the load that other nodes report for each backend of `present`; 0 for those not in `others`.
    /// Returns the number of backends that changed.
    pub(crate) fn set_remote_loads(
        &self,
        present: Loads,
        others: &BTreeMap<u32, RemoteLoad>,
    ) -> Result<usize, TableError> {
        let mut corrections = Loads::new();
        for (backend, load) in present {
            let wanted = others.get(&backend).copied().unwrap_or_default();
            if load.remote != wanted {
                let remote = load.remote.delta_to(&wanted);
                let load = Load {
                    remote,
                    ..Load::default()
                };
                corrections.insert(backend, load);
            }
        }
        self.correct_loads(&corrections)?;
        Ok(corrections.len())
    }

    /// Compares the counters with the flow maps and corrects confirmed differences; returns the
    /// number of backends corrected. `others` are all backends from [`LoadDrift::next`] on.
    pub(crate) fn repair_loads(
        &self,
        drift: &mut LoadDrift,
        mut others: impl Iterator<Item = u32>,
    ) -> Result<usize, TableError> {
        let mut checked = std::mem::take(&mut drift.busy);
        checked.extend(drift.suspected.keys());
        checked.extend(others.by_ref().take(IDLE_CHECKED));
        drift.next = others.next().unwrap_or_default();
        let before = self.loads_of(&checked)?;
        let present = self.flow_counts()?;
        drift.busy = present.keys().copied().collect();
        let mut found = Loads::new();
        for (backend, before) in &before {
            let present = present.get(backend).copied().unwrap_or_default();
            // Traffic in the meantime can only explain a difference.
            if correction(before, present, before) == Load::default() {
                continue;
            }
            let Some(after) = self.loads.get(backend)? else {
                continue;
            };
            let load = correction(before, present, &after);
            if load != Load::default() {
                found.insert(*backend, load);
            }
        }
        let confirmed = drift.confirm(found);
        self.correct_loads(&confirmed)?;
        Ok(confirmed.len())
    }

    fn flow_counts(&self) -> Result<BTreeMap<u32, FlowCounts>, TableError> {
        let counts = |key: &FlowKey, flow: &Flow| {
            owns_state(key, flow) && flow.seen & (Seen::COUNTED | Seen::VIA_MESH) == 0
        };
        let mut present: BTreeMap<u32, FlowCounts> = BTreeMap::new();
        for (key, flow) in self.embryos.entries()? {
            if counts(&key, &flow) {
                let counts = present.entry(flow.backend).or_default();
                if Seen(flow.seen).is_exchange() {
                    counts.active += 1;
                } else {
                    counts.inactive += 1;
                }
            }
        }
        for (key, flow) in self.flows.entries()? {
            if counts(&key, &flow) {
                present.entry(flow.backend).or_default().active += 1;
            }
        }
        Ok(present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn load(picked: u64, opened: u64, closed: u64, failed: u64) -> Load {
        Load {
            picked,
            opened,
            closed,
            failed,
            ..Load::default()
        }
    }

    #[test]
    fn evicted_half_open_flows_count_as_failed() {
        let counts = load(10, 4, 1, 2);
        let present = FlowCounts {
            active: 3,
            inactive: 1,
        };
        assert_eq!(correction(&counts, present, &counts), load(0, 0, 0, 3));
    }

    #[test]
    fn uncounted_flows_are_added() {
        let present = FlowCounts {
            active: 2,
            inactive: 1,
        };
        let counts = load(0, 0, 0, 0);
        assert_eq!(correction(&counts, present, &counts), load(3, 2, 0, 0));
    }

    #[test]
    fn only_repeated_differences_are_corrected() {
        let mut drift = LoadDrift::default();
        let found = |failed| Loads::from([(1, load(0, 0, 0, failed))]);
        assert_eq!(drift.confirm(found(5)), Loads::new());
        assert_eq!(drift.confirm(found(3)), found(3));
        assert_eq!(drift.confirm(found(3)), Loads::new(), "it was repaired");
        assert_eq!(drift.confirm(Loads::new()), Loads::new());
        assert_eq!(drift.confirm(found(3)), Loads::new());
    }

    proptest! {
        /// Flows open and close while they are counted, and each may be seen or missed: no
        /// correction results.
        #[test]
        fn concurrent_traffic_causes_no_correction(
            begun in 0u64..50, answered in 0u64..50, ended in 0u64..50, given_up in 0u64..50,
            during in proptest::collection::vec((0u8..4, any::<bool>()), 0..20),
        ) {
            let opened = answered.min(begun);
            let failed = given_up.min(begun - opened);
            let before = load(begun, opened, ended.min(opened), failed);
            let mut after = before;
            let mut present = FlowCounts { active: before.active(), inactive: before.inactive() };
            // Ended flows may or may not be missing, new ones may or may not be present.
            for (event, seen) in during {
                match event {
                    0 => {
                        after.picked += 1;
                        present.inactive += u64::from(seen);
                    }
                    1 if after.inactive() > 0 => {
                        after.opened += 1;
                        present.active += u64::from(seen);
                        if !seen && present.inactive > 0 {
                            present.inactive -= 1;
                        }
                    }
                    2 if after.active() > 0 => {
                        after.closed += 1;
                        present.active -= u64::from(!seen && present.active > 0);
                    }
                    3 if after.inactive() > 0 => {
                        after.failed += 1;
                        present.inactive -= u64::from(!seen && present.inactive > 0);
                    }
                    _ => {}
                }
            }
            prop_assert_eq!(correction(&before, present, &after), Load::default());
        }
    }
}
