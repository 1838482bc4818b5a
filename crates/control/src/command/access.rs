//! Compares what a service admits before and after a change, as nodes enforce it: whichever label, option or network states it.

#[cfg(test)]
mod tests;

use model::policy::{Clients, Peer, Rule, TaskPolicy};
use model::spec::policy::{FROM, MODE, TO, rule_texts};
use model::spec::{NetworkSpec, PublishSpec, ServiceSpec};
use model::{Id, NetworkName};

use super::edge::ports::is_on_host;
use crate::object::Network;
use crate::state::State;

/// The labels that restrict a service.
pub(super) const LABELS: [&str; 4] = [FROM, ServiceSpec::PORTS_FROM, TO, ServiceSpec::RATE];

/// A service with its networks.
pub(super) struct Access<'a> {
    spec: &'a ServiceSpec,
    networks: Vec<&'a NetworkSpec>,
}

/// Traffic that was refused, and is admitted.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Loss {
    /// The label that states such restrictions.
    label: &'static str,
    /// Whether a wider restriction remains.
    pub(super) is_partial: bool,
    pub(super) text: String,
}

/// Warnings of the restrictions that an update or a rollback takes from the service `now`. A wider one gets a warning only if the
/// command `replaces_all` labels, and so has not named that change.
#[must_use]
pub fn update_losses(
    state: &State,
    now: &ServiceSpec,
    spec: &ServiceSpec,
    replaces_all: bool,
) -> Vec<String> {
    Access::of(state, now).warnings(&Access::of(state, spec), replaces_all)
}

impl<'a> Access<'a> {
    pub(super) fn of(state: &'a State, spec: &'a ServiceSpec) -> Self {
        Self::new(spec, |id| Some(&state.get::<Network>(id)?.spec))
    }

    pub(super) fn new(
        spec: &'a ServiceSpec,
        network: impl Fn(Id) -> Option<&'a NetworkSpec>,
    ) -> Self {
        let networks = spec
            .task
            .networks
            .iter()
            .filter_map(|it| network(it.network))
            .collect();
        Self { spec, networks }
    }

    pub(super) fn is_restricted(&self) -> bool {
        let has_own = |it: &PublishSpec| it.rate.is_some() || !it.from.is_empty();
        self.enforced().is_some()
            || LABELS.iter().any(|it| self.spec.any_label(it).is_some())
            || self.spec.endpoint.ports.iter().any(has_own)
    }

    /// Whether a list of clients holds on one of its networks.
    pub(super) fn has_clients(&self) -> bool {
        self.enforced().is_some_and(|it| !it.from.is_empty())
    }

    /// As [`update_losses`]. They also name the labels and ports that go without an effect yet.
    pub(super) fn warnings(&self, next: &Self, replaces_all: bool) -> Vec<String> {
        let (now, spec) = (self.spec, next.spec);
        let (gone, mut warnings): (Vec<_>, Vec<_>) = LABELS
            .into_iter()
            .filter(|it| now.any_label(it).is_some() && spec.any_label(it).is_none())
            .map(|it| (it, next.loses(it).text))
            .unzip();
        let falls_back = |label| now.labels.contains_key(label) && !spec.labels.contains_key(label);
        for loss in self.losses(next) {
            let is_told = gone.contains(&loss.label) && [FROM, TO].contains(&loss.label)
                || warnings.contains(&loss.text);
            if !is_told && (!loss.is_partial || replaces_all || falls_back(loss.label)) {
                warnings.push(loss.text);
            }
        }
        warnings.extend(
            self.dropped_rules(next)
                .filter(|_| replaces_all || gone.contains(&FROM)),
        );
        warnings.extend(self.replaced_clients(next, replaces_all));
        warnings.extend(self.copied_clients(next));
        let removed = now.endpoint.ports.iter().filter(|old| {
            (now.rate(old).is_some() || !now.clients(old).is_empty())
                && !spec
                    .endpoint
                    .ports
                    .iter()
                    .any(|it| has_same_number(it, old) || has_same_target(it, old))
        });
        warnings.extend(removed.map(|it| {
            format!(
                "{} loses its port to {}, which has had a list of clients or a rate limit",
                now.name, it.target
            )
        }));
        warnings
    }

