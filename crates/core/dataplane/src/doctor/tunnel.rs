//! Connectivity through the tunnel to tasks on other nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Mutex;

use abi::NetId;

use super::{CheckInput, Finding};
use crate::desired::{Desired, Location};
use crate::kernel::ping::PingResult;
use crate::kernel::tunnel_ping::{self, PingTarget, TunnelReplies};
use crate::lower::encryption::OverlayMtu;

const CHECK: &str = "tunnel";

/// Tasks to ping on each node: one may be stopping, or drop pings.
const ASKED: usize = 3;

/// Maximum number of concurrent pings.
const AT_ONCE: usize = 64;

/// Selects tasks to ping, with a source address in the same network: a local task's or this node's.
pub(super) fn targets(
    desired: &Desired,
    mtu: OverlayMtu,
    path_mtus: &BTreeMap<IpAddr, u32>,
) -> Vec<PingTarget> {
    let mut own: BTreeMap<(NetId, bool), (IpAddr, Option<PathBuf>)> = BTreeMap::new();
    for ((net, address), endpoint) in &desired.endpoints {
        if let Location::Attachment(name) = &endpoint.location
            && let Some(attachment) = desired.attachments.get(name)
        {
            let namespace = Some(attachment.namespace.clone());
            own.insert((*net, address.is_ipv4()), (*address, namespace));
        }
    }
    // Only the node pings in the ingress network; tasks there only answer.
    if let Some(ingress) = desired.ingress {
        let nodes = desired.node_addresses.iter();
        for (address, _) in nodes.filter(|(_, node)| **node == desired.address) {
            own.insert((ingress, address.is_ipv4()), (*address, None));
        }
    }
    let mut asked: BTreeMap<IpAddr, usize> = BTreeMap::new();
    let mut targets = Vec::new();
    for ((net, address), endpoint) in &desired.endpoints {
        let Location::Node(node) = endpoint.location else {
            continue;
        };
        let count = asked.entry(node).or_default();
        if *count == ASKED {
            continue;
        }
        if let Some((source, namespace)) = own.get(&(*net, address.is_ipv4())) {
            let nodes = &desired.encryption.nodes;
            let path = path_mtus
                .get(&node)
                .map_or(mtu, |it| OverlayMtu::within(*it, node));
            let inner = [desired.address, node].map(|it| nodes.get(&it).copied());
            let (inner, plain_mtu) = match (desired.encryption.networks.contains_key(net), inner) {
                (false, _) => (None, mtu.plain.min(path.plain)),
                (true, [Some(own), Some(node)]) => (Some([own.into(), node.into()]), mtu.encrypted),
                // Without keys there is no way.
                (true, _) => continue,
            };
            *count += 1;
            let network = desired.networks.get(net);
            let mtu = network.and_then(|network| network.mtu).map(u32::from);
            targets.push(PingTarget {
                node,
                inner,
                net: *net,
                mtu: mtu.map_or(plain_mtu, |mtu| mtu.min(plain_mtu)),
                address: *address,
                source: *source,
                namespace: namespace.clone(),
            });
        }
    }
    targets
}

/// Pings tasks on each other node through the tunnel, with small and full-size packets.
pub(super) fn reach(input: &CheckInput) -> Vec<Finding> {
    let (Some(underlay), Some(port)) = (&input.underlay, input.claims.data_path) else {
        return Vec::new();
    };
    let answers: Mutex<BTreeMap<IpAddr, TunnelReplies>> = Mutex::default();
    // Concurrently, so that unreachable nodes share one timeout.
    for targets in input.targets.chunks(AT_ONCE) {
        std::thread::scope(|scope| {
            for target in targets {
                let answers = &answers;
                scope.spawn(
                    move || match tunnel_ping::ping(target, underlay.address, port) {
                        Ok(found) => {
                            let mut answers = answers.lock().unwrap_or_else(|it| it.into_inner());
                            let applied = answers.entry(target.node).or_default();
                            *applied = applied.or(found);
                        }
                        Err(error) => tracing::debug!(?target, %error, "a task cannot be asked"),
                    },
                );
            }
        });
    }
    let answers = answers.into_inner().unwrap_or_else(|it| it.into_inner());
    let port_to = |node: &IpAddr| {
        let mut targets = input.targets.iter().filter(|it| it.node == *node);
        let is_encrypted = targets.all(|it| it.inner.is_some());
        input.tunnel_port.filter(|_| is_encrypted).unwrap_or(port)
    };
    let finding = |node: &IpAddr| match answers.get(node) {
        Some(answers) => judge(*node, *answers, port_to(node)),
        None => Finding::ok(
            CHECK,
            &node.to_string(),
            format!(
                "not tried: {node} has no task to be asked from here; its own doctor asks those of this node"
            ),
        ),
    };
    input.peers.iter().map(finding).collect()
}

fn judge(node: IpAddr, answers: TunnelReplies, port: u16) -> Finding {
    const WHOLE: PingResult = PingResult {
        small: true,
        full: true,
    };
    let about = node.to_string();
    let allow = format!("allow UDP port {port} between the nodes, in both directions");
    match answers {
        TunnelReplies {
            direct: WHOLE,
            device: WHOLE,
        } => {
            let message = format!("{node} answers through the tunnel, to packets of any size");
            Finding::ok(CHECK, &about, message)
        }
        TunnelReplies {
            direct: PingResult { small: false, .. },
            ..
        } => Finding::fail(
            CHECK,
            &about,
            format!("no answer from {node} through the tunnel"),
            allow,
        ),
        TunnelReplies {
            direct: PingResult { full: false, .. },
            ..
        } => Finding::fail(
            CHECK,
            &about,
            format!("{node} answers through the tunnel to small packets, not to large ones"),
            "the same MTU on every node and everything between them, or a smaller one on this \
             node's underlay",
        ),
        TunnelReplies { .. } => Finding::warn(
            CHECK,
            &about,
            format!(
                "{node} answers to packets that netd's programs encapsulate, not to those of the \
                 VXLAN device, which takes some large ones, and before Linux 6.3 all of the other \
                 address family: a firewall on a node drops them"
            ),
            allow,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::*;

    #[test]
    fn unreachable_nodes_are_reported_with_a_remedy() {
        let judge = |direct: [bool; 2], device: [bool; 2]| {
            let echo = |[small, full]: [bool; 2]| PingResult { small, full };
            let answers = TunnelReplies {
                direct: echo(direct),
                device: echo(device),
            };
            let finding = judge("192.0.2.2".parse().unwrap(), answers, 4789);
            (finding.verdict, finding.advice.contains("UDP port 4789"))
        };
        let (all, none) = ([true; 2], [false; 2]);
        assert_eq!(judge(all, all), (Verdict::Ok, false));
        assert_eq!(judge(none, none), (Verdict::Fail, true));
        assert_eq!(judge([true, false], all), (Verdict::Fail, false));
        assert_eq!(judge(all, none), (Verdict::Warn, true));
    }
}
