//! Joins members through the seeds: at the start, while the node is alone, and from time to time to find a cluster that
//! has started in two parts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::Rng;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::discovery::Seeds;
use crate::member_table::{Presence, Roster};
use crate::membership::{JoinError, Membership};

/// Delay between attempts while the node is alone: the first one, and the maximum.
const FIRST_RETRY: Duration = Duration::from_millis(250);
const LAST_RETRY: Duration = Duration::from_secs(3);
/// Interval between attempts to find unknown nodes.
const LOOK_AROUND: Duration = Duration::from_secs(10);
/// How long a starting node waits until the previous member with its name is confirmed dead.
const SUCCESSION: Duration = Duration::from_secs(10);
/// Limit of simultaneous attempts, each of which takes a socket.
const AT_ONCE: usize = 512;

/// The task that looks for members.
#[derive(Debug)]
pub(crate) struct Joiner {
    pub(crate) membership: Membership,
    pub(crate) seeds: Seeds,
    pub(crate) roster: watch::Receiver<Arc<Roster>>,
    pub(crate) rng: Rng,
    /// The last logged error, which is not repeated.
    pub(crate) complaint: String,
}

impl Joiner {
    /// Joins all seeds once. Without an answer the node is alone, which is not an error.
    async fn first(&mut self) -> Result<(), JoinError> {
        let deadline = Instant::now() + SUCCESSION;
        self.seeds.ask_store().await;
        loop {
            let addresses = self.seeds.addresses().await;
            match self.join(addresses).await {
                Ok(()) | Err(None) => return Ok(()),
                Err(Some(JoinError::NameTaken { name, first })) => {
                    let lives = self.membership.answers(&name, first).await;
                    if lives || Instant::now() > deadline {
                        return Err(JoinError::NameTaken { name, first });
                    }
                    // This is the node's previous process at another address, which is soon confirmed dead.
                    sleep(FIRST_RETRY).await;
                }
                Err(Some(refusal)) => return Err(refusal),
            }
        }
    }

    /// Joins members until it is dropped; reports the result of the first attempt.
    pub(crate) async fn run(mut self, first: oneshot::Sender<Result<(), JoinError>>) {
        let joined = self.first().await;
        let refused = joined.is_err();
        if first.send(joined).is_err() || refused {
            return;
        }
        let mut pause = FIRST_RETRY;
        loop {
            // A random delay, so that nodes that have lost each other do not try at the same moment.
            let jitter = u32::try_from(self.rng.below(100)).unwrap_or(0);
            let rested = sleep(pause + pause * jitter / 100);
            let alone = self.live().is_empty();
            tokio::select! {
                () = rested => {}
                () = self.lost(), if !alone => {}
            }
            pause = match (alone, self.live().is_empty()) {
                (_, false) => LOOK_AROUND,
                (false, true) => FIRST_RETRY,
                (true, true) => (pause * 2).min(LAST_RETRY),
            };
            self.look().await;
        }
    }

    /// Waits until the node is alone.
    async fn lost(&self) {
        let nobody = |roster: &Arc<Roster>| {
            let mut members = roster.values();
            !members.any(|peer| peer.presence == Presence::Alive)
        };
        if self.roster.clone().wait_for(nobody).await.is_err() {
            std::future::pending().await
        }
    }

    /// Joins all seeds if the node is alone, else one that is not a member.
    async fn look(&mut self) {
        if let Err(error) = self.seeds.refresh() {
            self.complain(&error);
        }
        self.seeds.ask_store().await;
        let live = self.live();
        let mut addresses = self.seeds.addresses().await;
        addresses.retain(|address| !live.contains(address));
        if !live.is_empty() && !addresses.is_empty() {
            let one = self.rng.below(addresses.len());
            addresses = vec![addresses[one]];
        }
        if let Err(Some(refusal)) = self.join(addresses).await {
            self.complain(&refusal);
        }
    }

    /// Joins the nodes at these addresses at once, or at a random sample of too many. `Err(None)` means that there was
    /// no answer, another error that a node has refused.
    async fn join(&mut self, mut addresses: Vec<SocketAddr>) -> Result<(), Option<JoinError>> {
        while addresses.len() > AT_ONCE {
            addresses.swap_remove(self.rng.below(addresses.len()));
        }
        let mut attempts = JoinSet::new();
        for address in addresses {
            let membership = self.membership.clone();
            attempts.spawn(async move { membership.join(address).await });
        }
        let mut joined = false;
        let mut refusal = None;
        while let Some(attempt) = attempts.join_next().await {
            match attempt.expect("joining does not panic") {
                Ok(()) => joined = true,
                Err(JoinError::Itself { address }) => self.seeds.is_own(address),
                Err(error @ (JoinError::Silent { .. } | JoinError::Odd { .. })) => {
                    tracing::debug!(%error, "join a seed");
                }
                Err(error) => refusal = Some(error),
            }
        }
        if joined { Ok(()) } else { Err(refusal) }
    }

    fn live(&self) -> Vec<SocketAddr> {
        let roster = self.roster.borrow();
        let live = roster
            .values()
            .filter(|peer| peer.presence == Presence::Alive);
        live.map(|peer| peer.address).collect()
    }

    fn complain(&mut self, error: &dyn std::error::Error) {
        let complaint = error.to_string();
        if complaint != self.complaint {
            tracing::warn!(error = complaint, "find other members");
            self.complaint = complaint;
        }
    }
}
