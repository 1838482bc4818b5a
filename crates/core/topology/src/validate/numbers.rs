//! Numbers that every node gives to the same thing without asking.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use model::{Family, Port};

use crate::BackendKind;

/// The text that a service's number is made from.
pub(crate) fn service_label(network: Option<&str>, service: &str) -> String {
    format!("{}/{service}", network.unwrap_or_default())
}

/// The text that a backend's number is made from. It may never change: nodes of different releases
/// have to agree.
pub(crate) fn backend_label(
    service_label: &str,
    endpoint: &str,
    (kind, port, family): (BackendKind, Option<Port>, Family),
) -> String {
    let kind = match kind {
        BackendKind::Vip => "vip",
        BackendKind::Published => "published",
    };
    let port = port.map_or(0, Port::get);
    let bits = family.bits();
    format!("{service_label}/{kind}/{endpoint}/{port}/{bits}")
}

/// Hands out numbers by name.
#[derive(Debug)]
pub(crate) struct Numbers {
    hash: fn(&str) -> u32,
    taken: BTreeSet<NonZeroU32>,
}

impl Default for Numbers {
    fn default() -> Self {
        Self {
            hash,
            taken: BTreeSet::new(),
        }
    }
}

fn hash(name: &str) -> u32 {
    xxhash_rust::xxh32::xxh32(name.as_bytes(), 0)
}

impl Numbers {
    /// The number that a name has unless it collides with another.
    pub(crate) fn preferred(name: &str) -> u32 {
        hash(name).max(1)
    }

    /// The number of a name that has none yet: its hash, or where that is taken the next that is
    /// free. Who comes first keeps its number, whoever follows.
    pub(crate) fn assign(&mut self, name: &str) -> NonZeroU32 {
        self.assign_beside(name, |_| false)
    }

    /// The same where others have numbers already.
    pub(crate) fn assign_beside(
        &mut self,
        name: &str,
        is_taken: impl Fn(NonZeroU32) -> bool,
    ) -> NonZeroU32 {
        let mut candidate = (self.hash)(name);
        loop {
            if let Some(number) = NonZeroU32::new(candidate)
                && !is_taken(number)
                && self.taken.insert(number)
            {
                return number;
            }
            candidate = candidate.wrapping_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_do_not_change_from_one_release_to_the_next() {
        assert_eq!(Numbers::default().assign("app/web").get(), 1_642_462_968);
    }

    #[test]
    fn a_collision_moves_the_later_one_and_zero_is_no_number() {
        let mut numbers = Numbers {
            hash: |_| u32::MAX,
            taken: BTreeSet::new(),
        };
        let assigned = ["a", "b", "c"].map(|name| numbers.assign(name).get());
        assert_eq!(assigned, [u32::MAX, 1, 2]);
    }
}
