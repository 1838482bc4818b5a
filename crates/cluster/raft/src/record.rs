//! Records of the log's file.

use formats::{DecodeError, Format};
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};

use crate::wire::{self, Entry, LogId, Vote, entry};

/// A change of the log. Later records take precedence.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) enum Record {
    /// The manager has voted, or knows the leader of a term.
    Vote(Vote),
    /// An entry was appended. It replaces the entry with its index and all later ones.
    Entry(Entry),
    /// The log was truncated: entries from this index on are removed.
    Cut(u64),
    /// The commit index.
    Committed(Option<LogId>),
    /// Entries up to this one were purged, because a snapshot has them.
    Purged(LogId),
}

impl Record {
    const NAME: &str = "Record";

    pub(crate) fn write(&self, format: Format, bytes: &mut Vec<u8>) {
        bytes.extend(wire::encode(format, Self::NAME, self));
    }

    /// Decodes all records, with their sizes.
    pub(crate) fn read(
        format: Format,
        mut bytes: &[u8],
    ) -> Result<Vec<(Self, usize)>, DecodeError> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let (record, rest) = formats::take(format, Self::NAME, bytes)?;
            records.push((record, bytes.len() - rest.len()));
            bytes = rest;
        }
        Ok(records)
    }

    /// The format to which this entry raises the cluster.
    pub(crate) fn raises(&self) -> Option<Format> {
        match self {
            Self::Entry(Entry {
                payload: EntryPayload::Normal(transactions),
                ..
            }) => transactions.iter().filter_map(|it| it.format).max(),
            Self::Entry(_)
            | Self::Vote(_)
            | Self::Cut(_)
            | Self::Committed(_)
            | Self::Purged(_) => None,
        }
    }
}

/// A record without openraft's types.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Record")]
enum Stored {
    Vote(entry::Vote),
    Entry(entry::Entry),
    Cut(u64),
    Committed(Option<entry::LogId>),
    Purged(entry::LogId),
}

impl From<Record> for Stored {
    fn from(record: Record) -> Self {
        match record {
            Record::Vote(vote) => Self::Vote(vote.into()),
            Record::Entry(entry) => Self::Entry(entry.into()),
            Record::Cut(index) => Self::Cut(index),
            Record::Committed(last) => Self::Committed(last.map(Into::into)),
            Record::Purged(last) => Self::Purged(last.into()),
        }
    }
}

impl From<Stored> for Record {
    fn from(record: Stored) -> Self {
        match record {
            Stored::Vote(vote) => Self::Vote(vote.into()),
            Stored::Entry(entry) => Self::Entry(entry.into()),
            Stored::Cut(index) => Self::Cut(index),
            Stored::Committed(last) => Self::Committed(last.map(Into::into)),
            Stored::Purged(last) => Self::Purged(last.into()),
        }
    }
}
