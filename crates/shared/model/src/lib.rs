//! The cluster's nouns: validated names, numbers, addresses and specifications.
//!
//! Everything here is a value. There are no files, sockets, clocks or random numbers.
#![forbid(unsafe_code)]

mod balancing;
mod carrier;
mod chain;
pub mod edge;
mod exposure;
mod failure;
mod family;
pub mod firewall;
mod host;
mod id;
mod name;
pub mod persistent;
pub mod policy;
mod port;
mod quantity;
pub mod route;
mod sources;
pub mod spec;
pub mod steering;
pub mod subnet;
pub mod traffic;
mod vni;

pub use balancing::{
    Affinity, Algorithm, BackendId, BackendState, BadAffinity, Balancing, ServiceEndpoint,
    ServiceId, UnknownAlgorithm, UnknownState,
};
pub use carrier::{Carrier, UnknownCarrier};
pub use chain::chain;
pub use exposure::{EndpointMode, PortMapping, PublishMode, Returns, UnknownEndpointMode};
pub use failure::{Failure, Line};
pub use family::{Family, PerFamily};
pub use host::{CONTROL_SEGMENT, HostNetworks, is_private_range, is_public};
pub use id::{BadId, Id};
pub use name::{Alias, BadName, EndpointName, NetworkName, NodeName, ServiceName};
pub use port::{BadPort, FIRST_EPHEMERAL, Port, Protocol, UnknownProtocol};
pub use quantity::{DurationError, DurationSyntax, SizeError, parse_duration, parse_size};
pub use sources::{BadSources, Sources};
pub use subnet::kept_ranges;
pub use vni::{BadVni, Vni};
