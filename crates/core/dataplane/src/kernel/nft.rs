//! Manages netd's nftables table and inspects others, through nft(8) in JSON mode.

mod evaluate;
mod guard;
mod source_nat;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::IpAddr;
use std::process::{Command, Output, Stdio};

use ipnetwork::IpNetwork;
use serde_json::{Value, json};

pub(crate) use self::evaluate::{Packet, PacketVerdict, evaluate, forwards};
pub(crate) use self::guard::dropped;
pub(crate) use self::source_nat::source_nat_into;
use crate::kernel_state::{Firewall, Masquerade};

/// nft(8) cannot be run or reports an error; the ruleset is unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NftError {
    /// It cannot be started, or its output cannot be read.
    #[error("run nft")]
    Run(#[source] io::Error),
    /// It rejected the request.
    #[error("nft refused: {0}")]
    Refused(String),
    /// Its output has an unexpected format.
    #[error("read the answer of nft")]
    Answer(#[source] serde_json::Error),
}

/// A chain of any table.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
pub(crate) struct Chain {
    pub(crate) family: String,
    pub(crate) table: String,
    pub(crate) name: String,
    /// Only base chains have a hook, a type and a policy.
    pub(crate) hook: Option<String>,
    #[serde(rename = "type")]
    pub(crate) kind: Option<String>,
    pub(crate) policy: Option<String>,
}

/// The priority before connection tracking (`NF_IP_PRI_RAW`).
const RAW: i32 = -300;

/// Replaces netd's table in one transaction.
pub(crate) fn replace(firewall: &Firewall) -> Result<(), NftError> {
    submit(&ruleset(firewall))
}

/// Deletes a table if it exists.
pub(crate) fn delete(table: &str) -> Result<(), NftError> {
    let table = json!({"family": "inet", "name": table});
    submit(&json!({"nftables": [{"add": {"table": table}}, {"delete": {"table": table}}]}))
}

/// Reads netd's table; unreadable fields are left empty, so that they differ from any desired
/// value.
pub(crate) fn observe(table: &str) -> Result<Option<Firewall>, NftError> {
    match list(&["list", "table", "inet", table]) {
        Err(NftError::Refused(_)) if !tables()?.iter().any(|name| name == table) => Ok(None),
        answer => Ok(Some(read(table, &answer?))),
    }
}

/// Names of the tables of family inet.
pub(crate) fn tables() -> Result<Vec<String>, NftError> {
    let answer = list(&["list", "tables", "inet"])?;
    let tables = items(&answer, "table").filter_map(|table| table["name"].as_str());
    Ok(tables.map(str::to_owned).collect())
}

/// The chains that drop forwarded packets by default, each as its family, table and name.
pub(crate) fn dropping_forward_chains() -> Result<Vec<String>, NftError> {
    let dropping = chains()?.into_iter().filter(|chain| {
        chain.hook.as_deref() == Some("forward") && chain.policy.as_deref() == Some("drop")
    });
    let named = dropping.map(|chain| [chain.family, chain.table, chain.name].join(" "));
    Ok(named.collect())
}

/// The chains of all tables.
pub(crate) fn chains() -> Result<Vec<Chain>, NftError> {
    let answer = list(&["list", "chains"])?;
    let chains = items(&answer, "chain").map(serde::Deserialize::deserialize);
    chains.collect::<Result<_, _>>().map_err(NftError::Answer)
}

fn ruleset(firewall: &Firewall) -> Value {
    let name = &firewall.table;
    let table = json!({"family": "inet", "name": name});
    // "add" before "delete", so that "delete" succeeds whether or not the table existed.
    let mut commands = vec![
        json!({"add": {"table": table}}),
        json!({"delete": {"table": table}}),
        json!({"add": {"table": table}}),
    ];
    if let Some(masquerade) = &firewall.masquerade {
        commands.extend(masquerading(name, masquerade));
    }
    if let Some(guard) = &firewall.guard {
        commands.push(chain(name, guard::CHAIN, "filter", ("forward", 0)));
        let rules = guard::rules(guard).into_iter();
        commands.extend(rules.map(|expression| rule(name, guard::CHAIN, &expression)));
    }
    json!({"nftables": commands})
}

fn chain(table: &str, name: &str, kind: &str, (hook, priority): (&str, i32)) -> Value {
    json!({"add": {"chain": {
        "family": "inet", "table": table, "name": name,
        "type": kind, "hook": hook, "prio": priority, "policy": "accept",
    }}})
}

fn rule(table: &str, chain: &str, expression: &[Value]) -> Value {
    json!({"add": {"rule": {
        "family": "inet", "table": table, "chain": chain, "expr": expression,
    }}})
}

/// Chains and rules for the traffic of tasks to the outside.
fn masquerading(table: &str, masquerade: &Masquerade) -> Vec<Value> {
    let mut commands = vec![
        chain(table, "postrouting", "nat", ("postrouting", 100)),
        chain(table, "forward", "filter", ("forward", 0)),
        chain(table, "prerouting", "filter", ("prerouting", RAW)),
        chain(table, "output", "filter", ("output", RAW)),
    ];
    let rule = |chain: &str, expression: Vec<Value>| rule(table, chain, &expression);
    // The traffic of tasks to this port on other hosts is masqueraded, so it must be tracked.
    let from_outside = interface("iifname", "!=", &masquerade.gateways);
    let tunnel = to_port(masquerade.untracked);
    let notrack = json!({"notrack": null});
    commands.push(rule(
        "prerouting",
        vec![from_outside, tunnel.clone(), notrack.clone()],
    ));
    commands.push(rule("output", vec![tunnel, notrack]));
    // The first rule that matches counts, so single addresses come first.
    let single = masquerade.outbound.iter().map(|(source, address)| {
        let family = if address.is_ipv4() { "ip" } else { "ip6" };
        (
            IpNetwork::from(*source),
            "snat",
            json!({"family": family, "addr": address}),
        )
    });
    let others = masquerade
        .sources
        .iter()
        .map(|source| (*source, "masquerade", Value::Null));
    for (source, statement, mut options) in single.chain(others) {
        let matches = [
            from(source),
            interface("oifname", "!=", &masquerade.gateways),
        ];
        let ported = json!({"match": {
            "op": "==", "left": {"meta": {"key": "l4proto"}}, "right": {"set": ["tcp", "udp"]},
        }});
        let without = matches
            .iter()
            .cloned()
            .chain([json!({statement: options})])
            .collect();
        let (first, last) = masquerade.ports;
        options["port"] = json!({"range": [first, last]});
        let with_ports = matches
            .into_iter()
            .chain([ported, json!({statement: options})])
            .collect();
        commands.push(rule("postrouting", with_ports));
        commands.push(rule("postrouting", without));
    }
    let unsolicited = json!({"match": {
        "op": "in", "left": {"ct": {"key": "state"}}, "right": ["invalid", "new"],
    }});
    let mark = json!({"mangle": {"key": {"meta": {"key": "mark"}}, "value": masquerade.mark}});
    let expression = vec![
        interface("oifname", "==", &masquerade.gateways),
        unsolicited,
        mark,
    ];
    commands.push(rule("forward", expression));
    commands.extend(isolation(masquerade).map(|it| rule("forward", it)));
    commands
}

/// Two rules for each isolated bridge.
fn isolation(masquerade: &Masquerade) -> impl Iterator<Item = Vec<Value>> {
    masquerade.isolated.iter().flat_map(|bridge| {
        [("status", "dnat", "accept"), ("state", "new", "drop")].map(|(key, value, verdict)| {
            vec![
                interface("iifname", "==", &masquerade.gateways),
                json!({"match": {"op": "==", "left": {"meta": {"key": "oifname"}}, "right": bridge}}),
                json!({"match": {"op": "in", "left": {"ct": {"key": key}}, "right": value}}),
                json!({verdict: null}),
            ]
        })
    })
}

fn from(source: IpNetwork) -> Value {
    let protocol = if source.is_ipv4() { "ip" } else { "ip6" };
    json!({"match": {
        "op": "==",
        "left": {"payload": {"protocol": protocol, "field": "saddr"}},
        "right": {"prefix": {"addr": source.network(), "len": source.prefix()}},
    }})
}

fn to_port(port: u16) -> Value {
    json!({"match": {
        "op": "==",
        "left": {"payload": {"protocol": "udp", "field": "dport"}},
        "right": port,
    }})
}

fn interface(key: &str, operator: &str, prefix: &str) -> Value {
    json!({"match": {
        "op": operator,
        "left": {"meta": {"key": key}},
        "right": format!("{prefix}*"),
    }})
}

fn read(table: &str, answer: &Value) -> Firewall {
    let chains = items(answer, "chain").filter_map(|chain| chain["name"].as_str());
    let (guards, others): (Vec<_>, Vec<_>) = chains.partition(|name| *name == guard::CHAIN);
    let (mut guard, mut masquerade) = (Vec::new(), Vec::new());
    for rule in items(answer, "rule") {
        let expression = rule["expr"].as_array().map(Vec::as_slice);
        if rule["chain"] == guard::CHAIN {
            guard.push(expression.unwrap_or_default());
        } else {
            masquerade.push(expression.unwrap_or_default());
        }
    }
    Firewall {
        table: table.to_owned(),
        masquerade: (!others.is_empty()).then(|| read_masquerade(&masquerade)),
        guard: (!guards.is_empty()).then(|| guard::read(&guard).unwrap_or_default()),
    }
}

fn read_masquerade(rules: &[&[Value]]) -> Masquerade {
    let mut masquerade = Masquerade::default();
    let mut plain = BTreeSet::new();
    let mut untracked = Vec::new();
    for expression in rules {
        let source = expression.iter().find_map(read_source);
        for part in *expression {
            if let Some(range) = part["masquerade"]["port"]["range"].as_array() {
                masquerade.ports = (read_port(range.first()), read_port(range.get(1)));
                masquerade.sources.extend(source);
            } else if part.get("masquerade").is_some() {
                plain.extend(source);
            } else if part["snat"].get("port").is_some() {
                let address = |value: &Value| value.as_str()?.parse::<IpAddr>().ok();
                let source = expression
                    .iter()
                    .find_map(|part| address(&part["match"]["right"]));
                masquerade
                    .outbound
                    .extend(source.zip(address(&part["snat"]["addr"])));
            } else if part.get("notrack").is_some() {
                untracked.extend(expression.iter().find_map(read_destination));
            } else if part.get("drop").is_some() {
                masquerade
                    .isolated
                    .extend(expression.iter().find_map(read_prefix));
            } else if let Some(mark) = part["mangle"]["value"].as_u64() {
                masquerade.mark = u32::try_from(mark).unwrap_or_default();
                masquerade.gateways = expression.iter().find_map(read_prefix).unwrap_or_default();
            }
        }
    }
    // A source counts only if both of its rules exist.
    masquerade.sources.retain(|source| plain.contains(source));
    // The same for both directions.
    if let [incoming, outgoing] = untracked[..]
        && incoming == outgoing
    {
        masquerade.untracked = incoming;
    }
    masquerade
}

fn read_source(part: &Value) -> Option<IpNetwork> {
    let prefix = &part["match"]["right"]["prefix"];
    let length = u8::try_from(prefix["len"].as_u64()?).ok()?;
    IpNetwork::new(prefix["addr"].as_str()?.parse().ok()?, length).ok()
}

fn read_destination(part: &Value) -> Option<u16> {
    let matched = &part["match"];
    let port = matched["right"].as_u64()?;
    (matched["left"]["payload"]["field"] == "dport").then(|| u16::try_from(port).ok())?
}

fn read_prefix(part: &Value) -> Option<String> {
    let matched = &part["match"];
    let name = matched["right"].as_str()?;
    (matched["left"]["meta"]["key"] == "oifname").then(|| name.trim_end_matches('*').to_owned())
}

fn read_port(value: Option<&Value>) -> u16 {
    value
        .and_then(Value::as_u64)
        .and_then(|port| u16::try_from(port).ok())
        .unwrap_or_default()
}

/// The objects of one kind in nft's output.
fn items<'a>(answer: &'a Value, kind: &'a str) -> impl Iterator<Item = &'a Value> {
    let all = answer["nftables"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    all.iter().filter_map(move |item| item.get(kind))
}

fn list(arguments: &[&str]) -> Result<Value, NftError> {
    let output = Command::new("nft")
        .arg("-j")
        .args(arguments)
        .output()
        .map_err(NftError::Run)?;
    let output = accepted(output)?;
    serde_json::from_slice(&output).map_err(NftError::Answer)
}

fn submit(ruleset: &Value) -> Result<(), NftError> {
    let mut child = Command::new("nft")
        .args(["-j", "-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(NftError::Run)?;
    if let Some(mut input) = child.stdin.take() {
        input
            .write_all(ruleset.to_string().as_bytes())
            .map_err(NftError::Run)?;
    }
    accepted(child.wait_with_output().map_err(NftError::Run)?).map(drop)
}

fn accepted(output: Output) -> Result<Vec<u8>, NftError> {
    if output.status.success() {
        return Ok(output.stdout);
    }
    let text = String::from_utf8_lossy(&output.stderr);
    Err(NftError::Refused(
        text.lines().next().unwrap_or_default().to_owned(),
    ))
}
