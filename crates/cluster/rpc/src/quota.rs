//! Limits of one node at a manager, over all its connections: their number, and the rate of its reports.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use model::Id;
use tokio::time::{Instant, sleep_until};

use crate::error::Denied;

/// Maximum number of connections of a node. Each query for logs, and each request to its API, has one.
const MAX_CONNECTIONS: usize = 4096;
/// Cost of a byte: reports are read at 1 MB/s.
const BYTE: Duration = Duration::from_micros(1);
/// Minimum cost of a report: 2,000 are read per second.
const REPORT: Duration = Duration::from_micros(500);
/// Cost of reports that are read without delay after a pause.
const BURST: Duration = Duration::from_secs(4);

/// Quotas of all nodes. Locked only to look one up.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quotas(Arc<Mutex<BTreeMap<Id, Quota>>>);

/// A node's leaky bucket, as the time at which it is empty. Each connection of the node has a clone.
#[derive(Clone, Debug)]
pub(crate) struct Quota(Arc<Mutex<Instant>>);

impl Quotas {
    /// Counts a connection for as long as the result exists.
    pub(crate) fn connect(&self, node: Id) -> Result<Quota, Denied> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        // Only when the number has doubled, so that a new node does not cost as much as all others.
        if !all.contains_key(&node) && all.len().is_power_of_two() {
            all.retain(|_, it| Arc::strong_count(&it.0) > 1 || it.empty_at() > now);
        }
        let quota = all
            .entry(node)
            .or_insert_with(|| Quota(Arc::new(now.into())));
        if Arc::strong_count(&quota.0) > MAX_CONNECTIONS {
            return Err(Denied::Unavailable);
        }
        Ok(quota.clone())
    }
}

impl Quota {
    /// Waits until the next report may be read. TCP holds the node back meanwhile, so none is lost.
    pub(crate) async fn ready(&self) {
        while self.empty_at() > Instant::now() + BURST {
            sleep_until(self.empty_at() - BURST).await;
        }
    }

    /// Counts a report of this length.
    pub(crate) fn charge(&self, bytes: usize) {
        let cost = BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        let mut empty_at = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *empty_at = Instant::now().max(*empty_at) + cost.max(REPORT);
    }

    fn empty_at(&self) -> Instant {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_connections_do_not_raise_the_rate_of_a_node() {
        let (quotas, begin) = (Quotas::default(), Instant::now());
        for _ in 0..11 {
            let quota = quotas.connect(Id::new(1)).unwrap();
            quota.ready().await;
            quota.charge(1_000_000);
        }
        quotas.connect(Id::new(2)).unwrap().ready().await;
        assert_eq!(begin.elapsed().as_secs(), 10 - BURST.as_secs());
    }

    #[test]
    fn connections_are_limited_for_each_node() {
        let quotas = Quotas::default();
        let connect = |node| quotas.connect(Id::new(node));
        let mut open: Vec<_> = (0..MAX_CONNECTIONS).map(|_| connect(1).unwrap()).collect();
        assert!(connect(1).is_err() && connect(2).is_ok());
        open.pop();
        assert!(connect(1).is_ok());
    }
}
