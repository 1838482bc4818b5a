//! Counters of query outcomes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::Fault;

/// Why a query that could have been answered was not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The task has as many questions under way as it may.
    Busy,
    /// The task has as many connections as it may.
    Connections,
    /// None of the node's resolvers has answered.
    Unheard,
    /// The node has no resolver that could be asked.
    NoResolver,
    /// The kernel did not take the answer.
    Unsent,
}

impl Loss {
    const ALL: [Self; 5] = [
        Self::Busy,
        Self::Connections,
        Self::Unheard,
        Self::NoResolver,
        Self::Unsent,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Busy => "busy",
            Self::Connections => "connections",
            Self::Unheard => "unheard",
            Self::NoResolver => "no-resolver",
            Self::Unsent => "unsent",
        }
    }
}

/// Counts that one thread keeps and others read.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) answered: AtomicU64,
    pub(super) forwarded: AtomicU64,
    faults: [AtomicU64; Fault::ALL.len()],
    losses: [AtomicU64; Loss::ALL.len()],
}

/// Query outcomes of all tasks since netd started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Answered from the topology.
    pub answered: u64,
    /// Forwarded to the node's resolvers, or answered from the cache.
    pub forwarded: u64,
    /// Refused or dropped, by the reason's name.
    pub refused: BTreeMap<&'static str, u64>,
}

impl Counters {
    pub(super) fn add(&self, count: &AtomicU64) {
        count.fetch_add(1, Relaxed);
    }

    pub(super) fn fault(&self, fault: Fault) {
        self.add(&self.faults[fault as usize]);
    }

    pub(super) fn loss(&self, loss: Loss) {
        self.add(&self.losses[loss as usize]);
    }

    pub(super) fn snapshot(&self) -> Counts {
        let faults = Fault::ALL.iter().map(|it| it.as_str()).zip(&self.faults);
        let losses = Loss::ALL.iter().map(|it| it.as_str()).zip(&self.losses);
        let refused = faults.chain(losses);
        Counts {
            answered: self.answered.load(Relaxed),
            forwarded: self.forwarded.load(Relaxed),
            refused: refused.map(|(name, it)| (name, it.load(Relaxed))).collect(),
        }
    }
}
