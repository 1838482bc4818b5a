//! The node's own table: its continuation after a restart, and the end of removals.
//!
//! The table is not sent before other members have reported what they know of it. Then unchanged records keep their
//! versions, and need not be sent again.

use std::time::Instant;

use model::NodeName;

use super::Gossip;
use crate::effect::Channel;
use crate::message::{Delta, Part, Position};
use crate::table::Table;

/// Number of members that get a request at a time.
const ASKED: usize = 3;

/// Number of requests without an answer after which the node starts a new table.
const ROUNDS: u32 = 3;

/// State of the own table besides its records.
#[derive(Debug)]
pub(super) struct Own {
    /// Present until the table is published.
    recall: Option<Recall>,
    /// Start of the present life.
    begun: Instant,
    /// A version and the time at which it was the last one: later, removals up to it are forgotten.
    old: (u64, Instant),
}

/// The table from before the start, as members know it.
#[derive(Debug, Default)]
struct Recall {
    table: Table,
    /// The last known life.
    life: u64,
    /// Numbers of requests and answers in this round.
    asked: usize,
    answers: usize,
    rounds: u32,
    /// End of the round.
    due: Option<Instant>,
}

impl Own {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            recall: Some(Recall::default()),
            begun: now,
            old: (0, now),
        }
    }

    /// When the next members get a request.
    pub(super) fn next(&self) -> Option<Instant> {
        self.recall.as_ref()?.due
    }
}

impl Gossip {
    /// The node's present life, or before its start the last known one; 0 if there is none.
    #[must_use]
    pub fn life(&self) -> u64 {
        self.recalled().life().id
    }

    /// Requests a member's copy of the own table, if it is still needed.
    pub(super) fn recall(&mut self, from: &NodeName, now: Instant) {
        let round = 3 * self.settings.pull_delay;
        let recall = self.own.recall.as_mut();
        let Some(recall) = recall.filter(|recall| recall.asked < ASKED) else {
            return;
        };
        recall.asked += 1;
        recall.due.get_or_insert(now + round);
        let position = recall.table.position();
        self.want_own(from, position);
    }

    /// The own table as members know it, while it is needed.
    pub(super) fn recalled(&self) -> &Table {
        let recall = self.own.recall.as_ref();
        recall.map_or_else(|| self.own_table(), |recall| &recall.table)
    }

    /// Ends a round: sends requests to other members, or starts with the known table.
    pub(super) fn recall_again(&mut self, now: Instant) {
        let recall = self.own.recall.as_mut();
        let Some(recall) = recall.filter(|recall| recall.due.is_some_and(|due| due <= now)) else {
            return;
        };
        recall.rounds += 1;
        if recall.answers > 0 || recall.rounds == ROUNDS {
            self.begin(now);
            return;
        }
        recall.asked = 0;
        recall.due = None;
        for member in self.members.choose(ASKED, &mut self.rng) {
            self.recall(&member, now);
        }
    }

    /// Handles another node's records of the own table.
    pub(super) fn learn_own(&mut self, sender: &NodeName, delta: &Delta<'_>, now: Instant) {
        let theirs = delta.position();
        let Some(recall) = &mut self.own.recall else {
            self.hear_of_own(&theirs, now);
            return;
        };
        if let Some(held) = recall.table.with(delta) {
            recall.table.merge(delta, held);
        }
        let mine = recall.table.position();
        if mine.lacks(&theirs) {
            self.want_own(sender, mine);
        } else {
            self.begin(now);
        }
    }

    /// Handles another node's position in the own table.
    pub(super) fn hear_of_own(&mut self, theirs: &Position, now: Instant) {
        if let Some(recall) = &mut self.own.recall {
            recall.life = recall.life.max(theirs.life);
            let nothing = theirs.life == 0 || theirs.is_ended();
            recall.answers += usize::from(nothing);
            if nothing && recall.answers >= recall.asked {
                self.begin(now);
            }
            return;
        }
        // The member remembers a life that was unknown at the start, or believes that this one has ended. A new life
        // starts only after a while: another node with the same name may do the same.
        let mine = self.tables.position(&self.settings.node).life;
        let doubted = theirs.life > mine || theirs.life == mine && theirs.is_ended();
        if doubted && now >= self.own.begun + self.settings.compare_every {
            self.live(self.own_table().clone(), theirs.life, now);
        }
    }

    /// Forgets removals that are old enough to have reached all members.
    pub(super) fn forget_removed(&mut self, now: Instant) {
        let table = self.own_table();
        let time = if table.removed() > self.settings.most_removed {
            self.settings.acknowledge_within
        } else {
            self.settings.remember_removed
        };
        if self.own.recall.is_some() || now < self.own.old.1 + time {
            return;
        }
        let version = table.version();
        let (floor, _) = std::mem::replace(&mut self.own.old, (version, now));
        if self.own_table().has_removed(floor) {
            let node = self.settings.node.clone();
            self.tables
                .change(&node, now, |table| table.forget_removed(floor));
            self.pass_on(&node, version, now);
        }
    }

    fn want_own(&mut self, from: &NodeName, position: Position) {
        let positions = vec![(self.settings.node.clone(), position)];
        self.say(from, &Part::Want(positions), Channel::Reliable);
    }

    /// Starts with the table that members have returned.
    fn begin(&mut self, now: Instant) {
        if let Some(recall) = self.own.recall.take() {
            self.live(recall.table, recall.life, now);
        }
    }

    /// Starts a life that continues a table, and follows another life.
    fn live(&mut self, known: Table, after: u64, now: Instant) {
        let after = after.max(known.life().id) >> 32;
        // Two lives that continue the same one at the same time differ by a random number.
        let id = (after + 1) << 32 | self.rng.number() >> 32;
        let node = self.settings.node.clone();
        let above = self
            .tables
            .change(&node, now, |table| table.begin(id, known));
        self.own.begun = now;
        self.own.old = (self.own_table().version(), now);
        let first = self.writes.iter().next().map(|waiting| waiting.ticket);
        if let Some(first) = first {
            self.ask_for(first, now);
        }
        self.pass_on_own(above, now);
    }

    /// Publishes the changes of the own table above a version, if there are any and it is time.
    pub(super) fn pass_on_own(&mut self, above: u64, now: Instant) {
        let own = self.own_table();
        if own.version() > above && own.life().id > 0 {
            self.pass_on(&self.settings.node.clone(), above, now);
        }
    }
}
