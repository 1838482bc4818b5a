//! Decides which receiver hears of which problem, and when.
//!
//! The leader keeps a [`ProblemRecord`] of each problem. A receiver is owed the beginning of a problem that has lasted for its delay,
//! and the end of each such problem. A driver beside the leader sends what is [`owed`], and records the delivery afterwards. So a new
//! leader repeats a message rather than lose it.

mod line;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;

use crate::draft::Draft;
use crate::object::{Alert, AlertFormat, Announcement, Delivery, Meta, ProblemRecord};
use crate::problems::{Code, Problem, is_short, open_records};
use crate::state::State;
use crate::time::Time;
pub use line::{Line, Step};

/// Most records that one transaction changes, and most problems in one message. The next one has the rest.
const MAX_BATCH: usize = 2000;
/// Most problems in one JSON document. Servers limit the size of requests.
const MAX_IN_JSON: usize = 100;
/// Most ended problems that wait for a receiver that fails. The oldest ones are dropped.
const MAX_ENDED: usize = 2000;

/// The contents of a receiver's next message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owed {
    /// Problems that last.
    pub open: Vec<Arc<ProblemRecord>>,
    /// Problems that have ended.
    pub ended: Vec<Arc<ProblemRecord>>,
    /// The time at which a further problem has lasted long enough.
    pub next: Option<Time>,
}

impl Owed {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty()
    }
}

/// Brings the records to the present `problems`. The records were right at the time `not_before`; `Time(0)` if that is unknown.
///
/// Returns whether the problems had exactly their records already. Then no further call is needed until a problem or a record changes.
pub fn record(draft: &mut Draft, problems: &[Problem], not_before: Time) -> bool {
    let (state, now) = (draft.base().clone(), draft.time());
    let mut open = open_records(&state);
    let mut changed = Vec::new();
    for problem in problems {
        let known = open.remove(problem.key.as_str());
        let since = known.map_or(problem.since.max(not_before).min(now), |known| known.since);
        // An effect that outlasts its cause gets the whole delay: it may be about to end, too.
        let alone_since = known.map_or(since, |known| known.alone_since.unwrap_or(now));
        let record = ProblemRecord {
            id: known.map_or_else(|| draft.new_id(), |known| known.id),
            meta: known.map_or_else(Meta::default, |known| known.meta),
            key: problem.key.clone(),
            code: problem.code.name().to_owned(),
            object: problem.object.clone(),
            is_critical: problem.is_critical,
            changed: match known {
                None => since,
                Some(known)
                    if (&*known.code, known.is_critical)
                        == (problem.code.name(), problem.is_critical) =>
                {
                    known.changed
                }
                Some(_) => now,
            },
            since,
            alone_since: problem.effect_of.is_none().then_some(alone_since),
            ended: None,
            announced: known.map_or_else(Vec::new, |known| known.announced.clone()),
            closed: BTreeSet::new(),
        };
        if known.is_none_or(|known| **known != record) {
            changed.push(record);
        }
    }
    let is_settled = changed.is_empty() && state.all::<ProblemRecord>().count() == problems.len();
    // A receiver hears of no end before the service has its tasks, even if their cause to wait has gone.
    open.retain(|key, record| {
        record.announced.is_empty()
            || *key != Code::TasksMissing.key(&record.object)
            || !is_short(&state, &record.object)
    });
    // The last moment at which a problem is known to have lasted.
    let ended = if not_before == Time(0) {
        now
    } else {
        not_before
    };
    changed.extend(open.into_values().map(|record| ProblemRecord {
        ended: Some(ended.max(record.since)),
        ..ProblemRecord::clone(record)
    }));
    for record in changed.into_iter().take(MAX_BATCH) {
        draft.put(record);
    }
    forget_ended(draft);
    is_settled
}

/// Removes the records that no receiver waits for.
fn forget_ended(draft: &mut Draft) {
    let ended = draft
        .all::<ProblemRecord>()
        .filter(|record| record.ended.is_some());
    let (mut awaited, done): (Vec<_>, Vec<_>) =
        ended.partition(|record| draft.all::<Alert>().any(|alert| is_end_owed(alert, record)));
    awaited.sort_by_key(|record| std::cmp::Reverse(record.ended));
    let surplus = awaited.into_iter().skip(MAX_ENDED).chain(done);
    for id in Vec::from_iter(surplus.take(MAX_BATCH).map(|record| record.id)) {
        draft.remove::<ProblemRecord>(id);
    }
}

/// The problems that a receiver has yet to hear of.
#[must_use]
pub fn owed(state: &State, alert: &Alert, now: Time) -> Owed {
    let mut owed = Owed::default();
    for record in state.all::<ProblemRecord>() {
        if record.ended.is_some() {
            owed.ended
                .extend(is_end_owed(alert, record).then(|| record.clone()));
            continue;
        }
        match due(alert, record) {
            Some(due) if due <= now => owed.open.push(record.clone()),
            Some(due) => owed.next = Some(owed.next.map_or(due, |next| next.min(due))),
            None => {}
        }
    }
    owed.ended.sort_by_key(|record| record.ended);
    // A text counts the problems that it leaves out, but a program needs each problem.
    let limit = match alert.messages().map(|messages| messages.format) {
        Some(AlertFormat::Json) => MAX_IN_JSON,
        Some(AlertFormat::Slack | AlertFormat::Ntfy) | None => MAX_BATCH,
    };
    owed.ended.truncate(limit);
    owed.open.truncate(limit - owed.ended.len());
    owed
}

/// The time from which a receiver is owed a message about a problem: the first one, or one for another code or a higher severity.
/// The receiver never hears of effects, or of its own failure.
fn due(alert: &Alert, record: &ProblemRecord) -> Option<Time> {
    let told = || record.announced_by(alert.id);
    let is_known =
        told().any(|told| told.code == record.code && told.is_critical >= record.is_critical);
    if is_known || alert.is_suspended || record.key == Code::AlertFails.key(&alert.name) {
        return None;
    }
    let since = told().next().map_or(Time(0), |_| record.changed);
    let due = since
        .max(record.alone_since?)
        .after(alert.messages()?.after);
    Some(due.max(alert.meta.created))
}

fn is_end_owed(alert: &Alert, record: &ProblemRecord) -> bool {
    let has_lasted = due(alert, record).is_some_and(|due| Some(due) <= record.ended);
    let is_announced = record.announced_by(alert.id).next().is_some();
    (has_lasted || is_announced) && !record.closed.contains(&alert.id)
}

/// Records the result of an attempt to deliver `message`. That is empty for a heartbeat or a test.
pub fn note_delivery(draft: &mut Draft, alert: Id, message: &Owed, result: Result<(), &str>) {
    let (now, error) = (draft.time(), result.err().unwrap_or_default());
    draft.change(alert, |alert: &mut Alert| {
        let same = (alert.delivery.as_ref()).filter(|last| last.error.is_empty() == result.is_ok());
        alert.is_suspended = false;
        alert.delivery = Some(Delivery {
            since: same.map_or(now, |last| last.since),
            error: error.to_owned(),
        });
    });
    if result.is_err() {
        return;
    }
    for sent in &message.open {
        draft.change(sent.id, |record: &mut ProblemRecord| {
            record.announced.push(Announcement {
                alert,
                code: sent.code.clone(),
                is_critical: sent.is_critical,
            });
        });
    }
    for record in &message.ended {
        draft.change(record.id, |record: &mut ProblemRecord| {
            record.closed.insert(alert);
        });
    }
}
