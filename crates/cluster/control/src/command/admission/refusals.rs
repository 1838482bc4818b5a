//! The rules that refuse a change: it would lose or fork data, or admit more clients. Each text names the way to allow it.

use std::collections::BTreeSet;

use model::spec::ServiceSpec;
use model::spec::policy::{ANY, FROM, RESTRICTING};

use super::proposal::{MAX_PORTS, Proposal};
use super::{Request, Verb};
use crate::command::finding::{Code, Finding};
use crate::command::labels::prefixed_restrictions;
use crate::command::volume::{common_data, new_obstacles, rivals};
use crate::object::{LeftTies, Service, Slot, Volume, stack_of};
use crate::state::State;
use crate::volumes::claim::{self, ScopeLabel, data_mounts, is_single, mounts};
use crate::volumes::ties::{binds, follows_reports, holding};
use crate::volumes::unnamed;

pub(super) fn before_change(
    state: &State,
    proposal: &Proposal,
    request: &Request<'_>,
) -> Vec<Finding> {
    if proposal.is_of_takeover {
        return Vec::new();
    }
    let found = proposal
        .findings
        .iter()
        .filter(|finding| finding.is_refusal());
    let mut refusals = Vec::from_iter(found.cloned());
    refusals.extend(super::shared_network::refusal(state, &proposal.spec));
    refusals.extend(super::routes::taken(
        state,
        &proposal.spec,
        request.verb.files(),
    ));
    refusals.extend(forked_data(state, proposal));
    refusals.extend(tied_elsewhere(state, proposal));
    refusals.extend(second_writers(state, proposal, &request.verb));
    if request.verb.states_spec() {
        let other_files =
            bind_for_volume(state, proposal).or_else(|| left_directory(state, proposal));
        refusals.extend(other_files.filter(|_| !request.forces_data));
        refusals.extend(dropped_address(proposal).filter(|_| request.verb.files().is_none()));
        refusals.extend(dropped_restrictions(proposal));
        refusals.extend(misspelt_restrictions(proposal));
        refusals.extend(open_ports(proposal));
        refusals.extend(super::routes::open(proposal));
    }
    refusals
}

/// Refuses an update after which a task with data would wait until a person acts. A deploy lists such waits in its plan.
pub(super) fn after_change(before: &State, after: &State, proposal: &Proposal) -> Vec<Finding> {
    Code::NoNode.each(new_obstacles(before, after, &proposal.spec))
}

/// Rule 3: further tasks would start on empty copies of a single task's files, or write beside it.
fn forked_data(state: &State, proposal: &Proposal) -> Option<Finding> {
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    if !spec.mode.is_global() && spec.mode.tasks_at_a_time(0) <= 1 {
        return None;
    }
    let (volume, ties) = match proposal.present.as_deref() {
        Some(present) if is_single(&present.spec) && !present.has_stopped_replicas => {
            let claims = claim::first(present);
            let is_claimed = |volume: &Volume| claims.iter().any(|claim| claim.name == volume.name);
            (
                owned_volume(state, spec, is_claimed),
                present.holding_ties(),
            )
        }
        Some(_) => return None,
        None => {
            let is_left = |volume: &Volume| {
                volume
                    .left_by
                    .as_ref()
                    .is_some_and(|removed| removed.name == name.as_str())
            };
            // Only the directories of a single task are reported.
            let reported = proposal.ties.iter().filter(|tie| !tie.is_stated);
            (
                owned_volume(state, spec, is_left),
                reported.cloned().collect(),
            )
        }
    };
    let scope = ScopeLabel::of(&spec.labels);
    let directory = || {
        let tie = ties
            .iter()
            .find(|tie| tie.has_files && writes(spec, &tie.source) && scope.is_none())?;
        Some((
            format!("directory {} is on {}", tie.source, tie.node),
            "; if all nodes see the same files, netd.scope=shared",
        ))
    };
    // No other node sees the files of an owned volume.
    let volume = volume
        .filter(|_| scope != Some(ScopeLabel::Node))
        .map(|text| (text, ""));
    let (data, other_label) = volume.or_else(directory)?;
    Some(Code::ForkedData.with(format!(
        "service {name} cannot have several tasks: its {data}, and further tasks would start on empty copies, or write beside it. \
         If each node may have its own copy, set the service's label netd.scope=node{other_label}"
    )))
}

fn writes(spec: &ServiceSpec, directory: &str) -> bool {
    binds(spec).any(|(mount, source)| source == directory && !mount.is_read_only)
}

