//! Membership of this node in a cluster with managers: how it joins, what it runs there, and how it leaves.
//!
//! ```text
//! API ─► Membership ─► Member ─┬─► LeaderSession ◄── session ──► dispatcher, on the leader
//!                              ├─► worker ─► DesiredState ─► agent
//!                              └─► ManagerRuntime, on managers: log, services for other nodes, roles
//! ```
//!
//! Managers run tasks as workers do, by a session with the leader, which may be on the same node. The states of a
//! membership are in `docs/internals/control-plane.md`.
#![forbid(unsafe_code)]

mod address;
mod blobs;
mod description;
mod disk;
mod dispatcher;
mod encryption;
mod error;
mod events;
mod image_copies;
mod init;
mod issuing;
mod join;
mod keys;
mod leader_search;
mod leader_session;
mod leaving;
mod liveness;
mod machine;
mod manager_runtime;
mod member;
mod membership_state;
mod other_nodes;
mod ports;
mod registration;
mod roles;
mod services;
mod settings;
mod standalone;
mod state_dir;
mod task_logs;
mod tombstones;
mod tunnels;
mod volume_names;
mod volumes;

pub use address::{RequestedAddresses, parse_address};
pub use control::GenericResources;
pub use encryption::TunnelStatus;
pub use encryption::test_tunnel_ports;
pub use error::MembershipError;
pub use init::{InitRequest, RestoreRequest, external_signer, signer};
pub use join::{JoinRequest, Joined, ManagerSource};
pub use machine::Machine;
pub use other_nodes::{NodeClient, OtherNodes};
pub use settings::{Config, Managed};

use std::sync::Arc;

use control::ca::UnlockKey;
use model::Id;
use model::spec::Role;
use raft::Manager;
use rpc::{Denied, LogEvent, LogQuery, MessageReceiver, Tls};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use agent::{DesiredState, Live, State};
use description::Observed;
use encryption::{Tunnel, TunnelKey};
use member::Ending;
use membership_state::MembershipState;
use state_dir::StateDir;
use workloads::containers::Containers;
use workloads::images::Images;

/// Handle of this node's membership. Clones share it.
#[derive(Clone, Debug)]
pub struct Membership {
    requests: mpsc::Sender<MembershipRequest>,
    status: watch::Receiver<Option<MembershipStatus>>,
    failure: watch::Receiver<Option<String>>,
    tls: watch::Receiver<Option<Tls>>,
    rotation: Arc<KeyRotation>,
    tunnel: watch::Receiver<TunnelStatus>,
    registration: watch::Receiver<Option<swim::Registration>>,
    observed: watch::Receiver<Option<Observed>>,
    settings: Arc<Managed>,
    image_copies: image_copies::Coordinator,
}

/// Rotation of the gossip key by managers.
#[derive(Debug, Default)]
struct KeyRotation {
    /// Requests a new key from the leader.
    request: Notify,
    /// The key in use, as the leader has sent it.
    key: watch::Sender<String>,
}

/// Membership as this node knows it without a request to a manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipStatus {
    pub node: Id,
    pub cluster: Id,
    /// Role in the node's certificate.
    pub role: Role,
    /// Addresses of managers: `host:port`.
    pub managers: Vec<String>,
    /// Whether the node has received an assignment since netd started.
    pub is_active: bool,
    /// Whether the manager waits for its unlock key.
    pub is_locked: bool,
    /// Whether managers have removed the node.
    pub is_removed: bool,
    /// Reason why the node cannot work; empty if it can.
    pub problem: String,
    /// End of the validity of its certificate; `None` while its files cannot be used.
    pub certificate_expiry: Option<control::Time>,
    /// Whether a client certificate without a role has no rights, as managers have said last.
    pub requires_certificate_roles: bool,
}

/// Handles that [`start`] returns.
#[derive(Debug)]
pub struct Handles {
    pub membership: Membership,
    /// Desired state of the agent.
    pub desired_state: watch::Receiver<DesiredState>,
    /// The manager on this node, while there is one.
    pub manager: watch::Receiver<Option<Manager>>,
}

