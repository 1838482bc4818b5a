//! One node pulls an image from its registry; the others wait, and copy it from that one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use images::Name;
use rpc::{BlobPart, BlobQuery, MessageSender};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::OtherNodes;

/// Interval of keepalives, by which the leader notices a closed connection.
const KEEPALIVE: Duration = Duration::from_millis(100);
/// Longest lease: its node may have the slowest line.
const MAX_LEASE: Duration = Duration::from_secs(300);

/// The leases on the leader, by image. Each channel closes with its lease. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases(Arc<Mutex<BTreeMap<String, watch::Receiver<()>>>>);

/// Keeps other nodes from pulling an image until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Lease(JoinSet<()>);

impl Leases {
    /// Answers [`BlobQuery::Lease`].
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

impl OtherNodes {
    /// Takes the lease for an image; `None` after waiting for that of another node. Without an answer of the leader,
    /// every node pulls.
    pub(crate) async fn lease(&self, name: &Name) -> Option<Lease> {
        let mut lease = Lease::default();
        let Some(mut receiver) = self.ask(BlobQuery::Lease(name.to_string())).await else {
            return Some(lease);
        };
        loop {
            match receiver.next().await {
                Ok(BlobPart::Data(_)) => {}
                Ok(BlobPart::Missing) => return None,
                Ok(BlobPart::End) | Err(_) => break,
            }
        }
        lease
            .0
            .spawn(async move { while receiver.next().await.is_ok() {} });
        Some(lease)
    }
}
