//! The part of the kernel state that belongs to one instance.
//!
//! The same types describe the desired and the present state; the planner compares them, and the
//! kernel modules read and write them. Interfaces are identified by name, so that a plan can refer
//! to ones that do not exist yet.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use abi::Mac;
use ipnetwork::IpNetwork;

use crate::names::LinkName;
use crate::tables::{LinkRef, Tables};

/// The objects of one instance on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KernelState {
    /// The VXLAN device.
    pub(crate) tunnel: Option<(LinkName, Tunnel)>,
    /// The veth pairs, by the name of the node's end.
    pub(crate) pairs: BTreeMap<LinkName, Pair>,
    /// State of tasks' namespaces, without interfaces.
    pub(crate) namespaces: BTreeMap<PathBuf, Namespace>,
    /// The `resolv.conf` files for `ip netns exec`, with their contents.
    pub(crate) files: BTreeMap<PathBuf, String>,
    /// Sysctls of the node, by path below /proc/sys.
    pub(crate) sysctls: BTreeMap<String, String>,
    /// The nftables table.
    pub(crate) firewall: Option<Firewall>,
    /// Programs attached to interfaces.
    pub(crate) hooks: BTreeSet<Hook>,
    /// The attached socket hooks.
    pub(crate) sockets: BTreeSet<SocketHook>,
    /// The contents of the eBPF maps.
    pub(crate) tables: Tables,
}

/// The VXLAN device, in collect-metadata mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tunnel {
    /// UDP port.
    pub(crate) port: u16,
    /// Largest inner packet in bytes.
    pub(crate) mtu: u32,
    /// Whether it is up.
    pub(crate) up: bool,
    /// Whether it uses per-packet metadata and no learning. False only if another program created
    /// the device.
    pub(crate) external: bool,
}

impl Tunnel {
    /// Whether `self` can be reconfigured to `other` without recreating the device.
    pub(crate) fn is_same_device(self, other: Self) -> bool {
        (self.port, self.external) == (other.port, other.external)
    }
}

/// A veth pair between the node and a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    /// The task's namespace.
    pub(crate) namespace: PathBuf,
    /// Name of the task's end.
    pub(crate) interface: LinkName,
    /// The node's end.
    pub(crate) node: End,
    /// The task's end.
    pub(crate) task: End,
}

/// One end of a veth pair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct End {
    /// Ethernet address.
    pub(crate) mac: Mac,
    /// In bytes.
    pub(crate) mtu: u32,
    /// Whether it is up.
    pub(crate) up: bool,
    /// Addresses, with the prefix length that makes the connected route.
    pub(crate) addresses: BTreeSet<IpNetwork>,
    /// Routes through it.
    pub(crate) routes: BTreeSet<Route>,
    /// Routes that the kernel added with an address, and that have been removed since. Empty in a
    /// desired state.
    pub(crate) lost_routes: BTreeSet<Route>,
    /// Permanent neighbours.
    pub(crate) neighbours: BTreeMap<IpAddr, Mac>,
    /// Per-interface sysctls: "ipv4/rp_filter" stands for net/ipv4/conf/NAME/rp_filter.
    pub(crate) sysctls: BTreeMap<&'static str, String>,
}

/// A route through one interface.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    /// The routing table's number.
    pub(crate) table: u32,
    /// The destination.
    pub(crate) destination: IpNetwork,
    /// The next hop, used as on-link; `None` for a directly connected destination.
    pub(crate) gateway: Option<IpAddr>,
    /// The preferred source address.
    pub(crate) source: Option<IpAddr>,
}

impl Route {
    /// `RT_TABLE_MAIN`.
    pub(crate) const MAIN: u32 = 254;
    /// `RT_TABLE_LOCAL`.
    pub(crate) const LOCAL: u32 = 255;

    /// The routes that the kernel adds with an address of an interface that is up. The local route
    /// of an IPv6 address is omitted: it appears with a delay.
    pub(crate) fn of_address(address: IpNetwork) -> impl Iterator<Item = Self> {
        let host = IpNetwork::from(address.ip());
        let subnet = IpNetwork::new(address.network(), address.prefix()).ok();
        let subnet = subnet.filter(|it| *it != host).map(|it| (Self::MAIN, it));
        let local = address.is_ipv4().then_some((Self::LOCAL, host));
        // The local route first: the kernel accepts only a local address as a source.
        local
            .into_iter()
            .chain(subnet)
            .map(move |(table, destination)| Self {
                table,
                destination,
                gateway: None,
                source: Some(address.ip()).filter(IpAddr::is_ipv4),
            })
    }
}

/// A policy routing rule that selects a table by source address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rule {
    /// The source address.
    pub(crate) from: IpAddr,
    /// The routing table's number.
    pub(crate) table: u32,
    /// Rules with lower numbers apply first.
    pub(crate) priority: u32,
}

