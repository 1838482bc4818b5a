//! memberlist with the verbs of this crate.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use memberlist::Memberlist;
use memberlist::bytes::Bytes;
use memberlist::delegate::DelegateError;
use memberlist::error::Error;
use memberlist::proto::{
    Data as _, Dead, IndirectPing, MaybeResolvedAddress, Message, Ping, PushPull, State,
};
use memberlist::transport::Node;
use model::NodeName;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;

use crate::metadata::{Difference, Metadata};
use crate::probes::{self, Signal};
use crate::refusal::Reason;
use crate::settings::Tuning;
use crate::transport::{self, Net, NetError};
use crate::wire::Wire;

mod delegate;

pub(crate) use delegate::MemberEvent;
use delegate::{Delegate, Mismatch};

/// How long a node that leaves waits until its message is forwarded.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Another node could not be joined.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// It did not answer in time.
    #[error("{address} does not answer")]
    Silent {
        address: SocketAddr,
        source: std::io::Error,
    },
    /// It has none of this node's gossip keys, or is not a member.
    #[error("{address} has another gossip key")]
    OtherKey { address: SocketAddr },
    /// It cannot be in one cluster with this node.
    #[error("{address} is no member for this node: {difference}")]
    Different {
        address: SocketAddr,
        #[source]
        difference: Difference,
    },
    /// Another live member has this node's name.
    #[error("the name `{name}` belongs to the member at {first}")]
    NameTaken { name: String, first: SocketAddr },
    /// The address is another one of this node.
    #[error("{address} is this node itself")]
    Itself { address: SocketAddr },
    /// Its answer is malformed.
    #[error("{address} answers {answer}")]
    Odd { address: SocketAddr, answer: String },
}

/// Settings of the membership.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) node: NodeName,
    pub(crate) metadata: Metadata,
    pub(crate) bind: SocketAddr,
    pub(crate) advertise: SocketAddr,
}

/// memberlist's state of a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Detail {
    pub(crate) suspect: bool,
    pub(crate) incarnation: u32,
}

/// Handle of memberlist, for its list of members and messages to them.
#[derive(Clone)]
pub(crate) struct Membership {
    list: Memberlist<Net, Delegate>,
    wire: Arc<Wire>,
}

impl Membership {
    /// Starts a membership without other members.
    pub(crate) async fn start(
        identity: Identity,
        tuning: &Tuning,
        wire: Arc<Wire>,
        sockets: (UdpSocket, TcpListener),
        events: Reports,
    ) -> Result<Self, NetError> {
        let node: Arc<str> = identity.node.as_str().into();
        let options = transport::Options {
            node: node.clone(),
            bind: identity.bind,
            advertise: identity.advertise,
            wire: wire.clone(),
            datagrams: sockets.0,
            connections: sockets.1,
            signals: events.signals.clone(),
            rounds: (tuning.gossip_interval, tuning.gossip_fan_out),
        };
        let delegate = Delegate::new(node, identity, wire.clone(), events);
        match Memberlist::with_delegate(delegate, options, tuning.options()).await {
            Ok(list) => Ok(Self { list, wire }),
            Err(Error::Transport(error)) => Err(error),
            Err(other) => Err(NetError::Custom(other.to_string().into())),
        }
    }

    /// Exchanges all known members with the node at this address.
    pub(crate) async fn join(&self, address: SocketAddr) -> Result<(), JoinError> {
        let joined = self
            .list
            .join(MaybeResolvedAddress::resolved(address))
            .await;
        joined.map(drop).map_err(|error| join_error(address, error))
    }

    /// Whether a node of this name answers at this address, with the present key or the previous one.
    pub(crate) async fn answers(&self, name: &str, address: SocketAddr) -> bool {
        self.wire.may_be_behind(address);
        self.list
            .ping(Node::new(name.into(), address))
            .await
            .is_ok()
    }

    /// Sends a probe of the detector, whose answer arrives as a [`Signal`].
    pub(crate) fn probe(&self, name: &NodeName, address: SocketAddr, number: u32) {
        let member = Node::new(name.as_str().into(), address);
        let probe = Ping::new(number, self.list.advertise_node(), member);
        self.wire.send(address, &probes::datagram(probe.into()));
    }

    /// The same through a helper.
    pub(crate) fn probe_through(
        &self,
        helper: SocketAddr,
        name: &NodeName,
        address: SocketAddr,
        number: u32,
    ) {
        let member = Node::new(name.as_str().into(), address);
        let probe = IndirectPing::new(number, self.list.advertise_node(), member);
        self.wire.send(helper, &probes::datagram(probe.into()));
    }

