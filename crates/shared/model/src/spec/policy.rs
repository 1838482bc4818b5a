//! Network policy, as labels of services and options of networks state it.
//!
//! A list only allows, and a service's list adds to that of its network.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::labels::correction;
use super::{Labels, NetworkSpec, STACK_LABEL, ServiceSpec};
use crate::policy::{BadRule, Clients, Destination, Peer, Rule, TaskPolicy};

/// The label, or option of a network, with the clients that may connect.
pub const FROM: &str = "netd.allow.from";
/// The label with the destinations outside that tasks may reach.
pub const TO: &str = "netd.allow.to";
/// The label that is `enforce` or `audit`.
pub const MODE: &str = "netd.policy";
/// The labels that restrict a service. None ends unless a command names its end.
pub const RESTRICTING: [&str; 4] = [FROM, TO, ServiceSpec::PORTS_FROM, ServiceSpec::RATE];
/// The value with which a request removes one of [`RESTRICTING`].
pub const ANY: &str = "any";
/// Docker's option of a network whose members do not reach each other, if it is false.
pub const ICC: &str = "com.docker.network.bridge.enable_icc";
/// Maximum number of rules in a list.
pub const MAX_RULES: usize = 256;

/// The policy in a service's own labels. A direction without a list is open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Whether traffic without a rule is only counted. Both lists exist then.
    pub is_audit: bool,
    /// The clients on its networks.
    pub from: Option<Vec<Rule<Clients>>>,
    /// The destinations outside.
    pub to: Option<Vec<Rule<Destination>>>,
}

/// A policy that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadPolicy {
    /// A rule is invalid.
    #[error("{label}: rule `{rule}`: {reason}")]
    Rule {
        /// The list.
        label: &'static str,
        /// The rule.
        rule: String,
        /// Its fault.
        reason: BadRule,
    },
    /// A list is empty, as after an unset variable.
    #[error("{0} is empty: write `none` to allow nothing, or remove it to allow everything")]
    Empty(&'static str),
    /// A list has more than [`MAX_RULES`].
    #[error("{0} has more than {MAX_RULES} rules")]
    TooLong(&'static str),
    /// The mode is unknown.
    #[error("{MODE} is `enforce` or `audit`, not `{0}`")]
    Mode(String),
    /// The value of `enable_icc` is not a boolean.
    #[error("{ICC} is `true` or `false`, not `{0}`")]
    Icc(String),
    /// A label looks like one of the policy, and would leave the service open.
    #[error("unknown label {}: the label would restrict nothing; {}", .0, correction(.0))]
    Unknown(String),
    /// The object can have no such policy.
    #[error("{label} cannot be applied to {object}")]
    Misplaced {
        /// The label or option.
        label: String,
        /// The kind of object.
        object: &'static str,
    },
}

impl Policy {
    /// Reads the labels of a service, or else those of its containers.
    ///
    /// # Errors
    /// When a value is invalid.
    pub fn of_service(spec: &ServiceSpec) -> Result<Self, BadPolicy> {
        let is_audit = match spec.label(MODE) {
            None | Some("enforce") => false,
            Some("audit") => true,
            Some(other) => return Err(BadPolicy::Mode(other.to_owned())),
        };
        let stated = |label| spec.label(label).or(is_audit.then_some(NONE));
        let to = stated(TO).map(|text| list(TO, text, Rule::outside));
        Ok(Self {
            is_audit,
            from: stated(FROM)
                .map(|it| clients(it, &spec.labels))
                .transpose()?,
            to: to.transpose()?,
        })
    }

    /// Reads the default of a network for its members, from its options or else its labels.
    ///
    /// # Errors
    /// When a value is invalid.
    pub fn of_network(spec: &NetworkSpec) -> Result<Option<Vec<Rule<Clients>>>, BadPolicy> {
        let stated = spec.driver_options.get(FROM).or(spec.labels.get(FROM));
        let icc = match spec.driver_options.get(ICC).map(String::as_str) {
            None | Some("1" | "t" | "T" | "true" | "True" | "TRUE") => None,
            Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Some(NONE),
            Some(_) if stated.is_some() => None,
            Some(other) => return Err(BadPolicy::Icc(other.to_owned())),
        };
        let stated = stated.map(String::as_str).or(icc.filter(|_| !spec.ingress));
        stated.map(|it| clients(it, &spec.labels)).transpose()
    }

    /// Whether it restricts or counts anything.
    #[must_use]
    pub const fn is_some(&self) -> bool {
        self.from.is_some() || self.to.is_some()
    }
}

impl TaskPolicy {
    /// The policy of a task of a service, or of a container without one; `None` if all is open. Invalid labels,
    /// which only an earlier release can have stored, allow nothing.
    pub fn new(
        identity: String,
        service: Option<&ServiceSpec>,
        networks: &[&NetworkSpec],
    ) -> Option<Self> {
        let closed = |_| Policy {
            is_audit: false,
            from: Some(Vec::new()),
            to: Some(Vec::new()),
        };
        let own = service.map(|it| Policy::of_service(it).unwrap_or_else(closed));
        let own = own.unwrap_or_default();
        let guarded = networks.iter().filter_map(|network| {
            let default = match Policy::of_network(network) {
                // Earlier releases have stored any value, and left the network open.
                Err(BadPolicy::Icc(_)) => None,
                default => default.unwrap_or(Some(Vec::new())),
            };
            let lists = own.from.clone().into_iter().chain(default);
            let rules = lists.reduce(|own, default| [own, default].concat())?;
            Some((network.name.clone(), rules))
        });
        let from: BTreeMap<_, _> = guarded.collect();
        let avoided = networks.iter().filter(|network| {
            let rules = Policy::of_network(network).unwrap_or_default();
            rules.is_some_and(|all| all.iter().all(|it| !it.peer.matches(&identity)))
                && (!network.is_encrypted()
                    || networks.iter().all(|it| it.is_encrypted() || it.ingress))
        });
        (!from.is_empty() || own.is_some()).then_some(Self {
            avoided: avoided.map(|it| it.name.clone()).collect(),
            has_own_clients: own.from.is_some(),
            identity,
            is_audit: own.is_audit,
            from,
            to: own.to,
        })
    }
}

/// Checks the labels of a service.
pub(crate) fn check_service(spec: &ServiceSpec) -> Result<(), BadPolicy> {
    let process = &spec.task.process;
    let mut stated = stated([&spec.labels, &process.labels]);
    let container = process.container.as_ref();
    if container.is_some_and(|it| it.host_access.has_host_network) {
        return refuse(
            [&spec.labels, &process.labels],
            "a service on the network host",
        );
    }
    match stated.find(|it| ![FROM, TO, MODE, ServiceSpec::PORTS_FROM].contains(it)) {
        Some(label) => Err(BadPolicy::Unknown(label.to_owned())),
        None => Policy::of_service(spec).map(drop),
    }
}

/// Checks the options and labels of a network of the cluster.
pub(crate) fn check_network(spec: &NetworkSpec) -> Result<(), BadPolicy> {
    let both = [&spec.driver_options, &spec.labels];
    if spec.ingress {
        return refuse(both, "the ingress network: give a published port `from`");
    }
    match stated(both).find(|it| *it != FROM) {
        Some(label) => Err(BadPolicy::Misplaced {
            label: label.to_owned(),
            object: "a network, which has only netd.allow.from",
        }),
        None => Policy::of_network(spec).map(drop),
    }
}

/// Refuses every label of a policy on an object that can have none.
///
/// # Errors
/// When there is such a label, or a misspelt one.
pub fn refuse<const N: usize>(labels: [&Labels; N], object: &'static str) -> Result<(), BadPolicy> {
    let rate = labels
        .iter()
        .find(|it| it.contains_key(ServiceSpec::RATE))
        .map(|_| ServiceSpec::RATE);
    let label = stated(labels).next().or(rate).map(str::to_owned);
    label.map_or(Ok(()), |label| Err(BadPolicy::Misplaced { label, object }))
}

/// The names that are those of the policy, or close to them.
fn stated<'a>(labels: impl IntoIterator<Item = &'a Labels>) -> impl Iterator<Item = &'a str> {
    let names = labels.into_iter().flat_map(Labels::keys);
    names.map(String::as_str).filter(|name| {
        let name = name.trim().to_ascii_lowercase();
        let words: Vec<_> = name.split(['.', '-', '_', '/', ' ']).collect();
        match words[..] {
            ["netd", .., "from" | "to"] | ["netd", "ports", _] => true,
            ["netd", second, ..] => second.starts_with("allow") || second.starts_with("polic"),
            [first, "allow", "from" | "to"] => {
                "netd".chars().filter(|it| first.contains(*it)).count() >= 3 && first.len() <= 5
            }
            _ => false,
        }
    })
}

