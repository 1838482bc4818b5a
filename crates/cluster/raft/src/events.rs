//! Publishes the state and its events.

use std::sync::Arc;

use control::{Event, State};
use tokio::sync::broadcast::WeakSender;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{broadcast, watch};

use crate::host::Host;
use crate::wire::Membership;

/// The state at a log index.
#[derive(Clone, Debug, Default)]
pub struct Committed {
    /// Index of the last applied entry.
    pub index: u64,
    pub state: State,
}

impl Committed {
    /// Migrates data below [`formats::Format::FLOOR`] outside of a log, as a leader would inside one.
    pub fn raise_to_floor(&mut self, host: &dyn Host) {
        if let Some(raise) = control::raise_to_floor(&self.state, host.now(), host.random()) {
            let applied = self.state.apply(raise, self.index);
            applied.expect("it was made for this state");
        }
    }
}

/// An event of the replicated state.
#[derive(Clone, Debug)]
pub enum StateEvent {
    /// A transaction was applied.
    Applied(Arc<[Event]>),
    /// Events were lost, or a snapshot was installed: read the whole state again.
    Lagged,
}

/// Stream of events, in order. [`Log::state`](crate::Log::state) has their changes already.
#[derive(Debug)]
pub struct StateEvents(broadcast::Receiver<StateEvent>);

impl StateEvents {
    pub(crate) fn new(events: &WeakSender<StateEvent>) -> Self {
        let closed = || broadcast::channel(1).1;
        Self(events.upgrade().map_or_else(closed, |it| it.subscribe()))
    }

    /// The next event, if one is waiting.
    pub(crate) fn try_next(&mut self) -> Option<StateEvent> {
        match self.0.try_recv() {
            Ok(event) => Some(event),
            Err(TryRecvError::Lagged(_)) => Some(StateEvent::Lagged),
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
        }
    }

    /// The next event; `None` when the log is closed.
    pub async fn next(&mut self) -> Option<StateEvent> {
        match self.0.recv().await {
            Ok(event) => Some(event),
            Err(RecvError::Lagged(_)) => Some(StateEvent::Lagged),
            Err(RecvError::Closed) => None,
        }
    }
}

/// The state machine's end of the channels.
#[derive(Clone, Debug)]
pub(crate) struct Publisher {
    state: watch::Sender<Committed>,
    membership: watch::Sender<Membership>,
    events: broadcast::Sender<StateEvent>,
}

impl Publisher {
    /// Number of transactions after which a slow receiver loses events.
    const QUEUE: usize = 1024;

    pub(crate) fn new() -> Self {
        Self {
            state: watch::Sender::default(),
            membership: watch::Sender::default(),
            events: broadcast::Sender::new(Self::QUEUE),
        }
    }

    pub(crate) fn publish(&self, now: Committed, events: impl IntoIterator<Item = StateEvent>) {
        self.state.send_replace(now);
        for event in events {
            // There may be no receiver.
            let _ = self.events.send(event);
        }
    }

    pub(crate) fn publish_membership(&self, now: &Membership) {
        if self.membership.borrow().log_id() != now.log_id() {
            self.membership.send_replace(now.clone());
        }
    }

    pub(crate) fn membership(&self) -> watch::Receiver<Membership> {
        self.membership.subscribe()
    }

    pub(crate) fn state(&self) -> watch::Receiver<Committed> {
        self.state.subscribe()
    }

    /// A sender to subscribe with, which does not keep the channel open.
    pub(crate) fn events(&self) -> WeakSender<StateEvent> {
        self.events.downgrade()
    }
}
