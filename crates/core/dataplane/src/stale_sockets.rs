//! Closes sockets whose backend was removed or moved, so that their clients reconnect.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use abi::{EndpointKey, NetId, SocketTranslation};

use crate::apply::Outcome;
use crate::handle::Dataplane;
use crate::kernel::netns::Netns;
use crate::kernel::sock_diag;
use crate::plan::{Change, TableChange};

impl Dataplane {
    /// Closes TCP sockets connected to removed backends, in the node's namespace and in `namespaces`. To be called after the
    /// changes were applied. Kernel errors are logged: the connections then time out.
    ///
    /// Each listing makes the kernel walk its whole connection table, some milliseconds per
    /// namespace. TCP sockets are therefore listed only if the load counters show any.
    pub(crate) fn close_stale_sockets(
        &self,
        changes: &[Change],
        outcome: &Outcome,
        namespaces: &BTreeMap<PathBuf, u64>,
    ) {
        if outcome.has_stale_sockets {
            self.close_sockets_in(&removed_endpoints(changes), namespaces);
        }
    }

    /// Closes the TCP sockets that VIPs and published ports have connected to these addresses.
    pub fn reset_sockets(&self, backends: impl Iterator<Item = (NetId, IpAddr)>) {
        let gone = BTreeSet::from_iter(backends.map(|(net, it)| EndpointKey {
            net,
            address: it.into(),
        }));
        if let Some(applied) = &self.applied {
            self.close_sockets_in(&gone, &applied.facts.cookies);
        }
    }

    fn close_sockets_in(&self, gone: &BTreeSet<EndpointKey>, namespaces: &BTreeMap<PathBuf, u64>) {
        if gone.is_empty() {
            return;
        }
        let end = || sock_diag::close_tcp_sockets(&self.maps.connected, |it| is_stale(gone, it));
        log_closed(end(), "the node's namespace");
        for path in namespaces.keys() {
            // The sockets disappeared together with their namespace.
            if let Ok(ended) = Netns::open(path).and_then(|namespace| namespace.run(end)) {
                log_closed(ended, &path.to_string_lossy());
            }
        }
    }
}

/// The endpoints that the changes removed or moved.
fn removed_endpoints(changes: &[Change]) -> BTreeSet<EndpointKey> {
    let mut gone = BTreeSet::new();
    for change in changes {
        if let Change::Table(TableChange::PurgeFlows(purge)) = change {
            gone.extend(purge.endpoints.iter().copied());
        }
    }
    gone
}

fn log_closed(ended: io::Result<usize>, place: &str) {
    match ended {
        Ok(0) => {}
        Ok(count) => tracing::debug!(count, place, "closed sockets of removed backends"),
        Err(error) => tracing::warn!(%error, place, "cannot close sockets of removed backends"),
    }
}

/// Whether the backend of a connection was removed or moved.
fn is_stale(gone: &BTreeSet<EndpointKey>, translation: &SocketTranslation) -> bool {
    gone.contains(&EndpointKey {
        net: translation.net,
        address: translation.address,
    })
}
