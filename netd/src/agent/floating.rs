//! Holds floating addresses: drives the election of `gossip::floating`, and acts on its outcome.
//!
//! It runs beside the agent's loop. The data plane answers on every floating address all the time, so a takeover
//! needs no pass: it adds the address to an interface and announces it.

mod address;
mod departures;
mod hook;
mod nodes;
mod paths;
mod probe;
mod replies;
mod round;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use dataplane::floating::{FloatingError, Holders, Host};
use gossip::floating::{Claim, Offer};
use model::edge::{Floating, HostPort};
use model::{NodeName, chain};
use node::worker::{Departure, Departures};
use swim::{Cluster, Snapshot};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use topology::Topology;
use tracing::{error, warn};

use self::address::Address;
use self::nodes::Nodes;
use self::paths::Paths;
use self::round::Round;
use super::answer::DataplaneView;

/// Interval at which interfaces are checked, and leases and announcements are repeated if due.
const TICK: Duration = Duration::from_millis(500);
/// Pause after each round, in which changes of gossip collect.
const PAUSE: Duration = Duration::from_millis(20);

/// The agent's part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    /// This node's name in gossip.
    pub(super) node: NodeName,
    pub(super) addresses: BTreeMap<IpAddr, Floating>,
    /// The addresses on which the data plane answers.
    pub(super) answered: BTreeSet<IpAddr>,
    /// The address by which other nodes reach this one.
    pub(super) underlay: Option<IpAddr>,
    /// A hash of the setting `ingress_from`.
    pub(super) clients: u64,
}

/// The value of [`Wanted::clients`].
pub(super) fn clients_hash(list: &model::Sources) -> u64 {
    let sorted = format!(
        "{:?}",
        BTreeSet::from_iter(list.iter().map(|it| it.to_string()))
    );
    xxhash_rust::xxh3::xxh3_64(sorted.as_bytes())
}

