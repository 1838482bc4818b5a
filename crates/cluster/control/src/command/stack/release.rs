//! Records each deploy as a release.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Id;
use model::spec::ServiceSpec;

use super::{DeployStep, MAX_BYTES, StackMember, Transition, history, network, stack_members};
use crate::draft::Draft;
use crate::object::{
    Meta, Network, Outcome, Release, Revision, SavedRevision, Service, StackHistory, UnnamedVolumes,
};
use crate::releases::verdict::{self, Verdict, is_done};
use crate::state::State;
use crate::{encoded, releases};

/// Maximum size of a saved revision, which may have several versions of a secret or config.
const MAX_SAVED_BYTES: usize = 2 * MAX_BYTES;
/// The author of what a deploy has found.
const OTHER_CLIENT: &str = "another client";
/// The author of a deploy without a hold.
const UNKNOWN: &str = "unknown";

impl Transition<'_> {
    /// Records a step. The first step of a deploy begins a release, and the last one drops it if nothing has changed.
    pub(super) fn record_deploy(&mut self, before: &State, step: &DeployStep) {
        let (deploy, mut history) = (
            step.hold.unwrap_or(Id::new(0)),
            self.draft.history_of(self.name),
        );
        if history
            .running_mut()
            .is_none_or(|release| release.deploy != Some(deploy))
        {
            let is_current = history.running > 0
                && !history.is_unfinished()
                && history.changed_by_others.is_empty();
            let changes_nothing = step.finish && !self.is_revised;
            if changes_nothing && is_current {
                history.forget_refusal();
                return self.draft.put(history);
            }
            self.begin(&mut history, before, !changes_nothing);
        }
        let is_applied = step.finish || step.is_last && (!step.prune || self.surplus().is_empty());
        let revision = snapshot(&self.draft, self.name);
        let Some(release) = history.running_mut() else {
            return;
        };
        if !save(&mut self.draft, release, revision) {
            let limit = MAX_SAVED_BYTES >> 20;
            self.warn(format!(
                "this release cannot be restored later: the stack has more than {limit} MiB"
            ));
        }
        let applied = step
            .services
            .iter()
            .filter_map(|name| Some((name.clone(), self.draft.named::<Service>(name)?.generation)));
        release.generations.extend(applied);
        release.deploy = Some(deploy).filter(|_| !step.finish);
        release.same_as.take_if(|_| self.is_revised);
        // A client that finishes after a look at the tasks has seen them settle.
        release.outcome = match (is_applied, step.finish && !step.is_detached) {
            (_, true) => Outcome::Good,
            (true, false) => Outcome::Settling,
            (false, false) => Outcome::Applying,
        };
        if let Some(earlier) = release.same_as.filter(|_| step.finish) {
            if let Some(revision) = history.releases.pop().and_then(|release| release.revision) {
                self.draft.remove::<SavedRevision>(revision);
            }
            history.running = earlier;
        }
        if step.finish {
            releases::cut(&mut self.draft, &mut history);
        }
        self.draft.put(history);
    }

    /// Records a deploy that has failed before its first step. Otherwise `deploy || rollback` would undo the deploy before it.
    pub(super) fn record_refusal(&mut self, before: &State) {
        if stack_members::<Service>(before, self.name).is_empty() {
            return;
        }
        let mut history = self.draft.history_of(self.name);
        if history.running == 0 || !history.changed_by_others.is_empty() {
            self.end_running(&mut history, before, true);
        }
        let running = history.running;
        history.forget_refusal();
        let refusal = push(&self.draft, &mut history, UNKNOWN);
        refusal.outcome =
            Outcome::Failed("the deploy has ended before it changed anything".to_owned());
        refusal.same_as = Some(running);
        history.running = running;
        releases::cut(&mut self.draft, &mut history);
        self.draft.put(history);
    }

    /// Begins a release.
    fn begin(&mut self, history: &mut StackHistory, before: &State, saves_found: bool) {
        let same_as = self.end_running(history, before, saves_found);
        let hold = history.held_at(self.draft.time());
        let author = hold.map_or(UNKNOWN, |hold| &hold.holder).to_owned();
        push(&self.draft, history, &author).same_as = same_as;
    }

    /// Ends the running release. If the stack `before` is not that release, `saves_found` makes a release of it. Returns the number
    /// of the good release that the stack is.
    fn end_running(
        &mut self,
        history: &mut StackHistory,
        before: &State,
        saves_found: bool,
    ) -> Option<u64> {
        let found = snapshot(before, self.name);
        if found.services.is_empty() {
            *history = StackHistory {
                hold: history.hold.take(),
                ..releases::forget(&mut self.draft, history)
            };
        }
        releases::conclude(history, before, self.draft.time());
        let is_running_release = history.running > 0 && history.changed_by_others.is_empty();
        if is_running_release {
            // It now has the replicas and labels that commands have set since.
            if let Some(release) = history
                .running_mut()
                .filter(|release| release.outcome == Outcome::Good)
            {
                save(&mut self.draft, release, found);
            }
        } else if saves_found && !found.services.is_empty() {
            let release = push(&self.draft, history, OTHER_CLIENT);
            save(&mut self.draft, release, found);
            release.outcome = match verdict::of(before, release, &release.images) {
                Verdict::Works(_) => Outcome::Good,
                Verdict::Pending => Outcome::Unfinished,
                Verdict::Failed(reason) => Outcome::Failed(reason),
            };
        }
        let is_same =
            (is_running_release || saves_found) && history.running > 0 && !history.is_unfinished();
        let same_as = is_same.then_some(history.running);
        history.changed_by_others.clear();
        releases::cut(&mut self.draft, history);
        same_as
    }
}

