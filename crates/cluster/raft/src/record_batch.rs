//! Batches of records for the log's file.

use std::ops::Range;

use formats::Format;

/// Encoded records that are written together.
#[derive(Debug, Default)]
pub(crate) struct RecordBatch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) format: Format,
    /// The entries among them.
    pub(crate) entries: Range<u64>,
    /// Entries before this one are purged.
    pub(crate) purged: u64,
}

impl RecordBatch {
    /// Index after the last entry that is durable with this batch.
    pub(crate) fn next(&self) -> u64 {
        self.entries.end.max(self.purged)
    }
}
