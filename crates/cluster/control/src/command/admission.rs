//! One function admits every change of a service.
//!
//! [`admit`] completes the stated spec from the cluster's records (`proposal`), checks that it is valid, applies the rules
//! (`refusals`, `notes`), and stores it. Its answer depends only on the state and the request, so a repeated command gets the
//! same one. A plan is an admission on a draft that is thrown away.

mod notes;
mod proposal;
mod refusals;
mod routes;
mod shared_network;
mod takeover;
mod ties;

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use model::Id;
use model::spec::{Mode, ServiceSpec, SwarmClaim};

use self::proposal::Proposal;
use super::finding::Finding;
use super::volume::{FoundCopy, adopt_volumes};
use super::{CommandError, UpkeepRefusal, check_version, firewall, service};
use crate::change::{copy_label, is_same_in_files};
use crate::draft::Draft;
use crate::object::{Kind, Service, UnnamedVolumes};
use crate::releases;
use crate::state::State;

/// A change of one service.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    pub verb: Verb<'a>,
    pub origin: Origin,
    /// Whether the service may leave the directories and volumes that are in the way: `--force-data`.
    pub forces_data: bool,
    pub observed: &'a Observed,
}

/// The author of a request's spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Operator,
    /// The operator, except for the digest of the image: a manager has looked up the tag of a service from a swarm.
    FollowedTag,
    /// `netctl migrate`, which brings a service as it runs in the swarm. The rules judge only new commands.
    Takeover,
}

/// The kind of a request. A `version` is that of the service which the client has seen.
#[derive(Clone, Debug)]
pub enum Verb<'a> {
    Create(ServiceSpec),
    Update {
        id: Id,
        version: u64,
        spec: ServiceSpec,
    },
    /// With `keeps_previous`, a rollback still undoes the last update.
    Scale {
        id: Id,
        replicas: u64,
        keeps_previous: bool,
    },
    /// A rollback still undoes the last update.
    Restart(Id),
    Rollback {
        id: Id,
        version: Option<u64>,
    },
    /// A step of a stack's deploy, whose `files` have these services. Without a change, only `reruns` gives the service new tasks.
    Deploy {
        spec: ServiceSpec,
        files: &'a [ServiceSpec],
        reruns: bool,
    },
    /// A part of a stack's rollback. `unnamed` are the volumes that the service has had in that release.
    Restore {
        spec: ServiceSpec,
        files: &'a [ServiceSpec],
        unnamed: Option<UnnamedVolumes>,
    },
}

/// The facts that only nodes know, as they have answered before the transaction.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The directories of volumes without a record, by the names of the volumes.
    pub copies: BTreeMap<String, Vec<FoundCopy>>,
    /// The names and ports that the dockerd of a takeover has got since its journal was written.
    pub swarm_claims: Vec<SwarmClaim>,
}

/// A change that has been made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    pub id: Id,
    /// Whether the service is new, or has another spec as far as files can state it.
    pub is_changed: bool,
    pub notes: Vec<Finding>,
}

static NOTHING_OBSERVED: Observed = Observed {
    copies: BTreeMap::new(),
    swarm_claims: Vec::new(),
};

impl<'a> From<Verb<'a>> for Request<'a> {
    fn from(verb: Verb<'a>) -> Self {
        Self {
            verb,
            origin: Origin::Operator,
            forces_data: false,
            observed: &NOTHING_OBSERVED,
        }
    }
}

/// Makes a change of a service, or refuses it and leaves the draft as it was.
///
/// # Errors
/// When the spec is invalid, the service has changed meanwhile, or a rule refuses the change.
pub fn admit<'a, R: Into<Request<'a>>>(
    draft: &mut Draft,
    request: R,
) -> Result<Admitted, CommandError> {
    let (request, before) = (request.into(), State::clone(draft));
    let proposal = Proposal::new(&before, &request)?;
    let mut next = draft.clone();
    let id = match &proposal.present {
        Some(present) => present.id,
        None => next.new_id(),
    };
    let unpinned = takeover::follow(&mut next, &proposal, &request);
    check(&next, id, &proposal, &request).map_err(|error| match (error, &request.verb) {
        (error @ CommandError::Missing { .. }, Verb::Rollback { .. }) => {
            CommandError::PreviousMissing(Box::new(error))
        }
        (error, _) => error,
    })?;
    refuse(refusals::before_change(&before, &proposal, &request))?;
    let present = proposal.present.as_ref().map(|present| &present.spec);
    let is_changed = present.is_none_or(|present| !is_same_in_files(present, &proposal.spec));
    let id = store(&mut next, id, &proposal, (&request.verb, is_changed))?;
    next.change(id, |service: &mut Service| {
        service.ties.clone_from(&proposal.ties)
    });
    routes::hand_over(&mut next, &proposal.spec, request.verb.files());
    adopt_volumes(&mut next, id, &request.observed.copies)?;
    firewall::apply_stated(&mut next, &proposal.firewall);
    if proposal.is_of_takeover {
        firewall::keep_open(&mut next, present, &proposal.spec);
    }
    if request.verb.files().is_none() {
        refuse(refusals::after_change(&before, &next, &proposal))?;
        releases::note_other_client(&mut next, present, Some(&proposal.spec));
    }
    let mut notes = notes::of((&before, &next), &proposal, &request.verb, is_changed);
    notes.extend(unpinned);
    *draft = next;
    Ok(Admitted {
        id,
        is_changed,
        notes,
    })
}

