//! This node between two passes, and one pass.

mod address;
mod audit;
mod desired_state;
mod edge;
mod kernel;
mod local;
mod publish;
mod rejections;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dataplane::{ApplyError, Dataplane, Problem};
use model::{EndpointName, Failure, NodeName};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use topology::cluster::{Mesh, RecordName};
use topology::{LocalConflict, LocalPart, Topology};
use tracing::warn;

use self::audit::{AuditReport, Cause};
use crate::AppliedTopology;
use crate::DesiredState;
use crate::DrainError;
use crate::DrainRequest;
use crate::Gossip;
use crate::answer::DataplaneView;
use crate::denials::DenialLog;
use crate::desired::{NewBackends, Translator};
use crate::outbound::OutboundAddresses;
use crate::peers::{MergeOutcome, Peers};
use crate::policies::Policies;
use crate::saved::Saved;
use crate::settings::Settings;
use crate::topology_file::{self, Loaded};
use crate::{Applied, Audit, Load, State};
use dns::server::{Lookup, Names, Observer, Resolved};
use gossip::floating::Wanted;
use model::edge::{Edge, Eligible};

/// How soon a topology that cannot be on this host yet is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// Most attempts of one pass.
const ATTEMPTS: usize = 16;

/// This node.
#[derive(Debug)]
pub(crate) struct NodeAgent {
    settings: Settings,
    /// Node name unless managers assign another.
    host_name: NodeName,
    since: SystemTime,
    dataplane: Option<Dataplane>,
    /// Gets each topology after the kernel, and before other nodes hear that this node has it.
    followers: mpsc::Sender<AppliedTopology>,
    /// Waits for changes that call for an audit, and wakes `audit_trigger`.
    listener: Option<JoinHandle<()>>,
    names: Names,
    audit_trigger: Arc<Notify>,
    /// The other nodes; `None` where one file names them all, and outside a cluster.
    peers: Option<Peers>,
    /// Publishes the gossip cluster handle.
    cluster: watch::Sender<Option<swim::Cluster>>,
    /// Latest desired state from the managers, including peer discovery.
    desired_state: DesiredState,
    policies: Policies,
    outbound: OutboundAddresses,
    edge: Saved<Edge>,
    floating: watch::Sender<Wanted>,
    /// Stored, since forwarding has to go on before gossip has the claims again.
    eligible: Saved<Eligible>,
    reported_eligible: watch::Sender<Eligible>,
    /// The floating addresses on which the data plane answers.
    answered: BTreeSet<IpAddr>,
    /// The end of the next block.
    unblock_due: Option<Instant>,
    view: watch::Sender<Arc<DataplaneView>>,
    /// The time at which the kernel's sums were added to the traffic map.
    traffic_read: Instant,
    gossip: Option<Arc<Gossip>>,
    /// Until when the node waits for what managers assign to it.
    part_due: Option<Instant>,
    /// Containers that only this node has, and those without a place beside the topology.
    local: Arc<LocalPart>,
    conflicts: Arc<BTreeMap<EndpointName, LocalConflict>>,
    /// The topology without them, as it was taken last.
    shared: Option<Loaded>,
    /// Address and containers of a node without a cluster.
    alone: Option<(IpAddr, Arc<LocalPart>)>,
    /// Right in itself, but not in force.
    pending: Option<Loaded>,
    /// In force.
    current: Option<Arc<Topology>>,
    translator: Option<Translator>,
    load: Load,
    applied: Option<Applied>,
    /// Result of the last attempt to apply a topology to the kernel.
    reached: Result<(), ApplyError>,
    problems: Vec<Problem>,
    refusals: Vec<Failure<RecordName>>,
    /// Objects that the data plane has left out.
    unapplied: BTreeMap<dataplane::Object, Problem>,
    rejections: rejections::Rejections,
    /// Passes in a row after which replies were not allowed to go straight to clients.
    indirect: u32,
    audit: Audit,
    state: watch::Sender<Arc<State>>,
    next: Instant,
    new_backends: NewBackends,
    /// When the next backend that has come has waited long enough.
    grace_ends: Option<Instant>,
    /// The time at which the desired state is to be applied though the topology is the same.
    apply_due: Option<Instant>,
    /// The reason why that has to read the whole kernel state.
    full_pass: Option<Cause>,
    /// The time of the next periodic audit, the thread of the last one, and its result.
    audit_due: Instant,
    auditor: Option<std::thread::JoinHandle<()>>,
    audit_reports: watch::Sender<Option<AuditReport>>,
}

