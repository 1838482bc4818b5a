//! Encoding of messages.

use model::NodeName;

use super::{Delta, PROTOCOL, Part, Position, Record, Scope};
use crate::effect::Channel;
use crate::limits;
use crate::versions::Versions;

/// A message under construction, which never exceeds the limit of its channel.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
    /// Length of everything before the parts.
    head: usize,
    channel: Channel,
}

impl Writer {
    /// A message without parts.
    pub(crate) fn new(from: &NodeName, channel: Channel) -> Self {
        let mut bytes = vec![PROTOCOL];
        text(&mut bytes, from.as_str());
        Self {
            head: bytes.len(),
            bytes,
            channel,
        }
    }

    /// Adds a part; returns false, and does nothing, if it does not fit.
    pub(crate) fn add(&mut self, new: &Part<'_>) -> bool {
        let before = self.bytes.len();
        part(&mut self.bytes, new);
        let limit = match self.channel {
            Channel::Datagram => limits::DATAGRAM,
            Channel::Reliable => limits::MESSAGE,
        };
        let fits = self.bytes.len() <= limit;
        if !fits {
            self.bytes.truncate(before);
        }
        fits
    }

    pub(crate) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The message and its channel; `None` if it has no parts.
    pub(crate) fn finish(self) -> Option<(Vec<u8>, Channel)> {
        (self.bytes.len() > self.head).then_some((self.bytes, self.channel))
    }
}

fn part(bytes: &mut Vec<u8>, part: &Part<'_>) {
    match part {
        Part::Compare { summary, answer } => {
            bytes.push(1);
            bytes.extend(summary.to_le_bytes());
            bytes.push(u8::from(*answer));
        }
        Part::Held { scope, positions } => {
            bytes.push(2);
            match scope {
                Scope::Latest { rest } => {
                    bytes.push(0);
                    bytes.extend(rest.to_le_bytes());
                }
                Scope::All => bytes.push(1),
                Scope::Missing => bytes.push(2),
                Scope::Fresh => bytes.push(3),
            }
            list(bytes, positions);
        }
        Part::Want(positions) => {
            bytes.push(3);
            list(bytes, positions);
        }
        Part::Tell(told) => {
            bytes.push(4);
            delta(bytes, told);
        }
        Part::Confirm { life } => {
            bytes.push(5);
            number(bytes, *life);
        }
        Part::Applied { life, version } => {
            bytes.push(6);
            number(bytes, *life);
            number(bytes, *version);
        }
    }
}

fn list(bytes: &mut Vec<u8>, positions: &[(NodeName, Position)]) {
    number(bytes, positions.len() as u64);
    for (owner, position) in positions {
        text(bytes, owner.as_str());
        number(bytes, position.life);
        number(bytes, position.floor);
        versions(bytes, &position.held);
    }
}

fn delta(bytes: &mut Vec<u8>, delta: &Delta<'_>) {
    text(bytes, delta.owner.as_str());
    number(bytes, delta.life.id);
    number(bytes, delta.life.parent);
    number(bytes, delta.life.born);
    number(bytes, delta.floor);
    number(bytes, delta.asked);
    versions(bytes, &delta.held);
    number(bytes, delta.above);
    versions(bytes, &delta.omitted);
    number(bytes, delta.records.len() as u64);
    for record in &delta.records {
        self::record(bytes, record, delta.above);
    }
}

/// Key, version above that of the delta, length of the body plus 1 or 0 for a removal, body.
fn record(bytes: &mut Vec<u8>, record: &Record<'_>, above: u64) {
    text(bytes, record.key);
    number(bytes, record.version - above);
    match record.body {
        Some(body) => {
            number(bytes, body.len() as u64 + 1);
            bytes.extend(body);
        }
        None => number(bytes, 0),
    }
}

/// Each run as its distance from the one before and its length.
fn versions(bytes: &mut Vec<u8>, versions: &Versions) {
    number(bytes, versions.complete());
    number(bytes, versions.beyond().len() as u64);
    let mut end = versions.complete();
    for run in versions.beyond() {
        number(bytes, run.first - end);
        number(bytes, run.last - run.first);
        end = run.last;
    }
}

fn text(bytes: &mut Vec<u8>, text: &str) {
    number(bytes, text.len() as u64);
    bytes.extend(text.as_bytes());
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the low 7 bits are what is meant"
)]
fn number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}
