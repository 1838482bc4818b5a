//! Compares a new service with the removed one whose place it takes: commands may have restricted that beyond its files.

use std::time::Duration;

use model::spec::policy::{FROM, MODE};
use model::spec::{Process, ServiceSpec};

use super::records::{history_of, removed_namesake};
use super::writers::prune_window;
use super::{HOLDS_SINCE, StackRefusal, stack_members};
use crate::command::access::{Access, LABELS, Loss, copy_labels, has_same_number};
use crate::command::edge::ports::displacements;
use crate::command::policy::{foreign_lists, names_client, wider_networks};
use crate::command::takeover::is_step;
use crate::command::{CommandError, labels};
use crate::draft::Draft;
use crate::object::{PrunedService, Service, StackHistory, stack_of};
use crate::state::State;

/// The refusal of a new service of `docker stack deploy` that lifts a restriction or takes an address, since that client shows no warning
/// of one. The draft records it, so that the same deploy passes the next time.
pub fn refuse_once(
    draft: &mut Draft,
    spec: &ServiceSpec,
    client_age: Option<Duration>,
) -> Option<CommandError> {
    let stack = stack_of(&spec.labels)
        .filter(|_| !spec.docker.is_empty() && !is_step(spec) && draft.format() >= HOLDS_SINCE)?;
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
    let original =
        originals.filter_map(|it| describe(&it.spec, Access::of(draft, &it.spec).losses(&new)));
    let reasons = warning(draft, &new, spec)
        .into_iter()
        .chain(original.take(1))
        .chain(inherited_list(spec).filter(|_| !returns || spec.has_default_clients()))
        .chain(labels::idle_restrictions(draft, spec))
        .chain(wider_networks(draft, spec))
        .chain(lost_server(draft, stack, spec))
        .chain(super::inheritance::foreign_restrictions(draft, spec))
        .chain(displacements(draft, spec, is_earlier));
    let reasons = Some(Vec::from_iter(reasons).join("; ")).filter(|it| !it.is_empty())?;
    let mut history = history_of(draft, stack);
    let told = history
        .refusals
        .insert(spec.name.to_string(), (draft.time(), reasons.clone()));
    draft.put(history);
    told.is_none_or(|it| it.1 != reasons)
        .then(|| StackRefusal::Unconfirmed(reasons).into())
}

/// The spec that takes the place of a refused one if its deploy has pruned the predecessor already: it has the labels of that.
#[must_use]
pub fn restricted_successor(
    draft: &Draft,
    spec: &ServiceSpec,
    client_age: Option<Duration>,
) -> Option<ServiceSpec> {
    let old = pruned_predecessor(draft, spec, client_age)?;
    let stated = Access::of(draft, spec);
    let mut spec = spec.clone();
    copy_labels(&mut spec, &old.spec);
    // A list that the file states is meant, whatever it adds.
    let mut like_old = spec.clone();
    like_old.labels.extend(
        LABELS
            .into_iter()
            .filter_map(|it| Some((it.to_owned(), old.spec.any_label(it)?.to_owned()))),
    );
    let [new, like_old] = [&spec, &like_old].map(|it| Access::of(draft, it));
    let mut earlier = removed_namesake(draft, &spec)
        .into_iter()
        .chain([old])
        .map(access);
    let is_safe = earlier.all(|it| it.losses(&like_old).is_empty())
        && stated.losses(&new).is_empty()
        && old.spec.any_label(MODE) != Some("audit")
        && super::inheritance::foreign_restrictions(draft, &spec).is_empty()
        && labels::idle_restrictions(draft, &spec).is_empty()
        && displacements(draft, &spec, |_| true).is_empty();
    is_safe.then_some(spec)
}

/// The service that this deploy has pruned, and that is most like the new one, unless several are.
fn pruned_predecessor<'a>(
    draft: &'a Draft,
    spec: &ServiceSpec,
    client_age: Option<Duration>,
) -> Option<&'a PrunedService> {
    let history = draft.named::<StackHistory>(stack_of(&spec.labels)?)?;
    let likeness = |it: &PrunedService| {
        (
            shares_port(&it.spec, spec),
            it.spec.task.process.program() == spec.task.process.program(),
        )
    };
    let mut pruned = Vec::from_iter(history.removed_services.iter().filter(|it| {
        it.spec.name != spec.name
            && has_same_program(&it.spec, spec)
            && draft.time().since(it.time) <= prune_window(client_age)
    }));
    let best = pruned.iter().map(|it| likeness(it)).max()?;
    pruned.retain(|it| likeness(it) == best);
    pruned.pop().filter(|_| pruned.is_empty())
}

/// A warning of a list that has only the former name of a client.
fn lost_server(state: &State, stack: &str, spec: &ServiceSpec) -> Option<String> {
    let history = state
        .named::<StackHistory>(stack)
        .filter(|_| removed_namesake(state, spec).is_none())?;
    let removed = history.removed_services.iter().map(|it| &it.spec);
    removed
        .filter(|it| has_same_program(it, spec))
        .find_map(|old| {
            let mut lists = foreign_lists(state, stack).into_iter();
            let (owner, _) =
                lists.find(|(_, rules)| names_client(rules, old) && !names_client(rules, spec))?;
            Some(format!(
                "{FROM} of {owner} admits the earlier {}, and not {}",
                old.name, spec.name
            ))
        })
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
        return describe(&old.spec, access(old).losses(new))
            .or_else(|| access(old).dropped_rules(new));
    }
    let mut candidates = all().filter(|PrunedService { spec: old, .. }| {
        has_same_program(old, spec)
            && (is_own(old) || key(old) == key(spec) || shares_port(old, spec))
    });
    candidates.find_map(|old| {
        let mut losses = access(old).losses(new);
        // The rules of another stack name other services.
        losses.retain(|it| !it.is_partial || is_own(&old.spec));
        describe(&old.spec, losses)
    })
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
