//! The order and pace in which a node without a session asks managers for the leader.

use std::time::Duration;

use tokio::time::Instant;

/// Bounds of the pause between two managers.
const MIN_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(1);
/// Time after which a search is reported: elections and restarts of managers take less.
const LASTING: Duration = Duration::from_secs(10);

/// A search for the leader.
///
/// A new leader waits only 1.5 s for a node that gossip considers dead, such as one that restarts. So the pause grows
/// with the time of the search, not with the number of attempts: it is still short when an election ends.
#[derive(Debug, Default)]
pub(super) struct LeaderSearch {
    /// Address of the manager that was asked last.
    present: String,
    /// Address of the leader, as that manager has named it.
    named: Option<String>,
    turn: usize,
    /// Time of the first failed attempt.
    since: Option<Instant>,
}

impl LeaderSearch {
    pub(super) fn present(&self) -> &str {
        &self.present
    }

    /// Notes the leader that the present manager names.
    pub(super) fn handle_leader(&mut self, leader: Option<String>) {
        // When a session with the leader ends, the leader may be gone: another manager knows sooner than a timeout.
        self.named = leader.filter(|it| *it != self.present);
    }

    /// Notes that the present manager is the leader.
    pub(super) fn found(&mut self) {
        self.since = None;
    }

    /// The manager to ask now: the named leader, or another one than the last. `None` without managers.
    pub(super) fn next(&mut self, managers: &[String]) -> Option<String> {
        let next = self.named.take().or_else(|| {
            self.turn += 1;
            if managers.get(self.turn % managers.len().max(1)) == Some(&self.present) {
                self.turn += 1;
            }
            managers.get(self.turn % managers.len().max(1)).cloned()
        })?;
        self.present.clone_from(&next);
        Some(next)
    }

    /// The pause after a session has ended or failed.
    pub(super) fn delay(&mut self, now: Instant) -> Duration {
        let since = *self.since.get_or_insert(now);
        (now.duration_since(since) / 4).clamp(MIN_DELAY, MAX_DELAY)
    }

    /// Whether the node has been without a leader for long.
    pub(super) fn is_lasting(&self, now: Instant) -> bool {
        self.since
            .is_some_and(|it| now.duration_since(it) >= LASTING)
    }

    /// Whether the present manager has named another one as the leader.
    pub(super) const fn is_redirected(&self) -> bool {
        self.named.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn managers() -> [String; 3] {
        ["a", "b", "c"].map(ToOwned::to_owned)
    }

    #[test]
    fn managers_are_asked_in_turn_unless_one_names_the_leader() {
        let mut search = LeaderSearch::default();
        let asked: Vec<_> = (0..3).filter_map(|_| search.next(&managers())).collect();
        assert_eq!(asked, ["b", "c", "a"]);
        search.handle_leader(Some("c".to_owned()));
        assert!(search.is_redirected());
        assert_eq!(search.next(&managers()).unwrap(), "c");
    }

    #[test]
    fn manager_that_names_itself_is_not_asked_again_at_once() {
        for turns in 1..=3 {
            let mut search = LeaderSearch::default();
            for _ in 0..turns {
                search.next(&managers());
            }
            search.handle_leader(Some("c".to_owned()));
            let asked = search.next(&managers());
            search.handle_leader(asked.clone());
            assert!(!search.is_redirected());
            assert_ne!(search.next(&managers()), asked);
        }
    }

    #[test]
    fn only_manager_is_asked_again() {
        let mut search = LeaderSearch::default();
        assert_eq!(search.next(&[]), None);
        for _ in 0..2 {
            assert_eq!(search.next(&managers()[..1]).unwrap(), "a");
        }
    }

    #[test]
    fn pause_is_short_during_an_election_and_long_during_an_outage() {
        let (mut search, begin) = (LeaderSearch::default(), Instant::now());
        let at = |millis| begin + Duration::from_millis(millis);
        assert_eq!(search.delay(begin), MIN_DELAY);
        assert_eq!(search.delay(at(1200)), Duration::from_millis(300));
        assert_eq!(search.delay(at(60_000)), MAX_DELAY);
        assert!(!search.is_lasting(at(9000)) && search.is_lasting(at(60_000)));
        search.found();
        assert!(!search.is_lasting(at(60_000)));
        assert_eq!(search.delay(at(61_000)), MIN_DELAY);
    }
}
