//! Messages between a node and the leader.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::time::Duration;

use control::ca::KeyId;
use control::command::ContainerAttachment;
use control::{
    Assignment, Description, Difference, Encryption, HeartbeatPeriod, KeyDifference, TaskStatus,
    VolumeReport,
};
use formats::Format;
use model::Id;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, Interval, timeout_at};

use crate::blobs::BlobRequest;
use crate::connection::open;
use crate::error::Error;
use crate::frames::{FrameReader, FrameWriter};
use crate::image_copies::{CopyState, ImageCopy};
use crate::message::Message;
use crate::service::Service;
use crate::task_logs::LogRequest;
use crate::tls::Tls;

/// Timeout for a node's heartbeat.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(15);

/// Messages of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromNode {
    /// Description of the node: the first message, repeated when it changes.
    #[serde(rename = "Here")]
    Description(Description),
    /// Sent every 500 ms, or as [`FromManager::Period`] says.
    Heartbeat,
    /// Status of one of its tasks.
    Status(Id, TaskStatus),
    /// The node's manager is ready to become a member of the log.
    Manager {
        /// Identifier in the log.
        raft: u64,
        /// Address for other managers: `host:port`.
        address: String,
    },
    /// The node leaves the cluster.
    #[serde(rename = "Goodbye")]
    Leave,
    /// Request for a new gossip key, from `netctl key rotate`.
    RotateKeys,
    /// Request to attach a container of the node to networks. Its task is in the next assignment.
    Attach(ContainerAttachment),
    /// Report about a volume of its assignment.
    Volume(VolumeReport),
    /// All its standalone containers with published ports, repeated when they change.
    Containers(Vec<control::StandaloneContainer>),
    /// The names of its volumes, repeated when they change.
    VolumeNames(BTreeSet<String>),
    /// A part of the list of its images that no registry is known to have. The list is repeated when it changes.
    Images(Vec<(ImageCopy, CopyState)>),
    /// The end of that list.
    EndOfImages,
}

/// Messages of a manager.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromManager {
    /// Answer to a heartbeat.
    Heartbeat,
    /// Addresses of managers: the first message, repeated when they change. The node continues with the leader.
    Managers {
        /// `None` while there is no leader.
        leader: Option<String>,
        /// All managers.
        all: Vec<String>,
    },
    /// Settings of gossip: sent before the assignment, and again when the keys change.
    Gossip {
        /// One key per line, the newest first.
        keys: GossipKeys,
        /// Underlay addresses of other nodes.
        seeds: Vec<IpAddr>,
        data_path_port: u16,
    },
    /// The cluster's CA: sent before the assignment, and again when it changes.
    #[serde(rename = "Authority")]
    Ca {
        /// Certificate of the CA that nodes trust, in DER.
        root: Vec<u8>,
        /// Key that signs certificates now: a node with a certificate from another one renews it.
        signer: KeyId,
    },
    /// The complete assignment of the node.
    Assignment(Assignment),
    /// Changes since the last assignment or difference.
    Difference(Difference),
    /// The node's tasks in the state. The node removes the logs of all others.
    KeepLogs(BTreeSet<Id>),
    /// Request for logs, which the node answers by [`deliver_logs`](crate::deliver_logs).
    SendLogs(LogRequest),
    /// Request for a part of an image, which the node answers by [`deliver_blob`](crate::deliver_blob).
    SendBlob(BlobRequest),
    /// Refusal of [`FromNode::Attach`].
    NotAttached {
        /// The task that was requested.
        task: Id,
        /// The reason.
        reason: String,
    },
    /// Request for a connection with the node's API, which the node accepts by [`accept_tunnel`](crate::accept_tunnel).
    OpenTunnel(u64),
    /// Encrypted networks, and the keys of all nodes: sent before the assignment, and again when they change.
    Encryption(Encryption),
    /// All images that the node has to keep, and to copy if it lacks them. Sent only after [`FromNode::EndOfImages`].
    KeepImages(BTreeSet<ImageCopy>),
    /// Answer to a heartbeat, with another period for the next ones.
    Period(HeartbeatPeriod),
    /// Changes of the keys since the last [`Self::Encryption`] or difference.
    Keys(KeyDifference),
}

/// Gossip keys, which are hidden in logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipKeys(pub String);

impl fmt::Debug for GossipKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GossipKeys(…)")
    }
}

