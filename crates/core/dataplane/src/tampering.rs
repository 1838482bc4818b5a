//! Detects within seconds that another program has changed netd's objects on the node.
//!
//! The kernel reports changes of nftables, interfaces, addresses, routes, tc filters and forwarding.
//! It does not report programs detached from a tcx link or the cgroup, nor other sysctls: those are
//! polled. Tasks' namespaces and map contents are only checked by audits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ipnetwork::IpNetwork;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::kernel::bpf::Pins;
use crate::kernel::netlink::{Link, LinkAddress, Netlink, NetlinkError};
use crate::kernel::notifications::Notifications;
use crate::kernel::{iptables, nft, sysctl};
use crate::kernel_state::{Firewall, Hook, KernelState, Program, SocketHook};
use crate::names::{LinkName, LinkRole, Names};
use crate::observe::bridges_call_netfilter;
use crate::tables::LinkRef;
use crate::watch::{link_index, link_name};

/// Polling interval for sysctls, and the shortest for programs.
const INTERVAL: Duration = Duration::from_secs(10);
/// Polling interval for the one setting on which the paths of packets depend.
const BRIDGE_INTERVAL: Duration = Duration::from_secs(1);
/// Programs that are polled in each interval, on average: a task has three, and each takes several system calls.
const PROGRAMS_PER_INTERVAL: usize = 320;
/// Debounce time: a table is removed chain by chain.
const SETTLE: Duration = Duration::from_millis(50);

/// The state that the last pass applied; `None` during a pass and after a failed one.
pub(crate) type Watched = watch::Sender<Option<Arc<Expected>>>;

/// Objects that only netd modifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expected {
    /// The number of the last full pass. Edits repair nothing.
    pass: u64,
    sysctls: BTreeMap<String, String>,
    firewall: Option<Firewall>,
    /// Programs on interfaces, from the desired state: also detects programs that are detached
    /// during the pass.
    programs: BTreeSet<(Program, LinkName)>,
    host: Host,
}

/// Properties of the host at the last full pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// The paths of packets depend on it, and no event tells of a change. Read before the pass, which may miss a later one.
    pub(crate) bridges_call_netfilter: Option<bool>,
    /// Whether the forward rules see the packets of tasks.
    pub(crate) forwards_tasks: bool,
}

impl Expected {
    pub(crate) fn of(kernel_state: &KernelState, pass: u64, host: Host) -> Self {
        Self {
            pass,
            host,
            sysctls: kernel_state.sysctls.clone(),
            firewall: kernel_state.firewall.clone(),
            programs: kernel_state.hooks.iter().filter_map(on_link).collect(),
        }
    }

    /// Takes the change of a slice, which has all sysctls and the firewall.
    pub(crate) fn splice(&mut self, old: &KernelState, new: &KernelState) {
        let [old, new] = [old, new].map(|it| Self::of(it, self.pass, self.host.clone()));
        crate::slice::splice(&mut self.programs, &old.programs, &new.programs);
        (self.sysctls, self.firewall) = (new.sysctls, new.firewall);
    }

    fn has_other_settings(&self) -> bool {
        let differs = |(key, value): (&String, &String)| {
            let present = sysctl::read(key).ok().flatten();
            present.is_some_and(|present| present != *value)
        };
        self.sysctls.iter().any(differs)
    }
}

fn on_link(hook: &Hook) -> Option<(Program, LinkName)> {
    match &hook.link {
        LinkRef::Named(link) => Some((hook.program, link.clone())),
        LinkRef::Gone(_) => None,
    }
}

/// Detects deviations from the state that the last pass applied.
#[derive(Debug)]
pub struct Tampering {
    names: Names,
    pins: Pins,
    netlink: Netlink,
    network: Notifications,
    table: Notifications,
    /// The tables `filter` of iptables-nft. Only audits look at those of the legacy variant.
    filter: Notifications,
    watched: watch::Receiver<Option<Arc<Expected>>>,
    baseline: Option<Arc<Baseline>>,
    /// The comparison that a pass has interrupted.
    unfinished: Option<Cause>,
    poll_due: Instant,
    bridge_due: Instant,
    polls: usize,
    backoff: Backoff,
}

/// The kernel state after the last pass.
#[derive(Debug)]
struct Baseline {
    expected: Arc<Expected>,
    /// Programs attached to the cgroup.
    sockets: BTreeSet<SocketHook>,
    network: Network,
}

/// netd's own interfaces by index, with their addresses and routes.
#[derive(Debug, Default)]
struct Network {
    links: BTreeMap<u32, Link>,
    addresses: BTreeSet<LinkAddress>,
    /// Interface, table and destination.
    routes: BTreeSet<(u32, u32, IpNetwork)>,
}

