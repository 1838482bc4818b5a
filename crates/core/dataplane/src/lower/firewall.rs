//! Computes the nftables table: masquerading for tasks, and the forwarding restriction: pure.

use std::collections::BTreeSet;

use abi::MARK_UNSOLICITED;

use super::{Facts, settings};
use crate::desired::Desired;
use crate::kernel_state::{Firewall, Masquerade};

pub(super) fn lower(desired: &Desired, facts: &Facts) -> Option<Firewall> {
    // Any NAT rule makes the kernel track all connections of the node: add one only if needed.
    let has_tasks = !desired.gateways.is_empty();
    let masquerade = (has_tasks && facts.masquerade.is_none()).then(|| Masquerade {
        gateways: facts.names.gateway_prefix(),
        sources: desired.gateway_blocks.iter().copied().collect(),
        outbound: desired.outbound.clone(),
        ports: largest_gap(&settings::ports(desired)),
        mark: MARK_UNSOLICITED,
        untracked: desired.data_path_port,
        isolated: facts
            .uplinks
            .keys()
            .map(ToString::to_string)
            .filter(|it| is_of_dockerd(it))
            .collect(),
    });
    let guard = facts.guard.clone();
    (masquerade.is_some() || guard.is_some()).then(|| Firewall {
        table: facts.names.table(),
        masquerade,
        guard,
    })
}

/// Whether dockerd gives this name to a bridge. Before release 28 it keeps only its own containers from those.
fn is_of_dockerd(name: &str) -> bool {
    let is_id = |it: &str| it.len() == 12 && it.bytes().all(|it| it.is_ascii_hexdigit());
    ["docker0", "docker_gwbridge"].contains(&name) || name.strip_prefix("br-").is_some_and(is_id)
}

/// The largest range of unprivileged ports, first and last, without any of `taken`.
fn largest_gap(taken: &BTreeSet<u16>) -> (u16, u16) {
    let mut best = (0, 0);
    let mut start = 1024;
    for end in taken
        .range(1024..)
        .map(|port| u32::from(*port))
        .chain([65_536])
    {
        if end - start > best.1 - best.0 {
            best = (start, end);
        }
        start = end + 1;
    }
    let port = |number: u32| u16::try_from(number).unwrap_or(u16::MAX);
    (port(best.0), port(best.1.saturating_sub(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masquerading_avoids_published_ports() {
        assert_eq!(largest_gap(&BTreeSet::new()), (1024, 65_535));
        assert_eq!(
            largest_gap(&BTreeSet::from([80, 4789, 8080])),
            (8081, 65_535)
        );
        assert_eq!(largest_gap(&BTreeSet::from([40_000])), (1024, 39_999));
        assert_eq!(largest_gap(&BTreeSet::from([65_535])), (1024, 65_534));
    }
}
