//! Finds the operator's routes, routing rules and IPsec policies that restrict dockerd's containers, and would not restrict netd's.

use tokio::process::Command;

const REFUSALS: [&str; 3] = ["blackhole", "prohibit", "unreachable"];
/// That of the blackhole route beneath netd's encrypted tunnel.
const OWN_METRIC: &str = "4294967295";
/// That of netd's routing rules.
const OWN_PROTOCOL: &str = "110";
/// That of netd's filters, on kernels without tcx.
const OWN_PRIORITY: &str = " pref 50000 bpf";
/// The mark of the policies of the swarm's encrypted networks.
const OVERLAY_MARK: &str = "0xd0c4e3";

type Test = fn(&str) -> bool;

/// The first entry of each kind, as iproute2 prints it.
pub(super) async fn restrictions() -> Vec<String> {
    let kinds: [(&str, &str, Test); 6] = [
        ("ip", "-4 route show table all", is_refusing_route),
        ("ip", "-6 route show table all", is_refusing_route),
        ("ip", "-4 rule", is_added_rule),
        ("ip", "-6 rule", is_added_rule),
        ("ip", "xfrm policy", is_required_policy),
        ("tc", "qdisc", is_shaping_bridge),
    ];
    let mut found = Vec::new();
    for (program, args, restricts) in kinds {
        let Some(lines) = listing(program, args).await else {
            return vec![format!(
                "any that it has, which only the missing `{program}` shows"
            )];
        };
        found.extend(example(&lines, restricts));
    }
    let qdiscs = listing("tc", "qdisc").await.unwrap_or_default();
    for device in qdiscs.lines().filter_map(filtered_device) {
        for direction in ["ingress", "egress"] {
            let filters = listing("tc", &format!("filter show dev {device} {direction}")).await;
            found.extend(example(&filters.unwrap_or_default(), is_added_filter));
        }
    }
    found
}

/// A kernel without IPv6 or IPsec makes the program fail, and has no such entries.
async fn listing(program: &str, args: &str) -> Option<String> {
    let mut command = Command::new(program);
    let output = command.arg("-oneline").args(args.split(' ')).output();
    Some(String::from_utf8_lossy(&output.await.ok()?.stdout).replace('\\', ""))
}

fn example(lines: &str, restricts: Test) -> Option<String> {
    let words = Vec::from_iter(lines.lines().find(|it| restricts(it))?.split_whitespace());
    Some(format!("`{}`", words.join(" ")))
}

fn is_shaping_bridge(qdisc: &str) -> bool {
    matches!(Vec::from_iter(qdisc.split_whitespace())[..], [_, kind, _, "dev", device, ..]
        if kind != "noqueue" && (device.starts_with("docker") || device.starts_with("br-")))
}

fn filtered_device(qdisc: &str) -> Option<&str> {
    match Vec::from_iter(qdisc.split_whitespace())[..] {
        [_, "ingress" | "clsact", _, "dev", device, ..] => Some(device),
        _ => None,
    }
}

fn is_added_filter(line: &str) -> bool {
    line.starts_with("filter") && !line.contains(OWN_PRIORITY)
}

fn is_refusing_route(line: &str) -> bool {
    let words = Vec::from_iter(line.split_whitespace());
    matches!(words[..], [kind, target, ..] if REFUSALS.contains(&kind) && target != "default")
        && !["kernel", "dhcp", OWN_METRIC]
            .iter()
            .any(|it| words.contains(it))
}

/// Any may select by the addresses, the interfaces or the marks of dockerd's containers, or choose a table without routes.
fn is_added_rule(line: &str) -> bool {
    match Vec::from_iter(line.split_whitespace())[..] {
        [_, "from", "all", "lookup", "local" | "main" | "default"] => false,
        [.., "proto", protocol] => protocol != OWN_PROTOCOL,
        _ => true,
    }
}

fn is_required_policy(line: &str) -> bool {
    (line.contains("tmpl") || line.contains("action block")) && !line.contains(OVERLAY_MARK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_of_the_operator_count() {
        let routes = [
            "blackhole 192.0.2.9",
            "unreachable default dev lo",
            "192.0.2.0/24 dev eth0",
            "blackhole fd00::/64 proto 110 metric 4294967295",
        ];
        assert_eq!(routes.map(is_refusing_route), [true, false, false, false]);
        let rules = [
            "9: from all fwmark 0x1 lookup vpn",
            "9: from all to 192.0.2.9 lookup 100",
            "9: from 10.0.0.0/24 lookup 1000 proto 110",
            "32766: from all lookup main",
        ];
        assert_eq!(rules.map(is_added_rule), [true, true, false, false]);
        let policies = [
            "dir out tmpl proto esp",
            "dir out mark 0xd0c4e3/0xffffffff tmpl proto esp",
            "socket in",
        ];
        assert_eq!(policies.map(is_required_policy), [true, false, false]);
        let qdiscs = [
            "qdisc tbf 8001: dev docker_gwbridge root",
            "qdisc noqueue 0: dev docker0 root",
            "qdisc clsact ffff: dev eth0 parent ffff:fff1",
        ];
        assert_eq!(qdiscs.map(is_shaping_bridge), [true, false, false]);
        assert_eq!(qdiscs.map(filtered_device), [None, None, Some("eth0")]);
        let filters = [
            "filter protocol ip pref 1 u32 chain 0",
            "filter protocol all pref 50000 bpf chain 0",
        ];
        assert_eq!(filters.map(is_added_filter), [true, false]);
    }
}
