//! What can be wrong with a topology.

use std::fmt;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::subnet::NetworkError;
use model::{
    BadAffinity, BadName, BadPort, BadSources, BadVni, EndpointName, Family, NetworkName, NodeName,
    Port, Protocol, ServiceName, UnknownAlgorithm, UnknownCarrier, UnknownEndpointMode,
    UnknownProtocol, UnknownState, Vni,
};

/// What is wrong. `noun` is what the table describes: `node`, `network`, `endpoint`, `service` …
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProblemKind {
    /// A key that has to be there is not.
    #[error("{noun} has no `{key}`")]
    Missing {
        noun: &'static str,
        key: &'static str,
    },
    /// A name with characters that names do not have.
    #[error("`{name}` is not a name: {cause}")]
    BadName { name: String, cause: BadName },
    /// Two of a kind with one name.
    #[error("{noun} `{name}` is already on {first}")]
    DuplicateName {
        noun: &'static str,
        name: String,
        first: Position,
    },
    /// A reference to something that is not in the file.
    #[error("there is no {noun} `{name}`")]
    Unknown { noun: &'static str, name: String },

    /// A number that is no VNI.
    #[error("{number}: {cause}")]
    BadVni { number: i64, cause: BadVni },
    /// Two networks with one VNI.
    #[error("VNI {vni} is already used on {first}")]
    DuplicateVni { vni: Vni, first: Position },

    /// A value that no network can have.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// A string that is no subnet.
    #[error("`{text}` is not a subnet such as 10.0.1.0/24 or fd00:1::/64")]
    BadSubnet { text: String },
    /// No subnet where at least one is needed.
    #[error("{noun} needs a subnet")]
    NoSubnet { noun: &'static str },
    /// Two ranges that have to be apart.
    #[error("{subnet} overlaps {other}: {why}")]
    Overlap {
        subnet: IpNetwork,
        other: Box<OtherRange>,
        why: &'static str,
    },
    /// A pool with fewer blocks than nodes.
    #[error("pool {pool} has no block left for this node: give a larger pool, or `gateway` here")]
    PoolExhausted { pool: IpNetwork },

    /// A string that is no address.
    #[error("`{text}` is not an address such as 10.0.1.2 or fd00:1::2")]
    BadAddress { text: String },
    /// An underlay address that no machine can be reached by.
    #[error("{address} cannot be a node's address: it is not one machine's own")]
    UnusableAddress { address: IpAddr },
    /// Something of another node in a file that is one node's own.
    #[error("node `{node}`: this file is that of node `{own}` alone")]
    ForeignNode { node: String, own: NodeName },
    /// A second node in a file that is one node's own.
    #[error("a second node (the first is on {first}): this file is that of one node alone")]
    SecondNode { first: Position },
    /// What a node that finds others is told otherwise.
    #[error("in gossip mode `{key}` is a setting of netd: `{flag}`")]
    IsSetting {
        key: &'static str,
        flag: &'static str,
    },
    /// An address that nodes which find each other cannot decide each for itself.
    #[error(
        "{noun} has no `{key}` in every subnet of its network: gossip mode does not allocate addresses"
    )]
    AddressNeeded {
        noun: &'static str,
        key: &'static str,
    },
    /// A subnet without a part for each node.
    #[error(
        "{subnet} is too small to have a part for each node: in gossip mode the ingress network has at most 21 bits of prefix, or 117 with IPv6"
    )]
    TooSmallToShare { subnet: IpNetwork },
    /// Nodes with addresses of both families.
    #[error(
        "{address} is {family}, the address of the first node ({first}) is not: all nodes use one family"
    )]
    MixedFamilies {
        address: IpAddr,
        family: Family,
        first: Position,
    },
    /// Two users of one underlay address.
    #[error("{address} is already the address of node `{node}` ({first})")]
    DuplicateNodeAddress {
        address: IpAddr,
        node: NodeName,
        first: Position,
    },
    /// An address outside of its network's subnets.
    #[error("{address} is in no subnet of {network}")]
    OutsideSubnet { address: IpAddr, network: String },
    /// An address of a subnet that nobody may have.
    #[error("{address} is {role} of {subnet}")]
    ReservedAddress {
        address: IpAddr,
        role: &'static str,
        subnet: IpNetwork,
    },
    /// Two users of one address in one network.
    #[error("{address} is already used in {network} on {first}")]
    DuplicateAddress {
        address: IpAddr,
        network: String,
        first: Position,
    },
    /// A subnet without a free address.
    #[error("{subnet} of {network} has no free address left for {user}")]
    SubnetExhausted {
        subnet: IpNetwork,
        network: String,
        user: String,
    },

    /// A string that is no namespace.
    #[error("`{text}` is not a namespace: an absolute path, or a name in /run/netns")]
    BadNamespace { text: String },
    /// A string that is no interface's name.
    #[error(
        "`{text}` is not an interface's name: 1 to 15 characters without space, `/` and `:`, and not `lo`"
    )]
    BadInterface { text: String },
    /// Two interfaces of one name in one namespace.
    #[error("the task's interface `{name}` is already on {first}")]
    DuplicateInterface { name: String, first: Position },
    /// A task attached twice to one network.
    #[error("the task is already attached to network `{network}` on {first}")]
    AttachedTwice {
        network: NetworkName,
        first: Position,
    },
    /// A task attached to networks that overlap.
    #[error(
        "{subnet} of network `{network}` overlaps {other} of network `{attached}`, to which the task is attached on {first}: it could not tell them apart"
    )]
    Ambiguous {
        subnet: IpNetwork,
        network: NetworkName,
        other: IpNetwork,
        attached: NetworkName,
        first: Position,
    },

    /// A number that is no port.
    #[error("{number}: {cause}")]
    BadPort { number: i64, cause: BadPort },
    /// A string that names no protocol.
    #[error("`{text}`: {cause}")]
    UnknownProtocol {
        text: String,
        cause: UnknownProtocol,
    },
    /// A string that names no algorithm.
    #[error("`{text}`: {cause}")]
    UnknownAlgorithm {
        text: String,
        cause: UnknownAlgorithm,
    },
    /// A string that names no carrier.
    #[error("`{text}`: {cause}")]
    UnknownCarrier { text: String, cause: UnknownCarrier },
    /// A number that is no time of affinity.
    #[error("{number}: {cause}")]
    BadAffinity { number: i64, cause: BadAffinity },
    /// A string that names no state of a backend.
    #[error("`{text}`: {cause}")]
    UnknownState { text: String, cause: UnknownState },
    /// A string that names no endpoint mode.
    #[error("`{text}`: {cause}")]
    UnknownEndpointMode {
        text: String,
        cause: UnknownEndpointMode,
    },
    /// VIPs, or what needs them, of a service whose name stands for its tasks.
    #[error(
        "a service with `endpoint_mode = \"dnsrr\"` has no `{key}`: its name stands for its tasks"
    )]
    WithoutVip { key: &'static str },
    /// A number that is no generation.
    #[error("{number}: a generation is a number from 0 on")]
    BadGeneration { number: i64 },
    /// `ports` without a port.
    #[error("`ports` is empty: leave it out to balance every port")]
    NoPorts,
    /// Two ports of one VIP with the same number and protocol.
    #[error("port {port}/{protocol} is already on {first}")]
    DuplicatePort {
        port: Port,
        protocol: Protocol,
        first: Position,
    },
    /// A string that names no way to publish.
    #[error("`{text}` is not a publish mode: use ingress or host")]
    UnknownMode { text: String },
    /// A string that names no way of replies.
    #[error("`{text}` is not a return mode: use via or dsr")]
    UnknownReturn { text: String },
    /// A string that names no relation to the firewall.
    #[error(transparent)]
    Firewall(#[from] model::firewall::BadFirewall),
    /// A list that would leave a published port nowhere.
    #[error("`{key}` is empty: leave it out for all of them")]
    NowherePublished { key: &'static str },
    /// Prefixes that clients cannot be checked by.
    #[error(transparent)]
    BadSources(#[from] BadSources),
    /// A published port that is answered by one family, for clients of the other alone.
    #[error("no client could connect: `from` has no {family} prefix")]
    NoClient { family: Family },
    /// An address on which no client can reach a node.
    #[error("{address} is not an address that clients can connect to")]
    UndialledAddress { address: IpAddr },
    /// Two services that publish the same port at the same place.
    #[error("port {port}/{protocol} is already published by service `{service}` on {first}")]
    DuplicatePublished {
        port: Port,
        protocol: Protocol,
        service: ServiceName,
        first: Position,
    },
    /// A published port on which nodes receive VXLAN.
    #[error("port {port}/udp is the data path port: nodes receive each other's packets there")]
    DataPathPort { port: Port },
    /// Something of the mesh without an ingress network.
    #[error("{what} needs the `[ingress]` network")]
    NoIngress { what: &'static str },

    /// A backend on another network than its service.
    #[error(
        "endpoint `{endpoint}` is on network `{network}`, its service is on `{service_network}`"
    )]
    ForeignBackend {
        endpoint: EndpointName,
        network: NetworkName,
        service_network: NetworkName,
    },
    /// A service's endpoint that is on no network.
    #[error("endpoint `{endpoint}` is on no network, its service is on `{service_network}`")]
    ApartBackend {
        endpoint: EndpointName,
        service_network: NetworkName,
    },
    /// An endpoint named twice by one service.
    #[error("endpoint `{endpoint}` is already a backend of this service on {first}")]
    DuplicateBackend {
        endpoint: EndpointName,
        first: Position,
    },
    /// A number that is no weight.
    #[error("{number}: a weight is a number from 0 to 65535")]
    BadWeight { number: i64 },
}

impl ProblemKind {
    /// The other party of a conflict.
    pub fn other_party(&mut self) -> Option<&mut Position> {
        if let Self::DuplicateName { first, .. }
        | Self::DuplicateVni { first, .. }
        | Self::SecondNode { first, .. }
        | Self::MixedFamilies { first, .. }
        | Self::DuplicateNodeAddress { first, .. }
        | Self::DuplicateAddress { first, .. }
        | Self::DuplicateInterface { first, .. }
        | Self::AttachedTwice { first, .. }
        | Self::Ambiguous { first, .. }
        | Self::DuplicatePort { first, .. }
        | Self::DuplicatePublished { first, .. }
        | Self::DuplicateBackend { first, .. } = self
        {
            Some(first)
        } else if let Self::Overlap { other, .. } = self {
            other.position.as_mut()
        } else {
            None
        }
    }
}

/// The place at which the other party of a conflict is stated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// A line of a file.
    Line(usize),
    /// The key of a record, and its owner.
    Record(Box<str>, NodeName),
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(line) => write!(f, "line {line}"),
            Self::Record(key, owner) => write!(f, "{key} of {owner}"),
        }
    }
}

/// The range that another one overlaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherRange {
    pub(crate) what: &'static str,
    pub(crate) subnet: IpNetwork,
    /// `None` for a default.
    pub(crate) position: Option<Position>,
}

impl fmt::Display for OtherRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.position {
            Some(position) => write!(f, "{} {} ({position})", self.what, self.subnet),
            None => write!(f, "the default for {} {}", self.what, self.subnet),
        }
    }
}
