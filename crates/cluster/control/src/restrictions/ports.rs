//! The rule of a published number and protocol: its clients, and their rate.
//!
//! A rule has one place at a time. While a service publishes the number, the rule is part of that port, where nodes read it.
//! Otherwise it is a [`PortRule`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::spec::{PublishSpec, ServiceSpec};
use model::steering::Rate;
use model::{Port, Protocol, PublishMode, Sources};

use crate::draft::Draft;
use crate::format9;
use crate::object::{Meta, PortRule, Service};
use crate::state::State;

/// The restrictions of one port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Empty for all clients.
    pub from: Sources,
    pub rate: Option<Rate>,
    /// The addresses on which the port answers; none for all.
    pub addresses: BTreeSet<IpAddr>,
}

/// A published number with its protocol.
pub type Number = (Port, Protocol);

/// A service knows a port whose number is chosen automatically by its target, as the allocator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Number(Number),
    Target(Port, Protocol, PublishMode),
}

impl Limits {
    pub(crate) fn of(port: &PublishSpec) -> Self {
        Self {
            from: port.from.clone(),
            rate: port.rate,
            addresses: port.addresses.clone(),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.from.is_empty() && self.rate.is_none() && self.addresses.is_empty()
    }

    /// These limits on only those addresses that an `earlier` release has had, too. Without a common one, only the node itself is left.
    fn narrowed_to(self, earlier: &Self) -> Self {
        let common = match (self.addresses.is_empty(), earlier.addresses.is_empty()) {
            (true, _) => return self,
            (false, true) if !earlier.from.is_loopback() => return self,
            (false, _) => &self.addresses & &earlier.addresses,
        };
        let from = if common.is_empty() {
            Sources::loopback()
        } else {
            self.from
        };
        Self {
            from,
            addresses: common,
            ..self
        }
    }

    /// These limits with the changes that a request has `stated`.
    pub(crate) fn changed_by(&self, stated: &Self) -> Self {
        // `127.0.0.1:` in a file is stored as an allowlist. It and another address replace each other.
        let leaves_localhost =
            self.from.is_loopback() && self.addresses.is_empty() && !stated.addresses.is_empty();
        let from = match &stated.from {
            from if from.is_empty() && leaves_localhost => Sources::default(),
            from if from.is_empty() => self.from.clone(),
            from if *from == Sources::everyone() => Sources::default(),
            from => from.clone(),
        };
        let rate = stated.rate.or(self.rate).filter(|rate| *rate != Rate::NONE);
        let addresses = match &stated.addresses {
            addresses if addresses.is_empty() && stated.from.is_loopback() => BTreeSet::new(),
            addresses if addresses.is_empty() => self.addresses.clone(),
            addresses if addresses.iter().any(IpAddr::is_unspecified) => BTreeSet::new(),
            addresses => addresses.clone(),
        };
        Self {
            from,
            rate,
            addresses,
        }
    }
}

pub(crate) fn number(port: &PublishSpec) -> Option<Number> {
    Some((port.published?, port.protocol))
}

pub(crate) fn key(port: &PublishSpec) -> Key {
    number(port).map_or(
        Key::Target(port.target, port.protocol, port.mode),
        Key::Number,
    )
}

/// Whether a number that no service publishes has a rule.
pub(crate) fn has_idle_rule(state: &State, number: Number) -> bool {
    state.named::<PortRule>(&name(number)).is_some()
}

fn name((port, protocol): Number) -> String {
    format!("{port}/{protocol}")
}

/// The ports of a service, the automatic ones also by their present numbers. Of two with one key, a restricted one counts.
fn own_ports(service: Option<&Service>) -> BTreeMap<Key, &PublishSpec> {
    let Some(service) = service else {
        return BTreeMap::new();
    };
    let mut stated = Vec::from_iter(&service.spec.endpoint.ports);
    stated.sort_by_key(|port| !Limits::of(port).is_open());
    let mut ports = BTreeMap::from_iter(stated.into_iter().map(|port| (key(port), port)));
    let automatic = service.endpoint.ports.iter();
    for allocated in automatic.filter(|allocated| allocated.spec.published.is_none()) {
        if let Some(port) = ports.get(&key(&allocated.spec)).copied() {
            let number = Key::Number((allocated.port, port.protocol));
            ports.entry(number).or_insert(port);
        }
    }
    ports
}

/// All rules of the cluster, each with the service that publishes its number.
#[must_use]
pub fn port_rules(state: &State) -> Rules<'_> {
    collect_rules(state, state.all().collect(), state.all().collect())
}

