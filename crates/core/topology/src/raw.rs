//! A topology as somebody wrote it: nothing checked but the shape, every value with its line. Its parts
//! also travel between nodes that find each other, each node's own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A value and the line, from 1, on which it was written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Located<T> {
    /// Line in the file.
    pub line: usize,
    /// What was written.
    pub value: T,
}

/// What was not written has no line.
impl<T> From<T> for Located<T> {
    fn from(value: T) -> Self {
        Self { line: 0, value }
    }
}

impl From<&str> for Located<String> {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// A value that may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field<T> {
    /// Nothing was written.
    #[default]
    Absent,
    /// Something was written that has not even the right shape. Whoever read it has said so
    /// already; it is passed over in silence, and whatever depends on it too.
    Malformed,
    /// A value was written.
    Given(Located<T>),
}

impl<T> Field<T> {
    /// The value, if there is one.
    pub const fn given(&self) -> Option<&Located<T>> {
        match self {
            Self::Given(value) => Some(value),
            Self::Absent | Self::Malformed => None,
        }
    }
}

impl<T> From<T> for Field<T> {
    fn from(value: T) -> Self {
        Self::Given(value.into())
    }
}

impl From<&str> for Field<String> {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// The whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// UDP port of VXLAN.
    pub data_path_port: Field<i64>,
    /// The `ingress` table.
    pub ingress: Option<Located<Ingress>>,
    /// The `gateway` table.
    pub gateway: Option<Located<Gateway>>,
    /// The nodes, in order.
    pub nodes: Vec<Located<Node>>,
    /// The networks, in order.
    pub networks: Vec<Located<Network>>,
    /// The endpoints, in order.
    pub endpoints: Vec<Located<Endpoint>>,
    /// The services, in order.
    pub services: Vec<Located<Service>>,
}

/// The network of the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ingress {
    /// Its VNI.
    pub vni: Field<i64>,
    /// Its subnets.
    pub subnets: Field<Vec<Located<String>>>,
}

/// Where tasks' gateway addresses come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gateway {
    /// The pools, at most one of each family. Without any, no task has outbound access.
    pub pools: Vec<Located<String>>,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its name.
    pub name: Field<String>,
    /// Its underlay address.
    pub address: Field<String>,
    /// Its blocks of the gateway pool.
    pub gateway: Vec<Located<String>>,
    /// Its own addresses in the ingress network.
    pub ingress: Vec<Located<String>>,
    /// How its packets get to other nodes.
    pub carrier: Field<String>,
}

/// A network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Its name.
    pub name: Field<String>,
    /// Its VNI.
    pub vni: Field<i64>,
    /// Its subnets.
    pub subnets: Field<Vec<Located<String>>>,
    /// Whether its tasks have no way out by it.
    pub internal: Field<bool>,
    /// Upper bound of its MTU in bytes.
    pub mtu: Field<i64>,
    /// Whether its VIPs are translated where a task dials them.
    pub socket_lb: Field<bool>,
}

/// An endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Its name.
    pub name: Field<String>,
    /// The node of its task.
    pub node: Field<String>,
    /// The namespace of its task: absolute, or a name in `/run/netns`.
    pub namespace: Field<String>,
    /// Its network.
    pub network: Field<String>,
    /// Its addresses.
    pub addresses: Vec<Located<String>>,
    /// Its task's addresses in the ingress network.
    pub ingress: Vec<Located<String>>,
    /// Its task's addresses in its node's gateway block.
    pub gateway: Vec<Located<String>>,
    /// The name of its interface.
    pub interface: Field<String>,
    /// More names that it goes by in its network.
    pub aliases: Vec<Located<String>>,
}

