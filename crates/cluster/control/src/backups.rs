//! Decides which backups are due, and in which order they run.
//!
//! The leader counts a request in each [`BackupRecord`] at its due time. A driver beside it takes [`next_work`], and answers
//! the requests. Work that ends with its leader is still requested, so the next one repeats it.

mod assessment;
mod node_data;
mod restore;
mod schedule;
mod subject;
mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::{MAX_REPLICAS, Mode, ServiceSpec};

use crate::object::{Backups, LoadState, Service, Slot, Task, TaskState, Volume};
use crate::state::State;
use crate::time::Time;
use crate::volumes::claim::{self, data_mounts};
pub use crate::volumes::sharers;
pub use assessment::{Assessment, BackupState, REPEAT, assess};
pub use node_data::{note_volumes, settle_on};
pub(crate) use restore::awaited_restore;
pub use restore::{RestoreSource, inherit, left_out, lost_together, new_place};
pub use schedule::request;
pub(crate) use schedule::{decide, note_all_labels, request_all, reset_all};
pub(crate) use subject::subjects_among;
pub use subject::{Subject, subjects, together};
pub(crate) use warnings::exclusions;
pub use warnings::{exposed_password, returned_copies, uncovered, unused_labels};

/// `false` leaves data out; `allow-empty` accepts that it has lost all its files, and `owned` that other binds are not covered.
pub const LABEL: &str = "netd.backup";
/// A cron expression that takes the place of the cluster's schedule.
pub const SCHEDULE: &str = "netd.backup.schedule";
/// A command whose output is stored beside the files.
pub const COMMAND: &str = "netd.backup.command";
/// The command that reads such output into an empty volume.
pub const LOAD: &str = "netd.backup.load";

/// An attempt to answer requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// A backup of data at one moment, by its node.
    Save(Id, Vec<Subject>),
    /// A restore of lost data on a node.
    Restore(Id, Vec<Subject>),
    /// A question to all nodes about their data.
    Survey,
    State,
    Retention,
}

impl Work {
    #[must_use]
    pub fn subjects(&self) -> Vec<Subject> {
        match self {
            Self::Save(_, all) | Self::Restore(_, all) => all.clone(),
            Self::Survey => vec![Subject::Survey],
            Self::State => vec![Subject::State],
            Self::Retention => vec![Subject::Retention],
        }
    }

    const fn node(&self) -> Option<Id> {
        match self {
            Self::Save(node, _) | Self::Restore(node, _) => Some(*node),
            Self::Survey | Self::State | Self::Retention => None,
        }
    }
}

impl State {
    /// `None` unless backups are enabled.
    #[must_use]
    pub fn backups(&self) -> Option<&Backups> {
        self.cluster()?
            .backups
            .as_deref()
            .filter(|it| it.is_enabled)
    }
}

/// The work to start beside that which is `running`. A survey comes first, since it finds what has to be backed up together. Then
/// each node does one thing at a time. Retention runs alone, since it locks the repositories.
#[must_use]
pub fn next_work(state: &State, running: &[Work], now: Time) -> Option<Work> {
    let backups = state
        .backups()
        .filter(|_| !running.contains(&Work::Retention) && !running.contains(&Work::Survey))?;
    if backups.survey.is_pending() {
        return Some(Work::Survey);
    }
    let busy_hosts = BTreeSet::from_iter(
        running
            .iter()
            .filter_map(|work| Some(state.node_name(work.node()?))),
    );
    let busy = BTreeSet::from_iter(running.iter().flat_map(Work::subjects));
    let records =
        subject::of_files(state).filter_map(|subject| Some((subject, subject.record(state)?)));
    let mut pending = Vec::from_iter(records.filter(|(_, record)| record.is_pending()));
    pending.sort_by_key(|(_, record)| record.due);
    let work = |subject: Subject, awaits_restore| {
        if awaits_restore {
            let group = lost_together(state, subject);
            let node = restore::target(state, &group, now)
                .filter(|node| !busy_hosts.contains(&state.node_name(*node)))?;
            return Some(Work::Restore(node, group));
        }
        let is_ready = !busy_hosts.contains(&subject.host(state))
            && subject
                .volume(state)
                .is_none_or(|volume| volume.moving.is_none())
            && subject.is_covered(state);
        let node = is_ready.then(|| subject.node(state))??;
        Some(Work::Save(node, together(state, subject)))
    };
    let of_state = backups.state.is_pending().then_some(Work::State);
    let of_files = pending
        .into_iter()
        .filter_map(|(subject, record)| work(subject, record.awaits_restore));
    let mut all = of_state.into_iter().chain(of_files);
    all.find(|work| {
        work.subjects()
            .iter()
            .all(|subject| !busy.contains(subject))
    })
    .or_else(|| (running.is_empty() && backups.retention.is_pending()).then_some(Work::Retention))
}

