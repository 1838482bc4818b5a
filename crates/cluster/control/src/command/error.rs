//! Errors of commands.

mod address;
mod alert;
mod canary;
mod edge;
mod proxy;
mod stack;
mod upkeep;
mod volume;

use ipnetwork::IpNetwork;
use model::spec::{BadCluster, BadConfig, BadDataName, BadNetwork, BadSecret, BadService};
use model::{BadName, Family, Id, Port, PublishMode, ServiceName};

pub use self::address::BadAddress;
pub use self::alert::AlertRefusal;
pub use self::canary::CanaryRefusal;
pub use self::edge::BadEdge;
pub use self::proxy::ProxyRefusal;
pub use self::stack::StackRefusal;
pub use self::upkeep::UpkeepRefusal;
pub use self::volume::VolumeRefusal;
use super::finding::Finding;
use crate::object::Kind;
use crate::state::{FindError, Refusal};
use crate::template::BadTemplate;

/// The reason why a command was refused; the draft is unchanged. Clients look for some of the texts, which are Swarm's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// No object has the name, or several have.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The name is taken, or the object has changed meanwhile. The log refuses with the same texts.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The service's spec is invalid.
    #[error(transparent)]
    Service(#[from] BadService),
    /// The service cannot have its fixed addresses.
    #[error(transparent)]
    FixedAddress(#[from] BadAddress),
    /// The network's spec is invalid.
    #[error(transparent)]
    Network(#[from] BadNetwork),
    /// The cluster's spec is invalid.
    #[error(transparent)]
    Cluster(#[from] BadCluster),
    /// The secret's spec is invalid.
    #[error(transparent)]
    Secret(#[from] BadSecret),
    /// The config's spec is invalid.
    #[error(transparent)]
    Config(#[from] BadConfig),
    /// A floating address or a block is invalid.
    #[error(transparent)]
    Edge(#[from] BadEdge),
    #[error(transparent)]
    Schedule(#[from] crate::schedule::BadSchedule),
    #[error(transparent)]
    Upkeep(#[from] UpkeepRefusal),
    #[error(transparent)]
    Alert(#[from] AlertRefusal),
    #[error(transparent)]
    Proxy(#[from] ProxyRefusal),
    #[error(transparent)]
    Canary(#[from] CanaryRefusal),
    /// The token's name is invalid.
    #[error(transparent)]
    TokenName(BadDataName),
    /// The label `netd.api` cannot be applied.
    #[error("invalid label netd.api: {0}")]
    ApiLabel(&'static str),
    /// A rule for the outside has addresses of a network of the cluster.
    #[error(
        "netd.allow.to: rule `{rule}` is inside network {network}: name the client in netd.allow.from of the server"
    )]
    OverlayPrefix { rule: String, network: String },
    /// No node could expand a template in the service's spec.
    #[error(transparent)]
    Template(#[from] BadTemplate),

    /// The log tag is invalid.
    #[error(transparent)]
    Log(#[from] model::spec::BadLog),

    /// A rule of admission forbids the change. All findings are refusals.
    #[error("{}", Vec::from_iter(.0.iter().map(ToString::to_string)).join("; "))]
    NotAdmitted(Vec<Finding>),
    /// A stack cannot be deployed or rolled back.
    #[error(transparent)]
    Stack(#[from] StackRefusal),
    /// The command would lose data, or allow a second writer.
    #[error(transparent)]
    Volume(#[from] VolumeRefusal),
    /// A service, or all services together, would exceed a limit.
    #[error("{owner} can have at most {limit} {what}, not {wanted}")]
    Limit {
        owner: &'static str,
        limit: u64,
        what: &'static str,
        wanted: u64,
    },
    /// A replicated service cannot become a global one, nor a job.
    #[error("service mode change is not allowed")]
    ModeChange,
    /// A global service has no number of replicas.
    #[error("scale can only be used with replicated or replicated-job mode")]
    GlobalScale,
    /// A service keeps its name.
    #[error("renaming services is not supported")]
    Rename,
    /// The service has not changed yet.
    #[error("service {service} does not have a previous spec")]
    NoPrevious { service: Id },
    /// The previous spec of a service has secrets or configs that were removed since.
    #[error(
        "the previous spec cannot be restored: {0}; if a deploy has replaced it, run `netctl stack rollback`"
    )]
    PreviousMissing(Box<Self>),
    /// Another service publishes the port.
    #[error(
        "port '{port}' is already in use by service '{name}' ({service}) as {}",
        published(*.mode)
    )]
    PortTaken {
        port: Port,
        name: ServiceName,
        service: Id,
        mode: PublishMode,
    },
    /// Secrets or configs of the service do not exist, or have other names.
    #[error("{} not found: {}", plural(.kind.as_str(), .names), .names.join(", "))]
    Missing { kind: Kind, names: Vec<String> },
    /// Services join the ingress network by publishing ports.
    #[error("Service cannot be explicitly attached to the ingress network \"{name}\"")]
    ExplicitIngress { name: String },
    /// Two networks of a service or container are the same one.
    #[error("network \"{name}\" is specified multiple times")]
    SameNetwork { name: String },
    /// The service publishes ports, and the ingress network was removed.
    #[error("service needs ingress network, but no ingress network is present")]
    NoIngress,

    /// The port is published for clients of one address family, and the service has the other.
    #[error(
        "no client could connect to the port that leads to {target}: the ingress network has {family} alone, and `from` has no {family} prefix"
    )]
    NoClient { target: Port, family: Family },
    #[error(
        "no client could connect to a port on {address}: it has to be a unicast address, of a family that the ingress network and the port's allowlist have"
    )]
    UnusableAddress { address: std::net::IpAddr },

    #[error("ingress network ({network}) is already present")]
    SecondIngress { network: Id },
    /// A service or container publishes ports.
    #[error("ingress network cannot be removed because {user} depends on it")]
    IngressUsed { user: String },
    /// The network has users.
    #[error("network {network} is in use by {} {user}", kind.as_str())]
    NetworkUsed { network: Id, kind: Kind, user: Id },

    /// The subnet overlaps that of another network. Clients look for this text.
    #[error(
        "Pool overlaps with other one on this address space: {subnet} is used by network {network}"
    )]
    SubnetTaken { subnet: IpNetwork, network: String },
    /// Tasks have their gateway addresses in this range.
    #[error(
        "subnet {subnet} overlaps {kept}, which is reserved for the tasks' gateways: choose another subnet"
    )]
    SubnetKept { subnet: IpNetwork, kept: IpNetwork },
    /// A task could get that address.
    #[error("subnet {subnet} has the floating address {address}: choose another subnet")]
    SubnetFloating {
        subnet: IpNetwork,
        address: std::net::IpAddr,
    },
    /// The host of a node uses addresses of the subnet.
    #[error(
        "subnet {subnet} overlaps {prefix}, which node {node} uses: choose another subnet with --subnet, or omit --subnet to get a free subnet"
    )]
    SubnetUsed {
        subnet: IpNetwork,
        prefix: IpNetwork,
        node: String,
    },
    /// The pools have no free subnet for the first network.
    #[error(
        "this host uses addresses of all pools that networks get their subnets from ({pools}): set a free range with --default-addr-pool"
    )]
    PoolsUsed { pools: String },
    /// The addresses in use would not fit into the new subnet.
    #[error(
        "subnet {subnet} is smaller than {present}, the network's present subnet: the addresses in use might not fit; choose a subnet that is at least as large"
    )]
    Smaller {
        subnet: IpNetwork,
        present: IpNetwork,
    },
    /// Tasks keep their address families.
    #[error("network {name} has no {family} subnet that could be replaced: create another network")]
    OtherFamily { name: String, family: Family },
    /// The VNI changes with the subnets.
    #[error(
        "the subnet of network {name} cannot change: the network was created with a VNI of its own, and a new subnet needs a new VNI; create another network"
    )]
    FixedVni { name: String },
    /// The cluster's setting prevails.
    #[error(
        "network {name} is encrypted cluster-wide: run `netctl cluster update --encrypted=false` first"
    )]
    ClusterEncrypts { name: String },
    /// The node would go on encrypting, and drop plain packets.
    #[error(
        "encryption cannot be turned off: node {node} is down, and its tasks would be cut off; start the node, or remove it with `netctl node rm {node}`"
    )]
    NodeEncrypts { node: String },
    /// The published port would receive the packets of the tunnel.
    #[error(
        "{publisher} publishes port {port}/udp, which encryption needs: publish another port, or give all nodes another `tunnel_port`"
    )]
    TunnelPortPublished { publisher: String, port: u16 },
    /// Encryption would cut off the tasks of a node.
    #[error(
        "node {node} cannot encrypt, so its tasks would lose their networks: {reason}; run `netctl doctor` on the node, and correct the cause or remove the node"
    )]
    NodeCannotEncrypt { node: String, reason: String },

    /// The network is for tasks of services only.
    #[error("network {name} not manually attachable")]
    NotAttachable { name: String },
    /// A node has too many containers on networks, or a container is on too many.
    #[error("a node has at most 1,024 containers on networks of the cluster, each on at most 64")]
    TooManyContainers,
    /// The names of a container would take too much room in the state.
    #[error("a container has at most 256 aliases, and a name of at most 1,024 bytes")]
    LongAttachment,
    /// The name is not valid in DNS.
    #[error("{name} cannot be a name on a network: {why}")]
    BadAlias { name: String, why: BadName },

    /// Services use the secret or config.
    #[error(
        "{} '{name}' is in use by the following {}: {}",
        kind.as_str(),
        plural("service", .services),
        .services.join(", ")
    )]
    DataUsed {
        kind: Kind,
        name: String,
        services: Vec<String>,
    },
    /// An undo of the move would remove that service.
    #[error(
        "netd has a service {0} that no move has created: an undo of the move would remove the service; remove it from netd first with `netctl service rm {0}`"
    )]
    NotFromSwarm(String),
    /// An update has reached a service during its move or its return.
    #[error(
        "service {0} is half moved: `netctl migrate move` or `back` has not finished; wait for the command, or repeat it if it was interrupted"
    )]
    HalfMoved(String),
    /// A new user would keep a volume from its return, while its services are down.
    #[error(
        "{0} is returning to the swarm: `netctl migrate back` has not finished; wait for the command, or repeat it if it was interrupted"
    )]
    Returning(String),
    /// The journal of a takeover has this name, port or volume in the swarm.
    #[error(
        "{0} has not moved from dockerd: the takeover reserves the swarm's names, ports and volumes, so that no service starts without its data; see `netctl migrate plan`, or \"A name has not moved\" in docs/reference/takeover.md"
    )]
    InSwarm(String),
    /// A constraint has the ID that a node has had in the swarm.
    #[error(
        "{0} is the ID of a node in the swarm: use its hostname, or the ID from `netctl node ls`"
    )]
    SwarmNode(String),
    /// Name and data of secrets and configs are immutable.
    #[error("only updates to Labels are allowed")]
    OnlyLabels,

    /// The cluster would have no manager.
    #[error("attempting to demote the last manager of the swarm")]
    LastManager,
    /// The node has not become a manager yet.
    #[error("can't find manager in raft memberlist")]
    NoMember,
    /// The reachable managers would not be a quorum.
    #[error("can't remove member from the raft: this would result in a loss of quorum")]
    QuorumLoss,
    /// The node would connect again.
    #[error("node {node} is not down and can't be removed")]
    NotDown { node: Id },
    /// The node is a manager.
    #[error(
        "node {node} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"
    )]
    IsManager { node: Id },

    /// Managers are not locked.
    #[error("cannot rotate because autolock is not turned on")]
    NoLock,
    /// All networks and nodes depend on these settings.
    #[error("address pools, subnet size and data path port of a cluster cannot change")]
    Fixed,
}

