//! Messages between engines, and their encoding.
//!
//! A message is the number of the protocol, the sender's name, and parts until it ends:
//!
//! | part | is followed by |
//! |---|---|
//! | 1 [`Part::Compare`] | summary (8 bytes), whether an answer is due in any case |
//! | 2 [`Part::Held`] | scope, for a scope of the latest the summary of the rest, positions |
//! | 3 [`Part::Want`] | positions |
//! | 4 [`Part::Tell`] | a [`Delta`] |
//! | 5 [`Part::Confirm`] | life |
//! | 6 [`Part::Applied`] | life, version |
//!
//! Numbers are written in groups of 7 bits, the lowest first, the high bit saying that more follow;
//! lists and strings begin with their length.

mod read;
mod write;

use model::NodeName;

pub(crate) use self::read::read;
pub(crate) use self::write::Writer;
use crate::versions::Versions;

/// Version of the protocol. Nodes with another one are refused.
const PROTOCOL: u8 = 1;

/// A part of a message. Text and bodies are borrowed from the message or from the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    /// "This is the summary of my tables." A node with another summary answers with `Held`.
    Compare {
        summary: u64,
        /// Whether to answer, with an empty list, if there is no difference.
        answer: bool,
    },
    /// "This is what I hold."
    Held {
        scope: Scope,
        positions: Vec<(NodeName, Position)>,
    },
    /// "This is what I hold: give me what is missing."
    Want(Vec<(NodeName, Position)>),
    /// Records.
    Tell(Delta<'a>),
    /// "How far have you applied my table?"
    Confirm { life: u64 },
    /// "I have applied your table up to this version."
    Applied { life: u64, version: u64 },
}

/// The tables in a list of positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The tables that changed last; `rest` is the summary of all others.
    Latest { rest: u64 },
    /// All tables of the sender.
    All,
    /// Tables of which the receiver lacks something, according to its own positions.
    Missing,
    /// Tables with fresh changes that are too large to be sent without a request.
    Fresh,
}

/// A node's part of a table. Equal positions are equal tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// The owner's life, see [`Life`]; 0 for an unknown table.
    pub(crate) life: u64,
    /// Removals up to this version are forgotten.
    pub(crate) floor: u64,
    pub(crate) held: Versions,
}

impl Position {
    /// The position of nodes that know that a life has ended and its table is deleted.
    pub(crate) fn ended(life: u64) -> Self {
        Self {
            life,
            floor: u64::MAX,
            held: Versions::default(),
        }
    }

    pub(crate) const fn is_ended(&self) -> bool {
        self.floor == u64::MAX
    }

    /// Whether a node with the other position has something that is missing in this one.
    pub(crate) fn lacks(&self, other: &Self) -> bool {
        other.life > self.life
            || other.life == self.life
                && (other.floor > self.floor || !self.held.covers(&other.held))
    }
}

/// The time from one start of an owner to the next.
///
/// A restarted owner cannot know for sure which versions it had used, so a new life has new versions. Parts of the
/// previous life still count if they end before the new one starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Life {
    /// Later lives have higher numbers; 0 is none.
    pub(crate) id: u64,
    /// The life that it continues; 0 if none.
    pub(crate) parent: u64,
    /// Its first version.
    pub(crate) born: u64,
}

/// The records of a table above a version, without those that the receiver has.
///
/// A node that adds them has everything that `held` contains above `above`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delta<'a> {
    pub(crate) owner: NodeName,
    pub(crate) life: Life,
    pub(crate) floor: u64,
    /// The version for which the owner requests confirmations; 0 if none.
    pub(crate) asked: u64,
    /// The versions that the sender has.
    pub(crate) held: Versions,
    pub(crate) above: u64,
    /// Versions above `above` that are left out because the receiver has them.
    pub(crate) omitted: Versions,
    pub(crate) records: Vec<Record<'a>>,
}

impl Delta<'_> {
    /// The sender's position in the table.
    pub(crate) fn position(&self) -> Position {
        Position {
            life: self.life.id,
            floor: self.floor,
            held: self.held.clone(),
        }
    }
}

/// The last change of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(crate) key: &'a str,
    pub(crate) version: u64,
    /// `None` if it was removed.
    pub(crate) body: Option<&'a [u8]>,
}

#[cfg(test)]
mod tests;
