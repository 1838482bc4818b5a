//! Gathers the notes about a change that is admitted.

use std::collections::BTreeSet;
use std::slice;

use model::spec::{LogSpec, ServiceSpec};

use super::proposal::{MAX_PORTS, Proposal};
use super::{Verb, has_other_mode};
use crate::command::access::Access;
use crate::command::finding::{Code, Finding};
use crate::command::volume::{obstacles, volume_notes};
use crate::command::{
    disruptions, edge, firewall, labels, policy, policy_paths, service, standalone, steering,
    upkeep,
};
use crate::object::stack_of;
use crate::state::State;
use crate::volumes::claim::mounts;

pub(super) fn of(
    (before, after): (&State, &State),
    proposal: &Proposal,
    verb: &Verb<'_>,
    is_changed: bool,
) -> Vec<Finding> {
    let (spec, files) = (&proposal.spec, verb.files());
    let mut notes = proposal.findings.clone();
    notes.retain(|finding| !finding.is_refusal());
    if let Some(left) = proposal
        .left_volumes(before)
        .filter(|_| proposal.present.is_none())
    {
        let paths = left.paths.join(", ");
        notes.push(Code::FilesReturned.with(format!(
            "service {} gets the files again that it had in {paths}",
            spec.name
        )));
    }
    notes.extend(volume_notes(before, spec, files.unwrap_or_default()));
    // The plan of a deploy lists them.
    if files.is_none() && (spec.mode.is_global() || mounts(&spec.task).next().is_some()) {
        notes.extend(Code::TaskWaits.each(obstacles(after, spec)));
    }
    if matches!(verb, Verb::Scale { .. } | Verb::Restart(_)) {
        return notes;
    }
    notes.extend(of_settings(before, spec, files));
    if is_changed {
        notes.extend(of_access(before, proposal, verb));
        let present = proposal.present.as_ref().map(|present| &present.spec);
        notes.extend(Code::HostFirewall.each(firewall::reminder(after, present, spec)));
        notes.extend(Code::Disruption.each(disruptions_of(before, proposal)));
    }
    notes
}

/// The labels that have no effect yet, and the ports that others have, too.
fn of_settings(state: &State, spec: &ServiceSpec, files: Option<&[ServiceSpec]>) -> Vec<Finding> {
    let without_effect = [
        policy::warnings(state, spec, files.unwrap_or(slice::from_ref(spec))),
        // A deploy judges the paths when all its services are in place.
        files.map_or_else(|| policy_paths::of_service(state, spec), |_| Vec::new()),
        steering::warnings(state, spec),
        labels::warnings(spec),
        Vec::from_iter(super::routes::without_proxy(state, spec)),
        upkeep::warnings(spec),
        service::log::of(spec)
            .map(LogSpec::warnings)
            .unwrap_or_default(),
    ];
    let shared_ports = [
        edge::ports::warnings(state, spec, files.unwrap_or_default()),
        standalone::warnings(state, spec),
    ];
    [
        Code::NoEffect.each(without_effect.concat()),
        Code::SharedPort.each(shared_ports.concat()),
    ]
    .concat()
}

fn of_access(state: &State, proposal: &Proposal, verb: &Verb<'_>) -> Vec<Finding> {
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let (access, mut notes) = (Access::of(state, spec), Vec::new());
    if let Some(present) = &proposal.present {
        // `docker stack deploy` replaces all labels, too.
        let is_of_docker_stack = proposal.is_of_docker() && stack_of(&spec.labels).is_some();
        let replaces_all = verb.files().is_some() || verb.is_rollback() || is_of_docker_stack;
        notes.extend(
            Code::AccessChanged
                .each(Access::of(state, &present.spec).changes(&access, replaces_all)),
        );
    }
    let ports = spec.endpoint.ports.iter().enumerate();
    let open = ports
        .clone()
        .filter(|(index, _)| proposal.is_silently_open(*index));
    let targets = BTreeSet::from_iter(open.map(|(_, port)| port.target));
    if !targets.is_empty() && access.has_clients() {
        notes.push(Code::ExistingOpenPort.with(disruptions::unguarded(spec, &targets)));
    }
    let closed = ports.filter(|(_, port)| {
        port.is_within_labels
            && !port.from.is_empty()
            && !port.from.is_loopback()
            && spec.clients(port).is_loopback()
    });
    let texts = closed.take(MAX_PORTS).map(|(_, port)| {
        format!(
            "the port to {} of {name} admits no client from outside: its rule has {}, and the label {} allows none of these clients; add the clients to the label",
            port.target, port.from, ServiceSpec::PORTS_FROM
        )
    });
    notes.extend(Code::NoClient.each(texts));
    notes
}

fn disruptions_of(state: &State, proposal: &Proposal) -> Vec<String> {
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let Some(present) = proposal.present.as_deref() else {
        return Vec::new();
    };
    let mut texts =
        disruptions::of_update(state, present, spec, service::is_amendment(present, spec));
    if has_other_mode(present, spec) {
        texts.push(format!(
            "service {name} gets another mode, so it is removed and created again"
        ));
    }
    texts
}
