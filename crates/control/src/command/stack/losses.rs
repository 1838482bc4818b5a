//! Warnings of what a stack or a service loses although no file or option says so.

use std::sync::Arc;

use model::spec::{PublishSpec, ServiceSpec, policy};

use super::{Transition, stack_members};

use crate::command::unknown_volumes;
use crate::command::volume::{data_paths, has_tasks, is_twin};
use crate::lost::covers;
use crate::object::{Network, Node, Service, StackHistory};
use crate::state::State;
use crate::volumes::claim::{self, data_mounts};
use crate::volumes::unnamed;

/// The labels that restrict a service.
const LABELS: [&str; 4] = [
    policy::FROM,
    ServiceSpec::PORTS_FROM,
    policy::TO,
    ServiceSpec::RATE,
];

fn label<'a>(spec: &'a ServiceSpec, name: &str) -> Option<&'a String> {
    spec.labels
        .get(name)
        .or_else(|| spec.task.process.labels.get(name))
}

fn is_restricted(spec: &ServiceSpec) -> bool {
    !restrictions(spec).is_empty()
}

pub(super) fn is_audited(spec: &ServiceSpec) -> bool {
    label(spec, policy::MODE).is_some_and(|it| it == "audit")
}

/// The names of a service's restrictions. Those of a port count as the label.
pub(super) fn restrictions(spec: &ServiceSpec) -> Vec<String> {
    let has_own = |name, port: &PublishSpec| {
        name == ServiceSpec::PORTS_FROM && !port.from.is_empty()
            || name == ServiceSpec::RATE && port.rate.is_some()
    };
    let all = LABELS.into_iter().filter(|name| {
        label(spec, name).is_some() || spec.endpoint.ports.iter().any(|it| has_own(*name, it))
    });
    all.map(str::to_owned).collect()
}

/// A warning if a restriction of `what` goes away or changes.
pub(super) fn of_restriction(
    what: &str,
    name: &str,
    (old, new): (Option<&String>, Option<&String>),
) -> Option<String> {
    let old = old.filter(|it| Some(*it) != new)?;
    Some(match new {
        Some(new) => format!("the restriction {name} of {what} changes from `{old}` to `{new}`"),
        None => format!("{what} loses the restriction {name}"),
    })
}

/// Warnings of the restrictions that an update or a rollback takes from the service `now`. A changed list gets one only if the
/// command `replaces_all` labels, and so has not named that change.
#[must_use]
pub fn update_losses(now: &ServiceSpec, spec: &ServiceSpec, replaces_all: bool) -> Vec<String> {
    if !is_restricted(now) {
        let is_lifted = replaces_all && is_audited(spec) && !is_audited(now);
        return Vec::from_iter(is_lifted.then(|| {
            format!(
                "service {} goes under audit, where no list of its networks is enforced",
                spec.name
            )
        }));
    }
    [
        label_losses(now, spec, replaces_all),
        port_losses(now, spec, true),
        wider_lists(now, spec).filter(|_| replaces_all).collect(),
    ]
    .concat()
}

/// Warnings of the policies that `spec` takes from the service `now`. Other commands may have added them.
pub(super) fn label_losses(
    now: &ServiceSpec,
    spec: &ServiceSpec,
    with_changes: bool,
) -> Vec<String> {
    let what = format!("service {}", spec.name);
    let lost = LABELS
        .iter()
        .filter(|it| {
            with_changes
                || label(spec, it).is_none()
                || now.labels.contains_key(**it) && !spec.labels.contains_key(**it)
        })
        .filter_map(|it| of_restriction(&what, it, (label(now, it), label(spec, it))));

    let is_lifted = label(now, policy::FROM)
        .or(label(now, policy::TO))
        .is_some()
        && is_audited(spec)
        && !is_audited(now);
    lost.chain(is_lifted.then(|| format!("the policy of {what} is no longer enforced")))
        .collect()
}

/// Warnings of the ports whose own list of clients admits more than before.
fn wider_lists<'a>(
    now: &'a ServiceSpec,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = String> + 'a {
    let key = |it: &PublishSpec| (it.published, it.protocol, it.target);
    now.endpoint.ports.iter().filter_map(move |old| {
        // A change of the label alone has its own warning.
        let new = spec
            .endpoint
            .ports
            .iter()
            .find(|it| key(it) == key(old) && it.from != old.from)?;
        let from = spec.clients(new);
        let port = old.published.unwrap_or(old.target);
        (!from.is_empty() && !covers(&now.clients(old), &from))
            .then(|| format!("port {port} of {} admits more clients: {from}", spec.name))
    })
}

