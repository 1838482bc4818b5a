//! Host checks of `netctl doctor`.
//!
//! Each check is a function from [`CheckInput`] to findings; [`CHECKS`] lists them. Checks read the
//! host and never modify it.

mod clients;
mod firewall;
mod host;
mod network;
mod routing;
mod tables;
mod tunnel;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use crate::desired::Desired;
use crate::kernel::bpf::Maps;
use crate::kernel::tunnel_ping::PingTarget;
use crate::lower::encryption::OverlayMtu;
use crate::lower::routing::{Routing, segment};
use crate::lower::{self, Facts, Underlay};
use crate::ports::PortClaims;
use crate::routing::Paths;
use crate::tables::MapUsage;

/// Result of one check for one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The check's name: lowercase words joined by hyphens.
    pub check: &'static str,
    /// The object checked: an interface, a node's underlay address, a map; empty for the host.
    pub about: String,
    /// The severity.
    pub verdict: Verdict,
    /// The finding, one sentence, lowercase, no full stop.
    pub message: String,
    /// The remedy, likewise; empty if none is needed.
    pub advice: String,
}

/// Severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No problem.
    Ok,
    /// Degraded: slow, incomplete or soon to fail.
    Warn,
    /// Broken.
    Fail,
}

/// Input of the checks: the host resources that netd uses. Empty until a topology has been applied.
#[derive(Clone, Debug, Default)]
pub struct CheckInput {
    /// The interface that carries the tunnel.
    pub(crate) underlay: Option<Underlay>,
    /// Largest inner packet in bytes.
    pub(crate) overlay_mtu: Option<u32>,
    /// MTUs of the host's own interfaces that have addresses.
    pub(crate) uplinks: BTreeMap<String, u32>,
    /// Underlay addresses of the other nodes.
    pub(crate) peers: BTreeSet<IpAddr>,
    /// Whether ports are published, and whether one of them uses direct server return.
    pub(crate) publishes: bool,
    pub(crate) returns_direct: bool,
    pub(crate) claims: PortClaims,
    /// UDP port of encrypted networks, if there are any.
    pub(crate) tunnel_port: Option<u16>,
    /// Name prefix of the gateway attachments' interfaces; empty if the host forwards for none.
    pub(crate) gateways: String,
    pub(crate) map_usage: Vec<MapUsage>,
    /// The nftables table that restricts forwarding to tasks, if any.
    pub(crate) guard: Option<String>,
    /// The uplinks with other nodes on their segments.
    pub(crate) segments: BTreeSet<String>,
    pub(crate) routing: Routing,
    /// The bridges with addresses that pass their frames to netfilter.
    pub(crate) netfilter_bridges: Vec<String>,
    /// The ports with which the programs masquerade, and the number of packets that have found none.
    pub(crate) masquerade: Option<(abi::PortRange, u64)>,
    pub(crate) paths: Paths,
    /// The largest outer packet to each other node, in bytes.
    pub(crate) path_mtus: BTreeMap<IpAddr, u32>,
    /// Tasks on other nodes to ping through the tunnel.
    pub(crate) targets: Vec<PingTarget>,
    /// Mount point of the BPF file system.
    pub(crate) bpffs: PathBuf,
}

type Check = fn(&CheckInput) -> Vec<Finding>;

/// The checks, in the order of their output.
const CHECKS: [Check; 19] = [
    host::kernel,
    host::mounts,
    host::jit,
    host::forwarding,
    host::rp_filter,
    host::reserved_ports,
    host::conntrack,
    host::masquerade,
    host::bridges,
    host::neighbours,
    network::mtu,
    network::offloads,
    network::reach,
    tunnel::reach,
    routing::check,
    network::direct_return,
    firewall::foreign,
    firewall::source_nat,
    firewall::ports,
];

/// Runs every check. Blocks the thread for about a second if nodes do not answer. Must be called in
/// the node's network namespace.
#[must_use]
pub fn run_checks(check_input: &CheckInput) -> Vec<Finding> {
    let mut findings: Vec<Finding> = CHECKS.iter().flat_map(|check| check(check_input)).collect();
    findings.extend(clients::check(check_input));
    findings.extend(tables::check_usage(check_input));
    findings
}

