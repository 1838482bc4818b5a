//! Nodes.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use model::Id;
use model::spec::{Labels, NodeSpec, Platform, Role};
use serde::{Deserialize, Serialize};

use super::{Attachment, Meta};
use crate::Time;
use crate::ca::KeyId;

const SILENT: &str = "heartbeat failure";
const LEFT: &str = "it has left the cluster";

/// A machine that has joined the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// The identifier, which is also in the certificate.
    pub id: Id,
    pub meta: Meta,
    /// Settings of the operator.
    pub spec: NodeSpec,
    /// Present role, according to the certificate.
    pub role: Role,
    pub description: Description,
    pub status: NodeStatus,
    /// Its manager in the log, if it has one.
    pub manager: Option<Manager>,
    /// Its attachment to the ingress network, once it has one.
    pub ingress: Option<Attachment>,
}

impl Node {
    /// A node that has not begun a session yet.
    #[must_use]
    pub fn new(id: Id, spec: NodeSpec, now: Time) -> Self {
        Self {
            id,
            meta: Meta::default(),
            role: spec.role,
            spec,
            description: Description::default(),
            status: NodeStatus {
                state: NodeState::Unknown,
                message: String::new(),
                address: Ipv4Addr::UNSPECIFIED.into(),
                authority: KeyId::default(),
                since: now,
            },
            manager: None,
            ingress: None,
        }
    }

    /// The value of its label `zone`, set by a manager or in its own configuration.
    #[must_use]
    pub fn zone(&self) -> Option<&String> {
        let labels = [&self.spec.labels, &self.description.labels];
        let zone = labels
            .into_iter()
            .find_map(|it| it.get(model::steering::ZONE_LABEL));
        zone.filter(|it| !it.is_empty())
    }

    /// The address to which other nodes send the packets of tasks; unspecified before the node's first session. On a host
    /// with several addresses the session may come from another one, but that is all that the record has until the node reports.
    #[must_use]
    pub fn advertised(&self) -> IpAddr {
        self.description.advertised().unwrap_or(self.status.address)
    }

    /// Whether it sends heartbeats, ready or not.
    #[must_use]
    pub fn is_present(&self) -> bool {
        let NodeStatus { state, message, .. } = &self.status;
        *state == NodeState::Ready || *state == NodeState::Unknown && !message.is_empty()
    }

    /// Whether it is down for lack of heartbeats: its tasks may still run, and it may return.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.status.state == NodeState::Down && self.status.message == SILENT
    }

    /// Whether it has left the cluster, which ends its tasks.
    pub(crate) fn has_left(&self) -> bool {
        self.status.state == NodeState::Down && self.status.message == LEFT
    }

    pub(crate) fn set_left(&mut self, now: Time) {
        self.set_state(NodeState::Down, LEFT, now);
    }

    pub(crate) fn set_silent(&mut self, now: Time) {
        self.set_state(NodeState::Down, SILENT, now);
    }

    /// Sets the state. The manager of a node that is down is unreachable.
    pub(crate) fn set_state(&mut self, state: NodeState, message: &str, now: Time) {
        if self.status.state != state {
            self.status.state = state;
            self.status.since = now;
        }
        message.clone_into(&mut self.status.message);
        if let Some(manager) = &mut self.manager {
            manager.reachability = match state {
                NodeState::Unknown => Reachability::Unknown,
                NodeState::Ready => Reachability::Reachable,
                NodeState::Down => Reachability::Unreachable,
            };
        }
    }
}

/// Description that a node reports of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub hostname: String,
    pub platform: Platform,
    /// CPUs in billionths.
    pub nano_cpus: u64,
    pub memory_bytes: u64,
    /// Generic resources by kind.
    pub generic: BTreeMap<String, u64>,
    /// Labels from the node's configuration.
    pub labels: Labels,
    pub version: String,
}

/// Liveness of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub state: NodeState,
    /// Reason for the state; of a ready node, a fault that the leader observes.
    pub message: String,
    /// Underlay address.
    pub address: IpAddr,
    /// Authority key identifier of the node's latest certificate.
    pub authority: KeyId,
    pub since: Time,
}

/// Origin of a node's session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Underlay address.
    pub address: IpAddr,
    /// Authority key identifier of the node's certificate.
    pub authority: KeyId,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// The node has joined and not begun a session yet, or cannot run tasks: see [`NodeStatus::message`].
    #[default]
    Unknown,
    /// The node takes tasks.
    Ready,
    /// The node has failed, has left, or has been silent for too long.
    Down,
}

/// A manager in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manager {
    /// Identifier in the log, which is never reused.
    pub raft: u64,
    /// Address for other managers.
    pub address: String,
    pub reachability: Reachability,
}

/// Whether the leader reaches a manager.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reachability {
    #[default]
    Unknown,
    Reachable,
    Unreachable,
}
