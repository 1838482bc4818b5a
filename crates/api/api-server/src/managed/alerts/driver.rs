//! Records the problems and sends the alerts while this manager is the leader. Any manager reports its own lack of a quorum.
//!
//! The driver runs beside the leader's decisions, and each request in a task of its own, so a slow receiver delays nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use control::alerts::{self, Line, Owed, Step};
use control::problems::{Code, Problem};
use control::{Alert, AlertPurpose, Edge, State, Time};
use model::Id;
use raft::Manager;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::message::{EndedProblem, Message, OpenProblem};
use super::output;
use super::receiver::{self, Failure};
use crate::ThisNode;
use crate::managed::problems;

/// Time between two looks at a state that changes.
const TICK: Duration = Duration::from_secs(1);
/// The same for an unchanged state in which a problem can begin or end.
const SLOW_TICK: Duration = Duration::from_secs(10);

/// Runs until netd ends.
pub async fn run_alerts(agent: ThisNode) {
    let mut managers = agent.manager.clone();
    loop {
        let manager = managers.borrow_and_update().clone();
        agent.quorum_lost.send_replace(None);
        let driving = async {
            match manager {
                Some(manager) => Driver::new(agent.clone(), manager).run().await,
                None => std::future::pending().await,
            }
        };
        if tokio::select! { changed = managers.changed() => changed.is_err(), () = driving => true }
        {
            return;
        }
    }
}

struct Driver {
    agent: ThisNode,
    manager: Manager,
    /// `None` unless this manager is the leader.
    last_look: Option<Look>,
    /// The time of the last tick as the leader. A problem that the last look lacks has begun later.
    last_tick: Time,
    lines: BTreeMap<Id, Line>,
    attempts: JoinSet<Attempt>,
}

/// The problems that the leader has recorded.
struct Look {
    index: u64,
    /// The time of the next look at the same state.
    expiry: Option<Time>,
    problems: Arc<[Problem]>,
    /// Whether these problems had exactly their records.
    is_settled: bool,
}

struct Attempt {
    alert: Arc<Alert>,
    result: Result<(), Failure>,
}

impl Driver {
    fn new(agent: ThisNode, manager: Manager) -> Self {
        Self {
            agent,
            manager,
            last_look: None,
            last_tick: Time(0),
            lines: BTreeMap::new(),
            attempts: JoinSet::new(),
        }
    }

    async fn run(mut self) {
        loop {
            let (has_leader, now) = (self.manager.has_leader(), self.manager.now());
            let lost = *self.agent.quorum_lost.borrow();
            let lost = (!has_leader).then(|| lost.unwrap_or(now));
            self.agent.quorum_lost.send_replace(lost);
            if self.manager.leads() {
                self.look().await;
            } else {
                (self.last_look, self.last_tick) = (None, Time(0));
            }
            let state = self.manager.state();
            self.lines.retain(|id, _| state.get::<Alert>(*id).is_some());
            let mut pause = tick::delay(TICK);
            for alert in state.all::<Alert>().filter(|alert| !alert.is_suspended) {
                if let Some(due) = self.serve(&state, alert, lost).await {
                    pause = pause.min(due.since(self.manager.now()));
                    // A problem may end by time alone before it is due.
                    if let Some(look) = &mut self.last_look {
                        look.expiry = look.expiry.map(|expiry| expiry.min(due));
                    }
                }
            }
            drop(state);
            tokio::select! {
                () = sleep(pause) => {}
                Some(Ok(attempt)) = self.attempts.join_next() => self.finish(attempt),
            }
        }
    }

    /// Brings the records of problems up to date, unless nothing can have changed.
    async fn look(&mut self) {
        let ((index, state), now) = (self.manager.indexed_state(), self.manager.now());
        let not_before = std::mem::replace(&mut self.last_tick, now);
        let is_current =
            |look: &Look| look.index == index && look.expiry.is_none_or(|end| now < end);
        if self.last_look.as_ref().is_some_and(is_current) {
            return;
        }
        let settled = self.last_look.take().filter(|look| look.is_settled);
        let Ok(problems) = problems::find(&self.agent, &self.manager, None).await else {
            return;
        };
        let is_settled = if settled.is_some_and(|look| Arc::ptr_eq(&look.problems, &problems)) {
            true
        } else {
            let recording =
                (self.manager).command(|draft| Ok(alerts::record(draft, &problems, not_before)));
            match recording.await {
                Ok(is_settled) => is_settled,
                Err(error) => return debug!(%error, "the problems are not recorded yet"),
            }
        };
        let tracker = self
            .agent
            .problems
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        // Gossip knows the faults of floating addresses.
        let can_change =
            tracker.depends_on_time() || state.all::<Edge>().any(|edge| !edge.addresses.is_empty());
        self.last_look = Some(Look {
            index,
            expiry: can_change.then(|| now.after(SLOW_TICK)),
            problems,
            is_settled,
        });
    }

