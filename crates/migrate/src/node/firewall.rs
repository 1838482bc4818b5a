//! Finds the operator's rules that may refuse clients of dockerd's ports. netd's ports are ahead of all of them.

use std::collections::BTreeSet;

use tokio::process::Command;

/// Docker's chain for such rules.
const USER_CHAIN: &str = "DOCKER-USER";
/// Marks of dockerd's own rules in other chains: its bridges and its VXLAN port.
const OF_DOCKERD: [&str; 4] = ["docker0", "docker_gwbridge", "br-", "dport 4789"];

/// The chains that drop or reject packets. A missing program has none.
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
    let (mut table, mut chain, mut found) = ("", "", BTreeSet::new());
    for line in rules.lines() {
        let words = Vec::from_iter(
            line.split([' ', '\t', ';', '"', ','])
                .filter(|it| !it.is_empty()),
        );
        match words[..] {
            ["table", _, name, ..] => table = name,
            ["chain" | "-A", name, ..] => chain = name,
            [name, ..] if name.starts_with(':') => chain = &name[1..],
            _ => {}
        }
        let refuses = words.iter().any(|word| {
            ["drop", "reject"]
                .iter()
                .any(|it| word.eq_ignore_ascii_case(it))
        });
        let is_policy = line.starts_with(':') || words.contains(&"hook");
        let is_of_daemon = table.starts_with("netd")
            || table.starts_with("docker")
            || chain.starts_with("DOCKER")
            || chain == "FORWARD" && is_policy
            || OF_DOCKERD.iter().any(|it| line.contains(it));
        if refuses
            && (chain == USER_CHAIN || !is_of_daemon && !chain.eq_ignore_ascii_case("output"))
        {
            found.insert(chain.to_owned());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_chains_of_the_operator_count() {
        let legacy = ":INPUT DROP [0:0]\n:FORWARD DROP [0:0]\n-A FORWARD -i docker0 -o docker0 -j DROP\n-A DOCKER -j DROP\n\
            -A DOCKER-USER -o docker0 -j REJECT\n-A PREROUTING -j ACCEPT";
        assert_eq!(Vec::from_iter(read(legacy)), [USER_CHAIN, "INPUT"]);
        let nft = "table inet netd {\nchain guard {\ndrop\n}\n}\ntable inet own {\nchain ban {\nip saddr @bad drop\n}\n\
            chain FORWARD {\ntype filter hook forward priority filter; policy drop;\n}\n}";
        assert_eq!(Vec::from_iter(read(nft)), ["ban"]);
    }
}
