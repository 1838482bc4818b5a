//! Restores a release of a stack.

use std::sync::Arc;

use model::spec::{Mode, ServiceSpec};

use super::{
    DeployStep, Direction, StackRemarks, Transition, history, read_releases, stack_members,
};
use crate::change::{copy_label, is_same_in_files};
use crate::command::admission::preview;
use crate::command::volume::has_tasks;
use crate::command::{CommandError, StackRefusal, Verb, obstacles};
use crate::draft::Draft;
use crate::object::{
    Config, Outcome, Revision, SavedRevision, Secret, Service, StackHistory, Task, UpdateState,
};
use crate::releases;
use crate::releases::verdict::is_done;
use crate::state::State;

/// A request to restore a release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StackRollback {
    /// The number of the release; `None` for [`StackHistory::rollback_target`].
    pub to: Option<u64>,
    /// Whether it may give a single task other files, and restore only a part.
    pub is_forced: bool,
}

/// Restores a release, but for the objects in the returned failures.
///
/// # Errors
/// When there is no such release, or it needs force.
pub fn roll_back_stack(
    draft: &mut Draft,
    name: &str,
    request: StackRollback,
) -> Result<StackRemarks, CommandError> {
    let mut next = draft.clone();
    read_releases(&mut next, name);
    let no_release = || match request.to {
        Some(number) => StackRefusal::NoSuchRelease {
            name: name.to_owned(),
            number,
        },
        None => StackRefusal::NoEarlierRelease(name.to_owned()),
    };
    let mut history = Arc::unwrap_or_clone(history(&next, name).ok_or_else(no_release)?);
    let number = request
        .to
        .or(history.rollback_target().map(|release| release.number));
    let number = number.ok_or_else(no_release)?;
    let wanted = with_later_settings(&next, &history, number).ok_or_else(no_release)?;
    // Its saved revision may lack the services that waited for the failed one, and a rollback runs no job.
    if history
        .release(number)
        .is_some_and(|release| matches!(release.outcome, Outcome::Failed(_)))
    {
        let name = name.to_owned();
        return Err(StackRefusal::FailedRelease { name, number }.into());
    }
    let is_repeated = history.is_rolling_back && number == history.running;
    let mut change = Transition::new(&next, name, &wanted, Direction::Rollback);
    if let Some((service, target)) = change.other_data().filter(|_| !request.is_forced) {
        return Err(StackRefusal::OtherData {
            number,
            service,
            target,
        }
        .into());
    }
    let (left_out, reasons) = change.roll_back();
    if !request.is_forced && !reasons.is_empty() {
        return Err(StackRefusal::PartialRollback {
            name: name.to_owned(),
            number,
            reasons,
        }
        .into());
    }
    if is_repeated {
        resume_rollbacks(&mut change.draft, name);
        change.warn(format!(
            "the rollback to release {number} has not finished, and goes on"
        ));
    }
    releases::conclude(&mut history, &next, next.time());
    for later in history
        .releases
        .iter_mut()
        .filter(|release| release.number > number && release.outcome == Outcome::Good)
    {
        later.outcome = Outcome::Undone;
    }
    change
        .draft
        .change(history.id, |stored: &mut StackHistory| {
            (stored.releases, stored.running, stored.is_rolling_back) =
                (history.releases, number, true);
            // A repetition restores the rest.
            stored.changed_by_others = left_out;
        });
    *draft = change.draft;
    Ok(StackRemarks {
        release: Some(number),
        ..change.remarks
    })
}

/// Takes the last step of a rollback for a client that does not wait, such as the web UI. An object that is in use stays.
pub(crate) fn finish_rollback(draft: &mut Draft, name: &str) {
    finish(draft, name, &DeployStep::default());
}

