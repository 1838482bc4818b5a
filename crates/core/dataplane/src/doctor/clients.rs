//! Access restrictions of published ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use abi::protocol;
use ipnetwork::IpNetwork;

use super::{CheckInput, Finding};
use crate::kernel::netlink::{self};
use crate::lower::ipsec::Direction;
use crate::lower::ipsec::Policy;
use crate::ports::{PortClaims, name};

const CHECK: &str = "clients";

/// Reports client lists, and published ports that no client may connect to.
pub(super) fn check(input: &CheckInput) -> Vec<Finding> {
    let claims = &input.claims;
    let mut findings = lists(claims);
    if input.publishes {
        let policies = netlink::policies().unwrap_or_default();
        let own = input.underlay.as_ref().map(|it| it.address);
        findings.extend(unencrypted(&policies, own, &input.peers));
    }
    findings
}

/// Clients for whom the host has an IPsec policy, which does not apply to replies of published ports.
/// Packets between nodes are encrypted: the VXLAN device sends them.
fn unencrypted(policies: &[Policy], own: Option<IpAddr>, peers: &BTreeSet<IpAddr>) -> Vec<Finding> {
    let applies = |policy: &Policy| {
        policy.direction == Direction::Out
            && !policy.is_plain
            && own.is_some_and(|own| policy.source.contains(own))
            // The destination port is the client's, which may be any.
            && policy.port.1 == 0
            && [0, protocol::TCP, protocol::UDP].contains(&policy.protocol)
    };
    let encrypting = policies.iter().filter(|it| applies(it));
    let is_node = |it: &IpNetwork| peers.iter().any(|peer| *it == IpNetwork::from(*peer));
    let clients: BTreeSet<IpNetwork> = encrypting
        .map(|it| it.destination)
        .filter(|it| !is_node(it))
        .collect();
    let finding = |clients: IpNetwork| {
        Finding::warn(
            CHECK,
            &clients.to_string(),
            "published ports answer these clients unencrypted: the programs send replies past the host's \
             IPsec policies",
            "a process of the host, such as a proxy, for these clients; or services that encrypt",
        )
    };
    clients.into_iter().map(finding).collect()
}

fn lists(claims: &PortClaims) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !claims.ingress_from.is_empty() {
        let message = format!(
            "only {} may connect to published ports of this node",
            shown(&claims.ingress_from)
        );
        findings.push(Finding::ok(CHECK, "ingress_from", message));
    }
    // A port has one entry for each family and address.
    let mut ports: BTreeMap<String, BTreeSet<IpNetwork>> = BTreeMap::new();
    for (published, from) in &claims.from {
        let port = name(published.protocol, published.port);
        ports.entry(port).or_default().extend(from);
    }
    findings.extend(ports.into_iter().map(|(port, from)| {
        let from: Vec<IpNetwork> = from.into_iter().collect();
        if claims.ingress_from.is_empty() || overlap(&from, &claims.ingress_from) {
            return Finding::ok(CHECK, &port, format!("only {} may connect", shown(&from)));
        }
        Finding::warn(
            CHECK,
            &port,
            "no client may connect by this node: none is both in the port's `from` and in ingress_from",
            "a prefix that both have",
        )
    }));
    findings
}

/// Whether some client is in both lists.
fn overlap(one: &[IpNetwork], other: &[IpNetwork]) -> bool {
    let overlap = |a: &IpNetwork, b: &IpNetwork| a.contains(b.network()) || b.contains(a.network());
    one.iter().any(|a| other.iter().any(|b| overlap(a, b)))
}

fn shown(prefixes: &[IpNetwork]) -> String {
    let texts: Vec<String> = prefixes.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::Published;

    fn prefixes(texts: &[&str]) -> Vec<IpNetwork> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn clients_whose_ipsec_policy_has_no_effect_are_named() {
        let policy = |direction, destination: &str, is_plain| Policy {
            direction,
            source: "0.0.0.0/0".parse().unwrap(),
            destination: destination.parse().unwrap(),
            protocol: 0,
            port: (0, 0),
            is_partial: false,
            priority: 0,
            is_plain,
        };
        let tunnel = Policy {
            protocol: protocol::UDP,
            port: (4789, u16::MAX),
            ..policy(Direction::Out, "192.0.2.0/24", false)
        };
        let of_others = Policy {
            source: "10.9.0.0/16".parse().unwrap(),
            ..policy(Direction::Out, "10.8.0.0/16", false)
        };
        let policies = [
            tunnel,
            of_others,
            policy(Direction::Out, "10.0.0.0/8", false),
            policy(Direction::Out, "192.0.2.2/32", false),
            policy(Direction::Out, "192.0.2.3/32", false),
            policy(Direction::Out, "172.16.0.0/12", true),
            policy(Direction::In, "192.0.2.1/32", false),
        ];
        let nodes = BTreeSet::from(["192.0.2.2".parse().unwrap()]);
        let own = Some("192.0.2.1".parse().unwrap());
        let named = unencrypted(&policies, own, &nodes)
            .into_iter()
            .map(|it| it.about);
        assert_eq!(named.collect::<Vec<_>>(), ["10.0.0.0/8", "192.0.2.3/32"]);
    }

    #[test]
    fn disjoint_client_lists_give_a_warning() {
        let published = Published {
            address: "0.0.0.0".parse().unwrap(),
            port: 80,
            protocol: protocol::TCP,
        };
        let claims = |node: &[&str]| PortClaims {
            ingress_from: prefixes(node),
            from: [(published.clone(), prefixes(&["10.1.0.0/16"]))].into(),
            ..PortClaims::default()
        };
        let reported = |node: &[&str]| {
            let findings = lists(&claims(node)).into_iter();
            let reported = findings.map(|it| (it.about, it.verdict));
            reported.collect::<Vec<_>>()
        };
        let (ok, warn) = (super::super::Verdict::Ok, super::super::Verdict::Warn);
        assert_eq!(reported(&[]), [("80/tcp".to_owned(), ok)]);
        assert_eq!(reported(&["10.0.0.0/8"])[1], ("80/tcp".to_owned(), ok));
        assert_eq!(
            reported(&["10.2.0.0/16", "::/0"])[1],
            ("80/tcp".to_owned(), warn)
        );
    }
}
