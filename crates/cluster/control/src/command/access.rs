//! Describes how a change alters what a service admits, as nodes enforce it: whichever label, option or network states it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::NetworkName;
use model::policy::{Clients, Peer, Rule, TaskPolicy};
use model::spec::policy::{FROM, MODE, RESTRICTING};
use model::spec::{NetworkSpec, PublishSpec, ServiceSpec};

use crate::object::Network;
use crate::restrictions::ports::key;
use crate::state::State;

/// A service with its networks.
pub(super) struct Access<'a> {
    spec: &'a ServiceSpec,
    networks: Vec<&'a NetworkSpec>,
}

impl<'a> Access<'a> {
    pub(super) fn of(state: &'a State, spec: &'a ServiceSpec) -> Self {
        let networks = spec.task.networks.iter();
        let networks = networks.filter_map(|used| Some(&state.get::<Network>(used.network)?.spec));
        Self {
            spec,
            networks: networks.collect(),
        }
    }

    /// Whether a list of clients holds on one of its networks.
    pub(super) fn has_clients(&self) -> bool {
        self.enforced()
            .is_some_and(|policy| !policy.from.is_empty())
    }

    /// The restrictions that end with the `next` spec. Lists that only change are named if the command `replaces_all` labels, and
    /// so has not named that change itself.
    pub(super) fn changes(&self, next: &Self, replaces_all: bool) -> Vec<String> {
        let name = &next.spec.name;
        let mut lifted = Vec::from(RESTRICTING);
        lifted.retain(|label| {
            self.spec.any_label(label).is_some() && next.spec.any_label(label).is_none()
        });
        let mut texts = Vec::from_iter(
            lifted
                .iter()
                .map(|label| format!("service {name} loses the restriction {label}")),
        );
        if !lifted.contains(&FROM) {
            texts.extend(self.wider_policy(next, replaces_all));
        }
        if replaces_all || lifted.contains(&FROM) {
            texts.extend(self.dropped_rules(next));
        }
        texts.extend(self.port_changes(next, replaces_all));
        texts.dedup();
        texts
    }

    /// A warning of the rules that a remaining list lacks: a command may have added them, for clients that are in use.
    fn dropped_rules(&self, next: &Self) -> Option<String> {
        if self.spec.any_label(MODE) == Some("audit") && next.spec.any_label(MODE).is_none() {
            let rest = next
                .enforced()
                .map_or("it has no lists", |_| "the lists of its file are enforced");
            return Some(format!(
                "the audit of service {} ends, and {rest}",
                next.spec.name
            ));
        }
        let (old, new) = self.enforced().zip(next.enforced())?;
        let from = old.from.iter().find_map(|(network, rules)| {
            let replacement = || {
                new.from
                    .iter()
                    .find(|it| !old.from.contains_key(it.0))
                    .map(|it| it.1)
            };
            added(new.from.get(network).or_else(replacement)?, rules)
        });
        let to = new.to.zip(old.to).and_then(|(new, old)| added(&new, &old));
        let rules = Vec::from_iter(from.into_iter().chain(to)).join(", ");
        (!rules.is_empty()).then(|| {
            format!(
                "service {} stays restricted, and loses the rules that allow: {rules}",
                next.spec.name
            )
        })
    }

    fn enforced(&self) -> Option<TaskPolicy> {
        TaskPolicy::new(String::new(), Some(self.spec), &self.networks)
            .filter(|policy| !policy.is_audit)
    }

    /// The clients and destinations that the policy of `next` admits in addition.
    fn wider_policy(&self, next: &Self, replaces_all: bool) -> Vec<String> {
        let (Some(old), name) = (self.enforced(), &next.spec.name) else {
            return Vec::new();
        };
        if next.spec.any_label(MODE) == Some("audit") {
            return vec![format!(
                "the policy of service {name} is no longer enforced"
            )];
        }
        let new = next.enforced();
        let destinations = old
            .to
            .as_ref()
            .zip(new.as_ref().and_then(|policy| policy.to.as_ref()));
        let destinations = destinations
            .and_then(|(old, new)| added(old, new))
            .filter(|_| replaces_all);
        let mut texts = Vec::from_iter(
            destinations.map(|rules| format!("service {name} reaches more destinations: {rules}")),
        );
        for network in next.networks.iter().map(|network| &network.name) {
            let Some((source, before)) = self.clients_before(&old, next, network) else {
                continue;
            };
            texts.extend(match new.as_ref().and_then(|policy| policy.from.get(network)) {
                Some(rules) if opens(&before, rules) => Some(format!("service {name} admits all clients")),
                Some(rules) => added(&before, rules)
                    .filter(|_| replaces_all)
                    .map(|rules| format!("service {name} admits more clients: {rules}")),
                None => Some(format!("service {name} loses the list of clients of network {source}: {network} has none")),
            });
        }
        texts
    }

