//! The secrets and configs of a stack.
//!
//! Their content cannot change, so other content becomes a further version: `password`, `password.v2`. Names and labels
//! say nothing about the content, which is compared only here.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::{DataFile, FailureAction, Labels, Process, ServiceSpec};

use super::{DeployStep, Direction, StackMember, Transition, about, stack_members};
use crate::command::{CommandError, create_config, create_secret, remove_config, remove_secret};
use crate::draft::Draft;
use crate::object::{Config, Revision, Secret, Service, UpdateState};
use crate::releases::verdict::is_live;
use crate::state::{Key, State};

/// The label of a later version of a secret or config, with the name of the first one.
pub const VERSION_LABEL: &str = "netd.version-of";
/// Maximum length of a name.
const MAX_NAME: usize = 64;

/// A secret or config.
pub(super) trait Data: StackMember {
    fn of(revision: &Revision) -> &[Self];
    fn files(process: &Process) -> &[DataFile];
    fn has_content_of(&self, other: &Self) -> bool;
    fn set_labels(&mut self, labels: Labels);
    /// Creates an object with the content of this one.
    fn create_copy(
        &self,
        draft: &mut Draft,
        name: String,
        labels: Labels,
    ) -> Result<Id, CommandError>;
    fn remove(draft: &mut Draft, id: Id) -> Result<(), CommandError>;
}

macro_rules! data {
    ($kind:ident, $field:ident, $create:ident, $remove:ident) => {
        impl Data for $kind {
            fn of(revision: &Revision) -> &[Self] {
                &revision.$field
            }

            fn files(process: &Process) -> &[DataFile] {
                &process.$field
            }

            fn has_content_of(&self, other: &Self) -> bool {
                self.spec.data == other.spec.data && self.spec.is_template == other.spec.is_template
            }

            fn set_labels(&mut self, labels: Labels) {
                self.spec.labels = labels;
            }

            fn create_copy(
                &self,
                draft: &mut Draft,
                name: String,
                labels: Labels,
            ) -> Result<Id, CommandError> {
                let mut spec = self.spec.clone();
                (spec.name, spec.labels) = (name, labels);
                $create(draft, spec)
            }

            fn remove(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
                $remove(draft, id)
            }
        }
    };
}

data!(Secret, secrets, create_secret, remove_secret);
data!(Config, configs, create_config, remove_config);

