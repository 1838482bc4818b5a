//! Selects the connections that give way in a crowded map: pure.

use std::collections::{BTreeMap, BinaryHeap};

/// The value of a connection, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Worth {
    /// One side has left, and the other has been silent for so long that netfilter would have forgotten it.
    Abandoned,
    /// The client's next datagram makes a new entry.
    Datagrams,
    Connection,
}

/// A connection in a map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim<K> {
    pub(crate) key: K,
    /// The task or the port that has made it.
    pub(crate) holder: u32,
    /// Its entries in the map.
    pub(crate) entries: usize,
    pub(crate) worth: Worth,
    /// The time of its last packet.
    pub(crate) last_ns: u64,
}

/// Silence after which a half-closed connection is [`Worth::Abandoned`].
pub(crate) const ABANDONED_NS: u64 = 120_000_000_000;

/// Whether a map with so many entries has connections that may have to give way.
pub(crate) const fn is_crowded(used: usize, capacity: usize) -> bool {
    used > capacity / 2
}

/// The connections to remove from a crowded map: the abandoned ones, and then, until a sixteenth is free, the least valuable one of
/// whichever holder has the most entries.
pub(crate) fn surplus<K>(mut claims: Vec<Claim<K>>, capacity: usize) -> Vec<Claim<K>> {
    let mut gone = Vec::from_iter(claims.extract_if(.., |it| it.worth == Worth::Abandoned));
    claims.sort_by_key(|it| std::cmp::Reverse((it.worth, it.last_ns)));
    let mut holders = BTreeMap::<_, Vec<_>>::new();
    for claim in claims {
        holders.entry(claim.holder).or_default().push(claim);
    }
    let size = |(holder, own): (&u32, &Vec<Claim<K>>)| {
        (own.iter().map(|it| it.entries).sum::<usize>(), *holder)
    };
    let mut sizes = BinaryHeap::from_iter(holders.iter().map(size));
    let mut used: usize = sizes.iter().map(|(size, _)| size).sum();
    while used > capacity - capacity / 16
        && let Some((size, holder)) = sizes.pop()
        && let Some(claim) = holders.get_mut(&holder).and_then(Vec::pop)
    {
        used -= claim.entries;
        sizes.push((size - claim.entries, holder));
        gone.push(claim);
    }
    gone
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_holder_gives_up_its_least_valuable_connections() {
        let claim = |(key, holder, worth, last_ns)| Claim {
            key,
            holder,
            entries: 16,
            worth,
            last_ns,
        };
        let claims = [
            ("small holder's datagrams", 1, Worth::Datagrams, 0),
            ("small holder's abandoned", 1, Worth::Abandoned, 9),
            ("busy", 2, Worth::Connection, 9),
            ("idle", 2, Worth::Connection, 1),
            ("less idle", 2, Worth::Connection, 2),
            ("datagrams", 2, Worth::Datagrams, 9),
        ];
        let gone = |capacity| {
            let gone = surplus(claims.map(claim).to_vec(), capacity);
            Vec::from_iter(gone.into_iter().map(|it| it.key))
        };
        assert_eq!(gone(96), ["small holder's abandoned"]);
        assert_eq!(gone(80), ["small holder's abandoned", "datagrams"]);
        assert_eq!(gone(64), ["small holder's abandoned", "datagrams", "idle"]);
    }
}