/// Configuration and channels that the parts of a membership share.
#[derive(Debug)]
struct NodeContext {
    config: Config,
    managed: Managed,
    images: Images,
    image_copies: image_copies::Coordinator,
    others: OtherNodes,
    containers: Containers,
    /// Drains endpoints.
    live: Live,
    /// Gossip, while it runs.
    gossip: watch::Receiver<Option<swim::Cluster>>,
    desired_state: watch::Sender<DesiredState>,
    manager: watch::Sender<Option<Manager>>,
    status: watch::Sender<Option<MembershipStatus>>,
    /// The reason of [`MembershipState::Failed`], in which there may be no status.
    failure: watch::Sender<Option<String>>,
    /// Credentials of outgoing connections.
    tls: watch::Sender<Option<Tls>>,
    rotation: Arc<KeyRotation>,
    /// This node's key of the encrypted underlay.
    tunnel_key: TunnelKey,
    /// The nodes of the encrypted underlay; `None` while no network is encrypted.
    tunnel: watch::Sender<Option<Tunnel>>,
    tunnel_status: watch::Sender<TunnelStatus>,
    /// The entry of this node's manager in the cluster's store.
    registration: watch::Sender<Option<swim::Registration>>,
    /// `None` before the first observation of the host.
    observed: watch::Sender<Option<Observed>>,
    agent: watch::Receiver<Arc<State>>,
    /// Whether netd has started with a membership on disk.
    is_resumed: bool,
}

type Answer<T = Id> = oneshot::Sender<Result<T, MembershipError>>;

#[derive(Debug)]
enum MembershipRequest {
    Init(Box<InitRequest>, Answer),
    Restore(Box<RestoreRequest>, Answer),
    Join(JoinRequest, Answer<Joined>),
    /// `true` forces a manager to leave.
    Leave(bool, Answer),
    AwaitProbe(Answer<bool>),
    CheckLeave(oneshot::Sender<Option<MembershipError>>),
    Unlock(UnlockKey, Answer),
    Close(oneshot::Sender<()>),
}

/// Whether a state directory has a membership.
#[must_use]
pub fn is_member(state_dir: &std::path::Path) -> bool {
    StateDir::of(state_dir).load_record().is_ok()
}

/// Resumes the membership on disk, if there is one, and accepts requests.
pub fn start(
    (config, managed): (Config, Managed),
    (images, containers): (Images, Containers),
    others: OtherNodes,
    (live, gossip): (Live, watch::Receiver<Option<swim::Cluster>>),
    agent: watch::Receiver<Arc<State>>,
) -> Handles {
    let (requests, received) = mpsc::channel(1);
    let tunnel_key = TunnelKey::open(&config.state_dir);
    let context = Arc::new(NodeContext {
        is_resumed: is_member(&config.state_dir),
        config,
        managed,
        images,
        image_copies: image_copies::Coordinator::default(),
        others,
        containers,
        live,
        gossip,
        desired_state: watch::Sender::default(),
        manager: watch::Sender::default(),
        status: watch::Sender::default(),
        failure: watch::Sender::default(),
        tls: watch::Sender::default(),
        rotation: Arc::default(),
        tunnel_key,
        tunnel: watch::Sender::default(),
        tunnel_status: watch::Sender::default(),
        registration: watch::Sender::default(),
        observed: watch::Sender::default(),
        agent: agent.clone(),
    });
    events::follow(
        context.manager.subscribe(),
        agent.clone(),
        context.containers.events(),
    );
    tokio::spawn(description::observe(context.clone(), agent));
    tokio::spawn(encryption::keep(context.clone()));
    tokio::spawn(registration::keep(context.clone()));
    let handles = Handles {
        membership: Membership {
            requests,
            status: context.status.subscribe(),
            failure: context.failure.subscribe(),
            tls: context.tls.subscribe(),
            rotation: context.rotation.clone(),
            tunnel: context.tunnel_status.subscribe(),
            registration: context.registration.subscribe(),
            observed: context.observed.subscribe(),
            settings: Arc::new(context.managed.clone()),
            image_copies: context.image_copies.clone(),
        },
        desired_state: context.desired_state.subscribe(),
        manager: context.manager.subscribe(),
    };
    tokio::spawn(run(context, received));
    handles
}

