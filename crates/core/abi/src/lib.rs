//! Types and functions shared by the eBPF programs and user space: map keys and values, the wire
//! format of the mesh, and packet arithmetic.
//!
//! Everything here is plain data and pure functions, compiled for the kernel by `ebpf` and for user
//! space by `dataplane`. Layouts are `repr(C)` without implicit padding, since the kernel compares
//! keys byte by byte. Unless a field says otherwise, numbers and ports are in host byte order.
#![no_std]

mod address;
mod affinity;
mod algorithm;
mod attachment;
pub mod checksum;
mod collision;
mod drops;
mod firewall;
mod flow;
mod fragment;
pub mod hash;
mod header;
mod load;
mod mac;
mod masquerade;
mod mesh;
mod multicast;
mod node;
mod path;
mod pick;
mod pod;
mod policy;
pub mod presence;
mod probe;
mod quote;
mod rate;
mod routed;
mod segment;
mod service;
mod share;
mod socket;
mod traffic;
mod verdict;
pub mod vxlan;

pub use address::Address;
pub use affinity::{Affinity, AffinityKey, Locality};
pub use algorithm::{Algorithm, Candidate};
pub use attachment::{
    EncryptedNetwork, Endpoint, EndpointKey, EndpointKind, Iface, Network, Vtep, encrypted,
    endpoint, iface, vtep,
};
pub use collision::{PORT_TRIES, other_port};
pub use drops::{DropCounter, DropReason, DropSample};
pub use firewall::{FirewallState, Inquiry, RefusalKey, Refusals};
pub use flow::{
    Delivery, Direction, Flow, FlowKey, FlowState, Seen, Side, TransferCount, delivery,
};
pub use fragment::{FragmentKey, FragmentPorts};
pub use header::{
    Bytes, Family, Fragment, Head, Header, HeaderError, ethertype, icmp, protocol, tcp,
};
pub use load::{Correction, Load, RemoteLoad};
pub use mac::{Mac, ROUTER_MAC};
pub use masquerade::{NatEntry, NatKey, PortRange};
pub use mesh::{DIRECT_RETURN_PROBE, MeshDirection, MeshHeader};
pub use multicast::{Member, MemberKey};
pub use node::{ErrorCredit, LAYOUT, MARK_UNSOLICITED, MOST_NODES, NetId, Settings};
pub use path::{Path, SizeProbe, fragmenter};
pub use pick::{client_hash, connection_hash, cursor_key, pick_index};
pub use policy::{DenialCount, DenialKey, Identity, PrefixKey, ReplyKey, RuleKey};
pub use probe::{Observer, Probe, ProbeRole, TraceRecord, TunnelKey, decision};
pub use quote::Quote;
pub use rate::{Rate, RateKey};
pub use routed::{Lease, LeaseKey, Neighbour, PathProbe, Subnet, SubnetKey};
pub use segment::{SegmentSize, TcpOption, packet_length};
pub use service::{
    AllowedKey, Backend, PublishedKey, Service, ServiceKey, backend_state, service_flag,
};
pub use share::SharedMap;
pub use socket::{
    Netns, NetnsNetwork, SocketRole, SocketTranslation, SocketTranslations, netns, netns_network,
};
pub use traffic::{TrafficCount, TrafficKey};
pub use verdict::{Action, Verdict};
