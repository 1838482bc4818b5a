//! Finds the operator's rules that may refuse or redirect clients of dockerd's ports. netd's ports are ahead of all of them.

use std::collections::BTreeSet;

use tokio::process::Command;

/// The chains in which dockerd keeps its networks apart.
const ISOLATION: [&str; 2] = ["DOCKER-ISOLATION", "DOCKER-INTERNAL"];
/// Those that refuse or divert packets, or let a program decide.
const VERDICTS: [&str; 9] = [
    "drop", "reject", "redirect", "dnat", "snat", "tproxy", "queue", "nfqueue", "tarpit",
];
/// The words by which iptables and nft name interfaces.
const INTERFACES: [&str; 4] = ["-i", "-o", "iifname", "oifname"];
/// Those of conditions on clients and ports.
const SELECTORS: [&str; 7] = ["-s", "saddr", "-p", "l4proto", "dport", "-m", "xt"];

/// The chains that drop, reject or translate packets. A missing program has none.
pub(super) async fn refusing_chains() -> BTreeSet<String> {
    let mut chains = BTreeSet::new();
    for (program, args) in [
        ("nft", &["--terse", "list", "ruleset"][..]),
        ("iptables-legacy-save", &[]),
        ("ip6tables-legacy-save", &[]),
    ] {
        if let Ok(output) = Command::new(program).args(args).output().await {
            chains.extend(read(&String::from_utf8_lossy(&output.stdout)));
        }
    }
    chains
}

fn read(rules: &str) -> BTreeSet<String> {
    // iptables-legacy names no family.
    let (mut table, mut chain, mut found) = (("ip", "filter"), "", BTreeSet::new());
    for line in rules.lines() {
        let words = Vec::from_iter(
            line.split([' ', '\t', ';', '"', ','])
                .filter(|it| !it.is_empty()),
        );
        match words[..] {
            ["table", family, name, ..] => table = (family, name),
            ["chain" | "-A", name, ..] => chain = name,
            [name, ..] if name.starts_with(':') => chain = &name[1..],
            _ => {}
        }
        let is_verdict = |word: &&str| VERDICTS.iter().any(|it| word.eq_ignore_ascii_case(it));
        // The verdicts of a named map are not listed.
        let refuses = words.iter().any(is_verdict) || line.contains("vmap @");
        // Also in `--ctstate DNAT` and `ct status dnat`.
        let is_condition = words.iter().any(|it| ["--ctstate", "status"].contains(it))
            && words.iter().any(|it| it.eq_ignore_ascii_case("accept"));
        let is_policy = line.starts_with(':') || words.contains(&"hook");
        let is_of_daemon = table.1.starts_with("netd")
            || table.1 == "docker-bridges"
            || matches!(table, ("ip" | "ip6", "filter")) && chain == "FORWARD" && is_policy
            || is_of_dockerd(chain, &words);
        if refuses && !is_condition && !is_of_daemon {
            found.insert(chain.to_owned());
        }
    }
    found
}

/// Whether a rule has one of the forms that dockerd writes. Operators name its bridges, too, and use its chains.
fn is_of_dockerd(chain: &str, words: &[&str]) -> bool {
    let operands = Vec::from_iter(words.iter().filter(|it| **it != "!="));
    let named = operands.windows(2).filter(|it| INTERFACES.contains(it[0]));
    let named = Vec::from_iter(named.map(|it| *it[1]));
    let is_bridge = |name: &str| name.starts_with("docker") || name.starts_with("br-");
    let is_plain = words.iter().all(|it| !SELECTORS.contains(it));
    let translates = words.iter().any(|it| it.eq_ignore_ascii_case("dnat"));
    match (chain, &named[..]) {
        ("DOCKER" | "DOCKER-INGRESS", _) if translates => true,
        ("FORWARD" | "DOCKER" | "DOCKER-FORWARD", [from, to]) => {
            is_plain && from == to && is_bridge(to)
        }
        ("PREROUTING", [name]) => {
            words.iter().all(|it| !["-s", "saddr"].contains(it))
                && is_bridge(name)
                && words.iter().any(|it| it.starts_with('!'))
        }
        ("INPUT" | "OUTPUT", _) => words
            .windows(2)
            .any(|it| it[0].ends_with("dport") && it[1] == "4789"),
        _ => ISOLATION.iter().any(|it| chain.starts_with(it)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_chains_of_the_operator_count() {
        let legacy = ":INPUT DROP [0:0]\n:FORWARD DROP [0:0]\n-A FORWARD -i docker0 -o docker0 -j DROP\n-A DOCKER ! -i br-1 -o br-1 -j DROP\n\
            -A DOCKER-ISOLATION-STAGE-2 -o docker0 -j DROP\n-A PREROUTING -d 172.17.0.2/32 ! -i docker0 -j DROP\n\
            -A DOCKER-USER -o docker0 -j REJECT\n-A PREROUTING -j ACCEPT";
        assert_eq!(Vec::from_iter(read(legacy)), ["DOCKER-USER", "INPUT"]);
        for rule in [
            "-A DOCKER -s 192.0.2.9/32 -i eth0 -j DROP",
            "-A DOCKER-BLOCK -s 192.0.2.9/32 -j DROP",
            "-A FORWARD -i eth0 -o docker0 -j DROP",
            "-A FORWARD -s 192.0.2.9/32 ! -i docker0 -o docker0 -j DROP",
            "-A INPUT -i docker0 -j DROP",
            "-A DOCKER-USER -j NFQUEUE",
            "chain bans {\nip saddr vmap @verdicts",
            "table ip docker_guard {\nchain bans {\ndrop",
            "table inet own {\nchain FORWARD {\ntype filter hook forward priority 0; policy drop;",
            "-A OUTPUT -m owner --uid-owner 65534 -j REJECT",
            "-A PREROUTING -p tcp -m tcp --dport 81 -j REDIRECT --to-ports 80",
        ] {
            assert_eq!(read(rule).len(), 1, "{rule}");
        }
        let bridge = "chain FORWARD {\niifname \"docker_gwbridge\" oifname \"docker_gwbridge\" counter drop\n}";
        assert!(read(bridge).is_empty());
        let nft = "table inet netd {\nchain guard {\ndrop\n}\n}\ntable inet own {\nchain ban {\nip saddr @bad drop\n}\n\
            }\ntable ip filter {\nchain FORWARD {\ntype filter hook forward priority filter; policy drop;\n}\n}";
        assert_eq!(Vec::from_iter(read(nft)), ["ban"]);
    }
}
