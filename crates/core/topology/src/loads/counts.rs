//! Flows by backend, and their encoding.

use std::collections::BTreeMap;

use gossip::Body;

/// Flows of a node by the backend's number; 0 for missing ones.
pub(super) type Counts = BTreeMap<u32, u32>;

/// A count has changed when the difference exceeds this part of it: among few flows each one counts. This is also the
/// maximum error of an algorithm, besides changes that have not arrived yet.
const SLIGHT: u32 = 16;

/// The flows of a backend.
pub(super) fn of(counts: &Counts, backend: u32) -> u32 {
    counts.get(&backend).copied().unwrap_or(0)
}

/// Whether `now` differs enough from the published counts (`told`) to be published.
pub(super) fn is_fresh(told: &Counts, now: &Counts) -> bool {
    told.keys().chain(now.keys()).any(|backend| {
        let (told, now) = (of(told, *backend), of(now, *backend));
        told.abs_diff(now) > told.max(now) / SLIGHT
    })
}

/// Pairs of a backend's distance from the one before it, and its flows: four to seven bytes each.
pub(super) fn encode(counts: &Counts) -> Body {
    let mut last = 0;
    let pair = |(backend, flows): (&u32, &u32)| {
        let distance = backend - last;
        last = *backend;
        (distance, *flows)
    };
    let pairs: Vec<(u32, u32)> = counts.iter().map(pair).collect();
    let bytes = postcard::to_allocvec(&pairs);
    bytes.expect("numbers have an encoding").into()
}

/// Decodes untrusted bytes; `None` if they are malformed.
pub(super) fn decode(bytes: &[u8]) -> Option<Counts> {
    let (pairs, rest): (Vec<(u32, u32)>, _) = postcard::take_from_bytes(bytes).ok()?;
    let mut last = 0u32;
    let mut counts = Counts::new();
    for (distance, flows) in pairs {
        last = last.checked_add(distance)?;
        if distance == 0 || flows == 0 {
            return None;
        }
        counts.insert(last, flows);
    }
    rest.is_empty().then_some(counts)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn among_few_flows_each_is_news_and_among_many_none() {
        let is_fresh = |told, now| is_fresh(&Counts::from([(1, told)]), &Counts::from([(1, now)]));
        assert!(is_fresh(3, 4) && is_fresh(15, 14));
        assert!(!is_fresh(1600, 1700) && !is_fresh(1700, 1600));
        assert!(is_fresh(1600, 1710) && is_fresh(1710, 1600));
    }

    #[test]
    fn who_begins_and_who_ends_is_news() {
        let (one, two) = (Counts::from([(1, 1)]), Counts::from([(2, 1)]));
        assert!(is_fresh(&Counts::new(), &one) && is_fresh(&one, &Counts::new()));
        assert!(is_fresh(&one, &two) && !is_fresh(&one, &one));
    }

    #[test]
    fn a_service_of_ten_backends_takes_sixty_bytes() {
        let counts: Counts = (1..=10).map(|number| (number * 400_000_000, 100)).collect();
        assert_eq!(encode(&counts).len(), 61);
    }

    #[test]
    fn what_is_no_list_of_counts_is_refused() {
        let encoded = |pairs: &[(u32, u32)]| postcard::to_allocvec(pairs).unwrap();
        assert_eq!(
            decode(&encoded(&[(0, 1)])),
            None,
            "no backend has this number"
        );
        assert_eq!(decode(&encoded(&[(1, 1), (0, 1)])), None, "twice");
        assert_eq!(decode(&encoded(&[(1, 0)])), None, "nothing");
        assert_eq!(
            decode(&encoded(&[(u32::MAX, 1), (1, 1)])),
            None,
            "beyond all"
        );
        assert_eq!(decode(&[]), None);
        assert_eq!(decode(&[0, 0]), None, "more than a list");
        assert_eq!(decode(&[0xff, 0xff, 0xff, 0xff, 0x0f]), None, "cut off");
    }

    proptest! {
        #[test]
        fn counts_read_back(counts in proptest::collection::btree_map(1u32.., 1u32.., 0..50)) {
            prop_assert_eq!(decode(&encode(&counts)), Some(counts));
        }

        #[test]
        fn any_bytes_are_counts_or_none(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            if let Some(counts) = decode(&bytes) {
                prop_assert_eq!(decode(&encode(&counts)), Some(counts));
            }
        }
    }
}
