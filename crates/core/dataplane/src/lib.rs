//! Brings the kernel's networking to a desired state.
//!
//! [`Desired`] describes the target. The kernel modules read the present state, a pure planner
//! computes the changes, in an order that never exposes an incomplete setup to traffic, and `apply`
//! makes them. Start-up, updates and audits all follow these three steps.
#![deny(unsafe_code)]

mod applied;
mod apply;
mod backend_table;
mod change_error;
mod cleanup;
mod crowding;
mod denials;
mod desired;
mod doctor;
mod edit;
mod encrypted_device;
pub mod floating;
mod grace;
mod handle;
mod host;
mod host_firewall;
mod host_routes;
mod kernel;
mod kernel_state;
mod lock;
mod lower;
mod multicast;
mod names;
mod namespace;
mod next_hops;
mod observe;
mod path_sizes;
mod plan;
pub mod policy;
mod ports;
pub mod probe;
mod problem;
mod read;
mod reader;
mod record;
mod rejection;
mod repair;
mod resolver;
mod route_mtus;
mod routing;
mod slice;
mod stale_sockets;
mod status;
mod tables;
mod tampering;
pub mod trace;
pub mod traffic;
mod watch;

pub use abi::{
    Algorithm, DropReason, FlowState, Identity, Load, NetId, PortRange, Rate, RemoteLoad,
};
pub use cleanup::{Cleanup, CleanupReport, DAEMON_STATE_DIR, cleanup};
pub use denials::{Denial, DenialReading};
pub use desired::*;
pub use doctor::{CheckInput, Finding, Verdict, run_checks};
pub use encrypted_device::EncryptedDevice;
pub use grace::ShortGrace;
pub use handle::{
    ApplyError, Audit, AuditOutcome, Dataplane, GARBAGE_INTERVAL, OpenError, Report, Settings,
};
pub use host_firewall::{FirewallKind, HostFirewall, RefusedPort};
pub use host_routes::host_prefixes;
pub use kernel::bpf::AttachMethod;
#[cfg(any(test, feature = "recycling"))]
pub use kernel::bpf::recycling;
pub use kernel::heap::trim_heap;
pub use lower::Underlay;
pub use lower::resolv_conf::RESOLVER_ADDRESS;
pub use names::{mac_of, mac_text};
pub use namespace::{Namespace, NamespaceError, name_servers};
pub use problem::{Problem, ProblemCode};
pub use read::{Drop, Flow, ReadError, Sample};
pub use reader::Reader;
pub use rejection::Object;
pub use resolver::{ListenError, ResolverSockets, open_resolver_sockets};
pub use routing::{NotRouted, Paths};
pub use status::{NodeRoute, Status};
pub use tables::MapUsage;
pub use tampering::Tampering;
pub use watch::Events;