/// State of a task's namespace, without interfaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Namespace {
    /// Routing rules.
    pub(crate) rules: BTreeSet<Rule>,
    /// Sysctls, by path below /proc/sys.
    pub(crate) sysctls: BTreeMap<String, String>,
}

/// Contents of the nftables table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Firewall {
    /// Name of the table, of family inet.
    pub(crate) table: String,
    /// `None` if no task has a gateway attachment.
    pub(crate) masquerade: Option<Masquerade>,
    /// `None` if the node forwards all traffic.
    pub(crate) guard: Option<Guard>,
}

/// The masquerading rules for tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Masquerade {
    /// Name prefix of the gateway attachments' interfaces.
    pub(crate) gateways: String,
    /// Source addresses to masquerade.
    pub(crate) sources: BTreeSet<IpNetwork>,
    /// The source addresses that leave as a certain address, each with that address.
    pub(crate) outbound: BTreeMap<IpAddr, IpAddr>,
    /// First and last port available for masquerading.
    pub(crate) ports: (u16, u16),
    /// The packet mark of unsolicited packets.
    pub(crate) mark: u32,
    /// The VXLAN port, whose packets bypass connection tracking: NAT rules make the kernel track
    /// everything else.
    pub(crate) untracked: u16,
    /// dockerd's bridges, which tasks reach only by published ports.
    pub(crate) isolated: BTreeSet<String>,
}

/// Restricts forwarding on a node that did not forward before netd: to the traffic of netd's tasks,
/// and of bridges that other software manages for its containers and virtual machines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Guard {
    /// Name prefix of the gateway attachments' interfaces.
    pub(crate) gateways: String,
    /// Whether IPv4 and IPv6 forwarding were disabled.
    pub(crate) v4: bool,
    pub(crate) v6: bool,
    /// Bridges to external networks: restricted like any other interface.
    pub(crate) bridges: BTreeSet<String>,
    /// Interfaces with IPv4 forwarding enabled individually.
    pub(crate) open: BTreeSet<String>,
}

/// The eBPF programs on interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Program {
    /// Ingress of the node's end of every pair.
    FromTask,
    /// Egress of the node's end of gateway attachments.
    ToTask,
    /// Ingress of the VXLAN device.
    FromOverlay,
    /// Ingress of every other interface of the node that has Ethernet headers.
    FromUplink,
    /// Ingress of every other interface of the node that carries bare IP packets.
    FromUplinkIp,
}

impl Program {
    pub(crate) const ALL: [Self; 5] = [
        Self::FromTask,
        Self::ToTask,
        Self::FromOverlay,
        Self::FromUplink,
        Self::FromUplinkIp,
    ];

    /// The program's name in the object file, in pins and in output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::FromTask => "from_task",
            Self::ToTask => "to_task",
            Self::FromOverlay => "from_overlay",
            Self::FromUplink => "from_uplink",
            Self::FromUplinkIp => "from_uplink_ip",
        }
    }
}

/// The eBPF programs on the cgroup, in the order of attaching: the hooks that hide a translation
/// come before those that translate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum SocketHook {
    Release,
    Receive4,
    Receive6,
    PeerName4,
    PeerName6,
    Send4,
    Send6,
    Connect4,
    Connect6,
    Bind4,
    Bind6,
    Traffic,
}

impl SocketHook {
    pub(crate) const ALL: [Self; 12] = [
        Self::Release,
        Self::Receive4,
        Self::Receive6,
        Self::PeerName4,
        Self::PeerName6,
        Self::Send4,
        Self::Send6,
        Self::Connect4,
        Self::Connect6,
        Self::Bind4,
        Self::Bind6,
        Self::Traffic,
    ];

    /// The program's name in the object file, in pins and in output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Release => "sock_release",
            Self::Receive4 => "recvmsg4",
            Self::Receive6 => "recvmsg6",
            Self::PeerName4 => "getpeername4",
            Self::PeerName6 => "getpeername6",
            Self::Send4 => "sendmsg4",
            Self::Send6 => "sendmsg6",
            Self::Connect4 => "connect4",
            Self::Connect6 => "connect6",
            Self::Bind4 => "bind4",
            Self::Bind6 => "bind6",
            Self::Traffic => "count_traffic",
        }
    }

    /// Its number in `enum bpf_attach_type` of linux/bpf.h.
    pub(crate) const fn attach_type(self) -> u32 {
        match self {
            Self::Traffic => 3,
            Self::Bind4 => 8,
            Self::Bind6 => 9,
            Self::Connect4 => 10,
            Self::Connect6 => 11,
            Self::Send4 => 14,
            Self::Send6 => 15,
            Self::Receive4 => 19,
            Self::Receive6 => 20,
            Self::PeerName4 => 29,
            Self::PeerName6 => 30,
            Self::Release => 34,
        }
    }
}

/// A program on an interface.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hook {
    pub(crate) link: LinkRef,
    pub(crate) program: Program,
}
