//! The other nodes: their records, and those that this node publishes.
//!
//! Merges the records of all nodes and this node's current file into one topology. The local part is published only
//! after it is applied here, so that peers never send to a node that is not ready. A backend is first published as
//! draining, and removed once all nodes have taken it out of their backend tables.

mod feed;
mod memory;
mod pending_drain;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use gossip::{Body, Mark, limits};
use ipnetwork::IpNetwork;
use model::persistent::{self, Persistent as _};
use model::{BackendState, Failure, HostNetworks, NodeName};
use swim::{Acknowledgement, Change, Cluster, Confirmers, Ended, Snapshot, WriteError};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{self, Instant};
use topology::cluster::{self, Owners, RecordName, Store};
use topology::loads::{Loads, Others};
use topology::record::{self, OwnRecords, RecordMap};
use topology::{NodePart, Place, Topology};
use tracing::{debug, warn};

use self::feed::Feed;
use self::memory::Memory;
use self::pending_drain::PendingDrains;
use self::start::GossipThread;
use crate::DrainError;
use crate::FileLine;
use crate::drains::Drains;
use crate::gateway;
use crate::topology_file::{Loaded, Own};

/// Interval at which nodes exchange backend loads.
pub(crate) const LOADS_INTERVAL: Duration = Duration::from_secs(1);

/// The other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    cluster: Cluster,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    place: Place,
    feed: Feed,
    pub(crate) store: Store,
    /// The store as of the last topology that the kernel has taken.
    applied_store: Option<Arc<Store>>,
    taken: gateway::Taken,
    /// The last valid file; until there is one, the records that this node published before the
    /// restart.
    wanted: Own,
    /// The same with the backends of `pending_drains`.
    own: Own,
    mistakes: Vec<Failure<FileLine>>,
    /// The managers' latest assignment, if any, and the other addresses that the host uses.
    assigned: Option<Arc<NodePart>>,
    host: Arc<HostNetworks>,
    drains: Drains,
    memory: Memory,
    loads: Loads,
    pending_drains: PendingDrains,
    /// Whether the node is about to leave for good.
    departs: bool,
    /// Endpoints that the kernel does not have.
    unattached: BTreeSet<String>,
    /// Callers waiting for other nodes to apply the next update, each with those nodes.
    asking: Vec<(oneshot::Sender<Acknowledgement>, Confirmers)>,
    /// Updates being published for waiting callers.
    telling: JoinSet<Result<(), PublishError>>,
    /// `None` when everything is to be joined anew.
    joined: Option<Joined>,
    /// Whether the kernel has what was joined last.
    is_in_force: bool,
    _thread: GossipThread,
}

/// The last merge.
#[derive(Debug)]
struct Joined {
    owners: Owners,
    cluster: cluster::Cluster,
    records: RecordMap,
    /// Objects of this node that have no record.
    refusals: Vec<Failure<RecordName>>,
    /// The records that do not conflict with those of other nodes.
    publishable: RecordMap,
    mark: Mark,
}

/// An update could not be published.
#[derive(Debug)]
struct PublishError {
    error: WriteError,
    /// Whether it was that this node leaves.
    departs: bool,
}

/// The records of one node.
type Records = BTreeMap<String, Body>;

/// Result of merging all known records.
#[derive(Debug)]
pub(crate) struct MergeOutcome {
    /// The cluster; `None` when nothing has changed.
    pub(crate) cluster: Option<(Loaded, Vec<Failure<RecordName>>)>,
    /// Errors in this node's own file.
    pub(crate) errors: Vec<Failure<FileLine>>,
}

impl Peers {
    /// Handle to the members and their state.
    pub(crate) fn cluster(&self) -> Cluster {
        self.cluster.clone()
    }

    /// The records behind the topology that is in force, or behind the first one that is to be.
    pub(crate) fn applied_store(&self) -> Arc<Store> {
        let applied = self.applied_store.clone();
        applied.unwrap_or_else(|| Arc::new(self.store.clone()))
    }

    /// Reads the file of this node. One with mistakes changes nothing.
    pub(crate) fn read(&mut self, file: &Path) {
        match Own::read(file, &self.place) {
            Ok(next) => {
                self.mistakes.clear();
                self.replace(next);
            }
            Err(mistakes) => self.mistakes = mistakes,
        }
    }

