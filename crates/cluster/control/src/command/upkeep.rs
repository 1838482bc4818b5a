//! Commands for the work that a cluster does by itself: backups, rebalancing, scheduled jobs.

use model::Id;
use model::spec::ServiceSpec;

use super::{CommandError, UpkeepRefusal};
use crate::backups::{self, Subject};
use crate::draft::Draft;
use crate::object::{BackupSettings, Backups, Cluster, Secret, Service};
use crate::rebalancer::{self, RebalancePlan};
use crate::run_timeout;
use crate::schedule::Schedule;
use crate::state::State;
use crate::volumes::claim::{data_mounts, named_mounts};

pub(super) fn check_labels(spec: &ServiceSpec) -> Result<(), UpkeepRefusal> {
    let limit = run_timeout::stated(spec).map_err(|_| {
        let text = spec.any_label(ServiceSpec::RUN_TIMEOUT);
        UpkeepRefusal::Timeout(text.unwrap_or_default().to_owned())
    })?;
    if limit.is_some() && !spec.mode.is_job() {
        return Err(UpkeepRefusal::TimeoutWithoutJob);
    }
    let of_mounts =
        named_mounts(&spec.task).filter_map(|mount| mount.labels.get(backups::SCHEDULE));
    for expression in of_mounts
        .map(String::as_str)
        .chain(spec.any_label(backups::SCHEDULE))
    {
        Schedule::new(expression, None, crate::Time::default()).map_err(UpkeepRefusal::Schedule)?;
    }
    for label in [backups::COMMAND, backups::LOAD] {
        let of_mounts = data_mounts(&spec.task)
            .filter_map(|it| it.labels.get(label))
            .map(String::as_str);
        if of_mounts
            .chain(spec.any_label(label))
            .any(|it| it.trim().is_empty())
        {
            return Err(UpkeepRefusal::NoCommand(label));
        }
    }
    let is_checked = spec
        .task
        .process
        .health
        .as_ref()
        .is_some_and(|it| it.test.first().is_some_and(|it| it != "NONE"));
    if has_label(spec, backups::LOAD) && !is_checked {
        return Err(UpkeepRefusal::NoHealth);
    }
    let all: [(_, &[_]); 2] = [
        (backups::LABEL, &["true", "false", "allow-empty", "owned"]),
        (rebalancer::LABEL, &["true", "false"]),
    ];
    for (label, known) in all {
        let of_mounts = data_mounts(&spec.task)
            .filter_map(|it| it.labels.get(label))
            .map(String::as_str);
        if let Some(value) = of_mounts
            .chain(spec.any_label(label))
            .find(|it| !known.contains(it))
        {
            return Err(UpkeepRefusal::Label {
                label,
                value: value.to_owned(),
                known,
            });
        }
    }
    Ok(())
}

fn has_label(spec: &ServiceSpec, label: &str) -> bool {
    spec.any_label(label).is_some()
        || data_mounts(&spec.task).any(|it| it.labels.contains_key(label))
}

pub(super) fn warnings(spec: &ServiceSpec) -> Vec<String> {
    let name = &spec.name;
    let has = |label| has_label(spec, label);
    let mut all = Vec::new();
    for (label, other, effect) in [
        (
            ServiceSpec::TIME_ZONE,
            ServiceSpec::SCHEDULE,
            "it has no effect",
        ),
        (
            backups::COMMAND,
            backups::LOAD,
            "its dumps can be restored only by hand",
        ),
    ] {
        if has(label) && !has(other) {
            all.push(format!(
                "{name} has the label {label} without {other}: {effect}"
            ));
        }
    }
    let schedule = spec.any_label(ServiceSpec::SCHEDULE);
    let reason =
        schedule.and_then(|schedule| Schedule::unused_zone(schedule, has(ServiceSpec::TIME_ZONE)));
    all.extend(reason.map(|reason| format!("a time zone of {name} has no effect: {reason}")));
    if let Some(reason) = backups::own_dump_obstacle(spec).filter(|_| has(backups::COMMAND)) {
        all.push(format!(
            "only the files of {name} are backed up, and {} is not used: {reason}",
            backups::COMMAND
        ));
    }
    all
}

/// Begins to move tasks of these services; without names, of all.
///
/// # Errors
/// When one does not exist.
pub fn rebalance(draft: &mut Draft, names: &[String]) -> Result<RebalancePlan, CommandError> {
    let named = names
        .iter()
        .map(|it| draft.find::<Service>(it).map(|it| it.id))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(rebalancer::begin(
        draft,
        |it| named.is_empty() || named.contains(&it),
        |_| true,
    ))
}

