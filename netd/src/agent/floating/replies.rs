//! Lets the replies of this node's backends follow their floating addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use dataplane::floating::Holders;
use model::chain;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::agent::answer::DataplaneView;

/// Pauses between the passes after a change: a late packet through the former holder takes its flow back there.
const PAUSES: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(10),
    Duration::from_secs(60),
];

/// Runs until the sender of `holders` is dropped.
pub(super) async fn run(
    mut holders: watch::Receiver<BTreeMap<IpAddr, Holders>>,
    view: watch::Receiver<Arc<DataplaneView>>,
) {
    let mut pauses = [].iter();
    loop {
        match timeout(*pauses.next().unwrap_or(&Duration::MAX), holders.changed()).await {
            Ok(Ok(())) => pauses = PAUSES.iter(),
            Ok(Err(_)) => return,
            Err(_) => {}
        }
        let (holders, view) = (holders.borrow_and_update().clone(), view.borrow().clone());
        if !holders.is_empty() {
            drop(tokio::task::spawn_blocking(move || redirect(&view, &holders)).await);
        }
    }
}

fn redirect(view: &DataplaneView, holders: &BTreeMap<IpAddr, Holders>) {
    let (Some(reader), Some(topology)) = (&view.reader, &view.topology) else {
        return;
    };
    let blocks = topology
        .nodes
        .values()
        .map(|it| &it.gateway)
        .chain([&topology.local.gateway]);
    let tasks = Vec::from_iter(blocks.flat_map(|it| it.iter().copied()));
    match reader.redirect_replies(holders, &tasks) {
        Ok(flows) => debug!(flows, "replies follow their floating addresses"),
        Err(error) => warn!(
            error = chain(&error),
            "cannot redirect the replies of floating addresses"
        ),
    }
}