/// Ends a rollback: removes the objects that it had to leave to stopping tasks. Returns warnings.
pub(super) fn finish(draft: &mut Draft, name: &str, step: &DeployStep) -> Vec<String> {
    let history = history(draft, name).filter(|history| history.changed_by_others.is_empty());
    let restored = history
        .as_ref()
        .and_then(|history| Some((history, saved(draft, history, history.running)?.clone())));
    let Some((history, restored)) = restored else {
        return Vec::new();
    };
    let mut change = Transition::new(draft, name, &restored, Direction::Rollback);
    change.sweep(&DeployStep {
        prune: true,
        finish: true,
        ..DeployStep::default()
    });
    change.warn_of_silent_nodes();
    if history.is_rolling_back && !step.is_detached {
        releases::set_outcome(&mut change.draft, history.id, Outcome::Good);
    }
    *draft = change.draft;
    change.remarks.warnings
}

fn saved<'a>(state: &'a State, history: &StackHistory, number: u64) -> Option<&'a Revision> {
    Some(
        &state
            .get::<SavedRevision>(history.release(number)?.revision?)?
            .revision,
    )
}

/// A release with the replicas and labels that commands have set since the running one, where both releases agree in them.
/// A number that returns to another service keeps its clients.
fn with_later_settings(state: &State, history: &StackHistory, number: u64) -> Option<Revision> {
    let mut wanted = saved(state, history, number)?.clone();
    let running =
        saved(state, history, history.running).map_or(&[][..], |running| &running.services);
    for spec in &mut wanted.services {
        for (index, clients) in super::service::open_numbers(state, spec) {
            spec.endpoint.ports[index].from = clients;
        }
        let released = running.iter().find(|released| released.name == spec.name);
        let present = state.named::<Service>(spec.name.as_str());
        let present = present.filter(|_| {
            !history
                .changed_by_others
                .iter()
                .any(|name| name == spec.name.as_str())
        });
        let Some((released, present)) = released.zip(present.map(|service| &service.spec)) else {
            continue;
        };
        // A bad release is often stopped first.
        if spec.mode == released.mode && (has_tasks(present) || is_same_in_files(spec, released)) {
            spec.mode = present.mode;
        }
        for label in released.labels.keys().chain(present.labels.keys()) {
            if spec.labels.get(label) == released.labels.get(label) {
                copy_label(&mut spec.labels, &present.labels, label);
            }
        }
    }
    Some(wanted)
}

/// Tries the paused rollbacks of a stack's services again. The failures of earlier generations do not count.
fn resume_rollbacks(draft: &mut Draft, name: &str) {
    for service in stack_members::<Service>(draft, name) {
        draft.change(service.id, |service: &mut Service| {
            if let Some(update) = service
                .update
                .as_mut()
                .filter(|update| update.state == UpdateState::RollbackPaused)
            {
                (update.state, update.message) =
                    (UpdateState::RollbackStarted, "rollback resumed".to_owned());
                service.generation += 1;
            }
        });
    }
}