/// The trigger of a comparison.
#[derive(Clone, Copy, Debug)]
enum Cause {
    Time,
    Bridge,
    Table,
    Filter,
    Network,
}

impl Tampering {
    pub(crate) fn open(names: Names, pins: Pins, watched: &Watched) -> Result<Self, NetlinkError> {
        let table = names.table();
        let subscribe = |source| NetlinkError::subscription(source);
        Ok(Self {
            network: Notifications::network().map_err(subscribe)?,
            table: Notifications::table(table).map_err(subscribe)?,
            filter: Notifications::table("filter".to_owned()).map_err(subscribe)?,
            netlink: Netlink::open()?,
            watched: watched.subscribe(),
            baseline: None,
            unfinished: None,
            polls: 0,
            poll_due: tick::next(INTERVAL),
            bridge_due: tick::next(BRIDGE_INTERVAL),
            names,
            pins,
            backoff: Backoff::default(),
        })
    }

    /// Sets the time until the next poll.
    #[cfg(test)]
    pub(crate) fn poll_in(&mut self, seconds: u64) {
        self.poll_due = Instant::now() + Duration::from_secs(seconds);
    }

    /// Waits until another program has changed something, with increasing delays while this
    /// continues. `None` if the kernel's notifications have failed. Cancel-safe.
    pub async fn changed(&mut self) -> Option<()> {
        loop {
            let expected = self.watched.wait_for(Option::is_some).await.ok()?.clone()?;
            let baseline = self.baseline(expected).await;
            if self.differs(&baseline).await? {
                sleep(self.backoff.delay(Instant::now())).await;
                return Some(());
            }
        }
    }

    /// The kernel state as first read after the last pass.
    async fn baseline(&mut self, expected: Arc<Expected>) -> Arc<Baseline> {
        let last = self.baseline.clone();
        if let Some(last) = last
            .clone()
            .filter(|it| Arc::ptr_eq(&it.expected, &expected))
        {
            return last;
        }
        let (mut sockets, mut network) = (
            self.sockets(),
            self.read_network().await.unwrap_or_default(),
        );
        if let Some(last) = last.filter(|it| it.expected.pass == expected.pass) {
            // Edits change only the interfaces of tasks: other losses in the meantime still count.
            sockets.clone_from(&last.sockets);
            let is_of_task = |it: &Link| {
                matches!(
                    self.names.role(&it.name),
                    Some(LinkRole::Attachment | LinkRole::Gateway)
                )
            };
            last.network
                .links
                .values()
                .filter(|it| !is_of_task(it))
                .for_each(|it| network.keep(it, &last.network));
        }
        let baseline = Arc::new(Baseline {
            expected,
            sockets,
            network,
        });
        self.baseline = Some(Arc::clone(&baseline));
        baseline
    }

    /// Waits for a deviation; `false` if another pass has run meanwhile.
    async fn differs(&mut self, baseline: &Baseline) -> Option<bool> {
        loop {
            let cause = tokio::select! {
                biased;
                passed = self.watched.changed() => {
                    passed.ok()?;
                    return Some(false);
                }
                Some(cause) = std::future::ready(self.unfinished) => cause,
                () = sleep_until(self.poll_due) => Cause::Time,
                () = sleep_until(self.bridge_due) => Cause::Bridge,
                report = self.table.changed() => report.map(|()| Cause::Table)?,
                report = self.filter.changed() => report.map(|()| Cause::Filter)?,
                report = self.network.changed() => report.map(|()| Cause::Network)?,
            };
            // The other comparisons come again: by time, and with the events of the edit.
            self.unfinished = Some(cause).filter(|it| matches!(it, Cause::Table | Cause::Filter));
            let differs = match cause {
                Cause::Time => {
                    (self.poll_due, self.polls) = (tick::next(INTERVAL), self.polls + 1);
                    let rounds = baseline
                        .expected
                        .programs
                        .len()
                        .div_ceil(PROGRAMS_PER_INTERVAL)
                        .max(1);
                    baseline.expected.has_other_settings()
                        || self.polls.is_multiple_of(rounds) && self.lacks_programs(baseline)
                }
                Cause::Bridge => {
                    self.bridge_due = tick::next(BRIDGE_INTERVAL);
                    baseline.expected.host.bridges_call_netfilter != bridges_call_netfilter()
                }
                Cause::Table => {
                    sleep(SETTLE).await;
                    self.has_other_table(&baseline.expected).await
                }
                Cause::Filter if !baseline.expected.host.forwards_tasks => false,
                Cause::Filter => {
                    sleep(SETTLE).await;
                    let gateways = self.names.gateway_prefix();
                    let missing = tokio::task::spawn_blocking(move || iptables::missing(&gateways));
                    missing.await.is_ok_and(|it| !it.is_empty())
                }
                Cause::Network => {
                    sleep(SETTLE).await;
                    let now = self.read_network().await;
                    now.is_ok_and(|now| baseline.network.has_lost(&now))
                        || baseline.expected.has_other_settings()
                        || self.lacks_programs(baseline)
                }
            };
            // Ignore changes made by a pass that has started meanwhile.
            if self.watched.has_changed().ok()? {
                return Some(false);
            }
            self.unfinished = None;
            if differs {
                return Some(true);
            }
        }
    }

