//! Stacks: the services, networks, secrets and configs that have one value of [`STACK_LABEL`](crate::STACK_LABEL).
//!
//! A deploy and a rollback both bring them to a [`Revision`], whose identifiers are valid only within it: objects are
//! matched by their names. Both are made of the commands for single objects, and change the draft wholly or not at all.

mod data;
mod hold;
mod inheritance;
mod losses;
mod network;
mod other_data;
mod places;
mod records;
mod refusal;
mod revision;
mod service;
mod successors;
mod writers;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::{Labels, ServiceSpec};

use super::access::Access;
use super::{CommandError, obstacles, remove_network, volume_warnings};
use crate::draft::Draft;
use crate::encoded;
use crate::object::{
    Config, Kind, Network, Revision, Secret, Service, StackHistory, Stored, UpdateState, stack_of,
};
use crate::state::State;
use crate::volumes::directories;
use crate::volumes::usage::joined_by;
use data::Data;
use revision::Progress;

pub use data::VERSION_LABEL;
pub use hold::{HoldRequest, check_hold, hold_stack, release_stack, renew_hold};
pub(super) use inheritance::note_ports;
pub use inheritance::{inherit, inherit_ports};
pub use losses::is_changing_access;
pub use places::check_docker_deploy;
pub(super) use records::note_creation;
pub use refusal::StackRefusal;
pub use service::{has_failed as has_job_failed, keep_completed};
pub use successors::{refuse_once, undo_prune};
pub use writers::{check_successor, prune_window};

/// Maximum size of a stack in bytes. A transaction may have it and the previous revision, and must reach a quorum in 3 s.
const MAX_BYTES: usize = 8 << 20;

/// One step of a deploy.
#[derive(Clone, Debug, Default)]
pub struct DeployStep {
    /// The services to create or update, with the objects that they use.
    pub services: BTreeSet<String>,
    /// Those of them that get new tasks although they have not changed.
    pub rerun: BTreeSet<String>,
    /// Whether objects that the wanted stack lacks are removed.
    pub prune: bool,
    /// Whether this step completes the deploy.
    pub finish: bool,
    /// Whether all services of the stack are applied after this step.
    pub is_last: bool,
    /// Whether the client finishes without a look at the tasks.
    pub is_detached: bool,
}

/// The remarks on a change of a stack that has been made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackRemarks {
    pub warnings: Vec<String>,
    /// A sentence for each object that was left out.
    pub failures: Vec<String>,
}

/// An object that can belong to a stack.
pub trait StackMember: Stored + 'static {
    fn labels(&self) -> &Labels;

    /// The name in the stack's files, which all versions of a secret or config share.
    fn plain_name(&self) -> &str {
        let first = self.labels().get(VERSION_LABEL).map(String::as_str);
        first.or(self.name()).unwrap_or_default()
    }
}

macro_rules! members {
    ($($kind:ident)*) => {$(
        impl StackMember for $kind {
            fn labels(&self) -> &Labels {
                &self.spec.labels
            }
        }
    )*};
}

members!(Service Network Secret Config);

/// The objects of a kind in a stack, by name.
#[must_use]
pub fn stack_members<T: StackMember>(state: &State, stack: &str) -> Vec<Arc<T>> {
    let all = state.all::<T>();
    let own = all.filter(|it| stack_of(it.labels()) == Some(stack));
    let mut own: Vec<_> = own.cloned().collect();
    own.sort_by(|one, other| one.name().cmp(&other.name()));
    own
}

/// Takes a step towards `wanted`, whose own objects have the stack's label, and returns warnings. Without services in
/// `wanted`, a finishing step removes the objects that a rollback had to leave to running tasks.
///
/// # Errors
/// When the stack is too large, an object is refused, or one with its name belongs to another stack or to none.
pub fn deploy_stack(
    draft: &mut Draft,
    name: &str,
    wanted: &Revision,
    step: &DeployStep,
) -> Result<Vec<String>, CommandError> {
    let size = encoded::size(wanted);
    if size > MAX_BYTES {
        return Err(CommandError::Limit {
            owner: "a stack",
            limit: MAX_BYTES as u64,
            what: "bytes of services, secrets and configs",
            wanted: size as u64,
        });
    }
    if step.prune && wanted.services.is_empty() {
        return Err(StackRefusal::PruneAll(name.to_owned()).into());
    }
    let mut change = Transition::new(draft, name, wanted, Direction::Deploy);
    change.conclude_earlier(step);
    let before = State::clone(&change.draft);
    change.deploy(step)?;
    change.record_deploy(&before, step);
    change.record_applied(step);
    change.record_volumes();
    *draft = change.draft;
    Ok(change.remarks.warnings)
}

