//! Closes sockets whose backend was removed or moved, so that their clients reconnect.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use abi::{EndpointKey, NetId, SocketTranslation, backend_state};

use crate::apply::Outcome;
use crate::handle::Dataplane;
use crate::kernel::bpf::TableError;
use crate::kernel::netns::Netns;
use crate::kernel::sock_diag;
use crate::plan::{Change, TableChange};

impl Dataplane {
    /// Closes TCP sockets connected to removed backends, and UDP sockets whose backend is removed
    /// or draining, in the node's namespace and in `namespaces`. To be called after the changes
    /// were applied. Kernel errors are logged: the TCP connections then time out, and datagrams are
    /// rejected individually.
    ///
    /// Each listing makes the kernel walk its whole connection table, some milliseconds per
    /// namespace. TCP sockets are therefore listed only if the load counters show any.
    pub(crate) fn close_stale_sockets(
        &self,
        changes: &[Change],
        outcome: &Outcome,
        namespaces: &BTreeMap<PathBuf, u64>,
    ) {
        let gone = if outcome.has_stale_sockets {
            removed_endpoints(changes)
        } else {
            BTreeSet::new()
        };
        if let Err(error) = self.close_sockets_in(&gone, namespaces) {
            tracing::warn!(%error, "cannot list sockets of removed backends");
        }
    }

    /// Closes the TCP sockets that VIPs and published ports have connected to these addresses.
    pub fn reset_sockets(&self, backends: impl Iterator<Item = (NetId, IpAddr)>) {
        let gone = BTreeSet::from_iter(backends.map(|(net, it)| EndpointKey {
            net,
            address: it.into(),
        }));
        if let Some(applied) = self.applied.as_ref().filter(|_| !gone.is_empty())
            && let Err(error) = self.close_sockets_in(&gone, &applied.facts.cookies)
        {
            tracing::warn!(%error, "cannot list sockets of lost backends");
        }
    }

    fn close_sockets_in(
        &self,
        gone: &BTreeSet<EndpointKey>,
        namespaces: &BTreeMap<PathBuf, u64>,
    ) -> Result<(), TableError> {
        let datagrams = self.take_stale_udp_sockets()?;
        if datagrams.is_empty() && gone.is_empty() {
            return Ok(());
        }
        let end = || {
            let mut ended = 0;
            if !datagrams.is_empty() {
                ended += sock_diag::close_udp_sockets(&datagrams)?;
            }
            if !gone.is_empty() {
                ended += sock_diag::close_tcp_sockets(&self.maps.connected, |translation| {
                    is_stale(gone, translation)
                })?;
            }
            Ok(ended)
        };
        log_closed(end(), "the node's namespace");
        for path in namespaces.keys() {
            // The sockets disappeared together with their namespace.
            if let Ok(ended) = Netns::open(path).and_then(|namespace| namespace.run(end)) {
                log_closed(ended, &path.to_string_lossy());
            }
        }
        Ok(())
    }

    /// UDP has no end of connection, so connected sockets are closed when their backend drains.
    /// Each socket is returned once: it stays open, and the application may reuse it.
    fn take_stale_udp_sockets(&self) -> Result<BTreeSet<u64>, TableError> {
        let mut over = BTreeSet::new();
        for (cookie, backend) in self.maps.datagrams.entries()? {
            let backend = self.maps.backends.get(&backend)?;
            if backend.is_none_or(|it| it.state == backend_state::DRAINING) {
                over.insert(cookie);
            }
        }
        let cookies: Vec<u64> = over.iter().copied().collect();
        self.maps.datagrams.remove_all(&cookies)?;
        Ok(over)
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
