//! Records the problems and sends the alerts while this manager is the leader. Any manager reports its own lack of a quorum.
//!
//! The driver runs beside the leader's decisions, and each request in a task of its own, so a slow receiver delays nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use control::alerts::{self, Owed};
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
/// The pause after a failure doubles up to this time. A receiver may ask for a longer one.
const MAX_PAUSE: Duration = Duration::from_mins(1);
const MAX_ASKED_PAUSE: Duration = Duration::from_mins(10);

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
    problems: Vec<Problem>,
}

/// The requests to one receiver.
#[derive(Default)]
struct Line {
    is_busy: bool,
    failures: u32,
    /// The end of the pause after a failure, or the time of the next heartbeat.
    not_before: Time,
    /// A loss of the quorum that this receiver is owed, or whose end it is owed. No log could store that.
    outage: Option<Outage>,
}

struct Outage {
    problem: Problem,
    is_announced: bool,
    ended: Option<Time>,
}

/// The subject of a request.
enum Content {
    /// Problems with records; none for a heartbeat.
    Recorded(Owed),
    QuorumLost,
    QuorumBack,
}

struct Attempt {
    alert: Arc<Alert>,
    content: Content,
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
        self.last_look = None;
        let Ok(problems) = problems::find(&self.agent, &self.manager, None).await else {
            return;
        };
        let recording = self.manager.command(|draft| {
            alerts::record(draft, &problems, not_before);
            Ok(())
        });
        if let Err(error) = recording.await {
            return debug!(%error, "the problems are not recorded yet");
        }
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
        let outage_due = lost
            .zip(alert.messages())
            .map(|(since, messages)| since.after(messages.after));
        if let Some(outage) = &mut line.outage {
            outage.ended = lost.is_none().then(|| outage.ended.unwrap_or(now));
        }
        let needs_outage = line
            .outage
            .as_ref()
            .is_none_or(|outage| !outage.is_announced)
            && outage_due.is_some_and(|due| due <= now);
        let mut message = Message::empty(&self.agent, state, alert, now);
        if needs_outage {
            let isolation = problems::isolation(&self.agent, &self.manager).await;
            let all = problems::find(&self.agent, &self.manager, Some(isolation))
                .await
                .ok()?;
            let is_quorum = |problem: &Problem| problem.code == Code::NoQuorum;
            message.open = OpenProblem::select(&all, is_quorum);
            line.outage = all.into_iter().find(is_quorum).map(|problem| Outage {
                problem,
                is_announced: false,
                ended: None,
            });
        }
        if line.is_busy || now < line.not_before {
            return None;
        }
        let ended_outage = line
            .outage
            .as_ref()
            .and_then(|outage| Some((&outage.problem, outage.ended?)));
        let content = if needs_outage {
            Content::QuorumLost
        } else if let Some((problem, ended)) = ended_outage {
            message.ended = vec![EndedProblem::of_problem(problem, ended)];
            Content::QuorumBack
        } else if let Some(look) = &self.last_look {
            let owed = fill(
                &mut message,
                alert.id,
                alerts::owed(state, alert, now),
                &look.problems,
            );
            match alert.purpose {
                AlertPurpose::Heartbeat(period) => {
                    line.not_before = now.after(period).before(TICK / 2)
                }
                AlertPurpose::Problems(_) if owed.is_empty() => return owed.next,
                AlertPurpose::Problems(_) => {}
            }
            Content::Recorded(owed)
        } else {
            return outage_due.filter(|due| *due > now);
        };
        line.is_busy = true;
        let (agent, manager) = (self.agent.clone(), self.manager.clone());
        self.attempts
            .spawn(attempt(agent, manager, alert.clone(), message, content));
        None
    }

    fn finish(
        &mut self,
        Attempt {
            alert,
            content,
            result,
        }: Attempt,
    ) {
        let (line, now) = (self.lines.entry(alert.id).or_default(), self.manager.now());
        line.is_busy = false;
        if let Err(Failure { text, retry_after }) = result {
            if line.failures == 0 {
                warn!(
                    alert = alert.name,
                    error = text,
                    "an alert is not delivered, and is tried again"
                );
            }
            let pause = (TICK * 2_u32.pow(line.failures.min(8))).min(MAX_PAUSE);
            line.not_before = now.after(pause.max(retry_after.min(MAX_ASKED_PAUSE)));
            line.failures = line.failures.saturating_add(1);
            return;
        }
        line.failures = 0;
        match (content, &mut line.outage) {
            (Content::QuorumLost, Some(outage)) => outage.is_announced = true,
            (Content::QuorumBack, outage) => *outage = None,
            (Content::QuorumLost | Content::Recorded(_), _) => {}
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
    content: Content,
) -> Attempt {
    if alert.messages().is_some_and(|messages| messages.has_output) {
        output::add(&agent, &mut message.open).await;
    }
    let mut result = receiver::deliver(&manager.state(), &alert, &message).await;
    if let Content::Recorded(owed) = &content {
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
    Attempt {
        alert,
        content,
        result,
    }
}
