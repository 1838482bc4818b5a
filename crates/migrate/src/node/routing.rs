//! Finds the operator's routes, routing rules and IPsec policies that restrict dockerd's containers, and would not restrict netd's.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use tokio::process::Command;

const REFUSALS: [&str; 3] = ["blackhole", "prohibit", "unreachable"];
/// That of the blackhole route beneath netd's encrypted tunnel.
const OWN_METRIC: &str = "4294967295";
/// The mark of the policies of the swarm's encrypted networks.
const OVERLAY_MARK: &str = "0xd0c4e3";

type Test<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// The first entry of each kind, as `ip` prints it. `bridges` are the node's addresses on dockerd's bridges.
pub(super) async fn restrictions(bridges: &BTreeSet<IpAddr>) -> Vec<String> {
    let is_rule = |line: &str| is_restricting_rule(line, bridges);
    let kinds: [(&str, Test<'_>); 5] = [
        ("-4 route show table all", &is_refusing_route),
        ("-6 route show table all", &is_refusing_route),
        ("-4 rule", &is_rule),
        ("-6 rule", &is_rule),
        ("xfrm policy", &is_required_policy),
    ];
    let mut found = Vec::new();
    for (args, restricts) in kinds {
        let mut listing = Command::new("ip");
        // A kernel without IPv6 or IPsec makes it fail, and has no such entries.
        let Ok(output) = listing.arg("-oneline").args(args.split(' ')).output().await else {
            return vec!["any that it has, which only the missing `ip` shows".to_owned()];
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

/// One for the subnets or bridges of dockerd, or one that refuses. Those for marks belong to other programs.
fn is_restricting_rule(line: &str, bridges: &BTreeSet<IpAddr>) -> bool {
    let words = Vec::from_iter(line.split_whitespace());
    let names_dockerd = words.windows(2).any(|pair| match pair {
        ["from", source] => source
            .parse::<IpNetwork>()
            .is_ok_and(|it| bridges.iter().any(|own| it.contains(*own))),
        ["iif", name] => name.starts_with("docker"),
        _ => false,
    });
    names_dockerd || REFUSALS.iter().any(|it| words.contains(it)) && !words.contains(&"fwmark")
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
        let bridges = [IpAddr::from([172, 18, 0, 1])].into();
        let rules = [
            "9: from 172.16.0.0/12 lookup vpn",
            "9: from all to 192.0.2.9 prohibit",
            "9: from 192.0.2.1 lookup second",
            "9: from all fwmark 0x80000/0xff0000 unreachable",
        ];
        assert_eq!(
            rules.map(|it| is_restricting_rule(it, &bridges)),
            [true, true, false, false]
        );
        let policies = [
            "dir out tmpl proto esp",
            "dir out mark 0xd0c4e3/0xffffffff tmpl proto esp",
            "socket in",
        ];
        assert_eq!(policies.map(is_required_policy), [true, false, false]);
    }
}