/// How far a rollback may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackScope {
    /// To the release before the running one.
    OneRelease,
    /// To the saved revision, also over the changes of other clients, and in part.
    Any,
}

/// Restores the previous revision of a stack, but for the objects in the returned failures. Without any, the replaced
/// state becomes the previous revision.
///
/// # Errors
/// When there is no previous revision, or it is beyond the scope.
pub fn roll_back_stack(
    draft: &mut Draft,
    name: &str,
    scope: RollbackScope,
) -> Result<StackRemarks, CommandError> {
    let history = history(draft, name);
    let wanted = history.as_ref().and_then(|it| it.previous.as_ref());
    let wanted = wanted.ok_or_else(|| StackRefusal::NoRevision(name.to_owned()))?;
    let services = history
        .iter()
        .flat_map(|history| history.changed_by_others.clone());
    let services: Vec<_> = services.collect();
    if scope == RollbackScope::OneRelease && !services.is_empty() {
        let name = name.to_owned();
        return Err(StackRefusal::ChangedByOthers { name, services }.into());
    }
    if scope == RollbackScope::OneRelease && history.as_ref().is_some_and(|it| it.is_stalled) {
        return Err(StackRefusal::NothingToUndo(name.to_owned()).into());
    }
    if history.as_ref().is_some_and(|it| it.is_rolling_back) {
        resume_rollbacks(draft, name);
        let warnings =
            vec!["the last rollback has not finished, and goes on: a deploy ends it".to_owned()];
        return Ok(StackRemarks {
            warnings,
            ..StackRemarks::default()
        });
    }
    if scope == RollbackScope::OneRelease
        && history.as_ref().is_some_and(|it| it.is_previous_unfinished)
    {
        return Err(StackRefusal::AlreadyUndone(name.to_owned()).into());
    }
    let mut change = Transition::new(draft, name, wanted, Direction::Rollback);
    if let Some((service, target)) = change
        .other_data()
        .filter(|_| scope == RollbackScope::OneRelease)
    {
        return Err(StackRefusal::OtherData { service, target }.into());
    }
    let reasons = change.roll_back();
    if scope == RollbackScope::OneRelease && !reasons.is_empty() {
        let name = name.to_owned();
        return Err(StackRefusal::PartialRollback { name, reasons }.into());
    }
    let is_unfinished = history.as_ref().is_some_and(|it| it.is_deploying);
    if !change.is_revised
        && !is_unfinished
        && change.remarks == StackRemarks::default()
        && scope == RollbackScope::OneRelease
    {
        return Err(StackRefusal::SameRevision(name.to_owned()).into());
    }
    if change.remarks.failures.is_empty() {
        let replaced = change.snapshot(draft);
        change.save(replaced, Progress::RollingBack);
    } else {
        // A repetition restores the rest.
        change.save(Some(wanted.clone()), Progress::Deploying);
    }
    *draft = change.draft;
    Ok(change.remarks)
}

/// Tries the paused rollbacks of a stack's services again. The failures of earlier generations do not count.
fn resume_rollbacks(draft: &mut Draft, name: &str) {
    for service in stack_members::<Service>(draft, name) {
        if service
            .update
            .as_ref()
            .is_some_and(|it| it.state == UpdateState::RollbackPaused)
        {
            draft.change(service.id, |it: &mut Service| {
                it.generation += 1;
                it.update.iter_mut().for_each(|it| {
                    (it.state, it.message) =
                        (UpdateState::RollbackStarted, "rollback resumed".to_owned())
                });
            });
        }
    }
}

