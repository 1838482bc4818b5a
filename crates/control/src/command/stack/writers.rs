//! Keeps a renamed service from writing beside its predecessor.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::spec::{Process, ServiceSpec};

use super::service::{is_live, last_run, ports};
use super::{DeployStep, StackRefusal, Transition, stack_members};
use crate::command::volume::{data_paths, has_tasks, is_twin, rivals, shared_data};
use crate::command::{CommandError, has_many_writers, volume_warnings};
use crate::draft::Draft;
use crate::object::{Service, Volume, stack_of};
use crate::state::State;
use crate::time::Time;
use crate::volumes::claim::mounts;

/// Most time between the requests of one `docker stack deploy`.
const GAP: Duration = Duration::from_secs(5);
/// Most time from its pruning to a new service.
const PRUNE_GAP: Duration = Duration::from_secs(60);

/// Refuses a new service of `docker stack deploy` that seems to be another one under a new name. That client does not
/// say which services its file has, and shows no warnings for new ones. So a service counts as one of the same file if it
/// was changed without a gap before this one, and within the `client_age`, where that is known.
///
/// # Errors
/// When both would write the same data.
pub fn check_successor(
    draft: &Draft,
    spec: &ServiceSpec,
    client_age: Option<Duration>,
) -> Result<(), CommandError> {
    let stack = stack_of(&spec.labels).filter(|_| !spec.docker.is_empty());
    let stack =
        stack.filter(|_| mounts(&spec.task).next().is_some() && !has_many_writers(&spec.labels));
    let members = stack
        .map(|it| stack_members::<Service>(draft, it))
        .unwrap_or_default();
    let times: BTreeSet<_> = members
        .iter()
        .flat_map(|it| [it.meta.created, it.meta.updated])
        .collect();
    let step_back = |begin: Time, time: &Time| {
        if begin.since(*time) <= GAP {
            *time
        } else {
            begin
        }
    };
    let begin = times.iter().rev().fold(draft.time(), step_back);
    for old in stack.iter().flat_map(|_| draft.all::<Service>()) {
        let is_earlier = stack_of(&old.spec.labels) != stack
            || old.spec.docker.is_empty()
            || old.meta.updated < begin
            || client_age.is_some_and(|it| draft.time().since(old.meta.updated) > it);
        // Binds of other stacks may be on other nodes.
        if is_earlier
            && is_twin(spec, &old.spec)
            && (stack_of(&old.spec.labels) == stack
                || rivals(draft, spec).any(|(it, _)| it.id == old.id))
            && let Some(data) = common_data(draft, spec, old)
        {
            let (old, new) = (old.spec.name.to_string(), spec.name.to_string());
            return Err(StackRefusal::Twin { old, new, data }.into());
        }
    }
    Ok(())
}

/// The time in which a client of this age may have pruned services.
#[must_use]
pub fn prune_window(client_age: Option<Duration>) -> Duration {
    client_age.unwrap_or(GAP).min(PRUNE_GAP)
}

/// A warning if the client has just removed a service with the same program, whose unnamed volumes stay.
pub(super) fn left_files(
    draft: &Draft,
    (stack, spec): (&str, &ServiceSpec),
    within: Duration,
) -> Option<String> {
    let mut removed = draft.all::<Volume>().filter_map(|it| it.left_by.as_ref());
    if removed.any(|it| it.name == spec.name.as_str() && draft.time().since(it.time) <= within) {
        return None;
    }
    for volume in draft.all::<Volume>() {
        if let Some(old) = &volume.left_by
            && old.stack == stack
            && draft.time().since(old.time) <= within
            && spec
                .task
                .process
                .program()
                .is_some_and(|it| Process::is_same_program(&it, &old.program))
            && mounts(&spec.task).all(|it| it.volume_name() != Some(&volume.name))
        {
            return Some(format!(
                "service {} would start without the files of {}, which has run the same program, unless you mount the external volume {}",
                spec.name, old.name, volume.name
            ));
        }
    }
    None
}

