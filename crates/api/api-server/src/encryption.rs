//! State of the encrypted underlay, with the names of the nodes.

use api::{EncryptedPeer, Encryption, Finding, Verdict};
use tunnel::{PeerStatus, inner_address};

use crate::Handle;
use workloads::host::now;

/// `None` while no network is encrypted.
pub(super) fn encryption(agent: &Handle) -> Option<Encryption> {
    let membership = agent.membership.as_ref()?;
    let tunnel = membership.tunnel();
    if tunnel.status.is_none() && tunnel.problem.is_empty() {
        return None;
    }
    let cluster = membership.status()?.cluster.to_string();
    let topology = agent.state.borrow().topology.clone();
    let end = |address| {
        tunnel
            .nodes
            .iter()
            .find(|it| it.address == address)
            .map(|it| &it.tunnel)
    };
    let nodes = topology.iter().flat_map(|it| &it.nodes);
    let nodes: Vec<_> = nodes
        .map(|(name, node)| {
            (
                inner_address(&cluster, node.address),
                name,
                end(node.address),
            )
        })
        .collect();
    let status = tunnel.status.unwrap_or_default();
    // Nodes that have left stay in the list of managers until they are removed.
    let peer = |it: &PeerStatus| {
        let (_, name, end) = nodes.iter().find(|(address, ..)| *address == it.address)?;
        Some(EncryptedPeer {
            node: name.to_string(),
            address: it.address.into(),
            endpoint: it.endpoint,
            handshake_seconds: it.handshake,
            implementation: end.map(|it| it.implementation.clone()).unwrap_or_default(),
            key_seconds: end
                .and_then(|it| it.since)
                .map(|it| now().since(it).as_secs()),
            received: it.received,
            sent: it.sent,
            unsent: it.unsent,
        })
    };
    let drops = status.failures.counters().into_iter();
    Some(Encryption {
        implementation: status.implementation.clone(),
        version: status.version.clone(),
        problem: tunnel.problem,
        peers: status.peers.iter().filter_map(peer).collect(),
        without_key: nodes
            .iter()
            .filter(|(.., end)| end.is_none())
            .map(|(_, name, _)| name.to_string())
            .collect(),
        drops: drops
            .map(|(reason, count)| (reason.replace('_', "-"), count))
            .collect(),
    })
}

/// Checks of the sessions with other nodes.
pub(super) fn check(agent: &Handle) -> Vec<Finding> {
    let Some(encryption) = encryption(agent) else {
        return Vec::new();
    };
    let finding = |about: &str, verdict, message: String, advice: String| Finding {
        id: String::new(),
        name: "encryption".to_owned(),
        about: about.to_owned(),
        verdict,
        message,
        advice,
    };
    let mut findings = Vec::new();
    if !encryption.problem.is_empty() {
        let advice =
            "correct this fault: until then, packets of encrypted networks are dropped".to_owned();
        findings.push(finding("", Verdict::Fail, encryption.problem, advice));
    }
    for node in &encryption.without_key {
        let (message, advice) = (
            "it has no key: packets are dropped",
            "see `netctl node ls` for the reason",
        );
        findings.push(finding(
            node,
            Verdict::Fail,
            message.to_owned(),
            advice.to_owned(),
        ));
    }
    for peer in &encryption.peers {
        let found = match peer.handshake_seconds {
            Some(age) => {
                let key = peer
                    .key_seconds
                    .map(|it| format!(" ({}, its key is {it} s old)", peer.implementation));
                let message = format!(
                    "a session for {age} s, with {}{}",
                    peer.endpoint,
                    key.unwrap_or_default()
                );
                finding(&peer.node, Verdict::Ok, message, String::new())
            }
            None => finding(
                &peer.node,
                Verdict::Fail,
                format!("no session with {}: packets are dropped", peer.endpoint),
                format!(
                    "allow UDP port {} between the nodes, in both directions",
                    peer.endpoint.port()
                ),
            ),
        };
        findings.push(found);
    }
    findings
}
