//! Retention of the previous backend table of a frontend.
//!
//! Packets of an established flow that is unknown here are looked up in the present and in the
//! previous table, since another node may have opened the flow with the old one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::{FrontendKey, TableLocation};

/// Minimum retention of a replaced table.
const RETENTION: Duration = Duration::from_secs(30);

/// Replaced tables, with the time of their replacement.
#[derive(Debug, Default)]
pub(crate) struct PreviousTables {
    since: BTreeMap<FrontendKey, (Instant, Range<u32>)>,
}

impl PreviousTables {
    pub(crate) fn is_empty(&self) -> bool {
        self.since.is_empty()
    }

    /// The frontends whose previous table has expired by `now`. The retention of a new one starts
    /// now.
    pub(crate) fn expired_tables(
        &mut self,
        table_locations: &BTreeMap<FrontendKey, TableLocation>,
        now: Instant,
    ) -> BTreeSet<FrontendKey> {
        let kept = table_locations
            .iter()
            .filter(|(_, place)| !place.previous_range().is_empty());
        self.since = kept
            .map(|(key, place)| {
                let range = place.previous_range();
                let known = self.since.get(key).filter(|(_, known)| *known == range);
                let since = known.map_or(now, |(since, _)| *since);
                (*key, (since, range))
            })
            .collect();
        let over = |(since, _): &(Instant, Range<u32>)| now.duration_since(*since) >= RETENTION;
        self.since
            .iter()
            .filter(|(_, kept)| over(kept))
            .map(|(key, _)| *key)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table_locations(previous_offset: u32) -> BTreeMap<FrontendKey, TableLocation> {
        let place = TableLocation {
            previous_offset,
            previous_length: 1601,
            ..TableLocation::default()
        };
        BTreeMap::from([(FrontendKey::Service(abi::ServiceKey::default()), place)])
    }

    #[test]
    fn replaced_tables_are_kept_for_30_seconds() {
        let mut previous = PreviousTables::default();
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        assert!(
            previous
                .expired_tables(&table_locations(0), start)
                .is_empty()
        );
        assert!(
            previous
                .expired_tables(&table_locations(0), after(29))
                .is_empty()
        );
        assert!(
            previous
                .expired_tables(&table_locations(500), after(31))
                .is_empty()
        );
        assert!(
            previous
                .expired_tables(&table_locations(500), after(60))
                .is_empty()
        );
        assert_eq!(
            previous
                .expired_tables(&table_locations(500), after(61))
                .len(),
            1
        );
        assert!(
            previous
                .expired_tables(&BTreeMap::new(), after(62))
                .is_empty()
        );
        assert!(previous.since.is_empty());
    }
}
