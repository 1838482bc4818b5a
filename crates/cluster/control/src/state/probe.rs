//! Lets a test count the objects that queries visit, and replace the index by whole tables.

use std::cell::Cell;

use model::Id;

thread_local! {
    static VISITS: Cell<u64> = const { Cell::new(0) };
    static IS_WHOLE: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn visit() {
    VISITS.set(VISITS.get() + 1);
}

/// The number of objects that `work` gets from whole tables and from the index.
pub(crate) fn visits(work: impl FnOnce()) -> u64 {
    VISITS.set(0);
    work();
    VISITS.get()
}

/// Runs `work` with every object as a candidate for every key.
pub(crate) fn with_whole_tables<T>(work: impl FnOnce() -> T) -> T {
    IS_WHOLE.set(true);
    let result = work();
    IS_WHOLE.set(false);
    result
}

pub(crate) fn is_whole() -> bool {
    IS_WHOLE.get()
}

pub(super) fn widen<'a, I, A>(indexed: I, all: A) -> impl Iterator<Item = &'a Id>
where
    I: Iterator<Item = &'a Id>,
    A: Iterator<Item = &'a Id>,
{
    let (indexed, all) = if is_whole() {
        (None, Some(all))
    } else {
        (Some(indexed), None)
    };
    indexed
        .into_iter()
        .flatten()
        .chain(all.into_iter().flatten())
        .inspect(|_| visit())
}