/// Notes that a command for a single service has given its stack another release since `before`. Other labels, numbers of
/// replicas and restarts make none, and a rollback keeps them unless the last deploy has changed them, too.
pub fn note_other_client(draft: &mut Draft, before: &State) {
    for id in draft.changed(Kind::Service) {
        let (old, new) = (before.get::<Service>(id), draft.get::<Service>(id));
        let Some(service) = new.or(old) else {
            continue;
        };
        let history = stack_of(&service.spec.labels).and_then(|it| draft.named::<StackHistory>(it));
        let Some(history) = history.filter(|it| it.previous.is_some()) else {
            continue;
        };
        let name = service.spec.name.to_string();
        let is_same = old.zip(new).is_some_and(|(old, new)| {
            // Otherwise a rollback would keep a restriction off that both of its releases have.
            let losses = Access::of(before, &old.spec).losses(&Access::of(draft, &new.spec));
            service::runs_same(&old.spec, &new.spec) && losses.iter().all(|it| it.is_partial)
        });
        let (id, is_noted) = (history.id, history.changed_by_others.contains(&name));
        let (is_settled, same) = (!history.is_deploying, old.zip(new).filter(|_| is_same));
        let same = same.map(|(old, new)| (old.spec.clone(), new.spec.clone()));
        if is_settled {
            // A later update that fails is not that of a detached deploy.
            draft.change(id, |it: &mut StackHistory| it.applied_since = None);
        }
        if let Some(specs) = same {
            draft.change(id, |it: &mut StackHistory| {
                let saved = it.previous.iter_mut().flat_map(|it| &mut it.services);
                saved
                    .filter(|it| it.name == specs.1.name)
                    .for_each(|it| service::follow(it, (&specs.0, &specs.1)));
            });
        } else if !is_noted {
            draft.change(id, |it: &mut StackHistory| it.changed_by_others.push(name));
        }
    }
}

/// Removes the services of a stack, and its history. Returns warnings.
pub fn remove_stack_services(draft: &mut Draft, name: &str) -> Vec<String> {
    let services = stack_members::<Service>(draft, name);
    let policies = losses::removed_policies(draft, name);
    for service in &services {
        directories::note_removal(draft, service);
        note_ports(draft, &service.spec, None);
        draft.remove::<Service>(service.id);
    }
    if let Some(history) = draft.named::<StackHistory>(name).cloned() {
        directories::clear_history(draft, &history);
    }
    services
        .iter()
        .flat_map(|it| {
            losses::left_behind(it).chain(super::policy::orphaned_rules(draft, &it.spec, &[]))
        })
        .chain(policies)
        .collect()
}

/// Removes the networks, secrets and configs of a stack; returns the refusals for those that others use.
pub fn remove_stack_resources(draft: &mut Draft, name: &str) -> Vec<CommandError> {
    fn each<T: StackMember>(
        draft: &mut Draft,
        stack: &str,
        remove: fn(&mut Draft, Id) -> Result<(), CommandError>,
    ) -> Vec<CommandError> {
        let all = stack_members::<T>(draft, stack).into_iter();
        all.filter_map(|it| remove(draft, it.id()).map_err(about(&*it)).err())
            .collect()
    }
    let mut refusals = each::<Network>(draft, name, remove_network);
    refusals.extend(each::<Secret>(draft, name, Secret::remove));
    refusals.extend(each::<Config>(draft, name, Config::remove));
    refusals
}

/// The history of a stack, unless the leader is about to remove it.
fn history(state: &State, name: &str) -> Option<Arc<StackHistory>> {
    let history = state.named::<StackHistory>(name).cloned();
    history.filter(|_| !stack_members::<Service>(state, name).is_empty())
}

/// Adds the name of the refused object to an error.
fn about<T: Stored>(object: &T) -> impl FnOnce(CommandError) -> CommandError {
    about_name(T::KIND, object.name().unwrap_or_default())
}

fn about_name(kind: Kind, name: &str) -> impl FnOnce(CommandError) -> CommandError {
    move |error| {
        let (name, error) = (name.to_owned(), Box::new(error));
        StackRefusal::Object { kind, name, error }.into()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Deploy,
    Rollback,
}

/// A change of a stack, on a copy of the draft.
struct Transition<'a> {
    draft: Draft,
    name: &'a str,
    wanted: &'a Revision,
    direction: Direction,
    remarks: StackRemarks,
    /// Whether the stack has become another revision. New tasks, a new login and the removal of old versions make none.
    is_revised: bool,
}

impl<'a> Transition<'a> {
    fn new(draft: &Draft, name: &'a str, wanted: &'a Revision, direction: Direction) -> Self {
        Self {
            draft: draft.clone(),
            name,
            wanted,
            direction,
            remarks: StackRemarks::default(),
            is_revised: false,
        }
    }

    fn deploy(&mut self, step: &DeployStep) -> Result<(), CommandError> {
        self.warn_of_restrictions(&self.listed(step));
        // First, so that a renamed service can keep its ports.
        if step.prune {
            self.prune_services(self.displaced(step));
        } else if !self.wanted.services.is_empty() {
            self.warn_of_surplus();
        }
        self.check_writers(step)?;
        self.warn_of_labels();
        let before = State::clone(&self.draft);
        for spec in self.hand_over_ports(self.listed(step)) {
            if let Some(now) = self.draft.named::<Service>(spec.name.as_str()) {
                places::check_absolute(&self.draft, self.name, (&now.spec, spec))?;
            }
            self.provide_service(spec, step)?;
        }
        self.provide_member_lists(&before)?;
        if step.finish {
            self.provide_unused_networks()?;
            self.provide_unused_data::<Secret>()?;
            self.provide_unused_data::<Config>()?;
        }
        self.sweep(step);
        if step.finish {
            self.warn_of_paths();
            self.warn_of_silent_nodes();
        }
        Ok(())
    }

