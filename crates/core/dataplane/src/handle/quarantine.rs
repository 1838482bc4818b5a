//! Frees the ranges of backend tables once neither a flow nor a program needs them.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::Dataplane;
use crate::kernel::bpf::{ContentsError, MOST_PICKS, TableError};
use crate::plan::{Change, Observed, TableChange};
use crate::tables::{FrontendKey, TableLocation};

/// Time before freed ranges of the backend table array are reused. A program reads the range within
/// microseconds after the frontend's value; the rest is a margin for stalled virtual machines.
const QUARANTINE: Duration = Duration::from_secs(2);

impl Dataplane {
    /// Freed ranges of the backend table array that a program may still be reading.
    pub(crate) fn quarantined(&mut self, now: Instant) -> Vec<Range<u32>> {
        self.quarantine
            .retain(|(since, _)| now.saturating_duration_since(*since) < QUARANTINE);
        let ranges = self.quarantine.iter().map(|(_, range)| range.clone());
        ranges.collect()
    }

    /// Ends the quarantine of all ranges if the array cannot grow any more, and returns whether that has freed any.
    ///
    /// A burst of changes can replace more tables in [`QUARANTINE`] than the array holds. The kernel confirms that no
    /// program reads these ranges, which takes some milliseconds.
    pub(super) fn reclaim_tables(&mut self) -> Result<bool, TableError> {
        if self.quarantine.is_empty() || self.maps.backend_tables.capacity() < MOST_PICKS {
            return Ok(false);
        }
        self.programs.await_running()?;
        self.quarantine.clear();
        Ok(true)
    }

    /// Quarantines the ranges of the backend table array that the plan frees.
    pub(crate) fn quarantine_freed(&mut self, changes: &[Change], observed: &Observed) {
        let now = Instant::now();
        let mut free = |key: &FrontendKey, kept: Range<u32>| {
            let place = observed
                .table_locations
                .get(key)
                .copied()
                .unwrap_or_default();
            let freed = [place.range(), place.previous_range()].into_iter();
            let freed = freed.filter(|range| !range.is_empty() && *range != kept);
            self.quarantine.extend(freed.map(|range| (now, range)));
        };
        for change in changes {
            if let Change::Table(TableChange::PutFrontends(frontends)) = change {
                for (key, value) in frontends {
                    free(key, TableLocation::of(value).previous_range());
                }
            } else if let Change::Table(TableChange::RemoveFrontends(keys)) = change {
                keys.iter().for_each(|key| free(key, 0..0));
            }
        }
    }

    /// Drops the previous tables that have expired, as a full pass would.
    pub(super) fn expire_tables(&mut self) -> Result<(), ContentsError> {
        let Some(mut applied) = self.applied.take() else {
            return Ok(());
        };
        let (now, mut frontends) = (Instant::now(), Vec::new());
        for key in self
            .previous
            .expired_tables(&applied.locations.by_frontend, now)
        {
            let value = match &key {
                FrontendKey::Service(it) => self.maps.services.get(it)?,
                FrontendKey::Published(it) => self.maps.published.get(it)?,
            };
            let Some(value) = value else { continue };
            self.quarantine
                .push((now, TableLocation::of(&value).previous_range()));
            frontends.push((
                key,
                abi::Service {
                    previous_offset: 0,
                    previous_length: 0,
                    ..value
                },
            ));
        }
        if !frontends.is_empty() {
            let change = TableChange::PutFrontends(frontends);
            self.maps.apply(&change, &applied.index, 0)?;
            applied.locations.follow(&[Change::Table(change)]);
        }
        self.applied = Some(applied);
        Ok(())
    }
}