    /// Takes what managers have assigned to this node, in the place of a file.
    pub(crate) fn assign(&mut self, part: &Arc<NodePart>) {
        self.assigned = Some(part.clone());
        self.receive();

        match self.own.assigned(part, &self.gateway(), &self.place) {
            Ok(next) => {
                self.mistakes.clear();
                self.replace(next);
            }
            Err(mistakes) => self.mistakes = mistakes,
        }
    }

    /// The error that keeps this node's own part from being applied.
    pub(crate) fn mistake(&self) -> Option<&Failure<FileLine>> {
        self.mistakes.first()
    }

    /// The managers' latest assignment; `None` in gossip mode.
    pub(crate) fn assigned(&self) -> Option<&NodePart> {
        self.assigned.as_deref()
    }

    /// Notes which addresses the host uses besides networks of the cluster.
    pub(crate) fn keep_clear_of(&mut self, host: &Arc<HostNetworks>) {
        self.host = host.clone();
    }

    /// Takes the latest snapshot of gossip.
    fn receive(&mut self) -> Arc<Snapshot> {
        let (snapshot, now) = (self.snapshots.borrow().clone(), Instant::now().into_std());
        self.memory.fade(
            &snapshot,
            feed::has_company(&snapshot, &self.place.node),
            now,
        );
        self.feed.update(&snapshot, &self.memory, now);
        if std::mem::take(&mut self.feed.has_other_nodes) {
            self.taken.read_blocks(&self.place.node, &snapshot);
            self.taken.nodes = Vec::from_iter(self.cluster.addresses());
        }
        snapshot
    }

    /// The blocks of addresses by which this node's tasks leave it.
    fn gateway(&self) -> Vec<IpNetwork> {
        gateway::choose(
            &self.own.records.gateway(),
            self.assigned().map_or(0, |it| it.outbound().len()),
            self.place.address,
            &self.taken,
            &self.host,
        )
    }

    /// Gives this node's tasks other ways out if another node has turned out to have theirs.
    fn resolve_gateway_conflict(&mut self) {
        if let Some(part) = self.assigned.clone()
            && self.gateway() != self.own.records.gateway()
        {
            self.assign(&part);
        }
    }

    /// Puts another version of the file into the place of the last. The backends that it lacks begin to drain.
    fn replace(&mut self, next: Own) {
        let asking = self
            .pending_drains
            .note(&self.wanted.records, &next.records);
        if let Some((ack, leaving)) = asking {
            let clients = self.clients(&self.wanted.records, |name| leaving.contains(name));
            self.asking.push((ack, clients));
        }
        self.wanted = next;
        self.compose();
    }

    /// The nodes that may send to some endpoints of these records. Without managers, every node holds every endpoint.
    fn clients(&self, records: &OwnRecords, is_meant: impl Fn(&str) -> bool) -> Confirmers {
        if self.memory.has_managers {
            records.clients(is_meant)
        } else {
            Confirmers::All
        }
    }

    fn compose(&mut self) {
        self.own = self.pending_drains.add_to(&self.wanted);
        if let Err(error) = self.drains.keep(|endpoint| self.own.has(endpoint)) {
            warn!(%error, "cannot remove deleted endpoints from the list of draining ones");
        }
    }