impl CheckInput {
    /// Input for a host without a running data plane; `bpffs` is the mount point of the BPF file
    /// system.
    #[must_use]
    pub fn bare(bpffs: PathBuf) -> Self {
        Self {
            bpffs,
            ..Self::default()
        }
    }

    pub(crate) fn of(desired: &Desired, facts: &Facts, underlay: Option<Underlay>) -> Self {
        let used = facts
            .uplinks
            .iter()
            .filter(|(_, it)| !it.addresses.is_empty());
        let gateways = if desired.gateways.is_empty() {
            String::new()
        } else {
            facts.forwarded_gateways()
        };
        Self {
            overlay_mtu: underlay
                .as_ref()
                .map(|it| OverlayMtu::of(desired, it).plain),
            underlay,
            netfilter_bridges: used
                .clone()
                .filter(|(_, it)| it.has_netfilter)
                .map(|(name, _)| name.to_string())
                .collect(),
            uplinks: used
                .map(|(name, uplink)| (name.to_string(), uplink.mtu))
                .collect(),
            peers: desired.vteps.clone(),
            publishes: !desired.published.is_empty(),
            returns_direct: desired.published.values().any(|it| it.returns_direct),
            claims: PortClaims::of(desired),
            masquerade: facts.masquerade.map(|it| (it, 0)),
            segments: desired
                .vteps
                .iter()
                .filter_map(|it| segment(desired, facts, *it))
                .map(ToString::to_string)
                .collect(),
            routing: lower::routing::lower(desired, facts),
            tunnel_port: Some(desired.encryption.port).filter(|port| *port > 0),
            gateways,
            guard: facts.guard.as_ref().map(|_| facts.names.table()),
            ..Self::default()
        }
    }
}

impl CheckInput {
    /// Adds the sizes of the paths, and the tasks of the present state: they come and go.
    pub(crate) fn completed(
        &self,
        bpffs: PathBuf,
        desired: Option<&Desired>,
        maps: &Maps,
        path_mtus: BTreeMap<IpAddr, u32>,
    ) -> Self {
        let targets = desired
            .zip(self.underlay.as_ref())
            .map(|(desired, underlay)| {
                tunnel::targets(desired, OverlayMtu::of(desired, underlay), &path_mtus)
            });
        Self {
            bpffs,
            targets: targets.unwrap_or_default(),
            path_mtus,
            masquerade: self.masquerade.map(|(ports, _)| {
                (
                    ports,
                    maps.dropped(abi::DropReason::PortsExhausted)
                        .iter()
                        .flatten()
                        .map(|it| it.count)
                        .sum(),
                )
            }),
            ..self.clone()
        }
    }
}

impl Finding {
    fn ok(check: &'static str, about: &str, message: impl Into<String>) -> Self {
        Self {
            check,
            about: about.to_owned(),
            verdict: Verdict::Ok,
            message: message.into(),
            advice: String::new(),
        }
    }

    fn warn(
        check: &'static str,
        about: &str,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            verdict: Verdict::Warn,
            advice: advice.into(),
            ..Self::ok(check, about, message)
        }
    }

    fn fail(
        check: &'static str,
        about: &str,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            verdict: Verdict::Fail,
            ..Self::warn(check, about, message, advice)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_run_without_a_data_plane() {
        let findings = run_checks(&CheckInput::bare("/sys/fs/bpf".into()));
        for check in ["kernel", "forwarding", "firewall", "underlay"] {
            assert!(
                findings.iter().any(|it| it.check == check),
                "{check} in {findings:?}"
            );
        }
        for it in &findings {
            assert!(
                !it.message.is_empty() && !it.message.ends_with('.'),
                "{it:?}"
            );
            assert_eq!(it.advice.is_empty(), it.verdict == Verdict::Ok, "{it:?}");
        }
    }
}
