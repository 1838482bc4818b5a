//! Compares a new service with the removed one whose place it takes: commands may have restricted that beyond its files.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::spec::{Process, ServiceSpec};

use super::writers::prune_window;
use super::{HOLDS_SINCE, StackRefusal};
use crate::command::CommandError;
use crate::command::access::{Access, has_same_number};
use crate::draft::Draft;
use crate::object::{Network, PrunedService, StackHistory, stack_of};
use crate::state::State;

/// Time after which the next removal drops a record.
const KEPT: Duration = Duration::from_secs(30 * 24 * 3600);
/// Maximum records of a stack; the oldest go first.
const MAX_RECORDS: usize = 256;

/// The refusal of a service of `docker stack deploy` that lacks a restriction of its predecessor: that client shows no warning of a new
/// service. The draft then forgets that stack's records, so that the deploy can be repeated.
pub fn refuse_once(
    draft: &mut Draft,
    spec: &ServiceSpec,
    client_age: Option<Duration>,
) -> Option<CommandError> {
    stack_of(&spec.labels).filter(|_| !spec.docker.is_empty())?;
    let is_pruned = |it: &PrunedService| draft.time().since(it.time) <= prune_window(client_age);
    let (history, loss) = losses(draft, &Access::of(draft, spec), spec, is_pruned)?;
    let names = history
        .removed_services
        .iter()
        .map(|it| it.spec.name.as_str());
    let (id, old) = (history.id, Vec::from_iter(names).join(", "));
    draft.change(id, |it: &mut StackHistory| it.removed_services.clear());
    Some(StackRefusal::Unrestricted { old, loss }.into())
}

/// The same as a warning, for netctl.
pub(super) fn warning(state: &State, new: &Access<'_>, spec: &ServiceSpec) -> Option<String> {
    let (_, loss) = losses(state, new, spec, |_| false)?;
    Some(format!(
        "compared with the removed service in its place, {loss}"
    ))
}

/// Records a service of a stack that is removed, if it has restrictions.
pub(super) fn note_removal(draft: &mut Draft, stack: &str, spec: &ServiceSpec) {
    if !Access::of(draft, spec).is_restricted() {
        return;
    }
    let time = draft.time();
    forget(draft, |it| time.since(it.time) > KEPT);
    let mut spec = spec.clone();
    // Passwords go with the service.
    spec.task.process.environment.clear();
    spec.task
        .process
        .container
        .iter_mut()
        .for_each(|it| it.login = None);
    let networks = spec
        .task
        .networks
        .iter()
        .filter_map(|it| draft.get::<Network>(it.network));
    let networks = networks.map(|it| Network::clone(it)).collect();
    let history = draft.named::<StackHistory>(stack).cloned();
    let mut history = history.map_or_else(
        || StackHistory::new(draft.new_id(), stack),
        Arc::unwrap_or_clone,
    );
    history.removed_services.insert(
        0,
        PrunedService {
            spec,
            time,
            networks,
        },
    );
    history.removed_services.truncate(MAX_RECORDS);
    draft.put(history);
}

/// Drops the record of a service that is created again.
pub(in crate::command) fn note_creation(draft: &mut Draft, spec: &ServiceSpec) {
    if draft.format() >= HOLDS_SINCE && stack_of(&spec.labels).is_some() {
        forget(draft, |it| it.spec.name == spec.name);
    }
}

fn forget(draft: &mut Draft, is_over: impl Fn(&PrunedService) -> bool) {
    let histories = draft
        .all::<StackHistory>()
        .filter(|it| it.removed_services.iter().any(&is_over));
    for id in Vec::from_iter(histories.map(|it| it.id)) {
        draft.change(id, |it: &mut StackHistory| {
            it.removed_services.retain(|it| !is_over(it))
        });
    }
}

/// The restrictions that a service lacks, unless one of its possible predecessors has had no more. These have its name; or else its
/// program, and one of its ports or a removal by the same deploy.
fn losses<'a>(
    state: &'a State,
    new: &Access<'_>,
    spec: &ServiceSpec,
    is_pruned: impl Fn(&PrunedService) -> bool,
) -> Option<(&'a StackHistory, String)> {
    let program = |it: &ServiceSpec| it.task.process.program().unwrap_or_default();
    let targets =
        |it: &ServiceSpec| BTreeSet::from_iter(it.endpoint.ports.iter().map(|it| it.target));
    let shares_port = |old: &ServiceSpec| {
        let mut ports = old.endpoint.ports.iter();
        ports.any(|old| {
            spec.endpoint
                .ports
                .iter()
                .any(|it| has_same_number(it, old))
        })
    };
    let all = state.all::<StackHistory>().flat_map(|history| {
        history
            .removed_services
            .iter()
            .map(move |it| (&**history, it))
    });
    let mut candidates = Vec::from_iter(all.filter(|(history, old)| {
        let is_own = stack_of(&spec.labels) == Some(&history.name);
        old.spec.name == spec.name
            || Process::is_same_program(&program(&old.spec), &program(spec))
                && (shares_port(&old.spec) || is_own && is_pruned(old))
    }));
    let likeness = |it: &PrunedService| {
        (
            it.spec.name == spec.name,
            targets(&it.spec) == targets(spec),
        )
    };
    let best = candidates.iter().map(|it| likeness(it.1)).max()?;
    candidates.retain(|it| likeness(it.1) == best);
    let lacks = candidates.into_iter().map(|(history, old)| {
        let network = |id| Some(&old.networks.iter().find(|it| it.id == id)?.spec);
        let mut losses = Access::new(&old.spec, network).losses(new);
        // The rules of another stack name other services.
        losses.retain(|it| !it.is_partial || stack_of(&spec.labels) == Some(&history.name));
        losses.dedup();
        (
            history,
            Vec::from_iter(losses.into_iter().map(|it| it.text)).join("; "),
        )
    });
    lacks
        .min_by_key(|it| it.1.len())
        .filter(|it| !it.1.is_empty())
}
