//! Tells the programs which networks have no flows: see [`abi::presence`].

use std::collections::BTreeSet;

use abi::presence::{ABSENT, SLOTS, UNKNOWN, slot};

use super::mapping::Ranges;
use super::maps::Maps;
use super::table::TableError;

impl Maps {
    /// Has the programs search for flows in all networks. The programs of 0.10.0 open flows without a note, so call it before
    /// they are replaced.
    pub(crate) fn forget_presence(&self) -> Result<(), TableError> {
        let unknown = (0..SLOTS).map(|slot| (slot, UNKNOWN));
        self.presence.put_all(&Vec::from_iter(unknown))
    }

    /// Ends that search in the networks without flows. Call it when no earlier program runs any more.
    pub(crate) fn settle_presence(&self) -> Result<(), TableError> {
        let mut used = BTreeSet::new();
        // A flow may move between the maps meanwhile, in either direction.
        for table in [&self.embryos, &self.flows, &self.embryos] {
            table.scan(|chunk| used.extend(chunk.map(|(key, _)| slot(key.net, key.protocol))))?;
        }
        let states = Ranges::new(&self.presence, usize::MAX);
        for slot in (0..SLOTS).filter(|slot| !used.contains(slot)) {
            states.exchange(slot, UNKNOWN, ABSENT);
        }
        Ok(())
    }
}
