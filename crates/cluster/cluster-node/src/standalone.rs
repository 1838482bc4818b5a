//! Reports about this node's standalone containers, for the catalog of managers.

use std::time::Duration;

use control::{NodeContainers, StandaloneContainer};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use workloads::containers::Containers;

/// Minimum time between two reports: each costs a write to the log of every manager.
const PAUSE: Duration = Duration::from_millis(100);

/// The reports of one session.
#[derive(Debug)]
pub(super) struct ContainerReports {
    containers: Containers,
    changes: watch::Receiver<()>,
    /// The containers at the last report, including those that did not fit.
    last: Option<Vec<StandaloneContainer>>,
    /// Earliest time of the next report.
    due: Instant,
}

impl ContainerReports {
    pub(super) fn new(containers: Containers) -> Self {
        let mut changes = containers.published_changes();
        changes.mark_changed();
        Self {
            containers,
            changes,
            last: None,
            due: Instant::now(),
        }
    }

    /// Waits for a report that differs from the last one; the first is returned at once. Dropping the future loses no change.
    pub(super) async fn next(&mut self) -> Vec<StandaloneContainer> {
        if self.due > Instant::now() {
            sleep_until(self.due).await;
        }
        loop {
            // The sender lives as long as `containers`.
            let _ = self.changes.changed().await;
            let mut all = self.containers.published();
            if self.last.as_ref() == Some(&all) {
                continue;
            }
            (self.last, self.due) = (Some(all.clone()), Instant::now() + PAUSE);
            let left_out = NodeContainers::limit(&mut all);
            if let Some(first) = left_out.first() {
                let (count, limit_bytes) = (left_out.len(), NodeContainers::MAX_BYTES);
                warn!(
                    first,
                    count,
                    limit_bytes,
                    "containers exceed the node's room in the catalog, and are not listed"
                );
            }
            return all;
        }
    }
}
