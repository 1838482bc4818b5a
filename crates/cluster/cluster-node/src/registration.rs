//! Keeps the address of this node's manager in the store that the cluster's settings name.

use std::sync::Arc;
use std::time::Duration;

use swim::{Group, Registration, Store};
use tokio::time::sleep;

use super::NodeContext;
use super::state_dir::StateDir;

/// Interval at which a manager reads the setting: cheaper than waking for each change of the state.
const POLL: Duration = Duration::from_secs(1);

/// Follows the node's role and the setting until netd ends.
pub(super) async fn keep(context: Arc<NodeContext>) {
    let mut manager = context.manager.subscribe();
    loop {
        let running = manager.borrow_and_update().clone();
        let is_manager = running.is_some();
        let store = running.and_then(|it| it.state().cluster()?.spec.discovery.parse().ok());
        reconcile(&context, store).await;
        tokio::select! {
            _ = manager.changed() => {}
            () = sleep(tick::delay(POLL)), if is_manager => {}
        }
    }
}

async fn reconcile(context: &NodeContext, store: Option<Store>) {
    let present = &context.registration;
    if present.borrow().as_ref().map(Registration::store) == store.as_ref() {
        return;
    }
    let next = store.and_then(|store| {
        let (record, _) = StateDir::of(&context.config.state_dir).load_record().ok()?;
        Some(Registration::start(
            store,
            Group::Managers,
            record.advertise,
        ))
    });
    if let Some(previous) = present.send_replace(next) {
        previous.withdraw().await;
    }
}
