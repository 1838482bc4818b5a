//! `aya::Pod` for the map types, which user space needs to copy them to and from the kernel.
#![cfg(feature = "user")]

use crate::{
    Address, Affinity, AffinityKey, AllowedKey, Backend, Correction, DenialCount, DenialKey,
    DropCounter, DropSample, EncryptedNetwork, Endpoint, EndpointKey, FirewallState, Flow, FlowKey,
    FragmentKey, FragmentPorts, Identity, Iface, Inquiry, Lease, LeaseKey, Load, Locality, Member,
    MemberKey, NatEntry, NatKey, Neighbour, NetId, Netns, NetnsNetwork, Network, Path, PathProbe,
    PortRange, PrefixKey, Probe, PublishedKey, RefusalKey, Refusals, RuleKey, Service, ServiceKey,
    Settings, SocketTranslation, SocketTranslations, Subnet, SubnetKey, TraceRecord, TrafficCount,
    TrafficKey, Vtep,
};

macro_rules! pod {
    ($($name:ty),+ $(,)?) => {
        $(
            // SAFETY: `repr(C)` or `repr(transparent)` over integers and arrays of them, without
            // padding (each size is asserted beside its type), so every bit pattern is a value and
            // every byte is initialised.
            unsafe impl aya::Pod for $name {}
        )+
    };
}

pod!(
    Member,
    MemberKey,
    Path,
    Address,
    NatEntry,
    NatKey,
    PortRange,
    Affinity,
    AffinityKey,
    AllowedKey,
    Backend,
    Correction,
    DenialCount,
    DenialKey,
    DropCounter,
    DropSample,
    EncryptedNetwork,
    Endpoint,
    EndpointKey,
    FirewallState,
    Inquiry,
    RefusalKey,
    Refusals,
    Flow,
    FlowKey,
    FragmentKey,
    FragmentPorts,
    Identity,
    Iface,
    SocketTranslation,
    SocketTranslations,
    Lease,
    LeaseKey,
    Neighbour,
    PathProbe,
    Subnet,
    SubnetKey,
    Load,
    Locality,
    NetId,
    Netns,
    NetnsNetwork,
    Network,
    PrefixKey,
    Probe,
    PublishedKey,
    RuleKey,
    Service,
    ServiceKey,
    Settings,
    TraceRecord,
    TrafficCount,
    TrafficKey,
    Vtep,
);
