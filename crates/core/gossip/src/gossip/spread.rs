//! Dissemination of fresh changes.

use std::time::Instant;

use model::NodeName;

use super::Gossip;
use crate::effect::Channel;
use crate::limits;
use crate::message::{Part, Scope, Writer};
use crate::versions::Versions;

impl Gossip {
    /// Queues the changes of a table above a version.
    pub(super) fn pass_on(&mut self, owner: &NodeName, above: u64, now: Instant) {
        let times = 1 + self.settings.repetitions;
        self.rumours.add(owner, above, times, now);
    }

    /// Sends due updates, in one datagram to each of a few members. Updates that do not fit wait.
    pub(super) fn send_updates(&mut self, now: Instant) {
        if now < self.tell || self.rumours.next().is_none_or(|due| now < due) {
            return;
        }
        if self.members.len() == 0 {
            // A joining node compares tables instead.
            self.rumours.clear();
            return;
        }
        let mut writer = Writer::new(&self.settings.node, Channel::Datagram);
        let due = self.rumours.due(now);
        let told = due.take_while(|(owner, above)| self.add_updates(&mut writer, owner, *above));
        let told: Vec<_> = told.map(|(owner, _)| owner.clone()).collect();
        let own = told.contains(&self.settings.node);
        for owner in told {
            self.rumours
                .mark_sent(&owner, now + self.settings.repeat_every);
        }
        self.tell = now + self.settings.pace;
        let fan_out = if own {
            self.settings.first_fan_out
        } else {
            self.settings.fan_out
        };
        for member in self.members.choose(fan_out, &mut self.rng) {
            self.send(&member, writer.clone());
        }
    }

    /// Adds the changes of a table above a version to a message. Without a version, or without room, it only adds the
    /// position: a node that lacks the changes requests them. So the more there is to send, the less is sent twice.
    /// Returns false if there is no room for the position either.
    pub(super) fn add_updates(
        &self,
        writer: &mut Writer,
        owner: &NodeName,
        above: Option<u64>,
    ) -> bool {
        let table = self.tables.get(owner);
        let delta = above.map(|above| {
            let known = Versions::up_to(above);
            table.since(owner, &known, limits::DATAGRAM)
        });
        let whole = delta.filter(|delta| Some(delta.above) == above);
        if whole.is_some_and(|delta| writer.add(&Part::Tell(delta))) {
            return true;
        }
        writer.add(&Part::Held {
            scope: Scope::Fresh,
            positions: vec![(owner.clone(), table.position())],
        })
    }
}
