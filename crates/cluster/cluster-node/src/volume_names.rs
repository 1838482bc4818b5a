//! Reports of this node's volumes, by which managers know where data may be while the node is down.

use std::collections::BTreeSet;
use std::time::Duration;

use control::ScopeLabel;
use model::spec::Mount;
use runtime::{VolumeSettings, Volumes};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

/// Time between two looks at the directory of the volumes.
const POLL: Duration = Duration::from_secs(1);
/// Looks after a change of that directory which list it: a volume gets its files and labels after its name.
const LISTINGS: u32 = 4;
/// Maximum size of a report in bytes: half of what a message of a session may have.
const MAX_BYTES: usize = 64 << 10;

/// Sends the names at once and after each change, until the receiver is dropped.
pub(super) fn watch(store: Volumes) -> mpsc::Receiver<BTreeSet<String>> {
    let (reports, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let (mut modified, mut due, mut last) = (None, LISTINGS, None);
        while !reports.is_closed() {
            let now = store.modified();
            if now != modified {
                (modified, due) = (now, LISTINGS);
            }
            let store = store.clone();
            if due > 0
                && let Ok(Ok(all)) = spawn_blocking(move || store.list()).await
            {
                due -= 1;
                let all = all.into_iter().filter(|it| may_be_adopted(&it.settings));
                let names = BTreeSet::from_iter(all.map(|it| it.name));
                if last.as_ref() != Some(&names) && reports.send(limit(&names)).await.is_ok() {
                    last = Some(names);
                }
            }
            sleep(if due > 0 { POLL / 2 } else { tick::delay(POLL) }).await;
        }
    });
    receiver
}

/// Every node may have been given a device or a cache, and unnamed volumes come and go with containers.
fn may_be_adopted(VolumeSettings { options, labels }: &VolumeSettings) -> bool {
    options.is_empty() && ScopeLabel::of(labels).is_none() && !labels.contains_key(Mount::ANONYMOUS)
}

fn limit(names: &BTreeSet<String>) -> BTreeSet<String> {
    let fitting = names.iter().scan(MAX_BYTES, |room, name| {
        *room = room.checked_sub(name.len() + 2)?;
        Some(name.clone())
    });
    let fitting = BTreeSet::from_iter(fitting);
    if let Some(first) = names.iter().nth(fitting.len()) {
        warn!(
            first,
            limit_bytes = MAX_BYTES,
            "managers will not know all volumes of this node while it is down"
        );
    }
    fitting
}
