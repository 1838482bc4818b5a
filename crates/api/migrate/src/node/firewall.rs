//! Finds the rules of the host's firewall that neither daemon has written. netd's ports are ahead of all of them.
//!
//! Even one that accepts may be part of a restriction, so a rule counts unless it has a form of dockerd's.

use std::collections::BTreeSet;

use tokio::process::Command;

/// The chains in which dockerd keeps its networks apart.
const ISOLATION: [&str; 2] = ["DOCKER-ISOLATION", "DOCKER-INTERNAL"];
/// The words by which iptables and nft name interfaces.
const INTERFACES: [&str; 4] = ["-i", "-o", "iifname", "oifname"];
/// Those of conditions on protocols and ports.
const PORTS: [&str; 7] = ["-p", "l4proto", "protocol", "dport", "-m", "xt", "tcp"];
/// All words of dockerd's rules, but for numbers, addresses, and the names of chains and interfaces.
const WORDS: &str = "! != # -a -d -i -j -m -o -p -s --ctstate --dport --dst-type --sport --src-type --state --to-destination \
    --to-source accept addrtype bytes conntrack counter ct daddr dnat dport drop established fib iifname ip ip6 jump l4proto lo \
    local masquerade match meta oifname packets protocol related return saddr sctp snat sport state target tcp to type udp xt";

/// The chains with such rules, or with a policy that drops packets. A missing program has none.
pub(super) async fn foreign_chains() -> BTreeSet<String> {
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
    let (mut family, mut table, mut open, mut found) = ("ip", "filter", None, BTreeSet::new());
    for line in rules.lines() {
        let words = Vec::from_iter(
            line.split([' ', '\t', ';', '"', ','])
                .filter(|it| !it.is_empty()),
        );
        let (chain, policy) = match words[..] {
            ["table", of, name, ..] => {
                (family, table) = (of, name);
                continue;
            }
            [name] if name.starts_with('*') => {
                table = &name[1..];
                continue;
            }
            ["chain", name, ..] => {
                open = Some(name);
                continue;
            }
            ["}"] => {
                open = None;
                continue;
            }
            [] => continue,
            ["-A", name, ..] => (Some(name), None),
            [name, policy, ..] if name.starts_with(':') => (Some(&name[1..]), Some(policy)),
            ["type", _, "hook", .., last] => (open, Some(last)),
            _ => (open, None),
        };
        let is_of_daemon = table.split('-').next() == Some("netd")
            || ["docker-bridges", "docker-overlay"].contains(&table);
        let Some(chain) = chain.filter(|_| !is_of_daemon) else {
            continue;
        };
        let is_iptables = ["ip", "ip6"].contains(&family);
        let is_usual = match policy {
            Some(policy) => {
                !policy.eq_ignore_ascii_case("drop")
                    || is_iptables && (table, chain) == ("filter", "FORWARD")
            }
            None => is_iptables && Rule::new(&words).is_of_daemons(table, chain),
        };
        found.extend((!is_usual).then(|| chain.to_owned()));
    }
    found
}

struct Rule {
    /// In lower case, without the name of its own chain and those of interfaces.
    words: Vec<String>,
    interfaces: Vec<String>,
}

impl Rule {
    fn new(words: &[&str]) -> Self {
        let words = words.iter().skip(if words[0] == "-A" { 2 } else { 0 });
        let (mut own, mut interfaces, mut is_name) = (Vec::new(), Vec::new(), false);
        for word in words {
            if is_name && *word != "!=" {
                interfaces.push((*word).to_owned());
            } else {
                own.push(word.trim_start_matches("xt_").to_lowercase());
            }
            is_name = INTERFACES.contains(word) || is_name && *word == "!=";
        }
        Self {
            words: own,
            interfaces,
        }
    }

    fn has(&self, any: &[&str]) -> bool {
        self.words.iter().any(|it| any.contains(&&**it))
    }

