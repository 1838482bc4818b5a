//! Translates the desired state into the kernel state: pure.

pub(crate) mod admission;
pub(crate) mod direct_return;
pub(crate) mod encapsulation;
pub(crate) mod encryption;
mod firewall;
mod fragmenter;
pub(crate) mod ipsec;
mod node;
mod pairs;
pub(crate) mod resolv_conf;
pub(crate) mod routing;
pub(crate) mod settings;
mod sockets;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use abi::{Address, PortRange};

use crate::backend_table::Limits;
use crate::desired::Desired;
use crate::kernel_state::{Firewall, Guard, Hook, KernelState, Program, SocketHook, Tunnel};
use crate::lower::direct_return::DirectReturn;
use crate::lower::encapsulation::{Medium, NextHop};
use crate::lower::encryption::OverlayMtu;
use crate::names::{LinkName, Names};
use crate::problem::{Problem, ProblemCode};
use crate::tables::LinkRef;

pub(crate) use node::missing_address;

/// Properties of the node that the translation depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    pub(crate) names: Names,
    /// The node's own interfaces, except loopback, with their addresses.
    pub(crate) uplinks: BTreeMap<LinkName, Uplink>,
    pub(crate) loopback: Loopback,
    /// The device of the encrypted underlay, if it is up.
    pub(crate) encrypted: Option<Medium>,
    /// The cookie of the node's namespace; `None` if unknown.
    pub(crate) cookie: Option<u64>,
    /// The cookies of tasks' namespaces, as far as they can be entered.
    pub(crate) cookies: BTreeMap<PathBuf, u64>,
    /// The node numbers in use.
    pub(crate) vteps: BTreeMap<u32, Address>,
    /// Length limits of backend tables: they depend on all services, also for an edit of one.
    pub(crate) table_limits: Limits,
    /// Next hops to other nodes by address; missing for nodes without a route.
    pub(crate) next_hops: BTreeMap<IpAddr, NextHop>,
    /// Whether the programs can encapsulate packets on this host, or why not.
    pub(crate) native: Result<(), String>,
    /// Results of the direct return test by node.
    pub(crate) direct: BTreeMap<IpAddr, DirectReturn>,
    /// `net.ipv4.ip_local_reserved_ports` before netd changed it.
    pub(crate) reserved_ports: String,
    /// Whether the node forwarded IPv6 before netd; `None` without IPv6.
    pub(crate) forwarded_v6: Option<bool>,
    /// The forwarding restriction.
    pub(crate) guard: Option<Guard>,
    pub(crate) forwarding: Forwarding,
    /// The ports with which the programs masquerade; `None` if nftables does.
    pub(crate) masquerade: Option<PortRange>,
}

impl Facts {
    /// The name prefix of the gateway attachments; empty if the host's forward rules do not see their packets.
    pub(crate) fn forwarded_gateways(&self) -> String {
        if self.masquerade.is_some() {
            String::new()
        } else {
            self.names.gateway_prefix()
        }
    }
}

/// Where netd enables forwarding. It never takes that back while it runs: others may have come to rely on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forwarding {
    /// On all interfaces.
    All,
    /// On loopback, which forwards nothing but lets the programs look up routes.
    Loopback,
    /// First the one, then all.
    Both,
}

/// An interface of the host that netd did not create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Uplink {
    /// In bytes.
    pub(crate) mtu: u32,
    /// Its addresses that the node answers beyond the link.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// Those of global scope, in the kernel's order: the primary one first.
    pub(crate) sources: Vec<IpAddr>,
    pub(crate) medium: Medium,
    pub(crate) is_up: bool,
    /// Whether it is a bridge whose packets pass the host's firewall before the programs see them.
    pub(crate) has_netfilter: bool,
    /// Whether it is a port of a bridge, a bond or similar.
    pub(crate) is_port: bool,
    /// Whether it is a port of a VRF, with its own routes.
    pub(crate) is_in_vrf: bool,
    /// Whether it accepted router advertisements before netd, that is, while not forwarding.
    pub(crate) accepts_ra: bool,
}

impl Uplink {
    /// The program to attach. Interfaces without addresses may also receive packets for the node,
    /// for example to an address on loopback.
    fn program(&self) -> Option<Program> {
        if self.is_port || (self.addresses.is_empty() && !self.is_up) {
            return None;
        }
        match self.medium {
            Medium::Ethernet | Medium::Layered => Some(Program::FromUplink),
            Medium::RawIp => Some(Program::FromUplinkIp),
            Medium::Other => None,
        }
    }
}

/// The loopback interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Loopback {
    /// Its name; `None` when there is none.
    pub(crate) name: Option<LinkName>,
    /// Its addresses that are reachable from other hosts.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// Whether the IP stack accepts packets from other hosts on it.
    pub(crate) is_open: bool,
}

/// The interface that carries the tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Underlay {
    /// Its name.
    pub interface: String,
    /// The node's address on it.
    pub address: IpAddr,
    /// Its MTU in bytes.
    pub mtu: u32,
}

/// Minimum MTU of IPv6.
const LEAST_MTU: u32 = 1280;

