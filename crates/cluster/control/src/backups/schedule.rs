//! Requests for backups: by the cluster's schedule, by that of a label, and after a failure.

use std::collections::BTreeSet;

use model::Id;

use super::subject::{self, Subject, subjects};
use super::{SCHEDULE, node_data, restore};
use crate::draft::Draft;
use crate::object::{BackupRecord, Cluster, Kind, NodeData, Service, Volume};
use crate::schedule::Schedule;
use crate::state::Key;
use crate::time::Time;
use crate::timers::Timers;
use crate::volumes::claim;

/// Requests the backups that a schedule or a failure calls for.
pub(crate) fn decide(draft: &mut Draft, timers: &mut Timers) {
    node_data::decide(draft);
    note_changed_labels(draft);
    let Some(cluster) = draft
        .cluster()
        .filter(|_| draft.backups().is_some())
        .map(|cluster| cluster.id)
    else {
        *timers = Timers::default();
        return;
    };
    restore::replace_nodes(draft);
    look_for_scheduled_copies(draft);
    let now = draft.time();
    let changed = [Kind::Cluster, Kind::Volume, Kind::NodeData]
        .map(|kind| draft.changed(kind))
        .concat();
    for id in BTreeSet::from_iter(timers.expired(now).chain(changed)) {
        let (subjects, next) = if id == cluster {
            (
                vec![Subject::State, Subject::Survey, Subject::Retention],
                follow_schedule(draft, id),
            )
        } else {
            let subject = if draft.get::<Volume>(id).is_some() {
                Subject::Volume(id)
            } else {
                Subject::Data(id)
            };
            (vec![subject], follow_own_schedule(draft, subject))
        };
        let mut times = vec![next];
        for subject in subjects {
            match subject.record(draft).and_then(|record| record.retry) {
                Some(time) if time <= now => subject.change(draft, |record| record.request(now)),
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
    draft.change(cluster, |cluster: &mut Cluster| {
        cluster.backups = Some(Box::new(backups))
    });
    if is_due {
        request_all(draft, |record| record.schedule.is_none());
        request(draft, &[Subject::Survey]);
    }
    next
}

/// The same for the schedule of a label.
fn follow_own_schedule(draft: &mut Draft, subject: Subject) -> Option<Time> {
    let record = subject
        .record(draft)
        .filter(|record| !record.awaits_restore)?;
    let (before, is_first) = (record.schedule.clone()?, record.last.is_none());
    let (mut schedule, now) = (before.clone(), draft.time());
    if schedule.take_due(now) && subject.is_covered(draft) {
        // A restore from nothing finds data by the managers' state.
        request(
            draft,
            &Vec::from_iter(
                [subject]
                    .into_iter()
                    .chain(is_first.then_some(Subject::State)),
            ),
        );
    }
    let next = schedule.next;
    if schedule != before {
        subject.change(draft, |record| record.schedule = Some(schedule));
    }
    next
}

/// Only nodes know their copies of a volume, and a schedule of a service cannot wait for the cluster's next survey.
fn look_for_scheduled_copies(draft: &mut Draft) {
    let has_copies = |service: &Service| {
        let is_labelled = service.spec.any_label(SCHEDULE).is_some();
        let mut mounts = claim::named_mounts(&service.spec.task);
        mounts.any(|mount| {
            mount.writes
                && !mount.is_claimed(service)
                && (is_labelled || mount.labels.contains_key(SCHEDULE))
        })
    };
    if draft.services_with_changes().into_iter().any(|id| {
        draft
            .get::<Service>(id)
            .is_some_and(|service| has_copies(service))
    }) {
        request(draft, &[Subject::Survey]);
    }
}

pub fn request(draft: &mut Draft, subjects: &[Subject]) {
    let now = draft.time();
    for subject in subjects {
        subject.change(draft, |record| record.request(now));
    }
}

/// Requests the backups of the managers' state and of the covered files whose record `is_meant`, and returns their subjects.
pub(crate) fn request_all(
    draft: &mut Draft,
    is_meant: impl Fn(&BackupRecord) -> bool,
) -> Vec<Subject> {
    let mut all = vec![Subject::State, Subject::Retention];
    for subject in Vec::from_iter(subject::of_files(draft)) {
        let (is_meant, is_awaited) = subject.record(draft).map_or((false, false), |record| {
            (is_meant(record), record.awaits_restore)
        });
        if subject.is_covered(draft) {
            all.extend(is_meant.then_some(subject));
        } else if !is_awaited {
            subject.change(draft, BackupRecord::reset);
        }
    }
    request(draft, &all);
    all
}

/// Forgets all requests and failures, but not the damage of the repository.
pub(crate) fn reset_all(draft: &mut Draft) {
    for subject in subjects(draft)
        .into_iter()
        .filter(|subject| *subject != Subject::Check)
    {
        subject.change(draft, BackupRecord::reset);
    }
}

/// Brings all records in line with the labels.
pub(crate) fn note_all_labels(draft: &mut Draft) {
    for subject in Vec::from_iter(subject::of_files(draft)) {
        note_labels(draft, subject);
    }
}

fn note_changed_labels(draft: &mut Draft) {
    let services = Vec::from_iter(
        draft
            .changed(Kind::Service)
            .into_iter()
            .filter_map(|id| draft.get::<Service>(id)),
    );
    let claims = services.iter().flat_map(|service| {
        claim::of_all_slots(service)
            .into_iter()
            .chain(claim::shared(service))
    });
    let volumes = claims.filter_map(|claim| Some(draft.named::<Volume>(&claim.name)?.id));
    let data = services.iter().flat_map(|service| {
        let all = draft.candidates::<NodeData>(Key::Service(service.spec.name.as_str()));
        all.filter(|data| {
            data.services
                .iter()
                .any(|name| name == service.spec.name.as_str())
        })
        .map(|data| data.id)
    });
    let volumes = volumes
        .chain(draft.changed(Kind::Volume))
        .map(Subject::Volume);
    for subject in BTreeSet::from_iter(
        volumes.chain(data.chain(draft.changed(Kind::NodeData)).map(Subject::Data)),
    ) {
        note_labels(draft, subject);
    }
}

/// Notes the schedule of a label, and keeps the wish to leave files out beyond the removal of their writers.
fn note_labels(draft: &mut Draft, subject: Subject) {
    let Some(before) = subject.record(draft) else {
        return;
    };
    let mut record = before.clone();
    record.is_opted_out = subject
        .volume(draft)
        .is_some_and(|volume| super::is_opted_out(draft, volume))
        || subject
            .data(draft)
            .is_some_and(|data| node_data::is_opted_out(draft, data));
    let zone = draft
        .backups()
        .filter(|_| !record.is_opted_out)
        .map(|backups| backups.schedule.zone.as_str());
    let wanted = zone.and_then(|zone| Some((subject.label(draft, SCHEDULE)?.0.trim(), zone)));
    if wanted
        != record
            .schedule
            .as_ref()
            .map(|schedule| (&*schedule.expression, &*schedule.zone))
    {
        record.schedule = wanted.and_then(|(expression, zone)| {
            Schedule::new(expression, Some(zone), draft.time()).ok()
        });
    }
    match subject {
        _ if record == *before => {}
        // Also before backups are enabled.
        Subject::Volume(id) => draft.change(id, |volume: &mut Volume| volume.backup = record),
        Subject::Data(id) => draft.change(id, |data: &mut NodeData| data.backup = record),
        Subject::State | Subject::Survey | Subject::Retention | Subject::Check => {}
    }
}
