//! The chain that prevents forwarding between interfaces that are not netd's.
//!
//! It accepts the allowed traffic and drops the rest; other chains may still drop accepted packets.

use serde_json::{Value, json};

use super::{NftError, interface, items, list};
use crate::kernel_state::Guard;

pub(super) const CHAIN: &str = "guard";

/// The names of dockerd's bridges. dockerd guards them itself only if it has turned forwarding on.
const DOCKERS: [&str; 2] = ["docker*", "br-*"];

pub(super) fn rules(guard: &Guard) -> Vec<Vec<Value>> {
    let family = |name: &str| matches("nfproto", "==", name);
    let accept = |conditions: Vec<Value>| {
        let verdict = [json!({"accept": null})];
        conditions.into_iter().chain(verdict).collect()
    };
    let mut rules: Vec<Vec<Value>> = Vec::new();
    for (is_guarded, name) in [(guard.v4, "ipv4"), (guard.v6, "ipv6")] {
        if !is_guarded {
            rules.push(accept(vec![family(name)]));
        }
    }
    for (name, kind) in [("iifname", "iifkind"), ("oifname", "oifkind")] {
        rules.push(accept(vec![interface(name, "==", &guard.gateways)]));
        let mut bridge = vec![matches(kind, "==", "bridge")];
        // One condition each, because nft prints sets in another form.
        let own = guard.bridges.iter();
        bridge.extend(own.map(|own| matches(name, "!=", own)));
        if name == "oifname" {
            for (key, values) in [
                ("state", json!(["established", "related"])),
                ("status", json!("dnat")),
            ] {
                let tracked =
                    json!({"match": {"op": "in", "left": {"ct": {"key": key}}, "right": values}});
                rules.push(accept([&bridge[..], &[tracked]].concat()));
            }
            bridge.extend(DOCKERS.map(|dockers| matches(name, "!=", dockers)));
        }
        rules.push(accept(bridge));
    }
    // With br_netfilter, packets between ports of a bridge pass this chain as well.
    for bridge in &guard.bridges {
        let both = ["iifname", "oifname"].map(|name| matches(name, "==", bridge));
        rules.push(accept(both.to_vec()));
    }
    for open in &guard.open {
        rules.push(accept(vec![family("ipv4"), matches("iifname", "==", open)]));
    }
    rules.push(vec![json!({"counter": null}), json!({"drop": null})]);
    rules
}

/// Parses the rules of the chain; `None` if there are missing or additional rules.
pub(super) fn read(rules: &[&[Value]]) -> Option<Guard> {
    let mut guard = Guard {
        v4: true,
        v6: true,
        ..Guard::default()
    };
    for rule in rules {
        let conditions: Vec<_> = rule.iter().filter_map(condition).collect();
        match conditions[..] {
            [("nfproto", "ipv4")] => guard.v4 = false,
            [("nfproto", "ipv6")] => guard.v6 = false,
            [("iifname", name)] => name.trim_end_matches('*').clone_into(&mut guard.gateways),
            [("iifname", name), ("oifname", _)] => drop(guard.bridges.insert(name.to_owned())),
            [("nfproto", "ipv4"), ("iifname", name)] => drop(guard.open.insert(name.to_owned())),
            _ => {}
        }
    }
    let drops = rules.last()?.iter().any(|part| part.get("drop").is_some());
    (drops && self::rules(&guard).len() == rules.len()).then_some(guard)
}

/// Number of packets dropped by the guard chain of this table; `None` if there is no such chain.
pub(crate) fn dropped(table: &str) -> Result<Option<u64>, NftError> {
    let answer = match list(&["list", "chain", "inet", table, CHAIN]) {
        Ok(answer) => answer,
        // The chain or the table does not exist.
        Err(NftError::Refused(_)) => return Ok(None),
        Err(error) => return Err(error),
    };
    let parts = items(&answer, "rule").filter_map(|rule| rule["expr"].as_array());
    let counters = parts
        .flatten()
        .filter_map(|part| part["counter"]["packets"].as_u64());
    Ok(counters.last())
}

fn matches(key: &str, operator: &str, value: &str) -> Value {
    json!({"match": {"op": operator, "left": {"meta": {"key": key}}, "right": value}})
}

/// The key and value of an equality match.
fn condition(part: &Value) -> Option<(&str, &str)> {
    let matched = part.get("match").filter(|it| it["op"] == "==")?;
    let key = matched["left"]["meta"]["key"].as_str()?;
    Some((key, matched["right"].as_str()?))
}

#[cfg(test)]
mod tests;
