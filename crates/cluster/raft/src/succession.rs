//! A leader that stops waits until another manager leads.
//!
//! It then finds that leader as soon as it has restarted. Otherwise it would look for one during the election, and might be
//! declared down before it has a session.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::log::Log;
use crate::poll::Poll;
use crate::wire::Request;

/// Longest wait. An election takes 0.3 s.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two rounds of requests.
const INTERVAL: Duration = Duration::from_millis(50);
/// A manager that does not answer within this time counts as absent.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

impl Log {
    /// Returns when another manager leads, when the others are too few to elect one, or after two seconds. The log may be
    /// closed.
    pub async fn wait_for_successor(&self) {
        let electing = async {
            while self.is_election_pending().await {
                sleep(INTERVAL).await;
            }
        };
        let _ = timeout(TIMEOUT, electing).await;
    }

    /// Whether the other voters may be a quorum, and none of them leads.
    async fn is_election_pending(&self) -> bool {
        let transport = (&*self.transport, self.write_format.spoken());
        // Every release answers this, and only a leader with an index.
        let mut poll = Poll::<Option<u64>>::start(&self.raft, transport, || Request::ReadIndex);
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut present = BTreeSet::new();
        while let Some((id, answer)) = poll.next(deadline).await {
            match answer {
                Ok(Some(Some(_))) => return false,
                Ok(Some(None)) => drop(present.insert(id)),
                Ok(None) | Err(_) => {}
            }
        }
        poll.is_quorum(&present)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Cluster;

    #[tokio::test]
    async fn stopped_leader_waits_for_its_successor() {
        let cluster = Cluster::of(3).await;
        let (leader, others) = (cluster.leader().await, cluster.followers().await);
        cluster.close(leader.id).await;
        leader.wait_for_successor().await;
        let leads = |it: &crate::Log| it.raft.metrics().borrow().current_leader == Some(it.id);
        assert!(others.iter().any(leads));
    }

    #[tokio::test]
    async fn no_successor_is_expected_without_a_quorum_of_others() {
        for (managers, killed, expected) in
            [(1, 0, false), (2, 0, false), (3, 1, false), (3, 0, true)]
        {
            let cluster = Cluster::of(managers).await;
            let leader = cluster.leader().await;
            for follower in cluster.followers().await.iter().take(killed) {
                cluster.kill(follower.id);
            }
            assert_eq!(
                leader.is_election_pending().await,
                expected,
                "{managers} managers"
            );
        }
    }
}
