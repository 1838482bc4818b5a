//! The counts of one thread, by route and task. It reads no clock.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use proxy::{Counters, Counts, LATENCY_BOUNDS_MS, RECENT};

/// The precision of the recent counts.
const SLOT: Duration = Duration::from_secs(5);

/// A service, a route and a task.
type Key = (String, String, String);

#[derive(Default)]
pub(crate) struct Ledger {
    accounts: BTreeMap<Key, Account>,
}

#[derive(Default)]
struct Account {
    meter: Rc<Meter>,
    /// Since when neither a table nor a request has the meter.
    unused_since: Option<Instant>,
}

/// The counts of one task on one route.
#[derive(Default)]
pub(crate) struct Meter(RefCell<Window>);

#[derive(Default)]
struct Window {
    /// All that is in no slot any more.
    earlier: Counts,
    /// By their start. A time without requests has none.
    slots: VecDeque<(Instant, Counts)>,
}

impl Ledger {
    pub(crate) fn meter(&mut self, service: &str, route: &str, task: &str) -> Rc<Meter> {
        let key = (service.to_owned(), route.to_owned(), task.to_owned());
        let account = self.accounts.entry(key).or_default();
        account.unused_since = None;
        Rc::clone(&account.meter)
    }

    /// Forgets the counts of tasks and routes that left a minute ago.
    pub(crate) fn sweep(&mut self, now: Instant) {
        self.accounts.retain(|_, account| {
            Rc::strong_count(&account.meter) > 1
                || now < *account.unused_since.get_or_insert(now) + RECENT
        });
    }

    pub(crate) fn report(&mut self, now: Instant) -> Vec<Counters> {
        self.sweep(now);
        let rows = self
            .accounts
            .iter()
            .filter_map(|((service, route, task), account)| {
                let (total, recent) = account.meter.read(now);
                (total.requests > 0).then(|| Counters {
                    service: service.clone(),
                    route: route.clone(),
                    task: task.clone(),
                    total,
                    recent,
                })
            });
        rows.collect()
    }
}

impl Meter {
    pub(crate) fn count_request(&self, latency: Duration, now: Instant) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let bucket = LATENCY_BOUNDS_MS.partition_point(|bound| bound * 1000 < micros);
        self.change(now, |counts| {
            counts.requests += 1;
            counts.latency[bucket] += 1;
            counts.latency_sum_us += micros;
        });
    }

    pub(crate) fn count_error(&self, now: Instant) {
        self.change(now, |counts| counts.errors += 1);
    }

    fn change(&self, now: Instant, change: impl FnOnce(&mut Counts)) {
        let Window { earlier, slots } = &mut *self.0.borrow_mut();
        if slots.back().is_none_or(|(start, _)| *start + SLOT <= now) {
            while let Some((_, counts)) = slots.pop_front_if(|(start, _)| *start + RECENT <= now) {
                add(earlier, &counts);
            }
            slots.push_back((now, Counts::default()));
        }
        if let Some((_, counts)) = slots.back_mut() {
            change(counts);
        }
    }

    /// The total counts, and the recent ones.
    fn read(&self, now: Instant) -> (Counts, Counts) {
        let window = self.0.borrow();
        let (mut total, mut recent) = (window.earlier.clone(), Counts::default());
        for (start, counts) in &window.slots {
            add(&mut total, counts);
            if now < *start + RECENT {
                add(&mut recent, counts);
            }
        }
        (total, recent)
    }
}

/// Adds up the reports of the threads.
pub(crate) fn merge(mut rows: Vec<Counters>) -> Vec<Counters> {
    fn key(row: &Counters) -> (&str, &str, &str) {
        (&row.service, &row.route, &row.task)
    }
    rows.sort_by(|left, right| key(left).cmp(&key(right)));
    rows.dedup_by(|row, sum| {
        let is_same = key(row) == key(sum);
        if is_same {
            add(&mut sum.total, &row.total);
            add(&mut sum.recent, &row.recent);
        }
        is_same
    });
    rows
}

fn add(sum: &mut Counts, counts: &Counts) {
    sum.requests += counts.requests;
    sum.errors += counts.errors;
    sum.latency_sum_us += counts.latency_sum_us;
    for (bucket, count) in sum.latency.iter_mut().zip(counts.latency) {
        *bucket += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_bound() {
        for (micros, bucket) in [
            (0, 0),
            (1000, 0),
            (1001, 1),
            (10_000_000, 12),
            (10_000_001, 13),
        ] {
            let (meter, now) = (Meter::default(), Instant::now());
            meter.count_request(Duration::from_micros(micros), now);
            let (total, _) = meter.read(now);
            assert_eq!((total.latency[bucket], total.latency_sum_us), (1, micros));
        }
    }

    #[test]
    fn recent_counts_cover_a_minute() {
        let (meter, start) = (Meter::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        (0..300).for_each(|second| meter.count_request(Duration::ZERO, at(second)));
        assert_eq!(meter.0.borrow().slots.len(), 12);
        for (second, expected) in [(299, 60), (300, 55), (330, 25), (360, 0)] {
            let (total, recent) = meter.read(at(second));
            assert_eq!((total.requests, recent.requests), (300, expected));
        }
    }

    #[test]
    fn the_counts_of_a_task_that_has_left_stay_for_a_minute() {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        let meter = ledger.meter("web", "a.test/", "web.1");
        meter.count_request(Duration::ZERO, start);
        assert_eq!(ledger.report(start + RECENT * 2)[0].task, "web.1");
        drop(meter);
        assert_eq!(ledger.report(start + RECENT * 3).len(), 1);
        assert_eq!(ledger.report(start + RECENT * 4), []);
    }
}
