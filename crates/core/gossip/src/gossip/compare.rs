//! Anti-entropy: comparison of tables, and requests for missing records.
//!
//! The answer to a different summary has the latest changes of the other side, which in most cases are the difference.
//! Otherwise a node with many tables adds its own latest changes, which may still be on their way. Only if those are not
//! the difference either, all positions follow. Records are only sent on request here, and each node requests what it
//! lacks from one member at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::NodeName;

use super::Gossip;
use crate::effect::Channel;
use crate::limits;
use crate::message::{Part, Position, Scope, Writer};
use crate::pulls::Pull;

/// Maximum number of bytes that a member gets as answers between two comparisons. Further requests are not answered.
const ANSWERS: usize = 16 * limits::MESSAGE;

/// Maximum number of messages for one request: as many as the driver sends to a member at a time. The rest is requested
/// again.
const PIECES: usize = 16;

type Positions = Vec<(NodeName, Position)>;

impl Gossip {
    /// Sends a summary to a member.
    pub(super) fn compare(&mut self, to: &NodeName) {
        let compare = Part::Compare {
            summary: self.tables.summary(),
            answer: false,
        };
        self.say(to, &compare, Channel::Datagram);
    }

    /// Answers a summary. A difference is mostly among the latest changes.
    pub(super) fn compared(&mut self, sender: &NodeName, summary: u64, answer: bool) {
        if summary != self.tables.summary() {
            let (positions, rest) = self.tables.latest();
            self.answer_held(sender, Scope::Latest { rest }, positions);
        } else if answer {
            let scope = Scope::Latest { rest: summary };
            let positions = Vec::new();
            self.say(sender, &Part::Held { scope, positions }, Channel::Datagram);
        }
    }

    /// Handles another node's positions: requests what is missing here, and sends positions of what is missing there.
    pub(super) fn held(
        &mut self,
        sender: &NodeName,
        scope: Scope,
        theirs: &Positions,
        now: Instant,
    ) {
        let mut answer = Vec::new();
        let mut missing = Vec::new();
        for (owner, theirs) in theirs {
            let mine = self.weigh(owner, theirs, now);
            if theirs.is_ended() {
                continue;
            }
            if mine.is_ended() {
                answer.push((owner.clone(), mine));
                continue;
            }
            if mine.lacks(theirs) && *owner != self.settings.node {
                let is_fresh = scope == Scope::Fresh || mine.life > 0;
                let pull = Pull {
                    is_fresh,
                    ..Pull::new(sender, theirs, now)
                };
                self.pulls.add(owner, pull);
            }
            if theirs.lacks(&mine) {
                missing.push((owner.clone(), mine));
            }
        }
        match scope {
            Scope::Latest { rest } if rest != self.tables.rest(theirs) => {
                let (scope, positions) = match self.tables.widen(theirs) {
                    Some((positions, rest)) => (Scope::Latest { rest }, positions),
                    None => (Scope::All, self.tables.positions()),
                };
                self.answer_held(sender, scope, positions);
            }
            Scope::Latest { .. } => answer.append(&mut missing),
            Scope::All => {
                let listed: BTreeSet<_> = theirs.iter().map(|(owner, _)| owner).collect();
                let all = self.tables.positions().into_iter();
                answer.extend(all.filter(|(owner, _)| !listed.contains(owner)));
                answer.append(&mut missing);
            }
            Scope::Missing | Scope::Fresh => {}
        }
        if !answer.is_empty() {
            self.answer_held(sender, Scope::Missing, answer);
        }
    }

    /// This node's position in a table, for a node that has sent its own.
    fn weigh(&mut self, owner: &NodeName, theirs: &Position, now: Instant) -> Position {
        if *owner == self.settings.node {
            self.hear_of_own(theirs, now);
        } else if theirs.is_ended() && self.tables.has(owner) && !self.members.contains(owner) {
            self.end(owner, theirs.life, now);
        }
        self.position(owner, theirs.life)
    }

    /// This node's position in a table, for a node that knows of a life of its owner.
    fn position(&self, owner: &NodeName, life: u64) -> Position {
        let ended = self.departed.end_of(owner, life);
        ended.unwrap_or_else(|| self.tables.position(owner))
    }

    /// Requests what is missing.
    pub(super) fn pull(&mut self, now: Instant) {
        let again = now + 3 * self.settings.pull_delay;
        let other = || self.members.choose(1, &mut self.rng).pop();
        let mut wanted = BTreeMap::<_, Positions>::new();
        for (owner, pull) in self.pulls.take(now, again, other) {
            let mine = self.tables.position(&owner);
            if mine.lacks(&pull.target) {
                wanted.entry(pull.from).or_default().push((owner, mine));
            } else {
                self.pulls.remove(&owner);
            }
        }
        for (from, positions) in wanted {
            self.say(&from, &Part::Want(positions), Channel::Reliable);
        }
    }

    /// Sends the requested records.
    pub(super) fn give(&mut self, sender: &NodeName, wanted: &Positions) {
        let mut messages = Vec::new();
        let mut writer = Writer::new(&self.settings.node, Channel::Reliable);
        for (owner, theirs) in wanted {
            if messages.len() == PIECES {
                break;
            }
            if let Some(part) = self.lacking(sender, owner, theirs) {
                writer.add(&part);
            }
            if writer.len() > limits::PIECE {
                messages.push(std::mem::replace(
                    &mut writer,
                    Writer::new(&self.settings.node, Channel::Reliable),
                ));
            }
        }
        messages.push(writer);
        for message in messages {
            self.reply(sender, message);
        }
    }

    /// The records of a table that the other node lacks.
    fn lacking(&self, sender: &NodeName, owner: &NodeName, theirs: &Position) -> Option<Part<'_>> {
        let mine = self.position(owner, theirs.life);
        if !mine.is_ended() && theirs.lacks(&mine) {
            let table = self.tables.get(owner);
            let known = table.valid(theirs);
            return Some(Part::Tell(table.since(owner, &known, limits::PIECE)));
        }
        // An owner that requests its own table waits for an answer.
        (owner == sender || mine.is_ended()).then(|| Part::Held {
            scope: Scope::Missing,
            positions: vec![(owner.clone(), mine)],
        })
    }

    fn answer_held(&mut self, to: &NodeName, scope: Scope, positions: Positions) {
        let mut message = Writer::new(&self.settings.node, Channel::Reliable);
        message.add(&Part::Held { scope, positions });
        self.reply(to, message);
    }

    /// Sends an answer, unless the member has had too many.
    fn reply(&mut self, to: &NodeName, message: Writer) {
        let member = self.members.contains(to).then(|| to.clone());
        let answered = self.answered.entry(member).or_default();
        if *answered < ANSWERS {
            *answered += message.len();
            self.send(to, message);
        }
    }
}