impl Transition<'_> {
    /// An object that cannot be restored does not keep the others from it. Returns the services that are left out, and the
    /// reasons for which services of the release would not run.
    fn roll_back(&mut self) -> (Vec<String>, Vec<String>) {
        let step = DeployStep {
            prune: true,
            ..DeployStep::default()
        };
        let (before, mut left_out, mut reasons) =
            (State::clone(&self.draft), Vec::new(), Vec::new());
        self.warn_of_gaps();
        self.prune_services(self.surplus());
        for spec in self.hand_over_ports(self.wanted.services.iter().collect()) {
            let failed = self.remarks.failures.len();
            self.attempt(|change| change.restore_service(spec, &step));
            let failures = &self.remarks.failures[failed..];
            left_out.extend((!failures.is_empty()).then(|| spec.name.to_string()));
            if !spec.mode.is_job() {
                reasons.extend_from_slice(failures);
            }
        }
        for spec in self
            .wanted
            .services
            .iter()
            .filter(|spec| !spec.mode.is_job())
        {
            let now = before.named::<Service>(spec.name.as_str());
            let known = now
                .map(|now| obstacles(&before, &now.spec))
                .unwrap_or_default();
            reasons.extend(
                obstacles(&self.draft, spec)
                    .into_iter()
                    .filter(|obstacle| !known.contains(obstacle)),
            );
        }
        self.attempt(Self::provide_unused_networks);
        self.attempt(Self::provide_unused_data::<Secret>);
        self.attempt(Self::provide_unused_data::<Config>);
        self.sweep(&step);
        (left_out, reasons)
    }

    fn attempt(&mut self, change: impl FnOnce(&mut Self) -> Result<(), CommandError>) {
        let before = self.draft.clone();
        if let Err(error) = change(self) {
            self.draft = before;
            self.remarks.failures.push(format!("not restored: {error}"));
        }
    }

    /// Restores a service only if that runs nothing again that has run once: an old migration may damage newer data.
    fn restore_service(
        &mut self,
        wanted: &ServiceSpec,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        let (name, (now, mut spec)) = (wanted.name.as_str(), self.provide_objects(wanted)?);
        if now.as_ref().is_some_and(|now| now.runs.is_some()) {
            self.keep_idle(&mut spec);
        }
        let is_job = spec.mode.is_job() && spec.any_label(ServiceSpec::SCHEDULE).is_none();
        let has_completed = self
            .wanted
            .completed
            .iter()
            .any(|completed| completed == name);
        let (mode, unnamed) = (spec.mode, self.wanted.unnamed_volumes.get(name).cloned());
        let verb = Verb::Restore {
            spec,
            files: &self.wanted.services,
            unnamed,
        };
        let restored = preview(&self.draft, verb.clone())?;
        if let Some(now) = now
            .as_ref()
            .filter(|now| is_same_in_files(&now.spec, &restored))
        {
            self.admit(name, verb, step)?;
            self.stop_reading_job(now);
            return Ok(());
        }
        if !is_job && !has_completed {
            return self.admit(name, verb, step);
        }
        if let Some(job) = now.as_ref().filter(|now| is_job && now.spec.mode.is_job()) {
            self.stop_job(job);
        }
        let is_at_rest = |now: &&Arc<Service>| {
            now.spec.mode == mode
                && self.draft.get::<Service>(now.id).is_some()
                && (is_job || is_done(&self.draft, now))
        };
        match now.as_ref().filter(is_at_rest) {
            Some(now) => self.restore_at_rest(now, verb, step)?,
            None if is_job => self.remarks.failures.push(format!(
                "job {name} is not restored: restoring a job would run it; to run the earlier job, deploy its earlier files"
            )),
            None => {
                let later = now.filter(|now| !is_done(&self.draft, now));
                let fate = if later.is_some() { "removed" } else { "not restored" };
                self.warn(format!("service {name} had completed, and is {fate}, since it would run again"));
                self.prune_services(Vec::from_iter(later));
            }
        }
        Ok(())
    }

    /// Gives a job, or a service that has completed, its earlier spec and no new task.
    fn restore_at_rest(
        &mut self,
        now: &Service,
        verb: Verb<'_>,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        let name = now.spec.name.as_str();
        if now.spec.mode == Mode::GlobalJob {
            self.warn(format!(
                "nodes that join later will run the earlier release of job {name}"
            ));
        }
        self.admit(name, verb, step)?;
        self.draft.change(now.id, |service: &mut Service| {
            (service.iteration, service.update) = (now.iteration, now.update.clone())
        });
        if !now.spec.mode.is_job() {
            // Its tasks get that spec, too, or the updater would replace them.
            let spec = Arc::new(self.draft.existing::<Service>(now.id)?.spec.task.clone());
            for id in Vec::from_iter(self.draft.tasks_of(now.id).map(|task| task.id)) {
                self.draft
                    .change(id, |task: &mut Task| task.spec = spec.clone());
            }
        }
        Ok(())
    }
}