/// The spec that [`admit`] would store.
pub(super) fn preview(state: &State, verb: Verb<'_>) -> Result<ServiceSpec, CommandError> {
    Ok(Proposal::new(state, &verb.into())?.spec)
}

fn refuse(refusals: Vec<Finding>) -> Result<(), CommandError> {
    if refusals.is_empty() {
        return Ok(());
    }
    Err(CommandError::NotAdmitted(refusals))
}

/// The checks that Swarm has, too, with its texts.
fn check(
    draft: &Draft,
    id: Id,
    proposal: &Proposal,
    request: &Request<'_>,
) -> Result<(), CommandError> {
    let (spec, is_of_stack) = (&proposal.spec, request.verb.files().is_some());
    let present = proposal.present.as_deref();
    // A deploy leaves an unchanged service alone, also if an earlier release of netd has accepted more than this one.
    if is_of_stack && present.is_some_and(|present| is_same_in_files(&present.spec, spec)) {
        return Ok(());
    }
    service::check(draft, id, spec)?;
    if !proposal.is_of_takeover {
        super::takeover::check_claims(draft, spec, &request.observed.swarm_claims)?;
        super::takeover::check_pin(draft, spec, None)?;
    }
    let Some(present) = present else {
        return Ok(draft.check_name((Kind::Service, id), spec.name.as_str())?);
    };
    if !is_of_stack && has_other_mode(present, spec) {
        return Err(CommandError::ModeChange);
    }
    if spec.name != present.spec.name {
        return Err(CommandError::Rename);
    }
    if let Verb::Update { version, .. }
    | Verb::Rollback {
        version: Some(version),
        ..
    } = request.verb
    {
        check_version(present, version)?;
    }
    Ok(())
}

fn has_other_mode(present: &Service, spec: &ServiceSpec) -> bool {
    discriminant(&spec.mode) != discriminant(&present.spec.mode)
}

