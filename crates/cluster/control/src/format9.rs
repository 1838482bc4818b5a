//! The records of format 9, which a cluster also writes until its last node has format 10.
//!
//! Decisions use only the present records. This module translates at their edges: a tie was a constraint, the rule of an
//! unpublished port a note in the history of its stack, and the releases were one previous revision.

pub(crate) mod addresses;
pub(crate) mod takeover;

use model::spec::{Constraint, PublishSpec, ServiceSpec};

use crate::draft::Draft;
use crate::object::{Outcome, SavedRevision, Service, StackHistory, Task, Tie, stack_of};
use crate::state::{Key, State};
use crate::volumes::claim::written_paths;
use crate::volumes::ties;

/// Turns the constraints of ties into records, when the format has been raised. Tasks stay as they are.
pub(crate) fn migrate_ties(draft: &mut Draft) {
    let is_tied = |service: &Service| {
        let mut specs = service
            .previous
            .as_deref()
            .into_iter()
            .chain([&service.spec]);
        specs.any(|spec| spec.tie().is_some())
    };
    let tied = draft.all::<Service>().filter(|service| is_tied(service));
    for mut service in Vec::from_iter(tied.map(|service| Service::clone(service))) {
        service.ties = ties::by_host_name(draft, service.all_ties().into_owned());
        service.data_dirs.clear();
        for spec in service
            .previous
            .as_deref_mut()
            .into_iter()
            .chain([&mut service.spec])
        {
            ties::take_stated(draft, spec);
        }
        draft.put(service);
    }
}

/// Puts the ties of a service into its spec.
pub(crate) fn store_ties(spec: &mut ServiceSpec, all: Vec<Tie>) {
    let Some(constraint) = ties::holding(&all, spec)
        .next()
        .map(|(_, tie)| tie.constraint())
    else {
        return;
    };
    if !spec.is_pinned() {
        spec.task.placement.constraints.push(constraint);
    }
    spec.labels.insert(
        ServiceSpec::DATA_DIRS.to_owned(),
        ties::ALL_TARGETS.to_owned(),
    );
}

/// Notes that a task has started with the directories to which its service is tied.
pub(crate) fn note_directories(draft: &mut Draft, task: &Task) {
    let service = draft.get::<Service>(task.service);
    let Some(service) = service.filter(|service| service.spec.tie().is_some()) else {
        return;
    };
    let paths = written_paths(&task.spec).map(str::to_owned);
    let new = Vec::from_iter(paths.filter(|path| !service.data_dirs.contains(path)));
    if !new.is_empty() {
        draft.change(task.service, |service: &mut Service| {
            service.data_dirs.splice(..0, new);
            service.data_dirs.truncate(ties::MAX_TIES);
        });
    }
}

/// Keeps services tied to a node whose host name has changed.
pub(crate) fn follow_rename(draft: &mut Draft, old: &str, new: &str) {
    let is_old = |pin: &Constraint| pin.value.eq_ignore_ascii_case(old);
    let tied = draft
        .all::<Service>()
        .filter(|service| service.spec.tie().is_some_and(is_old));
    for id in Vec::from_iter(tied.map(|service| service.id)) {
        draft.change(id, |service: &mut Service| {
            let specs = service
                .previous
                .as_deref_mut()
                .into_iter()
                .chain([&mut service.spec]);
            let pins = specs.flat_map(|spec| &mut spec.task.placement.constraints);
            pins.filter(|pin| is_old(pin))
                .for_each(|pin| new.clone_into(&mut pin.value));
            service.generation += 1;
        });
    }
    let histories = draft.all::<StackHistory>();
    let histories = histories.filter(|history| history.removed_ties.values().any(is_old));
    for id in Vec::from_iter(histories.map(|history| history.id)) {
        draft.change(id, |history: &mut StackHistory| {
            let pins = history.removed_ties.values_mut().filter(|pin| is_old(pin));
            pins.for_each(|pin| new.clone_into(&mut pin.value));
        });
    }
}

