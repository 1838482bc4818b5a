//! Watches the node's interfaces, addresses and routes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;

use crate::kernel::bpf::LinkNames;
use crate::kernel::netlink::{Netlink, NetlinkError, Watch, has_outgoing_ipsec};
use crate::lower::{Loopback, Uplink};
use crate::names::{LinkName, LinkRole, Names};
use crate::next_hops::{self, NextHops};
use crate::observe::{Node, named};
use crate::problem::{Problem, ProblemCode};

/// Debounce time: addresses often change together.
const SETTLE: Duration = Duration::from_millis(50);

/// Reports changes of the node since the last applied state.
#[derive(Debug)]
pub struct Events {
    links: Watch,
    routes: Watch,
    policies: Watch,
    next_hop_lookup: watch::Receiver<next_hops::LastLookup>,
    /// The veth pairs that the node should have.
    pairs: watch::Receiver<BTreeSet<LinkName>>,
    netlink: Netlink,
    names: Names,
    last: Option<Snapshot>,
}

/// Snapshot for comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Snapshot {
    /// The host's own interfaces, as the planner sees them.
    uplinks: BTreeMap<LinkName, Uplink>,
    /// Bridges that call netfilter by their own option. In `uplinks` a sysctl may hide that, whose changes are no events.
    netfilter_bridges: BTreeSet<u32>,
    loopback: Loopback,
    /// The index of the encrypted underlay's device.
    encrypted: Option<u32>,
    /// `None` if the policies cannot be read.
    has_ipsec: Option<bool>,
    /// netd's interfaces.
    ours: BTreeSet<String>,
    /// The next hops to other nodes.
    next_hops: NextHops,
}

impl Snapshot {
    /// Whether the state must be applied again, given the previous snapshot. New interfaces of netd
    /// are its own doing; missing ones may be due to the end of a namespace.
    fn requires_apply(&self, last: &Self, is_wanted: impl Fn(&String) -> bool) -> bool {
        self.uplinks != last.uplinks
            || self.netfilter_bridges != last.netfilter_bridges
            || self.loopback != last.loopback
            || self.has_ipsec != last.has_ipsec
            || self.encrypted != last.encrypted
            || last.ours.difference(&self.ours).any(is_wanted)
    }
}

impl Events {
    /// Uses a separate socket, since the kernel allows one dump at a time on each.
    pub(crate) fn open(
        names: Names,
        next_hop_lookup: watch::Receiver<next_hops::LastLookup>,
        pairs: watch::Receiver<BTreeSet<LinkName>>,
    ) -> Result<Self, NetlinkError> {
        Ok(Self {
            links: Watch::links()?,
            routes: Watch::routes()?,
            policies: Watch::policies(),
            next_hop_lookup,
            pairs,
            netlink: Netlink::open()?,
            names,
            last: None,
        })
    }

    /// Waits until the node's interfaces, its addresses or the next hops to other nodes change, or
    /// an interface of netd disappears. `None` if the kernel's notifications have failed.
    pub async fn changed(&mut self) -> Option<()> {
        loop {
            if self.last.is_none() {
                self.last = self.snapshot().await;
            }
            let only_routes = tokio::select! {
                news = self.links.changed() => news.map(|()| false)?,
                news = self.routes.changed() => news.map(|()| true)?,
                news = self.policies.changed() => news.map(|()| true)?,
            };
            tokio::time::sleep(SETTLE).await;
            let snapshot = if only_routes {
                self.snapshot_next_hops().await
            } else {
                self.snapshot().await
            };
            let Some(snapshot) = snapshot else {
                continue;
            };
            let last = self.last.replace(snapshot);
            let snapshot = self.last.as_ref()?;
            let has_moved = snapshot.next_hops != self.next_hop_lookup.borrow().hops;
            if has_moved
                || last.is_none_or(|last| snapshot.requires_apply(&last, |it| self.is_wanted(it)))
            {
                return Some(());
            }
        }
    }

    /// Whether an interface is not that of a task which has ended.
    fn is_wanted(&self, link: &str) -> bool {
        !matches!(
            self.names.role(link),
            Some(LinkRole::Attachment | LinkRole::Gateway)
        ) || LinkName::new(link).is_some_and(|it| self.pairs.borrow().contains(&it))
    }

    async fn snapshot(&self) -> Option<Snapshot> {
        log_error(self.observe().await)
    }

    /// Reads the next hops only: a router has many routes, which change often.
    async fn snapshot_next_hops(&self) -> Option<Snapshot> {
        let Some(last) = &self.last else {
            return self.snapshot().await;
        };
        let names = self.netlink.links().await.map(|links| named(&links));
        let next_hops = match names {
            Ok(names) => self.next_hops(&names).await,
            Err(error) => Err(error),
        };
        let snapshot = next_hops.map(|next_hops| Snapshot {
            next_hops,
            has_ipsec: has_outgoing_ipsec().ok(),
            ..last.clone()
        });
        log_error(snapshot)
    }

    async fn observe(&self) -> Result<Snapshot, NetlinkError> {
        let node = Node::observe(&self.netlink).await?;
        let names = node.links.iter().map(|link| &link.name);
        let ours = names.filter(|name| self.names.role(name).is_some());
        Ok(Snapshot {
            uplinks: node.uplinks(),
            netfilter_bridges: node
                .links
                .iter()
                .filter(|it| it.bridge_calls_netfilter == Some(true))
                .map(|it| it.index)
                .collect(),
            loopback: node.loopback(),
            has_ipsec: has_outgoing_ipsec().ok(),
            encrypted: node.encrypted(&self.names).map(|it| it.index),
            ours: ours.cloned().collect(),
            next_hops: self.next_hops(&node.names()).await?,
        })
    }

    async fn next_hops(&self, names: &LinkNames) -> Result<NextHops, NetlinkError> {
        let peers = self.next_hop_lookup.borrow().peers.clone();
        peers.next_hops(&self.netlink, names).await
    }
}

fn log_error(snapshot: Result<Snapshot, NetlinkError>) -> Option<Snapshot> {
    snapshot
        .inspect_err(|error| {
            let problem = Problem::from_error(ProblemCode::Refused, error);
            tracing::warn!(%problem, "lost netlink events of the node's interfaces");
        })
        .ok()
}

/// The name of an interface by index.
pub(crate) fn link_name(ifindex: u32) -> Option<String> {
    let socket = rustix::net::socket(
        rustix::net::AddressFamily::INET,
        rustix::net::SocketType::DGRAM,
        None,
    );
    rustix::net::netdevice::index_to_name(socket.ok()?, ifindex).ok()
}

/// The index of an interface by name.
pub(crate) fn link_index(name: &str) -> Option<u32> {
    let socket = rustix::net::socket(
        rustix::net::AddressFamily::INET,
        rustix::net::SocketType::DGRAM,
        None,
    );
    rustix::net::netdevice::name_to_index(socket.ok()?, name).ok()
}
