//! The node's side of a session: finds the leader and stays connected with it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use control::ca::KeyId;
use control::{Assignment, Encryption, HeartbeatPeriod, TaskStatus, VolumeReport};
use model::Id;
use rpc::{Denied, Error, FromManager, FromNode, Session, Tls};
use runtime::Executor;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use super::NodeContext;
use super::image_copies::{self, Holder};
use super::leader_search::LeaderSearch;
use super::standalone::ContainerReports;
use super::state_dir::GossipSettings;
use super::{blobs, task_logs, tunnels};

/// How long managers must deny that they know this node before its tasks end: one manager may have been behind.
const REMOVED: Duration = Duration::from_secs(10);
/// Timeout for telling the leader that this node leaves.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct LeaderSession {
    pub(super) tls: Tls,
    pub(super) context: Arc<NodeContext>,
    /// The address that the node advertises.
    pub(super) address: IpAddr,
    /// The manager on this node, while there is one.
    pub(super) manager: watch::Receiver<Option<raft::Member>>,
    /// Statuses of the node's tasks.
    pub(super) reports: mpsc::Receiver<(Id, TaskStatus)>,
    /// Reports about its volumes, which are repeated if they get lost.
    pub(super) volumes: mpsc::Receiver<VolumeReport>,
    /// Becomes `true` when the node leaves the cluster.
    pub(super) leaving: watch::Receiver<bool>,
    pub(super) updates: LeaderUpdates,
    /// Reads the logs of tasks.
    pub(super) executor: Executor,
    /// Keeps images for the cluster.
    pub(super) images: Holder,
}

/// The newest update of each kind that managers have sent.
#[derive(Clone, Debug)]
pub(super) struct LeaderUpdates {
    /// Addresses of managers.
    managers: watch::Sender<Vec<String>>,
    /// Settings and keys of gossip.
    gossip: watch::Sender<Option<(GossipSettings, String)>>,
    /// Certificate of the CA that nodes trust, and the key that signs their certificates.
    ca: watch::Sender<Option<(Vec<u8>, KeyId)>>,
    /// Encrypted networks, and the keys of all nodes.
    encryption: watch::Sender<Option<Encryption>>,
    /// Reason why this node has no session, if that lasts; empty otherwise.
    problem: watch::Sender<String>,
    /// Whether managers have removed this node.
    is_removed: watch::Sender<bool>,
    pub(super) assignment: watch::Sender<Arc<Assignment>>,
    /// Changes with each new session with a leader, which may have missed the statuses of tasks.
    pub(super) sessions: watch::Sender<()>,
}

/// Receivers of [`LeaderUpdates`].
#[derive(Debug)]
pub(super) struct UpdateReceivers {
    pub(super) managers: watch::Receiver<Vec<String>>,
    pub(super) gossip: watch::Receiver<Option<(GossipSettings, String)>>,
    pub(super) ca: watch::Receiver<Option<(Vec<u8>, KeyId)>>,
    pub(super) encryption: watch::Receiver<Option<Encryption>>,
    pub(super) problem: watch::Receiver<String>,
    pub(super) is_removed: watch::Receiver<bool>,
    pub(super) assignment: watch::Receiver<Arc<Assignment>>,
}

impl LeaderUpdates {
    pub(super) fn new(managers: Vec<String>) -> Self {
        Self {
            managers: watch::Sender::new(managers),
            gossip: watch::Sender::default(),
            ca: watch::Sender::default(),
            encryption: watch::Sender::default(),
            problem: watch::Sender::default(),
            is_removed: watch::Sender::default(),
            assignment: watch::Sender::default(),
            sessions: watch::Sender::default(),
        }
    }

    pub(super) fn subscribe(&self) -> UpdateReceivers {
        UpdateReceivers {
            managers: self.managers.subscribe(),
            gossip: self.gossip.subscribe(),
            ca: self.ca.subscribe(),
            encryption: self.encryption.subscribe(),
            problem: self.problem.subscribe(),
            is_removed: self.is_removed.subscribe(),
            assignment: self.assignment.subscribe(),
        }
    }
}

/// Ends the session.
#[derive(Debug)]
pub(super) struct SessionHandle {
    task: JoinHandle<()>,
    leaving: watch::Sender<bool>,
    updates: LeaderUpdates,
}

impl SessionHandle {
    pub(super) const fn new(
        task: JoinHandle<()>,
        leaving: watch::Sender<bool>,
        updates: LeaderUpdates,
    ) -> Self {
        Self {
            task,
            leaving,
            updates,
        }
    }

    pub(super) fn abort(&self) {
        self.task.abort();
    }

    /// Tells the leader that the node leaves, then has the worker end all tasks.
    pub(super) async fn leave(&mut self) {
        self.leaving.send_replace(true);
        if timeout(LEAVE_TIMEOUT, &mut self.task).await.is_err() {
            self.task.abort();
        }
        self.updates.assignment.send_replace(Arc::default());
    }
}

