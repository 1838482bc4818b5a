//! The write-ahead log: a file that grows at its end, with an index of its entries. Compaction replaces it by a shorter
//! one when less than half of it is needed.

use std::collections::BTreeMap;
use std::ops::Range;

use formats::Format;

use crate::disk::DiskError;
use crate::frame::{self, SECTOR};
use crate::record::Record;
use crate::record_batch::RecordBatch;
use crate::store::Store;
use crate::wire::Entry;

const FILE: &str = "log";

/// Minimum number of bytes to remove by a compaction.
const MIN_COMPACTION: u64 = 4 << 20;

/// Index of the file.
#[derive(Debug, Default)]
pub(crate) struct Wal {
    /// Byte range of each entry's frame. Later entries are never in earlier frames.
    places: BTreeMap<u64, Range<u64>>,
    length: u64,
    /// After a failed compaction: length of the file at which to try again.
    compact_from: u64,
}

impl Wal {
    /// Replays the whole file. A torn frame at its end counts as never written: it was not
    /// acknowledged to any member or client.
    ///
    /// The bytes may be in the page cache only, if netd was killed during a write, or the disk has refused an earlier
    /// one. Other managers rely on them as soon as this one answers, so the file is written again.
    pub(crate) fn open(
        store: &Store,
        mut apply: impl FnMut(Record, usize),
    ) -> Result<Self, DiskError> {
        let mut wal = Self::default();
        let Some(bytes) = store.read_raw(FILE)? else {
            store.replace_raw(FILE, &[])?;
            return Ok(wal);
        };
        let mut rest = &*bytes;
        while let Some((records, length)) = read_frame(store, rest)? {
            let place = wal.append(length);
            for (record, size) in records {
                match &record {
                    Record::Entry(entry) => wal.insert(entry.log_id.index, &place),
                    Record::Purged(upto) => wal.purge(upto.index + 1),
                    Record::Vote(_) | Record::Cut(_) | Record::Committed(_) => {}
                }
                apply(record, size);
            }
            rest = &rest[length..];
        }
        if !rest.is_empty() {
            let mut later = (SECTOR..rest.len()).step_by(SECTOR);
            // A frame that is followed by another one was complete.
            let is_followed =
                later.any(|start| matches!(read_frame(store, &rest[start..]), Ok(Some(_))));
            if is_followed || !frame::is_torn(rest) {
                return Err(store.damaged(FILE));
            }
        }
        let sound = bytes.len() - rest.len();
        if sound > 0 && store.replace_raw(FILE, &bytes[..sound]).is_err() {
            // There is no room for a second file.
            store.append(FILE, wal.length, &[])?;
        }
        Ok(wal)
    }

    pub(crate) fn missing(store: &Store) -> DiskError {
        store.missing(FILE)
    }

    /// Adds a frame at the end of the file.
    fn append(&mut self, length: usize) -> Range<u64> {
        let start = self.length;
        self.length += length as u64;
        start..self.length
    }

    fn insert(&mut self, index: u64, place: &Range<u64>) {
        self.places.split_off(&index);
        self.places.insert(index, place.clone());
    }

    fn purge(&mut self, next: u64) {
        self.places = self.places.split_off(&next);
    }

    /// Returns when all batches are on disk.
    pub(crate) fn write(
        &mut self,
        store: &Store,
        batches: &[RecordBatch],
    ) -> Result<(), DiskError> {
        // A frame has one format.
        batches
            .chunk_by(|one, next| one.format == next.format)
            .try_for_each(|alike| self.write_frame(store, alike))
    }

    fn write_frame(&mut self, store: &Store, batches: &[RecordBatch]) -> Result<(), DiskError> {
        let format = batches
            .first()
            .map(|batch| batch.format)
            .unwrap_or_default();
        let bytes: Vec<_> = batches.iter().map(|batch| &*batch.bytes).collect();
        let frame = frame::encode(&store.seal(format, bytes.concat()));
        store.append(FILE, self.length, &frame)?;
        let place = self.append(frame.len());
        for batch in batches {
            batch
                .entries
                .clone()
                .for_each(|index| self.insert(index, &place));
            if batch.purged > 0 {
                self.purge(batch.purged);
            }
        }
        Ok(())
    }