    /// The rules that a network of `next` is measured against, and the network that has had them. A new one replaces a guarded one that
    /// the service leaves, or adds to a service that has had only such.
    fn clients_before<'p>(
        &self,
        old: &'p TaskPolicy,
        next: &Self,
        network: &NetworkName,
    ) -> Option<(&'p NetworkName, Vec<Rule<Clients>>)> {
        let has =
            |access: &Self, name: &NetworkName| access.networks.iter().any(|it| it.name == *name);
        if has(self, network) {
            return old
                .from
                .get_key_value(network)
                .map(|(name, rules)| (name, rules.clone()));
        }
        let left = old.from.keys().find(|it| !has(next, it));
        let source = left.or(old
            .from
            .keys()
            .next()
            .filter(|_| old.from.len() == self.networks.len()))?;
        Some((source, old.from.values().flatten().cloned().collect()))
    }

    /// The ports that both specs publish, and whose clients or rates differ.
    fn port_changes(&self, next: &Self, replaces_all: bool) -> Vec<String> {
        let old_ports = self.spec.endpoint.ports.iter();
        let old_ports = BTreeMap::from_iter(old_ports.map(|port| (key(port), port)));
        let mut texts = Vec::new();
        for new in &next.spec.endpoint.ports {
            let Some(old) = old_ports.get(&key(new)) else {
                continue;
            };
            let port = match new.published {
                Some(number) => format!("port {number} of {}", next.spec.name),
                None => format!("the port to {} of {}", new.target, next.spec.name),
            };
            let (had, has) = (self.spec.clients(old), next.spec.clients(new));
            let [gains, loses] = [!had.covers(&has), !has.covers(&had)];
            // `--publish-add` replaces a list, where an operator may have meant to add to it.
            if gains && has.is_empty() && new.addresses.is_empty() {
                texts.push(format!(
                    "{port} loses its list of clients, and is open to all"
                ));
            } else if !had.is_empty()
                && !has.is_empty()
                && (gains && loses || replaces_all && (gains || loses))
            {
                texts.push(format!("{port} admits {has} in place of {had}"));
            }
            match (self.spec.rate(old), next.spec.rate(new)) {
                (Some(_), None) => texts.push(format!("{port} loses its rate limit")),
                (Some(had), Some(has)) if replaces_all && has.exceeds(had) => {
                    texts.push(format!(
                        "the rate limit of {port} rises from {had} to {has}"
                    ));
                }
                _ => {}
            }
        }
        texts
    }
}

/// Whether only the `new` list admits all clients on all ports.
pub(super) fn opens(old: &[Rule<Clients>], new: &[Rule<Clients>]) -> bool {
    let is_open = |it: &[Rule<Clients>]| it.iter().any(|it| it.peer.is_any() && it.ports.is_none());
    is_open(new) && !is_open(old)
}

/// The `new` rules that none of the `old` covers, if there are any.
pub(super) fn added<P: Peer>(old: &[Rule<P>], new: &[Rule<P>]) -> Option<String> {
    let added = new
        .iter()
        .filter(|rule| !old.iter().any(|it| it.covers(rule)));
    Some(Vec::from_iter(added.map(|it| it.text.as_str())).join(", ")).filter(|it| !it.is_empty())
}

pub(super) fn has_same_number(one: &PublishSpec, other: &PublishSpec) -> bool {
    one.published.is_some() && (one.published, one.protocol) == (other.published, other.protocol)
}

pub(super) fn has_same_target(one: &PublishSpec, other: &PublishSpec) -> bool {
    (one.target, one.protocol) == (other.target, other.protocol)
}

/// Whether two specs differ in their ports or their policy.
#[must_use]
pub fn changes_access(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.endpoint.ports != new.endpoint.ports
        || RESTRICTING
            .iter()
            .chain(&[MODE])
            .any(|it| old.any_label(it) != new.any_label(it))
}
