//! The revision that a rollback restores.

use std::sync::Arc;

use model::spec::ServiceSpec;

use super::{
    DeployStep, MAX_BYTES, StackMember, Transition, history, network, service, stack_members,
};
use crate::encoded;
use crate::object::{Network, Revision, Service, StackHistory, UnnamedVolumes, UpdateState};
use crate::state::State;

/// Maximum size of a saved revision, which may have several versions of a secret or config.
const MAX_SAVED_BYTES: usize = 2 * MAX_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Deploying,
    RollingBack,
    Finished,
}

impl Transition<'_> {
    /// Judges a deploy whose client has given up or detached: a rollback of this one returns to it only if it has succeeded.
    pub(super) fn conclude_earlier(&mut self, step: &DeployStep) {
        let history = history(&self.draft, self.name).filter(|_| !step.services.is_empty());
        let Some((id, start)) = history.and_then(|it| Some((it.id, it.applied_since?))) else {
            return;
        };
        let has_failed = |it: &Arc<Service>| {
            let update = it.update.as_ref().filter(|it| it.started >= start);
            update.is_some_and(|it| {
                !matches!(it.state, UpdateState::Updating | UpdateState::Completed)
            })
        };
        let services = stack_members(&self.draft, self.name);
        let has_failed = services.iter().any(has_failed);
        let works = services.iter().all(|it| service::works(&self.draft, it));
        self.draft.change(id, |it: &mut StackHistory| {
            it.applied_since = None;
            it.is_deploying = has_failed || it.is_deploying && !works;
        });
    }

    /// Notes that a deploy has nothing left to change.
    pub(super) fn record_applied(&mut self, step: &DeployStep) {
        let is_applied = step.is_last && (!step.prune || self.surplus().is_empty());
        if let Some(history) =
            history(&self.draft, self.name).filter(|it| is_applied && it.is_deploying)
        {
            self.draft.change(history.id, |it: &mut StackHistory| {
                it.applied_since = it.hold.as_ref().map(|it| it.since)
            });
        }
    }

    /// Saves the stack as it was `before` at the first change of a deploy.
    pub(super) fn record_deploy(&mut self, before: &State, step: &DeployStep) {
        let progress = if step.finish {
            Progress::Finished
        } else {
            Progress::Deploying
        };
        // After a failed deploy, another client's release is the one to return to if it works.
        let is_overtaken = |it: &StackHistory| {
            let works = || {
                stack_members::<Service>(before, self.name)
                    .iter()
                    .all(|it| service::works(before, it))
            };
            self.is_revised && !it.changed_by_others.is_empty() && works()
        };
        let is_continued = |it: &Arc<StackHistory>| it.is_deploying && !is_overtaken(it);
        if let Some(history) = history(before, self.name).filter(is_continued) {
            self.draft.change(history.id, |it: &mut StackHistory| {
                it.was_forced |= is_forced(it)
            });
            if step.finish {
                self.draft.change(history.id, |it: &mut StackHistory| {
                    it.is_deploying = false;
                    it.applied_since.take_if(|_| !step.is_detached);
                });
            }
        } else if self.is_revised {
            let previous = self.snapshot(before);
            self.save(previous, progress);
        } else if let Some(history) = history(before, self.name) {
            let is_stalled = !step.finish && !history.is_rolling_back;
            if history.is_stalled != is_stalled || history.is_rolling_back && step.finish {
                self.draft.change(history.id, |it: &mut StackHistory| {
                    (it.is_stalled, it.is_rolling_back) = (is_stalled, false)
                });
            }
        }
    }

    /// The stack in a state; `None` if it has no services, or is too large.
    pub(super) fn snapshot(&mut self, state: &State) -> Option<Revision> {
        fn copies<T: StackMember>(state: &State, stack: &str) -> Vec<T> {
            let all = stack_members::<T>(state, stack).into_iter();
            all.map(Arc::unwrap_or_clone).collect()
        }
        let services = stack_members::<Service>(state, self.name);
        let unnamed = |it: &Arc<Service>| Some((it.spec.name.to_string(), UnnamedVolumes::of(it)?));
        let unnamed_volumes = services.iter().filter_map(unnamed).collect();
        let completed = services
            .iter()
            .filter(|job| service::is_done(state, job))
            .map(|it| it.spec.name.to_string())
            .collect();
        let services: Vec<ServiceSpec> = services.iter().map(|it| it.spec.clone()).collect();
        let used = network::used_by(&services);
        let networks = state.all::<Network>();
        let networks = networks.filter(|it| self.owns::<Network>(it) || used.contains(&it.id));
        let revision = Revision {
            networks: networks.map(|it| Network::clone(it)).collect(),
            secrets: copies(state, self.name),
            configs: copies(state, self.name),
            services,
            unnamed_volumes,
            completed,
        };
        if encoded::size(&revision) > MAX_SAVED_BYTES {
            let limit = MAX_SAVED_BYTES >> 20;
            self.warn(format!("no revision is saved for `netctl stack rollback`: the stack has more than {limit} MiB"));
            return None;
        }
        Some(revision).filter(|it| !it.services.is_empty())
    }

    pub(super) fn save(&mut self, previous: Option<Revision>, progress: Progress) {
        let known = self.draft.named::<StackHistory>(self.name).cloned();
        let known = known.map_or_else(
            || StackHistory::new(self.draft.new_id(), self.name),
            Arc::unwrap_or_clone,
        );
        self.draft.put(StackHistory {
            previous,
            is_deploying: progress == Progress::Deploying,
            is_rolling_back: progress == Progress::RollingBack,
            changed_by_others: Vec::new(),
            is_stalled: false,
            is_previous_unfinished: known.is_deploying && progress == Progress::RollingBack,
            was_forced: is_forced(&known),
            applied_since: None,
            ..known
        });
    }
}

fn is_forced(history: &StackHistory) -> bool {
    history.hold.as_ref().is_some_and(|it| it.is_forced)
}