/// Returns the identifier of the service, which is a new one if its mode changes.
fn store(
    draft: &mut Draft,
    id: Id,
    proposal: &Proposal,
    (verb, is_changed): (&Verb<'_>, bool),
) -> Result<Id, CommandError> {
    let spec = proposal.spec.clone();
    let Some(present) = proposal.present.as_deref() else {
        let earlier = if let Verb::Restore {
            unnamed: Some(unnamed),
            ..
        } = verb
        {
            Some(unnamed)
        } else {
            proposal.left_volumes(draft)
        };
        return service::create(draft, id, spec, earlier.cloned()).map(|()| id);
    };
    if has_other_mode(present, &spec) {
        return recreate(draft, present, spec, verb);
    }
    let is_restarted = spec.task.force != present.spec.task.force;
    match verb {
        Verb::Deploy { reruns, .. } if !is_changed && !is_restarted => {
            keep(draft, present, &spec, *reruns)
        }
        Verb::Restore { .. } if !is_changed => Ok(()),
        Verb::Rollback { .. } | Verb::Restore { .. } => service::roll_back(draft, present, spec),
        Verb::Restart(_)
        | Verb::Scale {
            keeps_previous: true,
            ..
        } => service::adjust(draft, present, spec),
        Verb::Create(_) | Verb::Update { .. } | Verb::Scale { .. } | Verb::Deploy { .. } => {
            service::update(draft, present, spec)
        }
    }?;
    Ok(id)
}

/// Replaces a stack's service that gets another mode.
fn recreate(
    draft: &mut Draft,
    present: &Service,
    spec: ServiceSpec,
    verb: &Verb<'_>,
) -> Result<Id, CommandError> {
    let is_unscheduled = spec.any_label(ServiceSpec::SCHEDULE).is_none();
    if present.runs.is_some() && is_unscheduled && matches!(verb, Verb::Deploy { .. }) {
        return Err(UpkeepRefusal::Unscheduling(spec.name).into());
    }
    if present.runs.is_some() && !present.is_idle() {
        return Err(UpkeepRefusal::ModeDuringRun(spec.name).into());
    }
    service::remove(draft, present);
    let id = draft.new_id();
    service::create(draft, id, spec, UnnamedVolumes::of(present)).map(|()| id)
}

/// Gives an unchanged service of a stack the login and the dependencies of the files. Neither replaces a task.
fn keep(
    draft: &mut Draft,
    present: &Service,
    wanted: &ServiceSpec,
    reruns: bool,
) -> Result<(), CommandError> {
    let mut spec = present.spec.clone();
    let login = wanted
        .task
        .process
        .container
        .as_ref()
        .and_then(|container| container.login.as_ref());
    if let Some((container, login)) = spec.task.process.container.as_mut().zip(login) {
        container.login = Some(login.clone());
    }
    copy_label(&mut spec.labels, &wanted.labels, ServiceSpec::DEPENDS_ON);
    if reruns {
        spec.task.force = spec.task.force.wrapping_add(u64::from(!spec.mode.is_job()));
        return service::update(draft, present, spec);
    }
    draft.change(present.id, |service: &mut Service| service.spec = spec);
    Ok(())
}

impl<'a> Verb<'a> {
    /// The service as it is, and the spec that the verb states for it.
    ///
    /// # Errors
    /// When the service does not exist, has no previous spec, or cannot be scaled.
    pub fn resolve(
        &self,
        state: &State,
    ) -> Result<(Option<Arc<Service>>, ServiceSpec), CommandError> {
        let (present, spec) = match self {
            Self::Create(spec) => return Ok((None, spec.clone())),
            Self::Deploy { spec, .. } | Self::Restore { spec, .. } => {
                let (present, mut spec) =
                    (state.named::<Service>(spec.name.as_str()), spec.clone());
                spec.task.force =
                    present.map_or(spec.task.force, |present| present.spec.task.force);
                return Ok((present.cloned(), spec));
            }
            Self::Update { id, spec, .. } => (state.existing::<Service>(*id)?, spec.clone()),
            Self::Scale { id, replicas, .. } => {
                let present = state.existing::<Service>(*id)?;
                let mode = scaled(present.spec.mode, *replicas).ok_or(CommandError::GlobalScale)?;
                let spec = ServiceSpec {
                    mode,
                    ..present.spec.clone()
                };
                (present, spec)
            }
            Self::Restart(id) => {
                let present = state.existing::<Service>(*id)?;
                let mut spec = present.spec.clone();
                spec.task.force = spec.task.force.wrapping_add(1);
                (present, spec)
            }
            Self::Rollback { id, .. } => {
                let present = state.existing::<Service>(*id)?;
                let spec = present
                    .previous
                    .as_deref()
                    .cloned()
                    .ok_or(CommandError::NoPrevious { service: *id })?;
                (present, spec)
            }
        };
        Ok((Some(present), spec))
    }

    /// The services of the whole stack, if the request shows them.
    const fn files(&self) -> Option<&'a [ServiceSpec]> {
        match self {
            Self::Deploy { files, .. } | Self::Restore { files, .. } => Some(files),
            Self::Create(_)
            | Self::Update { .. }
            | Self::Scale { .. }
            | Self::Restart(_)
            | Self::Rollback { .. } => None,
        }
    }

    const fn is_rollback(&self) -> bool {
        matches!(self, Self::Rollback { .. } | Self::Restore { .. })
    }

    /// Whether a client has written the spec just now.
    const fn states_spec(&self) -> bool {
        matches!(
            self,
            Self::Create(_) | Self::Update { .. } | Self::Deploy { .. }
        )
    }
}

const fn scaled(mode: Mode, replicas: u64) -> Option<Mode> {
    match mode {
        Mode::Replicated { .. } => Some(Mode::Replicated { replicas }),
        Mode::ReplicatedJob { concurrent, .. } => Some(Mode::ReplicatedJob {
            concurrent,
            total: replicas,
        }),
        Mode::Global | Mode::GlobalJob => None,
    }
}

/// Admits a new service about which nothing is observed, and returns its identifier.
///
/// # Errors
/// As for [`admit`].
pub fn create_service(draft: &mut Draft, spec: ServiceSpec) -> Result<Id, CommandError> {
    Ok(admit(draft, Verb::Create(spec))?.id)
}

/// Admits an update about which nothing is observed.
///
/// # Errors
/// As for [`admit`].
pub fn update_service(
    draft: &mut Draft,
    id: Id,
    version: u64,
    spec: ServiceSpec,
) -> Result<(), CommandError> {
    admit(draft, Verb::Update { id, version, spec }).map(drop)
}

#[cfg(test)]
mod tests;