/// Runs until the agent ends. Addresses then stay until their leases end, so that a restart keeps them.
pub(super) async fn run(
    (instance, hook): (String, Option<PathBuf>),
    mut wanted: watch::Receiver<Wanted>,
    mut cluster: watch::Receiver<Option<Cluster>>,
    view: watch::Receiver<Arc<DataplaneView>>,
    departures: Departures,
) {
    let mut holder = match Host::open(&instance) {
        Ok(host) => Holder {
            host,
            hook,
            addresses: BTreeMap::new(),
            tick: Instant::now(),
            offer: None,
            full_offer: None,
            offer_source: (Weak::new(), BTreeSet::new()),
            probed: Arc::default(),
            paths: Paths::default(),
            holders: watch::Sender::default(),
        },
        Err(error) => return error!(error = chain(&error), "cannot hold floating addresses"),
    };
    tokio::spawn(replies::run(holder.holders.subscribe(), view.clone()));
    loop {
        let (now, gossip) = (
            wanted.borrow_and_update().clone(),
            cluster.borrow_and_update().clone(),
        );
        let mut snapshots = gossip.as_ref().map(Cluster::snapshots);
        let snapshot = snapshots.as_mut().map(|it| it.borrow_and_update().clone());
        let topology = view.borrow().topology.clone();
        let mut departing = departures.all();
        if let Err(error) = holder
            .round(
                &now,
                gossip.as_ref().zip(snapshot.as_deref()),
                topology.as_ref(),
                &mut departing,
            )
            .await
        {
            warn!(error = chain(&error), "cannot update floating addresses");
        }
        if let Some((gossip, snapshot)) = gossip.as_ref().zip(snapshot) {
            holder.publish(gossip, &snapshot, &now).await;
        }
        departing
            .into_iter()
            .for_each(|it| it.released.notify_one());
        drop((gossip, topology));
        sleep(PAUSE).await;
        let is_busy = !now.addresses.is_empty();
        let heard = async { snapshots.as_mut()?.changed().await.ok() };
        let changed = tokio::select! {
            changed = wanted.changed() => changed,
            changed = cluster.changed() => changed,
            Some(()) = heard, if is_busy => Ok(()),
            () = holder.probed.notified() => Ok(()),
            () = sleep_until(holder.tick), if is_busy => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

struct Holder {
    host: Host,
    hook: Option<PathBuf>,
    addresses: BTreeMap<IpAddr, Address>,
    /// The time of the next look at the host.
    tick: Instant,
    /// This node's offer as of that look; none before its first topology.
    full_offer: Option<Offer>,
    /// The same without departing tasks, as other nodes get it.
    offer: Option<Offer>,
    /// The topology and the ports of the offer: an idle node does not visit its services again.
    offer_source: (Weak<Topology>, BTreeSet<HostPort>),
    /// Notified at the end of a probe.
    probed: Arc<Notify>,
    paths: Paths,
    holders: watch::Sender<BTreeMap<IpAddr, Holders>>,
}

impl Holder {
    /// Without gossip, as right after the start, leases only run out. Leaves in `departing` the tasks that may stop.
    async fn round(
        &mut self,
        wanted: &Wanted,
        gossip: Option<(&Cluster, &Snapshot)>,
        topology: Option<&Arc<Topology>>,
        departing: &mut Vec<Arc<Departure>>,
    ) -> Result<(), FloatingError> {
        let is_tick = Instant::now() >= self.tick;
        if is_tick {
            self.tick = Instant::now() + TICK;
            self.host.observe().await?;
            let source = topology.map(Arc::downgrade).unwrap_or_default();
            let ports = BTreeSet::from_iter(
                wanted
                    .addresses
                    .values()
                    .flat_map(|it| &it.ports.order)
                    .copied(),
            );
            if !source.ptr_eq(&self.offer_source.0) || ports != self.offer_source.1 {
                self.full_offer = topology.map(|it| nodes::offer(it, &wanted.node, &ports));
                self.offer_source = (source, ports);
            }
        }
        self.offer = self
            .full_offer
            .as_ref()
            .map(|it| departures::remaining(it, wanted, departing));
        let leased = self.host.leased();
        let removed = self
            .addresses
            .extract_if(.., |it, _| !wanted.addresses.contains_key(it));
        removed.for_each(|(_, it)| it.release_hook());
        for address in leased
            .iter()
            .filter(|it| !wanted.addresses.contains_key(it))
        {
            self.host.release(*address).await?;
        }
        let Some((gossip, snapshot)) = gossip else {
            return Ok(());
        };
        let nodes = Nodes::new(
            (
                &wanted.node,
                [self.offer.as_ref(), self.full_offer.as_ref()],
            ),
            snapshot,
            topology.map(AsRef::as_ref),
        );
        if wanted.addresses.values().any(|it| it.exclusion.is_none()) {
            self.paths.tick(&nodes);
        } else {
            self.paths = Paths::default();
        }
        let mut round = Round {
            paths: &self.paths,
            host: &mut self.host,
            wanted,
            nodes: &nodes,
            gossip,
            is_tick,
            probed: &self.probed,
            macs: None,
        };
        let mut all = BTreeMap::new();
        for (address, spec) in &wanted.addresses {
            let new = || Address::new(*address, leased.contains(address), self.hook.clone());
            let state = self.addresses.entry(*address).or_insert_with(new);
            let peers = nodes.peers(*address);
            let others = peers
                .iter()
                .filter(|it| it.is_alive && it.claim.is_holder());
            let others = others
                .map(|it| it.offer.and(nodes.underlay(it.name)))
                .collect::<Option<_>>();
            if leased.contains(address) {
                let first = self
                    .full_offer
                    .as_ref()
                    .and_then(|it| it.first(&spec.ports.order));
                departing.retain(|it| !departures::waits(it, spec, first, &peers));
            }
            state.step(spec, &mut round, peers).await;
            let here = round.host.leased_to(*address);
            all.extend(others.map(|others| (*address, Holders { here, others })));
        }
        self.holders
            .send_if_modified(|now| std::mem::replace(now, all) != *now);
        Ok(())
    }

    async fn publish(&self, gossip: &Cluster, snapshot: &Snapshot, wanted: &Wanted) {
        let table = snapshot.tables.get(&wanted.node);
        let keys = table
            .iter()
            .flat_map(|it| it.entries())
            .map(|(key, ..)| key);
        let gone = keys
            .filter(|key| Claim::address(key).is_some_and(|it| !self.addresses.contains_key(&it)));
        let mut changes: Vec<_> = gone.map(|key| (key.to_owned(), None)).collect();
        let offer = self
            .offer
            .as_ref()
            .filter(|_| !self.addresses.is_empty())
            .map(Offer::encode);
        let claims = self
            .addresses
            .iter()
            .map(|(address, it)| (Claim::key(*address), Some(it.claim().encode())));
        let clients = offer.is_some().then_some(wanted.clients);
        let records = claims.chain([
            (Offer::KEY.to_owned(), offer),
            (
                Offer::CLIENTS_KEY.to_owned(),
                clients.map(|it| it.to_be_bytes().into()),
            ),
        ]);
        changes.extend(
            records.filter(|(key, body)| table.and_then(|it| it.get(key)) != body.as_ref()),
        );
        if !changes.is_empty()
            && let Err(error) = gossip.write(changes).await
        {
            warn!(%error, "cannot publish this node's floating addresses");
        }
    }
}
