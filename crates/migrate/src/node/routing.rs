//! Finds the operator's routes, routing rules and IPsec policies that restrict dockerd's containers, and would not restrict netd's.

use tokio::process::Command;

const REFUSALS: [&str; 3] = ["blackhole", "prohibit", "unreachable"];
/// That of the blackhole route beneath netd's encrypted tunnel.
const OWN_METRIC: &str = "4294967295";
/// That of netd's routing rules.
const OWN_PROTOCOL: &str = "110";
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
        ("tc", "qdisc", |it| it.starts_with("qdisc ingress")),
    ];
    let mut found = Vec::new();
    for (program, args, restricts) in kinds {
        let mut listing = Command::new(program);
        // A kernel without IPv6 or IPsec makes it fail, and has no such entries.
        let Ok(output) = listing.arg("-oneline").args(args.split(' ')).output().await else {
            return vec![format!(
                "any that it has, which only the missing `{program}` shows"
            )];
        };
        let lines = String::from_utf8_lossy(&output.stdout).replace('\\', "");
        let first = lines.lines().find(|it| restricts(it));
        found.extend(
            first.map(|it| format!("`{}`", Vec::from_iter(it.split_whitespace()).join(" "))),
        );
    }
    found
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
    }
}