impl Transition<'_> {
    /// Points files of the wanted revision to the objects in the cluster that have their content.
    pub(super) fn provide_files<T: Data>(
        &mut self,
        files: &mut [DataFile],
    ) -> Result<(), CommandError> {
        for file in files {
            let object = match T::of(self.wanted).iter().find(|it| it.id() == file.id) {
                Some(own) => Some(self.provide_data(own)?),
                None => self.external::<T>(&file.name),
            };
            // The check of the service reports a missing one.
            if let Some(object) = object {
                file.id = object.id();
                object.name().unwrap_or_default().clone_into(&mut file.name);
            }
        }
        Ok(())
    }

    /// An object of another stack, or of none. It keeps its content when that stack gives it another one.
    fn external<T: Data>(&mut self, name: &str) -> Option<Arc<T>> {
        let object = self.draft.named::<T>(name).cloned()?;
        let later = self
            .draft
            .candidates::<T>(Key::Label(VERSION_LABEL, object.plain_name()));
        let versions = self
            .draft
            .named::<T>(object.plain_name())
            .into_iter()
            .chain(later)
            .filter(|it| it.plain_name() == object.plain_name());
        let newest = versions.max_by_key(|it| it.meta().created)?;
        if let Some(newest) = newest.name().filter(|it| *it != name) {
            self.warn(format!("{} {name} is outdated: its stack has rotated it to {newest}; name {newest} in the Compose files", T::KIND.as_str()));
        }
        Some(object)
    }

    /// Brings about the stack's objects that none of its services use: other stacks may.
    pub(super) fn provide_unused_data<T: Data>(&mut self) -> Result<(), CommandError> {
        for object in unused::<T>(self.wanted) {
            self.provide_data(object)?;
        }
        Ok(())
    }

    /// The version with the wanted content, which is created if there is none.
    fn provide_data<T: Data>(&mut self, wanted: &T) -> Result<Arc<T>, CommandError> {
        let mut versions = stack_members::<T>(&self.draft, self.name);
        versions.retain(|it| it.plain_name() == wanted.plain_name());
        let equal = versions.iter().filter(|it| it.has_content_of(wanted));
        let id = if let Some(now) = equal.min_by_key(|it| it.name() != wanted.name()) {
            let labels = labels(wanted, now.name().unwrap_or_default());
            if labels != *now.labels() {
                self.is_revised = true;
                self.draft
                    .change(now.id(), |it: &mut T| it.set_labels(labels));
            }
            now.id()
        } else {
            let name = self.new_name(wanted, &versions)?;
            let labels = labels(wanted, &name);
            self.is_revised = true;
            let created = wanted.create_copy(&mut self.draft, name, labels);
            created.map_err(about(wanted))?
        };
        Ok(self.draft.existing(id)?)
    }

    fn new_name<T: Data>(&self, wanted: &T, versions: &[Arc<T>]) -> Result<String, CommandError> {
        let (name, plain) = (wanted.name().unwrap_or_default(), wanted.plain_name());
        let is_free = |name: &str| self.draft.check_name((T::KIND, Id::new(0)), name).is_ok();
        let keeps_name = match self.direction {
            Direction::Deploy => versions.is_empty() && self.own::<T>(name)?.is_none(),
            Direction::Rollback => is_free(name),
        };
        if keeps_name {
            return Ok(name.to_owned());
        }
        let number = |version: &Arc<T>| -> Option<u32> {
            let name = version.name().filter(|it| *it != plain)?;
            name.rsplit_once(".v")?.1.parse().ok()
        };
        let mut number = u64::from(versions.iter().filter_map(number).max().unwrap_or(1));
        loop {
            number += 1;
            let suffix = format!(".v{number}");
            let stem: String = plain.chars().take(MAX_NAME - suffix.len()).collect();
            let name = stem + &suffix;
            if is_free(&name) {
                return Ok(name);
            }
        }
    }

    /// Removes the unused objects that are pruned, or that are old versions when the deploy finishes.
    pub(super) fn sweep_data<T: Data>(&mut self, step: &DeployStep) {
        if !step.prune && !step.finish {
            return;
        }
        let needed = needed::<T>(&self.draft, self.name);
        let unused: Vec<&T> = unused(self.wanted);
        for object in stack_members::<T>(&self.draft, self.name) {
            let is_version = |it: &T| it.plain_name() == object.plain_name();
            let is_listed = T::of(self.wanted).iter().any(is_version);
            let is_current = unused
                .iter()
                .any(|it| is_version(it) && it.has_content_of(&object));
            let is_pruned = step.prune && !is_listed;
            let is_old = is_listed && (step.finish || self.direction == Direction::Rollback);
            let is_surplus = is_pruned || is_old && !is_current;
            if !is_surplus || needed.contains(&object.id()) {
                continue;
            }
            match T::remove(&mut self.draft, object.id()) {
                Ok(()) => self.is_revised |= is_pruned,
                Err(error) if step.finish => self.warn(format!("not removed: {error}")),
                Err(_) => {}
            }
        }
    }
}

/// The labels of a version with this name.
fn labels<T: Data>(wanted: &T, name: &str) -> Labels {
    let mut labels = wanted.labels().clone();
    labels.remove(VERSION_LABEL);
    if name != wanted.plain_name() {
        labels.insert(VERSION_LABEL.to_owned(), wanted.plain_name().to_owned());
    }
    labels
}

fn used_by<T: Data>(services: &[ServiceSpec]) -> BTreeSet<Id> {
    let files = services.iter().flat_map(|it| T::files(&it.task.process));
    files.map(|it| it.id).collect()
}

/// The objects of a revision that none of its services use.
fn unused<T: Data>(revision: &Revision) -> Vec<&T> {
    let used = used_by::<T>(&revision.services);
    let all = T::of(revision).iter();
    all.filter(|it| !used.contains(&it.id())).collect()
}

/// The objects that the stack's services and their tasks use, or that an update in progress may return to by itself.
fn needed<T: Data>(state: &State, stack: &str) -> BTreeSet<Id> {
    let mut needed = BTreeSet::new();
    for service in stack_members::<Service>(state, stack) {
        let update = service.update.as_ref();
        let may_return = service.spec.update.failure_action == FailureAction::Rollback
            && update.is_some_and(|it| it.state == UpdateState::Updating);
        let previous = service.previous.as_ref().filter(|_| may_return);
        let tasks = state.tasks_of(service.id).filter(|it| is_live(it));
        let specs = tasks.map(|it| &*it.spec).chain([&service.spec.task]);
        let specs = specs.chain(previous.map(|it| &it.task));
        needed.extend(specs.flat_map(|it| T::files(&it.process)).map(|it| it.id));
    }
    needed
}
