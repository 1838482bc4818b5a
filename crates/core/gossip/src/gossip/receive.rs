//! Received messages.

use std::time::Instant;

use model::NodeName;

use super::Gossip;
use crate::limits;
use crate::message::{self, Delta, Part};
use crate::pulls::Pull;
use crate::violation::{Violation, ViolationKind};

impl Gossip {
    /// Handles a message of a member.
    ///
    /// # Errors
    ///
    /// When it violates the protocol. It has changed nothing then.
    pub fn handle_message(&mut self, message: &[u8], now: Instant) -> Result<(), Violation> {
        let (sender, parts) = message::read(message)?;
        // The whole message is validated before any part is applied.
        self.check_all(&sender, &parts).map_err(|kind| Violation {
            sender: Some(sender.clone()),
            kind,
        })?;
        // A request for a confirmation is about the records that come with it.
        let (requests, others): (Vec<_>, Vec<_>) = parts
            .into_iter()
            .partition(|part| matches!(part, Part::Confirm { .. }));
        for part in others.into_iter().chain(requests) {
            self.take(&sender, part, now);
        }
        self.proceed(now);
        Ok(())
    }

    fn check_all(&self, sender: &NodeName, parts: &[Part<'_>]) -> Result<(), ViolationKind> {
        if *sender == self.settings.node {
            return Err(ViolationKind::Namesake);
        }
        parts.iter().try_for_each(|part| self.check_part(part))
    }

    fn check_part(&self, part: &Part<'_>) -> Result<(), ViolationKind> {
        match part {
            Part::Tell(delta) if delta.owner == self.settings.node => {
                self.check_own(delta.life.id, delta.held.last())?;
                self.recalled().check(delta)
            }
            Part::Tell(delta) => {
                if self.tables.len() >= limits::TABLES && !self.tables.has(&delta.owner) {
                    return Err(ViolationKind::Limit);
                }
                self.tables.get(&delta.owner).check(delta)
            }
            Part::Held { positions, .. } | Part::Want(positions) => {
                let mut positions = positions.iter();
                positions.try_for_each(|(owner, position)| {
                    let table = self.tables.get(owner);
                    table.check_reach(position.life, position.held.last())
                })
            }
            Part::Applied { life, version } => self.check_own(*life, *version),
            Part::Compare { .. } | Part::Confirm { .. } => Ok(()),
        }
    }

    /// No other node can have versions of this life that this node has not written.
    fn check_own(&self, life: u64, version: u64) -> Result<(), ViolationKind> {
        let own = self.own_table();
        if life == own.life().id && version > own.version() {
            return Err(ViolationKind::Forged);
        }
        Ok(())
    }

    fn take(&mut self, sender: &NodeName, part: Part<'_>, now: Instant) {
        match part {
            Part::Compare { summary, answer } => self.compared(sender, summary, answer),
            Part::Held { scope, positions } => {
                self.note_answer(sender, &positions);
                self.held(sender, scope, &positions, now);
            }
            Part::Want(positions) => {
                self.note_answer(sender, &positions);
                self.give(sender, &positions);
            }
            Part::Tell(delta) if delta.owner == self.settings.node => {
                self.learn_own(sender, &delta, now);
            }
            Part::Tell(delta) => self.learn(sender, &delta, now),
            Part::Confirm { life } => self.confirm_again(sender, life),
            Part::Applied { life, version } => {
                if life == self.own_table().life().id {
                    self.members.applied(sender, version);
                    self.review(sender);
                }
            }
        }
    }

    /// Adds another node's records to a table, and forwards them.
    fn learn(&mut self, sender: &NodeName, delta: &Delta<'_>, now: Instant) {
        let owner = &delta.owner;
        let table = self.tables.get(owner);
        let Some(held) = table.with(delta) else {
            return;
        };
        if self.departed.end_of(owner, delta.life.id).is_some() {
            return;
        }
        let before = table.position();
        let continued = before.life == delta.life.id && held.covers(&before.held);
        let first = if continued {
            before.held.first_missing(&held, 0)
        } else {
            Some(delta.above + 1)
        };
        if self
            .tables
            .change(owner, now, |table| table.merge(delta, held))
        {
            self.note_change();
        }
        self.review(owner);
        if !self.members.contains(owner) {
            self.departed.is_absent(owner, now);
        }
        // A joining node neither forwards the records that it gets, nor confirms them without a request.
        if self.look_for_more(sender, delta, now) {
            self.offer_confirmation(owner);
            if let Some(first) = first {
                self.pass_on(owner, first - 1, now);
            }
        }
    }

    /// Requests later what the sender of a delta has beyond it: that may be on its way. Returns whether other members
    /// may not have received the delta either.
    fn look_for_more(&mut self, sender: &NodeName, delta: &Delta<'_>, now: Instant) -> bool {
        let owner = &delta.owner;
        let theirs = delta.position();
        let missing = self.tables.position(owner).lacks(&theirs);
        if let Some(is_fresh) = self.pulls.answered(owner, sender, missing, now) {
            return is_fresh;
        }
        if missing {
            let due = now + self.settings.pull_delay;
            let pull = Pull::new(sender, &theirs, due);
            self.pulls.add(owner, pull);
        }
        true
    }
}