/// An owned volume that the service has had, and that all tasks of its next `spec` would write.
fn owned_volume(
    state: &State,
    spec: &ServiceSpec,
    was_its_own: impl Fn(&Volume) -> bool,
) -> Option<String> {
    let scaled = state.service_with(spec);
    let volumes = data_mounts(&spec.task).filter(|mount| {
        mount.writes && !mount.is_claimed(&scaled) && ScopeLabel::of(mount.labels).is_none()
    });
    let mut names = volumes.filter_map(|mount| mount.name_in(&scaled, Slot::Number(1)));
    names.find_map(|name| {
        let owner = state
            .named::<Volume>(&name)
            .filter(|volume| was_its_own(volume))?
            .owner?;
        Some(format!("volume {name} is on {}", state.node_name(owner)))
    })
}

/// Rule 3: a new single task could start on any node, with a path whose files a removed service of its stack has left on one.
fn left_directory(state: &State, proposal: &Proposal) -> Option<Finding> {
    let (spec, stack) = (&proposal.spec, stack_of(&proposal.spec.labels)?);
    let is_free = follows_reports(spec)
        && !spec.is_pinned()
        && holding(&proposal.ties, spec).next().is_none();
    if proposal.present.is_some() || !is_free || state.node_count() < 2 {
        return None;
    }
    let mut left = state
        .stack_candidates::<LeftTies>(stack)
        .filter(|left| left.stack.as_deref() == Some(stack));
    left.find_map(|left| {
        let tie = left.ties.iter().find(|tie| tie.has_files && writes(spec, &tie.source))?;
        Some(Code::OtherFiles.with(format!(
            "service {} could start without the files that {} has left in {} on {node}: add the constraint node.hostname=={node}, or use netctl's --force-data",
            spec.name, left.service, tie.source, node = tie.node
        )))
    })
}

/// Rule 3: new constraints would take a service away from its directory.
fn tied_elsewhere(state: &State, proposal: &Proposal) -> Option<Finding> {
    let spec = &proposal.spec;
    let present = proposal
        .present
        .as_ref()
        .map(|present| &present.spec.task.placement);
    if present.is_some_and(|present| present.constraints == spec.task.placement.constraints) {
        return None;
    }
    let (_, tie) = holding(&proposal.ties, spec).find(|(_, tie)| tie.is_excluded(state, spec))?;
    Some(Code::TiedElsewhere.with(format!(
        "service {} has its directory {} on {}, which its constraints exclude: copy the files to the new node, and deploy or update with netctl's --force-data",
        spec.name, tie.source, tie.node
    )))
}

/// Rule 3: the files of a volume do not appear in a directory. Docker's client reads `./data` as a directory even where netctl
/// has made it a volume.
fn bind_for_volume(state: &State, proposal: &Proposal) -> Option<Finding> {
    let (spec, present) = (&proposal.spec, proposal.present.as_deref()?);
    let named = mounts(&present.spec.task).filter(|mount| !mount.is_read_only);
    let named =
        named.filter_map(|mount| Some((mount.target.as_str(), mount.volume_name()?.to_owned())));
    let unnamed =
        unnamed::passed(present, &present.spec.task).map(|(path, volume)| (path.as_str(), volume));
    named.chain(unnamed).find_map(|(target, volume)| {
        let (_, source) = binds(spec).find(|(mount, _)| mount.target == target)?;
        let is_mounted = mounts(&spec.task).any(|mount| mount.volume_name() == Some(&volume));
        (state.volume_owner(&volume).is_some() && !is_mounted).then(|| {
            Code::OtherFiles.with(format!(
                "service {} has its data in volume {volume}, not in {source}: mount the volume, or copy the files and use netctl's --force-data",
                spec.name
            ))
        })
    })
}

/// Rule 4: a volume is written within one stack, and there only by services that are meant to run together.
fn second_writers(state: &State, proposal: &Proposal, verb: &Verb<'_>) -> Vec<Finding> {
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let stack = stack_of(&spec.labels);
    let is_member = |other: &Service| stack.is_some() && stack_of(&other.spec.labels) == stack;
    let outsiders = rivals(state, spec).filter(|rival| rival.is_owned && !is_member(rival.service));
    let mut refusals = Code::SecondWriter.each(outsiders.map(|rival| {
        format!(
            "service {name} would write volume {} beside {}, which is not in the same stack: two writers can damage the data; mount the volume read-only, or set the label netd.writers=many",
            rival.volume, rival.service.spec.name
        )
    }));
    let is_new_of_docker = proposal.is_of_docker() && matches!(verb, Verb::Create(_));
    if mounts(&spec.task).next().is_none() || verb.files().is_none() && !is_new_of_docker {
        return refusals;
    }
    let listed = verb
        .files()
        .map(|files| BTreeSet::from_iter(files.iter().map(|listed| &listed.name)));
    let members = stack
        .into_iter()
        .flat_map(|stack| state.stack_candidates::<Service>(stack));
    for other in members.filter(|other| is_member(other) && other.spec.name != *name) {
        let old = &other.spec.name;
        let data = || common_data(state, spec, other);
        refusals.extend(match &listed {
            Some(listed) if !listed.contains(old) => data().map(|data| {
                Code::DroppedWriter.with(format!(
                    "service {old} is not in the files, and would write {data} beside {name}: two writers can damage the data; use --prune to stop {old} first, or keep {old} in the files"
                ))
            }),
            None if spec.task.process.is_same_as(&other.spec.task.process) => data().map(|data| {
                Code::TwinWriter.with(format!(
                    "service {name} would write {data} beside {old}, and runs the same program: two writers can damage the data; use --prune to remove {old}, or set the label netd.writers=many"
                ))
            }),
            Some(_) | None => None,
        });
    }
    refusals
}

