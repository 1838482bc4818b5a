//! The members whose confirmations a write needs.
//!
//! The owner decides from the members' tables whom it waits for. It also publishes the selection as a record, from which
//! each member decides whether it confirms without a request.

use std::collections::BTreeSet;

use crate::table::{Body, Table};

/// Maximum size of the record, which should share a datagram with the change. Without it all members confirm.
const RECORD: usize = 512;

/// The members whose confirmations a write needs.
///
/// The tables of each moment count, until the write is acknowledged. A member whose table is not known completely is
/// always needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmers {
    /// All live members.
    All,
    /// The live members whose table has one of the keys in `with`, or lacks one of those in `without`.
    Some {
        with: BTreeSet<String>,
        without: BTreeSet<String>,
    },
}

impl Confirmers {
    /// The members whose table has at least one of these keys. Without keys that is no member.
    #[must_use]
    pub fn with(keys: impl IntoIterator<Item = String>) -> Self {
        Self::Some {
            with: keys.into_iter().collect(),
            without: BTreeSet::new(),
        }
    }

    /// The members whose table lacks this key.
    #[must_use]
    pub fn without(key: String) -> Self {
        Self::Some {
            with: BTreeSet::new(),
            without: [key].into(),
        }
    }

    /// These members and the others.
    #[must_use]
    pub fn or(self, others: &Self) -> Self {
        match (self, others) {
            (
                Self::Some { with, without },
                Self::Some {
                    with: more_with,
                    without: more_without,
                },
            ) => Self::Some {
                with: &with | more_with,
                without: &without | more_without,
            },
            (Self::All, _) | (_, Self::All) => Self::All,
        }
    }

    /// Whether the owner of a table is among them.
    pub(crate) fn includes(&self, table: &Table) -> bool {
        let Self::Some { with, without } = self else {
            return true;
        };
        let has = |key: &String| table.get(key).is_some();
        let is_known = table.version() > 0 && table.whole_life().is_some();
        !is_known || with.iter().any(has) || !without.iter().all(has)
    }

    /// The record that tells the members; `None` has all of them confirm.
    pub(crate) fn encode(&self) -> Option<Body> {
        let Self::Some { with, without } = self else {
            return None;
        };
        let record = postcard::to_extend(&(with, without), Vec::new());
        let record = record.expect("sets of strings can be written");
        (record.len() <= RECORD).then(|| record.into())
    }

    /// The members that the owner of a table asks.
    pub(crate) fn of(table: &Table) -> Self {
        let record = table.confirmers().filter(|record| record.len() <= RECORD);
        let keys = record.and_then(|record| postcard::from_bytes(record).ok());
        keys.map_or(Self::All, |(with, without)| Self::Some { with, without })
    }
}
