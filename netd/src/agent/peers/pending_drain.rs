//! Drains backends that were removed from this node's file.

use std::collections::BTreeSet;

use swim::Acknowledgement;
use tokio::sync::oneshot;
use tracing::{debug, warn};

use crate::topology_file::Own;

/// The next version of the file, which lacks backends that the last one had: until all nodes know that they
/// drain, the last one holds.
#[derive(Debug)]
pub(super) struct PendingDrain {
    pub(super) next: Own,
    /// Services, each with an endpoint that no longer backs it.
    pub(super) leaving: BTreeSet<(String, String)>,
    pub(super) known: oneshot::Receiver<Acknowledgement>,
}

impl PendingDrain {
    /// Logs the outcome.
    pub(super) fn report(&self, known: Option<Acknowledgement>) {
        let names: BTreeSet<_> = self
            .leaving
            .iter()
            .map(|(_, endpoint)| endpoint.as_str())
            .collect();
        let names: Vec<_> = names.into_iter().collect();
        let endpoints = names.join(", ");
        match known {
            Some(known) if known.missing.is_empty() => {
                debug!(endpoints, after = ?known.after, "all nodes have confirmed the drain");
            }
            Some(known) => {
                let missing: Vec<_> = known.missing.iter().map(ToString::to_string).collect();
                warn!(
                    endpoints,
                    missing = missing.join(", "),
                    "some nodes may still select the drained backends"
                );
            }
            None => warn!(
                endpoints,
                "other nodes may still select the drained backends"
            ),
        }
    }
}
