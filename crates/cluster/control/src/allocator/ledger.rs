//! Index of all allocated numbers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::{Family, Id, Protocol};

use super::ranges::{Range, Ranges};
use crate::Kind;

/// A set of numbers, or a condition, that an object can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Space {
    Vnis,
    /// Address blocks of networks.
    Subnets(Family),
    /// Ports in the ingress network.
    Ports(Protocol),
    /// Addresses of a network.
    Addresses(Id, Family),
    /// The service has everything that it needs.
    Provided(Id),
    /// The ingress network exists.
    Ingress,
}

/// An object with numbers.
pub(super) type Holder = (Kind, Id);

/// Numbers of one object.
pub(super) type Claim = (Space, Range);

/// All allocated numbers, by their owner. No number has two owners.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    stocks: BTreeMap<Space, Stock>,
    held: BTreeMap<Holder, BTreeSet<Claim>>,
}

/// The free numbers of a space.
#[derive(Debug, Default)]
struct Stock {
    free: Ranges,
    /// The number that was allocated last, by the kind of its owner.
    last: BTreeMap<Kind, u128>,
    /// The addresses that were released last, at most [`RECENT`].
    recent: VecDeque<u128>,
    /// Addresses that are allocated only if no other is free.
    avoided: BTreeSet<u128>,
}

/// A node is found silent some seconds late, and has missed the releases since.
const RECENT: usize = 8;

impl Ledger {
    /// Adds a space; returns whether it is new.
    pub(super) fn open(&mut self, space: Space, numbers: Range) -> bool {
        let is_new = !self.stocks.contains_key(&space);
        if is_new {
            let mut stock = Stock::default();
            stock.free.insert(numbers);
            self.stocks.insert(space, stock);
        }
        is_new
    }

    /// Removes a space; its numbers are meaningless from then on.
    pub(super) fn close(&mut self, space: Space) {
        self.stocks.remove(&space);
    }

    /// Removes a space, and the claims of its numbers.
    pub(super) fn clear(&mut self, space: Space) {
        self.close(space);
        self.held.retain(|_, claims| {
            claims.retain(|(it, _)| *it != space);
            !claims.is_empty()
        });
    }

    /// The number that an object of a kind got last.
    pub(super) fn last(&self, space: Space, kind: Kind) -> Option<u128> {
        self.stocks.get(&space)?.last.get(&kind).copied()
    }

    /// Reserves numbers that are never allocated.
    pub(super) fn withhold(&mut self, (space, numbers): Claim) {
        if let Some(stock) = self.stocks.get_mut(&space) {
            stock.free.remove(numbers);
        }
    }

    /// Allocates certain numbers; returns false if one of them has another owner.
    pub(super) fn claim(&mut self, holder: Holder, claim: Claim) -> bool {
        let held = self.held.get(&holder);
        if held.is_some_and(|held| held.contains(&claim)) {
            return true;
        }
        let (space, numbers) = claim;
        let Some(stock) = self.stocks.get_mut(&space) else {
            return false;
        };
        let is_free = stock.free.remove(numbers);
        if is_free {
            stock.last.insert(holder.0, numbers.1);
            self.held.entry(holder).or_default().insert(claim);
        }
        is_free
    }

    /// Allocates a block from the first area with room. The search starts after the block that was allocated last, so
    /// that released numbers are reused as late as possible.
    pub(super) fn take(
        &mut self,
        holder: Holder,
        space: Space,
        areas: &[Range],
        size: u128,
    ) -> Option<Range> {
        let stock = self.stocks.get(&space)?;
        let last = stock.last.get(&holder.0).copied();
        let find = |(first, end): &Range| {
            let next = last.filter(|last| (*first..*end).contains(last));
            let ahead = next.and_then(|last| stock.free.find((last + 1, *end), size));
            ahead.or_else(|| stock.free.find((*first, *end), size))
        };
        let unknown = |&(first, end): &Range| {
            let after = |it: Range| {
                stock
                    .free
                    .find((it.1.checked_add(1).filter(|it| *it <= end)?, end), size)
            };
            let all = [find(&(first, end)), stock.free.find((first, end), size)]
                .map(|it| std::iter::successors(it, |it| after(*it)));
            all.into_iter()
                .flatten()
                .find(|it| !stock.avoided.contains(&it.0))
        };
        let found = areas
            .iter()
            .find_map(unknown)
            .or_else(|| areas.iter().find_map(find))?;
        self.claim(holder, (space, found)).then_some(found)
    }

    /// Avoids the present and recent addresses of tasks from now on.
    pub(super) fn avoid_addresses(&mut self) {
        let of_tasks = self
            .held
            .iter()
            .filter(|it| it.0.0 == Kind::Task)
            .flat_map(|it| it.1);
        for (space, (number, _)) in of_tasks {
            if let (Space::Addresses(..), Some(stock)) = (space, self.stocks.get_mut(space)) {
                stock.avoided.insert(*number);
            }
        }
        self.stocks
            .values_mut()
            .for_each(|it| it.avoided.extend(&it.recent));
    }

    pub(super) fn avoid_nothing(&mut self) {
        self.stocks.values_mut().for_each(|it| it.avoided.clear());
    }

    /// Releases everything of an object but `keep`; returns the spaces in which something has become free.
    pub(super) fn trim(&mut self, holder: Holder, keep: &[Claim]) -> Vec<Space> {
        let Some(held) = self.held.get_mut(&holder) else {
            return Vec::new();
        };
        let keep: BTreeSet<_> = keep.iter().collect();
        let freed: Vec<_> = held.extract_if(.., |it| !keep.contains(it)).collect();
        if held.is_empty() {
            self.held.remove(&holder);
        }
        for (space, numbers) in &freed {
            if let Some(stock) = self.stocks.get_mut(space) {
                stock.free.insert(*numbers);
                if matches!(space, Space::Addresses(..)) {
                    stock.recent.push_front(numbers.0);
                    stock.recent.truncate(RECENT);
                }
            }
        }
        freed.into_iter().map(|(space, _)| space).collect()
    }
}
