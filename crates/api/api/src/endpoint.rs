//! Endpoints: where tasks are on networks, in the whole cluster.
//!
//! They come from the topology. What only an endpoint's own node can know (Ethernet address, the
//! interface's other end) is empty where another node answers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::BackendState;

/// A task's attachment to a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// Twelve hexadecimal digits, derived from the name.
    #[serde(rename = "ID")]
    pub id: String,
    /// The name, unique in the cluster.
    pub name: String,
    /// The network's name.
    pub network: String,
    /// The name of the node that it is on.
    pub node: String,
    /// Its addresses in the network, at most one for each family.
    pub addresses: Vec<IpAddr>,
    /// Ethernet address of the task's interface, `02:…`; empty where this node does not know it,
    /// which is for all endpoints of other nodes.
    pub mac: String,
    /// Whether it is on the node that answers.
    pub local: bool,
    /// Path of the task's network namespace, on its node.
    pub namespace: String,
    /// Name of the interface inside the namespace.
    pub interface: String,
    /// Name of the interface's other end, on the host; empty for endpoints of other nodes.
    pub host_interface: String,
    /// Underlay address of its node.
    pub vtep: IpAddr,
    /// The task's addresses in the ingress network; empty when it serves no published port.
    pub ingress: Vec<IpAddr>,
    /// The task's addresses for its way out of the cluster; empty on internal networks.
    pub gateway_addresses: Vec<IpAddr>,
    /// Names of the services that it backs.
    pub services: Vec<String>,
    /// The worst of `service_states`; `null` when it backs no service.
    pub state: Option<BackendState>,
    /// Whether it is picked, by the name of the service: an endpoint may drain in one of several.
    #[serde(default)]
    pub service_states: BTreeMap<String, BackendState>,
}

/// What an endpoint is told to do about new flows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EndpointState {
    /// Take them.
    Ready,
    /// Keep what it has and get nothing new while another endpoint takes it.
    Draining,
}

impl EndpointState {
    /// The name on the wire: `ready`, `starting` or `draining`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Draining => "draining",
        }
    }
}

/// That an endpoint has another state, and which nodes act by it: those that have it in their kernel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Acknowledged {
    /// The endpoint's name.
    pub endpoint: String,
    /// Its new state.
    pub state: EndpointState,
    /// How many live members were asked to apply it.
    pub members: u64,
    /// Names of those that have not confirmed it in time; they will still apply it.
    pub missing: Vec<String>,
    /// Milliseconds until the last one had, or until the wait was over.
    pub after_ms: f64,
}