/// Whether the unfinished deploy or rollback of a stack has changed the ports or the policy of a service.
#[must_use]
pub fn is_changing_access(state: &State, stack: &str) -> bool {
    let history = state
        .named::<StackHistory>(stack)
        .filter(|it| it.is_deploying || it.is_rolling_back);
    history
        .and_then(|it| it.previous.as_ref())
        .is_some_and(|earlier| {
            let list = |it: &Network| policy::Policy::of_network(&it.spec).ok();
            earlier.networks.iter().any(|old| {
                state
                    .get::<Network>(old.id)
                    .is_some_and(|it| list(it) != policy::Policy::of_network(&old.spec).ok())
            }) || earlier.services.iter().any(|old| {
                state
                    .named::<Service>(old.name.as_str())
                    .is_none_or(|now| changes_access(old, &now.spec))
            })
        })
}

/// Whether two specs differ in their ports or their policy.
#[must_use]
pub fn changes_access(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.endpoint.ports != new.endpoint.ports
        || LABELS
            .iter()
            .chain(&[policy::MODE])
            .any(|it| label(old, it) != label(new, it))
}

/// Gives `spec` the restrictions in which `new` differs from `old`.
pub(in crate::command) fn copy_restrictions(
    spec: &mut ServiceSpec,
    old: &ServiceSpec,
    new: &ServiceSpec,
) {
    for name in LABELS
        .into_iter()
        .chain([policy::MODE])
        .filter(|it| old.labels.get(*it) != new.labels.get(*it))
    {
        spec.labels.remove(name);
        spec.labels
            .extend(new.labels.get(name).map(|it| (name.to_owned(), it.clone())));
    }
    let key = |it: &PublishSpec| (it.published.ok_or(it.target), it.protocol);
    let find = |all: &ServiceSpec, port: &PublishSpec| {
        let ports = || all.endpoint.ports.iter();
        ports()
            .find(|it| key(it) == key(port))
            .or_else(|| ports().find(|it| (it.target, it.protocol) == (port.target, port.protocol)))
            .cloned()
    };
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

/// As [`label_losses`] for ports, which may pass to another service.
fn port_losses(now: &ServiceSpec, spec: &ServiceSpec, is_successor: bool) -> Vec<String> {
    let (name, mut warnings) = (&spec.name, Vec::new());
    let key = |it: &PublishSpec| (it.published, it.protocol);
    for old in &now.endpoint.ports {
        let Some((new, port)) = spec
            .endpoint
            .ports
            .iter()
            .find(|it| key(it) == key(old))
            .zip(old.published)
        else {
            let is_kept = spec.endpoint.ports.iter().any(|it| {
                (it == old || !now.endpoint.ports.contains(it))
                    && (old.from.is_empty() || it.from == old.from)
                    && (old.rate.is_none() || it.rate.is_some())
            });
            if !is_kept && (old.rate.is_some() || !old.from.is_empty()) && is_successor {
                warnings.push(format!("{} loses its port to {}, with the list of clients and the rate limit: a new port has neither", now.name, old.target));
            }
            continue;
        };
        if spec.clients(new).is_empty() && !now.clients(old).is_empty() {
            warnings.push(format!(
                "port {port} of {name} loses its list of clients, and is open to all"
            ));
        }
        if new.from.is_empty() && !old.from.is_empty() && spec.has_default_clients() {
            warnings.push(format!(
                "port {port} of {name} now has the clients of the label {}",
                ServiceSpec::PORTS_FROM
            ));
        }
        if new.rate.is_none() && old.rate.is_some() {
            warnings.push(format!("port {port} of {name} loses its rate limit"));
        }
    }
    warnings
}

impl Transition<'_> {
    /// The restrictions that these specs lack.
    pub(super) fn warn_of_restrictions(&mut self, specs: &[&ServiceSpec]) {
        let (mut present, surplus) = (
            stack_members::<Service>(&self.draft, self.name),
            self.surplus(),
        );
        self.warn_of_network_lists(&surplus);
        present.retain(|it| is_restricted(&it.spec));
        for (spec, now) in specs
            .iter()
            .flat_map(|spec| present.iter().map(move |it| (spec, it)))
        {
            let is_renamed = || {
                self.draft.named::<Service>(spec.name.as_str()).is_none()
                    && is_twin(spec, &now.spec)
                    && surplus.iter().any(|it| it.id == now.id)
            };
            let is_successor = now.spec.name == spec.name || is_renamed();
            let mut warnings = port_losses(&now.spec, spec, is_successor);
            if is_successor {
                warnings.extend(label_losses(&now.spec, spec, true));
                warnings.extend(wider_lists(&now.spec, spec));
            }
            warnings.into_iter().for_each(|it| self.warn(it));
        }
    }

    /// The lists of networks that leave the files together with their services, as in a rename of both.
    fn warn_of_network_lists(&mut self, surplus: &[Arc<Service>]) {
        for network in stack_members::<Network>(&self.draft, self.name) {
            let list = policy::Policy::of_network(&network.spec).ok().flatten();
            let is_kept = self.wanted.networks.iter().any(|it| {
                it.spec.name == network.spec.name
                    || policy::Policy::of_network(&it.spec).ok().flatten() == list
            });
            if list.is_some()
                && !is_kept
                && surplus
                    .iter()
                    .flat_map(|it| &it.spec.task.networks)
                    .any(|it| it.network == network.id)
            {
                self.warn(format!("the stack loses the list of clients of network {}: no network of its files has it", network.spec.name));
            }
        }
    }

    /// A node that managers do not reach may still serve clients.
    pub(super) fn warn_of_silent_nodes(&mut self) {
        let history = self.draft.named::<StackHistory>(self.name);
        let has_changed = history
            .is_some_and(|it| it.previous.is_some() && (it.is_deploying || it.is_rolling_back));
        let silent = self
            .draft
            .all::<Node>()
            .filter(|it| has_changed && it.is_silent());
        let nodes = Vec::from_iter(silent.map(|it| it.description.hostname.as_str())).join(", ");
        if !nodes.is_empty() {
            self.warn(format!("nodes that are down keep the earlier tasks, ports and restrictions until managers reach them: {nodes}"));
        }
    }

    /// The tasks and files that a rollback does not bring back.
    pub(super) fn warn_of_gaps(&mut self) {
        for spec in &self.wanted.services {
            let (name, service) = (&spec.name, self.draft.service_with(spec));
            match self.draft.named::<Service>(name.as_str()) {
                Some(now) if has_tasks(&now.spec) && !has_tasks(spec) => {
                    self.warn(format!(
                        "service {name} stops: it had no replicas before the last deploy"
                    ));
                }
                None if has_tasks(spec) && claim::writes_any(&service) => {
                    for volume in unknown_volumes(&self.draft, &service) {
                        self.warn(format!("volume {volume} of {name} has been removed, and the service starts with an empty one"));
                    }
                }
                Some(_) | None => {}
            }
        }
    }

    /// The volumes of a pruned service that no other one gets.
    pub(super) fn warn_of_volumes(&mut self, pruned: &Service) {
        let wanted = || {
            self.wanted
                .services
                .iter()
                .flat_map(|it| data_mounts(&it.task))
        };
        let named = data_mounts(&pruned.spec.task)
            .filter(|old| old.writes && wanted().all(|it| it.name != old.name));
        let named = Vec::from_iter(named.map(|it| stays(it.name, pruned)));
        let is_kept = |path: &&str| {
            self.wanted
                .services
                .iter()
                .flat_map(data_paths)
                .any(|it| it == *path)
        };
        let paths =
            data_paths(&pruned.spec).filter(|it| pruned.spec.tie().is_some() && !is_kept(it));
        let name = &pruned.spec.name;
        let paths = Vec::from_iter(paths.map(|it| {
            format!("directory {it} of the removed service {name} stays, and no service has it")
        }));
        named
            .into_iter()
            .chain(paths)
            .chain(left_behind(pruned))
            .for_each(|it| self.warn(it));
    }
}

/// A warning for each unnamed volume of a service that is removed.
pub(super) fn left_behind(service: &Service) -> impl Iterator<Item = String> {
    unnamed::claimed(service, &service.spec.task).map(|it| stays(&it, service))
}

fn stays(volume: &str, service: &Service) -> String {
    format!(
        "volume {volume} of the removed service {} stays, and no new service gets its files",
        service.spec.name
    )
}
