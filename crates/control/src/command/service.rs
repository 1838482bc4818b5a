//! Services.

mod addresses;
mod api_label;
mod clients;
mod limits;
pub(super) mod log;
mod runs;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{discriminant, replace};

use model::spec::policy::Policy;
use model::spec::{DataFile, FailureAction, ServiceSpec};
use model::steering::Handover;
use model::{Id, Port, Protocol, PublishMode};

use super::access::copy_restrictions;
use super::{CommandError, check_version};
use crate::draft::Draft;
use crate::object::{Config, Kind, Network, Secret, Service, Stored, Update, UpdateState};
use crate::template;
use crate::volumes::{directories, unnamed};

pub use addresses::BadAddress;
pub use runs::run_job;

/// Source of the new spec in an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollback {
    /// The spec in the request.
    None,
    /// The service's spec before its last change; the one in the request is ignored.
    Previous,
}

/// Creates a service and returns its identifier.
///
/// # Errors
/// When the spec is invalid, its name or a port is taken, or it refers to a missing object.
pub fn create_service(draft: &mut Draft, spec: ServiceSpec) -> Result<Id, CommandError> {
    let id = draft.new_id();
    check(draft, id, &spec)?;
    draft.check_name((Kind::Service, id), spec.name.as_str())?;
    let earlier = unnamed::left_for(draft, &spec).cloned();
    let mut service = Service::new(id, spec);
    service.runs = runs::of(draft, None, &service.spec)?;
    if let Some(earlier) = earlier {
        (service.predecessor, service.unnamed_volumes) = (Some(earlier.holder), earlier.paths);
    }
    super::stack::note_creation(draft, &service.spec);
    draft.put(service);
    Ok(id)
}

/// Changes a service's spec. An update in progress ends, unless only the replicas change. As in Swarm, a job runs again even if its spec stays the same, so
/// this is only for requests of clients. A scheduled job runs only if the update is forced.
///
/// # Errors
/// As for [`create_service`], and when the name or the kind of mode would change.
pub fn update_service(
    draft: &mut Draft,
    id: Id,
    version: u64,
    spec: ServiceSpec,
    rollback: Rollback,
) -> Result<(), CommandError> {
    let before = draft.existing::<Service>(id)?;
    let spec = match rollback {
        Rollback::None => spec,
        Rollback::Previous => {
            let previous = before
                .previous
                .as_deref()
                .filter(|it| !it.is_step_of_move())
                .cloned();
            previous.ok_or(CommandError::NoPrevious { service: id })?
        }
    };
    let is_forced = rollback == Rollback::None && spec.task.force > before.spec.task.force;
    let spec = api_label::replacing_tasks(&before.spec, spec);
    check(draft, id, &spec)?;
    if discriminant(&spec.mode) != discriminant(&before.spec.mode) {
        return Err(CommandError::ModeChange);
    }
    if spec.name != before.spec.name {
        return Err(CommandError::Rename);
    }
    check_version(&*before, version)?;
    let (runs, now) = (runs::of(draft, Some(&before), &spec)?, draft.time());
    if is_forced && runs.is_some() && spec.mode.tasks_at_a_time(1) == 0 {
        return Err(super::UpkeepRefusal::Suspended(spec.name).into());
    }
    let is_rollback = rollback == Rollback::Previous && !spec.mode.is_job();
    let update = is_rollback.then(|| Update {
        state: UpdateState::RollbackStarted,
        started: draft.time(),
        ended: None,
        message: "manually requested rollback".to_owned(),
    });
    if rollback == Rollback::None && leaves_update_alone(&before, &spec) {
        draft.change(id, |service: &mut Service| {
            service
                .previous
                .iter_mut()
                .for_each(|it| it.mode = spec.mode);
            service.spec = spec;
        });
        return Ok(());
    }
    if rollback == Rollback::None && only_hands_over(&before.spec, &spec) {
        draft.change(id, |service: &mut Service| {
            // A rollback must not switch them back.
            if let Some(previous) = &mut service.previous {
                previous.labels.remove(Handover::LABEL);
                let label = spec.labels.get_key_value(Handover::LABEL);
                let label = label.map(|(name, value)| (name.clone(), value.clone()));
                previous.labels.extend(label);
            }
            service.spec = spec;
        });
        return Ok(());
    }
    super::stack::note_ports(draft, &before.spec, Some(&spec));
    if rollback == Rollback::None && only_restricts_release(&before, &spec) {
        draft.change(id, |service: &mut Service| {
            service
                .previous
                .iter_mut()
                .for_each(|it| copy_restrictions(it, &before.spec, &spec));
            // Only a new task gives up a port in host mode.
            let [old, new] = [&before.spec, &spec].map(|it| {
                it.endpoint
                    .ports
                    .iter()
                    .filter(|it| it.mode == PublishMode::Host)
                    .count()
            });
            service.generation += u64::from(old != new);
            service.has_audit_gap &=
                Policy::of_service(&spec).ok() == Policy::of_service(&before.spec).ok();
            service.spec = spec;
        });
        return Ok(());
    }
    unnamed::follow_update(draft, &before, &spec);
    draft.change(id, |service: &mut Service| {
        service.update = update;
        service.runs = runs;
        let has_tasks = spec.mode.tasks_at_a_time(1) > 0;
        if service.runs.is_none() || !has_tasks {
            service.iteration += u64::from(spec.mode.is_job());
        } else if is_forced {
            service.start_run(now);
        }
        if spec == service.spec {
            return;
        }
        service.has_audit_gap = service.has_audit_gap
            && Policy::of_service(&spec).ok() == Policy::of_service(&service.spec).ok();
        service.generation += 1;
        service.previous = Some(Box::new(replace(&mut service.spec, spec)));
    });
    Ok(())
}

