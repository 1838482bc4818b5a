//! The format of data that this manager writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use formats::Format;

/// Format of data on this manager's disk. Clones share it.
///
/// It is raised by the entry that raises the cluster's format, as soon as that is in this manager's log, and by
/// snapshots of a cluster with a higher format.
#[derive(Clone, Debug)]
pub(crate) struct WriteFormat(Arc<AtomicU16>);

impl WriteFormat {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Format::FIRST.number().into()))
    }

    pub(crate) fn format(&self) -> Format {
        Format::new(self.0.load(Ordering::Acquire))
    }

    /// Format of messages to other managers. Files of an older format stay in it until a leader raises it, so that a
    /// manager without a quorum can go back to its release.
    pub(crate) fn spoken(&self) -> Format {
        self.format().max(Format::FLOOR)
    }

    pub(crate) fn raise(&self, format: Format) {
        self.0.fetch_max(format.number(), Ordering::AcqRel);
    }
}
