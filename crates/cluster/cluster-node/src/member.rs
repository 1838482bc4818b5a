//! Membership from the certificate on: one task waits for events and owns the state.
//!
//! Each module has the state and the actions of one responsibility: `renewal` the next certificate, `manager` the
//! manager on this node, `gossip` keys, seeds and name, `agent` what the agent has to know, `ending` close and leave.

mod agent;
mod ending;
mod gossip;
mod manager;
mod renewal;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use control::ca::UnlockKey;
use control::{Node, NodeState};
use model::Id;
use model::spec::Role;
use runtime::Executor;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep_until;
use tracing::{error, warn};

use super::image_copies::Holder;
use super::leader_session::{LeaderSession, LeaderUpdates, SessionHandle, UpdateReceivers};
use super::manager_runtime::ManagerRuntime;
use super::state_dir::{LocalNode, StateDir};
use super::{MembershipStatus, NodeContext};
use crate::volumes::Keeper;
pub(super) use agent::resume_encryption;
use agent::{AgentInput, EncryptionInput};
pub(super) use ending::Ending;
pub(super) use gossip::gossip;
use manager::ManagerSlot;
use renewal::Renewal;
use workloads::worker::{Host, TASKS, Worker, shim};

/// Capacity of the queue of task statuses to the leader.
const QUEUE: usize = 256;
/// Delay before the next attempt after this host or all managers have refused one.
const RETRY: Duration = Duration::from_secs(2);

/// Handle of the membership's task.
#[derive(Debug)]
pub(super) struct Member {
    node: Id,
    ending: watch::Sender<Option<Ending>>,
    task: JoinHandle<Option<UnlockKey>>,
}

impl Member {
    /// Starts the worker and the session with the leader; `manager` is the node's manager if it is open already.
    pub(super) fn start(
        context: &Arc<NodeContext>,
        dir: &StateDir,
        node: LocalNode,
        manager: Option<ManagerRuntime>,
    ) -> Result<Self> {
        let id = node.tls.identity().node;
        let updates = LeaderUpdates::new(node.record.managers.clone());
        let executor = Executor::new(shim(), context.config.state_dir.join(TASKS));
        let executor = executor
            .hiding(context.config.hidden.clone())
            .with_settings(context.containers.settings().clone());
        let host = Host {
            node: id,
            instance: context.config.instance.clone(),
            executor: executor.clone(),
            live: Some(context.live.clone()),
            agent: Some(context.agent.clone()),
            images: context.images.clone(),
            volumes: context.containers.volume_store(),
            assigned: context.containers.assigned(),
            attachments: context.containers.attachments(),
            events: context.containers.events(),
        };
        context.containers.attachments().set_cluster(true);
        let (statuses, reports) = mpsc::channel(QUEUE);
        let topology = Worker::start(
            host,
            updates.assignment.subscribe(),
            updates.sessions.subscribe(),
            statuses,
        );
        let topology = topology.context("find the tasks of this node")?;
        let volumes = Keeper::start(
            context.containers.clone(),
            (node.tls.clone(), context.managed.port),
            context.config.socket.clone(),
            updates.assignment.subscribe(),
        );
        let manager = ManagerSlot::new(manager);
        let received = updates.subscribe();
        let cluster = node.tls.identity().cluster.to_string();
        let encryption = EncryptionInput::new(
            (cluster, context.managed.tunnel_port.get()),
            node.record.encryption.clone(),
            updates.subscribe().encryption,
        );
        let (leave, leaving) = watch::channel(false);
        let session = LeaderSession {
            tls: node.tls.clone(),
            context: context.clone(),
            address: node.record.advertise.ip(),
            manager: manager.member(),
            reports,
            volumes,
            leaving,
            updates: updates.clone(),
            executor: executor.clone(),
            images: Holder::start(context.images.clone()),
        };
        context.tls.send_replace(Some(node.tls.clone()));
        let (ending, requested) = watch::channel(None);
        let task = MemberTask {
            context: context.clone(),
            dir: dir.clone(),
            renewal: Renewal::new(&node),
            is_named: node.record.gossip.is_some(),
            node,
            executor,
            manager,
            agent: AgentInput::new(context, topology, encryption),
            received,
            session: SessionHandle::new(tokio::spawn(session.run()), leave, updates),
            ending: requested,
            is_active: false,
            fault: String::new(),
        };
        Ok(Self {
            node: id,
            ending,
            task: tokio::spawn(task.run()),
        })
    }

    pub(super) const fn node(&self) -> Id {
        self.node
    }

    /// Ends the membership's task. Returns the key that unlocks the files on disk, if they are locked.
    pub(super) async fn end(self, how: Ending) -> Option<UnlockKey> {
        self.ending.send_replace(Some(how));
        let ended = self.task.await;
        ended.unwrap_or_else(|error| {
            error!(%error, "the membership of this node has stopped unexpectedly");
            None
        })
    }
}

