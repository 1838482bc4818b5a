//! The leader's loop: receives reports, decides, and proposes one transaction at a time.

use std::time::Duration;

use control::{Leader, NodeState, State, Time};
use model::Id;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::mpsc;
use tokio::task::{block_in_place, yield_now};
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::events::StateEvent;
use crate::leadership::Leadership;
use crate::log::{Log, ProposeError, Unavailable};
use crate::manager::NodeReport;

/// Longest sleep of the loop.
const TICK: Duration = Duration::from_millis(500);
/// A longer round of the loop is a stall: the process was stopped, or has waited for its disk.
const STALL: Duration = Duration::from_secs(1);

/// Decides whenever this manager is the leader.
pub(crate) async fn run(log: Log, mut reports: mpsc::Receiver<NodeReport>) {
    let mut leadership = log.leadership();
    let (mut former, mut early) = (None, None);
    loop {
        let now = leadership.borrow_and_update().clone();
        if let Leadership::Follower(leader) = &now {
            former = Some(leader.id);
        }
        let first = early.take();
        if now.is_leader() {
            debug!("this manager is the leader");
            lead(&log, (&now, former.take()), first, &mut reports).await;
            debug!("this manager is no longer the leader");
        }
        tokio::select! {
            // A node may report before this task knows of the new leadership: `lead` receives such reports.
            biased;
            changed = leadership.changed() => if changed.is_err() {
                return;
            },
            // A follower drops reports: nodes send them to the leader, too. The term may have begun this very moment.
            report = reports.recv() => match report {
                Some(report) => early = Some(report),
                None => return,
            },
        }
    }
}

/// Decides during one term. After another leader in between, this one has to start with the state again: it has missed
/// reports.
async fn lead(
    log: &Log,
    (term, former): (&Leadership, Option<u64>),
    first: Option<NodeReport>,
    reports: &mut mpsc::Receiver<NodeReport>,
) {
    let mut events = log.events();
    let mut leadership = log.leadership();
    let committed = log.state();
    let state = || committed.borrow().state.clone();
    let clock = &log.clock;
    clock.set(&*log.host, state().time());
    let mut leader = Leader::new(&state());
    if let Some((node, time)) = former.and_then(|it| last_heartbeat(log, &state(), it)) {
        leader.handle_heartbeat(node, time);
    }
    if let Some(report) = first {
        handle(&mut leader, report, log);
    }
    // Whether only a tick has ended the last sleep.
    let (mut round, mut is_idle) = (Instant::now(), false);
    while *leadership.borrow_and_update() == *term {
        if clock.follow(&*log.host) {
            warn!("the clock of this host has jumped");
            leader.handle_refusal(&state());
            leader.handle_stall(Duration::MAX);
            is_idle = false;
        }
        // One decision for all changes since the last one.
        while let Some(event) = events.try_next() {
            handle_event(&mut leader, event, state);
            is_idle = false;
        }
        // Before the decision, so that no node is declared down that has just sent a heartbeat.
        while let Ok(report) = reports.try_recv() {
            is_idle &= !handle(&mut leader, report, log);
        }
        // The time is read first: a stall after the check must not count.
        let (present, now) = (state(), clock.now());
        let time = std::mem::replace(&mut round, Instant::now()).elapsed();
        if time > STALL {
            warn!(?time, "the leader has stalled");
            leader.handle_stall(time);
        }
        let has_work =
            !std::mem::take(&mut is_idle) || leader.poll_timeout().is_some_and(|due| due <= now);
        let mut decide = || leader.decide(&present, now, log.host.random());
        // `compute` wakes other threads, which costs more than a decision about nothing.
        let decision = if has_work {
            compute(decide).await
        } else {
            decide()
        };
        drop(present);
        if let Some(transaction) = decision {
            match log.propose(transaction).await {
                Ok(events) => leader.handle_events(&events),
                Err(ProposeError::Refused(_)) => leader.handle_refusal(&state()),
                // Another decision about the whole state would delay the exit.
                Err(ProposeError::Unavailable(Unavailable::Closed)) => return,
                Err(ProposeError::Unavailable(error)) => {
                    warn!(%error, "a decision of the leader may be lost");
                    leader.handle_refusal(&state());
                }
            }
            continue;
        }
        let due = leader.poll_timeout().map(|due| due.since(clock.now()));
        let tick = tick::delay_at(TICK, clock.now().since(Time(0)));
        tokio::select! {
            event = events.next() => match event {
                Some(event) => handle_event(&mut leader, event, state),
                None => return,
            },
            has_report = await_report(&mut leader, reports, log) => if !has_report {
                return;
            },
            () = sleep(due.unwrap_or(tick).clamp(Duration::from_millis(1), tick)) => is_idle = true,
            _ = leadership.changed() => {}
        }
    }
}

/// Hands this thread's other tasks to another one meanwhile. A decision about 50,000 tasks takes a second, and a session
/// that waited behind it would time out. Simulations have one thread only.
async fn compute<T>(work: impl FnOnce() -> T) -> T {
    if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        let result = block_in_place(work);
        // The runtime may have shut down meanwhile: its timers would panic, while this ends the task.
        yield_now().await;
        result
    } else {
        work()
    }
}

/// Handles reports until one calls for a decision; `false` if no more can come.
async fn await_report(
    leader: &mut Leader,
    reports: &mut mpsc::Receiver<NodeReport>,
    log: &Log,
) -> bool {
    while let Some(report) = reports.recv().await {
        if handle(leader, report, log) {
            return true;
        }
    }
    false
}

/// The node of the former leader, and the time of its last message: its loss is then noticed as soon as that of any other
/// node. A slow election does not count in full: a node that only restarts needs time to find this leader. `None` after a
/// longer time without a leader, from which all nodes need time to recover.
fn last_heartbeat(log: &Log, state: &State, former: u64) -> Option<(Id, Time)> {
    const ELECTION: Duration = Duration::from_millis(1500);
    const COUNTED: Duration = Duration::from_millis(400);
    let silence = (*log.leader_seen.borrow())?.elapsed();
    let mut nodes = state.manager_nodes();
    let node = nodes.find(|it| it.manager.as_ref().is_some_and(|it| it.raft == former))?;
    let time = log.clock.now().before(silence.min(COUNTED));
    (silence < ELECTION && node.status.state == NodeState::Ready).then_some((node.id, time))
}

fn handle_event(leader: &mut Leader, event: StateEvent, state: impl Fn() -> State) {
    match event {
        StateEvent::Applied(events) => leader.handle_events(&events),
        StateEvent::Lagged => leader.handle_refusal(&state()),
    }
}

/// Returns whether the report calls for a decision.
fn handle(leader: &mut Leader, report: NodeReport, log: &Log) -> bool {
    let now = log.clock.now();
    match report {
        NodeReport::Description(node, description, origin) => {
            leader.handle_session(node, description, origin, now)
        }
        NodeReport::Heartbeat(node) => return leader.handle_heartbeat(node, now),
        NodeReport::Contact(node, contact) => return leader.handle_contact(node, contact, now),
        NodeReport::Silence(node, silence) => leader.handle_silence(node, silence, now),
        NodeReport::Leave(node) => leader.handle_leave(node),
        NodeReport::Status(node, task, status) => {
            if leader.knows_status(&log.state.borrow().state, node, task, &status) {
                return false;
            }
            leader.handle_status(node, task, status);
        }
        NodeReport::Gossip(node, gossip) => leader.handle_gossip(node, gossip),
        NodeReport::Faults(node, faults) => leader.handle_faults(node, faults),
    }
    true
}
