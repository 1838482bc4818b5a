//! The topology of a cluster: its networks, tasks and services, with every reference resolved and every address decided.
//!
//! [`validate`] makes one from a file. [`record`] defines the records by which a node publishes its part, and [`cluster`]
//! joins those of all nodes. There are no files, sockets, clocks or random numbers, and nothing depends on the order of
//! a hash: the same input gives the same topology on every node.
#![forbid(unsafe_code)]

pub mod cluster;
pub mod loads;
mod local;
mod object;
mod part;
mod problem;
pub mod raw;
pub mod record;
mod topology;
mod validate;

pub use local::{
    LocalBridge, LocalConflict, LocalContainer, LocalNetwork, LocalPart, LocalPlace, LocalPort,
};
pub use object::ObjectName;
pub use part::{NodePart, NodeSteering, PartEndpoint, PartNetwork, PartService};
pub use problem::{OtherRange, Position, ProblemKind};
pub use topology::{
    Backend, BackendKind, Changes, Endpoint, Frontend, FrontendKind, HOSTNAME_LENGTH, Ingress,
    LocalBlocks, LocalInterface, LocalInterfaces, Network, Node, Published, Routing, Scope,
    Service, Slot, Task, TaskId, ThinEndpoint, Topology, is_canary, owner, service_identity,
};
pub use validate::{NAMESPACES, Place, complete, validate};

/// The part of the reserved range (RFC 1112 §4) in which gateway blocks of large clusters may be. No network routes it.
pub const LARGE_GATEWAY_POOL: ipnetwork::Ipv4Network =
    ipnetwork::Ipv4Network::new_checked(std::net::Ipv4Addr::new(248, 0, 0, 0), 6)
        .expect("it is a prefix");