/// State that outlives a session.
#[derive(Debug, Default)]
struct Progress {
    search: LeaderSearch,
    /// Statuses that have not been sent yet.
    unsent: BTreeMap<Id, TaskStatus>,
    /// Time of the first of the answers that the node was removed.
    removed_since: Option<Instant>,
}

impl LeaderSession {
    /// Connects to one manager after the other until the node leaves.
    pub(super) async fn run(mut self) {
        let mut progress = Progress::default();
        let mut observed = self.context.observed.subscribe();
        let _ = observed.wait_for(Option::is_some).await;
        while !*self.leaving.borrow() {
            let managers = self.updates.managers.borrow().clone();
            let Some(address) = progress.search.next(&managers) else {
                warn!("no address of a manager is known");
                return;
            };
            let tls = self.tls.clone();
            let opening = rpc::session(&address, &tls);
            let opened = collecting(&mut self.reports, &mut progress, opening).await;
            let ended = match opened {
                Ok(session) => self.talk(session, &mut progress).await,
                Err(error) => Err(error),
            };
            match ended {
                Ok(()) if progress.search.is_redirected() => continue,
                Ok(()) => {}
                Err(error) => {
                    debug!(address, %error, "no session with this manager");
                    self.report_refusal(&error);
                    self.check_removal(&error, &mut progress);
                }
            }
            if progress.search.is_lasting(Instant::now()) {
                self.report_no_leader(&managers);
            }
            let delay = progress.search.delay(Instant::now());
            collecting(&mut self.reports, &mut progress, sleep(delay)).await;
        }
    }

    /// Reports that no leader answers, unless the reason is known.
    fn report_no_leader(&self, managers: &[String]) {
        if self.updates.problem.borrow().is_empty() {
            let problem = format!(
                "no manager answers as the leader, so tasks of this node are neither updated nor replaced: check that a \
                 quorum of the managers runs and is reachable ({})",
                managers.join(", ")
            );
            warn!("{problem}");
            self.updates.problem.send_replace(problem);
        }
    }

    /// Reports an error that lasts until the operator acts, once.
    fn report_refusal(&self, error: &Error) {
        let is_lasting = matches!(error, Error::Expired | Error::OtherCluster | Error::Version);
        if is_lasting && !*self.updates.is_removed.borrow() {
            let problem = format!("no session with a manager: {error}");
            if self.updates.problem.send_replace(problem.clone()) != problem {
                warn!("{problem}");
            }
        }
    }

    /// Ends the node's tasks and its gossip once managers have denied for [`REMOVED`] that they know the node.
    fn check_removal(&self, error: &Error, progress: &mut Progress) {
        if !matches!(error, Error::Denied(Denied::Removed)) {
            return;
        }
        let since = *progress.removed_since.get_or_insert_with(Instant::now);
        if since.elapsed() > REMOVED && !*self.updates.is_removed.borrow() {
            let problem =
                "this node was removed from the cluster: run `netctl cluster leave --force`";
            warn!("{problem}");
            self.updates.problem.send_replace(problem.to_owned());
            self.updates.is_removed.send_replace(true);
            self.updates.assignment.send_replace(Arc::default());
        }
    }

    /// Exchanges messages with a manager until one side closes the session, or another manager leads.
    async fn talk(
        &mut self,
        session: Session<FromNode, FromManager>,
        progress: &mut Progress,
    ) -> Result<(), Error> {
        let Session {
            mut sender,
            mut receiver,
        } = session;
        let mut leaving = self.leaving.clone();
        let mut heartbeat = rpc::heartbeats(HeartbeatPeriod::SHORTEST);
        let mut observed = self.context.observed.subscribe();
        observed.borrow_and_update();
        let description = FromNode::Description(self.context.describe(self.address));
        sender.send(&description).await?;
        let mut sent = None;
        let issuer = self.tls.issuer();
        let attachments = self.context.containers.attachments();
        let (mut changes, mut attached) = (attachments.changes(), BTreeSet::new());
        let mut volume_names = super::volume_names::watch(self.context.containers.volume_store());
        let mut containers = ContainerReports::new(self.context.containers.clone());
        let mut images = self.images.reports();
        loop {
            for wanted in attachments.requested() {
                if attached.insert(wanted.task) {
                    sender.send(&FromNode::Attach(wanted)).await?;
                }
            }
            let manager = self.manager.borrow_and_update().clone();
            if let Some(raft::Member { id, address }) = manager.clone().filter(|_| manager != sent)
            {
                sender
                    .send(&FromNode::Manager { raft: id, address })
                    .await?;
            }
            sent = manager;
            sender
                .send_statuses(std::mem::take(&mut progress.unsent))
                .await?;
            tokio::select! {
                message = receiver.next() => match message {
                    Err(Error::Closed) => return Ok(()),
                    Ok(FromManager::Period(period)) => heartbeat = receiver.set_period(period),
                    message => if self.handle(message?, progress) {
                        progress.search.found();
                    },
                },
                _ = heartbeat.tick() => {
                    sender.send(&FromNode::Heartbeat).await?;
                    if self.tls.issuer() != issuer {
                        // Managers read the issuer of the new certificate from a new connection.
                        return Ok(());
                    }
                }
                Some(report) = self.reports.recv() => progress.collect(report),
                Some(report) = self.volumes.recv() => {
                    sender.send(&FromNode::Volume(report)).await?;
                }
                Some(all) = volume_names.recv() => {
                    sender.send(&FromNode::VolumeNames(all)).await?;
                }
                all = containers.next() => {
                    sender.send(&FromNode::Containers(all)).await?;
                }
                Ok(()) = images.changed() => image_copies::send_report(&mut sender, &mut images).await?,
                Ok(()) = self.manager.changed() => {}
                Ok(()) = observed.changed() => {
                    observed.borrow_and_update();
                    let description = FromNode::Description(self.context.describe(self.address));
                    sender.send(&description).await?;
                }
                () = changes.next() => {}
                () = self.context.rotation.request.notified() => {
                    sender.send(&FromNode::RotateKeys).await?;
                }
                Ok(()) = leaving.changed() => return sender.send(&FromNode::Leave).await,
            }
        }
    }