    /// Operators name dockerd's bridges, too, and use its chains.
    fn is_of_daemons(&self, table: &str, chain: &str) -> bool {
        let mut pairs = self.words.windows(2);
        // Those of the swarm's encrypted networks.
        if pairs.any(|it| it[0].ends_with("dport") && it[1] == "4789") || self.has(&["u32", "bpf"])
        {
            return ["INPUT", "OUTPUT"].contains(&chain) && !self.has(&["-s", "saddr"]);
        }
        let is_known = |word: &String| {
            WORDS.split_whitespace().any(|it| it == word)
                || word.starts_with("docker")
                || word.starts_with(|it: char| it.is_ascii_digit())
                || word.contains(':')
        };
        // netd's two rules name its gateways by a prefix.
        let is_bridge = |name: &String| {
            name.starts_with("docker")
                || name.starts_with("br-")
                || name == "lo"
                || name.starts_with('n') && name.ends_with(['+', '*']) && self.has(&["accept"])
        };
        if !self.words.iter().all(is_known) || !self.interfaces.iter().all(is_bridge) {
            return false;
        }
        let is_dockers = chain.starts_with("DOCKER");
        let is_plain = !self.has(&PORTS);
        let is_isolation = ISOLATION.iter().any(|it| chain.starts_with(it));
        match (table, chain) {
            ("nat", "POSTROUTING") => self.has(&["masquerade", "snat"]),
            _ if is_isolation => is_plain && !self.interfaces.is_empty() || self.has(&["return"]),
            _ if self.has(&["-s", "saddr"]) && !self.has(&["fe80::/10"]) => false,
            ("nat", _) if self.has(&["dnat"]) => is_dockers,
            ("raw", "PREROUTING") => {
                let is_other = |it: &[String]| it == ["!", "-i"] || it == ["iifname", "!="];
                self.words.windows(2).any(is_other) && self.has(&["-d", "daddr"])
            }
            _ if self.has(&["return"]) => is_dockers && is_plain && !self.has(&["-d", "daddr"]),
            ("nat", _) => self.words.iter().any(|it| it.starts_with("docker")),
            ("filter", _) if self.has(&["drop"]) => {
                let is_inner = matches!(&self.interfaces[..], [from, to] if from == to);
                is_plain && is_inner && chain != "DOCKER-USER" && (is_dockers || chain == "FORWARD")
            }
            _ => table == "filter" && (is_dockers || chain == "FORWARD"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_chains_of_the_operator_count() {
        let legacy = "*filter\n:INPUT DROP [0:0]\n:FORWARD DROP [0:0]\n-A FORWARD -i docker0 -o docker0 -j DROP\n\
            -A DOCKER ! -i br-1 -o br-1 -j DROP\n-A DOCKER-ISOLATION-STAGE-2 -o docker0 -j DROP\n-A DOCKER-USER -o docker0 -j REJECT\n\
            -A DOCKER-ISOLATION-STAGE-1 ! -s 172.19.0.0/16 -o br-2 -j DROP\n-A DOCKER-INGRESS -j RETURN\n-A FORWARD -j DOCKER-USER\n\
            -A DOCKER-INGRESS -p tcp -m state --state RELATED,ESTABLISHED -m tcp --sport 80 -j ACCEPT\nCOMMIT\n\
            *raw\n-A PREROUTING -d 172.17.0.2/32 ! -i docker0 -j DROP\n-A PREROUTING -d 127.0.0.1/32 ! -i lo -p tcp -m tcp --dport 80 -j DROP\n\
            *nat\n-A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j DOCKER\n-A DOCKER -i docker0 -j RETURN\n\
            -A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE\n\
            -A DOCKER-INGRESS -p tcp -m tcp --dport 80 -j DNAT --to-destination 172.18.0.2:80";
        assert_eq!(Vec::from_iter(read(legacy)), ["DOCKER-USER", "INPUT"]);
        for rule in [
            "-A DOCKER -s 192.0.2.9/32 -i eth0 -j DROP",
            "-A DOCKER-BLOCK -s 192.0.2.9/32 -j DROP",
            "-A FORWARD -i eth0 -o docker0 -j DROP",
            "-A FORWARD -s 192.0.2.9/32 ! -i docker0 -o docker0 -j DROP",
            "-A FORWARD -s 192.0.2.0/24 -j ACCEPT",
            "-A INPUT -i docker0 -j DROP",
            "-A INPUT -p tcp -j f2b-web",
            "-A DOCKER-USER -j NFQUEUE",
            "chain bans {\nip saddr vmap @verdicts",
            "table ip docker_guard {\nchain bans {\ndrop",
            "table inet own {\nchain FORWARD {\ntype filter hook forward priority 0; policy drop;",
            "-A OUTPUT -m owner --uid-owner 65534 -j REJECT",
            "*nat\n-A PREROUTING -p tcp -m tcp --dport 81 -j REDIRECT --to-ports 80",
            "*nat\n-A PREROUTING -i eth0 -p tcp -m tcp --dport 80 -j ACCEPT",
            "*nat\n-A DOCKER -p tcp -m tcp --dport 80 -j RETURN",
            "*raw\n-A PREROUTING -p tcp -j NOTRACK",
            "*raw\n-A PREROUTING ! -d 10.0.0.0/8 -i docker_gwbridge -j DROP",
            "table netdev netdev_filter {\nchain bans {\ndrop",
            "*mangle\n-A PREROUTING -j MARK --set-xmark 0x1/0xffffffff",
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
