//! The ports that a change of a service takes from a floating address, or adds to it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::PublishMode;
use model::edge::{ForwardedPorts, HostPort, port_names};
use model::spec::ServiceSpec;

use super::holders::AddressReport;
use super::ports::{exposure, is_on_host};
use crate::constraint::meets;
use crate::object::{Edge, FloatingAddress, Node, Service};
use crate::state::State;

/// Warnings for an update, as far as the managers' state shows them.
pub(in crate::command) fn warnings(state: &State, spec: &ServiceSpec) -> Vec<String> {
    match state.named::<Service>(spec.name.as_str()) {
        Some(now) if now.spec != *spec => all(state, spec, &BTreeMap::new()),
        Some(_) | None => Vec::new(),
    }
}

/// The further ones that need gossip's reports, and those for a new service. `state` is from before the change.
#[must_use]
pub fn reach_warnings(
    state: &State,
    spec: &ServiceSpec,
    reports: &BTreeMap<IpAddr, AddressReport>,
) -> Vec<String> {
    let (mut found, known) = (all(state, spec, reports), warnings(state, spec));
    found.retain(|it| !known.contains(it));
    found
}

fn all(
    state: &State,
    spec: &ServiceSpec,
    reports: &BTreeMap<IpAddr, AddressReport>,
) -> Vec<String> {
    let (addresses, unknown) = (
        state.all::<Edge>().flat_map(|it| &it.addresses),
        AddressReport::default(),
    );
    let changes = addresses.filter_map(|(address, it)| {
        change(
            state,
            (
                state
                    .named::<Service>(spec.name.as_str())
                    .map(|it| &it.spec),
                spec,
            ),
            (*address, it),
            reports.get(address).unwrap_or(&unknown),
        )
    });
    changes.collect()
}

fn change(
    state: &State,
    (before, spec): (Option<&ServiceSpec>, &ServiceSpec),
    (address, floating): (IpAddr, &FloatingAddress),
    report: &AddressReport,
) -> Option<String> {
    let (name, now) = (&spec.name, state.named::<Service>(spec.name.as_str()));
    let reaches = |spec: &ServiceSpec| {
        state
            .all::<Node>()
            .any(|it| report.admits(floating, it) && meets(it, &spec.task.placement.constraints))
    };
    let answers = |spec: &ServiceSpec| floating.forwards(spec) && reaches(spec);
    let is_meshed = |spec: &ServiceSpec| {
        spec.endpoint
            .ports
            .iter()
            .any(|it| it.mode == PublishMode::Ingress)
    };
    let ports = BTreeSet::from_iter(spec.public_host_ports());
    if ports.is_empty() && !is_on_host(spec) {
        return None;
    }
    let tasks = now
        .iter()
        .filter(|it| it.spec.task != spec.task)
        .flat_map(|it| state.tasks_of(it.id));
    let may_leave_holder = tasks
        .filter(|it| it.is_wanted())
        .filter_map(|it| it.node)
        .any(|it| report.holders.contains(&state.node_name(it)));
    let has_answered = before.is_some_and(|it| answers(it) || is_meshed(it));
    let known = BTreeSet::from_iter(before.into_iter().flat_map(ServiceSpec::public_host_ports));
    // A list leaves a new service out on purpose.
    let is_missed = |it: &&HostPort| {
        !floating.ports.contains(**it)
            && (may_leave_holder
                || !known.contains(it) && (has_answered || floating.ports == ForwardedPorts::Unset))
    };
    let missed = port_names(ports.iter().filter(is_missed).take(ForwardedPorts::MAX)).join(", ");
    let withheld = report.kept_ports.iter().find(|it| ports.contains(it.0));
    if is_on_host(spec) {
        (has_answered
            || may_leave_holder
            || before.is_none() && !spec.mode.is_global() && reaches(spec))
        .then(|| format!("{name} answers on address {address} only while it runs on the holder"))
    } else if !missed.is_empty() {
        Some(format!(
            "address {address} does not forward {missed} to {name} on other nodes: see `netctl address update {address} --forward`"
        ))
    } else if !floating.forwards(spec) {
        None
    } else if let Some(dormant) = report.dormant(state, (address, floating), spec) {
        Some(dormant)
    } else if !reaches(spec) {
        (before.is_some_and(answers) || known != ports).then(|| format!("address {address} does not reach {name} in host mode: its constraints exclude all nodes that can hold the address"))
    } else if let Some(((port, protocol), node)) = withheld {
        Some(format!(
            "address {address} does not forward {port}/{protocol} to {name} while it is on {node}, where another server has that port"
        ))
    } else {
        before
            .is_some_and(|it| floating.forwards(it) && !reaches(it))
            .then(|| exposure(address, spec))
    }
}