impl Membership {
    /// This node's own settings.
    pub fn settings(&self) -> &Managed {
        &self.settings
    }

    /// On the leader, the images of services and saved releases that no registry is known to have.
    ///
    /// # Errors
    /// A node that is up, and has not reported its images to this leader.
    pub fn images_without_registry(
        &self,
        state: &control::State,
    ) -> Result<Vec<rpc::ImageCopy>, Id> {
        self.image_copies.without_registry(state)
    }

    /// The fullest disk of the state directory, as this node reports it to managers.
    pub fn disk(&self) -> Option<control::Disk> {
        self.observed.borrow().as_ref()?.disk.clone()
    }

    /// Status of the encrypted underlay.
    pub fn tunnel(&self) -> TunnelStatus {
        self.tunnel.borrow().clone()
    }

    /// The error of the store in which this manager registers, while it fails.
    pub fn store_problem(&self) -> Option<String> {
        self.registration.borrow().as_ref()?.problem()
    }

    /// The present status; `None` outside a cluster.
    pub fn status(&self) -> Option<MembershipStatus> {
        self.status.borrow().clone()
    }

    /// The error if the membership on disk cannot be used.
    pub fn failure(&self) -> Option<MembershipError> {
        self.failure.borrow().clone().map(MembershipError::Failed)
    }

    /// What keeps this node from its work in the cluster, with the remedy.
    pub fn problem(&self) -> Option<String> {
        let failure = self.failure().map(|it| it.to_string());
        failure.or_else(|| {
            self.status()
                .map(|it| it.problem)
                .filter(|it| !it.is_empty())
        })
    }

    /// Creates a cluster with this node as its manager; returns the node's identifier.
    ///
    /// # Errors
    /// When the node is in a cluster, or the cluster cannot be created. Nothing has changed then.
    pub async fn init(&self, init: InitRequest) -> Result<Id, MembershipError> {
        self.request(|answer| MembershipRequest::Init(Box::new(init), answer))
            .await
    }

    /// Creates a cluster from a backup, with this node as its manager; returns the node's identifier.
    ///
    /// # Errors
    /// As for [`Self::init`].
    pub async fn restore(&self, restore: RestoreRequest) -> Result<Id, MembershipError> {
        self.request(|answer| MembershipRequest::Restore(Box::new(restore), answer))
            .await
    }

    /// Unlocks the manager on this node; returns the node's identifier.
    ///
    /// # Errors
    /// When it is not locked, or locked with another key.
    pub async fn unlock(&self, key: UnlockKey) -> Result<Id, MembershipError> {
        self.request(|answer| MembershipRequest::Unlock(key, answer))
            .await
    }

    /// Joins a cluster; returns once the node has its first assignment.
    ///
    /// # Errors
    /// When the node is in a cluster, or is refused: nothing has changed then. [`MembershipError::Pending`] when there is
    /// no assignment within 20 s: the node continues to join.
    pub async fn join(&self, join: JoinRequest) -> Result<Joined, MembershipError> {
        let request = |answer| MembershipRequest::Join(join, answer);
        let joined = self.request(request).await?;
        let mut status = self.status.clone();
        let is_done = |now: &Option<MembershipStatus>| now.as_ref().is_none_or(|it| it.is_active);
        let active = status.wait_for(is_done);
        match tokio::time::timeout(join::TIMEOUT, active).await {
            Ok(_) => Ok(joined),
            Err(_) => Err(MembershipError::Pending),
        }
    }

    /// Ends this node's tasks and its membership; returns the identifier that it had.
    ///
    /// # Errors
    /// When the node is in no cluster, or is a manager and `forced` is not set.
    pub async fn leave(&self, forced: bool) -> Result<Id, MembershipError> {
        self.request(|answer| MembershipRequest::Leave(forced, answer))
            .await
    }

    /// Changes nothing.
    ///
    /// # Errors
    /// When a member cannot leave without force.
    pub async fn check_leave(&self) -> Result<(), MembershipError> {
        let (answer, answered) = oneshot::channel();
        let _ = self
            .requests
            .send(MembershipRequest::CheckLeave(answer))
            .await;
        let refusal = answered.await.map_err(|_| MembershipError::Ending)?;
        refusal.map_or(Ok(()), Err)
    }

