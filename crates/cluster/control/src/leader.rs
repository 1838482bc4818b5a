//! Decisions of the leader, in a fixed order: each part sees the previous decisions in the [`Draft`]. So one
//! transaction can have a new service, its addresses, its tasks and their nodes.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use model::Id;

use crate::allocator::Allocator;
use crate::ca_rotation;
use crate::draft::Draft;
use crate::enforcer::Enforcer;
use crate::nodes::{Faults, GossipState, Nodes, Silence};
use crate::object::{Description, Kind, Object, Origin, TaskStatus};
use crate::orchestrator;
use crate::ownership::{self, Ownership};
use crate::parts;
use crate::reaper::Reaper;
use crate::rebalancer::Rebalancer;
use crate::reports::Reports;
use crate::restart::Restarts;
use crate::rewind;
use crate::scheduler::Scheduler;
use crate::state::{Event, State, Transaction};
use crate::time::Time;
use crate::timers::Timers;
use crate::updater::Updater;
use crate::upgrade;
use crate::{backups, releases, runs};

/// The decisions of one leader during its term. A new leader starts with a new value, which checks the whole state
/// once, and so does a leader after a refused transaction.
#[derive(Debug)]
pub struct Leader {
    changed: BTreeSet<(Kind, Id)>,
    nodes: Nodes,
    reports: Reports,
    allocator: Allocator,
    enforcer: Enforcer,
    ownership: Ownership,
    restarts: Restarts,
    updater: Updater,
    scheduler: Scheduler,
    reaper: Reaper,
    rebalancer: Rebalancer,
    /// The next runs of jobs.
    runs: Timers,
    /// The deadlines of runs with a time limit.
    run_deadlines: Timers,
    /// The next backups, by the identifier of the cluster or a volume.
    backups: Timers,
    /// The times at which releases count as settled, by the identifiers of their histories.
    releases: Timers,
    /// Whether this leader has migrated the data of format 9.
    has_migrated: bool,
    /// Remaining transactions of a large decision.
    rest: VecDeque<Transaction>,
}

impl Leader {
    /// Starts with a state.
    #[must_use]
    pub fn new(state: &State) -> Self {
        Self {
            changed: state.keys().collect(),
            nodes: Nodes::default(),
            reports: Reports::default(),
            allocator: Allocator::default(),
            enforcer: Enforcer::default(),
            ownership: Ownership::default(),
            restarts: Restarts::default(),
            updater: Updater::default(),
            scheduler: Scheduler::new(backups::awaited_restore),
            reaper: Reaper::default(),
            rebalancer: Rebalancer::default(),
            runs: Timers::default(),
            run_deadlines: Timers::default(),
            backups: Timers::default(),
            releases: Timers::default(),
            has_migrated: false,
            rest: VecDeque::new(),
        }
    }

    /// Handles a node's description at the start of a session.
    pub fn handle_session(
        &mut self,
        node: Id,
        description: Description,
        origin: Origin,
        now: Time,
    ) {
        self.nodes.handle_session(node, description, origin, now);
    }

    /// Returns whether the heartbeat calls for a decision. One that comes in time only defers a deadline.
    pub fn handle_heartbeat(&mut self, node: Id, now: Time) -> bool {
        self.nodes.handle_heartbeat(node, now)
    }

    /// Handles the start of a contact: the node's heartbeats are in time until [`Self::handle_silence`] names the same
    /// number. Returns whether that calls for a decision.
    pub fn handle_contact(&mut self, node: Id, contact: u64, now: Time) -> bool {
        self.nodes.handle_contact(node, contact, now)
    }

    /// Handles the end of a contact.
    pub fn handle_silence(&mut self, node: Id, silence: Silence, now: Time) {
        self.nodes.handle_silence(node, silence, now);
    }

    pub fn handle_leave(&mut self, node: Id) {
        self.nodes.handle_leave(node);
    }

    /// Handles a change of the node's state in gossip.
    pub fn handle_gossip(&mut self, node: Id, gossip: GossipState) {
        self.nodes.handle_gossip(node, gossip);
    }

