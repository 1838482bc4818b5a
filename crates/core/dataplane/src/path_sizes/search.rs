//! The search for the size of one path: pure.

use std::net::IpAddr;

use abi::Path;

/// Every host of IPv4 accepts packets of this size (RFC 791).
const LEAST_V4: u16 = 576;
/// Copies of the probe whose loss ends a search (`MAX_PROBES` of RFC 8899).
const COPIES: usize = 3;

/// A search sends bursts of probes until a burst finds no larger size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    least: u16,
    /// The size that the host's routes and ICMP errors allow.
    most: u16,
    /// The largest size that has passed; `None` before the first burst.
    passed: Option<u16>,
}

/// The state of a [`Search`] after a burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Unfinished,
    Found(u16),
    /// Not even the smallest size has passed, which says nothing about the path.
    Inconclusive,
}

impl Search {
    pub(super) const fn new(node: IpAddr, most: u16) -> Self {
        Self {
            least: if node.is_ipv4() {
                LEAST_V4
            } else {
                Path::LEAST_V6
            },
            most,
            passed: None,
        }
    }

    /// The sizes of the next burst. Most paths need only the first burst, which has one probe.
    pub(super) fn burst(&self) -> Vec<u16> {
        let Some(passed) = self.passed else {
            return vec![self.most];
        };
        let steps = (1..u16::BITS).map(|power| 1 << power).chain([1; COPIES]);
        let sizes = steps.filter_map(|step| passed.checked_add(step));
        let sizes = sizes.filter(|size| *size <= self.most);
        sizes.chain([self.most]).collect()
    }

    /// Takes the largest size that has been answered so far.
    pub(super) fn advance(&mut self, answered: u16) -> Progress {
        let passed = answered.max(self.least - 1);
        let has_ended = self.passed.replace(passed) == Some(passed);
        if passed >= self.most {
            Progress::Found(self.most)
        } else if !has_ended {
            Progress::Unfinished
        } else if passed < self.least {
            Progress::Inconclusive
        } else {
            Progress::Found(passed)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result of a search over a path that passes the probes for which `passes` holds, and the number of probes.
    fn search(most: u16, mut passes: impl FnMut(u16) -> bool) -> (Progress, usize) {
        let mut search = Search::new([192, 0, 2, 1].into(), most);
        let (mut answered, mut probes) = (0, 0);
        loop {
            let burst = search.burst();
            probes += burst.len();
            answered = (burst.into_iter().filter(|it| passes(*it))).fold(answered, u16::max);
            match search.advance(answered) {
                Progress::Unfinished => {}
                end @ (Progress::Found(_) | Progress::Inconclusive) => return (end, probes),
            }
        }
    }

    #[test]
    fn every_size_is_found() {
        for size in LEAST_V4..9000 {
            assert_eq!(search(9000, |it| it <= size).0, Progress::Found(size));
        }
        assert_eq!(search(1500, |_| true), (Progress::Found(1500), 1));
    }

    #[test]
    fn the_loss_of_two_probes_changes_no_result() {
        for first in 0..80 {
            let mut sent = 0..;
            let passes = |size| !(first..first + 2).contains(&sent.next().unwrap()) && size <= 1400;
            assert_eq!(search(1500, passes).0, Progress::Found(1400), "{first}");
        }
    }

    #[test]
    fn the_loss_of_all_probes_is_no_size() {
        assert_eq!(search(1500, |_| false).0, Progress::Inconclusive);
    }
}