    /// Has memberlist declare a member dead, and tells some members at once. The member can refute that.
    pub(crate) async fn accuse(&self, name: &NodeName, told: &[SocketAddr]) {
        let details = self.details().await;
        let Some((_, detail)) = details.iter().find(|(other, _)| other == name.as_str()) else {
            return;
        };
        let own = self.list.local_id().clone();
        let accusation = Dead::new(detail.incarnation, name.as_str().into(), own);
        let accusation = probes::datagram(accusation.into());
        for member in told {
            self.wire.send(*member, &accusation);
        }
        self.wire
            .deliver(*self.list.advertise_address(), accusation);
    }

    /// Sends a datagram, which may be lost.
    pub(crate) async fn send_datagram(&self, to: SocketAddr, message: Bytes) -> bool {
        self.list.send(&to, message).await.is_ok()
    }

    /// Sends a message over a connection.
    pub(crate) async fn send_reliable(&self, to: SocketAddr, message: Bytes) -> bool {
        self.list.send_reliable(&to, message).await.is_ok()
    }

    /// This node's metadata.
    pub(crate) fn note(&self) -> Vec<u8> {
        self.list.delegate().map_or_else(Vec::new, Delegate::note)
    }

    /// memberlist's state of each member.
    ///
    /// memberlist reveals it only to members, so it is requested like one.
    pub(crate) async fn details(&self) -> Vec<(String, Detail)> {
        let question = PushPull::new(false, std::iter::empty());
        let question = Message::<Arc<str>, SocketAddr>::PushPull(question);
        let question = question.encode_to_vec().expect("an empty list has room");
        let own = *self.list.advertise_address();
        let answer = self.wire.ask(own, question).await.unwrap_or_default();
        let Ok((_, Message::PushPull(known))) = Message::<Arc<str>, SocketAddr>::decode(&answer)
        else {
            return Vec::new();
        };
        let detail = |member: &memberlist::proto::PushNodeState<Arc<str>, SocketAddr>| {
            let detail = Detail {
                suspect: member.state() == State::Suspect,
                incarnation: member.incarnation(),
            };
            (member.id().to_string(), detail)
        };
        known.states().iter().map(detail).collect()
    }

    /// Tells the other members that this node leaves.
    pub(crate) async fn leave(&self) {
        if let Err(error) = self.list.leave(LEAVE_TIMEOUT).await {
            tracing::debug!(%error, "leave the members");
        }
    }

    /// Closes the sockets. The other members consider the node dead unless it has left before.
    pub(crate) async fn stop(&self) {
        if let Err(error) = self.list.shutdown().await {
            tracing::debug!(%error, "stop membership");
        }
    }
}

#[cfg(test)]
impl Membership {
    /// The channel by which memberlist's events reach the driver.
    pub(crate) fn events(&self) -> mpsc::Sender<MemberEvent> {
        self.list.delegate().unwrap().reports.events.clone()
    }
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Membership")
            .field("node", self.list.local_id())
            .finish_non_exhaustive()
    }
}

/// Channels for events, and data for other members.
#[derive(Clone, Debug)]
pub(crate) struct Reports {
    pub(crate) events: mpsc::Sender<MemberEvent>,
    pub(crate) signals: mpsc::Sender<Signal>,
    /// Digest of this node's list of members.
    pub(crate) digest: Arc<AtomicU64>,
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "memberlist has many more errors, all of which mean the same here"
)]
fn join_error(address: SocketAddr, error: Error<Net, Delegate>) -> JoinError {
    let odd = |answer: &dyn std::fmt::Display| JoinError::Odd {
        address,
        answer: answer.to_string(),
    };
    match error {
        Error::Transport(NetError::Io(source)) => JoinError::Silent { address, source },
        Error::Transport(NetError::Refused(Reason::OtherKey | Reason::NotSealed)) => {
            JoinError::OtherKey { address }
        }
        Error::Transport(NetError::Refused(Reason::Reflected)) => JoinError::Itself { address },
        Error::Delegate(DelegateError::MergeDelegate(mismatch)) => match mismatch {
            Mismatch::Different(difference) => JoinError::Different {
                address,
                difference,
            },
            Mismatch::NameTaken { name, first } => JoinError::NameTaken { name, first },
        },
        other => odd(&other),
    }
}
