//! Cache of the next hops to other nodes, from the node's routes and IPsec policies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::desired::{Desired, Encapsulation};
use crate::kernel::bpf::LinkNames;
use crate::kernel::netlink::{self, Netlink, NetlinkError, Watch};
use crate::lower::encapsulation::NextHop;
use crate::lower::ipsec::{Ipsec, Tunnel};

/// Maximum age of an entry without a notification: the kernel does not report all changes, and may
/// drop reports under load.
const TRUSTED: Duration = Duration::from_secs(10);

pub(crate) type NextHops = BTreeMap<IpAddr, NextHop>;

/// The nodes to look up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Peers {
    /// This node's address; `None` if next hops are not needed.
    own: Option<IpAddr>,
    others: BTreeSet<IpAddr>,
    /// The UDP port of the tunnel.
    port: u16,
}

impl Peers {
    pub(crate) fn of(desired: &Desired) -> Self {
        // The programs send the fragments of IPv6 for any carrier.
        if desired.encapsulation == Encapsulation::Device && desired.address.is_ipv4() {
            return Self::default();
        }
        Self {
            own: Some(desired.address),
            others: desired.vteps.clone(),
            port: desired.data_path_port,
        }
    }

    /// Looks up the next hop to each node.
    pub(crate) async fn next_hops(
        &self,
        netlink: &Netlink,
        names: &LinkNames,
    ) -> Result<NextHops, NetlinkError> {
        let mut hops = BTreeMap::new();
        let Some(own) = self.own else {
            return Ok(hops);
        };
        // If the policies cannot be read, assume that they apply.
        let policies = netlink::policies().ok();
        for node in &self.others {
            let tunnel = Tunnel {
                own,
                node: *node,
                port: self.port,
            };
            let ipsec = policies
                .as_ref()
                .map_or(Ipsec::BOTH_WAYS, |all| tunnel.ipsec(all));
            let Some(hop) = netlink.hop(*node, own).await? else {
                continue;
            };
            let hop = names.get(&hop.index).map(|link| NextHop {
                link: link.clone(),
                address: hop.address,
                is_encapsulating: hop.is_encapsulating,
                ipsec,
            });
            hops.extend(hop.map(|hop| (*node, hop)));
        }
        Ok(hops)
    }
}

/// Caches the last results.
#[derive(Debug)]
pub(crate) struct NextHopCache {
    watch: Watch,
    policies: Watch,
    since: Option<Instant>,
    /// The last results, also for [`crate::Events`] to compare with.
    last: watch::Sender<LastLookup>,
}

/// The nodes, with their next hops at the last lookup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastLookup {
    pub(crate) peers: Peers,
    pub(crate) hops: NextHops,
}

impl NextHopCache {
    pub(crate) fn open() -> Result<Self, NetlinkError> {
        Ok(Self {
            watch: Watch::all()?,
            policies: Watch::policies(),
            since: None,
            last: watch::Sender::default(),
        })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<LastLookup> {
        self.last.subscribe()
    }

    /// The next hops to the nodes of `desired`.
    pub(crate) async fn find(
        &mut self,
        desired: &Desired,
        netlink: &Netlink,
        names: &LinkNames,
    ) -> Result<NextHops, NetlinkError> {
        let peers = Peers::of(desired);
        let has_changed = self.watch.has_changed() | self.policies.has_changed();
        let moved = has_changed || self.last.borrow().peers != peers;
        if moved || self.since.is_none_or(|since| since.elapsed() > TRUSTED) {
            self.since = None;
            let hops = peers.next_hops(netlink, names).await?;
            self.last.send_replace(LastLookup { peers, hops });
            self.since = Some(Instant::now());
        }
        Ok(self.last.borrow().hops.clone())
    }
}
