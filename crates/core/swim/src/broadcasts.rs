//! Sends memberlist's updates about members, with a timer that runs only while there are any.
//!
//! memberlist's own timer for this never stops, and visits all members each time, so it is off. But memberlist also
//! attaches queued updates to each answer. A round therefore hands it a probe in the name of each of a few live members.
//! They ignore the answer and read the updates. An answer without updates is not sent.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip::Rng;
use memberlist::proto::{MessageRef, MessageType, MessagesDecoder, Ping};
use memberlist::transport::Node;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::probes;

/// Number of the probes that only fetch updates. memberlist counts from 1.
const FETCH: u32 = 0;
/// Delay of the first round, in which memberlist handles the message that has started it.
const HEAD_START: Duration = Duration::from_millis(2);

/// Shared by the tasks that use a node's sockets.
#[derive(Debug, Default)]
pub(crate) struct Broadcasts {
    queued: Notify,
    /// Changed by the driver and read for each round; locked briefly.
    listeners: Mutex<Listeners>,
}

#[derive(Debug, Default)]
struct Listeners {
    /// Sorted addresses of the live members.
    live: Vec<SocketAddr>,
    /// The member that has ended last. Without live members it gets the updates, which would be stale later.
    last: Option<SocketAddr>,
}

impl Broadcasts {
    /// Notes that memberlist may have queued an update.
    pub(crate) fn wake(&self) {
        self.queued.notify_one();
    }

    /// Looks at a datagram to or from memberlist: updates in it mean that more are queued. Returns false for an answer
    /// that has fetched no update.
    pub(crate) fn inspect(&self, datagram: &[u8]) -> bool {
        let Ok(messages) = MessagesDecoder::<Arc<str>, SocketAddr, _>::new(datagram) else {
            return true;
        };
        let is_update = |kind| {
            matches!(
                kind,
                MessageType::Alive | MessageType::Suspect | MessageType::Dead
            )
        };
        let mut messages = messages.iter().map_while(Result::ok);
        let has_updates = messages.any(|message| is_update(message.ty()));
        if has_updates {
            self.wake();
        }
        has_updates || !is_fetched(datagram)
    }

    /// Adds a live member.
    pub(crate) fn add(&self, member: SocketAddr) {
        let live = &mut self.listeners().live;
        live.insert(live.partition_point(|other| *other < member), member);
    }

    /// Removes a member that was live.
    pub(crate) fn remove(&self, member: SocketAddr) {
        let mut listeners = self.listeners();
        if let Ok(index) = listeners.live.binary_search(&member) {
            listeners.last = Some(listeners.live.remove(index));
        }
    }

    /// Runs rounds while there are updates, until it is dropped. `deliver` hands a datagram to memberlist.
    pub(crate) async fn run(
        &self,
        own: Node<Arc<str>, SocketAddr>,
        (interval, fan_out): (Duration, usize),
        mut rng: Rng,
        deliver: impl Fn(SocketAddr, Vec<u8>),
    ) {
        loop {
            self.queued.notified().await;
            sleep(HEAD_START).await;
            // Twice, since a busy memberlist may queue the update after the first round.
            for _ in 0..2 {
                for member in self.choose(fan_out, &mut rng) {
                    let source = Node::new(own.id().clone(), member);
                    let fetch = Ping::new(FETCH, source, own.clone());
                    deliver(member, probes::datagram(fetch.into()));
                }
                sleep(interval).await;
            }
        }
    }

    /// Up to `count` different members.
    fn choose(&self, count: usize, rng: &mut Rng) -> Vec<SocketAddr> {
        let listeners = self.listeners();
        let live = &listeners.live;
        if live.is_empty() {
            return Vec::from_iter(listeners.last);
        }
        let mut indexes = Vec::new();
        while indexes.len() < count.min(live.len()) {
            let index = rng.below(live.len());
            if !indexes.contains(&index) {
                indexes.push(index);
            }
        }
        indexes.into_iter().map(|index| live[index]).collect()
    }

    fn listeners(&self) -> MutexGuard<'_, Listeners> {
        self.listeners
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a datagram answers a probe that only fetches updates.
pub(crate) fn is_fetched(datagram: &[u8]) -> bool {
    let Ok(messages) = MessagesDecoder::<Arc<str>, SocketAddr, _>::new(datagram) else {
        return false;
    };
    let first = messages.iter().next();
    matches!(first, Some(Ok(MessageRef::Ack(answer))) if answer.sequence_number() == FETCH)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use memberlist::proto::{Ack, Dead};
    use tokio::time::timeout;

    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_run_only_after_an_update_and_go_to_live_members() {
        let broadcasts = Broadcasts::default();
        (1..=3).for_each(|port| broadcasts.add(address(port)));
        broadcasts.remove(address(2));
        let ports = RefCell::new(Vec::new());
        let own = Node::new("own".into(), address(9));
        let deliver = |member: SocketAddr, _| ports.borrow_mut().push(member.port());
        let rounds = (Duration::from_millis(100), 4);
        let mut run = Box::pin(broadcasts.run(own, rounds, Rng::new(1), deliver));
        let mut minute = async || {
            timeout(Duration::from_secs(60), &mut run)
                .await
                .unwrap_err();
            let mut ports = ports.take();
            ports.sort_unstable();
            ports
        };
        assert!(broadcasts.inspect(&probes::datagram(Ack::new(1).into())));
        assert!(!broadcasts.inspect(&probes::datagram(Ack::new(FETCH).into())));
        assert!(minute().await.is_empty());
        let update = Dead::new(1, "a".into(), "b".into());
        assert!(broadcasts.inspect(&probes::datagram(update.into())));
        assert_eq!(minute().await, [1, 1, 3, 3]);
        assert!(minute().await.is_empty());
    }
}
