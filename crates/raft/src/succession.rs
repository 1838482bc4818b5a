//! A leader that stops waits until another manager leads.
//!
//! It then finds that leader as soon as it has restarted. Otherwise it would look for one during the election, and might be
//! declared down before it has a session.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::log::Log;
use crate::network;
use crate::wire::Request;

/// Longest wait. An election takes 0.3 s, and up to 1.2 s with managers of earlier releases.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two rounds of requests.
const INTERVAL: Duration = Duration::from_millis(50);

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
        let voters: Vec<_> = self.members().into_iter().filter(|it| it.votes).collect();
        let transport = (&*self.transport, self.write_format.format());
        let mut answers = JoinSet::new();
        for other in voters.iter().filter(|it| it.member.id != self.id) {
            // Every release answers this, and only a leader with an index.
            let mut request = network::ask(transport, &other.member, Request::ReadIndex);
            answers.spawn(timeout(10 * INTERVAL, async move {
                request.answer::<Option<u64>>().await
            }));
        }
        let mut present = 0;
        while let Some(answer) = answers.join_next().await {
            match answer {
                Ok(Ok(Ok(Some(Some(_))))) => return false,
                Ok(Ok(Ok(Some(None)))) => present += 1,
                _ => {}
            }
        }
        2 * present > voters.len()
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
