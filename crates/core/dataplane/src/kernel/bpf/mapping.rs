//! Reads and writes ranges of an array, such as that of backend tables, through memory. A batch call takes 100 ns for each entry.
#![expect(unsafe_code, reason = "mmap(2)")]

use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU32, Ordering};

use super::table::{Table, TableError};

/// Fewer entries cost less than mapping the array.
const WORTH_MAPPING: usize = 4096;

/// Access to ranges of an array. It is short-lived, since a mapping counts as memory of this process.
pub(super) struct Ranges<'a> {
    table: &'a Table<u32, u32>,
    /// `None` for few entries, and for an array of 0.9.0, which cannot be mapped.
    start: Option<*mut libc::c_void>,
}

/// An entry: the kernel aligns values to 8 bytes.
type Slot = [AtomicU32; 2];

impl<'a> Ranges<'a> {
    /// For access to about so many entries.
    pub(super) fn new(table: &'a Table<u32, u32>, entries: usize) -> Self {
        let (length, access) = (
            table.capacity() as usize * size_of::<Slot>(),
            libc::PROT_READ | libc::PROT_WRITE,
        );
        // SAFETY: the kernel selects the address, and checks the length against the map.
        let map = || unsafe {
            libc::mmap(
                null_mut(),
                length,
                access,
                libc::MAP_SHARED,
                table.fd().as_raw_fd(),
                0,
            )
        };
        let start = (entries >= WORTH_MAPPING)
            .then(map)
            .filter(|it| *it != libc::MAP_FAILED);
        Self { table, start }
    }

    pub(super) fn read(&self, range: Range<u32>) -> Result<Vec<u32>, TableError> {
        match self.slots(range.start, range.len()) {
            Some(slots) => Ok(slots
                .iter()
                .map(|[it, _]| it.load(Ordering::Relaxed))
                .collect()),
            None => self.table.range(range),
        }
    }

    /// The programs see the values by the next system call, which has to follow before they use them.
    pub(super) fn write(&self, offset: u32, values: &[u32]) -> Result<(), TableError> {
        let Some(slots) = self.slots(offset, values.len()) else {
            return self
                .table
                .put_all(&Vec::from_iter((offset..).zip(values.iter().copied())));
        };
        for ([slot, _], value) in slots.iter().zip(values) {
            slot.store(*value, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Replaces an entry atomically, if it has the value `old`. Does nothing unless the array is mapped.
    pub(super) fn exchange(&self, index: u32, old: u32, new: u32) {
        if let Some([[slot, _]]) = self.slots(index, 1) {
            // A program has written another value, which has to stay.
            let _ = slot.compare_exchange(old, new, Ordering::SeqCst, Ordering::SeqCst);
        }
    }

    fn slots(&self, offset: u32, length: usize) -> Option<&[Slot]> {
        // SAFETY: the mapping has so many slots, is aligned to a page and lasts as long as `self`. Access is atomic.
        let all: &[Slot] = unsafe {
            std::slice::from_raw_parts(self.start?.cast(), self.table.capacity() as usize)
        };
        all.get(offset as usize..)?.get(..length)
    }
}

impl Drop for Ranges<'_> {
    fn drop(&mut self) {
        if let Some(start) = self.start {
            // SAFETY: `new` has mapped this range, and no slice outlives `self`.
            unsafe { libc::munmap(start, self.table.capacity() as usize * size_of::<Slot>()) };
        }
    }
}
