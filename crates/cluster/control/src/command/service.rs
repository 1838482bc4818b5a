//! Checks that a service's spec is valid, and stores it. Only [`super::admission`] creates and changes services.

mod addresses;
mod api_label;
mod clients;
mod limits;
pub(super) mod log;
mod runs;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;

use model::spec::policy::Policy;
use model::spec::{DataFile, FailureAction, ServiceSpec};
use model::steering::Handover;
use model::{Id, Port, Protocol, PublishMode};

use super::{CommandError, UpkeepRefusal};
use crate::change::{SpecChange, classify, copy_label};
use crate::draft::Draft;
use crate::object::{
    Config, LeftTies, Network, RemovedService, Secret, Service, Stored, UnnamedVolumes, Update,
    UpdateState, Volume,
};
use crate::replacement::are_alike;
use crate::restrictions::ports;
use crate::volumes::claim::{is_single, mounts};
use crate::volumes::{ties, unnamed};
use crate::{format9, releases, template};

pub use runs::run_job;

/// Stores a new service. It gets the unnamed volumes of an `earlier` one with its name.
pub(super) fn create(
    draft: &mut Draft,
    id: Id,
    spec: ServiceSpec,
    earlier: Option<UnnamedVolumes>,
) -> Result<(), CommandError> {
    let mut service = Service::new(id, spec);
    service.runs = runs::of(draft, None, &service.spec)?;
    if let Some(earlier) = earlier {
        (service.predecessor, service.unnamed_volumes) = (Some(earlier.holder), earlier.paths);
    }
    let spec = &service.spec;
    ports::follow(draft, None, Some(spec));
    if let Some(left) = draft.named::<LeftTies>(spec.name.as_str()) {
        draft.remove::<LeftTies>(left.id);
    }
    format9::forget_left_ties(draft, spec);
    draft.put(service);
    Ok(())
}

/// Whether a change leaves the service's update alone. A new update would forget the failures of an unfinished one, spread a bad
/// release, and make that the one to roll back to.
pub(super) fn is_amendment(before: &Service, spec: &ServiceSpec) -> bool {
    use UpdateState::{Paused, RollbackPaused, Updating};
    let state = before.update.as_ref().map(|update| update.state);
    let is_unfinished = matches!(state, Some(Updating | Paused | RollbackPaused));
    match classify(&before.spec, spec) {
        SpecChange::Handover => true,
        SpecChange::Access => is_unfinished,
        // A scale to 0 stops the update, and one that gathers or spreads unnamed volumes replaces tasks.
        SpecChange::Scale => {
            is_unfinished
                && spec.mode.tasks_at_a_time(1) > 0
                && (before.unnamed_volumes.is_empty()
                    || unnamed::passes_on(spec) == unnamed::passes_on(&before.spec))
        }
        SpecChange::None | SpecChange::Labels | SpecChange::Restart | SpecChange::Release => false,
    }
}

/// Stores the spec of an update. As in Swarm, a job runs again even if its spec stays the same; a scheduled job runs only if the
/// update is forced.
pub(super) fn update(
    draft: &mut Draft,
    before: &Service,
    spec: ServiceSpec,
) -> Result<(), CommandError> {
    if !is_amendment(before, &spec) {
        return release(draft, before, spec, false);
    }
    draft.change(before.id, |service: &mut Service| {
        if let Some(previous) = &mut service.previous {
            copy_label(&mut previous.labels, &spec.labels, Handover::LABEL);
            if spec.mode != before.spec.mode {
                previous.mode = spec.mode;
            }
        }
        set_spec(service, spec);
    });
    Ok(())
}

/// Stores an earlier spec. Its tasks follow the service's rule for rollbacks, and their failure does not bring the later spec back.
pub(super) fn roll_back(
    draft: &mut Draft,
    before: &Service,
    spec: ServiceSpec,
) -> Result<(), CommandError> {
    release(draft, before, spec, true)
}

