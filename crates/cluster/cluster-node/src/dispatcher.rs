//! The leader's side of a session: sends a node its assignment, and receives the statuses of its tasks.

mod contact;
mod notifier;

use std::collections::BTreeSet;
use std::fs;
use std::pin::pin;
use std::time::Duration;

use control::command::{
    attach_container, register_manager, report_containers, report_volume, report_volume_names,
    rotate_keys,
};
use control::{
    Assignment, EncryptionSnapshot, GossipKey, HeartbeatPeriod, Node, NodeState, Origin,
    StandaloneContainer,
};
use model::Id;
use model::spec::Role;
use raft::{Manager, Member, NodeReport, NotDone};
use rpc::{
    BlobRequest, Error, FromManager, FromNode, GossipKeys, LogRequest, MessageSender, Session,
};
use swim::KeyRing;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{debug, warn};

use super::image_copies::{Coordinator, Reporter};
use super::state_dir::StateDir;
use contact::Contact;
pub(super) use notifier::Notifier;

/// Most heartbeats, 10 s in a small cluster, that a session sends while one report waits.
const BUSY_HEARTBEATS: usize = 20;
/// Maximum number of gossip seeds for a node.
const SEEDS: usize = 5;
/// Time per node after which all hear of new keys: when all have new ones, each would get as many messages as there are nodes.
const KEY_DELAY: Duration = Duration::from_millis(1);

/// Exchanges messages with a node until one side closes the session, or another manager leads: the node is sent to that
/// one.
pub(super) async fn attend(
    (manager, dir): (&Manager, &StateDir),
    (notifier, copies): (&Notifier, &Coordinator),
    (node, origin): (Id, Origin),
    session: Session<FromManager, FromNode>,
    (mut logs, mut blobs, mut tunnels): (
        mpsc::Receiver<LogRequest>,
        mpsc::Receiver<BlobRequest>,
        mpsc::Receiver<u64>,
    ),
) {
    let Session {
        sender,
        mut receiver,
    } = session;
    let (images, mut image_orders) = copies.register(node);
    let contact = Contact::new(node);
    let mut session = NodeSession {
        manager,
        notifier,
        contact: &contact,
        period: HeartbeatPeriod::SHORTEST,
        node,
        origin,
        sender,
        answered: Instant::now(),
        member: None,
        managers: None,
        ca: None,
        encryption: None,
        keys_due: None,
        assignment: None,
        keys: None,
        kept_logs: None,
        containers: None,
        volumes: None,
        images,
    };
    let mut leadership = manager.leadership();
    let mut changes = notifier.subscribe(node);
    let conversation = async {
        session.send_managers().await?;
        if !manager.leads() {
            return Ok(());
        }
        // Reports that were not committed end with their term: a node repeats them in its next session.
        leadership.mark_unchanged();
        let mut has_new_state = true;
        while manager.leads() {
            if std::mem::replace(&mut has_new_state, true) {
                if !session.is_member() {
                    break;
                }
                session.send_gossip(dir).await?;
            }
            tokio::select! {
                message = receiver.next() => {
                    session.handle(message?).await?;
                    has_new_state = false;
                }
                Ok(()) = changes.cluster.changed() => session.send_all().await?,
                Ok(()) = changes.assignment.changed() => session.send_own().await?,
                Ok(()) = changes.keys.changed(), if session.keys_due.is_none() => session.delay_keys(),
                () = sleep_until(session.keys_due.unwrap_or_else(Instant::now)),
                    if session.keys_due.is_some() => session.send_keys().await?,
                Some(request) = logs.recv() => {
                    session.sender.send(&FromManager::SendLogs(request)).await?;
                }
                Some(request) = blobs.recv() => {
                    session.sender.send(&FromManager::SendBlob(request)).await?;
                }
                Some(request) = tunnels.recv() => {
                    session.sender.send(&FromManager::OpenTunnel(request)).await?;
                }
                Ok(()) = image_orders.changed() => {
                    let order = image_orders.borrow_and_update().clone().unwrap_or_default();
                    session.sender.send(&FromManager::KeepImages(order)).await?;
                }
                _ = leadership.changed() => break,
            }
        }
        session.send_managers().await
    };
    if let Err(error) = contact
        .during(conversation, |report| manager.report(report))
        .await
    {
        debug!(%node, %error, "a session with a node has ended");
    }
}

