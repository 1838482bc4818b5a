//! Limits the size of the log in bytes. openraft limits the number of entries only, which differ in size by a factor of
//! a thousand.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::wire::Raft;

/// Size from which on a snapshot replaces the log.
pub(crate) const MAX_BYTES: u64 = if cfg!(test) { 1 << 20 } else { 64 << 20 };
/// Timeout for a snapshot.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// Takes a snapshot and purges the log whenever `is_long`. Ends with the log's writer.
pub(crate) async fn run(raft: Raft, mut is_long: watch::Receiver<bool>) {
    let mut metrics = raft.metrics();
    while is_long.wait_for(|is_long| *is_long).await.is_ok() {
        let (applied, before) = {
            let now = metrics.borrow_and_update();
            (now.last_applied, now.snapshot)
        };
        if before < applied {
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
            let taken = metrics.wait_for(|now| now.snapshot >= applied);
            // The next attempt uses a snapshot that is late.
            let _ = timeout(TIMEOUT, taken).await;
        }
        let snapshot = metrics.borrow().snapshot;
        if let Some(last) = snapshot
            && raft.trigger().purge_log(last.index).await.is_err()
        {
            return;
        }
        sleep(PAUSE).await;
    }
}
