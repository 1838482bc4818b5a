//! The numbered releases of stacks, and the outcomes that the leader records in them.

pub(crate) mod verdict;

use std::collections::BTreeSet;
use std::time::Duration;

use model::Id;
use model::spec::ServiceSpec;

use self::verdict::Verdict;
use crate::change::{SpecChange, classify, is_same_in_files};
use crate::draft::Draft;
use crate::object::{
    Kind, Network, Outcome, SavedRevision, Service, StackHistory, Task, is_placed, is_wanted,
    stack_of,
};
use crate::state::{Key, State};
use crate::time::Time;
use crate::timers::Timers;

/// Managers keep so many of a stack's releases, and besides them older ones until so many are good.
const KEPT: usize = 10;
/// Time for which all tasks have to run before the leader calls a release good.
const SETTLING: Duration = Duration::from_secs(5);

/// Records the outcomes of the releases whose tasks have settled. The `timers` are by the identifiers of histories.
/// Returns the stacks whose rollback has ended, and that no client holds.
pub(crate) fn decide(draft: &mut Draft, timers: &mut Timers) -> Vec<String> {
    let mut histories = BTreeSet::from_iter(timers.expired(draft.time()));
    histories.extend(draft.changed(Kind::StackHistory));
    if !draft.tables.stacks.is_empty() {
        let services = draft.services_with_changes().into_iter();
        let services = services.filter_map(|id| draft.get::<Service>(id));
        histories.extend(services.filter_map(|service| Some(history_of(draft, &service.spec)?.id)));
    }
    let mut rolled_back = Vec::new();
    for id in histories {
        let verdict = draft
            .get::<StackHistory>(id)
            .and_then(|history| judge(draft, history));
        timers.set(id, None);
        match verdict {
            Some(Verdict::Works(since)) if since.after(SETTLING) > draft.time() => {
                timers.set(id, Some(since.after(SETTLING)));
            }
            // The end of a rollback removes networks, which stopping tasks still need.
            Some(Verdict::Works(_)) if awaits_stopping_tasks(draft, id) => {
                timers.set(id, Some(draft.time().after(Duration::from_secs(1))));
            }
            Some(Verdict::Works(_)) => {
                let unattended = draft.get::<StackHistory>(id).filter(|history| {
                    history.is_rolling_back && history.held_at(draft.time()).is_none()
                });
                rolled_back.extend(unattended.map(|history| history.name.clone()));
                set_outcome(draft, id, Outcome::Good);
            }
            Some(Verdict::Failed(reason)) => set_outcome(draft, id, Outcome::Failed(reason)),
            Some(Verdict::Pending) | None => {}
        }
    }
    rolled_back
}

/// Whether a stack is rolling back, and a task on one of its networks is stopping on a node that is up.
fn awaits_stopping_tasks(state: &State, history: Id) -> bool {
    let history = state.get::<StackHistory>(history);
    let Some(history) = history.filter(|history| history.is_rolling_back) else {
        return false;
    };
    let networks = state.stack_candidates::<Network>(&history.name);
    let mut tasks = networks.flat_map(|network| state.candidates::<Task>(Key::Network(network.id)));
    tasks.any(|task| {
        !is_wanted(task) && is_placed(task) && task.node.is_some_and(|node| !state.is_down(node))
    })
}

/// The verdict about the running release, if that has no outcome yet.
fn judge(state: &State, history: &StackHistory) -> Option<Verdict> {
    let release = history.release(history.running)?;
    if !history.changed_by_others.is_empty() {
        return None;
    }
    if history.is_rolling_back {
        // A rollback runs no job, and one that fails can be repeated: its release has been judged before.
        let services = release
            .images
            .keys()
            .filter_map(|name| state.named::<Service>(name));
        let verdicts = services
            .filter(|service| !service.spec.mode.is_job())
            .map(|service| verdict::of_service(state, service, release.time));
        let worst = verdicts.max().unwrap_or(Verdict::Works(Time::default()));
        return matches!(worst, Verdict::Works(_)).then_some(worst);
    }
    match release.outcome {
        Outcome::Applying => Some(verdict::of(state, release, &release.generations))
            .filter(|verdict| matches!(verdict, Verdict::Failed(_))),
        Outcome::Settling => Some(verdict::of(state, release, &release.images)),
        Outcome::Good | Outcome::Failed(_) | Outcome::Unfinished | Outcome::Undone => None,
    }
}

