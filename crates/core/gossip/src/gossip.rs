//! The engine: a node's copy of all tables, and its messages to members.
//!
//! A change is sent at once to a few members, which forward it ([`spread`]). Once a second each node compares summaries
//! with another one and requests what it has missed ([`compare`]). Owners can request confirmations that a change is
//! applied ([`acknowledge`]). Only its owner changes a table; after a restart the owner continues the table that other
//! members remember ([`own`]).

mod acknowledge;
mod compare;
mod own;
mod receive;
mod spread;
mod survey;

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use model::NodeName;

use self::own::Own;
use self::survey::Survey;
pub use self::survey::{MemberState, OwnerState};
use crate::confirmations::Confirmations;
use crate::confirmers::Confirmers;
use crate::departed::Departed;
use crate::effect::{Channel, Effect, Mark, Ticket};
use crate::limits;
use crate::members::Members;
use crate::message::{Part, Writer};
use crate::pending_writes::PendingWrites;
use crate::pulls::Pulls;
use crate::rng::Rng;
use crate::rumours::Rumours;
use crate::settings::Settings;
use crate::table::{self, Body, Table};
use crate::table_store::{TableStore, Tables};
use crate::tick;

/// Number of members with which a joining node compares at once.
const FIRST: usize = 3;

/// The driver passes in messages, time and changes of members, and executes the [`Effect`]s.
#[derive(Debug)]
pub struct Gossip {
    settings: Settings,
    rng: Rng,
    members: Members,
    departed: Departed,
    tables: TableStore,
    own: Own,
    rumours: Rumours,
    pulls: Pulls,
    writes: PendingWrites,
    confirmations: Confirmations,
    survey: Survey,
    /// Bytes of answers to each member since the last comparison.
    answered: BTreeMap<Option<NodeName>, usize>,
    effects: VecDeque<Effect>,
    /// Whether [`Effect::Changed`] is due.
    changed: bool,
    /// When fresh changes may be sent again.
    tell: Instant,
    /// When to compare with the next member.
    compare: Instant,
}

/// A write exceeds a limit, and has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Keys have 1 to [`limits::KEY`] bytes, and `~confirmers` is the engine's.
    #[error("a key has 1 to {} bytes, and is not `~confirmers`", limits::KEY)]
    Key,
    /// Bodies have at most [`limits::BODY`] bytes.
    #[error("a record has at most {} bytes", limits::BODY)]
    Body,
    /// Tables have at most [`limits::RECORDS`] records.
    #[error("a table has at most {} records", limits::RECORDS)]
    Records,
}

impl Gossip {
    /// An engine without tables and members.
    #[must_use]
    pub fn new(settings: Settings, now: Instant) -> Self {
        let mut rng = Rng::new(settings.seed);
        // At a random time, so that nodes that start together do not compare together.
        let phase = rng.below(256);
        let compare = now + settings.compare_every.mul_f64(phase as f64 / 256.0);
        Self {
            settings,
            rng,
            members: Members::default(),
            departed: Departed::default(),
            tables: TableStore::default(),
            own: Own::new(now),
            rumours: Rumours::default(),
            pulls: Pulls::default(),
            writes: PendingWrites::default(),
            confirmations: Confirmations::default(),
            survey: Survey::default(),
            answered: BTreeMap::new(),
            effects: VecDeque::new(),
            changed: false,
            tell: now,
            compare,
        }
    }

    /// Changes the own table: sets records, or removes those without a body. Unchanged records cost nothing.
    ///
    /// # Errors
    ///
    /// When a limit is exceeded. Nothing has changed then.
    pub fn write(
        &mut self,
        changes: Vec<(String, Option<Body>)>,
        now: Instant,
    ) -> Result<(), WriteError> {
        let before = self.own_table().version();
        self.change(changes, now)?;
        self.pass_on_own(before, now);
        self.proceed(now);
        Ok(())
    }

    /// Changes the own table like [`Gossip::write`], and has live members confirm that they have applied the whole
    /// table, changed or not. [`Effect::Acknowledged`] always returns the ticket.
    ///
    /// # Errors
    ///
    /// When a limit is exceeded. Nothing has changed then.
    pub fn write_and_ask(
        &mut self,
        changes: Vec<(String, Option<Body>)>,
        confirmers: Confirmers,
        now: Instant,
    ) -> Result<Ticket, WriteError> {
        let before = self.own_table().version();
        self.change(changes, now)?;
        let ticket = self.ask(confirmers, now);
        self.pass_on_own(before, now);
        self.proceed(now);
        Ok(ticket)
    }

    fn change(
        &mut self,
        changes: Vec<(String, Option<Body>)>,
        now: Instant,
    ) -> Result<(), WriteError> {
        self.check(&changes)?;
        let own = self.own_table();
        let differs = |(key, body): &(String, Option<Body>)| own.get(key) != body.as_ref();
        if changes.iter().any(differs) {
            let node = self.settings.node.clone();
            self.tables.change(&node, now, |table| {
                for (key, body) in &changes {
                    table.write(key, body.as_ref());
                }
            });
            self.note_change();
        }
        Ok(())
    }

