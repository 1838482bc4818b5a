//! Starts a member: sockets, memberlist, the engine, and the tasks around them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use gossip::detector::Detector;
use gossip::{Gossip, Mark, Rng};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::cluster::Handle;
use crate::discovery::{Registration, Seeds, SeedsError};
use crate::driver::{Driver, End, Inputs};
use crate::joiner::Joiner;
use crate::key_manager::{KeyManager, KeyRequest};
use crate::keys::random;
use crate::member_table::{MemberTable, Roster};
use crate::membership::{Identity, JoinError, MemberEvent, Membership, Reports};
use crate::message_queue::MessageQueue;
use crate::metadata::{self, Metadata};
use crate::network_faults::NetworkFaults;
use crate::probes::Signal;
use crate::seal::Seals;
use crate::settings::Settings;
use crate::snapshot::Snapshot;
use crate::transport;
use crate::wire::Wire;

/// Capacity of the queues of events and of signals. Further messages are dropped, and memberlist's events block it.
const EVENTS: usize = 8192;
/// Capacity of the queues of requests to the driver and to the manager of keys.
const REQUESTS: usize = 1024;

/// A node could not become a member.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is out of range.
    #[error("{what} has {length} bytes, at most {most} are possible")]
    TooLong {
        what: &'static str,
        length: usize,
        /// Allowed range.
        most: usize,
    },
    /// The node cannot listen at the address.
    #[error("listen for gossip on {address}")]
    Bind {
        address: SocketAddr,
        source: io::Error,
    },
    /// The list of seeds is unusable.
    #[error(transparent)]
    Seeds(#[from] SeedsError),
    /// A seed cannot be in one cluster with this node.
    #[error("join the cluster")]
    Join(#[from] JoinError),
}

/// Result of the first attempt to join.
type Joined = oneshot::Receiver<Result<(), JoinError>>;

pub(crate) async fn start(
    settings: Settings,
    faults: Option<Arc<NetworkFaults>>,
) -> Result<Handle, StartError> {
    let (driver, handle, joined) = prepare(settings, faults).await?;
    tokio::spawn(driver.run());
    if let Ok(Err(refused)) = joined.await {
        handle.end(End::Stop).await;
        return Err(refused.into());
    }
    Ok(handle)
}

/// Opens the sockets, and starts all tasks but the driver.
pub(crate) async fn prepare(
    settings: Settings,
    faults: Option<Arc<NetworkFaults>>,
) -> Result<(Driver, Handle, Joined), StartError> {
    check(&settings)?;
    let address = settings.bind;
    let bind = |source| StartError::Bind { address, source };
    let sockets = transport::bind(address).map_err(bind)?;
    let mut seeds = Seeds::new(settings.seeds.clone(), settings.advertise)?;
    seeds.remember(settings.former_members.clone());
    let (roster, _) = watch::channel(Arc::default());
    let seals = Seals::new(&settings.keys);
    let wire = Arc::new(Wire::new(seals, faults));
    let process = u64::from_be_bytes(random());

    let (events, received) = mpsc::channel(EVENTS);
    let (signals, signalled) = mpsc::channel(EVENTS);
    let digest = Arc::new(AtomicU64::new(0));
    let reports = Reports {
        events,
        signals,
        digest: digest.clone(),
    };
    let identity = identity(&settings, process);
    let membership = Membership::start(identity, &settings.tuning, wire.clone(), sockets, reports);
    let membership = membership.await.map_err(io::Error::other).map_err(bind)?;
    let outside = Outside {
        received,
        signalled,
        digest,
        registration: seeds.register(settings.advertise),
        seeds,
        roster,
    };
    Ok(assemble(settings, process, membership, wire, outside))
}

/// Parts that the tasks need.
struct Outside {
    received: mpsc::Receiver<MemberEvent>,
    signalled: mpsc::Receiver<Signal>,
    digest: Arc<AtomicU64>,
    seeds: Seeds,
    registration: Option<Registration>,
    roster: watch::Sender<Arc<Roster>>,
}

fn assemble(
    settings: Settings,
    process: u64,
    membership: Membership,
    wire: Arc<Wire>,
    outside: Outside,
) -> (Driver, Handle, Joined) {
    let (queue, carry) = MessageQueue::new(membership.clone(), wire.clone());
    let (key_requests, to_do) = mpsc::channel(REQUESTS);
    let (told, joined) = oneshot::channel();
    let node = Node {
        settings,
        process,
        started: Instant::now(),
        membership,
        wire,
        queue: Arc::new(queue),
        key_requests,
        roster: outside.roster.subscribe(),
        registration: outside.registration,
    };
    let mut rng = Rng::new(process);
    let gossip = node.engine(rng.number());

    let mut helpers = JoinSet::new();
    helpers.spawn(carry);
    helpers.spawn(node.keeper(to_do).run());
    helpers.spawn(node.joiner(outside.seeds, rng).run(told));

    let own = (node.settings.node.clone(), process);
    let register = MemberTable::new(
        own,
        node.started,
        outside.roster,
        outside.digest,
        node.wire.broadcasts.clone(),
    );
    let inputs = (outside.received, outside.signalled);
    let (driver, handle) = node.connect(gossip, register, inputs, helpers);
    (driver, handle, joined)
}

/// Parts that the tasks share.
struct Node {
    settings: Settings,
    process: u64,
    started: Instant,
    membership: Membership,
    wire: Arc<Wire>,
    queue: Arc<MessageQueue>,
    key_requests: mpsc::Sender<KeyRequest>,
    roster: watch::Receiver<Arc<Roster>>,
    registration: Option<Registration>,
}

impl Node {
    fn engine(&self, seed: u64) -> Gossip {
        let settings = gossip::Settings::new(self.settings.node.clone(), seed);
        let mut gossip = Gossip::new(settings, self.started);
        // Write the records first, so that no member sees an empty table.
        let records = self.settings.records.clone();
        if let Err(error) = gossip.write(records, self.started) {
            tracing::warn!(%error, "cannot announce this node's former records");
        }
        gossip
    }

    fn keeper(&self, key_requests: mpsc::Receiver<KeyRequest>) -> KeyManager {
        KeyManager {
            node: self.settings.node.clone(),
            ring: self.settings.keys.clone(),
            wire: self.wire.clone(),
            queue: self.queue.clone(),
            roster: self.roster.clone(),
            key_requests,
            following: None,
        }
    }

    fn joiner(&self, seeds: Seeds, rng: Rng) -> Joiner {
        Joiner {
            membership: self.membership.clone(),
            seeds,
            roster: self.roster.clone(),
            rng,
            complaint: String::new(),
        }
    }

    /// The driver, and the handle for it.
    fn connect(
        self,
        gossip: Gossip,
        register: MemberTable,
        (events, signals): (mpsc::Receiver<MemberEvent>, mpsc::Receiver<Signal>),
        helpers: JoinSet<()>,
    ) -> (Driver, Handle) {
        let (requests, asked) = mpsc::channel(REQUESTS);
        let (applied, marks) = watch::channel(Mark::default());
        let (snapshots, seen) = watch::channel(Arc::new(Snapshot::of(&gossip)));
        let rng = Rng::new(u64::from_be_bytes(random()));
        let driver = Driver {
            detector: Detector::new(&self.settings.node, rng, gossip.next_comparison()),
            node: self.settings.node.clone(),
            process: self.process,
            gossip,
            tickets: Default::default(),
            membership: self.membership.clone(),
            queue: self.queue,
            wire: self.wire.clone(),
            inputs: Inputs {
                events,
                signals,
                requests: asked,
                applied: marks,
            },
            key_requests: self.key_requests.clone(),
            register,
            snapshots,
            helpers,
        };
        let handle = Handle {
            node: self.settings.node,
            address: self.settings.advertise,
            started: self.started,
            membership: self.membership,
            wire: self.wire,
            roster: self.roster,
            snapshots: seen,
            requests,
            key_requests: self.key_requests,
            applied,
            survey: Default::default(),
            registration: self.registration,
        };
        (driver, handle)
    }
}

fn check(settings: &Settings) -> Result<(), StartError> {
    let lengths = [
        (
            "the cluster's name",
            settings.cluster.len(),
            metadata::MAX_CLUSTER,
        ),
        (
            "the node's metadata",
            settings.note.len(),
            metadata::MAX_NOTE,
        ),
    ];
    for (what, length, most) in lengths {
        if length > most {
            return Err(StartError::TooLong { what, length, most });
        }
    }
    Ok(())
}

fn identity(settings: &Settings, process: u64) -> Identity {
    Identity {
        node: settings.node.clone(),
        metadata: Metadata {
            version: settings.payload_version,
            process,
            data_path_port: settings.data_path_port,
            cluster: settings.cluster.clone(),
            note: settings.note.clone(),
        },
        bind: settings.bind,
        advertise: settings.advertise,
    }
}