/// Enables backups, or changes their settings. Those in another repository stop counting.
///
/// # Errors
/// When a secret is missing.
pub fn enable_backups(
    draft: &mut Draft,
    settings: BackupSettings,
    schedule: Schedule,
) -> Result<(), CommandError> {
    for id in settings.secrets() {
        draft.existing::<Secret>(id)?;
    }
    let id = super::existing(draft)?.id;
    let known = draft
        .cluster()
        .and_then(|it| it.backups.as_deref())
        .cloned();
    let mut backups = known.unwrap_or_else(|| Backups {
        key_seed: Some(draft.new_unlock_key()),
        ..Backups::new(settings.clone(), schedule.clone())
    });
    let is_other = backups.settings.repository_id != settings.repository_id;
    if is_other {
        check_restored(draft)?;
        backups.images = None;
        // Each reader of the earlier repository of the state knows the seed.
        backups.key_seed = Some(draft.new_unlock_key());
        backups.repositories.values_mut().for_each(String::clear);
        let known = backups
            .damaged
            .remove(&settings.repository_id)
            .unwrap_or_default();
        let error = std::mem::replace(&mut backups.check.error, known);
        backups
            .damaged
            .extend((!error.is_empty()).then(|| (backups.settings.repository_id.clone(), error)));
    }
    backups.settings = settings;
    if std::mem::replace(&mut backups.is_enabled, true) {
        backups.schedule.replace(schedule);
    } else {
        (backups.schedule, backups.state.last) = (schedule, None);
    }
    draft.change(id, |it: &mut Cluster| it.backups = Some(Box::new(backups)));
    for subject in backups::subjects(draft).into_iter().filter(|_| is_other) {
        subject.change(draft, |it| {
            it.last = None;
            if subject != Subject::Check {
                it.error.clear();
            }
        });
    }
    backups::note_all_labels(draft);
    Ok(())
}

/// Ends all backups. The repository stays as it is.
///
/// # Errors
/// Outside a cluster, or while it is being restored.
pub fn disable_backups(draft: &mut Draft) -> Result<(), CommandError> {
    let id = super::existing(draft)?.id;
    check_restored(draft)?;
    backups::reset_all(draft);
    draft.change(id, |it: &mut Cluster| {
        it.backups.iter_mut().for_each(|it| it.is_enabled = false)
    });
    Ok(())
}

fn check_restored(state: &State) -> Result<(), UpkeepRefusal> {
    let is_awaited = |subject: &Subject| {
        subject
            .record(state)
            .is_some_and(|record| record.awaits_restore && !record.is_excluded)
    };
    let awaited = backups::subjects(state).into_iter().find(is_awaited);
    awaited.map_or(Ok(()), |subject| {
        Err(UpkeepRefusal::Awaited(subject.name(state).to_owned()))
    })
}

/// Requests backups of these volumes; without names, of everything. Returns their subjects.
///
/// # Errors
/// When backups do not cover one of them.
pub fn request_backups(draft: &mut Draft, names: &[String]) -> Result<Vec<Subject>, CommandError> {
    draft.backups().ok_or(UpkeepRefusal::NoBackups)?;
    if names.is_empty() {
        return Ok(backups::request_all(draft, |_| true));
    }
    let mut subjects = Vec::new();
    for name in names {
        // The name of a volume or the path of a directory alone stands for those of all nodes.
        let copies = draft
            .all::<crate::NodeData>()
            .filter(|data| data.source == *name)
            .map(|data| Subject::Data(data.id));
        let mut named = Vec::from_iter(Subject::named(draft, name).into_iter().chain(copies));
        if named.is_empty() {
            return Err(UpkeepRefusal::Unknown(name.clone()).into());
        }
        named.retain(|subject| subject.is_covered(draft));
        if named.is_empty() {
            return Err(UpkeepRefusal::Excluded(name.clone()).into());
        }
        subjects.extend(
            named
                .into_iter()
                .flat_map(|subject| backups::together(draft, subject)),
        );
    }
    // A restore from nothing finds volumes by the managers' state, and their services in it.
    subjects.push(Subject::State);
    backups::request(draft, &subjects);
    Ok(subjects)
}

pub(super) fn check_secret_removal(draft: &Draft, id: Id) -> Result<(), CommandError> {
    if draft
        .backups()
        .is_some_and(|it| it.settings.secrets().any(|it| it == id))
    {
        return Err(UpkeepRefusal::Secret(draft.existing::<Secret>(id)?.spec.name.clone()).into());
    }
    Ok(())
}
