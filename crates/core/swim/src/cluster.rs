//! Handle of a node's membership in gossip.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::{Confirmers, Mark, OwnerState};
use model::NodeName;
use tokio::sync::{Mutex, mpsc, oneshot, watch};

use crate::discovery::Registration;
use crate::driver::{End, Request};
use crate::key_manager::{KeyRequest, RotateError, Rotation};
use crate::member_table::{Presence, Roster};
use crate::membership::Membership;
use crate::network_faults::NetworkFaults;
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::snapshot::{Acknowledgement, Change, Member, Snapshot, State, Traffic};
use crate::start::{self, StartError};
use crate::wire::Wire;

/// Timeout of a survey.
const SURVEY: Duration = Duration::from_millis(300);

/// The node has left gossip, or was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("gossip has stopped on this node")]
pub struct Ended;

/// A write was refused and has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// A limit is exceeded.
    #[error(transparent)]
    Refused(#[from] gossip::WriteError),
    /// The node has left gossip, or was stopped.
    #[error(transparent)]
    Ended(#[from] Ended),
}

/// Handle of a node's membership in gossip. Clones share it. When the last one is dropped, the other members consider
/// the node dead.
#[derive(Clone, Debug)]
pub struct Cluster(Arc<Handle>);

#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) node: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) started: Instant,
    pub(crate) membership: Membership,
    pub(crate) wire: Arc<Wire>,
    pub(crate) roster: watch::Receiver<Arc<Roster>>,
    pub(crate) snapshots: watch::Receiver<Arc<Snapshot>>,
    pub(crate) requests: mpsc::Sender<Request>,
    pub(crate) key_requests: mpsc::Sender<KeyRequest>,
    pub(crate) applied: watch::Sender<Mark>,
    /// Locked during a survey: the engine stores the answers to one only.
    pub(crate) survey: Mutex<()>,
    /// This node's entry in the store of seeds.
    pub(crate) registration: Option<Registration>,
}

impl Cluster {
    /// Joins gossip. A node whose seeds do not answer is alone until they do.
    ///
    /// # Errors
    ///
    /// When the node cannot listen, or a seed cannot be in one cluster with it.
    pub async fn start(settings: Settings) -> Result<Self, StartError> {
        let handle = start::start(settings, None).await?;
        Ok(Self(Arc::new(handle)))
    }