    /// Publishes an update; returns whether it is one that only the leader sends.
    fn handle(&self, message: FromManager, progress: &mut Progress) -> bool {
        match message {
            FromManager::Heartbeat | FromManager::Period(_) => return false,
            FromManager::Managers { leader, all } => {
                progress.search.handle_leader(leader);
                if !all.is_empty() {
                    self.updates.managers.send_if_modified(|known| {
                        let is_new = *known != all;
                        *known = all;
                        is_new
                    });
                }
                return false;
            }
            FromManager::Gossip {
                keys,
                seeds,
                data_path_port,
            } => {
                let settings = GossipSettings {
                    seeds,
                    data_path_port,
                };
                let gossip = Some((settings, keys.0));
                self.updates.gossip.send_replace(gossip);
            }
            FromManager::Ca { root, signer } => {
                self.updates.ca.send_replace(Some((root, signer)));
            }
            FromManager::Encryption(encryption) => {
                self.updates.encryption.send_replace(Some(encryption));
            }
            FromManager::Keys(difference) => self.updates.encryption.send_modify(|known| {
                known.get_or_insert_default().apply(difference);
            }),
            FromManager::Assignment(assignment) => {
                let leader = (progress.search.present().to_owned(), self.tls.clone());
                self.context.others.set_leader(leader);
                let tasks = assignment.tasks().count();
                debug!(tasks, "the leader has sent the node's assignment");
                progress.removed_since = None;
                self.updates.is_removed.send_if_modified(std::mem::take);
                self.updates.problem.send_replace(String::new());
                self.updates.sessions.send_replace(());
                self.updates.assignment.send_replace(Arc::new(assignment));
            }
            FromManager::Difference(difference) => self
                .updates
                .assignment
                .send_modify(|known| Arc::make_mut(known).apply(difference)),
            FromManager::KeepLogs(tasks) => {
                if let Err(error) = self.context.containers.remove_ended_tasks(&tasks) {
                    warn!(%error, "remove old logs of tasks");
                }
            }
            FromManager::KeepImages(order) => self.images.keep(order),
            FromManager::SendLogs(request) => {
                let (leader, tls) = (progress.search.present().to_owned(), self.tls.clone());
                tokio::spawn(task_logs::send(leader, tls, request, self.executor.clone()));
            }
            FromManager::SendBlob(request) => {
                let (leader, tls) = (progress.search.present().to_owned(), self.tls.clone());
                tokio::spawn(blobs::send(
                    leader,
                    tls,
                    request,
                    self.context.images.clone(),
                ));
            }
            FromManager::OpenTunnel(request) => {
                let (leader, tls) = (progress.search.present().to_owned(), self.tls.clone());
                let socket = self.context.config.socket.clone();
                tokio::spawn(tunnels::accept(leader, tls, request, socket));
            }
            FromManager::NotAttached { task, reason } => {
                let attachments = self.context.containers.attachments();
                attachments.refuse(task, reason);
            }
        }
        true
    }
}

impl Progress {
    fn collect(&mut self, (task, status): (Id, TaskStatus)) {
        self.unsent.insert(task, status);
    }
}

/// Waits for a future and collects the reports of tasks meanwhile: tasks must not wait for managers.
async fn collecting<T>(
    reports: &mut mpsc::Receiver<(Id, TaskStatus)>,
    progress: &mut Progress,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            Some(report) = reports.recv() => progress.collect(report),
        }
    }
}