struct MemberTask {
    context: Arc<NodeContext>,
    dir: StateDir,
    node: LocalNode,
    executor: Executor,
    renewal: Renewal,
    manager: ManagerSlot,
    agent: AgentInput,
    session: SessionHandle,
    received: UpdateReceivers,
    ending: watch::Receiver<Option<Ending>>,
    /// Whether the leader has sent the node's name: another node may have the name of this host.
    is_named: bool,
    /// Whether the node has an assignment, and on managers the log.
    is_active: bool,
    /// The fault that the leader observes in this node; empty if there is none.
    fault: String,
}

impl MemberTask {
    async fn run(mut self) -> Option<UnlockKey> {
        if let Some(settings) = self.node.record.gossip.clone() {
            self.start_gossip(&settings);
        }
        loop {
            self.publish_status();
            let is_renewing = self.renewal.is_running();
            let is_manager_due = self.role() == Role::Manager && !self.manager.is_open();
            // Only a certificate that was requested afterwards has a new role or is signed by a new CA: such updates
            // wait until the request is done.
            tokio::select! {
                ending = ending::requested(self.ending.clone()) => return self.end(ending).await,
                () = sleep_until(self.manager.due()), if is_manager_due => self.open_manager().await,
                () = renewal::until(self.renewal.due()), if !is_renewing => {
                    self.renewal.start(&self.node);
                }
                next = self.renewal.finished(), if is_renewing => self.finish_renewal(next).await,
                event = self.manager.event() => self.handle_manager(event).await,
                Ok(()) = self.received.assignment.changed(), if !is_renewing => {
                    self.handle_assignment();
                }
                Ok(()) = self.received.encryption.changed() => self.handle_encryption(),
                Ok(()) = self.received.ca.changed(), if !is_renewing => self.handle_ca(),
                Ok(()) = self.received.problem.changed() => {}
                Ok(()) = self.received.is_removed.changed() => self.handle_removal(),
                Ok(()) = self.received.gossip.changed() => self.handle_gossip(),
                Ok(()) = self.received.managers.changed() => {
                    let managers = self.received.managers.borrow_and_update().clone();
                    self.node.record.managers = managers;
                    self.save_record();
                }
                () = self.agent.changed() => self.agent.publish(&self.context),
            }
        }
    }

    /// Notes which networks are encrypted, for the next start, and publishes it before anything that relies on it.
    fn handle_encryption(&mut self) {
        self.received.encryption.borrow_and_update();
        self.agent.publish(&self.context);
        let encryption = self.agent.encryption();
        if self.node.record.encryption != encryption {
            self.node.record.encryption = encryption;
            self.save_record();
        }
    }

    fn role(&self) -> Role {
        self.node.tls.identity().role
    }

    fn problem(&self) -> String {
        let session = self.received.problem.borrow();
        let all = [self.manager.problem(), &session, &self.fault];
        let first = all.into_iter().find(|it| !it.is_empty());
        first.unwrap_or_default().to_owned()
    }

    fn publish_status(&self) {
        let identity = self.node.tls.identity();
        let status = MembershipStatus {
            node: identity.node,
            cluster: identity.cluster,
            role: identity.role,
            managers: self.node.record.managers.clone(),
            is_active: self.is_active,
            is_locked: false,
            is_removed: *self.received.is_removed.borrow(),
            problem: self.problem(),
            certificate_expiry: Some(self.node.credentials.certificate().until),
            requires_certificate_roles: self.node.record.requires_certificate_roles,
        };
        self.context.status.send_if_modified(|known| {
            let is_new = known.as_ref() != Some(&status);
            *known = Some(status);
            is_new
        });
        let manager = self.manager.handle();
        self.context.manager.send_if_modified(|known| {
            let is_new = known.is_some() != manager.is_some();
            *known = manager;
            is_new
        });
    }

    fn save_record(&self) {
        if let Err(error) = self.dir.save_record(&self.node.record) {
            warn!(%error, "updates from managers are lost at the next restart");
        }
    }

    /// Takes the node's name and role, and the setting for client certificates, from a new assignment.
    fn handle_assignment(&mut self) {
        let assignment = self.received.assignment.borrow_and_update().clone();
        if let Some(is_required) = assignment.requires_certificate_roles()
            && is_required != self.node.record.requires_certificate_roles
        {
            self.node.record.requires_certificate_roles = is_required;
            self.save_record();
        }
        let own = assignment.all::<Node>().next();
        if let Some(node) = own {
            self.take_name(&node.description.hostname);
            let is_ready = node.status.state == NodeState::Ready;
            let fault = if is_ready { &*node.status.message } else { "" };
            if !fault.is_empty() && fault != self.fault {
                warn!("{fault}");
            }
            fault.clone_into(&mut self.fault);
        }
        let own = own.map(|it| it.role);
        if own.is_some_and(|role| role != self.role()) {
            return self.renewal.start(&self.node);
        }
        // A manager can answer requests as soon as it has the log.
        let is_ready = self.role() == Role::Worker || self.manager.is_open();
        self.is_active |= own.is_some() && is_ready;
    }
}
