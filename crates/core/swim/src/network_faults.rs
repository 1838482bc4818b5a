//! Network faults for tests and benchmarks: loss and partitions between real sockets.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};

use gossip::Rng;

/// Faults of one node's messages, passed to [`Cluster::start_with_faults`](crate::Cluster::start_with_faults).
///
/// A test shares them with the tasks that use the node's sockets.
#[derive(Debug, Default)]
pub struct NetworkFaults {
    loss_per_mille: AtomicU32,
    thrown: AtomicU64,
    cut: RwLock<BTreeSet<IpAddr>>,
}

impl NetworkFaults {
    /// Drops this share of the sent datagrams.
    pub fn lose(&self, per_mille: u32) {
        self.loss_per_mille.store(per_mille, Ordering::Relaxed);
    }

    /// Blocks exactly these addresses.
    pub fn cut_off(&self, from: impl IntoIterator<Item = IpAddr>) {
        let mut cut = self.cut.write().unwrap_or_else(PoisonError::into_inner);
        *cut = from.into_iter().collect();
    }

    pub(crate) fn separates(&self, other: IpAddr) -> bool {
        let cut = self.cut.read().unwrap_or_else(PoisonError::into_inner);
        cut.contains(&other)
    }

    pub(crate) fn loses_one(&self) -> bool {
        let mut dice = Rng::new(self.thrown.fetch_add(1, Ordering::Relaxed));
        dice.number() % 1000 < u64::from(self.loss_per_mille.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_that_is_asked_for_is_lost() {
        let faults = NetworkFaults::default();
        assert!((0..1000).all(|_| !faults.loses_one()));
        faults.lose(50);
        let lost = (0..100_000).filter(|_| faults.loses_one()).count();
        assert!((4_500..5_500).contains(&lost), "{lost}");
    }
}
