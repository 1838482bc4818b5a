//! Decides which backups are due, and in which order they run.
//!
//! The leader counts a request in each [`BackupRecord`] at its due time. A driver beside it takes [`next_work`], and answers
//! the requests. Work that ends with its leader is still requested, so the next one repeats it.

mod restore;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::{MAX_REPLICAS, Mode, ServiceSpec};

use crate::draft::Draft;
use crate::object::{
    BackupRecord, Backups, Cluster, Kind, LoadState, NodeVolumes, Service, Slot, Task, TaskState,
    Volume,
};
use crate::state::State;
use crate::time::Time;
use crate::timers::Timers;
use crate::volumes::claim::{self, data_mounts};
pub use restore::{RestoreSource, inherit, left_out, lost_group, new_owner};

/// `false` leaves a volume out; `allow-empty` accepts one that has lost all its files, and `owned` that other files are not covered.
pub const LABEL: &str = "netd.backup";
/// A command whose output is stored beside the files.
pub const COMMAND: &str = "netd.backup.command";
/// The command that reads such output into an empty volume.
pub const LOAD: &str = "netd.backup.load";

/// The thing that a record is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Volume(Id),
    State,
    Retention,
    Check,
}

impl Subject {
    #[must_use]
    pub fn record(self, state: &State) -> Option<&BackupRecord> {
        Some(match self {
            Self::Volume(id) => &state.get::<Volume>(id)?.backup,
            Self::State => &state.backups()?.state,
            Self::Retention => &state.backups()?.retention,
            Self::Check => &state.backups()?.check,
        })
    }

    /// Changes the record, unless backups have never been enabled.
    pub fn change(self, draft: &mut Draft, change: impl FnOnce(&mut BackupRecord)) {
        let Some(mut cluster) = draft.cluster().map(|it| Cluster::clone(it)) else {
            return;
        };
        let Some(backups) = cluster.backups.as_mut() else {
            return;
        };
        match self {
            Self::Volume(id) => return draft.change(id, |it: &mut Volume| change(&mut it.backup)),
            Self::State => change(&mut backups.state),
            Self::Retention => change(&mut backups.retention),
            Self::Check => change(&mut backups.check),
        }
        draft.put(cluster);
    }
}

/// An attempt to answer requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Work {
    /// A backup of volumes at one moment, by their owner.
    Save(Id, Vec<Arc<Volume>>),
    /// A restore of lost volumes on a node.
    Restore(Id, Vec<Arc<Volume>>),
    State,
    Retention,
}

impl Work {
    #[must_use]
    pub fn subjects(&self) -> Vec<Subject> {
        match self {
            Self::Save(_, all) | Self::Restore(_, all) => {
                all.iter().map(|it| Subject::Volume(it.id)).collect()
            }
            Self::State => vec![Subject::State],
            Self::Retention => vec![Subject::Retention],
        }
    }