    /// An object that cannot be restored does not keep the others from it. Returns the reasons for which services of
    /// that release would not run.
    fn roll_back(&mut self) -> Vec<String> {
        let step = DeployStep {
            prune: true,
            ..DeployStep::default()
        };
        let (before, mut reasons) = (State::clone(&self.draft), Vec::new());
        self.warn_of_restrictions(&Vec::from_iter(&self.wanted.services));
        self.warn_of_gaps();
        self.prune_services(self.surplus());
        for spec in self.wanted.services.iter().filter(|it| !it.mode.is_job()) {
            let mut warnings = volume_warnings(&self.draft, spec, &self.wanted.services);
            // A command may have given it a rule for a client of the later release.
            warnings.extend(super::policy::warnings(
                &self.draft,
                spec,
                &self.wanted.services,
            ));
            warnings.into_iter().for_each(|it| self.warn(it));
        }
        for spec in self.hand_over_ports(self.wanted.services.iter().collect()) {
            let failed = self.remarks.failures.len();
            self.attempt(|it| it.provide_service(spec, &step));
            if !spec.mode.is_job() {
                reasons.extend_from_slice(&self.remarks.failures[failed..]);
            }
        }
        for spec in self.wanted.services.iter().filter(|it| !it.mode.is_job()) {
            let now = before.named::<Service>(spec.name.as_str());
            let known = now
                .map(|it| obstacles(&before, &it.spec))
                .unwrap_or_default();
            reasons.extend(
                obstacles(&self.draft, spec)
                    .into_iter()
                    .filter(|it| !known.contains(it)),
            );
        }
        self.attempt(Self::provide_unused_networks);
        self.attempt(Self::provide_unused_data::<Secret>);
        self.attempt(Self::provide_unused_data::<Config>);
        self.sweep(&step);
        reasons
    }

    fn attempt(&mut self, change: impl FnOnce(&mut Self) -> Result<(), CommandError>) {
        let before = self.draft.clone();
        if let Err(error) = change(self) {
            self.draft = before;
            self.remarks.failures.push(format!("not restored: {error}"));
        }
    }

    /// Removes the networks, secrets and configs that are not needed any more.
    fn sweep(&mut self, step: &DeployStep) {
        let is_after_rollback = step.finish && self.wanted.services.is_empty();
        let history = history(&self.draft, self.name).filter(|_| is_after_rollback);
        let replaced = history.as_ref().and_then(|it| it.previous.as_ref());
        let replaced = replaced.map_or(&[][..], |it| it.services.as_slice());
        self.sweep_networks(step, replaced);
        self.sweep_data::<Secret>(step, replaced);
        self.sweep_data::<Config>(step, replaced);
    }

    /// Tells the scheduler which volumes the services of later steps need together.
    fn record_volumes(&mut self) {
        let joined = |spec: &ServiceSpec| joined_by(&Service::new(Id::new(0), spec.clone()));
        let groups: Vec<_> = self.wanted.services.iter().filter_map(joined).collect();
        let history = self.draft.named::<StackHistory>(self.name);
        let history = history.filter(|history| history.volume_groups != groups);
        if let Some(id) = history.map(|it| it.id) {
            self.draft
                .change(id, |it: &mut StackHistory| it.volume_groups = groups);
        }
    }

    fn owns<T: StackMember>(&self, object: &T) -> bool {
        stack_of(object.labels()) == Some(self.name)
    }

    /// The stack's object with this name; one of another owner is refused.
    fn own<T: StackMember>(&self, name: &str) -> Result<Option<Arc<T>>, StackRefusal> {
        match self.draft.named::<T>(name) {
            Some(other) if !self.owns::<T>(other) => Err(StackRefusal::Foreign {
                kind: T::KIND,
                name: name.to_owned(),
                owner: stack_of(other.labels())
                    .map_or_else(|| "no stack".to_owned(), |it| format!("stack {it}")),
            }),
            own => Ok(own.cloned()),
        }
    }

    fn warn(&mut self, warning: String) {
        if !self.remarks.warnings.contains(&warning) {
            self.remarks.warnings.push(warning);
        }
    }
}

#[cfg(test)]
mod tests;
