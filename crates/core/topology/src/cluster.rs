//! The cluster as the records of all nodes describe it.
//!
//! Every node joins the records of all nodes into one topology, as if they were in one file. Conflicts are resolved by
//! the records alone, so that all nodes get the same result. Records that contradict the rest are left out and
//! reported, and affect no others. A node checks new records of its own before it publishes them: in a conflict the
//! later one is refused by its own node, whatever the names are. Backends of dead nodes get no new connections, but a
//! service never loses its last backends.
//!
//! [`join`] defines the result. [`Store`] gets the same one by joining only the records that a change can affect, and can
//! keep just the part of it that one node needs.

mod base;
mod claims;
mod joined;
mod marks;
mod numbers;
mod owners;
mod slice;
mod sources;
mod steering;
mod store;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use model::{Failure, NodeName, Port};
use numbers::ServiceNumbers;
pub use owners::{OwnerState, Owners, RecordMap};
use sources::Sources;
pub use store::{Store, Wanted};
pub use view::Mesh;

pub use crate::object::RecordName;
use crate::validate::validate_noting_allocation;
use crate::{ProblemKind, Topology};

/// Records and liveness of one node.
#[derive(Clone, Debug)]
pub struct Owner<'a> {
    pub name: &'a NodeName,
    /// Time of its death; `None` while it is alive.
    pub dead_since: Option<Instant>,
    /// Whether it has been dead for long, in a cluster with managers. Its records then yield in conflicts,
    /// and its tasks are left out once they are replaced, which resets the connections to them.
    pub is_lost: bool,
    /// Records by key; unknown keys are ignored.
    pub records: Vec<(&'a str, &'a Arc<[u8]>)>,
    /// The previously published records, while new ones are being checked.
    pub told: Option<&'a BTreeMap<String, Arc<[u8]>>>,
}

/// Result of the join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    pub topology: Topology,
    /// Refused records, in the order of the nodes' names.
    pub refusals: Vec<Failure<RecordName>>,
    /// New objects that were refused and must not be published: see [`crate::record::object`].
    pub untold: BTreeSet<String>,
}

/// Joins the records of all nodes.
#[must_use]
pub fn join(owners: &[Owner<'_>], data_path_port: Port) -> Cluster {
    resolve(owners, data_path_port).cluster
}

/// The result of a join, with all that the store needs to combine it with others.
struct Resolution {
    cluster: Cluster,
    numbers: ServiceNumbers,
    /// Whether records that share no claim may have affected each other, as by the allocation of an address.
    is_entangled: bool,
}

fn resolve(owners: &[Owner<'_>], data_path_port: Port) -> Resolution {
    let (mut sources, mut refusals) = Sources::read(owners);
    let mut is_entangled = false;
    let mut topology = loop {
        let (file, doubts) = sources.file(data_path_port);
        match validate_noting_allocation(&file) {
            Ok((topology, has_allocated)) => {
                is_entangled |= has_allocated;
                refusals.extend(doubts);
                break topology;
            }
            Err(problems) => {
                let is_shortage = |it: &ProblemKind| {
                    matches!(
                        it,
                        ProblemKind::SubnetExhausted { .. } | ProblemKind::PoolExhausted { .. }
                    )
                };
                // A problem without a line costs the last record, whichever that is.
                is_entangled |= problems.iter().all(|it| it.object == 0)
                    || problems.iter().any(|it| is_shortage(&it.cause));
                refusals.extend(sources.refuse(&problems));
            }
        }
    };
    // Replaced backends keep their numbers from others.
    let numbers = ServiceNumbers::of(&topology);
    topology.steering = steering::join(owners);
    marks::mark(&mut topology, owners);
    marks::remove_replaced(&mut topology, owners);
    topology.weigh_canaries();
    refusals.sort();
    refusals.dedup();
    let cluster = Cluster {
        topology,
        refusals,
        untold: sources.untold(),
    };
    Resolution {
        cluster,
        numbers,
        is_entangled,
    }
}