    /// Handles a member that is alive, or alive again.
    pub fn member_up(&mut self, peer: NodeName, now: Instant) {
        if peer == self.settings.node || !self.members.add(peer.clone(), &mut self.rng) {
            return;
        }
        self.departed.is_back(&peer);
        self.review(&peer);
        self.recall(&peer, now);
        // A joining node compares with the first few members. Each of the members present compares with it with a
        // probability that makes about one do so.
        let members = self.members.len();
        if members <= FIRST || self.rng.once_in(members) {
            self.compare(&peer);
        }
        self.proceed(now);
    }

    /// Handles a dead member. Its table is kept.
    pub fn member_down(&mut self, peer: &NodeName, now: Instant) {
        self.members.remove(peer);
        self.review(peer);
        if self.tables.has(peer) {
            self.departed.is_absent(peer, now);
        }
        self.proceed(now);
    }

    /// Handles a member that has left and reports its ended life: see [`Gossip::life`]. The table of that life is
    /// deleted, also if it arrives later.
    pub fn member_left(&mut self, peer: &NodeName, life: u64, now: Instant) {
        if *peer != self.settings.node {
            self.end(peer, life, now);
            self.member_down(peer, now);
        }
    }

    /// Handles everything that is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.compare <= now {
            self.compare = tick::next(self.compare, self.settings.compare_every, now);
            self.answered.clear();
            self.forget_removed(now);
            for owner in self.departed.take(self.settings.remember_dead, now) {
                let life = self.tables.get(&owner).life().id;
                self.end(&owner, life, now);
            }
            for member in self.members.choose(1, &mut self.rng) {
                self.compare(&member);
            }
        }
        self.recall_again(now);
        self.ask_again(now);
        self.proceed(now);
    }

    /// The next time for [`Gossip::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let rumours = self.rumours.next().map(|due| due.max(self.tell));
        let others = [rumours, self.pulls.next(), self.own.next(), self.next_ask()];
        others.into_iter().flatten().chain([self.compare]).min()
    }

    /// The time of the next comparison. Other periodic work shares its wake-ups by starting from it.
    #[must_use]
    pub const fn next_comparison(&self) -> Instant {
        self.compare
    }

    /// The next effect; `None` when there is none.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if std::mem::take(&mut self.changed) {
            return Some(Effect::Changed);
        }
        self.effects.pop_front()
    }

    /// A mark for everything that was received until now. The driver takes it together with the tables, and passes it
    /// to [`Gossip::applied`] once they are applied.
    #[must_use]
    pub const fn mark(&self) -> Mark {
        self.confirmations.mark()
    }

    /// Reports that the tables as of a mark are applied.
    pub fn applied(&mut self, mark: Mark, now: Instant) {
        self.confirmations.applied(mark);
        self.proceed(now);
    }

    /// The tables of all owners, the own one included.
    pub fn tables(&self) -> impl Iterator<Item = (&NodeName, &Table)> {
        self.tables
            .all()
            .iter()
            .map(|(owner, table)| (owner, &**table))
    }

    /// The tables of all owners at this moment.
    #[must_use]
    pub fn snapshot(&self) -> Tables {
        self.tables.all().clone()
    }

    /// Follow-up of every input.
    fn proceed(&mut self, now: Instant) {
        self.pull(now);
        self.send_updates(now);
        self.confirm();
        self.settle(now);
    }

    fn own_table(&self) -> &Table {
        self.tables.get(&self.settings.node)
    }

    /// Records the end of an owner's life, unless a later one is known, and deletes its table.
    fn end(&mut self, owner: &NodeName, life: u64, now: Instant) {
        if self.tables.get(owner).life().id > life {
            return;
        }
        self.departed.has_ended(owner, life, now);
        if !self.tables.remove(owner) {
            return;
        }
        self.rumours.remove(owner);
        self.pulls.remove(owner);
        self.confirmations.remove(owner);
        self.review(owner);
        self.note_change();
    }

    fn note_change(&mut self) {
        self.confirmations.changed();
        self.changed = true;
    }

    fn check(&self, changes: &[(String, Option<Body>)]) -> Result<(), WriteError> {
        let is_key = |key: &str| (1..=limits::KEY).contains(&key.len()) && table::is_public(key);
        if !changes.iter().all(|(key, _)| is_key(key)) {
            return Err(WriteError::Key);
        }
        let bodies = changes.iter().filter_map(|(_, body)| body.as_ref());
        if bodies.into_iter().any(|body| body.len() > limits::BODY) {
            return Err(WriteError::Body);
        }
        if !self
            .own_table()
            .has_room(changes.iter().map(|(key, _)| key))
        {
            return Err(WriteError::Records);
        }
        Ok(())
    }

    /// Sends a message of one part.
    fn say(&mut self, to: &NodeName, part: &Part<'_>, channel: Channel) {
        let mut message = Writer::new(&self.settings.node, channel);
        message.add(part);
        self.send(to, message);
    }

    fn send(&mut self, to: &NodeName, message: Writer) {
        if let Some((message, channel)) = message.finish() {
            self.effects.push_back(Effect::Send {
                to: to.clone(),
                message,
                channel,
            });
        }
    }
}

#[cfg(test)]
mod tests;