impl NodeAgent {
    /// `reports` receives the DNS answers for [`Self::allow_resolved`].
    pub(crate) fn new(
        settings: Settings,
        peers: Option<Peers>,
        local: Arc<LocalPart>,
        reports: mpsc::Sender<Resolved>,
        followers: mpsc::Sender<AppliedTopology>,
    ) -> Self {
        let state = first_state(&settings);
        let (load, since) = (state.load.clone(), state.since);
        let policies = Policies::load(&settings.state_dir);
        let outbound = OutboundAddresses::load(&settings.state_dir);
        let observer = Observer {
            tasks: policies.resolving(),
            reports,
        };
        let edge = Saved::<Edge>::load(&settings.state_dir, "edge.json");
        let eligible = Saved::<Eligible>::load(&settings.state_dir, "eligible.json");
        Self {
            reported_eligible: watch::Sender::new(eligible.get().clone()),
            eligible,
            floating: watch::Sender::new(Wanted {
                node: settings.node.clone(),
                addresses: edge.get().addresses.clone(),
                answered: BTreeSet::new(),
                underlay: None,
                clients: settings.ingress_from.clone(),
                serves_mesh: settings.mesh == Mesh::Served,
                is_leaving: false,
            }),
            edge,
            answered: BTreeSet::new(),
            unblock_due: None,
            view: watch::Sender::new(Arc::new(DataplaneView {
                node: settings.node.clone(),
                bpffs: settings.bpffs.clone(),
                reader: None,
                topology: None,
                traffic: Arc::default(),
                denials: Arc::new(DenialLog::load(&settings.state_dir).into()),
                audited: Arc::default(),
                resolved: Arc::default(),
                policies: Arc::default(),
            })),
            traffic_read: Instant::now(),
            names: Names::start(
                settings.node.clone(),
                &settings.instance,
                settings.dns.clone(),
                Some(observer),
            ),
            host_name: settings.node.clone(),
            policies,
            outbound,
            settings,
            since,
            dataplane: None,
            listener: None,
            audit_trigger: Arc::new(Notify::new()),
            cluster: watch::Sender::new(peers.as_ref().map(Peers::cluster)),
            peers,
            desired_state: DesiredState::default(),
            gossip: None,
            part_due: None,
            local,
            conflicts: Arc::default(),
            shared: None,
            alone: None,
            pending: None,
            current: None,
            translator: None,
            followers,
            load,
            applied: None,
            reached: Ok(()),
            problems: Vec::new(),
            refusals: Vec::new(),
            unapplied: BTreeMap::new(),
            rejections: rejections::Rejections::default(),
            indirect: 0,
            audit: Audit::default(),
            state: watch::Sender::new(Arc::new(state)),
            next: Instant::now(),
            new_backends: NewBackends::default(),
            grace_ends: None,
            apply_due: Some(Instant::now()),
            full_pass: None,
            audit_due: Instant::now(),
            auditor: None,
            audit_reports: watch::Sender::default(),
        }
    }

