//! Acknowledgements: requests for them, and answers.

use std::collections::BTreeSet;
use std::time::Instant;

use model::NodeName;

use super::Gossip;
use crate::confirmers::Confirmers;
use crate::effect::{Channel, Effect, Ticket};
use crate::message::{Part, Writer};

/// Maximum number of members that get a repeated request at a time. More than that are not missing by loss but slow,
/// and requests to all of them would not help.
const ASKED: usize = 128;

impl Gossip {
    /// Requests confirmations of the present own table.
    pub(super) fn ask(&mut self, confirmers: Confirmers, now: Instant) -> Ticket {
        let again = now + self.settings.ask_every;
        let ticket = self.writes.issue(confirmers, now, again);
        self.ask_for(ticket, now);
        ticket
    }

    /// Has the waiting writes from a ticket on wait for the present own table.
    pub(super) fn ask_for(&mut self, first: Ticket, now: Instant) {
        let confirmers = self.writes.confirmers().encode();
        let version = self.tables.change(&self.settings.node, now, |table| {
            table.select(confirmers.as_ref());
            table.ask()
        });
        let writes = self.writes.iter_mut();
        for waiting in writes.filter(|waiting| waiting.ticket >= first) {
            waiting.version = version;
            for (member, applied) in self.members.iter() {
                waiting.review(member, self.tables.get(member), Some(applied));
            }
        }
    }

    /// Updates the waiting writes after a change of one member: of its liveness, its table or its confirmation.
    pub(super) fn review(&mut self, member: &NodeName) {
        for waiting in self.writes.iter_mut() {
            let applied = self.members.applied_by(member);
            waiting.review(member, self.tables.get(member), applied);
        }
    }

    /// When requests are repeated, or a write times out.
    pub(super) fn next_ask(&self) -> Option<Instant> {
        let limit = self.settings.acknowledge_within;
        let tickets = self.writes.iter();
        tickets
            .map(|waiting| waiting.ask.min(waiting.since + limit))
            .min()
    }

    /// Repeats the request to members that have not confirmed in time, with the changes that they may have missed.
    pub(super) fn ask_again(&mut self, now: Instant) {
        let again = now + self.settings.ask_every;
        let due = self.writes.iter_mut().filter(|waiting| waiting.ask <= now);
        let (mut first, mut behind) = (u64::MAX, BTreeSet::new());
        for waiting in due {
            waiting.ask = again;
            first = first.min(waiting.version);
            behind.extend(waiting.behind.iter().take(ASKED).cloned());
        }
        let life = self.own_table().life().id;
        if life == 0 || behind.is_empty() {
            return;
        }
        let mut writer = Writer::new(&self.settings.node, Channel::Datagram);
        writer.add(&Part::Confirm { life });
        self.add_updates(&mut writer, &self.settings.node, Some(first - 1));
        for member in behind.iter().take(ASKED) {
            self.send(member, writer.clone());
        }
    }

    /// Completes the writes that all needed members have applied, and those that have timed out.
    pub(super) fn settle(&mut self, now: Instant) {
        let limit = self.settings.acknowledge_within;
        let over = self
            .writes
            .take(|waiting| now >= waiting.since + limit || waiting.behind.is_empty());
        for waiting in over {
            self.effects.push_back(Effect::Acknowledged {
                ticket: waiting.ticket,
                members: waiting.members(),
                after: now.saturating_duration_since(waiting.since),
                missing: waiting.behind.into_iter().collect(),
            });
        }
    }

    /// Prepares a confirmation of an owner's table, if the owner wants one from this node.
    pub(super) fn offer_confirmation(&mut self, owner: &NodeName) {
        let table = self.tables.get(owner);
        if Confirmers::of(table).includes(self.own_table()) {
            self.confirmations.reached(owner, table);
        }
    }

    /// Confirms changes to their owners.
    pub(super) fn confirm(&mut self) {
        for (owner, life, version) in self.confirmations.take() {
            self.say(&owner, &Part::Applied { life, version }, Channel::Datagram);
        }
    }

    /// Answers an owner that has repeated its request to this node, whatever its record of confirmers says.
    pub(super) fn confirm_again(&mut self, owner: &NodeName, life: u64) {
        self.confirmations.reached(owner, self.tables.get(owner));
        let version = self.confirmations.confirmed(owner, life);
        if version > 0 {
            self.say(owner, &Part::Applied { life, version }, Channel::Datagram);
        }
    }
}
