//! The present leader.

use openraft::RaftMetrics;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::elections::LEASE;
use crate::transport::Member;

/// The present leader, as far as this manager knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// There is no leader, or it has lost its quorum.
    #[default]
    Unknown,
    /// Another manager is the leader.
    Follower(Member),
    /// This manager is the leader, and its state has everything that was acknowledged before.
    Leader {
        /// The Raft term, which increases with each election.
        term: u64,
    },
}

type Metrics = RaftMetrics<u64, String>;

impl Leadership {
    /// Whether this manager is the leader.
    #[must_use]
    pub const fn is_leader(&self) -> bool {
        matches!(self, Self::Leader { .. })
    }

    fn of(metrics: &Metrics) -> Self {
        let Some(leader) = metrics.current_leader else {
            return Self::Unknown;
        };
        if leader != metrics.id {
            return member(metrics, leader).map_or(Self::Unknown, Self::Follower);
        }
        let term = metrics.current_term;
        let applied = metrics.last_applied.map(|applied| applied.leader_id.term);
        // After this time the others may have elected a new leader.
        let silent = metrics.millis_since_quorum_ack.map(u128::from);
        if applied == Some(term) && silent.is_some_and(|silent| silent < 2 * LEASE.as_millis()) {
            Self::Leader { term }
        } else {
            Self::Unknown
        }
    }
}

/// The member with an identifier.
pub(crate) fn member(metrics: &Metrics, id: u64) -> Option<Member> {
    let mut nodes = metrics.membership_config.nodes();
    let (_, address) = nodes.find(|(node, _)| **node == id)?;
    let address = address.clone();
    Some(Member { id, address })
}

/// Follows openraft's metrics as long as it runs. A manager that transfers its leadership does not count as the leader.
pub(crate) async fn run(
    mut metrics: watch::Receiver<Metrics>,
    mut is_transferring: watch::Receiver<bool>,
    leadership: watch::Sender<Leadership>,
) {
    // openraft reports every 150 ms, unless it waits for a disk that hangs.
    let mut hangs = false;
    loop {
        let transferring = *is_transferring.borrow_and_update();
        let mut now = Leadership::of(&metrics.borrow_and_update());
        if (transferring || hangs) && now.is_leader() {
            now = Leadership::Unknown;
        }
        leadership.send_if_modified(|before| {
            let changed = *before != now;
            *before = now;
            changed
        });
        let changed = tokio::select! {
            changed = timeout(2 * LEASE, metrics.changed()) => {
                hangs = changed.is_err();
                changed.unwrap_or(Ok(()))
            }
            changed = is_transferring.changed() => changed,
        };
        if changed.is_err() {
            break;
        }
    }
    leadership.send_replace(Leadership::Unknown);
}