    /// Handles the status of one of the node's tasks.
    pub fn handle_status(&mut self, node: Id, task: Id, status: TaskStatus) {
        self.reports.insert(node, task, status);
    }

    /// Whether a status would change nothing, as most of those that nodes repeat every minute.
    #[must_use]
    pub fn knows_status(&self, state: &State, node: Id, task: Id, status: &TaskStatus) -> bool {
        self.reports.is_known(state, node, task, status)
    }

    /// Handles a change of the faults that this manager observes in a node.
    pub fn handle_faults(&mut self, node: Id, faults: Faults) {
        self.nodes.handle_faults(node, faults);
    }

    /// Handles a time in which this manager has not run, or a step of its clock: no node is blamed for it.
    pub const fn handle_stall(&mut self, length: Duration) {
        self.nodes.handle_stall(length);
    }

    /// Handles committed changes, including those of other managers.
    pub fn handle_events(&mut self, events: &[Event]) {
        let objects = events
            .iter()
            .filter_map(|event| event.after.as_ref().or(event.before.as_ref()));
        self.changed.extend(objects.map(Object::key));
    }

    /// Handles a refused transaction: everything is decided again. Reports of nodes remain.
    pub fn handle_refusal(&mut self, state: &State) {
        let nodes = std::mem::take(&mut self.nodes);
        let reports = std::mem::take(&mut self.reports);
        let rebalancer = std::mem::take(&mut self.rebalancer);
        *self = Self {
            nodes,
            reports,
            rebalancer,
            ..Self::new(state)
        };
    }

    /// The next transaction to propose. Nothing else is decided until the log has accepted or refused it. `random` is a
    /// random number that is used for nothing else.
    pub fn decide(&mut self, state: &State, now: Time, random: u128) -> Option<Transaction> {
        if let Some(raise) = upgrade::raise_to_floor(state, now, random) {
            return Some(raise);
        }
        if let Some(part) = self.rest.pop_front() {
            return Some(part);
        }
        let changed = std::mem::take(&mut self.changed);
        let mut draft = Draft::with_changes(state, (now, random), changed);
        rewind::decide(&mut draft);
        // A leader of 0.11.0 raises the format and migrates in two steps, and may have ended between them.
        if !std::mem::replace(&mut self.has_migrated, true) {
            upgrade::migrate(&mut draft);
        }
        self.nodes.decide(&mut draft);
        upgrade::decide(&mut draft);
        crate::encryption::automatic::decide(&mut draft);
        ca_rotation::decide(&mut draft);
        self.reports.decide(&mut draft);
        backups::decide(&mut draft, &mut self.backups);
        self.enforcer.decide(&mut draft);
        // Services need addresses before their tasks are created.
        self.allocator.decide(&mut draft);
        runs::start(&mut draft, &mut self.runs);
        orchestrator::decide(&mut draft);
        runs::end(&mut draft);
        self.rebalancer.decide(&mut draft);
        self.ownership.decide(&mut draft);
        self.restarts.decide(&mut draft);
        crate::run_timeout::decide(&mut draft, &mut self.run_deadlines);
        self.updater.decide(&mut draft);
        crate::canary::decide(&mut draft);
        self.allocator.decide(&mut draft);
        self.scheduler.decide(&mut draft);
        for task in self.scheduler.take_crowded() {
            self.allocator.give_own_ports(&mut draft, task);
        }
        crate::endings::decide(&mut draft);
        for stack in releases::decide(&mut draft, &mut self.releases) {
            crate::command::finish_rollback(&mut draft, &stack);
        }
        self.reaper.decide(&mut draft);
        ownership::grant(&mut draft);
        self.rest = parts::of(draft.finish()?);
        self.rest.pop_front()
    }

    /// The time of the next decision without a change of the state.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Time> {
        let due = [
            self.nodes.due(),
            self.ownership.due(),
            self.restarts.due(),
            self.updater.due(),
            self.reaper.due(),
            self.rebalancer.due(),
            self.runs.due(),
            self.run_deadlines.due(),
            self.backups.due(),
            self.releases.due(),
        ];
        due.into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests;