/// Computes the desired kernel state.
///
/// # Errors
/// Lists every error in the desired state.
pub(crate) fn lower(desired: &Desired, facts: &Facts) -> Result<KernelState, Vec<Problem>> {
    let mut problems = Vec::new();
    let mtu = match underlay(desired, facts) {
        Ok(underlay) => OverlayMtu::of(desired, &underlay),
        Err(problem) => {
            problems.push(problem);
            OverlayMtu::LEAST
        }
    };
    let mut kernel_state = KernelState {
        tunnel: Some((
            facts.names.tunnel(),
            Tunnel {
                port: desired.data_path_port,
                mtu: mtu.plain,
                up: true,
                external: true,
            },
        )),
        files: resolv_conf::files(desired, &facts.names),
        ..KernelState::default()
    };
    pairs::lower(desired, facts, mtu, &mut kernel_state, &mut problems);
    kernel_state.tables = tables::lower(desired, facts, mtu, &mut problems);
    kernel_state.hooks = hooks(facts, &kernel_state);
    Host::of(desired, facts).put(&mut kernel_state);
    // The kernel limits the number of programs per hook: attach them only if needed.
    if !kernel_state.tables.netns.is_empty() {
        kernel_state.sockets = SocketHook::ALL.into();
    }
    if problems.is_empty() {
        Ok(kernel_state)
    } else {
        Err(problems)
    }
}

/// The part of the kernel state that depends on all published ports or all tasks, and so not on a slice of them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Host {
    sysctls: BTreeMap<String, String>,
    firewall: Option<Firewall>,
    has_addressed_ports: bool,
}

impl Host {
    pub(crate) fn of(desired: &Desired, facts: &Facts) -> Self {
        Self {
            sysctls: settings::lower(desired, facts),
            firewall: firewall::lower(desired, facts),
            has_addressed_ports: desired
                .published
                .keys()
                .any(|it| !it.address.is_unspecified()),
        }
    }

    pub(crate) fn put(&self, state: &mut KernelState) {
        (state.sysctls, state.firewall) = (self.sysctls.clone(), self.firewall.clone());
        if let Some(settings) = &mut state.tables.settings {
            settings.value.addressed_ports = self.has_addressed_ports.into();
        }
    }
}

/// Finds the interface that has the node's underlay address.
pub(crate) fn underlay(desired: &Desired, facts: &Facts) -> Result<Underlay, Problem> {
    let mut uplinks = facts.uplinks.iter();
    let uplink = uplinks.find(|(_, uplink)| uplink.addresses.contains(&desired.address));
    let uplink = uplink.map(|(name, uplink)| (name, uplink.mtu));
    let loopback = facts.loopback.name.as_ref();
    let loopback = loopback.filter(|_| facts.loopback.addresses.contains(&desired.address));
    uplink
        .or_else(|| Some((loopback?, least_mtu(facts))))
        .map(|(name, mtu)| Underlay {
            interface: name.to_string(),
            address: desired.address,
            mtu,
        })
        .ok_or_else(|| {
            Problem::new(
                ProblemCode::Underlay,
                format!("no interface has the node's address {}", desired.address),
                "an interface that is up and has it",
            )
        })
}

/// The smallest MTU of all interfaces that may lead to other nodes, ignoring those too small for
/// any overlay.
fn least_mtu(facts: &Facts) -> u32 {
    const ETHERNET: u32 = 1500;
    let uplinks = facts.uplinks.values().filter(|it| it.program().is_some());
    let mtus = uplinks.map(|uplink| uplink.mtu);
    mtus.filter(|mtu| *mtu >= LEAST_MTU)
        .min()
        .unwrap_or(ETHERNET)
}

fn hooks(facts: &Facts, kernel_state: &KernelState) -> BTreeSet<Hook> {
    let hook = |link: &LinkName, program| Hook {
        link: LinkRef::Named(link.clone()),
        program,
    };
    let mut hooks = BTreeSet::new();
    hooks.extend(
        kernel_state
            .tunnel
            .iter()
            .map(|(name, _)| hook(name, Program::FromOverlay)),
    );
    for name in kernel_state.pairs.keys() {
        hooks.insert(hook(name, Program::FromTask));
        if name.as_str().starts_with(&facts.names.gateway_prefix()) {
            hooks.insert(hook(name, Program::ToTask));
        }
    }

    hooks.extend(
        kernel_state
            .tables
            .encrypted_device()
            .cloned()
            .map(|link| Hook {
                link,
                program: Program::FromUplink,
            }),
    );
    for (name, uplink) in &facts.uplinks {
        hooks.extend(uplink.program().map(|program| hook(name, program)));
    }
    hooks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_type_selects_the_program() {
        let addressed = Uplink {
            addresses: BTreeSet::from(["192.0.2.1".parse().unwrap()]),
            medium: Medium::Ethernet,
            ..Uplink::default()
        };
        let program = |change: fn(&mut Uplink)| {
            let mut uplink = addressed.clone();
            change(&mut uplink);
            uplink.program()
        };
        assert_eq!(program(|_| {}), Some(Program::FromUplink));
        let bare = program(|it| it.medium = Medium::RawIp);
        assert_eq!(bare, Some(Program::FromUplinkIp));
        assert_eq!(program(|it| it.is_port = true), None);
        assert_eq!(program(|it| it.addresses.clear()), None);
        let unnumbered = program(|it| {
            it.addresses.clear();
            it.is_up = true;
        });
        assert_eq!(unnumbered, Some(Program::FromUplink));
    }
}