    /// All that `next` admits as the successor of this service, and that this one refuses.
    pub(super) fn losses(&self, next: &Self) -> Vec<Loss> {
        if is_on_host(next.spec) && self.is_restricted() {
            return vec![Loss::whole(
                MODE,
                format!(
                    "on the network host, service {} is open to all",
                    next.spec.name
                ),
            )];
        }
        let mut losses = self.policy_losses(next);
        for port in &next.spec.endpoint.ports {
            // Clients that reach the target by one of its ports gain nothing by another. A new target would have had the labels.
            let ports = self
                .spec
                .endpoint
                .ports
                .iter()
                .filter(|it| has_same_target(it, port));
            let by_target = ports
                .map(|it| self.port_losses(it, (next, port)))
                .min_by_key(Vec::len);
            let by_target = by_target.unwrap_or_else(|| {
                let labelled = PublishSpec {
                    from: model::Sources::default(),
                    rate: None,
                    ..port.clone()
                };
                self.port_losses(&labelled, (next, port))
            });
            losses.extend(self.number_losses(next, port).into_iter().chain(by_target));
        }
        losses
    }

    /// Warnings of the restricted ports of this service whose numbers pass to another one.
    pub(super) fn handover_warnings(&self, other: &Self) -> Vec<String> {
        let losses = other
            .spec
            .endpoint
            .ports
            .iter()
            .flat_map(|it| self.number_losses(other, it));
        losses.map(|it| it.text).collect()
    }