    const fn node(&self) -> Option<Id> {
        match self {
            Self::Save(node, _) | Self::Restore(node, _) => Some(*node),
            Self::State | Self::Retention => None,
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

/// Requests the backups that the schedule or a failure calls for.
pub(crate) fn decide(draft: &mut Draft, timers: &mut Timers) {
    let now = draft.time();
    note_labels(draft);
    let Some(cluster) = draft
        .cluster()
        .filter(|_| draft.backups().is_some())
        .map(|it| it.id)
    else {
        *timers = Timers::default();
        return;
    };
    restore::replace_nodes(draft);
    let changed = [Kind::Cluster, Kind::Volume]
        .map(|it| draft.changed(it))
        .concat();
    for id in BTreeSet::from_iter(timers.expired(now).chain(changed)) {
        let (subjects, mut times) = if id == cluster {
            (
                vec![Subject::State, Subject::Retention],
                vec![follow_schedule(draft, id)],
            )
        } else {
            (vec![Subject::Volume(id)], Vec::new())
        };
        for subject in subjects {
            match subject.record(draft).and_then(|it| it.retry) {
                Some(time) if time <= now => subject.change(draft, |it| it.request(now)),
                later => times.push(later),
            }
        }
        timers.set(id, times.into_iter().flatten().min());
    }
}

/// Returns its next time.
fn follow_schedule(draft: &mut Draft, cluster: Id) -> Option<Time> {
    let mut backups = draft.backups()?.clone();
    let is_due = backups.schedule.take_due(draft.time());
    let next = backups.schedule.next;
    draft.change(cluster, |it: &mut Cluster| {
        it.backups = Some(Box::new(backups))
    });
    if is_due {
        request_all(draft);
    }
    next
}

/// Those of all owned volumes, and of the cluster.
#[must_use]
pub fn subjects(state: &State) -> Vec<Subject> {
    let volumes = state.all::<Volume>().filter(|it| it.owner.is_some());
    volumes
        .map(|it| Subject::Volume(it.id))
        .chain([Subject::State, Subject::Retention, Subject::Check])
        .collect()
}

/// Forgets all requests and failures, but not the damage of the repository.
pub(crate) fn reset_all(draft: &mut Draft) {
    for subject in subjects(draft)
        .into_iter()
        .filter(|it| *it != Subject::Check)
    {
        subject.change(draft, BackupRecord::reset);
    }
}

pub(crate) fn request_all(draft: &mut Draft) -> Vec<Subject> {
    let (mut subjects, now) = (vec![Subject::State, Subject::Retention], draft.time());
    for volume in Vec::from_iter(draft.all::<Volume>().cloned()) {
        if covers(draft, &volume) {
            subjects.push(Subject::Volume(volume.id));
        } else if !volume.backup.awaits_restore {
            Subject::Volume(volume.id).change(draft, BackupRecord::reset);
        }
    }
    subjects
        .iter()
        .for_each(|it| it.change(draft, |it| it.request(now)));
    subjects
}

/// The work to start beside that which is `running`: one on each node, and retention alone, since it locks the repository.
#[must_use]
pub fn next_work(state: &State, running: &[Work], now: Time) -> Option<Work> {
    let backups = state
        .backups()
        .filter(|_| !running.contains(&Work::Retention))?;
    let is_free = |node| running.iter().all(|it| it.node() != Some(node));
    let busy = BTreeSet::from_iter(running.iter().flat_map(Work::subjects));
    let mut pending = Vec::from_iter(state.all::<Volume>().filter(|it| it.backup.is_pending()));
    pending.sort_by_key(|it| it.backup.due);
    let work = |volume: &Arc<Volume>| {
        if volume.backup.awaits_restore {
            let group = lost_group(state, volume);
            return restore::target(state, &group, now)
                .filter(|it| is_free(*it))
                .map(|it| Work::Restore(it, group));
        }
        let owner = volume
            .owner
            .filter(|it| is_free(*it) && volume.moving.is_none() && covers(state, volume))?;
        Some(Work::Save(owner, group(state, volume)))
    };
    let of_state = backups.state.is_pending().then_some(Work::State);
    let mut all = of_state
        .into_iter()
        .chain(pending.into_iter().filter_map(work));
    all.find(|it| it.subjects().iter().all(|it| !busy.contains(it)))
        .or_else(|| {
            (running.is_empty() && backups.retention.is_pending()).then_some(Work::Retention)
        })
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
#[must_use]
pub fn covers(state: &State, volume: &Volume) -> bool {
    volume.owner.is_some() && !is_opted_out(state, volume)
}

/// One writer's label does not leave out the data of another.
fn is_opted_out(state: &State, volume: &Volume) -> bool {
    let opts_out = |it: &Arc<Service>| own_label(it, volume, LABEL) == Some("false");
    writers(state, volume)
        .map(opts_out)
        .min()
        .unwrap_or(volume.backup.is_opted_out)
}

/// The global services and those with replicas that mount a volume, each with whether it writes. No record lists them.
pub fn sharers<'a>(
    state: &'a State,
    volume: &'a Volume,
) -> impl Iterator<Item = (&'a Arc<Service>, bool)> {
    state.all::<Service>().filter_map(|service| {
        let same = claim::shared(service)
            .into_iter()
            .filter(|it| it.name == volume.name);
        Some((service, same.map(|it| it.writes).max()?))
    })
}

/// Keeps the wish of a volume's writers beyond their removal.
fn note_labels(draft: &mut Draft) {
    let services = draft
        .changed(Kind::Service)
        .into_iter()
        .filter_map(|it| draft.get::<Service>(it));
    let claims = services
        .filter(|it| claim::writes_any(it))
        .flat_map(|it| claim::of_all_slots(it));
    let volumes = claims.filter_map(|it| Some(draft.named::<Volume>(&it.name)?.id));
    for id in Vec::from_iter(volumes.chain(draft.changed(Kind::Volume))) {
        if draft
            .get::<Volume>(id)
            .is_some_and(|it| is_opted_out(draft, it) != it.backup.is_opted_out)
        {
            draft.change(id, |it: &mut Volume| it.backup.is_opted_out ^= true);
        }
    }
}

/// A covered volume with all that a task writes beside it, or beside one of those.
#[must_use]
pub fn group(state: &State, volume: &Arc<Volume>) -> Vec<Arc<Volume>> {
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
#[must_use]
pub fn dump_obstacle(state: &State, volume: &Volume) -> Option<&'static str> {
    match (&*volume.services, sharers(state, volume).next()) {
        ([], None) => None,
        ([], Some(_)) => Some("several tasks mount it"),
        ([name], None) => {
            let service = state.named::<Service>(name)?;
            let is_ambiguous = service.spec.any_label(COMMAND).is_some()
                && claim::first(service).iter().filter(|it| it.writes).count() > 1;
            own_dump_obstacle(&service.spec).or(is_ambiguous.then_some(
                "its service also has an unnamed volume, so the label belongs on the mount",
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
        .or(is_ambiguous
            .then_some("its service writes to several mounts, so the label belongs on one of them"))
}

/// Whether a service mounts a device for it. Restored files would hide those of the device.
#[must_use]
pub fn is_on_device(state: &State, volume: &Volume) -> bool {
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

/// A sentence for each copy that a returning node has set aside, since its volume was recovered elsewhere.
#[must_use]
pub fn returned_copies(state: &State) -> Vec<String> {
    let copies = state
        .all::<NodeVolumes>()
        .filter(|it| !state.is_down(it.id))
        .flat_map(|node| node.names.iter().map(|it| (node.id, it)));
    let sentence = |(node, copy): (Id, &String)| {
        let volume = state
            .named::<Volume>(copy.rsplit_once(".old-")?.0)
            .filter(|it| {
                it.superseded.iter().any(|it| it.node == node) && it.owner != Some(node)
            })?;
        Some(format!(
            "volume {0} was recovered, and a copy {0}.old-… on {1} may have newer files",
            volume.name,
            state.node_name(node)
        ))
    };
    BTreeSet::from_iter(copies.filter_map(sentence))
        .into_iter()
        .collect()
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
#[must_use]
pub fn label<'a>(
    state: &'a State,
    volume: &'a Volume,
    name: &str,
) -> Option<(&'a str, Option<Id>)> {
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
            Some((own_label(service, volume, name)?, task.map(|it| it.id)))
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
fn own_label<'a>(service: &'a Service, volume: &Volume, name: &str) -> Option<&'a str> {
    let of_mount = data_mounts(&service.spec.task).find_map(|mount| {
        let value = mount.labels.get(name)?;
        slots(service)
            .any(|it| mount.name_in(service, it).as_ref() == Some(&volume.name))
            .then_some(value.as_str())
    });
    of_mount.or_else(|| service.spec.any_label(name))
}

/// A warning for each volume whose backups a new spec of its service ends.
pub(crate) fn exclusions(state: &State, spec: &ServiceSpec) -> Vec<String> {
    if state.backups().is_none() {
        return Vec::new();
    }
    let service = state.service_with(spec);
    let claims = claim::of_all_slots(&service)
        .into_iter()
        .filter(|it| it.writes);
    let volumes = claims
        .filter_map(|it| state.named::<Volume>(&it.name))
        .filter(|it| it.backup.last.is_some() && covers(state, it));
    volumes
        .filter(|volume| {
            writers(state, volume)
                .map(AsRef::as_ref)
                .filter(|it| it.spec.name != spec.name)
                .chain([&service])
                .all(|it| own_label(it, volume, LABEL) == Some("false"))
        })
        .map(|it| format!("{LABEL}=false ends the backups of volume {}", it.name))
        .collect()
}

/// A sentence for each volume whose command is not used.
#[must_use]
pub fn unused_commands(state: &State) -> Vec<String> {
    let all = state
        .all::<Volume>()
        .filter(|it| covers(state, it) && label(state, it, COMMAND).is_some());
    all.filter_map(|it| {
        Some(format!(
            "only the files of volume {} are backed up, and {COMMAND} is not used: {}",
            it.name,
            dump_obstacle(state, it)?
        ))
    })
    .collect()
}

/// A sentence for each service that writes data without an owner, unless a label says that this does not matter.
#[must_use]
pub fn uncovered(state: &State) -> Vec<String> {
    let of_service = |service: &Arc<Service>| {
        let task = &service.spec.task;
        let mounts = data_mounts(task).filter(|it| {
            it.writes
                && it
                    .labels
                    .get(LABEL)
                    .is_none_or(|it| it != "false" && it != "owned")
        });
        let volumes = mounts.filter(|it| {
            let owner = it
                .name_in(service, Slot::Number(1))
                .and_then(|it| state.volume_owner(&it));
            !it.is_claimed(service)
                || owner.is_none() && state.tasks_of(service.id).any(|it| it.node.is_some())
        });
        let is_single = matches!(service.spec.mode, Mode::Replicated { replicas: 0 | 1 });
        let unnamed = service
            .unnamed_volumes
            .iter()
            .filter(|_| !is_single)
            .map(String::as_str);
        let places = Vec::from_iter(
            volumes
                .map(|it| it.name)
                .chain(claim::written_paths(task))
                .chain(unnamed),
        )
        .join(", ");
        (!places.is_empty() && !matches!(service.spec.any_label(LABEL), Some("false" | "owned")))
            .then(|| {
                format!(
                    "backups cover only volumes with an owner, and not these files of {}: {places}",
                    service.spec.name
                )
            })
    };
    state.all::<Service>().filter_map(of_service).collect()
}
