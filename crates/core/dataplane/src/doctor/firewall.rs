//! Conflicts of other programs with netd's packets and ports.

use super::{CheckInput, Finding};
use crate::kernel::nft::{self, Packet, PacketVerdict};
use crate::kernel::requirements;
use crate::ports::KernelSockets;

/// Whether nftables rules drop tunnel packets or the traffic of tasks to the outside.
pub(super) fn foreign(input: &CheckInput) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (packet, what, advice) in packets(input) {
        match nft::evaluate(&packet) {
            Ok(PacketVerdict::Accepted) => {}
            Ok(PacketVerdict::Dropped(chain)) => findings.push(Finding::fail(
                "firewall",
                &chain,
                format!("the nftables chain drops {what}"),
                advice,
            )),
            Ok(PacketVerdict::Unknown(chain)) => findings.push(Finding::warn(
                "firewall",
                &chain,
                format!(
                    "the nftables chain drops {what} unless one of its rules, which netd cannot \
                     judge, lets them pass"
                ),
                advice,
            )),
            Err(error) => {
                let message = format!("the node's rules cannot be read: {error}");
                return vec![Finding::warn("firewall", "", message, "nft(8)")];
            }
        }
    }
    findings.extend(
        requirements::legacy_iptables(&input.gateways)
            .into_iter()
            .map(|problem| Finding::fail("firewall", "", problem.message, problem.needed)),
    );
    if findings.is_empty() {
        let message = "no rule drops the tunnel's packets or what tasks send out";
        findings.push(Finding::ok("firewall", "", message));
    }
    findings
}

/// Whether the host's own NAT may select the ports with which the programs masquerade.
pub(super) fn source_nat(input: &CheckInput) -> Vec<Finding> {
    // `foreign` reports rules that cannot be read.
    let chains = input
        .masquerade
        .and_then(|(ports, _)| nft::source_nat_into(ports).ok());
    let finding = |chain: String| {
        Finding::warn(
            "masquerade",
            &chain,
            "its source NAT may select the port of a task's connection to the same server, and lose the replies",
            "give TCP and UDP ports outside of `masquerade_ports`; netd cannot read those of iptables",
        )
    };
    chains.into_iter().flatten().map(finding).collect()
}

/// Sample packets to evaluate, each with a description and a remedy.
fn packets(input: &CheckInput) -> Vec<(Packet, String, String)> {
    let mut packets = Vec::new();
    let Some(underlay) = &input.underlay else {
        return packets;
    };
    let link = &underlay.interface;
    for port in input.claims.data_path.into_iter().chain(input.tunnel_port) {
        for (hook, what, incoming, outgoing) in [
            ("input", "what other nodes send", link.as_str(), ""),
            ("output", "what is sent to other nodes", "", link.as_str()),
        ] {
            let packet = Packet {
                hook,
                is_v4: underlay.address.is_ipv4(),
                incoming: incoming.to_owned(),
                outgoing: outgoing.to_owned(),
                udp_port: Some(port),
            };
            let what = format!("{what} by UDP port {port}");
            packets.push((packet, what, format!("accept UDP port {port} in it")));
        }
    }
    if !input.gateways.is_empty() {
        for (is_v4, family) in [(true, "IPv4"), (false, "IPv6")] {
            let packet = Packet {
                hook: "forward",
                is_v4,
                incoming: format!("{}*", input.gateways),
                outgoing: link.clone(),
                udp_port: None,
            };
            let what = format!("what tasks send to the outside by {family}");
            let advice = format!("accept interfaces {}* in it, both ways", input.gateways);
            packets.push((packet, what, advice));
        }
    }
    packets
}

/// Whether another process has bound one of netd's ports.
pub(super) fn ports(input: &CheckInput) -> Vec<Finding> {
    let conflicts = match input.claims.conflicts(&mut KernelSockets::new()) {
        Ok(conflicts) => conflicts,
        Err(error) => {
            let message = format!("bound ports cannot be read: {error}");
            return vec![Finding::warn("ports", "", message, "/proc, mounted")];
        }
    };
    if conflicts.is_empty() {
        let message = "no process has bound a published port or the data-path port";
        return vec![Finding::ok("ports", "", message)];
    }
    conflicts
        .iter()
        .map(|conflict| {
            let port = conflict.bound.port.to_string();
            Finding::fail("ports", &port, conflict.message(), conflict.needed())
        })
        .collect()
}
