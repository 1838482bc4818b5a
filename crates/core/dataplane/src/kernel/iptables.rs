//! netd's two rules in the chain `FORWARD` of iptables, where its policy is `DROP`, as dockerd sets and leaves it.
//!
//! No chain of netd's own can accept what another one drops. The rules are appended, so every rule of the operator or of dockerd
//! comes first. They match the interfaces of gateway attachments, whose program drops what is unsolicited.

use std::fs;
use std::io;
use std::process::Command;

use super::nft;

/// The variants for nftables, with the names that nft(8) has for their chains.
const NFT: [(&str, &str); 2] = [
    ("iptables-nft", "ip filter FORWARD"),
    ("ip6tables-nft", "ip6 filter FORWARD"),
];
/// The legacy variants, with the lists of their tables. Listing a table would create it.
const LEGACY: [(&str, &str); 2] = [
    ("iptables-legacy", "/proc/thread-self/net/ip_tables_names"),
    ("ip6tables-legacy", "/proc/thread-self/net/ip6_tables_names"),
];

/// The table `filter` of one variant of iptables.
#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) tool: &'static str,
    /// The output of `-S`.
    text: String,
}

impl Filter {
    pub(crate) fn read(tool: &'static str) -> io::Result<Self> {
        let text = run(tool, "-S")?;
        Ok(Self { tool, text })
    }

    fn drops_by_default(&self, chain: &str) -> bool {
        self.has(&format!("-P {chain} DROP"))
    }

    /// Whether the policy, or a rule for all packets, drops those of the interfaces with this prefix.
    pub(crate) fn drops_forwarded(&self, gateways: &str) -> bool {
        let is_final = |line: &&str| {
            let target = line.strip_prefix("-A FORWARD -j ");
            target.is_some_and(|it| it == "DROP" || it.starts_with("REJECT"))
        };
        let drops = self.drops_by_default("FORWARD") || self.text.lines().any(|it| is_final(&it));
        let reached = || self.text.lines().take_while(|it| !is_final(it));
        let is_accepted = |direction| {
            let mut prefixes = reached().filter_map(|line| accepted(line, direction));
            prefixes.any(|it| gateways.starts_with(it))
        };
        drops && !DIRECTIONS.into_iter().all(is_accepted)
    }

    /// The rules that netd has to add.
    fn missing(&self, gateways: &str) -> Vec<String> {
        let rules = DIRECTIONS.map(|it| format!("-A FORWARD {it} {gateways}+ -j ACCEPT"));
        let is_missing = |rule: &String| self.drops_by_default("FORWARD") && !self.has(rule);
        rules.into_iter().filter(is_missing).collect()
    }

    /// Rules of the form that netd adds, each with the prefix of its interfaces.
    pub(crate) fn accepting(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.lines().filter_map(|line| {
            let prefix = DIRECTIONS.into_iter().find_map(|it| accepted(line, it))?;
            Some((line, prefix))
        })
    }

    /// Deletes one of the rules of [`Self::accepting`].
    pub(crate) fn delete(&self, rule: &str) -> io::Result<()> {
        run(self.tool, &rule.replacen("-A", "-D", 1)).map(drop)
    }

    fn has(&self, line: &str) -> bool {
        self.text.lines().any(|it| it == line)
    }
}

const DIRECTIONS: [&str; 2] = ["-i", "-o"];

/// The prefix of the interfaces whose packets a rule accepts without another condition.
fn accepted<'a>(rule: &'a str, direction: &str) -> Option<&'a str> {
    let rest = rule.strip_prefix("-A FORWARD ")?.strip_prefix(direction)?;
    let prefix = rest.strip_prefix(' ')?.strip_suffix("+ -j ACCEPT")?;
    (!prefix.contains(' ')).then_some(prefix)
}

/// The variant that has made a chain of nftables, if it is the chain `FORWARD` of iptables.
pub(crate) fn tool_of(chain: &str) -> Option<&'static str> {
    let found = NFT.into_iter().find(|(_, name)| *name == chain);
    found.map(|(tool, _)| tool)
}

/// The legacy variants that have a table `filter`.
pub(crate) fn legacy_tools() -> impl Iterator<Item = &'static str> {
    let has_filter = |names| {
        let text = fs::read_to_string(names).unwrap_or_default();
        text.lines().any(|it| it == "filter")
    };
    let tools = LEGACY.into_iter();
    tools.filter_map(move |(tool, names)| has_filter(names).then_some(tool))
}

/// Whether a legacy variant has any table. No event announces one.
pub(crate) fn has_legacy_tables() -> bool {
    let has_tables = |names| fs::read(names).is_ok_and(|text| !text.is_empty());
    LEGACY.into_iter().any(|(_, names)| has_tables(names))
}

/// The tables of all variants that can be read.
pub(crate) fn filters() -> impl Iterator<Item = Filter> {
    let tools = NFT.into_iter().map(|(tool, _)| tool).chain(legacy_tools());
    tools.filter_map(|tool| Filter::read(tool).ok())
}

/// The rules that are missing for the interfaces with this prefix, each with its variant.
pub(crate) fn missing(gateways: &str) -> Vec<(&'static str, String)> {
    let chains = nft::dropping_forward_chains().unwrap_or_default();
    let tools = chains.iter().filter_map(|chain| tool_of(chain));
    let filters = tools.chain(legacy_tools()).map(Filter::read);
    let rules = |it: Filter| {
        it.missing(gateways)
            .into_iter()
            .map(move |rule| (it.tool, rule))
    };
    filters.flatten().flat_map(rules).collect()
}

/// Runs a variant with arguments that have no spaces in them; returns its output.
pub(crate) fn run(tool: &str, arguments: &str) -> io::Result<String> {
    let mut command = Command::new(tool);
    // The legacy variants have a lock.
    let output = command
        .args(["-w", "1"])
        .args(arguments.split(' '))
        .output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let reason = errors.lines().next().unwrap_or_default();
    Err(io::Error::other(format!("{tool} {arguments}: {reason}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "-A FORWARD -i ng1+ -j ACCEPT\n-A FORWARD -o ng1+ -j ACCEPT\n";

    fn filter(policy: &str, rules: &str) -> Filter {
        let text = format!("-P INPUT ACCEPT\n-P FORWARD {policy}\n{rules}");
        Filter { tool: "", text }
    }

    #[test]
    fn rules_are_added_where_the_policy_drops() {
        assert!(filter("ACCEPT", "").missing("ng1").is_empty());
        assert!(filter("DROP", OWN).missing("ng1").is_empty());
        let added = filter("DROP", "").missing("ng1");
        assert_eq!(added, OWN.lines().collect::<Vec<_>>());
    }

    #[test]
    fn packets_pass_if_both_directions_are_accepted_before_a_rule_for_all() {
        let drops = |policy, rules: &str| filter(policy, rules).drops_forwarded("ng1");
        assert!(!drops("ACCEPT", "") && !drops("DROP", OWN));
        assert!(!drops("DROP", &OWN.replace("ng1", "ng")));
        assert!(drops("DROP", &OWN.replace("ng1", "ng2")));
        assert!(drops("DROP", "-A FORWARD -i ng1+ -j ACCEPT\n"));
        assert!(drops("ACCEPT", &format!("-A FORWARD -j DROP\n{OWN}")));
    }
}
