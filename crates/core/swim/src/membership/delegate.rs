//! Callbacks of memberlist.

use std::borrow::Cow;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use memberlist::bytes::Bytes;
use memberlist::delegate::{
    AliveDelegate, ConflictDelegate, EventDelegate, MergeDelegate, NodeDelegate, PingDelegate,
};
use memberlist::proto::{Meta, NodeState, State};
use model::NodeName;

use super::{Identity, Reports};
use crate::member_table::Peer;
use crate::metadata::{self, Difference};
use crate::probes::{self, Signal};
use crate::refusal::Reason;
use crate::wire::Wire;

type Node = NodeState<Arc<str>, SocketAddr>;

/// An event of a member.
#[derive(Debug)]
pub(crate) enum MemberEvent {
    /// A member has joined, returned or restarted.
    Up { name: NodeName, peer: Peer },
    /// memberlist considers a member dead, or it has left.
    Down(NodeName),
    /// A member has sent a message.
    Message(Vec<u8>),
}

/// The reason to refuse a node, or its whole list of members.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Mismatch {
    #[error(transparent)]
    Different(Difference),
    #[error("the name `{name}` belongs to the member at {first}")]
    NameTaken { name: String, first: SocketAddr },
}

pub(super) struct Delegate {
    own: Arc<str>,
    identity: Identity,
    meta: Meta,
    wire: Arc<Wire>,
    pub(super) reports: Reports,
}

impl Delegate {
    pub(super) fn new(
        own: Arc<str>,
        identity: Identity,
        wire: Arc<Wire>,
        reports: Reports,
    ) -> Self {
        let meta =
            Meta::try_from(identity.metadata.encode()).expect("metadata has at most 512 bytes");
        Self {
            own,
            identity,
            meta,
            wire,
            reports,
        }
    }

    pub(super) fn note(&self) -> Vec<u8> {
        self.identity.metadata.note.clone()
    }

    fn check(&self, node: &Node) -> Result<(), Mismatch> {
        let fits = self.identity.metadata.fits(node.meta());
        fits.map_err(Mismatch::Different)
    }

    fn count(&self, mismatch: &Mismatch, node: &Node) {
        let reason = match mismatch {
            Mismatch::Different(difference) => difference.reason(),
            Mismatch::NameTaken { .. } => Reason::NameTaken,
        };
        let detail = format!("node `{}`: {mismatch}", node.id());
        self.wire
            .refusals
            .count(reason, node.address().ip(), &detail);
    }

    async fn up(&self, node: &Node) {
        if *node.id() == self.own {
            return;
        }
        let name = node.id().parse().ok();
        let (Some(name), Some((process, note))) = (name, metadata::process_and_note(node.meta()))
        else {
            // The metadata is compatible, so the difference is in the list.
            self.count(&Mismatch::Different(Difference::Unreadable), node);
            return;
        };
        let peer = Peer::new(*node.address(), process, note);
        let up = MemberEvent::Up { name, peer };
        let _ = self.reports.events.send(up).await;
    }
}

impl AliveDelegate for Delegate {
    type Id = Arc<str>;
    type Address = SocketAddr;
    type Error = Mismatch;

    async fn notify_alive(&self, node: Arc<Node>) -> Result<(), Mismatch> {
        // Also called for each exchange of lists, after which memberlist may have updates of any kind.
        self.wire.broadcasts.wake();
        self.check(&node)
            .inspect_err(|mismatch| self.count(mismatch, &node))
    }
}

impl MergeDelegate for Delegate {
    type Id = Arc<str>;
    type Address = SocketAddr;
    type Error = Mismatch;

    /// Refuses another node's list of members if one of them cannot be a member here.
    async fn notify_merge(&self, nodes: Arc<[Node]>) -> Result<(), Mismatch> {
        let live = |node: &&Node| matches!(node.state(), State::Alive | State::Suspect);
        for node in nodes.iter().filter(live) {
            let taken = *node.id() == self.own && *node.address() != self.identity.advertise;
            let fits = if taken {
                Err(Mismatch::NameTaken {
                    name: self.own.to_string(),
                    first: *node.address(),
                })
            } else {
                self.check(node)
            };
            fits.inspect_err(|mismatch| self.count(mismatch, node))?;
        }
        Ok(())
    }
}

impl ConflictDelegate for Delegate {
    type Id = Arc<str>;
    type Address = SocketAddr;

    async fn notify_conflict(&self, first: Arc<Node>, second: Arc<Node>) {
        let taken = Mismatch::NameTaken {
            name: first.id().to_string(),
            first: *first.address(),
        };
        self.count(&taken, &second);
    }
}

impl EventDelegate for Delegate {
    type Id = Arc<str>;
    type Address = SocketAddr;

    async fn notify_join(&self, node: Arc<Node>) {
        self.up(&node).await;
    }

    async fn notify_leave(&self, node: Arc<Node>) {
        self.wire.broadcasts.wake();
        if let Ok(name) = node.id().parse()
            && *node.id() != self.own
        {
            let _ = self.reports.events.send(MemberEvent::Down(name)).await;
        }
    }

    async fn notify_update(&self, node: Arc<Node>) {
        self.up(&node).await;
    }
}

impl NodeDelegate for Delegate {
    async fn node_meta(&self, _limit: usize) -> Meta {
        self.meta.clone()
    }

    async fn notify_message(&self, message: Cow<'_, [u8]>) {
        // Never blocks: memberlist reads probes and suspicions in the same task.
        let message = MemberEvent::Message(message.into_owned());
        if self.reports.events.try_send(message).is_err() {
            self.wire.traffic.passed_over();
        }
    }
}

impl PingDelegate for Delegate {
    type Id = Arc<str>;
    type Address = SocketAddr;

    async fn ack_payload(&self) -> Bytes {
        let digest = self.reports.digest.load(Ordering::Relaxed);
        Bytes::copy_from_slice(&digest.to_be_bytes())
    }

    /// `_round_trip` is the time since the answer arrived, not since the probe was sent: the wire measures the real
    /// one.
    async fn notify_ping_complete(&self, node: Arc<Node>, _round_trip: Duration, digest: Bytes) {
        if let (Ok(member), Some(digest)) = (node.id().parse(), probes::digest(&digest)) {
            let _ = self
                .reports
                .signals
                .try_send(Signal::Digest { member, digest });
        }
    }
}

impl memberlist::delegate::Delegate for Delegate {
    type Id = Arc<str>;
    type Address = SocketAddr;
}

impl fmt::Debug for Delegate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delegate")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}