/// Sets the outcome of the running release, which ends a rollback to it.
pub(crate) fn set_outcome(draft: &mut Draft, history: Id, outcome: Outcome) {
    draft.change(history, |history: &mut StackHistory| {
        history.is_rolling_back = false;
        if let Some(release) = history.running_mut() {
            release.outcome = outcome;
        }
    });
}

/// Gives the running release its last outcome, since a deploy or a rollback replaces it. `state` still has its tasks.
pub(crate) fn conclude(history: &mut StackHistory, state: &State, now: Time) {
    let verdict = judge(state, history);
    history.is_rolling_back = false;
    history.forget_refusal();
    let Some(release) = history.running_mut() else {
        return;
    };
    release.deploy = None;
    match (verdict, &release.outcome) {
        (Some(Verdict::Works(since)), _) if since.after(SETTLING) <= now => {
            release.outcome = Outcome::Good
        }
        (Some(Verdict::Failed(reason)), _) => release.outcome = Outcome::Failed(reason),
        (_, Outcome::Applying | Outcome::Settling) => release.outcome = Outcome::Unfinished,
        (Some(Verdict::Works(_) | Verdict::Pending) | None, _) => {}
    }
}

/// Notes that the leader pauses or undoes the update of a service. A client may have left before the monitor period was over.
pub(crate) fn note_failed_update(draft: &mut Draft, service: &Service) {
    let name = service.spec.name.as_str();
    let history = history_of(draft, &service.spec).filter(|history| {
        let release = history.release(history.running);
        let generation = release.and_then(|release| release.generations.get(name));
        !history.is_rolling_back && generation == Some(&service.generation)
    });
    if let Some(id) = history.map(|history| history.id) {
        set_outcome(
            draft,
            id,
            Outcome::Failed(format!("the update of {name} has failed")),
        );
    }
}

/// Notes that a command for a single service has taken its stack away from the running release. Other labels, restrictions,
/// numbers of replicas and restarts do not.
pub(crate) fn note_other_client(
    draft: &mut Draft,
    old: Option<&ServiceSpec>,
    new: Option<&ServiceSpec>,
) {
    let Some(spec) = new.or(old) else { return };
    let name = spec.name.to_string();
    let history = history_of(draft, spec).filter(|history| {
        (history.running > 0 || history.previous.is_some())
            && !history.changed_by_others.contains(&name)
    });
    let is_same = |(old, new)| {
        classify(old, new) != SpecChange::Release
            || is_same_in_files(old, new)
            || is_same_in_files(new, old)
    };
    if let Some(history) = history.filter(|_| !old.zip(new).is_some_and(is_same)) {
        draft.change(history.id, |history: &mut StackHistory| {
            history.changed_by_others.push(name)
        });
    }
}

/// Removes the releases beyond [`KEPT`].
pub(crate) fn cut(draft: &mut Draft, history: &mut StackHistory) {
    let (mut good, mut kept) = (0, Vec::new());
    for (age, release) in history.releases.drain(..).rev().enumerate() {
        let is_good = release.outcome == Outcome::Good;
        good += usize::from(is_good);
        if age < KEPT || is_good && good <= KEPT || release.number == history.running {
            kept.insert(0, release);
        } else if let Some(revision) = release.revision {
            draft.remove::<SavedRevision>(revision);
        }
    }
    history.releases = kept;
}

/// Removes the releases of a stack that is gone, since they have its secrets. Returns the rest of its history.
pub(crate) fn forget(draft: &mut Draft, history: &StackHistory) -> StackHistory {
    for revision in history
        .releases
        .iter()
        .filter_map(|release| release.revision)
    {
        draft.remove::<SavedRevision>(revision);
    }
    history.emptied()
}

/// Removes the history of a stack that is gone, but for the records of its removed services.
pub(crate) fn clear_history(draft: &mut Draft, history: &StackHistory) {
    let rest = forget(draft, history);
    if rest.removed_ties.is_empty()
        && rest.removed_ports.is_empty()
        && rest.removed_services.is_empty()
    {
        draft.remove::<StackHistory>(rest.id);
    } else {
        draft.put(rest);
    }
}

fn history_of<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a StackHistory> {
    Some(state.named::<StackHistory>(stack_of(&spec.labels)?)?)
}
