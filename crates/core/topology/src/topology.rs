//! A cluster whose every reference resolves and whose every address is decided.

mod canaries;
mod changes;
mod interfaces;
pub(crate) mod naming;
mod nearest;

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::firewall::{Bypasses, Firewall};
use model::persistent::OrdMap;
use model::route::Routes;
use model::steering::Steering;
use model::{
    Alias, BackendId, BackendState, Balancing, Carrier, EndpointMode, EndpointName, Family,
    NetworkName, NodeName, PerFamily, Port, PortMapping, Protocol, PublishMode, Returns,
    ServiceEndpoint, ServiceId, ServiceName, Sources, Vni,
};

pub use changes::Changes;
pub use interfaces::{LocalBlocks, LocalInterface, LocalInterfaces};
pub use naming::{HOSTNAME_LENGTH, Slot, is_canary, service_identity};

/// The whole cluster, or the part of it that [one node holds](crate::cluster::Store::of_node). Only this crate makes one,
/// so what it says of itself holds: keys of one map that stand in another exist, and no two of anything share an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// UDP port of VXLAN on every node.
    pub data_path_port: Port,
    /// The network of the mesh; present when a service publishes a port.
    pub ingress: Option<Ingress>,
    /// Blocks of addresses that only this node's own containers have; see [`Topology::add_local`].
    pub local: LocalBlocks,
    /// Settings of these containers' interfaces.
    pub interfaces: LocalInterfaces,
    /// The machines.
    pub nodes: OrdMap<NodeName, Node>,
    /// The overlay networks, the ingress network excluded.
    pub networks: OrdMap<NetworkName, Network>,
    /// The attachments of tasks to networks.
    pub endpoints: OrdMap<EndpointName, Endpoint>,
    /// The endpoints behind published ports whose tasks the node does not hold. None is in [`Self::endpoints`].
    pub thin_endpoints: OrdMap<EndpointName, ThinEndpoint>,
    /// The tasks that the endpoints belong to.
    pub tasks: OrdMap<TaskId, Task>,
    /// The services.
    pub services: OrdMap<ServiceName, Arc<Service>>,
    /// The backends that frontends name.
    pub backends: OrdMap<BackendId, Backend>,
    /// Zones, preferences and rates. Only a cluster with managers has them. Also the bypasses of files and containers.
    pub steering: Steering,
    /// The managers' record of the ports that bypass the host's firewall. The node adds it, as it adds its containers.
    pub bypasses: Bypasses,
    /// Whether the node answers the ports of the routing mesh. If not, it lacks the backends of most of them.
    pub serves_mesh: bool,
}

/// The service or container to which an entry of [`Topology::services`] belongs. The entries of containers, and those for the ports
/// of a single task, have a suffix.
#[must_use]
pub fn owner(service: &ServiceName) -> &str {
    service.as_str().split('.').next().unwrap_or_default()
}

/// The network in which published ports meet their backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ingress {
    /// Its number.
    pub vni: Vni,
    /// Its subnets; at least one.
    pub subnets: PerFamily<IpNetwork>,
    /// Its own address in each subnet: the first usable one.
    pub gateways: PerFamily<IpAddr>,
}

/// A machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its underlay (VTEP) address; all nodes' are of one family.
    pub address: IpAddr,
    /// Its blocks of the gateway pool.
    pub gateway: PerFamily<IpNetwork>,
    /// How its packets get to other nodes.
    pub carrier: Carrier,
    /// Its own addresses in the ingress network, by which its processes reach published ports.
    pub ingress: PerFamily<IpAddr>,
}

/// An overlay network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    /// Its number.
    pub vni: Vni,
    /// Its subnets; at least one.
    pub subnets: PerFamily<IpNetwork>,
    /// The network's own address in each subnet: the first usable one.
    pub gateways: PerFamily<IpAddr>,
    /// Whether its tasks have no way out by it.
    pub internal: bool,
    /// Upper bound of the MTU in bytes, 1,280 to 65,485 (576 without IPv6).
    pub mtu: Option<u16>,
    /// Whether its VIPs are translated where a task dials them; else per packet only.
    pub socket_lb: bool,
}

/// A task: whatever runs in one network namespace of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TaskId {
    /// The node.
    pub node: NodeName,
    /// The network namespace, absolute.
    pub namespace: PathBuf,
}

/// Compares bytes, which is several times as fast as comparing components. Validation allows one spelling of a path.
impl Ord for TaskId {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.node, self.namespace.as_os_str()).cmp(&(&other.node, other.namespace.as_os_str()))
    }
}