/// A service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Its name.
    pub name: Field<String>,
    /// Its network.
    pub network: Field<String>,
    /// How old what is said here is: where nodes say different things of a service, the highest wins.
    pub generation: Field<i64>,
    /// More names that it goes by in its network.
    pub aliases: Vec<Located<String>>,
    /// What its name stands for: `vip` or `dnsrr`.
    pub endpoint_mode: Field<String>,
    /// Its VIPs.
    pub vips: Vec<Located<String>>,
    /// How its VIPs' backends are chosen.
    pub algorithm: Field<String>,
    /// How long a client of its VIPs stays with its backend, in seconds.
    pub affinity: Field<i64>,
    /// The ports of its VIPs.
    pub ports: Field<Vec<Located<Port>>>,
    /// The ports that it publishes.
    pub publish: Vec<Located<Publish>>,
    /// The endpoints behind it.
    pub backends: Vec<Located<Backend>>,
    /// Its HTTP routes. They have a record of their own, and no key in a file.
    #[serde(skip)]
    pub routes: Option<std::sync::Arc<model::route::Routes>>,
}

/// A port of a VIP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// What clients dial.
    pub port: Field<i64>,
    /// What backends listen on.
    pub target: Field<i64>,
    /// TCP or UDP.
    pub protocol: Field<String>,
}

/// A published port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publish {
    /// The port.
    pub port: Port,
    /// How its backends are chosen.
    pub algorithm: Field<String>,
    /// How long a client stays with its backend, in seconds.
    pub affinity: Field<i64>,
    /// Whose backends answer: `ingress` or `host`.
    pub mode: Field<String>,
    /// The nodes that answer.
    pub nodes: Field<Vec<Located<String>>>,
    /// The addresses on which they answer.
    pub addresses: Field<Vec<Located<String>>>,
    /// Which way replies take: `via` or `dsr`.
    pub returns: Field<String>,
    /// The clients that may connect. It is not part of the encoding, which is that of release 0.1: `gossip` tells
    /// other nodes of such ports apart from their service.
    #[serde(skip)]
    pub from: Field<Vec<Located<String>>>,
    /// Whether the host's firewall decides about clients: `obey` or `bypass`. It travels apart from its service, too.
    #[serde(skip)]
    pub firewall: Field<String>,
}

/// A backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    /// The endpoint.
    pub endpoint: Field<String>,
    /// Its weight.
    pub weight: Field<i64>,
    /// Whether it takes new flows.
    pub state: Field<String>,
    /// They have a record of their own, and no key in a file.
    #[serde(skip)]
    pub targets: Targets,
}

/// The targets that one backend has in place of its service's, by the published port.
pub type Targets = BTreeMap<(model::Port, model::Protocol), model::Port>;

/// A part of a topology that can be moved to another line, whole.
pub trait Relocate {
    /// Has everything in it stand on this line.
    fn relocate(&mut self, line: usize);
}

impl<T: Relocate> Relocate for Located<T> {
    fn relocate(&mut self, line: usize) {
        self.line = line;
        self.value.relocate(line);
    }
}

impl<T: Relocate> Relocate for Field<T> {
    fn relocate(&mut self, line: usize) {
        if let Self::Given(value) = self {
            value.relocate(line);
        }
    }
}

impl<T: Relocate> Relocate for Vec<T> {
    fn relocate(&mut self, line: usize) {
        for value in self {
            value.relocate(line);
        }
    }
}

/// Values have no lines of their own, tables those of their keys.
macro_rules! relocate {
    ($($table:ident { $($key:ident)* })*) => {$(
        impl Relocate for $table {
            fn relocate(&mut self, _line: usize) {
                $(self.$key.relocate(_line);)*
            }
        }
    )*};
}

relocate! {
    String {}
    i64 {}
    bool {}
    Ingress { vni subnets }
    Gateway { pools }
    Node { name address gateway ingress carrier }
    Network { name vni subnets internal mtu socket_lb }
    Endpoint { name node namespace network addresses ingress gateway interface aliases }
    Service {
        name network generation aliases endpoint_mode vips algorithm affinity ports publish backends
    }
    Port { port target protocol }
    Publish { port algorithm affinity mode nodes addresses returns from firewall }
    Backend { endpoint weight state }
}