    /// [`start`](Self::start) with simulated network faults, for tests and benchmarks.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_with_faults(
        settings: Settings,
        faults: Arc<NetworkFaults>,
    ) -> Result<Self, StartError> {
        let handle = start::start(settings, Some(faults)).await?;
        Ok(Self(Arc::new(handle)))
    }

    /// This node's name.
    #[must_use]
    pub fn node(&self) -> &NodeName {
        &self.0.node
    }

    /// The present snapshot and its changes. The channel closes with the membership.
    #[must_use]
    pub fn snapshots(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.0.snapshots.clone()
    }

    /// Changes this node's records.
    ///
    /// # Errors
    ///
    /// When a limit is exceeded, or the node has left gossip.
    pub async fn write(&self, changes: Vec<Change>) -> Result<(), WriteError> {
        let (written, answer) = oneshot::channel();
        let request = Request::Write { changes, written };
        self.0.requests.send(request).await.map_err(|_| Ended)?;
        Ok(answer.await.map_err(|_| Ended)??)
    }

    /// Changes this node's records, and waits until the confirmers have applied them, or the engine's limit is over.
    ///
    /// # Errors
    ///
    /// As for [`write`](Self::write).
    pub async fn write_and_wait(
        &self,
        changes: Vec<Change>,
        confirmers: Confirmers,
    ) -> Result<Acknowledgement, WriteError> {
        let (written, answer) = oneshot::channel();
        let request = Request::WriteAndWait {
            changes,
            confirmers,
            written,
        };
        self.0.requests.send(request).await.map_err(|_| Ended)?;
        Ok(answer.await.map_err(|_| Ended)??)
    }

    /// Reports that a snapshot is applied on this node. Never blocks.
    pub fn applied(&self, mark: Mark) {
        self.0.applied.send_if_modified(|applied| {
            let later = mark > *applied;
            *applied = mark.max(*applied);
            later
        });
    }

    /// Underlay addresses of the other members that are alive.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let roster = self.0.roster.borrow();
        let alive = roster.values().filter(|it| it.presence == Presence::Alive);
        alive.map(|it| it.address.ip()).collect()
    }

    /// Whether one of the members that count as alive answers now, or there is none. A node that is cut off finds them
    /// dead one after the other.
    pub async fn is_heard(&self) -> bool {
        const WITNESSES: usize = 8;
        let (roster, mut pings) = (self.0.roster.borrow().clone(), tokio::task::JoinSet::new());
        for (name, peer) in roster
            .iter()
            .filter(|(_, it)| it.presence == Presence::Alive)
            .take(WITNESSES)
        {
            let (membership, name, address) =
                (self.0.membership.clone(), name.to_string(), peer.address);
            pings.spawn(async move { membership.answers(&name, address).await });
        }
        let mut is_heard = pings.is_empty();
        while !is_heard && let Some(answer) = pings.join_next().await {
            is_heard = answer.unwrap_or(false);
        }
        pings.detach_all();
        is_heard
    }

    /// All members, this node included, also those who have died or left within the last day.
    pub async fn members(&self) -> Vec<Member> {
        let details: BTreeMap<_, _> = self.0.membership.details().await.into_iter().collect();
        let incarnation = |name: &NodeName| {
            let detail = details.get(name.as_str());
            detail.map_or(0, |detail| detail.incarnation)
        };
        let (answer, answered) = oneshot::channel();
        let _ = self.0.requests.send(Request::Suspects(answer)).await;
        let suspects = answered.await.unwrap_or_default();
        let refusals = self.refusals();
        let roster = self.0.roster.borrow().clone();
        let others = roster.iter().map(|(name, peer)| {
            let suspect = suspects.contains(name)
                || details
                    .get(name.as_str())
                    .is_some_and(|detail| detail.suspect);
            let from = |refusal: &&Refusal| refusal.from == Some(peer.address.ip());
            Member {
                name: name.clone(),
                address: peer.address,
                state: match peer.presence {
                    Presence::Alive if suspect => State::Suspect,
                    Presence::Alive => State::Alive,
                    Presence::Dead => State::Dead,
                    Presence::Left => State::Left,
                },
                since: peer.since,
                incarnation: incarnation(name),
                round_trip: self.0.wire.round_trips.of(peer.address),
                refusals: refusals
                    .iter()
                    .filter(from)
                    .map(|refusal| refusal.count)
                    .sum(),
                note: peer.note.clone(),
            }
        });
        let own = Member {
            name: self.0.node.clone(),
            address: self.0.address,
            state: State::Alive,
            since: self.0.started,
            incarnation: incarnation(&self.0.node),
            round_trip: None,
            refusals: 0,
            note: self.0.membership.note(),
        };
        let mut members: Vec<Member> = others.chain([own]).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        members
    }

    /// The version that each member has of each owner's records. This asks all members, and takes a moment.
    pub async fn convergence(&self) -> Vec<OwnerState> {
        let _alone = self.0.survey.lock().await;
        let (answer, answered) = oneshot::channel();
        if self.0.requests.send(Request::Survey).await.is_err() {
            return Vec::new();
        }
        tokio::time::sleep(SURVEY).await;
        let _ = self.0.requests.send(Request::Convergence(answer)).await;
        answered.await.unwrap_or_default()
    }

    /// Replaces the gossip key of the whole cluster. Any two live members can decrypt each other's messages at every
    /// moment.
    ///
    /// # Errors
    ///
    /// When a live member does not accept the new key; the old one stays in use then.
    pub async fn rotate_key(&self) -> Result<Rotation, RotateError> {
        let (answer, answered) = oneshot::channel();
        let key_request = KeyRequest::Rotate(answer);
        let sent = self.0.key_requests.send(key_request).await;
        sent.map_err(|_| RotateError::Ended)?;
        answered.await.map_err(|_| RotateError::Ended)?
    }

    /// Reads the key file again.
    pub fn reload_keys(&self) {
        // A node that has left reads the file when it joins again.
        let _ = self.0.key_requests.try_send(KeyRequest::Reload);
    }

    /// Refused messages since the start, by reason and source.
    #[must_use]
    pub fn refusals(&self) -> Vec<Refusal> {
        self.0.wire.refusals.list()
    }

    /// Traffic of the sockets since the start.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.0.wire.traffic.total()
    }

    /// The error of the store of seeds, while it fails.
    #[must_use]
    pub fn store_problem(&self) -> Option<String> {
        self.0.registration.as_ref()?.problem()
    }

    /// Leaves gossip: the other members remove the node's records.
    pub async fn leave(&self) {
        self.0.end(End::Leave).await;
        if let Some(registration) = &self.0.registration {
            registration.withdraw().await;
        }
    }

    /// Stops gossip: the other members consider the node dead, and keep its records until it returns.
    pub async fn stop(&self) {
        self.0.end(End::Stop).await;
        if let Some(registration) = &self.0.registration {
            registration.stop();
        }
    }
}

impl Handle {
    pub(crate) async fn end(&self, how: fn(oneshot::Sender<()>) -> End) {
        let (ended, end) = oneshot::channel();
        let request = Request::End(how(ended));
        if self.requests.send(request).await.is_ok() {
            let _ = end.await;
        }
    }
}