    /// Entries of a range that is completely in the file, up to the one that reaches `most` bytes, with their size.
    pub(crate) fn read(
        &self,
        store: &Store,
        range: Range<u64>,
        most: usize,
    ) -> Result<(Vec<Entry>, usize), DiskError> {
        let mut entries = BTreeMap::new();
        let (mut bytes, mut end) = (0, 0);
        for place in self.places.range(range.clone()).map(|(_, place)| place) {
            if place.start < end {
                continue;
            }
            if bytes >= most {
                break;
            }
            end = place.end;
            let frame = store.read_part(FILE, place.clone())?;
            let (records, _) = read_frame(store, &frame)?.ok_or_else(|| store.damaged(FILE))?;
            for (record, size) in records {
                // Some entries were replaced later.
                if let Record::Entry(entry) = record
                    && range.contains(&entry.log_id.index)
                    && self.places.get(&entry.log_id.index) == Some(place)
                {
                    bytes += size;
                    entries.insert(entry.log_id.index, entry);
                }
            }
        }
        Ok((entries.into_values().collect(), bytes))
    }

    /// Encrypts the file with the store's present key. All frames keep their places.
    pub(crate) fn reseal(&self, store: &Store) -> Result<(), DiskError> {
        let mut bytes = store.read_part(FILE, 0..self.length)?;
        let mut rest = &mut *bytes;
        while !rest.is_empty() {
            let sealed = frame::content(rest).ok_or_else(|| store.damaged(FILE))?;
            let resealed = frame::encode(&store.reseal(FILE, sealed)?);
            let (frame, later) = rest.split_at_mut(resealed.len());
            frame.copy_from_slice(&resealed);
            rest = later;
        }
        store.replace_raw(FILE, &bytes)
    }

    /// Offset of the first frame that is needed.
    fn start(&self) -> u64 {
        let first = self.places.values().next();
        first.map_or(self.length, |place| place.start)
    }

    pub(crate) fn needed_bytes(&self) -> u64 {
        self.length - self.start()
    }

    /// Whether a compaction is worth its cost.
    pub(crate) fn needs_compaction(&self) -> bool {
        self.length >= self.compact_from && self.start() > MIN_COMPACTION.max(self.length / 2)
    }

    /// Removes the frames that are no longer needed. `facts` are the records besides entries that may be in them.
    pub(crate) fn compact(
        &mut self,
        store: &Store,
        facts: impl Iterator<Item = Record>,
        format: Format,
    ) -> Result<(), DiskError> {
        self.compact_from = self.length + MIN_COMPACTION;
        let start = self.start();
        let mut content = store.read_part(FILE, start..self.length)?;
        let mut bytes = Vec::new();
        facts.for_each(|fact| fact.write(format, &mut bytes));
        content.extend(frame::encode(&store.seal(format, bytes)));
        store.replace_raw(FILE, &content)?;
        self.length = content.len() as u64;
        self.compact_from = 0;
        for place in self.places.values_mut() {
            *place = place.start - start..place.end - start;
        }
        Ok(())
    }
}

/// The records of a frame with their sizes, and its length in bytes.
type Frame = (Vec<(Record, usize)>, usize);

/// The first frame in `bytes`; `None` if it is torn or damaged.
fn read_frame(store: &Store, bytes: &[u8]) -> Result<Option<Frame>, DiskError> {
    let Some(sealed) = frame::content(bytes) else {
        return Ok(None);
    };
    let content = store.unseal(FILE, sealed)?;
    let records = content.and_then(|(format, it)| Record::read(format, &it).ok());
    Ok(records.map(|records| (records, frame::padded_length(sealed.len()))))
}

#[cfg(test)]
mod tests;
