//! Names the host's firewall by its tables and chains, for messages and their commands.

use std::fmt;

use crate::kernel::iptables;
use crate::kernel::nft::{self, Chain};
use crate::{names, ports};

/// The hooks that a packet passes on its way to a process of the host.
const HOOKS: [&str; 3] = ["ingress", "prerouting", "input"];
/// ufw has this chain only while it is enabled.
const UFW_CHAIN: &str = "ufw-user-input";

/// The program that has written the host's rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirewallKind {
    /// ufw, with either variant of iptables.
    Ufw,
    /// firewalld.
    Firewalld,
    /// iptables.
    Iptables {
        /// Whether it is the variant that does not use nftables.
        is_legacy: bool,
    },
    /// nftables, with the family, table and name of the chain that most likely decides.
    Nftables(String),
    /// Chains of nftables and a table `filter` of legacy iptables. A client has to pass both.
    WithLegacy(Box<Self>),
    /// An eBPF program, or rules that cannot be listed.
    Unknown,
}

const LEGACY: FirewallKind = FirewallKind::Iptables { is_legacy: true };

impl FirewallKind {
    /// `None` if no chain of another program sees received packets. Starts processes.
    pub(super) fn identify(has_legacy_tables: bool) -> Option<Self> {
        let Ok(chains) = nft::chains() else {
            return Some(Self::Unknown);
        };
        let has_ufw = |tool| iptables::run(tool, &format!("-S {UFW_CHAIN}")).is_ok();
        if iptables::legacy_tools().any(has_ufw) {
            return Some(Self::Ufw);
        }
        match (Self::of_chains(&chains), iptables::legacy_tools().next()) {
            (Some(kind), Some(_)) => Some(Self::WithLegacy(Box::new(kind))),
            (kind, _) => kind.or(has_legacy_tables.then_some(LEGACY)),
        }
    }

    fn of_chains(chains: &[Chain]) -> Option<Self> {
        let is_set = |field: &Option<String>, value| field.as_deref() == Some(value);
        let deciding = chains
            .iter()
            .filter(|chain| !names::is_own_table(&chain.table))
            .filter(|chain| HOOKS.iter().any(|hook| is_set(&chain.hook, *hook)))
            .max_by_key(|chain| {
                (
                    is_set(&chain.policy, "drop"),
                    is_set(&chain.kind, "filter"),
                    is_set(&chain.hook, "input"),
                )
            })?;
        Some(if chains.iter().any(|chain| chain.name == UFW_CHAIN) {
            Self::Ufw
        } else if chains.iter().any(|chain| chain.table == "firewalld") {
            Self::Firewalld
        } else if ["INPUT", "PREROUTING"].contains(&deciding.name.as_str()) {
            Self::Iptables { is_legacy: false }
        } else {
            Self::Nftables(format!(
                "{} {} {}",
                deciding.family, deciding.table, deciding.name
            ))
        })
    }

    /// The command that lets all clients reach a port.
    #[must_use]
    pub fn allow_command(&self, port: u16, protocol: u8) -> String {
        let name = ports::name(protocol, port);
        let keyword = ports::protocol_name(protocol);
        match self {
            Self::Ufw => format!("ufw allow {name}"),
            Self::Firewalld => {
                format!("firewall-cmd --permanent --add-port={name} && firewall-cmd --reload")
            }
            Self::Iptables { is_legacy } => {
                let variant = if *is_legacy { "-legacy" } else { "" };
                let rule = format!("-I INPUT -p {keyword} --dport {port} -j ACCEPT");
                format!("iptables{variant} {rule} && ip6tables{variant} {rule}")
            }
            Self::Nftables(chain) => {
                format!("nft insert rule {chain} {keyword} dport {port} accept")
            }
            Self::WithLegacy(kind) => [kind.as_ref(), &LEGACY]
                .map(|kind| kind.allow_command(port, protocol))
                .join(" && "),
            Self::Unknown => format!("netctl port firewall bypass {name}"),
        }
    }
}

impl fmt::Display for FirewallKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ufw => "ufw",
            Self::Firewalld => "firewalld",
            Self::Iptables { is_legacy: false } => "iptables",
            Self::Iptables { is_legacy: true } => "iptables-legacy",
            Self::Nftables(_) => "nftables",
            Self::WithLegacy(kind) => return write!(f, "{kind} with {LEGACY}"),
            Self::Unknown => "netfilter",
        })
    }
}

#[cfg(test)]
mod tests {
    use abi::protocol;

    use super::*;

    /// Family, table and name; for a base chain also type, hook and policy.
    fn chain(words: &str) -> Chain {
        let mut words = words.split(' ').map(str::to_owned);
        let mut next = || words.next();
        Chain {
            family: next().unwrap(),
            table: next().unwrap(),
            name: next().unwrap(),
            kind: next(),
            hook: next(),
            policy: next(),
        }
    }

    #[test]
    fn each_chain_that_sees_received_packets_is_a_firewall_with_a_command() {
        let docker = "ip nat PREROUTING nat prerouting accept";
        let input = "ip filter INPUT filter input drop";
        let iptables = Some(
            "iptables -I INPUT -p tcp --dport 80 -j ACCEPT && ip6tables -I INPUT -p tcp --dport 80 -j ACCEPT",
        );
        let cases: [(&[&str], _); 9] = [
            (&[], None),
            (
                &["inet netd-main prerouting filter prerouting accept"],
                None,
            ),
            (
                &["ip filter FORWARD filter forward drop", "ip filter DOCKER"],
                None,
            ),
            (&[docker], iptables),
            (&[input, docker], iptables),
            (
                &[input, "ip filter ufw-user-input"],
                Some("ufw allow 80/tcp"),
            ),
            (
                &["inet firewalld filter_INPUT filter input accept"],
                Some("firewall-cmd --permanent --add-port=80/tcp && firewall-cmd --reload"),
            ),
            (
                &[
                    "inet own in filter input drop",
                    "inet f2b-table f2b-chain filter input accept",
                ],
                Some("nft insert rule inet own in tcp dport 80 accept"),
            ),
            (
                &["netdev early card filter ingress accept"],
                Some("nft insert rule netdev early card tcp dport 80 accept"),
            ),
        ];
        for (chains, expected) in cases {
            let kind = FirewallKind::of_chains(&Vec::from_iter(chains.iter().copied().map(chain)));
            let command = kind.map(|kind| kind.allow_command(80, protocol::TCP));
            assert_eq!(command.as_deref(), expected, "{chains:?}");
        }
    }
}
