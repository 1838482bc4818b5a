//! Stacks: the services, networks, secrets and configs that have one value of [`STACK_LABEL`](crate::STACK_LABEL).
//!
//! A deploy and a rollback both bring them to a [`Revision`], whose identifiers are valid only within it: objects are
//! matched by their names. Both are made of the commands for single objects, and change the draft wholly or not at all.

mod data;
mod hold;
mod jobs;
mod network;
mod other_data;
mod release;
mod rollback;
mod service;
mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::{Labels, ServiceSpec};

use super::admission::Observed;
use super::{CommandError, StackRefusal, remove_network};
use crate::draft::Draft;
use crate::object::{
    Config, Kind, Network, Revision, Secret, Service, StackHistory, Stored, stack_of,
};
use crate::state::State;
use crate::volumes::usage::joined_by;
use crate::{encoded, releases};
use data::Data;

pub use data::VERSION_LABEL;
pub use hold::{HoldRequest, check_hold, hold_stack, release_stack, renew_hold};
pub use release::read_releases;
pub(crate) use rollback::finish_rollback;
pub use rollback::{StackRollback, roll_back_stack};
pub use warnings::is_changing_access;

/// Maximum size of a stack in bytes. A transaction may have it and two releases, and must reach a quorum in 3 s.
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
    /// The hold of the deploy.
    pub hold: Option<Id>,
    /// The services that may leave their directories and volumes: see [`super::Request::forces_data`].
    pub forces_data: BTreeSet<String>,
    pub observed: Observed,
}

/// The remarks on a change of a stack that has been made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackRemarks {
    pub warnings: Vec<String>,
    /// A sentence for each object that was left out.
    pub failures: Vec<String>,
    /// The number of the release that a rollback has restored.
    pub release: Option<u64>,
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
    let all = state.stack_candidates::<T>(stack);
    let own = all.filter(|it| stack_of(it.labels()) == Some(stack));
    let mut own: Vec<_> = own.cloned().collect();
    own.sort_by(|one, other| one.name().cmp(&other.name()));
    own
}

/// Takes a step towards `wanted`, whose own objects have the stack's label, and returns warnings. Without services in
/// `wanted`, a finishing step ends a rollback, and another step without a hold records a deploy that was refused.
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
    read_releases(&mut change.draft, name);
    let before = State::clone(&change.draft);
    if !wanted.services.is_empty() {
        change.deploy(step)?;
        change.record_deploy(&before, step);
        change.record_volumes();
    } else if step.finish {
        change.remarks.warnings = rollback::finish(&mut change.draft, name, step);
    } else if step.hold.is_none() {
        change.record_refusal(&before);
    }
    *draft = change.draft;
    Ok(change.remarks.warnings)
}

/// Removes the services of a stack, and its releases. Returns warnings.
pub fn remove_stack_services(draft: &mut Draft, name: &str) -> Vec<String> {
    let services = stack_members::<Service>(draft, name);
    let policies = warnings::removed_policies(draft, name);
    for service in &services {
        super::service::remove(draft, service);
    }
    if let Some(history) = draft.named::<StackHistory>(name).cloned() {
        releases::clear_history(draft, &history);
    }
    let warnings = services.iter().flat_map(|service| {
        warnings::left_behind(service).chain(super::policy::orphaned_rules(
            draft,
            &service.spec,
            &[],
        ))
    });
    warnings.chain(policies).collect()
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
        // A finding names its object itself.
        if matches!(error, CommandError::NotAdmitted(_)) {
            return error;
        }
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
        self.check_heirs(step)?;
        // First, so that a new service can have the ports and the data of one that is pruned.
        if step.prune {
            self.prune_services(self.displaced(step));
        } else {
            self.warn_of_surplus();
        }
        let before = State::clone(&self.draft);
        for spec in self.hand_over_ports(self.listed(step)) {
            self.deploy_service(spec, step)?;
        }
        self.provide_member_lists(&before, step)?;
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

    /// Removes the networks, secrets and configs that are not needed any more.
    fn sweep(&mut self, step: &DeployStep) {
        self.sweep_networks(step);
        self.sweep_data::<Secret>(step);
        self.sweep_data::<Config>(step);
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