/// Turns the previous revision of format 9 into releases: that revision, and the stack as it is.
pub fn read_releases(draft: &mut Draft, stack: &str) {
    let Some(history) = history(draft, stack).filter(|history| history.releases.is_empty()) else {
        return;
    };
    let mut history = Arc::unwrap_or_clone(history);
    let is_deploying = std::mem::take(&mut history.is_deploying);
    let is_undone = std::mem::take(&mut history.is_previous_unfinished) || history.is_rolling_back;
    let Some(previous) = history.previous.take() else {
        return;
    };
    let release = push(draft, &mut history, UNKNOWN);
    release.outcome = if is_undone {
        Outcome::Undone
    } else {
        Outcome::Good
    };
    save(draft, release, previous);
    if history.changed_by_others.is_empty() {
        let release = push(draft, &mut history, UNKNOWN);
        let present = snapshot(draft, stack);
        save(draft, release, present);
        release.outcome = match verdict::of(draft, release, &release.images) {
            Verdict::Failed(reason) => Outcome::Failed(reason),
            _ if is_deploying => Outcome::Unfinished,
            Verdict::Works(_) | Verdict::Pending => Outcome::Good,
        };
    }
    draft.put(history);
}

/// Adds an empty release, which becomes the running one.
fn push<'a>(draft: &Draft, history: &'a mut StackHistory, author: &str) -> &'a mut Release {
    history.running = history.releases.last().map_or(0, |release| release.number) + 1;
    history.releases.push_mut(Release {
        number: history.running,
        time: draft.time(),
        author: author.to_owned(),
        images: BTreeMap::new(),
        outcome: Outcome::Applying,
        revision: None,
        deploy: None,
        generations: BTreeMap::new(),
        same_as: None,
    })
}

/// Gives a release its contents. Returns false if they are too large.
fn save(draft: &mut Draft, release: &mut Release, revision: Revision) -> bool {
    release.images = images(&revision);
    let id = release.revision.take().unwrap_or_else(|| draft.new_id());
    if encoded::size(&revision) > MAX_SAVED_BYTES {
        draft.remove::<SavedRevision>(id);
        return false;
    }
    let meta = draft
        .get::<SavedRevision>(id)
        .map_or_else(Meta::default, |saved| saved.meta);
    draft.put(SavedRevision { id, meta, revision });
    release.revision = Some(id);
    true
}

fn images(revision: &Revision) -> BTreeMap<String, String> {
    let image = |spec: &ServiceSpec| Some(spec.task.process.container.as_ref()?.image.clone());
    let services = revision.services.iter();
    services
        .map(|spec| (spec.name.to_string(), image(spec).unwrap_or_default()))
        .collect()
}

/// A stack in a state.
fn snapshot(state: &State, stack: &str) -> Revision {
    fn copies<T: StackMember>(state: &State, stack: &str) -> Vec<T> {
        let all = stack_members::<T>(state, stack).into_iter();
        all.map(Arc::unwrap_or_clone).collect()
    }
    let members = stack_members::<Service>(state, stack);
    let unnamed = |service: &Arc<Service>| {
        Some((service.spec.name.to_string(), UnnamedVolumes::of(service)?))
    };
    let completed = members.iter().filter(|service| is_done(state, service));
    let services = Vec::from_iter(members.iter().map(|service| service.spec.clone()));
    let mut ids = network::used_by(&services);
    let own = stack_members::<Network>(state, stack);

    ids.extend(own.iter().map(|network| network.id));
    let networks = ids.into_iter().filter_map(|id| state.get::<Network>(id));
    Revision {
        networks: networks.map(|network| Network::clone(network)).collect(),
        secrets: copies(state, stack),
        configs: copies(state, stack),
        unnamed_volumes: members.iter().filter_map(unnamed).collect(),
        completed: completed
            .map(|service| service.spec.name.to_string())
            .collect(),
        services,
    }
}
