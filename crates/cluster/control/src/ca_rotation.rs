//! The end of a rotation of the CA.

use crate::draft::Draft;
use crate::object::{Cluster, Node};

/// Replaces the CA by the next one as soon as every node has a certificate of that.
pub(crate) fn decide(draft: &mut Draft) {
    let cluster = draft.cluster();
    let Some((id, next)) = cluster.and_then(|it| Some((it.id, it.trust.next.clone()?))) else {
        return;
    };
    let mut nodes = draft.all::<Node>();
    if nodes.all(|node| node.status.authority == next.id) {
        drop(nodes);
        draft.change(id, |cluster: &mut Cluster| {
            cluster.trust.authority = next;
            cluster.trust.next = None;
        });
    }
}
