//! Compares a new service with the removed one whose place it takes: commands may have restricted that beyond its files.

use std::time::Duration;

use model::spec::policy::MODE;
use model::spec::{Process, ServiceSpec};

use super::records::{history_of, removed_namesake};
use super::writers::prune_window;
use super::{HOLDS_SINCE, StackRefusal, stack_members};
use crate::command::access::{Access, LABELS, Loss, copy_labels, has_same_number};
use crate::command::edge::ports::displacements;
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
        .chain(overridden_label(spec))
        .chain(labels::idle_restrictions(spec))
        .chain(crate::command::policy::wider_networks(draft, spec))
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
    let history = draft.named::<StackHistory>(stack_of(&spec.labels)?)?;
    let pruned = history.removed_services.iter().filter(|it| {
        it.spec.name != spec.name
            && has_same_program(&it.spec, spec)
            && draft.time().since(it.time) <= prune_window(client_age)
    });
    let [old] = Vec::from_iter(pruned)[..] else {
        return None;
    };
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
        && labels::idle_restrictions(&spec).next().is_none()
        && access(old).is_restricted()
        && displacements(draft, &spec, |_| true).is_empty();
    is_safe.then_some(spec)
}

/// The restrictions that a new service lacks, against the removed one with its name, or else any that it may be a rename of.
pub(super) fn warning(state: &State, new: &Access<'_>, spec: &ServiceSpec) -> Option<String> {
    let shares_port = |old: &ServiceSpec| {
        let mut ports = old.endpoint.ports.iter();
        ports.any(|old| {
            spec.endpoint
                .ports
                .iter()
                .any(|it| has_same_number(it, old))
        })
    };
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
        has_same_program(old, spec) && (is_own(old) || key(old) == key(spec) || shares_port(old))
    });
    candidates.find_map(|old| {
        let mut losses = access(old).losses(new);
        // The rules of another stack name other services.
        losses.retain(|it| !it.is_partial || is_own(&old.spec));
        describe(&old.spec, losses)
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
fn overridden_label(spec: &ServiceSpec) -> Option<String> {
    let mut ports = spec
        .endpoint
        .ports
        .iter()
        .filter(|_| spec.has_default_clients());
    let port = ports.find(|it| !it.from.is_empty())?;
    Some(format!(
        "the port to {} keeps its earlier clients, {}, in place of {}, until `netctl service update --publish-add` sets from=any",
        port.target,
        port.from,
        ServiceSpec::PORTS_FROM
    ))
}