    async fn has_other_table(&self, expected: &Expected) -> bool {
        let table = self.names.table();
        let present = tokio::task::spawn_blocking(move || nft::observe(&table)).await;
        present.is_ok_and(|it| it.is_ok_and(|present| present != expected.firewall))
    }

    fn sockets(&self) -> BTreeSet<SocketHook> {
        self.pins.pinned_sockets().unwrap_or_default()
    }

    /// Whether programs were detached. Ignores those that disappeared with their interface.
    fn lacks_programs(&self, baseline: &Baseline) -> bool {
        let links = self.pins.pinned_links().unwrap_or_default().into_iter();
        let links = links.filter(|link| link.alive).filter_map(|link| {
            let known = baseline
                .network
                .links
                .get(&link.ifindex)
                .map(|it| it.name.clone());
            let name = LinkName::new(&known.or_else(|| link_name(link.ifindex))?)?;
            Some((link.program, name))
        });
        let links: BTreeSet<(Program, LinkName)> = links.collect();
        let mut missing = baseline.expected.programs.difference(&links);
        missing.any(|(_, link)| link_index(link.as_str()).is_some())
            || !baseline.sockets.is_subset(&self.sockets())
    }

    async fn read_network(&self) -> Result<Network, NetlinkError> {
        let links = self.netlink.links().await?.into_iter();
        let own = links.filter(|link| self.names.role(&link.name).is_some());
        let links: BTreeMap<u32, Link> = own.map(|link| (link.index, link)).collect();
        let addresses = self.netlink.addresses().await?.into_iter();
        let routes = self.netlink.routes().await?;
        let own = routes
            .own
            .iter()
            .map(|(index, it)| (*index, it.table, it.destination));
        Ok(Network {
            addresses: addresses
                .filter(|it| it.global && links.contains_key(&it.index))
                .collect(),
            routes: own.chain(routes.automatic).collect(),
            links,
        })
    }
}

impl Network {
    /// Adds an interface as it was `before`.
    fn keep(&mut self, link: &Link, before: &Self) {
        self.links.insert(link.index, link.clone());
        self.addresses
            .extend(before.addresses.iter().filter(|it| it.index == link.index));
        self.routes
            .extend(before.routes.iter().filter(|it| it.0 == link.index));
    }

    /// Whether an existing interface has changed or lost an address or route.
    fn has_lost(&self, now: &Self) -> bool {
        let is_there = |index: &u32| now.links.contains_key(index);
        let mut links = self.links.iter().filter(|(index, _)| is_there(index));
        let mut addresses = self.addresses.difference(&now.addresses);
        let mut routes = self.routes.difference(&now.routes);
        links.any(|(index, link)| now.links.get(index) != Some(link))
            || addresses.any(|address| is_there(&address.index))
            || routes.any(|(index, ..)| is_there(index))
    }
}

/// Backoff that limits the load of a conflict with another program.
#[derive(Debug, Default)]
struct Backoff {
    last: Option<Instant>,
    delay: Duration,
}

impl Backoff {
    const SHORTEST: Duration = Duration::from_secs(1);
    const LONGEST: Duration = Duration::from_secs(30);
    /// Time without a change after which the backoff is reset.
    const RESET_AFTER: Duration = Duration::from_secs(60);

    /// The delay before the next repair.
    fn delay(&mut self, now: Instant) -> Duration {
        let since = self.last.map(|last| now.saturating_duration_since(last));
        let since = since.filter(|since| *since < Self::RESET_AFTER);
        let wait = since.map_or(Duration::ZERO, |since| self.delay.saturating_sub(since));
        self.delay = match since {
            Some(_) => (self.delay * 2).min(Self::LONGEST),
            None => Self::SHORTEST,
        };
        self.last = Some(now + wait);
        wait
    }
}

#[cfg(test)]
mod tests;
