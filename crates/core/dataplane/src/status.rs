//! Status of the data plane, for the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use crate::desired::{Desired, Encryption};
use crate::doctor::CheckInput;
use crate::kernel::bpf::Maps;
use crate::kernel::{iptables, requirements};
use crate::lower::encryption::OverlayMtu;
use crate::lower::{self, Facts, Underlay, direct_return, encapsulation};
use crate::ports;
use crate::problem::{Problem, ProblemCode};
use crate::rejection::Object;
use crate::routing::Paths;
use crate::tables::MapUsage;

/// Status of the data plane.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Number of times that changes had to wait while the whole kernel state was read.
    pub full_passes: u64,
    /// Usage of all maps that can fill up. Those that traffic fills are counted at each collection of garbage.
    pub map_usage: Vec<MapUsage>,
    /// `None` until the first state has been applied.
    pub underlay: Option<Underlay>,
    /// Largest inner packet in bytes; `None` until the first state has been applied.
    pub overlay_mtu: Option<u32>,
    /// The same in encrypted networks.
    pub encrypted_mtu: Option<u32>,
    /// Encrypted networks, as they were applied.
    pub encryption: Encryption,
    /// Why the VXLAN device decapsulates packets to this node; `None` if the programs do.
    pub device: Option<String>,
    /// Routes to the other nodes, by underlay address.
    pub node_routes: BTreeMap<IpAddr, NodeRoute>,
    /// The present results of probes for routing without encapsulation.
    pub paths: Paths,
    /// The largest outer packet to each other node in bytes, by underlay address.
    pub path_mtus: BTreeMap<IpAddr, u32>,
    /// Interfaces by attached program; for socket hooks, the cgroup.
    pub programs: BTreeMap<&'static str, BTreeSet<String>>,
    /// Host interface of each attachment, by the endpoint's name.
    pub host_interfaces: BTreeMap<String, String>,
    /// Host interface of each gateway attachment, by the task's namespace.
    pub gateway_interfaces: BTreeMap<PathBuf, String>,
    /// The program that has written the host's firewall, as of the last collection of garbage; `None` without a firewall.
    pub firewall_kind: Option<crate::FirewallKind>,
    /// That firewall with its refusals, as it is now. Only [`crate::Reader::status`] has this.
    pub firewall: Option<crate::HostFirewall>,
    /// Capacity of the flow map.
    pub flow_capacity: u32,
    /// Underlay addresses by node number; 0 is this node.
    pub vteps: BTreeMap<u32, IpAddr>,
    /// Input of [`crate::run_checks`], without map usage.
    pub(crate) check_input: Arc<CheckInput>,
    /// Problems that affect traffic, and those of the last applied state.
    pub problems: Vec<Problem>,
    /// The objects that the last pass left out or applied in part. `problems` has the first ones.
    pub rejected: BTreeMap<Object, Problem>,
}

/// The route to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRoute {
    /// Why the VXLAN device encapsulates the packets; `None` if the programs do.
    pub device: Option<String>,
    /// The egress interface; `None` without a route.
    pub interface: Option<String>,
    /// The next hop.
    pub next_hop: Option<IpAddr>,
}

impl Status {
    /// Replaces the usage of these maps.
    pub(crate) fn note_usage(&mut self, usage: Vec<MapUsage>) {
        for new in usage {
            match self.map_usage.iter_mut().find(|it| it.name == new.name) {
                Some(old) => *old = new,
                None => self.map_usage.push(new),
            }
        }
    }

    pub(crate) fn renew_capacity_warnings(&mut self) {
        self.problems.retain(|it| it.code != ProblemCode::Capacity);
        self.problems
            .extend(self.map_usage.iter().filter_map(MapUsage::warning));
    }

