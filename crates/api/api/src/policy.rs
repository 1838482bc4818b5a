//! Network policy: the rules of services, the traffic without a rule, and rules for that traffic.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::spec::policy::rule_texts;
pub use model::spec::policy::wider_rules;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The label of a service, or option of a network, with the clients that may connect.
pub const ALLOW_FROM: &str = "netd.allow.from";
/// The labels that a request removes only by the value `any`.
pub const RESTRICTING_LABELS: [&str; 4] = model::spec::policy::RESTRICTING;
/// The label of a service with the destinations outside that it may reach.
pub const ALLOW_TO: &str = "netd.allow.to";
/// The label of a service that is `enforce` or `audit`.
pub const POLICY_MODE: &str = "netd.policy";

/// One way to or from a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PolicyRule {
    /// The service.
    pub service: String,
    /// Its stack; empty for none.
    pub stack: String,
    /// `from` for its clients, `to` for destinations outside.
    pub direction: String,
    /// The clients' network; empty for `to`.
    pub network: String,
    /// The rule as it was written, `none`, or `*` without a list.
    pub rule: String,
    /// `enforce`, `audit`, or `open` without a list.
    pub mode: String,
    /// The services on the network that the rule names; `null` unless it names services.
    pub clients: Option<Vec<String>>,
}

/// Traffic that no rule allows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Denial {
    /// A service, `container:NAME`, `#node` for a node's process, or `#` and a number for one that is gone.
    pub client: String,
    /// The same, or an address outside.
    pub server: String,
    /// Whether the server is outside.
    pub outside: bool,
    /// `tcp`, `udp`, `icmp`, or the protocol's number.
    pub protocol: String,
    /// The server's own port; 0 without ports.
    pub port: u16,
    /// Whether an audit has let it pass. Otherwise it was refused.
    pub audited: bool,
    /// Attempts to connect for TCP, otherwise packets.
    pub count: u64,
    /// Time of the first.
    pub first: Timestamp,
    /// Time of the last.
    pub last: Timestamp,
    /// Whether the present policy would no longer give this verdict, or one end is gone. Only a manager's list says so.
    #[serde(default)]
    pub ended: bool,
}

/// The traffic without a rule on all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Denials {
    /// The sums, ordered by client and server.
    pub denials: Vec<Denial>,
    /// A sentence for each node that has not answered.
    pub warnings: Vec<String>,
}

/// One node's audit of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeAudit {
    /// The service, in lowercase.
    pub service: String,
    /// The rules that its tasks there had last.
    pub rules: String,
    /// Milliseconds for which a task has run there under audit.
    pub observed_ms: u64,
    /// Why records are missing; `null` if none are.
    pub gap: Option<String>,
    /// The names by which its tasks have recently found addresses outside.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, Vec<IpAddr>>,
}

/// Labels for the services under audit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PolicySuggestion {
    /// The services, by name.
    pub services: Vec<SuggestedLabels>,
    /// The present `netd.allow.from` of the stack's networks, by their full names. A deploy without it removes it.
    #[serde(default)]
    pub networks: BTreeMap<String, String>,
    /// Likewise the labels with the lists of its services that are not under audit: an earlier suggestion may have had them.
    #[serde(default)]
    pub enforced: BTreeMap<String, BTreeMap<String, String>>,
    /// Time of the oldest traffic that has added a rule.
    pub since: Option<Timestamp>,
    /// Nodes that have not answered, and traffic that has got no rule.
    pub warnings: Vec<String>,
}

/// A service's present rules, with those that its audited traffic needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SuggestedLabels {
    /// The service's full name.
    pub service: String,
    /// The value of `netd.allow.from`.
    pub from: String,
    /// The value of `netd.allow.to`.
    pub to: String,
    /// The longest time for which one node has audited it, in seconds.
    #[serde(default)]
    pub observed_seconds: Option<u64>,
    /// Why rules may be missing. The labels are fit for `enforce` only without any.
    #[serde(default)]
    pub gaps: Vec<String>,
}

/// Whether rules are given, and all are empty, as by a variable that is not set.
#[must_use]
pub fn is_blank(rules: &[String]) -> bool {
    let is_separator = |it: char| it == ',' || it.is_whitespace();
    !rules.is_empty() && rules.iter().all(|it| it.chars().all(is_separator))
}

/// The value of a label after rules were added and removed; `None` if there are none. A removed rule that is not there gets a warning.
pub fn change_rules(
    label: &str,
    stated: Option<&String>,
    (added, removed): (&[String], &[String]),
    warnings: &mut Vec<String>,
) -> Option<String> {
    let mut rules = Vec::from_iter(rule_texts(stated.map_or("", String::as_str)));
    let is_same = |one: &str, other: &str| {
        one.trim_end_matches("/tcp")
            .eq_ignore_ascii_case(other.trim_end_matches("/tcp"))
    };
    let (present, missing): (Vec<_>, Vec<_>) = removed
        .iter()
        .map(|it| it.trim())
        .partition(|it| rules.iter().any(|rule| is_same(rule, it)));
    rules.retain(|rule| !present.iter().any(|it| is_same(rule, it)));
    for rule in added.iter().map(|it| it.trim()) {
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    }
    warnings.extend(is_blank(added).then(|| format!("an empty rule adds nothing to {label}")));
    warnings.extend(missing.iter().map(|it| {
        if stated.is_none() && added.is_empty() {
            format!("{label} has no rule {it}: the label is not set, so all traffic is allowed")
        } else {
            format!("{label} has no rule {it}, and keeps: {}", rules.join(", "))
        }
    }));
    if rules.is_empty() {
        rules.push("none");
    }
    (added.len() + present.len() > 0).then(|| rules.join(", "))
}