impl PartialOrd for TaskId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// What a task has besides its endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// Its place in its service; `None` unless managers have created it.
    pub slot: Option<Slot>,
    /// Its endpoints, in the order of the topology.
    pub endpoints: Vec<EndpointName>,
    /// Name of the interface that is its way out; present when there are gateway or ingress
    /// addresses.
    pub gateway_interface: Option<String>,
    /// Addresses in its node's gateway blocks; none when all its networks are internal.
    pub gateway: PerFamily<IpAddr>,
    /// Addresses in the ingress network; none when it serves no published port.
    pub ingress: PerFamily<IpAddr>,
}

/// A task's attachment to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name by which policies and the traffic map know its task.
    pub identity: Arc<str>,
    /// The task, a key of [`Topology::tasks`].
    pub task: TaskId,
    /// The network; `None` for a task that has nothing but its way out and its place behind published ports.
    pub network: Option<NetworkName>,
    /// Its addresses: one for each subnet of the network.
    pub addresses: PerFamily<IpAddr>,
    /// Name of the interface in the task's namespace; empty without a network.
    pub interface: String,
    /// More names that it goes by in its network.
    pub aliases: Arc<[Alias]>,
}

/// As much of another node's endpoint as a published port needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThinEndpoint {
    /// The node of its task.
    pub node: NodeName,
    /// The task's addresses in the ingress network, if this is the task's first endpoint.
    pub ingress: PerFamily<IpAddr>,
}

/// A service: what backends do together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Its number.
    pub id: ServiceId,
    /// The network of its VIPs and backends; `None` for one that only publishes ports, or of which the node holds only these.
    pub network: Option<NetworkName>,
    /// More names that it goes by in its network.
    pub aliases: Arc<[Alias]>,
    /// What its name stands for.
    pub endpoint_mode: EndpointMode,
    /// Its VIPs: one for each subnet of the network, none when its name stands for its tasks.
    pub vips: PerFamily<IpAddr>,
    /// How a backend of a VIP is chosen.
    pub balancing: Balancing,
    /// The ports of the VIPs; empty for every port, translated to itself.
    pub ports: Vec<PortMapping>,
    /// The ports that it publishes.
    pub published: Vec<Published>,
    /// Its HTTP routes.
    pub routing: Option<Routing>,
    /// The endpoints behind it, in the order of the topology.
    pub endpoints: Vec<ServiceEndpoint>,
    /// What clients dial, with the backends of each: one for each VIP and port, and one for each
    /// published port and family of the ingress network.
    pub frontends: Vec<Frontend>,
}

/// The HTTP routes of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routing {
    /// Of two services with one route, the higher generation has it.
    pub generation: u64,
    pub routes: Arc<Routes>,
}

impl Service {
    /// The backends of all its frontends.
    #[must_use]
    pub fn backends(&self) -> BTreeSet<BackendId> {
        self.frontends
            .iter()
            .flat_map(|it| &it.backends)
            .copied()
            .collect()
    }
}

/// A port that nodes answer on their own addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Published {
    /// The ports.
    pub mapping: PortMapping,
    /// How a backend is chosen.
    pub balancing: Balancing,
    /// Where it is answered.
    pub scope: Scope,
}

/// Where a published port is answered, for which clients, and by whose backends.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scope {
    /// Whose backends answer.
    pub mode: PublishMode,
    /// The nodes; empty for all.
    pub nodes: BTreeSet<NodeName>,
    /// The addresses; empty for all of a node's own.
    pub addresses: BTreeSet<IpAddr>,
    /// Which way replies take.
    pub returns: Returns,
    /// The clients that may connect.
    pub from: Sources,
}

impl Scope {
    /// Whether a node answers, as far as its name says.
    #[must_use]
    pub fn includes(&self, node: &NodeName) -> bool {
        self.nodes.is_empty() || self.nodes.contains(node)
    }

    /// Whether some node would have two answers to the same dialled address. An address that is named
    /// goes before all others.
    #[must_use]
    pub fn meets(&self, other: &Self) -> bool {
        let nodes = self.nodes.is_empty()
            || other.nodes.is_empty()
            || !self.nodes.is_disjoint(&other.nodes);
        let addresses = self.addresses.is_empty() && other.addresses.is_empty()
            || !self.addresses.is_disjoint(&other.addresses);
        nodes && addresses
    }
}

/// Something that a client dials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frontend {
    /// Where it is.
    pub kind: FrontendKind,
    /// The port; `None` is every port of every protocol.
    pub port: Option<(Port, Protocol)>,
    /// How a backend is chosen.
    pub balancing: Balancing,
    /// Where it is answered, when it is a published port.
    pub scope: Scope,
    /// Keys of [`Topology::backends`], in the order of the service's endpoints.
    pub backends: Vec<BackendId>,
}

