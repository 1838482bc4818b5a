//! The encrypted underlay: part of the long form of a node, and of an encrypted network.

use std::time::Duration;

use api::{EncryptedPeer, Encryption};

use crate::cell;
use crate::output::{Shown, align};

impl Shown for Encryption {
    fn example() -> Self {
        Self {
            implementation: "netd".to_owned(),
            version: "0.5.0".to_owned(),
            problem: String::new(),
            peers: vec![EncryptedPeer {
                node: "n2".to_owned(),
                address: "fd00::c000:20c".parse().expect("an address"),
                endpoint: "192.0.2.12:51820".parse().expect("an address"),
                handshake_seconds: Some(35),
                implementation: "kernel".to_owned(),
                key_seconds: Some(7200),
                received: 1,
                sent: 1,
                unsent: 0,
            }],
            without_key: vec!["n3".to_owned()],
            drops: [("forged".to_owned(), 0)].into(),
        }
    }
}

/// Describes the encryption state.
pub(crate) fn describe(encryption: &Encryption) -> Vec<String> {
    let Encryption {
        implementation,
        version,
        problem,
        ..
    } = encryption;
    let mut lines = vec![format!("Encryption: {implementation} {version}")];
    if !problem.is_empty() {
        lines.push(format!("  packets are dropped: {problem}"));
    }
    let peer = |it: &EncryptedPeer| {
        let session = it.handshake_seconds.map_or_else(
            || match it.unsent {
                0 => "no session: packets are dropped".to_owned(),
                count => format!("no session: packets are dropped, {count} so far"),
            },
            |age| format!("keys from {} ago", cell::span(Duration::from_secs(age))),
        );
        let key = it
            .key_seconds
            .map(|age| format!("static key {} old", cell::span(Duration::from_secs(age))));
        let [implementation, key] =
            [&it.implementation, &key.unwrap_or_default()].map(|it| cell::text(it));
        format!(
            "  {}\t{}\t{implementation}\t{key}\t{session}",
            it.node, it.endpoint
        )
    };
    let peers: Vec<_> = encryption.peers.iter().map(peer).collect();
    lines.extend(align(&peers));
    lines.extend(
        encryption
            .without_key
            .iter()
            .map(|it| format!("  {it} has no key: packets are dropped")),
    );
    let drops = encryption.drops.iter().filter(|(_, count)| **count > 0);
    let drops: Vec<_> = drops
        .map(|(reason, count)| format!("{reason} {count}"))
        .collect();
    if !drops.is_empty() {
        lines.push(format!("  dropped: {}", drops.join(", ")));
    }
    lines
}