    /// Starts the request that a receiver is owed. Returns the time of its next message, if that is known.
    async fn serve(
        &mut self,
        state: &State,
        alert: &Arc<Alert>,
        lost: Option<Time>,
    ) -> Option<Time> {
        let now = self.manager.now();
        let line = self.lines.entry(alert.id).or_default();
        let outage_due = line.outage_due(alert, lost);
        let mut message = Message::empty(&self.agent, state, alert, now);
        if outage_due.is_some_and(|due| due <= now) {
            let isolation = problems::isolation(&self.agent, &self.manager).await;
            let all = problems::find(&self.agent, &self.manager, Some(isolation))
                .await
                .ok()?;
            let is_quorum = |problem: &Problem| problem.code == Code::NoQuorum;
            message.open = OpenProblem::select(&all, is_quorum);
            line.note_outage(all.iter().find(|problem| is_quorum(problem))?.clone());
        }
        let (step, mut recorded) = (line.next(lost.is_none(), now)?, None);
        match (&step, &self.last_look) {
            // The quorum has returned and gone again, and this loss is not due yet.
            (Step::QuorumLost, _) if message.open.is_empty() => return outage_due,
            (Step::QuorumLost, _) => {}
            (Step::QuorumBack(problem, ended), _) => {
                message.ended = vec![EndedProblem::of_problem(problem, *ended)];
            }
            (Step::Recorded, None) => return outage_due,
            (Step::Recorded, Some(look)) => {
                let owed = alerts::owed(state, alert, now);
                let owed = fill(&mut message, alert.id, owed, &look.problems);
                if owed.is_empty() && alert.messages().is_some() {
                    return owed.next;
                }
                recorded = Some(owed);
            }
        }
        let not_before = match alert.purpose {
            AlertPurpose::Heartbeat(period) => now.after(period).before(TICK / 2),
            AlertPurpose::Problems(_) => now,
        };
        line.start(step, not_before);
        let (agent, manager) = (self.agent.clone(), self.manager.clone());
        self.attempts
            .spawn(attempt(agent, manager, alert.clone(), message, recorded));
        None
    }

    fn finish(&mut self, Attempt { alert, result }: Attempt) {
        let line = self.lines.entry(alert.id).or_default();
        let Err(Failure { text, retry_after }) = result else {
            return line.succeed();
        };
        if line.fail(retry_after, self.manager.now()) == 1 {
            warn!(
                alert = alert.name,
                error = text,
                "an alert is not delivered, and is tried again"
            );
        }
    }
}

/// Puts the owed problems into a message. Returns them without those that have ended since they were recorded.
fn fill(message: &mut Message, alert: Id, mut owed: Owed, problems: &[Problem]) -> Owed {
    if owed.is_empty() {
        return owed;
    }
    let keys = BTreeSet::from_iter(owed.open.iter().map(|record| record.key.as_str()));
    message.open = OpenProblem::select(problems, |problem| keys.contains(problem.key.as_str()));
    message.ended = owed
        .ended
        .iter()
        .map(|record| EndedProblem::of_record(record, alert))
        .collect();
    let sent = BTreeSet::from_iter(message.open.iter().map(|open| &open.problem.id));
    owed.open.retain(|record| sent.contains(&record.key));
    owed
}

async fn attempt(
    agent: ThisNode,
    manager: Manager,
    alert: Arc<Alert>,
    mut message: Message,
    recorded: Option<Owed>,
) -> Attempt {
    if alert.messages().is_some_and(|messages| messages.has_output) {
        output::add(&agent, &mut message.open).await;
    }
    let mut result = receiver::deliver(&manager.state(), &alert, &message).await;
    if let Some(owed) = &recorded {
        let delivery = result.as_ref().copied().map_err(|failure| &*failure.text);
        let noting = manager.command(|draft| {
            alerts::note_delivery(draft, alert.id, owed, delivery);
            Ok(())
        });
        // Without its record, the message is sent again.
        let noted = noting
            .await
            .map_err(|error| Failure::from(error.to_string()));
        result = result.and(noted);
    }
    Attempt { alert, result }
}
