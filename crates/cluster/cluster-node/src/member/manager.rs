//! The manager on this node: opened, closed and opened again as the node's role and the disk require.

use std::fmt::Display;
use std::sync::Arc;

use model::spec::Role;
use raft::Manager;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::{MemberTask, RETRY};
use crate::manager_runtime::{ManagerEvent, ManagerRuntime, random_member_id};
use model::chain;

pub(super) struct ManagerSlot {
    runtime: Option<ManagerRuntime>,
    /// The manager as other members of the log reach it, for the session with the leader.
    member: watch::Sender<Option<raft::Member>>,
    /// When to open the runtime next, on managers without one.
    due: Instant,
    /// Reason why the runtime is not open; empty if there is none.
    problem: String,
}

impl ManagerSlot {
    pub(super) fn new(runtime: Option<ManagerRuntime>) -> Self {
        let member = runtime.as_ref().map(|it| it.member().clone());
        Self {
            runtime,
            member: watch::Sender::new(member),
            due: Instant::now(),
            problem: String::new(),
        }
    }

    pub(super) fn member(&self) -> watch::Receiver<Option<raft::Member>> {
        self.member.subscribe()
    }

    pub(super) const fn is_open(&self) -> bool {
        self.runtime.is_some()
    }

    pub(super) const fn due(&self) -> Instant {
        self.due
    }

    pub(super) fn problem(&self) -> &str {
        &self.problem
    }

    pub(super) fn handle(&self) -> Option<Manager> {
        self.runtime.as_ref().map(|it| it.manager().clone())
    }

    pub(super) fn log(&self) -> Option<&raft::Log> {
        self.runtime.as_ref().map(ManagerRuntime::log)
    }

    /// Returns the next event of the runtime; never, while there is none.
    pub(super) async fn event(&mut self) -> ManagerEvent {
        match &mut self.runtime {
            Some(runtime) => runtime.event().await,
            None => std::future::pending().await,
        }
    }

    pub(super) async fn resign(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.resign().await;
        }
    }

    pub(super) async fn close(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.close().await;
        }
    }

    /// Retries later: a full disk may have room again.
    fn retry(&mut self, reason: impl Display) {
        let problem = format!("the manager on this node does not run: {reason}");
        if problem != self.problem {
            error!("{problem}");
        }
        self.problem = problem;
        self.due = Instant::now() + RETRY;
    }
}

impl MemberTask {
    pub(super) async fn handle_manager(&mut self, event: ManagerEvent) {
        match event {
            ManagerEvent::Lock(lock) => {
                if lock.is_some() {
                    // Earlier copies of the disk have the present key.
                    self.node.record.needs_new_key = true;
                    self.save_record();
                    self.renewal.start(&self.node);
                }
                self.node.lock = lock;
                if let Err(error) = self.dir.save_credentials(&self.node) {
                    error!(%error, "this manager is not locked with the cluster's unlock key");
                }
            }
            ManagerEvent::Fault(fault) => {
                self.manager.close().await;
                self.manager.retry(chain(&fault));
            }
        }
    }

    pub(super) async fn open_manager(&mut self) {
        let Some(id) = self.node.record.raft else {
            return self.take_role().await;
        };
        match ManagerRuntime::open(&self.context, &self.dir, &self.node, id).await {
            Ok(runtime) => {
                let member = runtime.member().clone();
                self.manager.member.send_replace(Some(member));
                self.manager.runtime = Some(runtime);
                self.manager.problem.clear();
                self.is_active |= *self.received.assignment.borrow() != Arc::default();
                self.forget_former_keys().await;
            }
            Err(error) => self.manager.retry(format_args!("{error:#}")),
        }
    }

    /// Does what the role in a new certificate requires.
    pub(super) async fn take_role(&mut self) {
        let role = self.role();
        info!(?role, "this node has a new certificate");
        match role {
            Role::Manager => {
                let id = &mut self.node.record.raft;
                *id = id.or_else(|| Some(random_member_id()));
                self.save_record();
                self.manager.due = Instant::now();
            }
            Role::Worker => {
                self.manager.member.send_replace(None);
                self.manager.close().await;
                self.node.record.raft = None;
                self.save_record();
                if let Err(error) = self.dir.remove_log() {
                    warn!(%error, "remove the manager's log");
                }
            }
        }
    }
}