/// Both directions of a session.
#[derive(Debug)]
pub struct Session<S, H> {
    pub sender: MessageSender<S>,
    pub receiver: MessageReceiver<H>,
}

/// Sending direction of a connection.
pub struct MessageSender<T> {
    writer: FrameWriter,
    what: PhantomData<fn(T)>,
}

/// Receiving direction of a connection.
pub struct MessageReceiver<T> {
    reader: FrameReader,
    heard: Instant,
    timeout: Duration,
    what: PhantomData<fn() -> T>,
}

/// The times of a node's heartbeats; the first is now.
///
/// They fall on the ticks of the shortest period, so that the leader wakes once for many nodes: waking costs it more than
/// the message.
#[must_use]
pub fn heartbeats(period: HeartbeatPeriod) -> Interval {
    tick::interval_on(HeartbeatPeriod::SHORTEST.get(), period.get())
}

/// Timeout for a manager's answer to a heartbeat: after that another manager may be the leader.
fn manager_timeout(period: HeartbeatPeriod) -> Duration {
    period.confirmed() + HeartbeatPeriod::SHORTEST.get()
}

/// Opens a session with a manager.
///
/// # Errors
/// When the manager is unreachable, or does not know this node.
pub async fn session(address: &str, tls: &Tls) -> Result<Session<FromNode, FromManager>, Error> {
    let (reader, writer) = open(
        address,
        &tls.current(),
        (Service::Session, Format::spoken()),
    )
    .await?;
    Ok(Session::new(
        (reader, writer),
        manager_timeout(HeartbeatPeriod::SHORTEST),
    ))
}

impl<S, H> Session<S, H> {
    /// `timeout` is the longest time between two messages of the peer.
    pub(crate) fn new((reader, writer): (FrameReader, FrameWriter), timeout: Duration) -> Self {
        let what = PhantomData;
        let sender = MessageSender { writer, what };
        let receiver = MessageReceiver {
            reader,
            heard: Instant::now(),
            timeout,
            what: PhantomData,
        };
        Self { sender, receiver }
    }
}

impl<T> Session<T, T> {
    /// Opens a stream that a manager relays. Its first message is `purpose`.
    pub(crate) async fn relayed(
        (address, tls): (&str, &Tls),
        service: Service,
        purpose: &impl Message,
    ) -> Result<Self, Error> {
        let (reader, mut writer) =
            open(address, &tls.current(), (service, Format::spoken())).await?;
        writer.send(purpose).await?;
        Ok(Self::new((reader, writer), NODE_TIMEOUT))
    }
}

impl<T: Message> MessageSender<T> {
    /// Sends a message. After the future was dropped the connection is unusable.
    ///
    /// # Errors
    /// When the connection is closed.
    pub async fn send(&mut self, message: &T) -> Result<(), Error> {
        self.writer.send(message).await
    }
}

impl<T> MessageSender<T> {
    /// The newest format that both sides know.
    #[must_use]
    pub const fn format(&self) -> Format {
        self.writer.format()
    }
}

impl MessageReceiver<FromManager> {
    /// Takes a new period: answers come as rarely as heartbeats. Returns the times of the next heartbeats.
    #[must_use]
    pub fn set_period(&mut self, period: HeartbeatPeriod) -> Interval {
        self.timeout = manager_timeout(period);
        heartbeats(period)
    }
}

impl MessageSender<FromNode> {
    /// Sends statuses of tasks in one write: a packet costs both sides more than a status.
    ///
    /// # Errors
    /// When the connection is closed.
    pub async fn send_statuses(
        &mut self,
        statuses: impl IntoIterator<Item = (Id, TaskStatus)>,
    ) -> Result<(), Error> {
        let messages = statuses
            .into_iter()
            .map(|(task, status)| FromNode::Status(task, status));
        self.writer.send_all(messages).await
    }
}

impl<T: Message> MessageReceiver<T> {
    /// Receives the next message. Dropping the future loses no data.
    ///
    /// # Errors
    /// When the connection is closed, or the peer has been silent for too long.
    pub async fn next(&mut self) -> Result<T, Error> {
        let message = timeout_at(self.heard + self.timeout, self.reader.next()).await??;
        self.heard = Instant::now();
        Ok(message)
    }
}

impl<T> fmt::Debug for MessageSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MessageSender")
    }
}

impl<T> fmt::Debug for MessageReceiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MessageReceiver")
    }
}