/// Stores the spec of a restart or a scale, so that a rollback still undoes the last update.
pub(super) fn adjust(
    draft: &mut Draft,
    before: &Service,
    spec: ServiceSpec,
) -> Result<(), CommandError> {
    update(draft, before, spec)?;
    let is_releasing = before.adjusted != before.generation
        && before
            .update
            .as_ref()
            .is_some_and(|it| it.state == UpdateState::Updating);
    // Only an unfinished release may still be rolled back automatically.
    let needs_guard = before.spec.update.failure_action == FailureAction::Rollback && !is_releasing;
    draft.change(before.id, |service: &mut Service| {
        service.previous.clone_from(&before.previous);
        if let Some(previous) = &mut service.previous {
            if service.spec.mode != before.spec.mode {
                previous.mode = service.spec.mode;
            }
            // A rollback of labels alone is not to replace the tasks.
            if previous.task == before.spec.task {
                previous.task.force = service.spec.task.force;
            }
        }
        if needs_guard {
            service.adjusted = service.generation;
        }
    });
    Ok(())
}

/// Ends the update in progress, and begins another.
fn release(
    draft: &mut Draft,
    before: &Service,
    spec: ServiceSpec,
    is_rollback: bool,
) -> Result<(), CommandError> {
    let is_forced = !is_rollback && spec.task.force > before.spec.task.force;
    let spec = api_label::replacing_tasks(&before.spec, spec);
    let (runs, now) = (runs::of(draft, Some(before), &spec)?, draft.time());
    let has_tasks = spec.mode.tasks_at_a_time(1) > 0;
    if is_forced && runs.is_some() && !has_tasks {
        return Err(UpkeepRefusal::Suspended(spec.name).into());
    }
    let update = (is_rollback && !spec.mode.is_job()).then(|| Update {
        state: UpdateState::RollbackStarted,
        started: now,
        ended: None,
        message: "manually requested rollback".to_owned(),
    });
    ports::follow(draft, Some(&before.spec), Some(&spec));
    unnamed::follow_update(draft, before, &spec);
    let had_replicas = before.has_stopped_replicas || before.spec.mode.tasks_at_a_time(1) > 1;
    let has_stopped_replicas = had_replicas && !has_tasks;
    draft.change(before.id, |service: &mut Service| {
        (service.update, service.runs) = (update, runs);
        service.has_stopped_replicas = has_stopped_replicas;
        if service.runs.is_none() || !has_tasks {
            service.iteration += u64::from(spec.mode.is_job());
        } else if is_forced {
            service.start_run(now);
        }
        if spec != service.spec {
            service.generation += 1;
            service.previous = Some(Box::new(set_spec(service, spec)));
        }
    });
    Ok(())
}

/// Returns the replaced spec.
fn set_spec(service: &mut Service, spec: ServiceSpec) -> ServiceSpec {
    if service.canary.is_some() && !are_alike(&spec.task, &service.spec.task) {
        crate::canary::close(service);
    }
    service.has_audit_gap = service.has_audit_gap
        && Policy::of_service(&spec).ok() == Policy::of_service(&service.spec).ok();
    replace(&mut service.spec, spec)
}

/// Removes a service. Its tasks end.
///
/// # Errors
/// When it does not exist.
pub fn remove_service(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    let service = draft.existing::<Service>(id)?;
    remove(draft, &service);
    releases::note_other_client(draft, Some(&service.spec), None);
    Ok(())
}

/// Removes a service, and keeps what the next one with its name, or with one of its ports, gets from it.
pub(super) fn remove(draft: &mut Draft, service: &Service) {
    let spec = &service.spec;
    unnamed::leave(draft, service);
    ties::leave(draft, service);
    leave_named_volumes(draft, service);
    ports::follow(draft, Some(spec), None);
    draft.remove::<Service>(service.id);
}

/// Notes the name of a removed single task in the named volumes that it has written.
fn leave_named_volumes(draft: &mut Draft, service: &Service) {
    if !is_single(&service.spec) || service.has_stopped_replicas {
        return;
    }
    let removed = RemovedService {
        name: service.spec.name.to_string(),
        stack: String::new(),
        program: String::new(),
        time: draft.time(),
        volumes: UnnamedVolumes {
            holder: service.id,
            paths: Vec::new(),
        },
    };
    let written = mounts(&service.spec.task).filter(|mount| !mount.is_read_only);
    let volumes = written.filter_map(|mount| draft.named::<Volume>(mount.volume_name()?));
    for id in Vec::from_iter(volumes.map(|volume| volume.id)) {
        draft.change(id, |volume: &mut Volume| {
            // An unnamed volume can be mounted by its name, too.
            if volume
                .left_by
                .as_ref()
                .is_none_or(|earlier| earlier.volumes.paths.is_empty())
            {
                volume.left_by = Some(removed.clone());
            }
        });
    }
}

