//! Lets the replies of this node's backends follow their floating addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use model::chain;
use model::edge::Holders;
use tokio::sync::watch;
use tracing::{debug, warn};

use crate::answer::DataplaneView;

/// Makes a pass over the flows for each value of `holders`, until its sender is dropped.
pub(super) async fn run(
    mut holders: watch::Receiver<BTreeMap<IpAddr, Holders>>,
    view: watch::Receiver<Arc<DataplaneView>>,
) {
    while holders.changed().await.is_ok() {
        let (holders, view) = (holders.borrow_and_update().clone(), view.borrow().clone());
        drop(tokio::task::spawn_blocking(move || redirect(&view, &holders)).await);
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
