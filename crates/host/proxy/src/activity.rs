//! The activity of a client's connection, which decides which time limit holds for it.
//!
//! Requests only note times here. The connection's one timer looks at them when it fires, so no request sets a timer.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::task::Waker;
use std::time::Instant;

use tokio::task::AbortHandle;

use crate::limits;

pub(crate) struct Activity {
    /// The requests in progress, in the order of their arrival, among some that have ended.
    exchanges: RefCell<Vec<Weak<Exchange>>>,
    running: Cell<usize>,
    /// The same number for the whole thread.
    running_on_thread: Rc<Cell<usize>>,
    idle_since: Cell<Instant>,
    /// Since when an HTTP/1.1 head is due.
    pub(crate) head_since: Cell<Option<Instant>>,
    /// Whether an answer was cut short.
    pub(crate) is_broken: Cell<bool>,
}

/// A request in progress. It ends when its handler and both of its bodies are gone.
pub(crate) struct Exchange {
    pub(crate) activity: Rc<Activity>,
    /// When either side last sent something.
    pub(crate) moved: Cell<Instant>,
    /// Since when the proxy waits for more of the request's body.
    pub(crate) upload_due: Cell<Option<Instant>>,
    /// Since when the client has a part of the answer, and has not asked for the next.
    pub(crate) read_due: Cell<Option<Instant>>,
    /// Whether the request's body broke or a time limit has passed, which is no error of the task.
    pub(crate) has_client_failed: Cell<bool>,
    /// The reader of the request's body, which runs with the connection to the task.
    pub(crate) uploader: Cell<Option<Waker>>,
    /// Its place among the requests of its service: see [`crate::shard::Service::requests`].
    pub(crate) place: Cell<Option<Rc<()>>>,
    /// The task of an HTTP/2 stream.
    stream: Cell<Option<AbortHandle>>,
}

impl Activity {
    pub(crate) fn new(running_on_thread: Rc<Cell<usize>>, now: Instant) -> Rc<Self> {
        Rc::new(Self {
            exchanges: RefCell::default(),
            running: Cell::new(0),
            running_on_thread,
            idle_since: Cell::new(now),
            head_since: Cell::new(None),
            is_broken: Cell::new(false),
        })
    }

    pub(crate) fn begin(self: &Rc<Self>, now: Instant) -> Rc<Exchange> {
        let exchange = Rc::new(Exchange {
            activity: Rc::clone(self),
            moved: Cell::new(now),
            upload_due: Cell::new(None),
            read_due: Cell::new(None),
            has_client_failed: Cell::new(false),
            uploader: Cell::new(None),
            place: Cell::new(None),
            stream: Cell::new(None),
        });
        let mut exchanges = self.exchanges.borrow_mut();
        if exchanges.len() > 2 * self.running.get() {
            exchanges.retain(|earlier| earlier.strong_count() > 0);
        }
        exchanges.push(Rc::downgrade(&exchange));
        self.head_since.set(None);
        self.running.update(|count| count + 1);
        self.running_on_thread.update(|count| count + 1);
        exchange
    }

    /// Names the task of the latest request, so that a stalled stream can end without the connection's others.
    pub(crate) fn attach(&self, stream: AbortHandle) {
        if let Some(exchange) = self.exchanges.borrow().last().and_then(Weak::upgrade) {
            exchange.stream.set(Some(stream));
        }
    }

    /// Notes that bytes have come by HTTP/1.1. Between requests they begin a head.
    pub(crate) fn note_input(&self) {
        if self.is_idle() && self.head_since.get().is_none() {
            self.head_since.set(Some(Instant::now()));
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.running.get() == 0
    }

    pub(crate) fn idle_deadline(&self) -> Option<Instant> {
        self.is_idle().then(|| self.idle_since.get() + limits::IDLE)
    }

    pub(crate) fn head_deadline(&self) -> Option<Instant> {
        self.head_since.get().map(|since| since + limits::HEAD)
    }

    /// Ends the requests whose time has passed, and returns whether there were any.
    pub(crate) fn expire(&self, now: Instant) -> bool {
        let mut late = self.running_exchanges();
        late.retain(|exchange| exchange.deadline() <= now);
        late.iter().for_each(|exchange| exchange.abandon());
        !late.is_empty()
    }

    /// When to look again. Only a head can begin later and be due earlier.
    pub(crate) fn next_check(&self, now: Instant) -> Instant {
        let exchanges = self.running_exchanges();
        (exchanges.iter().map(|exchange| exchange.deadline()))
            .chain(self.idle_deadline())
            .filter(|deadline| *deadline > now)
            .fold(now + limits::STALL, Instant::min)
    }

    /// Ends all requests, because their connection is gone.
    pub(crate) fn abandon(&self) {
        self.running_exchanges()
            .iter()
            .for_each(|exchange| exchange.abandon());
    }

    fn running_exchanges(&self) -> Vec<Rc<Exchange>> {
        self.exchanges
            .borrow()
            .iter()
            .filter_map(Weak::upgrade)
            .collect()
    }
}

impl Exchange {
    fn deadline(&self) -> Instant {
        ([self.upload_due.get(), self.read_due.get()]
            .into_iter()
            .flatten())
        .map(|since| since + limits::STALL)
        .fold(self.moved.get() + limits::SILENCE, Instant::min)
    }

    fn abandon(&self) {
        self.has_client_failed.set(true);
        if let Some(stream) = self.stream.take() {
            stream.abort();
        }
        if let Some(uploader) = self.uploader.take() {
            uploader.wake();
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let activity = &self.activity;
        activity.running.update(|count| count - 1);
        activity.running_on_thread.update(|count| count - 1);
        if activity.is_idle() {
            activity.idle_since.set(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_request_ends_after_a_stall_of_its_client_or_a_long_silence() {
        let start = Instant::now();
        for (upload_due, read_due, limit) in [
            (Some(start), None, limits::STALL),
            (None, Some(start), limits::STALL),
            (None, None, limits::SILENCE),
        ] {
            let activity = Activity::new(Rc::default(), start);
            let (late, other) = (activity.begin(start), activity.begin(start + limit));
            late.upload_due.set(upload_due);
            late.read_due.set(read_due);
            let before = start + limit - Duration::from_secs(1);
            assert!(!activity.expire(before));
            assert_eq!(activity.next_check(before), start + limit);
            assert!(activity.expire(start + limit));
            assert!(late.has_client_failed.get() && !other.has_client_failed.get());
        }
    }

    #[test]
    fn only_input_between_requests_begins_a_head() {
        let activity = Activity::new(Rc::default(), Instant::now());
        let exchange = activity.begin(Instant::now());
        activity.note_input();
        assert_eq!(
            (activity.head_deadline(), activity.idle_deadline()),
            (None, None)
        );
        drop(exchange);
        activity.note_input();
        assert!(activity.head_deadline().is_some() && activity.idle_deadline().is_some());
    }
}
