//! One node pulls an image from its registry; the others wait, and copy it from that one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use rpc::{BlobPart, MessageSender};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Interval of keepalives, by which the leader notices a closed connection.
const KEEPALIVE: Duration = Duration::from_millis(100);
/// Longest lease: its node may have the slowest line.
const MAX_LEASE: Duration = Duration::from_secs(300);

/// The leases on the leader, by image. Each channel closes with its lease. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases(Arc<Mutex<BTreeMap<String, watch::Receiver<()>>>>);

impl Leases {
    /// Answers [`rpc::BlobQuery::Lease`].
    pub(super) async fn answer(&self, image: String, mut sender: MessageSender<BlobPart>) {
        let (_lease, own) = watch::channel(());
        let mut present = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, it| it.has_changed().is_ok());
            all.entry(image).or_insert_with(|| own.clone()).clone()
        };
        let answering = async {
            if present.same_channel(&own) {
                sender.send(&BlobPart::End).await?;
            }
            loop {
                tokio::select! {
                    _ = present.changed() => return sender.send(&BlobPart::Missing).await,
                    () = sleep(KEEPALIVE) => sender.send(&BlobPart::Data(Bytes::new())).await?,
                }
            }
        };
        // The node ends its lease by closing the connection.
        let _ = timeout(MAX_LEASE, answering).await;
    }
}