/// `docker stack deploy` reads the same file without its addresses and its `network_mode`. `docker service update` keeps the labels
/// that have them.
fn dropped_address(proposal: &Proposal) -> Option<Finding> {
    let (spec, present) = (&proposal.spec, &proposal.present.as_ref()?.spec);
    let settings = [
        (ServiceSpec::ADDRESSES, "the fixed address"),
        (ServiceSpec::NETWORK_OF, "the network of"),
    ];
    let (noun, value) = settings.into_iter().find_map(|(label, noun)| {
        let value = present.task.process.labels.get(label)?;
        (!spec.task.process.labels.contains_key(label)).then_some((noun, value))
    })?;
    (proposal.is_of_docker() && stack_of(&spec.labels).is_some()).then(|| {
        Code::DroppedAddress.with(format!(
            "service {} has {noun} {value}, which `docker stack deploy` would not keep: use `netctl stack deploy`",
            spec.name
        ))
    })
}

/// Rule 5: a restricting label ends only by the value `any`.
fn dropped_restrictions(proposal: &Proposal) -> Vec<Finding> {
    let (spec, name) = (&proposal.spec, &proposal.spec.name);
    let dropped = RESTRICTING.into_iter().filter_map(|label| {
        let value = proposal.present.as_ref()?.spec.any_label(label)?;
        (spec.any_label(label).is_none() && !proposal.lifted.contains(&label)).then(|| {
            format!(
                "service {name} would lose the restriction {label}={value}: state that label, or lift it by {label}={ANY} or by \
                 `netctl service update --label-rm {label} {name}`"
            )
        })
    });
    Code::DroppedRestriction.each(dropped)
}

fn misspelt_restrictions(proposal: &Proposal) -> Vec<Finding> {
    let present = proposal.present.as_ref().map(|present| &present.spec);
    let is_new = |(label, _): &(&str, &str)| {
        present.is_none_or(|present| present.any_label(label).is_none())
    };
    let labels = prefixed_restrictions(&proposal.spec).filter(is_new);
    Code::MisspeltRestriction.each(labels.map(|(label, meant)| {
        format!(
            "the label {label} of {} restricts nothing: write {meant}",
            proposal.spec.name
        )
    }))
}

/// Rule 5: a new way to a restricted server has to say who may use it.
fn open_ports(proposal: &Proposal) -> Option<Finding> {
    let (spec, present) = (
        &proposal.spec,
        proposal.present.as_ref().map(|present| &present.spec),
    );
    let (mut open_targets, mut restricted_targets) = (BTreeSet::new(), BTreeSet::new());
    for (present, port) in present.iter().flat_map(|present| {
        present
            .endpoint
            .ports
            .iter()
            .map(move |port| (present, port))
    }) {
        let targets = if present.clients(port).is_empty() && port.addresses.is_empty() {
            &mut open_targets
        } else {
            &mut restricted_targets
        };
        targets.insert((port.target, port.protocol));
    }
    let had_policy = present.is_some_and(|present| present.any_label(FROM).is_some());
    let has_policy = spec.any_label(FROM).is_some();
    // The refusal of the dropped label says it better.
    let loses_list =
        present.is_some_and(ServiceSpec::has_default_clients) && !spec.has_default_clients();
    let ports = spec.endpoint.ports.iter().enumerate();
    let new = ports.filter(|(index, port)| {
        let target = (port.target, port.protocol);
        let was_open = open_targets.contains(&target);
        let is_new_way = has_policy && !(had_policy && was_open)
            || restricted_targets.contains(&target) && !was_open;
        is_new_way && !loses_list && proposal.is_silently_open(*index)
    });
    let numbers = new
        .take(MAX_PORTS)
        .map(|(_, port)| port.published.unwrap_or(port.target).to_string());
    let numbers = Some(Vec::from_iter(numbers).join(", ")).filter(|numbers| !numbers.is_empty())?;
    let restriction = if has_policy {
        format!("{FROM} does not cover published ports")
    } else {
        "the rule of another published port to the same target does not cover this port".to_owned()
    };
    let label = ServiceSpec::PORTS_FROM;
    Some(Code::OpenPort.with(format!(
        "port {numbers} of {} would be open to all, since {restriction}: list its clients in the label {label}, or state {label}={ANY}",
        spec.name
    )))
}
