//! Rotation of the gossip keys by the leader; [`control::GossipKeyRing`] defines the steps.

use std::time::Duration;

use control::GossipKey;
use control::command::{adopt_keys, advance_keys};
use raft::{Leadership, Manager};
use swim::{Key, KeyRing};
use tokio::time::sleep;
use tracing::warn;

use super::state_dir::StateDir;

/// Interval between steps, and between attempts.
const PAUSE: Duration = Duration::from_millis(200);

/// Runs until the manager closes.
pub(super) async fn run(manager: Manager, dir: StateDir) {
    let mut leadership = manager.leadership();
    let mut index = 0;
    while leadership.wait_for(Leadership::is_leader).await.is_ok() {
        let wait = wait(&manager);
        if wait.is_zero() {
            if let Err(error) = step(&manager, &dir).await {
                let error = format!("{error:#}");
                warn!(error, "gossip keys are not rotated");
            }
            sleep(PAUSE).await;
            continue;
        }
        tokio::select! {
            () = sleep(wait) => {}
            changed = manager.changed(index) => index = changed,
            _ = leadership.changed() => {}
        }
    }
}

/// Time until the next step.
fn wait(manager: &Manager) -> Duration {
    let state = manager.state();
    state.cluster().map_or(Duration::MAX, |cluster| {
        let due = cluster.gossip.due().unwrap_or_default();
        due.since(manager.now())
    })
}

async fn step(manager: &Manager, dir: &StateDir) -> anyhow::Result<()> {
    let has_keys = |it: &std::sync::Arc<control::Cluster>| !it.gossip.keys.is_empty();
    if manager.state().cluster().is_some_and(has_keys) {
        let fresh = GossipKey(Key::random().to_base64());
        manager.command(|draft| advance_keys(draft, &fresh)).await?;
    } else {
        let ring = KeyRing::load(&dir.keys())?;
        let keys: Vec<_> = ring.texts().map(GossipKey).collect();
        manager.command(|draft| adopt_keys(draft, &keys)).await?;
    }
    Ok(())
}