/// Refuses a spec that is invalid, that takes what another service has, or that refers to a missing object.
pub(super) fn check(draft: &Draft, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    spec.check()?;
    limits::check(draft, id, spec)?;
    api_label::check(spec)?;
    log::check(draft, id, spec)?;
    super::policy::check_service(draft, spec)?;
    template::check(spec)?;
    super::volume::check_scope(spec)?;
    super::upkeep::check_labels(spec)?;
    check_networks(draft, spec)?;
    addresses::check(draft, id, spec)?;
    check_ports(draft, id, spec)?;
    clients::check(draft, spec)?;
    check_data::<Secret>(draft, &spec.task.process.secrets)?;
    check_data::<Config>(draft, &spec.task.process.configs)
}

fn check_networks(draft: &Draft, spec: &ServiceSpec) -> Result<(), CommandError> {
    let mut seen = BTreeSet::new();
    for used in &spec.task.networks {
        let network = draft.existing::<Network>(used.network)?;
        if network.spec.ingress {
            let name = network.spec.name.to_string();
            return Err(CommandError::ExplicitIngress { name });
        }
        if !seen.insert(network.id) {
            let name = network.spec.name.to_string();
            return Err(CommandError::SameNetwork { name });
        }
    }
    if spec.needs_ingress() && draft.ingress().is_none() {
        return Err(CommandError::NoIngress);
    }
    Ok(())
}

/// Ports in host mode are not checked: the scheduler keeps them apart.
fn check_ports(draft: &Draft, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let ports = spec.endpoint.ports.iter();
    let wanted: BTreeMap<_, _> = ports
        .filter_map(|it| Some(((it.published?, it.protocol), it.mode)))
        .collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let others = draft.port_candidates(wanted.keys().copied()).into_iter();
    for other in others.filter(|other| other.id != id) {
        let unshared = of_tasks(draft, other);
        for (port, protocol, mode) in published(other).chain(unshared.iter().copied()) {
            let ours = wanted.get(&(port, protocol));
            if ours.is_some_and(|ours| {
                [*ours, mode] != [PublishMode::Host; 2]
                    || unshared.contains(&(port, protocol, mode))
            }) {
                return Err(CommandError::PortTaken {
                    port,
                    name: other.spec.name.clone(),
                    service: other.id,
                    mode,
                });
            }
        }
    }
    Ok(())
}

/// Ports that only single tasks of a service have, and the service's that these replace: their nodes answer on both.
fn of_tasks(draft: &Draft, service: &Service) -> Vec<(Port, Protocol, PublishMode)> {
    if !service
        .endpoint
        .ports
        .iter()
        .any(crate::object::Published::is_per_task)
    {
        return Vec::new();
    }
    let tasks = draft
        .tasks_of(service.id)
        .filter(|it| !it.status.state.has_ended());
    tasks
        .flat_map(|it| service.own_ports(&it.endpoint))
        .flat_map(|(it, own)| [it.port, own].map(|port| (port, it.spec.protocol, it.spec.mode)))
        .collect()
}

/// Ports that a service publishes, or is about to.
fn published(service: &Service) -> impl Iterator<Item = (Port, Protocol, PublishMode)> {
    let asked = service.spec.endpoint.ports.iter();
    let asked = asked.filter_map(|it| Some((it.published?, it.protocol, it.mode)));
    let decided = service.endpoint.ports.iter();
    asked.chain(decided.map(|it| (it.port, it.spec.protocol, it.spec.mode)))
}

fn check_data<T: Stored>(draft: &Draft, files: &[DataFile]) -> Result<(), CommandError> {
    let is_missing = |file: &&DataFile| {
        let object = draft.get::<T>(file.id);
        object.and_then(|it| it.name()) != Some(file.name.as_str())
    };
    let missing = files.iter().filter(is_missing);
    let names: Vec<_> = missing.map(|file| file.name.clone()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let kind = T::KIND;
    Err(CommandError::Missing { kind, names })
}

#[cfg(test)]
mod tests;
