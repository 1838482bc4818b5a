//! Periodic work that needs no comparison of states.

use std::collections::{BTreeMap, BTreeSet};

use abi::{Load, RemoteLoad};

use super::{Dataplane, Report};
use crate::kernel::bpf::{PinError, TableError, now_ns};
use crate::kernel::heap::trim_heap;
use crate::lower::direct_return;
use crate::read::{ReadError, failure};
use crate::tables::MapUsage;

/// Number of changes after which enough memory has been freed to return it.
const TRIM_AFTER: usize = 1000;

impl Dataplane {
    /// Does the part of a full pass that cannot wait for the next audit. To be called every [`crate::GARBAGE_INTERVAL`].
    /// After `None`, call [`Self::audit`], which reports the error.
    pub async fn maintain(&mut self) -> Option<Report> {
        if self.untrimmed >= TRIM_AFTER {
            self.untrimmed = 0;
            trim_heap();
        }
        let Some(applied) = &mut self.applied else {
            return Some(Report::default());
        };
        let is_edited = std::mem::take(&mut self.is_edited);
        if is_edited && !self.direct.is_empty() {
            // A node that gets such a backend again is tested again.
            let nodes = direct_return::nodes(&applied.desired);
            self.direct.retain(|it, _| nodes.contains(it));
            applied.facts.direct.clone_from(&self.direct);
        }
        let desired = &self.applied.as_ref()?.desired;
        if self.keep_from_leaving_unencrypted(desired).await.encryption != desired.encryption {
            return None;
        }
        if is_edited || !self.previous.is_empty() {
            self.expire_tables().ok()?;
        }
        Some(Report {
            repaired: self.restore_pins().ok()?,
            ..Report::default()
        })
    }

    /// Recreates the pins that another program has deleted, and returns their descriptions.
    pub(super) fn restore_pins(&self) -> Result<Vec<String>, PinError> {
        let mut repaired = self.programs.restore_pins()?;
        if self.sinks.restore_pin(self.programs.pins())? {
            repaired.push("pin of program select_sink".to_owned());
        }
        Ok(repaired)
    }

    /// As [`crate::Reader::loads`], for these backends only.
    ///
    /// # Errors
    /// When a map cannot be read.
    pub fn loads_of(&self, backends: &BTreeSet<u32>) -> Result<BTreeMap<u32, Load>, ReadError> {
        Ok(self.maps.loads_of(backends).map_err(failure)?)
    }

    /// Sets the load that other nodes report for each backend, by its number; 0 for those not in
    /// `others`. The values stay until the next call, even when netd restarts. Returns the number
    /// of backends that changed.
    ///
    /// # Errors
    /// When a map cannot be accessed.
    pub fn set_remote_loads(
        &mut self,
        others: &BTreeMap<u32, RemoteLoad>,
    ) -> Result<usize, ReadError> {
        let named: BTreeSet<u32> = others.keys().copied().collect();
        let present = match self.with_remote_load.take() {
            Some(before) => self.loads_of(&(&before | &named))?,
            None => self.maps.loads().map_err(failure)?,
        };
        let changed = self
            .maps
            .set_remote_loads(present, others)
            .map_err(failure)?;
        self.with_remote_load = Some(named);
        Ok(changed)
    }

    /// Removes expired flows and reads the sample buffer. Returns the number of flows removed. To
    /// be called every [`crate::GARBAGE_INTERVAL`]; delays are harmless.
    ///
    /// # Errors
    /// When a map cannot be accessed.
    pub fn collect_garbage(&mut self) -> Result<usize, ReadError> {
        self.consumed.take_samples();
        self.status.firewall_kind = self.firewall.kind.borrow().clone();
        let removed = self.maps.collect_garbage(now_ns()).map_err(failure)?;
        if !self.is_growing {
            self.make_room().map_err(failure)?;
        }
        self.expire_masqueraded();
        self.count_connections().map_err(failure)?;
        let next = self.drift.next;
        let others = self
            .applied
            .iter()
            .flat_map(|it| it.desired.backends.range(next..));
        let repaired = self
            .maps
            .repair_loads(&mut self.drift, others.map(|(id, _)| *id))
            .map_err(failure)?;
        if repaired > 0 {
            tracing::debug!(backends = repaired, "counts of flows repaired");
        }
        Ok(removed)
    }

    /// Puts the usage of the maps that traffic fills into the status.
    pub(super) fn count_connections(&mut self) -> Result<(), TableError> {
        let usage = MapUsage::of_connections(&self.maps, self.masqueraded)?;
        self.status.note_usage(usage);
        self.status.renew_capacity_warnings();
        Ok(())
    }

    /// Also opens the flow map again after its growth.
    pub(super) fn make_room(&self) -> Result<(), TableError> {
        let displaced = self.maps.make_room(now_ns())?;
        if displaced > 0 {
            tracing::warn!(
                displaced,
                "the flow map is crowded, so idle flows have given way"
            );
        }
        Ok(())
    }

    /// On another thread: a full map takes seconds, for which no change may wait.
    fn expire_masqueraded(&mut self) {
        if let Some(Ok(Some(left))) = self.expiry.try_join_next() {
            self.masqueraded = left;
        }
        if self.maps.masqueraded.capacity() == 1 || !self.expiry.is_empty() {
            return;
        }
        let maps = self.maps.clone();
        self.expiry.spawn_blocking(move || {
            let left = maps.expire_masqueraded(now_ns());
            left.inspect_err(|error| {
                tracing::warn!(
                    error = model::chain(error),
                    "cannot remove expired masqueraded connections"
                );
            })
            .ok()
        });
    }
}