    /// Waits until there is something to be done. May be dropped and called again.
    ///
    /// # Errors
    /// When this node takes no part in gossip any more, and will not until netd is started again.
    pub(crate) async fn changed(&mut self) -> Result<(), Ended> {
        while self
            .joined
            .as_ref()
            .is_some_and(|it| it.owners == self.feed.owners)
        {
            let due = self
                .memory
                .due()
                .into_iter()
                .chain(self.feed.next_loss)
                .min()
                .map(Instant::from_std);
            tokio::select! {
                () = time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    return Ok(());
                }
                () = self.pending_drains.end_one() => {
                    self.compose();
                    return Ok(());
                }
                Some(told) = self.telling.join_next() => {
                    if let Ok(Err(PublishError { error, departs })) = told {
                        warn!(%error, "cannot publish this node's changes");
                        self.departs &= !departs;
                        return Ok(());
                    }
                }
                heard = self.snapshots.changed() => {
                    heard.map_err(|_| Ended)?;
                    if !self.acknowledge_unchanged() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the latest snapshot leaves the cluster unchanged; it is then acknowledged at once.
    /// This is common: other nodes publish backend loads continuously.
    fn acknowledge_unchanged(&mut self) -> bool {
        let snapshot = self.receive();
        let Some(joined) = &mut self.joined else {
            return false;
        };
        if joined.owners != self.feed.owners {
            return false;
        }
        joined.mark = snapshot.mark;
        if self.is_in_force {
            self.cluster.applied(snapshot.mark);
            return self.feed.own_published() == joined.publishable;
        }
        true
    }

    /// Drains an endpoint of this node, or returns it to service. `ack` completes when all nodes that
    /// may send to the endpoint have applied it.
    ///
    /// # Errors
    /// When this node has no such endpoint, or the wish cannot be written down.
    pub(crate) fn drain(
        &mut self,
        endpoint: &str,
        state: BackendState,
        ack: oneshot::Sender<Acknowledgement>,
    ) -> Result<(), DrainError> {
        if !self.own.has(endpoint) {
            return Err(DrainError::Foreign {
                endpoint: endpoint.to_owned(),
                node: self.place.node.clone(),
            });
        }
        self.drains.set(endpoint, state)?;
        let clients = self.clients(&self.own.records, |name| name == endpoint);
        self.asking.push((ack, clients));
        Ok(())
    }

    /// Has all endpoints drain: the node is about to leave. Returns how many of them back a service.
    pub(crate) fn depart(&mut self, ack: oneshot::Sender<Acknowledgement>) -> usize {
        self.departs = true;
        self.asking.push((ack, Confirmers::All));
        let backends = self.own.records.backends().into_iter();
        let endpoints: BTreeSet<_> = backends.map(|(_, endpoint)| endpoint).collect();
        endpoints.len()
    }

    /// Merges the records of all nodes, if any have changed.
    pub(crate) fn join(&mut self) -> MergeOutcome {
        self.snapshots.mark_unchanged();
        let snapshot = self.receive();
        self.resolve_gateway_conflict();
        let (mut records, missing) = self.records();
        let mut refusals = self.own.refusals.clone();
        refusals.extend(take_oversized(&mut records, &self.place.node));
        let mut errors = self.mistakes.clone();
        errors.extend(missing);
        self.feed.set_own(&records);
        self.memory
            .keep(&snapshot, &self.feed.owners, &self.feed.tombstones, false);
        let cluster = self.store.update(&self.feed.owners).clone();
        let networks = &cluster.topology.networks;
        if self
            .joined
            .as_ref()
            .is_none_or(|it| it.cluster.topology.networks != *networks)
        {
            self.taken.subnets = networks
                .values()
                .flat_map(|it| it.subnets.iter().copied())
                .collect();
        }
        let is_new = self
            .joined
            .as_ref()
            .is_none_or(|it| it.cluster != cluster || it.refusals != refusals);
        let changed = is_new.then(|| {
            (
                self.own.within(cluster.topology.clone()),
                [&refusals[..], &cluster.refusals].concat(),
            )
        });
        self.is_in_force &= !is_new;
        self.joined = Some(Joined {
            owners: self.feed.owners.clone(),
            publishable: publishable(&records, &cluster),
            cluster,
            records,
            refusals,
            mark: snapshot.mark,
        });
        MergeOutcome {
            cluster: changed,
            errors,
        }
    }

    /// Returns this node's records and the errors in its file.
    fn records(&self) -> (RecordMap, Vec<Failure<FileLine>>) {
        let leaves = |service: &str, endpoint: &str| {
            self.departs
                || self.drains.names().contains(endpoint)
                || self.unattached.contains(endpoint)
                || self.pending_drains.has(service, endpoint)
        };
        self.own.present(leaves)
    }

    /// Publishes this node's part of the applied merge and acknowledges the peers' parts. Backends that are
    /// `unattached` drain; if that is a change, the merge is repeated first.
    pub(crate) async fn applied(&mut self, unattached: &BTreeSet<String>) {
        let Some(mut joined) = self.joined.take() else {
            return;
        };
        self.is_in_force = true;
        self.applied_store = Some(Arc::new(self.store.clone()));
        self.cluster.applied(joined.mark);
        if self.unattached != *unattached {
            self.unattached.clone_from(unattached);
            return;
        }
        let snapshot = self.receive();
        let known = self.feed.own_published();
        if joined.records != known {
            // Records received meanwhile may conflict with the new local ones.
            joined.publishable = publishable(&joined.records, self.store.update(&self.feed.owners));
        }
        let mut changes = changes(&known, &joined.publishable);
        changes.extend(self.memory.questions(&snapshot));
        self.joined = Some(joined);
        let asking = std::mem::take(&mut self.asking);
        if !asking.is_empty() {
            let (cluster, departs) = (self.cluster.clone(), self.departs);
            self.telling.spawn(async move {
                let told = ask(&cluster, changes, asking).await;
                told.map_err(|error| PublishError { error, departs })
            });
        } else if !changes.is_empty()
            && let Err(error) = self.cluster.write(changes).await
        {
            warn!(%error, "cannot publish this node's changes");
        }
    }

    /// Handles a merge that could not be applied: notifies waiting callers, and ends the new drains at once because that
    /// may fix the error.
    pub(crate) fn failed(&mut self) {
        self.asking.clear();
        self.departs = false;
    }

    /// The backends whose loads nodes exchange.
    pub(crate) fn shared_backends(&mut self, topology: &Topology) -> BTreeSet<u32> {
        self.loads.backends(topology)
    }

    /// Publishes this node's load per backend ID, and returns that of the other nodes. Call every
    /// [`LOADS_INTERVAL`].
    pub(crate) async fn share_loads(
        &mut self,
        topology: &Topology,
        carried: &BTreeMap<u32, u32>,
    ) -> BTreeMap<u32, Others> {
        let snapshot = Arc::clone(&self.snapshots.borrow());
        // This node may still have to withdraw its own.
        let owners = if self.loads.is_unused() {
            feed::loads([&self.place.node].into_iter(), &snapshot, &self.memory)
        } else {
            feed::loads(snapshot.tables.keys(), &snapshot, &self.memory)
        };
        let round = self.loads.round(topology, &owners, carried);
        for refusal in &round.refusals {
            debug!(owner = %refusal.object.owner, record = refusal.object.key, "record refused: {}", refusal.cause);
        }
        if !round.changes.is_empty()
            && let Err(error) = self.cluster.write(round.changes).await
        {
            debug!(%error, "cannot publish this node's loads");
        }
        round.others
    }

    /// Leaves the others for good, and forgets them; returns what is left: this node alone.
    pub(crate) async fn leave(mut self) -> Option<Loaded> {
        self.memory.erase();
        self.cluster.leave().await;
        Some(
            self.own
                .within(OwnRecords::empty(&self.place).alone().ok()?),
        )
    }

    /// Ends this node's part in gossip. To the others it dies, unless it has taken leave.
    pub(crate) async fn close(mut self) {
        if self.departs {
            self.cluster.leave().await;
        } else {
            let snapshot = self.receive();
            self.memory
                .keep(&snapshot, &self.feed.owners, &self.feed.tombstones, true);
            self.cluster.stop().await;
        }
    }
}

/// The records of this node that do not conflict with those of others.
fn publishable(records: &RecordMap, cluster: &cluster::Cluster) -> RecordMap {
    let mut records = records.clone();
    if !cluster.untold.is_empty() {
        records.retain(|key, _| !cluster.untold.contains(&*record::object(key)));
    }
    records
}

/// Removes the objects that exceed a limit of gossip: one write with them would publish nothing.
fn take_oversized(records: &mut RecordMap, node: &NodeName) -> Vec<Failure<RecordName>> {
    let oversized = records.iter().filter(|(_, body)| body.len() > limits::BODY);
    let keys = Vec::from_iter(oversized.map(|(key, _)| key.clone()));
    let oversized = keys.iter().filter_map(|key| records.remove_with_key(key));
    let refusal = |(key, body): (Arc<str>, Body)| Failure {
        object: RecordName {
            owner: node.clone(),
            key: record::object(&key).into_owned(),
        },
        cause: format!(
            "its record has {} bytes: the limit of gossip is {}",
            body.len(),
            limits::BODY
        ),
    };
    oversized.map(refusal).collect()
}

/// Publishes changes, and passes the acknowledgement to the waiting callers.
async fn ask(
    cluster: &Cluster,
    changes: Vec<Change>,
    asking: Vec<(oneshot::Sender<Acknowledgement>, Confirmers)>,
) -> Result<(), WriteError> {
    let needed = asking.iter().map(|(_, confirmers)| confirmers);
    let confirmers = needed.fold(Confirmers::with([]), Confirmers::or);
    let known = cluster.write_and_wait(changes, confirmers).await?;
    for (ack, _) in asking {
        // The caller may have stopped waiting.
        let _ = ack.send(known.clone());
    }
    Ok(())
}

fn changes(known: &RecordMap, records: &RecordMap) -> Vec<Change> {
    let changed = persistent::changes(known, records);
    let (gone, new): (Vec<Change>, _) = changed
        .map(|(key, _, body)| (key.to_string(), body.cloned()))
        .partition(|(_, body)| body.is_none());
    [gone, new].concat()
}

#[cfg(test)]
mod tests;