    pub(crate) fn update(&mut self, desired: &Desired, facts: &Facts, maps: &Maps) {
        let underlay = lower::underlay(desired, facts).ok();
        let vteps = maps.vteps.entries().unwrap_or_default().into_iter();
        let names = &facts.names;
        let check_input = CheckInput::of(desired, facts, underlay.clone());
        let mtu = underlay.as_ref().map(|it| OverlayMtu::of(desired, it));
        *self = Self {
            overlay_mtu: mtu.map(|it| it.plain),
            encrypted_mtu: mtu.map(|it| it.encrypted),
            encryption: desired.encryption.clone(),
            underlay,
            device: encapsulation::check_decapsulation(desired, facts)
                .err()
                .map(|reason| reason.to_string()),
            node_routes: node_routes(desired, facts),
            host_interfaces: desired
                .attachments
                .keys()
                .map(|name| (name.clone(), names.attachment(name).to_string()))
                .collect(),
            gateway_interfaces: desired
                .gateways
                .keys()
                .map(|path| (path.clone(), names.gateway(path).to_string()))
                .collect(),
            vteps: vteps
                .filter(|(_, vtep)| !vtep.address.is_unspecified())
                .map(|(number, vtep)| (number, vtep.address.into()))
                .collect(),
            check_input: Arc::new(check_input),
            ..std::mem::take(self)
        };
    }
}

/// Problems that do not keep a state from being applied. Each kind is looked for only when it may have changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Warnings {
    /// Optional changes that the kernel has refused.
    pub(crate) degraded: Vec<Problem>,
    pub(crate) firewalls: Vec<Problem>,
    pub(crate) ports: Vec<Problem>,
}

pub(crate) fn port_warnings(
    desired: &Desired,
    facts: &Facts,
    of_kernel: &mut ports::KernelSockets,
) -> Vec<Problem> {
    let missing = lower::missing_address(desired).into_iter();
    let by_nftables = (desired.masquerade != facts.masquerade).then(|| {
        Problem::new(
            ProblemCode::Feature,
            "nftables masquerades instead of eBPF: this host uses IPsec or an uplink bridge with br_netfilter, a task's network states an outbound address, or the log has an error about a map"
                .to_owned(),
            "`masquerade = \"nftables\"`",
        )
    });
    let own = facts.uplinks.values().flat_map(|uplink| &uplink.addresses);
    let own = BTreeSet::from_iter(own.chain(&facts.loopback.addresses));
    let lacking = BTreeSet::from_iter(
        desired
            .outbound
            .values()
            .filter(|address| !own.contains(address)),
    );
    let lacking = lacking.into_iter().map(|address| {
        Problem::new(
            ProblemCode::Desired,
            format!("tasks of this node have the outbound address {address}, which the node lacks, so they get no replies from the outside"),
            "that address on this node, or a constraint for the node that has it",
        )
    });
    missing
        .chain(lacking)
        .chain(ports::report_conflicts(desired, of_kernel))
        .chain(direct_return::problems(desired, facts))
        .chain(by_nftables)
        .collect()
}

/// Adds netd's rules to iptables where they are missing; returns the warnings that remain.
pub(crate) fn open_firewalls(gateways: &str) -> Vec<Problem> {
    let warnings = requirements::warnings(gateways);
    let is_firewall = |it: &Problem| it.code == ProblemCode::ForeignFirewall;
    // Most hosts have no such firewall, and each look starts a process.
    let missing = (!gateways.is_empty() && warnings.iter().any(is_firewall))
        .then(|| iptables::missing(gateways));
    let Some(missing) = missing.filter(|it| !it.is_empty()) else {
        return warnings;
    };
    for (tool, rule) in missing {
        match iptables::run(tool, &rule) {
            Ok(_) => tracing::info!(tool, rule, "forwarding rule added"),
            Err(error) => tracing::warn!(%error, "cannot add a forwarding rule"),
        }
    }
    requirements::warnings(gateways)
}

fn node_routes(desired: &Desired, facts: &Facts) -> BTreeMap<IpAddr, NodeRoute> {
    let way = |node: &IpAddr| {
        let hop = facts.next_hops.get(node);
        let way = NodeRoute {
            device: encapsulation::native_next_hop(desired, facts, *node)
                .err()
                .map(|reason| reason.to_string()),
            interface: hop.map(|hop| hop.link.to_string()),
            next_hop: hop.map(|hop| hop.address),
        };
        (*node, way)
    };
    desired.vteps.iter().map(way).collect()
}