    /// Closes the session and the manager before netd ends. Tasks continue to run.
    pub async fn close(&self) {
        let (closing, closed) = oneshot::channel();
        // Without a receiver the membership is closed already.
        let _ = self.requests.send(MembershipRequest::Close(closing)).await;
        let _ = closed.await;
    }

    /// Opens the port of the tunnel for a moment; returns whether a manager's probe has arrived there.
    ///
    /// # Errors
    /// When this node cannot encrypt, or the port is in use.
    pub async fn await_tunnel_probe(&self) -> Result<bool, MembershipError> {
        self.request(MembershipRequest::AwaitProbe).await
    }

    /// Has the leader rotate the gossip key; returns when this node uses the new one.
    ///
    /// # Errors
    /// When that takes more than 20 s.
    pub async fn rotate_keys(&self) -> Result<(), MembershipError> {
        let mut key = self.rotation.key.subscribe();
        let before = key.borrow_and_update().clone();
        self.rotation.request.notify_one();
        let rotated = key.wait_for(|now| *now != before);
        match tokio::time::timeout(join::TIMEOUT, rotated).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(MembershipError::Ending),
            Err(_) => Err(MembershipError::Pending),
        }
    }

    /// Queries logs of tasks from the leader.
    ///
    /// # Errors
    /// When the leader is unreachable.
    pub async fn query_logs(
        &self,
        manager: &Manager,
        query: LogQuery,
    ) -> Result<MessageReceiver<LogEvent>, rpc::Error> {
        let tls = self.tls.borrow().clone();
        let leader = manager.leader_address().zip(tls);
        let (leader, tls) = leader.ok_or(Denied::Unavailable)?;
        rpc::query_logs(&leader, &tls, query).await
    }

    async fn request<T>(
        &self,
        request: impl FnOnce(Answer<T>) -> MembershipRequest,
    ) -> Result<T, MembershipError> {
        let (answer, answered) = oneshot::channel();
        let sent = self.requests.send(request(answer)).await;
        sent.map_err(|_| MembershipError::Ending)?;
        answered.await.map_err(|_| MembershipError::Ending)?
    }
}

/// Executes one request after the other.
async fn run(context: Arc<NodeContext>, mut requests: mpsc::Receiver<MembershipRequest>) {
    let dir = StateDir::of(&context.config.state_dir);
    let mut state = MembershipState::resume(&context, &dir);
    while let Some(request) = requests.recv().await {
        match request {
            MembershipRequest::Init(init, answer) => {
                let _ = answer.send(state.init(&context, &dir, *init).await);
            }
            MembershipRequest::Restore(restore, answer) => {
                let restored = match state.check_no_cluster() {
                    Ok(()) => init::restore(&context, &dir, *restore).await,
                    Err(refusal) => Err(refusal),
                };
                let _ = answer.send(state.enter(&context, restored));
            }
            MembershipRequest::Join(join, answer) => {
                let joined = match state.check_no_cluster() {
                    Ok(()) => join::join(&context, &dir, &join).await,
                    Err(refusal) => Err(refusal),
                };
                let _ = answer.send(joined.and_then(|(member, joined)| {
                    state.enter(&context, Ok(member)).map(|_| joined)
                }));
            }
            MembershipRequest::Leave(forced, answer) => {
                let _ = answer.send(state.leave(&context, &dir, forced).await);
            }
            MembershipRequest::CheckLeave(answer) => {
                let is_member = matches!(state, MembershipState::Member(_));
                let _ = answer.send(leaving::refusal(&context).filter(|_| is_member));
            }
            MembershipRequest::AwaitProbe(answer) => {
                let probed = match encryption::TunnelPort::open(&context).await {
                    Ok(port) => Ok(port.is_probed().await),
                    Err(error) => Err(error),
                };
                let _ = answer.send(probed);
            }
            MembershipRequest::Unlock(key, answer) => {
                let _ = answer.send(state.unlock(&context, &dir, key));
            }
            MembershipRequest::Close(closing) => {
                if let MembershipState::Member(member) = state {
                    member.end(Ending::Close).await;
                }
                let _ = closing.send(());
                return;
            }
        }
    }
}