type Rules<'a> = BTreeMap<Number, (Limits, Option<&'a Service>)>;

/// The rules of these numbers.
pub(crate) fn rules_of<'a>(state: &'a State, numbers: &BTreeSet<Number>) -> Rules<'a> {
    let idle = numbers
        .iter()
        .filter_map(|number| state.named(&name(*number)));
    let mut rules = collect_rules(
        state,
        idle.collect(),
        state.port_candidates(numbers.iter().copied()),
    );
    rules.retain(|number, _| numbers.contains(number));
    rules
}

fn collect_rules<'a>(
    state: &State,
    idle: Vec<&Arc<PortRule>>,
    services: Vec<&'a Arc<Service>>,
) -> Rules<'a> {
    let earlier =
        format9::port_rules(state).filter_map(|port| Some((number(port)?, Limits::of(port))));
    let idle = idle.into_iter().map(|rule| {
        let (from, rate, addresses) = (rule.from.clone(), rule.rate, rule.addresses.clone());
        (
            (rule.port, rule.protocol),
            Limits {
                from,
                rate,
                addresses,
            },
        )
    });
    let idle = earlier.chain(idle);
    let mut rules = BTreeMap::from_iter(idle.map(|(number, limits)| (number, (limits, None))));
    for service in services {
        for port in &service.spec.endpoint.ports {
            let Some((number, limits)) = number(port).zip(Some(Limits::of(port))) else {
                continue;
            };
            if !limits.is_open() {
                rules.insert(number, (limits, Some(&**service)));
            } else if rules.get(&number).is_some_and(|(_, user)| user.is_none()) {
                // Format 9 has left the notes of ports that are in use again.
                rules.remove(&number);
            }
        }
    }
    rules
}

/// Gives each port of a spec the limits that `decide` makes of its present rule, if any, and of the stated ones.
fn settle(
    state: &State,
    present: Option<&Service>,
    spec: &mut ServiceSpec,
    decide: impl Fn(Option<Limits>, Limits) -> Limits,
) {
    let own = own_ports(present);
    let new = spec
        .endpoint
        .ports
        .iter()
        .filter(|port| !own.contains_key(&key(port)));
    let rules = rules_of(state, &new.filter_map(number).collect());
    let labels = |spec: &ServiceSpec| {
        [ServiceSpec::PORTS_FROM, ServiceSpec::RATE]
            .map(|name| spec.any_label(name).map(str::to_owned))
    };
    let has_same_labels = present.is_some_and(|service| labels(&service.spec) == labels(spec));
    let (has_list, has_rate) = (spec.has_default_clients(), spec.has_default_rate());
    for port in &mut spec.endpoint.ports {
        let known = own.get(&key(port));
        let of_number = || Some(rules.get(&number(port)?)?.0.clone());
        let rule = known.map(|known| Limits::of(known)).or_else(of_number);
        let limits = decide(rule, Limits::of(port));
        let untouched = known.filter(|known| has_same_labels && Limits::of(known) == limits);
        let has_both = has_list && !limits.from.is_empty() || has_rate && limits.rate.is_some();
        port.is_within_labels = untouched.map_or(has_both, |known| known.is_within_labels);
        (port.from, port.rate, port.addresses) = (limits.from, limits.rate, limits.addresses);
    }
}

/// Completes the ports of a request with their rules.
pub(crate) fn complete(state: &State, present: Option<&Service>, spec: &mut ServiceSpec) {
    settle(state, present, spec, |rule, stated| {
        // In format 9, a list of all clients exempts a port from the label. An update states that list again.
        let unchanged = rule.clone().filter(|rule| *rule == stated);
        unchanged.unwrap_or_else(|| rule.unwrap_or_default().changed_by(&stated))
    });
}