/// The volumes whose task can load their dump now: with the task, and its command. Also while backups are disabled.
pub fn due_loads(state: &State) -> impl Iterator<Item = (&Arc<Volume>, Id, &str)> {
    let volumes = state
        .cluster()
        .filter(|it| it.backups.is_some())
        .into_iter()
        .flat_map(|_| state.all::<Volume>());
    volumes
        .filter(|it| it.backup.load == LoadState::Due)
        .filter_map(|it| {
            label(state, it, LOAD).and_then(|(command, task)| Some((it, task?, command)))
        })
}

/// Whether a volume is backed up.
fn covers(state: &State, volume: &Volume) -> bool {
    volume.owner.is_some() && !is_opted_out(state, volume)
}

/// One writer's label does not leave out the data of another.
fn is_opted_out(state: &State, volume: &Volume) -> bool {
    let opts_out = |it: &Arc<Service>| own_label(it, &volume.name, LABEL) == Some("false");
    writers(state, volume)
        .map(opts_out)
        .min()
        .unwrap_or(volume.backup.is_opted_out)
}

/// A covered volume with all that a task writes beside it, or beside one of those.
fn group(state: &State, volume: &Arc<Volume>) -> Vec<Arc<Volume>> {
    let mut group = vec![volume.clone()];
    let mut next = 0;
    while let Some(member) = group.get(next).cloned() {
        let of_tasks = member
            .users
            .keys()
            .filter_map(|it| Some(claim::claims(state, state.get::<Task>(*it)?)));
        // A job has no task between its runs.
        let of_slots = writers(state, &member).flat_map(|service| {
            slots(service).map(move |it| {
                [
                    claim::of(service, &service.spec.task, it),
                    claim::shared(service),
                ]
                .concat()
            })
        });
        let together = of_tasks
            .chain(of_slots)
            .filter(|all| all.iter().any(|it| it.writes && it.name == member.name));
        for other in together
            .flatten()
            .filter(|it| it.writes)
            .filter_map(|it| state.named::<Volume>(&it.name))
        {
            if other.owner == volume.owner
                && group.iter().all(|it| it.id != other.id)
                && covers(state, other)
            {
                group.push(other.clone());
            }
        }
        next += 1;
    }
    group
}

/// The reason why no dump can stand for a volume. One task has to write all of it, and to have it alone until it is loaded.
fn dump_obstacle(state: &State, volume: &Volume) -> Option<&'static str> {
    match (&*volume.services, sharers(state, volume).next()) {
        ([], None) => None,
        ([], Some(_)) => Some("several tasks mount it"),
        ([name], None) => {
            let service = state.named::<Service>(name)?;
            let is_ambiguous = service.spec.any_label(COMMAND).is_some()
                && claim::first(service).iter().filter(|it| it.writes).count() > 1;
            own_dump_obstacle(&service.spec).or(is_ambiguous.then_some(
                "its service also has an unnamed volume, so the label belongs on the volume's mount",
            ))
        }
        _ => Some("several services mount it"),
    }
}

