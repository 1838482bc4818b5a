//! Finds rules whose source NAT may select a port with which the programs masquerade. netfilter ignores reserved ports.

use std::collections::BTreeSet;

use abi::PortRange;
use serde_json::Value;

use super::{NftError, items, list};

/// The chains with such rules.
pub(crate) fn source_nat_into(ports: PortRange) -> Result<BTreeSet<String>, NftError> {
    let ruleset = list(&["list", "ruleset"])?;
    let rules = items(&ruleset, "rule").filter(|rule| {
        rule["expr"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|it| may_select(it, ports))
    });
    let chain = |rule: &Value| {
        ["family", "table", "chain"]
            .map(|key| rule[key].as_str().unwrap_or("?"))
            .join(" ")
    };
    Ok(rules.map(chain).collect())
}

fn may_select(statement: &Value, ports: PortRange) -> bool {
    let Some(nat) = statement
        .get("masquerade")
        .or_else(|| statement.get("snat"))
    else {
        // nft does not print the options of iptables' targets.
        return matches!(
            statement["xt"]["name"].as_str(),
            Some("MASQUERADE" | "SNAT")
        );
    };
    let [first, last] = [0, 1].map(|end| {
        nat["port"]["range"][end]
            .as_u64()
            .or_else(|| nat["port"].as_u64())
    });
    first.is_none_or(|it| it <= u64::from(ports.last))
        && last.is_none_or(|it| it >= u64::from(ports.first))
}