/// Keeps the open ports of an earlier spec from becoming a way around the present restrictions of their targets. With
/// `has_new_policy`, the service has got `netd.allow.from` since, and no command has said who may use such a port.
pub(super) fn guard_targets(
    present: &ServiceSpec,
    earlier: &mut ServiceSpec,
    has_new_policy: bool,
) {
    for port in earlier
        .endpoint
        .ports
        .iter_mut()
        .filter(|port| port.addresses.is_empty() && !port.from.is_loopback())
    {
        let ports = present.endpoint.ports.iter();
        let ways =
            ports.filter(|other| (other.target, other.protocol) == (port.target, port.protocol));
        // An empty set comes first.
        port.addresses = ways
            .map(|way| &way.addresses)
            .min()
            .cloned()
            .unwrap_or_default();
    }
    if earlier.has_default_clients() {
        return;
    }
    let ports = present.endpoint.ports.iter();
    let mut targets = Vec::from_iter(ports.map(|port| ((port.target, port.protocol), &port.from)));
    // Of several ports to one target, an open one counts.
    targets.sort_by_key(|(_, from)| from.is_empty());
    let targets = BTreeMap::from_iter(targets);
    for port in earlier
        .endpoint
        .ports
        .iter_mut()
        .filter(|port| port.from.is_empty())
    {
        match targets.get(&(port.target, port.protocol)) {
            Some(from) => port.from = (*from).clone(),
            None if has_new_policy => port.from = Sources::loopback(),
            None => {}
        }
    }
}

/// Gives the ports of an earlier spec their present rules, without the addresses that have been added since.
pub(super) fn restore(state: &State, present: Option<&Service>, earlier: &mut ServiceSpec) {
    settle(state, present, earlier, |rule, earlier| match rule {
        Some(rule) => rule.narrowed_to(&earlier),
        None => earlier,
    });
}

/// Moves rules between the ports of a service and their records, when it is created, changed or removed.
pub(crate) fn follow(draft: &mut Draft, old: Option<&ServiceSpec>, new: Option<&ServiceSpec>) {
    let numbers = |spec: Option<&ServiceSpec>| {
        let ports = spec.into_iter().flat_map(|spec| &spec.endpoint.ports);
        BTreeSet::from_iter(ports.filter_map(number))
    };
    let (had, has) = (numbers(old), numbers(new));
    forget(draft, &(&has - &had));
    let Some(old) = old else { return };
    for port in old
        .endpoint
        .ports
        .iter()
        .filter(|port| !Limits::of(port).is_open())
    {
        if let Some(number) = number(port).filter(|number| !has.contains(number)) {
            store(draft, number, Limits::of(port));
        }
    }
}

/// Sets the rule of a number that no service publishes.
pub(crate) fn store(draft: &mut Draft, number: Number, limits: Limits) {
    forget(draft, &[number].into());
    if !limits.is_open() {
        let rule = PortRule {
            id: draft.new_id(),
            meta: Meta::default(),
            name: name(number),
            port: number.0,
            protocol: number.1,
            from: limits.from,
            rate: limits.rate,
            addresses: limits.addresses,
        };
        draft.put(rule);
    }
}

fn forget(draft: &mut Draft, numbers: &BTreeSet<Number>) {
    if numbers.is_empty() {
        return;
    }
    let rules = numbers
        .iter()
        .filter_map(|number| draft.named::<PortRule>(&name(*number)));
    for id in Vec::from_iter(rules.map(|rule| rule.id)) {
        draft.remove::<PortRule>(id);
    }
    format9::forget_port_rules(draft, |port| {
        number(port).is_some_and(|own| numbers.contains(&own))
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_closes_addresses_and_opens_none() {
        let on = |hosts: &[u8]| Limits {
            addresses: hosts.iter().map(|host| [192, 0, 2, *host].into()).collect(),
            ..Limits::default()
        };
        let localhost = Limits {
            from: Sources::loopback(),
            ..Limits::default()
        };
        for (present, earlier, expected) in [
            (on(&[1, 2]), on(&[1]), on(&[1])),
            (on(&[1]), on(&[1, 2]), on(&[1])),
            (on(&[1]), on(&[]), on(&[1])),
            (on(&[1]), on(&[2]), localhost.clone()),
            (on(&[1]), localhost.clone(), localhost.clone()),
            (localhost.clone(), on(&[1]), localhost),
        ] {
            assert_eq!(present.narrowed_to(&earlier), expected, "{earlier:?}");
        }
    }
}
