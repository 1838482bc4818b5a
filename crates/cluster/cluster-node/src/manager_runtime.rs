//! The parts of a manager: its log, the server for other nodes, and the background tasks of a leader.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use control::State;
use control::ca::UnlockKey;
use raft::{Directory, Fault, Log, Manager, Settings, Unavailable};
use rpc::LogTransport;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::info;

use super::blobs::BlobBroker;
use super::dispatcher::Notifier;
use super::services::ManagerServices;
use super::state_dir::{LocalNode, StateDir};
use super::task_logs::LogBroker;
use super::tunnels::TunnelBroker;
use super::{NodeContext, keys, liveness, roles};
use crate::machine::Machine;
use workloads::host::random;

/// Delay before the next attempt to read the committed state.
const RETRY: Duration = Duration::from_secs(1);

/// A running manager.
#[derive(Debug)]
pub(super) struct ManagerRuntime {
    member: raft::Member,
    log: Log,
    manager: Manager,
    /// The cluster's unlock key: the manager needs it after a restart.
    lock: watch::Receiver<Option<UnlockKey>>,
    /// Aborted when this is dropped.
    _tasks: JoinSet<()>,
}

impl ManagerRuntime {
    /// Opens the log and the server. If `id` is a member of the log, it takes part in elections at once.
    pub(super) async fn open(
        context: &Arc<NodeContext>,
        dir: &StateDir,
        node: &LocalNode,
        id: u64,
    ) -> Result<Self> {
        let record = &node.record;
        let listener = crate::ports::listen(record.listen).await;
        let listener = listener.with_context(|| format!("listen at {}", record.listen))?;
        let settings = settings(dir, node, id);
        let transport = LogTransport::new(node.tls.clone());
        let log = Log::open(settings, Arc::new(transport)).await?;
        let manager = Manager::start(log.clone());
        let mut tasks = JoinSet::new();
        let services = ManagerServices {
            log: log.clone(),
            manager: manager.clone(),
            dir: dir.clone(),
            tls: node.tls.clone(),
            notifier: Notifier::default(),
            logs: LogBroker::default(),
            blobs: BlobBroker::default(),
            copies: context.image_copies.clone(),
            tunnels: TunnelBroker::default(),
            others: context.others.clone(),
            switch: tokio::sync::RwLock::default(),
            images: context.images.clone(),
        };
        tasks.spawn(services.notifier.clone().run(manager.clone()));
        tasks.spawn(services.copies.clone().run(manager.clone()));
        tasks.spawn(rpc::serve(listener, node.tls.clone(), Arc::new(services)));
        tasks.spawn(roles::run(log.clone(), manager.clone()));
        tasks.spawn(keys::run(manager.clone(), dir.clone()));
        tasks.spawn(liveness::run(manager.clone(), context.gossip.clone()));
        tasks.spawn(super::tombstones::run(
            manager.clone(),
            context.gossip.clone(),
        ));
        let (lock, locks) = watch::channel(node.lock.clone());
        tasks.spawn(watch_lock(manager.clone(), lock));
        info!(listen = %record.listen, "this node is a manager");
        let address = record.advertise.to_string();
        Ok(Self {
            member: raft::Member { id, address },
            log,
            manager,
            lock: locks,
            _tasks: tasks,
        })
    }

    /// The manager as other members of the log reach it.
    pub(super) const fn member(&self) -> &raft::Member {
        &self.member
    }

    pub(super) const fn manager(&self) -> &Manager {
        &self.manager
    }

    pub(super) const fn log(&self) -> &Log {
        &self.log
    }

    /// Initialises a new log with this manager as its only member.
    pub(super) async fn init(&self) -> Result<(), Unavailable> {
        self.log.init(self.member.clone()).await
    }

    pub(super) async fn event(&mut self) -> ManagerEvent {
        tokio::select! {
            fault = self.log.fault() => ManagerEvent::Fault(fault),
            Ok(()) = self.lock.changed() => ManagerEvent::Lock(self.lock.borrow_and_update().clone()),
        }
    }

    /// Closes the manager before netd stops. A leader waits for its successor.
    pub(super) async fn resign(self) {
        let (log, led) = (self.log.clone(), self.manager.leads());
        // The others begin an election as soon as this manager refuses their connections.
        self.close().await;
        if led {
            log.wait_for_successor().await;
        }
    }

    /// Returns when the files are closed. The other managers elect a new leader if this one led.
    pub(super) async fn close(self) {
        self.log.close().await;
    }
}

/// An event that the node has to handle.
#[derive(Debug)]
pub(super) enum ManagerEvent {
    /// The log has stopped. The other managers continue without this one.
    Fault(Fault),
    /// The cluster has another unlock key, or none.
    Lock(Option<UnlockKey>),
}

/// An identifier in the log that no manager has had.
pub(super) fn random_member_id() -> u64 {
    u64::try_from(random() >> 64).unwrap_or_default() | 1
}

/// Settings of the manager's log.
pub(super) fn settings(dir: &StateDir, node: &LocalNode, id: u64) -> Settings {
    Settings {
        disk: Arc::new(Directory::new(dir.log())),
        key: node.credentials.log_key(),
        id,
        host: Arc::new(Machine),
    }
}

/// Watches the cluster's unlock key. A log that is replayed after a restart goes through old states: only a state that
/// a quorum confirms counts.
async fn watch_lock(manager: Manager, lock: watch::Sender<Option<UnlockKey>>) {
    let wanted = |state: &State| state.cluster().map(|it| it.trust.unlock.clone());
    let mut index = 0;
    loop {
        index = manager.changed(index).await;
        let known = lock.borrow().clone();
        while wanted(&manager.state()).is_some_and(|it| it != known) {
            let Ok(state) = manager.latest().await else {
                // Without a quorum, or with a closed log, the key stays as it is.
                sleep(RETRY).await;
                continue;
            };
            if let Some(wanted) = wanted(&state) {
                lock.send_if_modified(|it| std::mem::replace(it, wanted.clone()) != wanted);
            }
            break;
        }
    }
}