/// Lets the ports of a spec admit only the clients and rates that its labels do, too. In format 9 they replace the labels.
pub(crate) fn store_limits(spec: &mut ServiceSpec) {
    for index in 0..spec.endpoint.ports.len() {
        let port = &spec.endpoint.ports[index];
        if port.is_within_labels {
            let from = if port.from.is_empty() {
                port.from.clone()
            } else {
                spec.clients(port)
            };
            let rate = port.rate.and(spec.rate(port));
            let port = &mut spec.endpoint.ports[index];
            (port.from, port.rate, port.is_within_labels) = (from, rate, false);
        }
    }
}

/// Notes the ties of a service that is removed from its stack.
pub(crate) fn leave_ties(draft: &mut Draft, service: &Service) {
    let ties = service.holding_ties();
    if let Some(stack) = stack_of(&service.spec.labels).filter(|_| !ties.is_empty()) {
        let mut history = draft.history_of(stack);
        let left = ties
            .iter()
            .map(|tie| (tie.source.clone(), tie.constraint()));
        history.removed_ties.extend(left);
        draft.put(history);
    }
}

/// The ties that the removed services of a stack have left. They have no targets, and their services are not known.
#[must_use]
pub fn left_ties_of_format_9(state: &State, stack: &str) -> Vec<Tie> {
    let history = state.named::<StackHistory>(stack);
    let left = history.iter().flat_map(|history| &history.removed_ties);
    let ties = left.map(|(source, pin)| Tie {
        source: source.clone(),
        target: String::new(),
        node: pin.value.clone(),
        is_stated: true,
        has_files: true,
    });
    ties::by_host_name(state, ties.collect())
}

/// Drops the notes of directories that a service has again.
pub(crate) fn forget_left_ties(draft: &mut Draft, spec: &ServiceSpec) {
    let history = stack_of(&spec.labels).and_then(|stack| draft.named::<StackHistory>(stack));
    if let Some(history) = history.filter(|history| !history.removed_ties.is_empty()) {
        draft.change(history.id, |history: &mut StackHistory| {
            let is_bound = |path: &str| ties::binds(spec).any(|(_, source)| source == path);
            history.removed_ties.retain(|path, _| !is_bound(path));
        });
    }
}

/// The restricted ports that services of stacks have given up.
pub(crate) fn port_rules(state: &State) -> impl Iterator<Item = &PublishSpec> {
    state
        .candidates::<StackHistory>(Key::LeftPorts)
        .flat_map(|history| &history.removed_ports)
}

/// Outside of a stack, format 9 has no place for the rule.
pub(crate) fn store_port_rule(draft: &mut Draft, spec: &ServiceSpec, port: &PublishSpec) {
    if let Some(stack) = stack_of(&spec.labels) {
        let mut history = draft.history_of(stack);
        history.removed_ports.push(port.clone());
        draft.put(history);
    }
}

pub(crate) fn forget_port_rules(draft: &mut Draft, is_meant: impl Fn(&PublishSpec) -> bool) {
    let histories = draft.candidates::<StackHistory>(Key::LeftPorts);
    let histories = histories.filter(|history| history.removed_ports.iter().any(&is_meant));
    for id in Vec::from_iter(histories.map(|history| history.id)) {
        draft.change(id, |history: &mut StackHistory| {
            history.removed_ports.retain(|port| !is_meant(port));
        });
    }
}

/// Reduces the releases of a stack to the revision that a rollback restores. `command::stack` reads that as releases again.
pub(crate) fn store_releases(draft: &mut Draft, stack: &str) {
    let Some(history) = draft
        .named::<StackHistory>(stack)
        .filter(|_| !draft.has_format_10())
    else {
        return;
    };
    let mut history = StackHistory::clone(history);
    history.is_rolling_back = false;
    let target = history
        .rollback_target()
        .and_then(|release| release.revision);
    let saved = target.and_then(|id| draft.get::<SavedRevision>(id));
    history.previous = saved.map(|saved| saved.revision.clone());
    history.is_deploying = history.release(history.running).is_some_and(|release| {
        release.deploy.is_some() || !matches!(release.outcome, Outcome::Good | Outcome::Settling)
    });
    history.running = 0;
    for revision in history
        .releases
        .drain(..)
        .filter_map(|release| release.revision)
    {
        draft.remove::<SavedRevision>(revision);
    }
    draft.put(history);
}
