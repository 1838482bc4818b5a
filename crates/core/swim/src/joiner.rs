//! Joins members through the seeds: at the start, while the node is alone, and from time to time to find a cluster that
//! has started in two parts.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::Rng;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::discovery::Seeds;
use crate::member_table::{Presence, Roster};
use crate::membership::{JoinError, Membership};

/// Delay between attempts while the node is alone: the first one, and the maximum.
const FIRST_RETRY: Duration = Duration::from_millis(250);
const LAST_RETRY: Duration = Duration::from_secs(3);
/// Interval between attempts to find unknown nodes. An attempt visits all members, so above 500 of them the interval
/// grows with their number.
const LOOK_AROUND: Duration = Duration::from_secs(10);
const LOOK_AROUND_PER_MEMBER: Duration = Duration::from_millis(20);
/// How long a starting node waits until the previous member with its name is confirmed dead.
const SUCCESSION: Duration = Duration::from_secs(10);
/// Limit of simultaneous attempts, each of which takes a socket.
const AT_ONCE: usize = 512;
/// Number of seeds that are tried first. Each one that answers sends the whole list of members.
const FIRST_WAVE: usize = 8;
/// Time after which four times as many seeds are tried, while none has answered.
const NEXT_WAVE: Duration = Duration::from_millis(250);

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
    /// Joins through the seeds once. Without an answer the node is alone, which is not an error.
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
            let alone = is_alone(&self.roster.borrow());
            tokio::select! {
                () = rested => {}
                () = self.lost(), if !alone => {}
            }
            let roster = self.roster.borrow().clone();
            let members = u32::try_from(roster.len()).unwrap_or(u32::MAX);
            pause = match (alone, is_alone(&roster)) {
                (_, false) => LOOK_AROUND.max(LOOK_AROUND_PER_MEMBER * members),
                (false, true) => FIRST_RETRY,
                (true, true) => (pause * 2).min(LAST_RETRY),
            };
            drop(roster);
            self.look().await;
        }
    }

    /// Waits until the node is alone.
    async fn lost(&self) {
        let mut roster = self.roster.clone();
        if roster.wait_for(|roster| is_alone(roster)).await.is_err() {
            std::future::pending().await
        }
    }

    /// Joins through all seeds if the node is alone, else one that is not a member.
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

    /// Joins nodes at these addresses, in growing waves of random ones until one has answered. `Err(None)` means that
    /// there was no answer, another error that a node has refused.
    async fn join(&mut self, mut addresses: Vec<SocketAddr>) -> Result<(), Option<JoinError>> {
        while addresses.len() > AT_ONCE {
            addresses.swap_remove(self.rng.below(addresses.len()));
        }
        let mut attempts = JoinSet::new();
        let (mut joined, mut refusal) = (false, None);
        let (mut wave, mut next_wave) = (FIRST_WAVE, Instant::now());
        loop {
            let has_more = !joined && !addresses.is_empty();
            if has_more && (attempts.is_empty() || next_wave <= Instant::now()) {
                for _ in 0..wave.min(addresses.len()) {
                    let address = addresses.swap_remove(self.rng.below(addresses.len()));
                    let membership = self.membership.clone();
                    attempts.spawn(async move { membership.join(address).await });
                }
                (wave, next_wave) = (4 * wave, Instant::now() + NEXT_WAVE);
            }
            let attempt = tokio::select! {
                attempt = attempts.join_next() => attempt,
                () = sleep_until(next_wave), if has_more => continue,
            };
            let Some(attempt) = attempt else {
                break;
            };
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

    fn live(&self) -> BTreeSet<SocketAddr> {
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

fn is_alone(roster: &Roster) -> bool {
    let mut members = roster.values();
    !members.any(|peer| peer.presence == Presence::Alive)
}
