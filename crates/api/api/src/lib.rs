//! netd's local API: its operations ([`NodeApi`]), the values that travel over its unix socket, and its client.
//!
//! Every noun has one file with its wire type. Keys are PascalCase, as in the Docker Engine API, so
//! that Go templates (`{{.Name}}`) fit; every key is always present, absent values are `null` or
//! empty. Values that a client decides by are enums; values that it only shows are strings, so that
//! a newer netd can say something new. Nothing here knows how the values come to be.

#![forbid(unsafe_code)]

mod archive;
mod backup;
pub mod body;
mod build;
pub mod ignore;
#[macro_use]
pub mod cluster;
mod access;
mod action;
mod caller;
mod catalog;
mod changes;
mod client;
mod convergence;
mod detach;
mod dns;
mod doctor;
mod drop;
mod edge;
mod encryption;
mod endpoint;
mod error;
mod event;
mod feed;
mod flow;
mod host;
mod image;
mod key;
mod local;
mod member;
mod metrics;
mod names;
mod network;
pub mod operations;
mod overview;
pub mod path;
mod plain;
mod policy;
mod port;
mod probe;
mod problems;
mod protocol;
mod proxy;
mod publish;
mod requests;
mod resource;
mod route;
mod stack;
mod status;
mod streams;
mod timestamp;
mod trace;
mod traffic;
mod upkeep;
mod vip;
mod volume;

pub use access::*;
pub use action::OperatorAction;
pub use archive::{Archive, archive, read_archive};
pub use backup::*;
pub use build::{BuildEvent, BuildLimits, BuildSpec};
pub use caller::Caller;
pub use catalog::*;
pub use changes::{Mark, Subject};
pub use client::{Client, Dialing, Stream};
pub use convergence::{Convergence, Holder};
pub use detach::{BadDetachKeys, DetachKeys};
pub use dns::{DnsAnswer, DnsCounts, DnsQuestion, DnsRecord, DnsStatus};
pub use doctor::{Finding, Verdict};
pub use drop::{DropCount, DropSample};
pub use edge::*;
pub use encryption::{EncryptedPeer, Encryption};
pub use endpoint::{Acknowledged, Endpoint, EndpointState};
pub use error::{ClientError, ErrorBody, Reason};
pub use event::{Event, History, HistoryQuery};
pub use feed::{Feed, Feeder};
pub use flow::{Flow, FlowState, Transfer};
pub use host::Host;
pub use image::{
    Accepted, BlobProgress, Image, ImageOutline, ImagePull, ImageStep, ImageTag, Pruned, PullEvent,
    RegistryCheck,
};
pub use key::KeyRotation;
pub use local::{
    Commit, Connecting, Container, ContainerPort, ContainerSpec, ContainerState, ContainerUpdate,
    DiskSize, Exec, FileChange, FileChangeKind, FileStat, HealthTest, HealthTests, InterfaceSpec,
    Process, ProcessTable, RestartPolicy, Stop, Traffic, Usage,
};
pub use member::{Departure, Member, MemberState};
pub use metrics::*;
pub use model::{DurationError, DurationSyntax, SizeError, parse_duration, parse_size};
pub use names::free_name;
pub use network::{Network, NetworkDetail, NetworkSettings};
pub use operations::{NodeApi, Pending, SharedApi};
pub use overview::*;
pub use plain::plain;
pub use policy::*;
pub use port::{Port, PortFirewallChange, PortMode, PortRuleChange};
pub use probe::{Probe, ProbeAnswer, ProbeSent, ProbeWait, Sighting, SightingKind, Watched};
pub use problems::*;
pub use protocol::Protocol;
pub use proxy::*;
pub use requests::{HttpCounters, HttpCounts, HttpRow, HttpTraffic};
pub use resource::{DataKind, Resource};
pub use route::{HttpRoute, HttpRoutes, ROUTES_LABEL, RouteEntry};
pub use stack::*;
pub use status::{
    Audit, Counts, HostFirewall, NodeState, Problem, Program, RefusedPort, Repair, Status,
    Topology, TopologyError, Underlay, Vtep,
};
pub use streams::{Frames, InputStream, Output, OutputStream, Streams, streams};
pub use timestamp::Timestamp;
pub use trace::{Hop, Next, Step, Trace, TraceQuestion, TraceVerdict};
pub use traffic::*;
pub use upkeep::*;
pub use vip::{Backend, BackendState, PublishedPort, Vip, VipPort};
pub use volume::{Volume, VolumeMove, VolumeNames, VolumeOwner, VolumeSpec};