/// Kinds of refusals, as status codes distinguish them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandErrorKind {
    /// The request is invalid in any state.
    InvalidArgument,
    /// An object does not exist.
    NotFound,
    /// The object exists already.
    AlreadyExists,
    /// The state has to change first.
    FailedPrecondition,
    /// Swarm does not support it either.
    Unimplemented,
    /// The request is based on an older version of the object.
    OutOfSequence,
}

impl CommandError {
    #[must_use]
    pub const fn kind(&self) -> CommandErrorKind {
        match self {
            Self::Find(FindError::NotFound { .. })
            | Self::NoMember
            | Self::Edge(BadEdge::NoAddress(_) | BadEdge::NoBlock(_)) => CommandErrorKind::NotFound,
            Self::Edge(BadEdge::Exists(_)) => CommandErrorKind::AlreadyExists,
            Self::Refused(Refusal::Stale { .. }) => CommandErrorKind::OutOfSequence,
            Self::Refused(Refusal::Format { .. }) => CommandErrorKind::FailedPrecondition,
            Self::Refused(Refusal::NameTaken { .. }) | Self::SecondIngress { .. } => {
                CommandErrorKind::AlreadyExists
            }
            Self::Stack(refusal) => refusal.kind(),
            Self::ModeChange | Self::Rename => CommandErrorKind::Unimplemented,
            Self::NoPrevious { .. }
            | Self::NoIngress
            | Self::IngressUsed { .. }
            | Self::NetworkUsed { .. }
            | Self::NotAttachable { .. }
            | Self::TooManyContainers
            | Self::LongAttachment
            | Self::PoolsUsed { .. }
            | Self::FixedVni { .. }
            | Self::ClusterEncrypts { .. }
            | Self::NodeEncrypts { .. }
            | Self::NodeCannotEncrypt { .. }
            | Self::TunnelPortPublished { .. }
            | Self::LastManager
            | Self::Volume(_)
            | Self::NotAdmitted(_)
            | Self::Upkeep(_)
            | Self::FixedAddress(_)
            | Self::NoLock
            | Self::QuorumLoss
            | Self::NotDown { .. }
            | Self::IsManager { .. } => CommandErrorKind::FailedPrecondition,
            Self::Find(FindError::Ambiguous { .. })
            | Self::Service(_)
            | Self::Network(_)
            | Self::Cluster(_)
            | Self::Secret(_)
            | Self::Config(_)
            | Self::TokenName(_)
            | Self::Canary(_)
            | Self::Alert(_)
            | Self::Proxy(_)
            | Self::Edge(_)
            | Self::ApiLabel(_)
            | Self::Schedule(_)
            | Self::OverlayPrefix { .. }
            | Self::Limit { .. }
            | Self::PortTaken { .. }
            | Self::NoClient { .. }
            | Self::UnusableAddress { .. }
            | Self::Missing { .. }
            | Self::PreviousMissing(_)
            | Self::ExplicitIngress { .. }
            | Self::SameNetwork { .. }
            | Self::Template(_)
            | Self::Log(_)
            | Self::DataUsed { .. }
            | Self::NotFromSwarm(_)
            | Self::HalfMoved(_)
            | Self::Returning(_)
            | Self::InSwarm(_)
            | Self::SwarmNode(_)
            | Self::BadAlias { .. }
            | Self::SubnetTaken { .. }
            | Self::SubnetKept { .. }
            | Self::SubnetFloating { .. }
            | Self::SubnetUsed { .. }
            | Self::Smaller { .. }
            | Self::OtherFamily { .. }
            | Self::OnlyLabels
            | Self::GlobalScale
            | Self::Fixed => CommandErrorKind::InvalidArgument,
        }
    }
}

const fn published(mode: PublishMode) -> &'static str {
    match mode {
        PublishMode::Ingress => "an ingress port",
        PublishMode::Host => "a host-published port",
    }
}

fn plural(noun: &str, names: &[String]) -> String {
    let ending = if names.len() == 1 { "" } else { "s" };
    format!("{noun}{ending}")
}
