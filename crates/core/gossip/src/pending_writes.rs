//! Writes that wait for acknowledgements.

use std::collections::BTreeSet;
use std::time::Instant;

use model::NodeName;

use crate::confirmers::Confirmers;
use crate::effect::Ticket;
use crate::table::Table;

/// The waiting writes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    issued: u64,
    waiting: Vec<Waiting>,
}

#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) ticket: Ticket,
    /// The version that members have to apply.
    pub(crate) version: u64,
    pub(crate) since: Instant,
    /// When to repeat the request to members that have not answered.
    pub(crate) ask: Instant,
    confirmers: Confirmers,
    /// The needed members that have not confirmed, and those that have.
    pub(crate) behind: BTreeSet<NodeName>,
    confirmed: BTreeSet<NodeName>,
}

impl PendingWrites {
    /// Adds a write. It has no version and no members yet.
    pub(crate) fn issue(&mut self, confirmers: Confirmers, since: Instant, ask: Instant) -> Ticket {
        self.issued += 1;
        let ticket = Ticket(self.issued);
        self.waiting.push(Waiting {
            ticket,
            version: 0,
            since,
            ask,
            confirmers,
            behind: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        });
        ticket
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Waiting> {
        self.waiting.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Waiting> {
        self.waiting.iter_mut()
    }

    /// The members that any of the writes needs.
    pub(crate) fn confirmers(&self) -> Confirmers {
        let each = self.waiting.iter().map(|waiting| &waiting.confirmers);
        each.fold(Confirmers::with([]), Confirmers::or)
    }

    /// Takes the writes that are over.
    pub(crate) fn take(&mut self, is_over: impl Fn(&Waiting) -> bool) -> Vec<Waiting> {
        let over = self.waiting.extract_if(.., |waiting| is_over(waiting));
        over.collect()
    }
}

impl Waiting {
    /// Number of needed members.
    pub(crate) fn members(&self) -> usize {
        self.behind.len() + self.confirmed.len()
    }

    /// Decides whether a node is needed, from its table and the version that it has confirmed. That is `None` if it is
    /// not a live member.
    pub(crate) fn review(&mut self, member: &NodeName, table: &Table, applied: Option<u64>) {
        self.behind.remove(member);
        self.confirmed.remove(member);
        match applied.filter(|_| self.confirmers.includes(table)) {
            Some(applied) if applied < self.version => self.behind.insert(member.clone()),
            Some(_) => self.confirmed.insert(member.clone()),
            None => false,
        };
    }
}
