//! Compares a new service with the removed one whose place it takes: commands may have restricted that beyond its files.

use std::sync::Arc;
use std::time::Duration;

use model::spec::policy::FROM;
use model::spec::{Process, ServiceSpec};

use super::records::{history_of, removed_namesake};
use super::writers::{common_data, left_files, prune_window};
use super::{StackRefusal, stack_members};
use crate::command::access::{Access, Loss, has_same_number};
use crate::command::edge::ports::displacements;
use crate::command::edge::reach::succession;
use crate::command::policy::{foreign_lists, names_client, wider_networks};
use crate::command::{CommandError, create_service, labels};
use crate::draft::Draft;
use crate::object::{PrunedService, Service, StackHistory, UnnamedVolumes, stack_of};
use crate::state::State;

/// The refusal of a new service for these `reasons`. Docker's client stops at it, so the services that it has `pruned` run again,
/// but for those whose ports or data have passed to a new one.
pub fn undo_prune(
    draft: &mut Draft,
    spec: &ServiceSpec,
    reasons: String,
    pruned: &[Arc<Service>],
    client_age: Option<Duration>,
) -> CommandError {
    let (stack, mut text) = (stack_of(&spec.labels).unwrap_or_default(), vec![reasons]);
    let (mut changed, now) = (stack_members::<Service>(draft, stack), draft.time());
    let is_recent = |time| now.since(time) <= prune_window(client_age);
    changed.retain(|it| is_recent(it.meta.updated));
    for old in pruned
        .iter()
        .filter(|it| stack_of(&it.spec.labels) == Some(stack))
    {
        let is_replaced = changed.iter().any(|it| {
            is_recent(it.meta.created)
                && (shares_port(&it.spec, &old.spec) || common_data(draft, &old.spec, it).is_some())
        });
        let fate = if !is_replaced && restore(draft, old).is_ok() {
            "is undone"
        } else {
            "stands"
        };
        text.push(format!("the removal of {} {fate}", old.spec.name));
    }
    if !changed.is_empty() {
        text.push("the stack is half deployed".to_owned());
    }
    StackRefusal::Unconfirmed(text.join("; ")).into()
}

fn restore(draft: &mut Draft, old: &Service) -> Result<(), CommandError> {
    let id = create_service(draft, old.spec.clone())?;
    draft.change(id, |it: &mut Service| {
        it.previous.clone_from(&old.previous);
        if let Some(UnnamedVolumes { holder, paths }) = UnnamedVolumes::of(old) {
            (it.predecessor, it.unnamed_volumes) = (Some(holder), paths);
        }
    });
    Ok(())
}

/// The reasons to refuse a new service of `docker stack deploy` that lifts a restriction, leaves files behind or takes an address, since that client shows no warning
/// of one. The draft records them, so that the same deploy passes the next time.
pub fn refuse_once(
    draft: &mut Draft,
    spec: &ServiceSpec,
    client_age: Option<Duration>,
) -> Option<String> {
    let stack =
        stack_of(&spec.labels).filter(|_| !spec.docker.is_empty() && !spec.is_step_of_move())?;
    let is_earlier = |it: &Service| {
        stack_of(&it.spec.labels) != Some(stack)
            || draft.time().since(it.meta.created) > prune_window(client_age)
    };
    let new = Access::of(draft, spec);
    let mut removed = draft
        .named::<StackHistory>(stack)
        .into_iter()
        .flat_map(|it| &it.removed_services);
    let returns = removed.any(|it| {
        it.spec.name == spec.name
            || has_same_program(&it.spec, spec)
                && draft.time().since(it.time) <= prune_window(client_age)
    });
    // Without `--prune`, a renamed service stays.
    let members = stack_members::<Service>(draft, stack);
    let originals = members
        .iter()
        .filter(|it| !returns && is_earlier(it) && has_same_program(&it.spec, spec));
    let original = originals
        .clone()
        .filter_map(|it| describe(&it.spec, Access::of(draft, &it.spec).losses(&new)));
    let reasons = against_pruned(draft, &new, spec, prune_window(client_age))
        .or_else(|| warning(draft, &new, spec))
        .into_iter()
        .chain(left_files(draft, (stack, spec), prune_window(client_age)))
        .chain(original.take(1))
        .chain(inherited_list(spec).filter(|_| !returns || spec.has_default_clients()))
        .chain(labels::idle_restrictions(draft, spec))
        .chain(bypassed_list(draft, spec).filter(|_| !returns))
        .chain(wider_networks(draft, spec))
        .chain(lost_server(
            draft,
            stack,
            spec,
            originals.map(|it| &it.spec),
        ))
        .chain(super::inheritance::foreign_restrictions(draft, spec))
        .chain(lost_address(draft, spec))
        .chain(displacements(draft, spec, is_earlier));
    let reasons = Some(Vec::from_iter(reasons).join("; ")).filter(|it| !it.is_empty())?;
    let mut history = history_of(draft, stack);
    let told = history
        .refusals
        .insert(spec.name.to_string(), (draft.time(), reasons.clone()));
    draft.put(history);
    told.is_none_or(|it| it.1 != reasons).then_some(reasons)
}

/// A service that names its clients, and is open to all by a published port. One with `none` is meant to be reached that way.
fn bypassed_list(state: &State, spec: &ServiceSpec) -> Option<String> {
    let clients = model::spec::policy::Policy::of_service(spec).ok()?.from?;
    crate::command::disruptions::unguarded_targets(state, None, spec)
        .filter(|_| !clients.is_empty())
}

