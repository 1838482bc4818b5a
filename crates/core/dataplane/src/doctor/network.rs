//! The underlay: MTU, offloads, reachability.

use std::net::IpAddr;

use super::{CheckInput, Finding};
use crate::kernel::ping::{self, PingResult};
use crate::kernel::{direct_return, ethtool};
use crate::lower::direct_return::DirectReturn;

/// Interface features that speed up tunnel traffic, each with the effect of its absence.
const FEATURES: [(&str, &str); 3] = [
    (
        "tx-udp_tnl-segmentation",
        "no segmentation offload for tunnelled TCP",
    ),
    ("rx-gro", "generic receive offload (GRO) is off"),
    (
        "tx-scatter-gather",
        "packets are copied before they are sent",
    ),
];

/// Any of these offloads the inner checksums.
const CHECKSUMS: [&str; 3] = [
    "tx-checksum-ip-generic",
    "tx-checksum-ipv4",
    "tx-checksum-ipv6",
];

/// The MTUs of the underlay and of the other uplinks.
pub(super) fn mtu(input: &CheckInput) -> Vec<Finding> {
    let (Some(underlay), Some(overlay)) = (&input.underlay, input.overlay_mtu) else {
        return vec![Finding::fail(
            "underlay",
            "",
            "no interface is known to carry the overlay",
            "see `netctl status` for what is missing",
        )];
    };
    let message = format!(
        "the underlay carries {} bytes, the overlay {overlay}",
        underlay.mtu
    );
    let mut findings = vec![Finding::ok("mtu", &underlay.interface, message)];
    let others = input
        .uplinks
        .iter()
        .filter(|(name, mtu)| **name != underlay.interface && **mtu < overlay);
    findings.extend(others.map(|(name, mtu)| {
        Finding::warn(
            "mtu",
            name,
            format!("clients by this uplink get {mtu} bytes, less than the overlay's {overlay}"),
            "the same MTU on every uplink, or `mtu` on the networks behind published ports",
        )
    }));
    findings
}

/// Hardware offloads of the uplinks.
pub(super) fn offloads(input: &CheckInput) -> Vec<Finding> {
    input
        .uplinks
        .keys()
        .map(|link| match ethtool::features(link) {
            Ok(features) => {
                let on = |name: &&str| features.get(*name).copied().unwrap_or(true);
                let mut off: Vec<(&str, &str)> =
                    FEATURES.into_iter().filter(|(name, _)| !on(name)).collect();
                let applied = CHECKSUMS.iter().any(|name| features.contains_key(*name));
                let sums = |name: &&str| features.get(*name) == Some(&true);
                if applied && !CHECKSUMS.iter().any(sums) {
                    off.push((CHECKSUMS[0], "no checksum offload"));
                }
                judge_offloads(link, &off)
            }
            Err(error) => Finding::warn(
                "offloads",
                link,
                format!("cannot read the interface's offloads: {error}"),
                "look with `ethtool -k`",
            ),
        })
        .collect()
}

fn judge_offloads(link: &str, off: &[(&str, &str)]) -> Finding {
    if off.is_empty() {
        let message = "segmentation and checksums of tunnelled packets are offloaded";
        return Finding::ok("offloads", link, message);
    }
    let messages: Vec<&str> = off.iter().map(|(_, message)| *message).collect();
    let names: Vec<String> = off.iter().map(|(name, _)| format!("{name} on")).collect();
    Finding::warn(
        "offloads",
        link,
        messages.join("; "),
        format!("ethtool -K {link} {}, if it can", names.join(" ")),
    )
}

/// Whether the other nodes answer pings, small and of the size of their paths.
pub(super) fn reach(input: &CheckInput) -> Vec<Finding> {
    let Some(underlay) = &input.underlay else {
        return Vec::new();
    };
    let peers: Vec<IpAddr> = input.peers.iter().copied().collect();
    let mtu = |peer: &IpAddr| input.path_mtus.get(peer).copied().unwrap_or(underlay.mtu);
    match ping::ping(&peers, mtu) {
        Ok(answers) => answers
            .into_iter()
            .map(|(peer, echo)| judge_echo(peer, echo, mtu(&peer)))
            .collect(),
        Err(error) => vec![Finding::warn(
            "underlay",
            "",
            format!("cannot send echo requests to other nodes: {error}"),
            "CAP_NET_RAW for netd",
        )],
    }
}

/// Whether other nodes can reply to clients directly, as `return = "dsr"` requires.
pub(super) fn direct_return(input: &CheckInput) -> Vec<Finding> {
    const CHECK: &str = "direct-return";
    let Some(underlay) = input.underlay.as_ref().filter(|_| input.publishes) else {
        return Vec::new();
    };
    let own = underlay.address;
    let proofs = match direct_return::test_nodes(own, &input.peers) {
        Ok(proofs) => proofs,
        Err(error) => {
            let message = format!("other nodes cannot be asked to send from {own}: {error}");
            return vec![Finding::warn(CHECK, "", message, "CAP_NET_RAW for netd")];
        }
    };
    let finding = |(node, proof): (IpAddr, DirectReturn)| {
        let about = node.to_string();
        match proof {
            DirectReturn::Works => {
                let message = format!("{node} can answer clients of this node itself");
                Some(Finding::ok(CHECK, &about, message))
            }
            DirectReturn::Lost => {
                let message = format!("what {node} sends from {own} does not arrive: no dsr");
                Some(if input.returns_direct {
                    let advice = "an underlay that lets nodes send from each other's addresses, or \
                                  `return = \"via\"`";
                    Finding::fail(CHECK, &about, message, advice)
                } else {
                    Finding::ok(CHECK, &about, message)
                })
            }
            // Reported by the underlay check.
            DirectReturn::NoAnswer => None,
        }
    };
    proofs.into_iter().filter_map(finding).collect()
}

fn judge_echo(peer: IpAddr, echo: PingResult, mtu: u32) -> Finding {
    let about = peer.to_string();
    match (echo.small, echo.full) {
        (_, true) => {
            let message = format!("{peer} answers, also to packets of {mtu} bytes");
            Finding::ok("underlay", &about, message)
        }
        (true, false) => Finding::fail(
            "underlay",
            &about,
            format!("{peer} answers to small packets, but not to packets of {mtu} bytes"),
            "the same MTU on every node and everything between them, or a smaller one on this \
             node's underlay",
        ),
        (false, false) => Finding::fail(
            "underlay",
            &about,
            format!("{peer} does not answer an echo request within a second"),
            "see whether the node is up, and whether something between drops ICMP",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::*;

    #[test]
    fn insufficient_path_mtu_is_an_error() {
        let peer = "192.0.2.2".parse().unwrap();
        let judge = |small, full| judge_echo(peer, PingResult { small, full }, 1500).verdict;
        assert_eq!(judge(true, true), Verdict::Ok);
        assert_eq!(judge(true, false), Verdict::Fail);
        assert_eq!(judge(false, false), Verdict::Fail);
    }

    #[test]
    fn disabled_offloads_are_reported_with_the_ethtool_command() {
        let finding = judge_offloads("eth0", &FEATURES[..1]);
        assert_eq!(finding.verdict, Verdict::Warn);
        assert_eq!(
            finding.advice,
            "ethtool -K eth0 tx-udp_tnl-segmentation on, if it can"
        );
        assert_eq!(judge_offloads("eth0", &[]).verdict, Verdict::Ok);
    }
}
