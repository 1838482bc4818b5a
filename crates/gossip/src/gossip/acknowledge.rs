//! Acknowledgements: requests for them, and answers.

use std::time::Instant;

use model::NodeName;

use super::Gossip;
use crate::effect::{Channel, Effect, Ticket};
use crate::message::{Part, Writer};
use crate::table::Table;

/// Maximum number of members that get a repeated request at a time. More than that are not missing by loss but slow,
/// and requests to all of them would not help.
const ASKED: usize = 128;

impl Gossip {
    /// Requests confirmations of the present own table.
    pub(super) fn ask(&mut self, now: Instant) -> Ticket {
        let node = self.settings.node.clone();
        let version = self.tables.change(&node, now, Table::ask);
        let again = now + self.settings.ask_every;
        self.writes.issue(version, now, again)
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
        let versions = due.map(|waiting| {
            waiting.ask = again;
            waiting.version
        });
        let versions: Vec<_> = versions.collect();
        let life = self.own_table().life().id;
        let (Some(first), Some(last)) = (versions.iter().min(), versions.iter().max()) else {
            return;
        };
        if life == 0 {
            return;
        }
        let mut writer = Writer::new(&self.settings.node, Channel::Datagram);
        writer.add(&Part::Confirm { life });
        self.add_updates(&mut writer, &self.settings.node, Some(first - 1));
        let behind: Vec<_> = self.members.behind(*last).take(ASKED).cloned().collect();
        for member in behind {
            self.send(&member, writer.clone());
        }
    }

    /// Completes the writes that all members have applied, and those that have timed out.
    pub(super) fn settle(&mut self, now: Instant) {
        let limit = self.settings.acknowledge_within;
        let members = &self.members;
        let over = self.writes.take(|waiting| {
            now >= waiting.since + limit || members.behind(waiting.version).next().is_none()
        });
        for waiting in over {
            self.effects.push_back(Effect::Acknowledged {
                ticket: waiting.ticket,
                members: self.members.len(),
                missing: self.members.behind(waiting.version).cloned().collect(),
                after: now.saturating_duration_since(waiting.since),
            });
        }
    }

    /// Confirms changes to their owners.
    pub(super) fn confirm(&mut self) {
        for (owner, life, version) in self.confirmations.take() {
            self.say(&owner, &Part::Applied { life, version }, Channel::Datagram);
        }
    }

    /// Repeats a confirmation for an owner that has repeated its request.
    pub(super) fn confirm_again(&mut self, owner: &NodeName, life: u64) {
        self.confirmations.reached(owner, self.tables.get(owner));
        let version = self.confirmations.confirmed(owner, life);
        if version > 0 {
            self.say(owner, &Part::Applied { life, version }, Channel::Datagram);
        }
    }
}