pub(crate) fn own_dump_obstacle(spec: &ServiceSpec) -> Option<&'static str> {
    let written = claim::named_mounts(&spec.task)
        .filter(|it| it.writes)
        .count()
        + claim::written_paths(&spec.task).count();
    let is_ambiguous = spec.any_label(COMMAND).is_some() && written > 1;
    let has_subpath = claim::mounts(&spec.task).any(|it| !it.is_read_only && it.subpath.is_some());
    spec.mode
        .is_job()
        .then_some("a job cannot load a dump")
        .or(has_subpath.then_some("a subpath is mounted"))
        .or(is_ambiguous.then_some(
            "its service writes to several mounts, so the label belongs on one of the mounts",
        ))
}

/// Whether a service mounts a device for it. Restored files would hide those of the device.
fn is_on_device(state: &State, volume: &Volume) -> bool {
    let mut services = volume
        .services
        .iter()
        .filter_map(|it| state.named::<Service>(it));
    services.any(|service| {
        data_mounts(&service.spec.task).any(|mount| {
            !mount.options.is_empty()
                && slots(service)
                    .any(|it| mount.name_in(service, it).as_ref() == Some(&volume.name))
        })
    })
}

/// A job with this volume that is in a run of several tasks. Between two of them, its node sees none.
#[must_use]
pub fn job_in_steps<'a>(state: &'a State, volume: &Volume) -> Option<&'a Arc<Service>> {
    let mut services = volume
        .services
        .iter()
        .filter_map(|it| state.named::<Service>(it));
    services.find(|job| {
        let run = || {
            state
                .tasks_of(job.id)
                .filter(|it| it.iteration == job.iteration)
        };
        matches!(job.spec.mode, Mode::ReplicatedJob { total: 2.., .. })
            && run().any(|it| it.is_wanted())
            && run().any(|it| it.node.is_some())
    })
}

fn slots(service: &Service) -> impl Iterator<Item = Slot> + use<> {
    (1..=service.spec.mode.tasks_at_a_time(0).clamp(1, MAX_REPLICAS)).map(Slot::Number)
}

/// The value that a service which writes the volume gives a label, and its task if that runs.
fn label<'a>(state: &'a State, volume: &'a Volume, name: &str) -> Option<(&'a str, Option<Id>)> {
    // Only a task that has the volume alone can load a dump.
    writers(state, volume)
        .filter(|it| {
            name != LOAD
                || volume
                    .services
                    .iter()
                    .any(|own| own == it.spec.name.as_str())
        })
        .find_map(|service| {
            let mut tasks = volume.users.keys().filter_map(|it| state.get::<Task>(*it));
            let task = tasks.find(|it| {
                it.service == service.id && it.is_wanted() && it.status.state == TaskState::Running
            });
            Some((
                own_label(service, &volume.name, name)?,
                task.map(|it| it.id),
            ))
        })
}

fn writers<'a>(state: &'a State, volume: &'a Volume) -> impl Iterator<Item = &'a Arc<Service>> {
    let services = volume
        .services
        .iter()
        .filter_map(|it| state.named::<Service>(it));
    services
        .filter(|it| {
            claim::of_all_slots(it)
                .iter()
                .any(|it| it.writes && it.name == volume.name)
        })
        .chain(sharers(state, volume).filter_map(|(it, writes)| writes.then_some(it)))
}

/// That of the mount, else of the service.
fn own_label<'a>(service: &'a Service, volume: &str, name: &str) -> Option<&'a str> {
    let of_mount = claim::named_mounts(&service.spec.task).find_map(|mount| {
        let value = mount.labels.get(name)?;
        slots(service)
            .any(|it| mount.name_in(service, it).as_deref() == Some(volume))
            .then_some(value.as_str())
    });
    of_mount.or_else(|| service.spec.any_label(name))
}