    /// Where the states appear.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<State>> {
        self.state.subscribe()
    }

    pub(crate) fn views(&self) -> watch::Receiver<Arc<DataplaneView>> {
        self.view.subscribe()
    }

    /// Asks for names in tasks' places.
    pub(crate) fn names(&self) -> Lookup {
        self.names.lookup()
    }

    /// Woken when the node's interfaces or addresses have changed, or something that netd has set up.
    pub(crate) fn audit_trigger(&self) -> Arc<Notify> {
        Arc::clone(&self.audit_trigger)
    }

    /// Subscribes to the gossip cluster handle.
    pub(crate) fn cluster(&self) -> watch::Receiver<Option<swim::Cluster>> {
        self.cluster.subscribe()
    }

    /// Waits for an update from other nodes.
    ///
    /// # Errors
    /// When gossip has stopped.
    pub(crate) async fn heard(&mut self) -> Result<(), swim::Ended> {
        let Some(peers) = &mut self.peers else {
            return std::future::pending().await;
        };
        let mut reported = self.reported_eligible.subscribe();
        tokio::select! {
            changed = peers.changed() => changed,
            Ok(next) = reported.wait_for(|it| it != self.eligible.get()) => {
                self.eligible.change(|it| it.clone_from(&next));
                self.apply_due = Some(Instant::now());
                Ok(())
            }
        }
    }

    /// When the next pass is due if nothing calls for one before.
    pub(crate) const fn next(&self) -> Instant {
        self.next
    }

    /// Reads the file, then makes a pass. A file with mistakes changes nothing.
    pub(crate) async fn reload(&mut self) {
        match &mut self.peers {
            _ if self.settings.source.is_managed() => {}
            Some(peers) => peers.read(&self.settings.topology),
            None => match topology_file::load(&self.settings.topology, Some(&self.settings.node)) {
                Ok(loaded) => self.take(loaded),
                Err(errors) => {
                    self.pending = None;
                    self.refuse(errors);
                }
            },
        }
        self.pass().await;
    }

    /// Reloads the file on request: errors are logged again, and the kernel is audited even if the
    /// file is unchanged.
    pub(crate) async fn reload_and_audit(&mut self) {
        self.load.errors.clear();
        if !self.consistency_check()() {
            self.recompute();
        }
        self.request_full_pass(Cause::Signal);
        self.reload().await;
    }

    /// Makes a pass, and looks at the kernel whatever else there is to do.
    pub(crate) async fn audit(&mut self) {
        self.request_full_pass(Cause::Host);
        self.pass().await;
    }

    /// Reconciles the kernel with the topology as far as possible, and publishes the result.
    pub(crate) async fn pass(&mut self) {
        self.pass_once().await;
        if self.follow_address().await {
            self.pass_once().await;
        }
    }

    async fn pass_once(&mut self) {
        // Tasks may end one after the other, and each spoils an attempt.
        for attempts_left in (0..ATTEMPTS).rev() {
            self.take_desired_state().await;
            let is_new = match &mut self.peers {
                Some(peers) => {
                    let merged = peers.join();
                    self.hear(merged)
                }
                None => self.is_fit(),
            };
            if !is_new && !self.is_due() {
                break;
            }
            self.bring(is_new).await;
            if attempts_left == 0 || !self.drop_ended_tasks() {
                self.report();
                break;
            }
        }
        self.start_audit();
        let whole = BTreeSet::new();
        match (&mut self.peers, &self.reached) {
            (Some(peers), Ok(())) => peers.applied(&whole).await,
            (Some(peers), Err(error)) if error.maps_current => {
                peers.applied(&error.unattached).await
            }
            (Some(peers), Err(_)) => peers.failed(),
            (None, _) => {}
        }
        self.rejections.update(self.rejected(), Instant::now());
        self.publish();
        self.publish_addresses();
        self.next = self.deadline();
    }

    /// Whether the pending topology fits this host. Reports the errors if not.
    fn is_fit(&mut self) -> bool {
        let node = &self.settings.node;
        let unfit = self
            .pending
            .as_ref()
            .map(|it| topology_file::unfit(it, node));
        let is_fit = unfit.as_ref().is_some_and(Vec::is_empty);
        if let Some(errors) = unfit {
            self.refuse(errors);
        }
        is_fit
    }

    /// Takes the merged records, without the refused ones; returns whether there is a topology to
    /// apply.
    fn hear(&mut self, merged: MergeOutcome) -> bool {
        if let Some((loaded, refusals)) = merged.cluster {
            for Failure {
                object: RecordName { owner, key },
                cause: why,
            } in &refusals
            {
                if !self
                    .refusals
                    .iter()
                    .any(|it| it.object.owner == *owner && it.object.key == *key)
                {
                    warn!(%owner, record = key, "record refused: {why}");
                }
            }
            self.take(loaded);
            self.refusals = refusals;
        }
        self.refuse(merged.errors);
        self.pending.is_some()
    }

    /// Has the policies allow the addresses in DNS answers. The tasks get them afterwards.
    pub(crate) async fn allow_resolved(&mut self, answers: Vec<Resolved>) {
        if answers
            .iter()
            .filter(|it| self.policies.learn(it, self.view.borrow().reader.as_ref()))
            .count()
            > 0
        {
            self.apply_due = Some(Instant::now());
            self.pass().await;
        }
    }

    /// Adds the connections that have closed to the traffic map. No change waits for that.
    fn read_traffic(&mut self) {
        self.traffic_read = Instant::now();
        let view = self.view.borrow().clone();
        tokio::task::spawn_blocking(move || view.read_traffic(|_| ()));
    }

    fn save_denials(&self) {
        let views = self.views();
        tokio::task::spawn_blocking(move || {
            let view = views.borrow().clone();
            if let Some(Err(error)) = view.read_denials(false) {
                warn!(
                    error = model::chain(&*error),
                    "cannot read the denials of network policies"
                );
            }
        });
    }

    /// Removes expired flows and resolved addresses, and reads the traffic map and the denials.
    pub(crate) async fn collect_garbage(&mut self) {
        self.edge.retry();
        self.eligible.retry();
        self.read_traffic();
        if !self.policies.input().tasks.is_empty() {
            self.save_denials();
        }
        if self.policies.expire(self.view.borrow().reader.as_ref()) {
            (self.apply_due, self.next) = (Some(Instant::now()), Instant::now());
        }
        let Some(dataplane) = &mut self.dataplane else {
            return;
        };
        let observed =
            |status: &dataplane::Status| (status.map_usage.clone(), status.firewall_kind.clone());
        let before = observed(dataplane.last_status());
        if let Err(error) = dataplane.collect_garbage() {
            warn!(error = model::chain(&error), "flows are not cleaned up");
        }
        let has_changed = observed(dataplane.last_status()) != before;
        match dataplane.maintain().await {
            Some(report) if report.repaired.is_empty() => {
                if has_changed {
                    self.report_usage();
                }
                return;
            }
            Some(report) => self.note(report),
            None => self.request_full_pass(Cause::Retry),
        }
        self.next = Instant::now();
    }

    /// Publishes this node's backend loads, and writes those of other nodes to the kernel.
    /// Returns whether nothing is left to share.
    pub(crate) async fn share_loads(&mut self) -> bool {
        let (Some(peers), Some(dataplane), Some(topology)) =
            (&mut self.peers, &mut self.dataplane, &self.current)
        else {
            return false;
        };
        let shared = match dataplane.loads_of(&peers.shared_backends(topology)) {
            Ok(loads) => {
                let carried = loads.iter().map(|(id, load)| (*id, load.carried()));
                let others = peers.share_loads(topology, &carried.collect()).await;
                let others = others.into_iter().map(|(id, it)| {
                    let (flows, alike) = (it.flows, it.alike);
                    (id, dataplane::RemoteLoad { flows, alike })
                });
                dataplane.set_remote_loads(&others.collect())
            }
            Err(error) => Err(error),
        };
        if let Err(error) = &shared {
            warn!(error = model::chain(error), "loads are not shared");
        }
        shared.is_ok() && !self.compares_loads()
    }

    pub(crate) const fn has_peers(&self) -> bool {
        self.peers.is_some()
    }

    /// Whether a service needs the loads of other nodes.
    pub(crate) fn compares_loads(&mut self) -> bool {
        let both = self.peers.as_mut().zip(self.current.as_ref());
        both.is_some_and(|(peers, topology)| !peers.shared_backends(topology).is_empty())
    }

    /// Takes a request for the next pass. Its caller may have stopped waiting.
    pub(crate) fn drain(&mut self, request: DrainRequest) {
        let peers = self.peers.as_mut().ok_or(DrainError::Static);
        match request {
            DrainRequest::Endpoint(endpoint, state, ack, to) => {
                drop(to.send(Ok(peers.and_then(|it| it.drain(&endpoint, state, ack)))))
            }
            DrainRequest::Node(ack, to) => drop(to.send(Ok(peers.map(|it| it.depart(ack))))),
        }
        self.next = Instant::now();
    }

    /// Ends the daemon's part; the data plane runs on.
    pub(crate) async fn close(self) {
        if let Some(listener) = self.listener {
            listener.abort();
        }
        if let Some(dataplane) = self.dataplane {
            dataplane.close();
        }
        if let Some(peers) = self.peers {
            peers.close().await;
        }
    }

    fn deadline(&self) -> Instant {
        let due = self
            .grace_ends
            .map_or(self.audit_due, |end| end.min(self.audit_due));
        let now = Instant::now();
        let part_due = self.part_due.filter(|it| *it > now);
        let others = part_due
            .into_iter()
            .chain(self.rejections.due(now))
            .chain(self.unblock_due)
            .chain(self.apply_due);
        let due = others.fold(due, Instant::min);
        let is_coming = self.desired_state.gossip.is_some();
        let may_fit = self.pending.is_some() || self.peers.is_some() || is_coming;
        if may_fit && !self.load.errors.is_empty() {
            due.min(Instant::now() + RETRY)
        } else {
            due
        }
    }
}

/// The state before the first pass.
fn first_state(settings: &Settings) -> State {
    State {
        node: settings.node.clone(),
        since: SystemTime::now(),
        load: Load {
            file: settings.topology.clone(),
            loaded_at: None,
            generation: 0,
            errors: Vec::new(),
        },
        refusals: Vec::new(),
        is_idle: settings.source.is_managed(),
        failure: String::new(),
        topology: None,
        records: None,
        conflicts: Arc::default(),
        applied: None,
        problems: Vec::new(),
        rejections: Arc::default(),
        audit: Audit::default(),
    }
}