/// Session with one node, with the last message of each kind that was sent.
struct NodeSession<'a> {
    manager: &'a Manager,
    notifier: &'a Notifier,
    contact: &'a Contact,
    /// The period that the node was told.
    period: HeartbeatPeriod,
    node: Id,
    origin: Origin,
    sender: MessageSender<FromManager>,
    /// Time of the last answer to a heartbeat.
    answered: Instant,
    /// The manager on the node, as the node has reported it.
    member: Option<Member>,
    managers: Option<FromManager>,
    ca: Option<FromManager>,
    encryption: Option<EncryptionSnapshot>,
    /// When the node is to hear of the keys of others.
    keys_due: Option<Instant>,
    assignment: Option<Assignment>,
    /// Gossip keys.
    keys: Option<Vec<GossipKey>>,
    /// Tasks whose logs the node keeps.
    kept_logs: Option<BTreeSet<Id>>,
    /// The node's report about its standalone containers, until it is committed.
    containers: Option<Vec<StandaloneContainer>>,
    /// The names of its volumes, likewise.
    volumes: Option<BTreeSet<String>>,
    /// Takes the reports about its images.
    images: Reporter,
}

impl NodeSession<'_> {
    async fn handle(&mut self, message: FromNode) -> Result<(), Error> {
        match message {
            FromNode::Description(description) => {
                let origin = self.origin.clone();
                let report = NodeReport::Description(self.node, description, origin);
                self.manager.report(report).await;
            }
            FromNode::Heartbeat => {
                self.answer_heartbeat().await?;
                self.register_manager().await;
                self.store_containers().await;
                self.store_volumes().await;
            }
            FromNode::VolumeNames(names) => {
                self.volumes = Some(names);
                self.store_volumes().await;
            }
            FromNode::Images(part) => self.images.add(part),
            FromNode::EndOfImages => self.images.finish(),
            FromNode::Containers(containers) => {
                self.containers = Some(containers);
                self.store_containers().await;
            }
            FromNode::Status(task, status) => {
                self.report(NodeReport::Status(self.node, task, status))
                    .await?;
                // The next heartbeat may wait behind thousands of statuses.
                if self.answered.elapsed() > self.period.get() {
                    self.answer_heartbeat().await?;
                } else {
                    self.note_contact().await?;
                }
            }
            FromNode::RotateKeys => {
                if let Err(error) = self.manager.command(rotate_keys).await {
                    warn!(node = %self.node, %error, "the gossip key is not rotated");
                }
            }
            FromNode::Attach(wanted) => {
                let attaching = self
                    .manager
                    .command(|draft| attach_container(draft, self.node, &wanted));
                match attaching.await {
                    Ok(()) => {}
                    Err(NotDone::Refused(error)) => {
                        let (task, reason) = (wanted.task, error.to_string());
                        let refusal = FromManager::NotAttached { task, reason };
                        self.sender.send(&refusal).await?;
                    }
                    // The node asks the next leader.
                    Err(NotDone::Unavailable(_)) => {}
                }
            }
            FromNode::Volume(report) => {
                let reporting = self.manager.command(|draft| {
                    report_volume(draft, self.node, &report);
                    Ok(())
                });
                if let Err(error) = reporting.await {
                    debug!(node = %self.node, %error, "a report about a volume has to be repeated");
                }
            }
            FromNode::Leave => self.manager.report(NodeReport::Leave(self.node)).await,
            FromNode::Manager { raft: id, address } => {
                self.member = Some(Member { id, address });
                self.register_manager().await;
            }
        }
        Ok(())
    }

    async fn answer_heartbeat(&mut self) -> Result<(), Error> {
        self.answered = Instant::now();
        let period = HeartbeatPeriod::of(&self.manager.state());
        let answer = if period != self.period {
            self.period = period;
            FromManager::Period(period)
        } else {
            FromManager::Heartbeat
        };
        self.sender.send(&answer).await?;
        self.note_contact().await
    }

    async fn note_contact(&mut self) -> Result<(), Error> {
        match self.contact.hear(self.period) {
            Some(report) => self.report(report).await,
            None => Ok(()),
        }
    }

    /// Keeps the session open while a long decision leaves the leader's queue full: in a new one the node would send all its
    /// statuses again. A leader that hangs loses its nodes after [`BUSY_HEARTBEATS`].
    async fn report(&mut self, report: NodeReport) -> Result<(), Error> {
        let mut queued = pin!(self.manager.report(report));
        for _ in 0..BUSY_HEARTBEATS {
            let due = self.answered + self.period.get();
            if timeout_at(due, &mut queued).await.is_ok() {
                return Ok(());
            }
            // The node's heartbeats wait behind this report.
            self.contact.extend();
            self.answered = Instant::now();
            self.sender.send(&FromManager::Heartbeat).await?;
        }
        queued.await;
        Ok(())
    }

    async fn send_all(&mut self) -> Result<(), Error> {
        self.register_manager().await;
        self.send_managers().await?;
        self.send_ca().await?;
        self.send_assignment().await?;
        self.send_kept_logs().await
    }

    async fn send_own(&mut self) -> Result<(), Error> {
        if self.assignment.is_none() {
            return self.send_all().await;
        }
        self.send_assignment().await?;
        self.register_manager().await;
        self.send_kept_logs().await
    }

    /// Commits the report about standalone containers.
    async fn store_containers(&mut self) {
        let Some(containers) = &self.containers else {
            return;
        };
        let reporting = self.manager.command(|draft| {
            report_containers(draft, self.node, containers.clone());
            Ok(())
        });
        match reporting.await {
            Ok(()) => self.containers = None,
            Err(error) => debug!(node = %self.node, %error, "containers are not stored yet"),
        }
    }

    /// The same for the names of volumes.
    async fn store_volumes(&mut self) {
        let Some(names) = &self.volumes else {
            return;
        };
        let reporting = self.manager.command(|draft| {
            report_volume_names(draft, self.node, names.clone());
            Ok(())
        });
        match reporting.await {
            Ok(()) => self.volumes = None,
            Err(error) => debug!(node = %self.node, %error, "volumes are not stored yet"),
        }
    }

    /// Registers the node's manager whenever the node has that role and no manager: a node that was a worker for a
    /// moment may not have noticed it, and does not report its manager again.
    async fn register_manager(&self) {
        let Some(Member { id, address }) = &self.member else {
            return;
        };
        let Some(node) = self.manager.state().get::<Node>(self.node).cloned() else {
            return;
        };
        let known = node.manager.as_ref().map(|it| it.raft);
        if node.role != Role::Manager || known == Some(*id) {
            return;
        }
        let registering = self
            .manager
            .command(|draft| register_manager(draft, self.node, (*id, address.clone())));
        if let Err(error) = registering.await {
            warn!(node = %self.node, %error, "the manager of this node is not registered");
        }
    }

    async fn send_managers(&mut self) -> Result<(), Error> {
        let state = self.manager.state();
        let leader = self.manager.leader_address();
        let all = state
            .managers()
            .map(|manager| manager.address.clone())
            .collect();
        let managers = FromManager::Managers { leader, all };
        if self.managers.as_ref() != Some(&managers) {
            self.sender.send(&managers).await?;
            self.managers = Some(managers);
        }
        Ok(())
    }

    fn is_member(&self) -> bool {
        self.manager.state().get::<Node>(self.node).is_some()
    }

    /// Sends the settings of gossip, and again when the keys change.
    async fn send_gossip(&mut self, dir: &StateDir) -> Result<(), Error> {
        let state = self.manager.state();
        let ring = state.cluster().map(|it| it.gossip.keys.clone());
        let ring = ring.unwrap_or_default();
        if self.keys.as_ref() == Some(&ring) {
            return Ok(());
        }
        // A node whose data plane is loading gossips already.
        let is_other = |it: &&std::sync::Arc<Node>| {
            let is_there = it.status.state != NodeState::Down;
            it.id != self.node && is_there && !it.status.address.is_unspecified()
        };
        let others = state.all::<Node>().filter(is_other);
        let seeds = others.map(|it| it.status.address).take(SEEDS).collect();
        let keys = if ring.is_empty() {
            fs::read_to_string(dir.keys())?
        } else {
            KeyRing::managed(ring.iter().map(|key| key.0.clone()))
        };
        self.keys = Some(ring);
        let port = state.cluster().map(|it| it.spec.data_path_port.get());
        self.sender
            .send(&FromManager::Gossip {
                keys: GossipKeys(keys),
                seeds,
                data_path_port: port.unwrap_or_default(),
            })
            .await
    }

    /// Sends the CA to trust, and the key that signs the next certificate.
    async fn send_ca(&mut self) -> Result<(), Error> {
        let state = self.manager.state();
        let trust = state.cluster().map(|it| &it.trust);
        let ca = trust.map(|trust| FromManager::Ca {
            root: trust.authority.certificate.clone(),
            signer: trust.signer().id.clone(),
        });
        if self.ca != ca
            && let Some(ca) = &ca
        {
            self.sender.send(ca).await?;
        }
        self.ca = ca;
        Ok(())
    }

    /// Sends the encrypted networks, with the keys of all nodes, if the networks have changed.
    async fn send_encrypted_networks(&mut self) -> Result<(), Error> {
        let next = self.notifier.encryption(self.manager);
        if self
            .encryption
            .as_ref()
            .is_some_and(|sent| sent.has_networks_of(&next))
        {
            return Ok(());
        }
        self.send_encryption(next).await
    }

    fn delay_keys(&mut self) {
        let nodes = u32::try_from(self.manager.state().node_count()).unwrap_or(u32::MAX);
        self.keys_due = Some(Instant::now() + KEY_DELAY.saturating_mul(nodes));
    }

    async fn send_keys(&mut self) -> Result<(), Error> {
        self.keys_due = None;
        self.send_encryption(self.notifier.encryption(self.manager))
            .await
    }

    async fn send_encryption(&mut self, next: EncryptionSnapshot) -> Result<(), Error> {
        let sent = self
            .encryption
            .replace(next.clone())
            .filter(|sent| sent.has_networks_of(&next));
        let message = match sent.map(|sent| sent.keys_to(&next)) {
            Some(None) => return Ok(()),
            Some(Some(difference)) => FromManager::Keys(difference),
            None => FromManager::Encryption(next.to_encryption()),
        };
        self.sender.send(&message).await
    }

    /// Has the node remove the logs of tasks that are not in the state any more.
    async fn send_kept_logs(&mut self) -> Result<(), Error> {
        let state = self.manager.state();
        let tasks: BTreeSet<Id> = state.tasks_on(self.node).map(|it| it.id).collect();
        if self
            .kept_logs
            .as_ref()
            .is_none_or(|it| !it.is_subset(&tasks))
        {
            self.sender
                .send(&FromManager::KeepLogs(tasks.clone()))
                .await?;
        }
        self.kept_logs = Some(tasks);
        Ok(())
    }

    async fn send_assignment(&mut self) -> Result<(), Error> {
        let next = self.manager.assignment(self.node);
        // A node must know that a network is encrypted before it has a task there.
        self.send_encrypted_networks().await?;
        let message = match &self.assignment {
            None => Some(FromManager::Assignment(next.clone())),
            Some(known) => known.difference_to(&next).map(FromManager::Difference),
        };
        if let Some(message) = message {
            self.sender.send(&message).await?;
            self.assignment = Some(next);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