/// The data that a spec is new to write beside a service that runs.
pub(super) fn common_data(state: &State, spec: &ServiceSpec, old: &Service) -> Option<String> {
    let is_done = old.spec.mode.is_job() && !last_run(state, old).iter().any(|it| is_live(it));
    if is_done || !has_tasks(&old.spec) {
        return None;
    }
    let volume = rivals(state, spec).find(|(it, _)| it.id == old.id);
    volume
        .map(|(_, it)| it)
        .or_else(|| shared_data(state, spec, old))
        .or_else(|| {
            // The directories of two checkouts may be links to one.
            let is_new = state.named::<Service>(spec.name.as_str()).is_none();
            let is_renamed = is_new
                && is_twin(spec, &old.spec)
                && spec.tie().is_some()
                && spec.tie() == old.spec.tie();
            let is_alike = |path: &&str| {
                data_paths(spec).any(|it| Path::new(it).file_name() == Path::new(path).file_name())
            };
            data_paths(&old.spec)
                .find(is_alike)
                .filter(|_| is_renamed)
                .map(str::to_owned)
        })
}

/// Whether a spec is a new job, and the other service a job that runs.
fn starts_beside_run(state: &State, spec: &ServiceSpec, old: &Service) -> bool {
    state.named::<Service>(spec.name.as_str()).is_none()
        && spec.mode.is_job()
        && old.spec.mode.is_job()
        && last_run(state, old).iter().any(|it| is_live(it))
}

impl<'a> Transition<'a> {
    pub(super) fn listed(&self, step: &DeployStep) -> Vec<&'a ServiceSpec> {
        let all = self.wanted.services.iter();
        all.filter(|it| step.services.contains(it.name.as_str()))
            .collect()
    }

    /// The services that the files have lost, and whose place a step may need. Until then they serve, also if a migration fails.
    pub(super) fn displaced(&self, step: &DeployStep) -> Vec<Arc<Service>> {
        let reserves = |spec: &ServiceSpec| {
            let it = &spec.task.resources;
            it.reserve_nano_cpus > 0
                || it.reserve_memory_bytes > 0
                || !it.reserve_generic.is_empty()
        };
        let clashes = |spec: &ServiceSpec, old: &Service| {
            let now = self.draft.named::<Service>(spec.name.as_str());
            let grows = now.is_none_or(|it| {
                (it.spec.mode, &it.spec.task.resources) != (spec.mode, &spec.task.resources)
            });
            let [wanted, held] =
                [spec, &old.spec].map(|it| it.task.fixed_addresses().unwrap_or_default());
            reserves(spec) && reserves(&old.spec) && grows && !spec.mode.is_job()
                || ports(&old.spec).any(|port| ports(spec).any(|it| it == port))
                || starts_beside_run(&self.draft, spec, old)
                || held.iter().any(|it| wanted.contains(it))
                || common_data(&self.draft, spec, old).is_some()
        };
        let (mut surplus, listed) = (self.surplus(), self.listed(step));
        surplus.retain(|old| step.finish || listed.iter().any(|it| clashes(it, old)));
        surplus
    }

    /// Refuses a service that would write the data of one that the files no longer have, and warns of the volumes of others.
    pub(super) fn check_writers(&mut self, step: &DeployStep) -> Result<(), StackRefusal> {
        let surplus = self.surplus();
        for spec in self.listed(step) {
            for old in &surplus {
                if let Some(data) = common_data(&self.draft, spec, old) {
                    let (old, new) = (old.spec.name.to_string(), spec.name.to_string());
                    return Err(StackRefusal::SecondWriter { old, new, data });
                }
                if is_twin(spec, &old.spec) && starts_beside_run(&self.draft, spec, old) {
                    let (old, new) = (old.spec.name.to_string(), spec.name.to_string());
                    return Err(StackRefusal::SecondRun { old, new });
                }
            }
            for warning in volume_warnings(&self.draft, spec, &self.wanted.services) {
                self.warn(warning);
            }
        }
        Ok(())
    }
}
