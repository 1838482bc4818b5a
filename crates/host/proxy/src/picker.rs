//! Picks one of a service's tasks, by their weights.

use std::net::IpAddr;

use proxy::Backend;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Each task owns a part of a circle, as long as its weight. Each turn advances by about 0.618 of the circle, the step that spreads
/// any run of turns most evenly. So the only state is the number of the turn, which stays meaningful when the tasks change.
pub(crate) struct Picker {
    tasks: Vec<Share>,
    /// It has no factor in common with the circle's length, so a full round visits each point once.
    step: u64,
}

struct Share {
    /// Where its part of the circle ends.
    end: u64,
    weight: f64,
    /// The hash of the task's name.
    seed: u64,
}

impl Picker {
    pub(crate) fn new(backends: &[Backend]) -> Self {
        let weight = |backend: &Backend| backend.weight.max(1);
        let unit = backends
            .iter()
            .fold(0, |unit, backend| gcd(unit, weight(backend).into()));
        let mut length = 0;
        let tasks = Vec::from_iter(backends.iter().map(|backend| {
            length += u64::from(weight(backend)) / unit;
            Share {
                end: length,
                weight: weight(backend).into(),
                seed: xxh3_64(backend.task.as_bytes()),
            }
        }));
        let mut step = (length * 618_034 + 500_000) / 1_000_000;
        while gcd(step, length) != 1 {
            step += 1;
        }
        Self { tasks, step }
    }

    /// Weighted round robin. The turn of a skipped task goes to the others, by their weights.
    pub(crate) fn by_turn(&self, turn: u64, is_usable: impl Fn(usize) -> bool) -> Option<usize> {
        let length = self.tasks.last()?.end;
        let point = (turn % length).wrapping_mul(self.step) % length;
        let index = self.tasks.partition_point(|task| task.end <= point);
        if is_usable(index) {
            return Some(index);
        }
        self.by_key(&turn.to_be_bytes(), is_usable)
    }

    /// The same task on all nodes, whatever the order of the list.
    pub(crate) fn by_client(
        &self,
        client: IpAddr,
        is_usable: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        match client {
            IpAddr::V4(address) => self.by_key(&address.octets(), is_usable),
            IpAddr::V6(address) => self.by_key(&address.octets(), is_usable),
        }
    }

    /// Weighted rendezvous hashing.
    fn by_key(&self, key: &[u8], is_usable: impl Fn(usize) -> bool) -> Option<usize> {
        let score = |task: &Share| {
            let hash = xxh3_64_with_seed(key, task.seed) >> 12;
            let fraction = (hash as f64 + 0.5) / (1_u64 << 52) as f64;
            task.weight / -fraction.ln()
        };
        (self.tasks.iter().enumerate())
            .filter(|(index, _)| is_usable(*index))
            .map(|(index, task)| (index, score(task)))
            .max_by(|(_, left), (_, right)| left.total_cmp(right))
            .map(|(index, _)| index)
    }
}

const fn gcd(left: u64, right: u64) -> u64 {
    if right == 0 {
        left
    } else {
        gcd(right, left % right)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn equal_tasks_take_turns() {
        for count in 1..20 {
            let picker = Picker::new(&backends(&vec![65_535; count]));
            let mut round = Vec::from_iter(
                (7..)
                    .take(count)
                    .filter_map(|turn| picker.by_turn(turn, |_| true)),
            );
            round.sort_unstable();
            assert_eq!(round, Vec::from_iter(0..count));
        }
    }

    #[test]
    fn large_weights_are_interleaved() {
        let picker = Picker::new(&backends(&[65_535, 7281]));
        let picks = Vec::from_iter((0..10_000).filter_map(|turn| picker.by_turn(turn, |_| true)));
        assert!(
            picks
                .windows(20)
                .all(|run| (1..=3).contains(&run.iter().sum::<usize>()))
        );
    }

    #[test]
    fn skipped_tasks_are_not_picked() {
        let picker = Picker::new(&backends(&[1000, 1]));
        assert!((0..100).all(|turn| picker.by_turn(turn, |index| index == 1) == Some(1)));
        assert_eq!(picker.by_turn(0, |_| false), None);
        assert_eq!(Picker::new(&[]).by_turn(0, |_| true), None);
    }

    #[test]
    fn a_client_keeps_its_task_while_that_stays() {
        let all = backends(&[10, 30, 60]);
        let (before, after) = (
            Picker::new(&all),
            Picker::new(&[all[2].clone(), all[1].clone()]),
        );
        let mut counts = [0_u32; 3];
        for client in (0..10_000).map(|number| Ipv4Addr::from_bits(number).into()) {
            let index = before.by_client(client, |_| true).unwrap();
            counts[index] += 1;
            assert!(index == 0 || after.by_client(client, |_| true) == Some(2 - index));
        }
        assert!(
            counts
                .iter()
                .zip([1000, 3000, 6000])
                .all(|(count, share)| count.abs_diff(share) < 200)
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 64, ..ProptestConfig::default() })]

        #[test]
        fn shares_hold_within_one_point(weights in prop::collection::vec(prop_oneof![1..10_u16, 1..=u16::MAX], 1..12), first: u32) {
            let picker = Picker::new(&backends(&weights));
            let mut counts = vec![0_u64; weights.len()];
            for turn in (first.into()..).take(10_000) {
                counts[picker.by_turn(turn, |_| true).unwrap()] += 1;
            }
            let total: u64 = weights.iter().copied().map(u64::from).sum();
            for (count, weight) in counts.into_iter().zip(weights) {
                prop_assert!(count.abs_diff(u64::from(weight) * 10_000 / total) < 100);
            }
        }
    }

    fn backends(weights: &[u16]) -> Vec<Backend> {
        Vec::from_iter(weights.iter().enumerate().map(|(slot, &weight)| Backend {
            task: format!("web.{slot}.x"),
            address: Ipv4Addr::LOCALHOST.into(),
            weight,
        }))
    }
}
