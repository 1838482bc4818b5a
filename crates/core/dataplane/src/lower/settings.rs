//! Sysctls of the host that the data plane needs: pure.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Forwarding};
use crate::desired::Desired;

pub(crate) const RESERVED_PORTS: &str = "net/ipv4/ip_local_reserved_ports";
pub(crate) const FORWARDING_V4: &str = "net/ipv4/ip_forward";
pub(crate) const FORWARDING_V6: &str = "net/ipv6/conf/all/forwarding";

pub(crate) const LOOPBACK_FORWARDING: [&str; 2] =
    ["net/ipv4/conf/lo/forwarding", "net/ipv6/conf/lo/forwarding"];

pub(super) fn lower(desired: &Desired, facts: &Facts) -> BTreeMap<String, String> {
    let mut sysctls = BTreeMap::new();
    let mut set = |key: String, value: &str| sysctls.insert(key, value.to_owned());
    let mut reserved = ports(desired);
    reserved.extend(facts.masquerade.iter().flat_map(|it| it.first..=it.last));
    set(
        RESERVED_PORTS.to_owned(),
        &merge_ports(&facts.reserved_ports, &reserved),
    );
    let all = (facts.forwarding != Forwarding::Loopback).then_some([FORWARDING_V4, FORWARDING_V6]);
    let loopback = (facts.forwarding != Forwarding::All).then_some(LOOPBACK_FORWARDING);
    // The programs look up the routes of tasks as if from the VXLAN device: rules for `iif lo` are the host's own.
    let [v4, v6] =
        ["ipv4", "ipv6"].map(|it| format!("net/{it}/conf/{}/forwarding", facts.names.tunnel()));
    let tunnel = loopback.map(|_| [v4.as_str(), &v6]);
    for [v4, v6] in all.into_iter().chain(loopback).chain(tunnel) {
        for key in [v4].into_iter().chain(facts.forwarded_v6.map(|_| v6)) {
            set(key.to_owned(), "1");
        }
    }
    if let Some(forwarded) = facts.forwarded_v6 {
        // A forwarding node ignores router advertisements unless accept_ra is 2.
        for (name, uplink) in &facts.uplinks {
            if !forwarded && uplink.accepts_ra {
                set(format!("net/ipv6/conf/{name}/accept_ra"), "2");
            }
        }
    }
    sysctls
}

pub(super) fn ports(desired: &Desired) -> BTreeSet<u16> {
    let published = desired.published.keys().map(|published| published.port);
    published.chain([desired.data_path_port]).collect()
}

/// The value to restore after another program has replaced netd's `written` by `present`; `before`
/// is the value to restore so far.
pub(crate) fn restored_value(key: &str, before: &str, written: &str, present: &str) -> String {
    if key != RESERVED_PORTS {
        return present.to_owned();
    }
    let [before, written, now] = [before, written, present].map(parse_ports);
    // The new list does not contain netd's ports, so it replaces the old one completely.
    if !(&written - &before).is_subset(&now) {
        return present.to_owned();
    }
    print_ports(&(&(&before | &(&now - &written)) - &(&written - &now)))
}

/// Adds ports to a list like "80,1000-1010".
fn merge_ports(text: &str, ports: &BTreeSet<u16>) -> String {
    print_ports(&(&parse_ports(text) | ports))
}

/// Formats a list like the kernel.
fn print_ports(ports: &BTreeSet<u16>) -> String {
    let mut runs: Vec<(u16, u16)> = Vec::new();
    for port in ports.iter().copied() {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == port => *last = port,
            _ => runs.push((port, port)),
        }
    }
    let run = |(first, last): &(u16, u16)| {
        if first == last {
            first.to_string()
        } else {
            format!("{first}-{last}")
        }
    };
    runs.iter().map(run).collect::<Vec<_>>().join(",")
}

/// Reads a list like "80,1000-1010".
pub(crate) fn parse_ports(text: &str) -> BTreeSet<u16> {
    let mut all = BTreeSet::new();
    for part in text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        if let (Ok(first), Ok(last)) = (first.parse::<u16>(), last.parse::<u16>()) {
            all.extend(first..=last);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ports_are_merged_as_the_kernel_prints_them() {
        let ports = BTreeSet::from([80, 81, 4789]);
        assert_eq!(merge_ports("", &ports), "80-81,4789");
        assert_eq!(merge_ports("79,82-90,4788\n", &ports), "79-90,4788-4789");
    }
}