/// Compares a service with those that its deploy has pruned: with any that has no successor yet, if none has its program.
fn against_pruned(
    draft: &Draft,
    new: &Access<'_>,
    spec: &ServiceSpec,
    window: Duration,
) -> Option<String> {
    let is_recent = |time| draft.time().since(time) <= window;
    let namesake = removed_namesake(draft, spec);
    let history = draft
        .named::<StackHistory>(stack_of(&spec.labels)?)
        .filter(|_| !namesake.is_some_and(|it| is_recent(it.time)))?;
    let pruned = history
        .removed_services
        .iter()
        .filter(|it| is_recent(it.time));
    let (alike, mut others): (Vec<_>, Vec<_>) =
        pruned.partition(|it| has_same_program(&it.spec, spec));
    let members = stack_members::<Service>(draft, &history.name);
    others.retain(|old| {
        alike.is_empty()
            && !members
                .iter()
                .any(|it| is_recent(it.meta.created) && has_same_program(&it.spec, &old.spec))
    });
    alike.into_iter().chain(others).find_map(|old| {
        difference(old, new).or_else(|| {
            outdated_list(draft, &history.name, &old.spec, spec)
                .filter(|_| namesake.is_some() || !has_same_program(&old.spec, spec))
        })
    })
}

/// A warning of a list that has only the former name of a client: that of a removed service, or of one of the `present`.
fn lost_server<'a>(
    state: &'a State,
    stack: &str,
    spec: &ServiceSpec,
    present: impl Iterator<Item = &'a ServiceSpec>,
) -> Option<String> {
    let removed = state
        .all::<StackHistory>()
        .flat_map(|it| &it.removed_services)
        .map(|it| &it.spec);
    let removed = removed.filter(|old| {
        has_same_program(old, spec)
            && (stack_of(&old.labels) == Some(stack) || key(old) == key(spec))
    });
    let warning = removed
        .chain(present)
        .find_map(|old| outdated_list(state, stack, old, spec));
    warning.filter(|_| removed_namesake(state, spec).is_none())
}

/// A warning of an address that has served a removed service with this name or one of its ports otherwise.
fn lost_address(state: &State, spec: &ServiceSpec) -> Option<String> {
    let removed = state
        .all::<StackHistory>()
        .flat_map(|it| &it.removed_services);
    let old = removed
        .filter(|it| it.spec.name == spec.name || shares_port(&it.spec, spec))
        .max_by_key(|it| (it.spec.name == spec.name, it.time))?;
    succession(state, &old.spec, spec)
}

fn outdated_list(
    state: &State,
    stack: &str,
    old: &ServiceSpec,
    spec: &ServiceSpec,
) -> Option<String> {
    let mut lists = foreign_lists(state, stack).into_iter();
    let (owner, _) =
        lists.find(|(_, rules)| names_client(rules, old) && !names_client(rules, spec))?;
    Some(format!(
        "{FROM} of {owner} admits the earlier {}, and not {}",
        old.name, spec.name
    ))
}

/// The restrictions that a new service lacks, against the removed one with its name, or else any that it may be a rename of.
pub(super) fn warning(state: &State, new: &Access<'_>, spec: &ServiceSpec) -> Option<String> {
    let is_own = |old: &ServiceSpec| stack_of(&old.labels) == stack_of(&spec.labels);
    let all = || {
        state
            .all::<StackHistory>()
            .flat_map(|it| &it.removed_services)
    };
    if let Some(old) = removed_namesake(state, spec) {
        return difference(old, new);
    }
    let mut candidates = all().filter(|PrunedService { spec: old, .. }| {
        has_same_program(old, spec)
            && (is_own(old) || key(old) == key(spec) || shares_port(old, spec))
    });
    candidates.find_map(|old| {
        let mut losses = access(old).losses(new);
        // The rules of another stack name other services.
        losses.retain(|it| !it.is_partial || is_own(&old.spec));
        describe(&old.spec, losses).and_then(|it| {
            if is_own(&old.spec) {
                difference(old, new)
            } else {
                Some(it)
            }
        })
    })
}

/// The traffic that a successor admits in addition, and that it refuses.
fn difference(old: &PrunedService, new: &Access<'_>) -> Option<String> {
    let before = access(old);
    let all = describe(&old.spec, before.losses(new))
        .into_iter()
        .chain(before.dropped_rules(new))
        .chain(before.replaced_clients(new, true));
    Some(Vec::from_iter(all).join("; ")).filter(|it| !it.is_empty())
}

fn shares_port(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let mut ports = one.endpoint.ports.iter();
    ports.any(|port| {
        other
            .endpoint
            .ports
            .iter()
            .any(|it| has_same_number(it, port))
    })
}

fn access(old: &PrunedService) -> Access<'_> {
    Access::new(&old.spec, |id| {
        Some(&old.networks.iter().find(|it| it.id == id)?.spec)
    })
}

fn describe(old: &ServiceSpec, mut losses: Vec<Loss>) -> Option<String> {
    losses.dedup();
    let losses = Vec::from_iter(losses.into_iter().map(|it| it.text)).join("; ");
    (!losses.is_empty()).then(|| format!("compared with the earlier {}, {losses}", old.name))
}

fn has_same_program(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let [one, other] = [one, other].map(|it| it.task.process.program().unwrap_or_default());
    Process::is_same_program(&one, &other)
}

/// Its name in the files of its stack.
fn key(spec: &ServiceSpec) -> Option<&str> {
    spec.name.as_str().strip_prefix(stack_of(&spec.labels)?)
}

/// Docker's client states no list of a port, so that is inherited.
fn inherited_list(spec: &ServiceSpec) -> Option<String> {
    let port = spec.endpoint.ports.iter().find(|it| !it.from.is_empty())?;
    Some(format!(
        "the port to {} keeps its earlier clients, {}, whatever its file states, until `netctl service update --publish-add` sets from=any",
        port.target, port.from,
    ))
}