    /// A warning of the rules that a remaining list lacks: a command may have added them, for clients that are in use.
    pub(super) fn dropped_rules(&self, next: &Self) -> Option<String> {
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

    /// A warning for each port whose list loses clients that the command has not named: `--publish-add` does not add to it.
    pub(super) fn replaced_clients(
        &self,
        next: &Self,
        replaces_all: bool,
    ) -> impl Iterator<Item = String> {
        next.spec.endpoint.ports.iter().filter_map(move |port| {
            let mut ports = self.spec.endpoint.ports.iter();
            let old = ports.find(|it| has_same_number(it, port))?;
            let (old, new) = (self.spec.clients(old), next.spec.clients(port));
            (!old.is_empty() && !new.covers(&old) && (replaces_all || !old.covers(&new))).then(
                || {
                    format!(
                        "the port to {} of {} admits {new} in place of {old}",
                        port.target, next.spec.name
                    )
                },
            )
        })
    }

    /// A warning for each further port to a target that has its list: files and Docker's client state none, and inherit it.
    fn copied_clients(&self, next: &Self) -> impl Iterator<Item = String> {
        let (old, new) = (&self.spec.endpoint.ports, &next.spec.endpoint.ports);
        let added = new.iter().filter(|port| {
            !port.from.is_empty() && old.iter().all(|it| it.published != port.published)
        });
        added.filter_map(|port| {
            let is_open = |it: &PublishSpec| has_same_target(it, port) && it.from.is_empty();
            let has_closed = old.iter().any(is_open) && !new.iter().any(is_open);
            let mut kept = old.iter().filter(|it| has_closed || new.contains(it));
            kept.find(|it| has_same_target(it, port) && it.from == port.from)?;
            Some(format!("port {} admits only {}, like the other port to {}: netctl's --publish-add with from=any opens it", port.published?, port.from, port.target))
        })
    }

    fn enforced(&self) -> Option<TaskPolicy> {
        TaskPolicy::new(String::new(), Some(self.spec), &self.networks).filter(|it| !it.is_audit)
    }

    fn policy_losses(&self, next: &Self) -> Vec<Loss> {
        let (Some(old), name) = (self.enforced(), &next.spec.name) else {
            return Vec::new();
        };
        if next.spec.any_label(MODE) == Some("audit") {
            return vec![Loss::whole(
                MODE,
                format!("the policy of service {name} is no longer enforced"),
            )];
        }
        let new = next.enforced();
        let mut losses = Vec::from_iter(
            match (&old.to, new.as_ref().and_then(|it| it.to.as_ref())) {
                (Some(_), None) => Some(next.loses(TO)),
                (Some(old), Some(new)) => added(old, new).map(|it| {
                    Loss::partial(
                        TO,
                        format!("service {name} reaches more destinations: {it}"),
                    )
                }),
                (None, _) => None,
            },
        );
        for network in next.networks.iter().map(|it| &it.name) {
            let Some((source, before)) = self.clients_before(&old, next, network) else {
                continue;
            };
            losses.extend(match new.as_ref().and_then(|it| it.from.get(network)) {
                Some(rules) if opens(&before, rules) => Some(Loss::whole(FROM, format!("service {name} admits all clients"))),
                Some(rules) => added(&before, rules).map(|it| Loss::partial(FROM, format!("service {name} admits more clients: {it}"))),
                None => Some(Loss::whole(FROM, format!("service {name} loses the list of clients of network {source}: {network} has none"))),
            });
        }
        let is_open_to_nodes = old.guards_ingress()
            && !new.is_some_and(|it| it.guards_ingress())
            && next.spec.endpoint.needs_ingress();
        if is_open_to_nodes && losses.iter().all(|it| it.label != FROM) {
            losses.push(next.loses(FROM));
        }
        losses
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

    fn number_losses(&self, next: &Self, port: &PublishSpec) -> Vec<Loss> {
        let ports = self
            .spec
            .endpoint
            .ports
            .iter()
            .filter(|it| has_same_number(it, port));
        ports
            .flat_map(|it| self.port_losses(it, (next, port)))
            .collect()
    }

    fn port_losses(&self, old: &PublishSpec, (next, new): (&Self, &PublishSpec)) -> Vec<Loss> {
        let port = format!(
            "port {} of {}",
            new.published.unwrap_or(new.target),
            next.spec.name
        );
        let (from, rate) = (next.spec.clients(new), next.spec.rate(new));
        let clients = (!self.spec.clients(old).covers(&from)).then(|| Loss {
            label: ServiceSpec::PORTS_FROM,
            is_partial: !new.from.is_empty() || old.from.is_empty() && !from.is_empty(),
            text: if from.is_empty() {
                format!("{port} loses its list of clients, and is open to all")
            } else {
                format!("{port} admits more clients: {from}")
            },
        });
        let rate = self.spec.rate(old).and_then(|old| match rate {
            None => Some(Loss::whole(
                ServiceSpec::RATE,
                format!("{port} loses its rate limit"),
            )),
            Some(new) if new.exceeds(old) => Some(Loss::partial(
                ServiceSpec::RATE,
                format!("the rate limit of {port} rises from {old} to {new}"),
            )),
            Some(_) => None,
        });
        clients.into_iter().chain(rate).collect()
    }

    fn loses(&self, label: &'static str) -> Loss {
        Loss::whole(
            label,
            format!("service {} loses the restriction {label}", self.spec.name),
        )
    }
}

impl Loss {
    const fn whole(label: &'static str, text: String) -> Self {
        Self {
            label,
            is_partial: false,
            text,
        }
    }

    const fn partial(label: &'static str, text: String) -> Self {
        Self {
            label,
            is_partial: true,
            text,
        }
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
        || LABELS
            .iter()
            .chain(&[MODE])
            .any(|it| old.any_label(it) != new.any_label(it))
}

/// A release's `own` list with the rules that another one has gained from `old` to `new`, and without those that it has lost.
fn copy_rules(own: &str, old: &str, new: &str) -> String {
    let [own, old, new] = [own, old, new].map(|it| Vec::from_iter(rule_texts(it)));
    let kept = own
        .iter()
        .filter(|it| !old.contains(it) || new.contains(it));
    let gained = new
        .iter()
        .filter(|it| !old.contains(it) && !own.contains(it));
    let list = Vec::from_iter(kept.chain(gained).copied()).join(", ");
    if list.is_empty() {
        "none".to_owned()
    } else {
        list
    }
}

/// Gives `spec` the restrictions, closed ports and plain labels in which `new` differs from `old`.
pub(super) fn copy_restrictions(spec: &mut ServiceSpec, old: &ServiceSpec, new: &ServiceSpec) {
    let names = old
        .labels
        .keys()
        .chain(new.labels.keys())
        .map(String::as_str);
    let names = names
        .filter(|it| !it.starts_with("netd."))
        .chain(LABELS)
        .chain([MODE]);
    for name in names.filter(|it| old.labels.get(*it) != new.labels.get(*it)) {
        let (own, old, new) = (
            spec.labels.remove(name),
            old.labels.get(name),
            new.labels.get(name),
        );
        let value = match new {
            Some(new) if [FROM, TO].contains(&name) && own.as_ref() != old => {
                own.map(|own| copy_rules(&own, old.map_or("", String::as_str), new))
            }
            _ => new.cloned(),
        };
        spec.labels.extend(value.map(|it| (name.to_owned(), it)));
    }
    let key = |it: &PublishSpec| (it.published.ok_or(it.target), it.protocol);
    let find = |all: &ServiceSpec, port: &PublishSpec| {
        let ports = || all.endpoint.ports.iter();
        ports()
            .find(|it| key(it) == key(port))
            .or_else(|| ports().find(|it| (it.target, it.protocol) == (port.target, port.protocol)))
            .cloned()
    };
    let is_closed = |old: PublishSpec| new.endpoint.ports.iter().all(|it| key(it) != key(&old));
    spec.endpoint
        .ports
        .retain(|it| !find(old, it).is_some_and(is_closed));
    for port in &mut spec.endpoint.ports {
        if let Some((old, new)) = find(old, port).zip(find(new, port)) {
            if old.from != new.from {
                port.from = new.from;
            }
            if old.rate != new.rate {
                port.rate = new.rate;
            }
        }
    }
}
