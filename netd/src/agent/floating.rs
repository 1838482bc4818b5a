//! Holds floating addresses: drives the election of `gossip::floating`, and acts on its outcome.
//!
//! It runs beside the agent's loop. The data plane answers on every floating address all the time, so a takeover
//! needs no pass: it adds the address to an interface and announces it.

mod address;
mod hook;
pub(crate) mod keeper;
mod links;
mod listeners;
mod nodes;
mod paths;
mod probe;
mod replies;
mod round;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dataplane::floating::{FloatingError, Holders, Host};
use gossip::floating::{Claim, LinkReport, Offer};
use model::edge::{Eligible, Floating};
use model::{NodeName, Sources, chain};
use swim::{Cluster, Snapshot};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use topology::Topology;
use tracing::{error, warn};

use self::address::Address;
use self::hook::Hook;
use self::keeper::{Keeper, Standbys};
use self::links::Links;
use self::listeners::Listeners;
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
    /// The setting `ingress_from`.
    pub(super) clients: Sources,
}

/// Runs until the agent ends. Addresses then stay until their leases end, so that a restart keeps them.
pub(super) async fn run(
    (instance, hook): (String, Option<PathBuf>),
    (mut wanted, is_leaving): (watch::Receiver<Wanted>, watch::Receiver<bool>),
    mut cluster: watch::Receiver<Option<Cluster>>,
    view: watch::Receiver<Arc<DataplaneView>>,
    eligible: watch::Sender<Eligible>,
) {
    let mut holder = match Host::open(&instance) {
        Ok(host) => Holder {
            host,
            keeper: Keeper::new(instance, hook.is_some()),
            hook,
            addresses: BTreeMap::new(),
            releasing: BTreeMap::new(),
            tick: Instant::now(),
            offer: None,
            eligible,
            probed: Arc::default(),
            paths: Paths::default(),
            links: Links::default(),
            listeners: Listeners::default(),
            holders: watch::Sender::default(),
        },
        Err(error) => return error!(error = chain(&error), "cannot hold floating addresses"),
    };
    tokio::spawn(replies::run(holder.holders.subscribe(), view.clone()));
    loop {
        let (mut now, gossip) = (
            wanted.borrow_and_update().clone(),
            cluster.borrow_and_update().clone(),
        );
        for spec in now.addresses.values_mut().filter(|_| *is_leaving.borrow()) {
            spec.exclusion
                .get_or_insert_with(|| Floating::DRAINED.to_owned());
        }
        let mut snapshots = gossip.as_ref().map(Cluster::snapshots);
        let snapshot = snapshots.as_mut().map(|it| it.borrow_and_update().clone());
        let topology = view.borrow().topology.clone();
        if let Err(error) = holder
            .round(
                &now,
                gossip.as_ref().zip(snapshot.as_deref()),
                topology.as_ref(),
            )
            .await
        {
            warn!(error = chain(&error), "cannot update floating addresses");
        }
        if let Some((gossip, snapshot)) = gossip.as_ref().zip(snapshot) {
            holder.publish(gossip, &snapshot, &now).await;
        }
        drop((gossip, topology));
        sleep(PAUSE).await;
        let is_busy = !now.addresses.is_empty() || !holder.releasing.is_empty();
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
    keeper: Keeper,
    addresses: BTreeMap<IpAddr, Address>,
    /// The hooks of removed addresses: a `release` has to end before the `take` of a new one.
    releasing: BTreeMap<IpAddr, (Instant, Hook)>,
    /// The time of the next look at the host.
    tick: Instant,
    /// This node's offer as of that look; none before its first topology.
    offer: Option<Offer>,
    eligible: watch::Sender<Eligible>,
    /// Notified at the end of a probe.
    probed: Arc<Notify>,
    paths: Paths,
    links: Links,
    listeners: Listeners,
    holders: watch::Sender<BTreeMap<IpAddr, Holders>>,
}

impl Holder {
    /// Without gossip, as right after the start, leases only run out.
    async fn round(
        &mut self,
        wanted: &Wanted,
        gossip: Option<(&Cluster, &Snapshot)>,
        topology: Option<&Arc<Topology>>,
    ) -> Result<(), FloatingError> {
        let is_tick = Instant::now() >= self.tick;
        if is_tick {
            self.tick = Instant::now() + TICK;
            self.host.observe().await?;
            self.offer = topology.map(|it| self.own_offer(wanted, it));
        }
        let leased = self.host.leased();
        self.release_removed(wanted).await?;
        let Some((gossip, snapshot)) = gossip else {
            self.keeper.end().await;
            return Ok(());
        };
        let nodes = Nodes::new(
            (&wanted.node, self.offer.as_ref()),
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
            links: &mut self.links,
            host: &mut self.host,
            wanted,
            nodes: &nodes,
            gossip,
            is_tick,
            probed: &self.probed,
            macs: None,
        };
        let (mut all, mut eligible) = (BTreeMap::new(), self.eligible.borrow().clone());
        let mut standbys = Standbys::default();
        nodes.note_clients(&mut eligible.clients);
        eligible
            .nodes
            .retain(|it, _| wanted.addresses.contains_key(it));
        eligible
            .holders
            .retain(|it, _| wanted.addresses.contains_key(it));
        for (address, spec) in &wanted.addresses {
            let new = || {
                let is_leased = leased.contains(address);
                let start = || Some(Hook::start(self.hook.clone()?, *address, is_leased));
                Address::new(
                    *address,
                    is_leased,
                    self.releasing.remove(address).map(|it| it.1).or_else(start),
                )
            };
            let state = self.addresses.entry(*address).or_insert_with(new);
            let peers = nodes.peers(*address);
            let others = peers
                .iter()
                .filter(|it| it.is_alive && it.claim.is_holder());
            let others = others
                .map(|it| it.offer.and(nodes.underlay(it.name)))
                .collect::<Option<_>>();
            let known = eligible.holders.get(address).map(|it| &it.0);
            let last = nodes.own(state.claim()).last_holder(&peers, known);
            eligible.holders.extend(last.map(|it| (*address, it)));
            let last = eligible.holders.get(address);
            state.step(spec, &mut round, peers.clone(), last).await;
            if state.claim().is_holder() && !spec.is_on_all {
                let earlier = self.keeper.standbys(*address);
                let absent = earlier.filter(|it| nodes.is_absent(it)).cloned();
                standbys.add(*address, &peers, absent.collect());
            }
            nodes.note_eligible(
                (spec, state.claim()),
                &peers,
                eligible.nodes.entry(*address).or_default(),
            );
            let here = round.host.leased_to(*address);
            all.extend(others.map(|others| (*address, Holders { here, others })));
        }
        self.keeper.follow(&wanted.node, standbys, gossip).await;
        if wanted.addresses.is_empty() {
            (eligible, self.listeners) = Default::default();
        } else if let Some(topology) = topology {
            self.listeners.note(topology, &mut eligible);
        }
        self.eligible
            .send_if_modified(|now| std::mem::replace(now, eligible) != *now);
        self.holders
            .send_if_modified(|now| std::mem::replace(now, all) != *now);
        Ok(())
    }

    fn own_offer(&self, wanted: &Wanted, topology: &Topology) -> Offer {
        let (mut tasks, eligible) = (topology.tasks_on(&wanted.node), self.eligible.borrow());
        let kept = eligible.own_ports.kept.iter().copied();
        Offer {
            has_tasks: tasks.any(|(_, it)| !it.ingress.is_empty()),
            clients: wanted.clients.clone(),
            has_hook: self.hook.is_some(),
            kept_ports: kept.take(Offer::MAX_PORTS).collect(),
        }
    }

    async fn release_removed(&mut self, wanted: &Wanted) -> Result<(), FloatingError> {
        let removed = self
            .addresses
            .extract_if(.., |it, _| !wanted.addresses.contains_key(it));
        self.releasing
            .retain(|_, it| it.0.elapsed() < 2 * hook::TIMEOUT);
        self.releasing.extend(
            removed.filter_map(|(address, it)| Some((address, (Instant::now(), it.remove()?)))),
        );
        for address in self
            .host
            .leased()
            .iter()
            .filter(|it| !wanted.addresses.contains_key(it))
        {
            self.host.release(*address).await?;
        }
        Ok(())
    }

    async fn publish(&mut self, gossip: &Cluster, snapshot: &Snapshot, wanted: &Wanted) {
        let table = snapshot.tables.get(&wanted.node);
        let keys = table
            .iter()
            .flat_map(|it| it.entries())
            .map(|(key, ..)| key);
        let removed = self.releasing.iter();
        let removed = removed.filter_map(|(address, it)| Some((*address, it.1.last_claim()?)));
        let held = self.addresses.iter();
        let held = held.map(|(address, it)| (*address, it.claim().clone()));
        let claims = BTreeMap::from_iter(removed.chain(held));
        let gone =
            keys.filter(|key| Claim::address(key).is_some_and(|it| !claims.contains_key(&it)));
        let mut changes: Vec<_> = gone.map(|key| (key.to_owned(), None)).collect();
        let offer = self
            .offer
            .as_ref()
            .filter(|_| !self.addresses.is_empty())
            .map(Offer::encode);
        let claims = claims
            .iter()
            .map(|(address, it)| (Claim::key(*address), Some(it.encode())));
        let links = LinkReport::encode(&self.links.reports());
        let records = claims.chain([
            (Offer::KEY.to_owned(), offer),
            (LinkReport::KEY.to_owned(), links),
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
