//! The steps of [`crate::keys`].

use std::time::Duration;

use super::{CommandError, existing};
use crate::draft::Draft;
use crate::keys::{GossipKey, GossipKeyRing, RotationReason};
use crate::object::Cluster;
use crate::time::Time;

/// A cluster that is older when it adopts its keys has been upgraded from format 1.
const NEW: Duration = Duration::from_secs(10);

/// Stores the keys that nodes use already, unless there are any.
///
/// # Errors
/// When there is no cluster.
pub fn adopt_keys(draft: &mut Draft, keys: &[GossipKey]) -> Result<(), CommandError> {
    let created = existing(draft)?.meta.created;
    change(draft, |ring, now| {
        if ring.keys.is_empty() {
            // In format 1 a removed node keeps a valid key.
            ring.request = (now.since(created) > NEW).then_some(RotationReason::NodeRemoved);
            ring.keys = keys.to_vec();
            ring.since = now;
        }
    })
}

/// Requests a rotation.
///
/// # Errors
/// When there is no cluster.
pub fn rotate_keys(draft: &mut Draft) -> Result<(), CommandError> {
    change(draft, |ring, _| {
        ring.request.get_or_insert(RotationReason::Requested);
    })
}

/// Takes the next step of a rotation if it is due. A new rotation uses the key `fresh`.
///
/// # Errors
/// When there is no cluster.
pub fn advance_keys(draft: &mut Draft, fresh: &GossipKey) -> Result<(), CommandError> {
    change(draft, |ring, now| {
        if ring.due().is_some_and(|due| due <= now) {
            ring.advance(now, fresh.clone());
        }
    })
}

/// Requests a rotation after a node was removed.
pub(crate) fn revoke_keys(draft: &mut Draft) {
    // Without a cluster there are no keys.
    let _ = change(draft, |ring, _| {
        if !ring.keys.is_empty() {
            ring.request = Some(RotationReason::NodeRemoved);
        }
    });
}

fn change(
    draft: &mut Draft,
    change: impl FnOnce(&mut GossipKeyRing, Time),
) -> Result<(), CommandError> {
    let cluster = existing(draft)?;
    let now = draft.time();
    draft.change(cluster.id, |cluster: &mut Cluster| {
        change(&mut cluster.gossip, now);
    });
    Ok(())
}
