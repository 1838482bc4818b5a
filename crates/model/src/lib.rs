//! The cluster's nouns: validated names, numbers and addresses, and the topology made of them.
//!
//! Everything here is a value. Input arrives as [`raw::Topology`], whoever read it; [`validate`]
//! turns it into a [`Topology`] in which every reference resolves and every address is decided, or
//! into the complete list of what is wrong with it. There are no files, sockets, clocks or random
//! numbers, and nothing depends on the order of a hash: the same input gives the same topology on
//! every node.
#![forbid(unsafe_code)]

mod balancing;
mod carrier;
mod chain;
pub mod edge;
mod family;
mod host;
mod id;
mod local;
mod name;
pub mod policy;
mod port;
mod problem;
mod quantity;
pub mod raw;
mod sources;
pub mod spec;
pub mod steering;
mod topology;
mod validate;
mod vni;

pub use balancing::{
    Affinity, Algorithm, BackendId, BackendState, BadAffinity, Balancing, ServiceEndpoint,
    ServiceId, UnknownAlgorithm, UnknownState,
};
pub use carrier::{Carrier, UnknownCarrier};
pub use chain::chain;
pub use family::{Family, PerFamily};
pub use host::{HostNetworks, is_private_range};
pub use id::{BadId, Id};
pub use local::{
    LocalBlocks, LocalBridge, LocalConflict, LocalContainer, LocalInterface, LocalInterfaces,
    LocalNetwork, LocalPart, LocalPlace, LocalPort,
};
pub use name::{Alias, BadName, EndpointName, NetworkName, NodeName, ServiceName};
pub use port::{BadPort, Port, Protocol, UnknownProtocol};
pub use problem::{OtherRange, Position, Problem, ProblemKind};
pub use quantity::{DurationError, DurationSyntax, SizeError, parse_duration, parse_size};
pub use sources::{BadSources, Sources};
pub use topology::{
    Backend, BackendKind, Endpoint, EndpointMode, Frontend, FrontendKind, Ingress, Network, Node,
    PortMapping, PublishMode, Published, Returns, Scope, Service, Task, TaskId, Topology,
    UnknownEndpointMode,
};
pub use validate::{NAMESPACES, Place, complete, kept_ranges, validate};
pub use vni::{BadVni, Vni};