/// Where a frontend is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FrontendKind {
    /// This VIP in the service's network.
    Vip(IpAddr),
    /// Nodes' own addresses of this family.
    Published(Family),
}

/// An endpoint's address and port behind a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    /// The service.
    pub service: ServiceName,
    /// The endpoint. That of a published port may be a [`ThinEndpoint`].
    pub endpoint: EndpointName,
    /// Which side of the service it serves, and so in which network `address` is.
    pub kind: BackendKind,
    /// Where packets go: an address of the endpoint, or of its task in the ingress network.
    pub address: IpAddr,
    /// The port that packets go to; `None` keeps the one that was dialled.
    pub port: Option<Port>,
    /// The weight, 0 to 65,535.
    pub weight: u16,
    /// Whether it takes new flows.
    pub state: BackendState,
}

/// Which side of a service a backend serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BackendKind {
    /// Its VIPs, in the service's network.
    Vip,
    /// Its published ports, in the ingress network.
    Published,
}

impl Topology {
    /// A cluster without nodes.
    #[must_use]
    pub fn empty(data_path_port: Port) -> Self {
        Self {
            data_path_port,
            ingress: None,
            local: LocalBlocks::default(),
            interfaces: LocalInterfaces::default(),
            nodes: OrdMap::new(),
            networks: OrdMap::new(),
            endpoints: OrdMap::new(),
            thin_endpoints: OrdMap::new(),
            tasks: OrdMap::new(),
            services: OrdMap::new(),
            backends: OrdMap::new(),
            steering: Steering::default(),
            bypasses: Bypasses::default(),
            serves_mesh: true,
        }
    }

    /// Whether the host's firewall decides about the clients of a published port.
    #[must_use]
    pub fn firewall(
        &self,
        service: &ServiceName,
        number: (Port, Protocol),
        scope: &Scope,
    ) -> Firewall {
        // In a cluster with managers, only the ports of standalone containers name their node.
        let is_recorded = scope.nodes.is_empty() && self.bypasses.contains(owner(service), number);
        // During a handover, dockerd's rules would take the packets that netd asks the firewall about.
        let is_stated = self.steering.services.get(service).is_some_and(|settings| {
            settings.handover.is_some() || settings.bypassed.contains(&number)
        });
        if is_recorded || is_stated {
            Firewall::Bypass
        } else {
            Firewall::Obey
        }
    }

    /// Whether the node whose topology this is answers a published port, as far as its name and its settings say.
    #[must_use]
    pub fn answers(&self, node: &NodeName, scope: &Scope) -> bool {
        scope.includes(node) && (self.serves_mesh || scope.mode == PublishMode::Host)
    }

    /// The tasks of one node.
    pub fn tasks_on<'a>(
        &'a self,
        node: &'a NodeName,
    ) -> impl Iterator<Item = (&'a TaskId, &'a Task)> {
        let first = TaskId {
            node: node.clone(),
            namespace: PathBuf::new(),
        };
        self.tasks
            .range(first..)
            .take_while(move |(id, _)| id.node == *node)
    }

    /// The network that somebody is on, unless it is on none.
    #[must_use]
    pub fn network_of(&self, home: Option<&NetworkName>) -> Option<&Network> {
        self.networks.get(home?)
    }

    /// The node of an endpoint, whether that is thin or not.
    #[must_use]
    pub fn node_of(&self, name: &EndpointName) -> Option<&NodeName> {
        let whole = self.endpoints.get(name);
        let node = whole.map(|endpoint| &endpoint.task.node);
        node.or_else(|| Some(&self.thin_endpoints.get(name)?.node))
    }

    /// The addresses of an endpoint's task in the ingress network, whether the endpoint is thin or not.
    #[must_use]
    pub fn ingress_of(&self, name: &EndpointName) -> PerFamily<IpAddr> {
        if let Some(endpoint) = self.endpoints.get(name) {
            return self.task_of(endpoint).ingress;
        }
        let first = naming::task_name(name).and_then(|first| first.parse::<EndpointName>().ok());
        let thin = self.thin_endpoints.get(first.as_ref().unwrap_or(name));
        thin.map(|thin| thin.ingress).unwrap_or_default()
    }

    /// The task of an endpoint.
    #[must_use]
    pub fn task_of(&self, endpoint: &Endpoint) -> &Task {
        &self.tasks[&endpoint.task]
    }
}