/// The list that allows nothing.
const NONE: &str = "none";

fn clients(text: &str, labels: &Labels) -> Result<Vec<Rule<Clients>>, BadPolicy> {
    let stack = labels.get(STACK_LABEL).map(String::as_str);
    list(FROM, text, |rule| Rule::clients(rule, stack))
}

/// The rules of the `new` value of [`FROM`] or [`TO`] that the `old` one does not cover; none if either is invalid.
#[must_use]
pub fn wider_rules(label: &str, old: &str, new: &str) -> Vec<String> {
    fn wider<P: Peer>(lists: [Result<Vec<Rule<P>>, BadPolicy>; 2]) -> Vec<String> {
        let [Ok(old), Ok(new)] = lists else {
            return Vec::new();
        };
        let wider = new
            .into_iter()
            .filter(|rule| !old.iter().any(|it| it.covers(rule)));
        wider.map(|it| it.text).collect()
    }
    if label == TO {
        wider([old, new].map(|it| list(TO, it, Rule::outside)))
    } else {
        wider([old, new].map(|it| clients(it, &Labels::new())))
    }
}

/// The texts of the rules in a list.
pub fn rule_texts(list: &str) -> impl Iterator<Item = &str> {
    words(list).filter(|it| *it != NONE)
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    let words = list.split(|it: char| it == ',' || it.is_whitespace());
    words.filter(|it| !it.is_empty())
}

fn list<P>(
    label: &'static str,
    text: &str,
    read: impl Fn(&str) -> Result<Rule<P>, BadRule>,
) -> Result<Vec<Rule<P>>, BadPolicy> {
    let texts = Vec::from_iter(words(text));
    let read = |rule: &&str| {
        let read = if *rule == NONE {
            Err(BadRule::None)
        } else {
            read(rule)
        };
        read.map_err(|reason| BadPolicy::Rule {
            label,
            rule: (*rule).to_owned(),
            reason,
        })
    };
    match texts[..] {
        [] => Err(BadPolicy::Empty(label)),
        [NONE] => Ok(Vec::new()),
        _ if texts.len() > MAX_RULES => Err(BadPolicy::TooLong(label)),
        _ => texts.iter().map(read).collect(),
    }
}