/// Restarts or scales a service, so that a rollback still undoes its last update.
///
/// # Errors
/// As for [`update_service`].
pub fn adjust_service(draft: &mut Draft, id: Id, spec: ServiceSpec) -> Result<(), CommandError> {
    let before = draft.existing::<Service>(id)?;
    update_service(draft, id, before.meta.version, spec, Rollback::None)?;
    let is_releasing = before.adjusted != before.generation
        && before
            .update
            .as_ref()
            .is_some_and(|it| it.state == UpdateState::Updating);
    // Only an unfinished release may still be rolled back automatically.
    let needs_guard = before.spec.update.failure_action == FailureAction::Rollback && !is_releasing;
    draft.change(id, |service: &mut Service| {
        service.previous.clone_from(&before.previous);
        if service.spec.mode != before.spec.mode {
            service
                .previous
                .iter_mut()
                .for_each(|it| it.mode = service.spec.mode);
        }
        // A rollback of labels alone is not to replace the tasks.
        if let Some(previous) = service
            .previous
            .as_mut()
            .filter(|it| it.task == before.spec.task)
        {
            previous.task.force = service.spec.task.force;
        }
        if needs_guard {
            service.adjusted = service.generation;
        }
    });
    Ok(())
}

/// Whether a spec only scales a service whose update is unfinished. A new update would forget the failures of that, stop
/// further tasks for a bad release, and make that the one to roll back to.
fn leaves_update_alone(before: &Service, spec: &ServiceSpec) -> bool {
    use UpdateState::{Paused, RollbackPaused, Updating};
    let scaled = ServiceSpec {
        mode: spec.mode,
        docker: spec.docker.clone(),
        ..before.spec.clone()
    };
    let state = before.update.as_ref().map(|it| it.state);
    matches!(state, Some(Updating | Paused | RollbackPaused))
        && spec.mode != before.spec.mode
        && super::volume::has_tasks(spec)
        && *spec == scaled
        && (before.unnamed_volumes.is_empty()
            || unnamed::passes_on(spec) == unnamed::passes_on(&before.spec))
}

/// Whether a spec only switches the ports. That is no release: it neither resumes an update nor changes what a rollback restores.
fn only_hands_over(before: &ServiceSpec, spec: &ServiceSpec) -> bool {
    let rest = |spec: &ServiceSpec| {
        let mut rest = ServiceSpec {
            docker: before.docker.clone(),
            ..spec.clone()
        };
        rest.labels.remove(Handover::LABEL);
        rest
    };
    before.handover() != spec.handover() && rest(before) == rest(spec)
}

/// Whether a spec changes only the restrictions of a service whose update is paused, or may still be rolled back automatically. That must not
/// spread a bad release, and a rollback has to undo the release and keep the change.
pub(super) fn only_restricts_release(before: &Service, spec: &ServiceSpec) -> bool {
    let mut restricted = ServiceSpec {
        docker: spec.docker.clone(),
        ..before.spec.clone()
    };
    copy_restrictions(&mut restricted, &before.spec, spec);
    let state = before.update.as_ref().map(|it| it.state);
    let may_roll_back = state == Some(UpdateState::Updating)
        && before.spec.update.failure_action == FailureAction::Rollback
        && before
            .previous
            .as_ref()
            .is_some_and(|it| it.task != spec.task);
    (may_roll_back
        || matches!(
            state,
            Some(UpdateState::Paused | UpdateState::RollbackPaused)
        ))
        && super::changes_access(&before.spec, spec)
        && restricted == *spec
}

/// Gives a service its spec before the last change.
///
/// # Errors
/// As for [`update_service`], and when it has not changed yet.
pub fn roll_back_service(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    let now = draft.existing::<Service>(id)?;
    let (version, spec) = (now.meta.version, now.spec.clone());
    update_service(draft, id, version, spec, Rollback::Previous).map_err(|error| {
        if matches!(error, CommandError::Missing { .. }) {
            CommandError::PreviousMissing(Box::new(error))
        } else {
            error
        }
    })
}

/// Removes a service. Its tasks end.
///
/// # Errors
/// When it does not exist.
pub fn remove_service(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    let service = draft.existing::<Service>(id)?;
    remove(draft, &service);
    Ok(())
}

/// Removes a service, and notes what a successor in its stack gets from it.
pub(super) fn remove(draft: &mut Draft, service: &Service) {
    unnamed::note_removal(draft, service);
    directories::note_removal(draft, service);
    super::stack::note_ports(draft, &service.spec, None);
    draft.remove::<Service>(service.id);
}

fn check(draft: &Draft, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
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
    super::takeover::check_claims(draft, spec)?;
    super::takeover::check_pins(draft, spec, None)?;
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
    if spec.endpoint.needs_ingress() && draft.ingress().is_none() {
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
    for other in draft.all::<Service>().filter(|other| other.id != id) {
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
