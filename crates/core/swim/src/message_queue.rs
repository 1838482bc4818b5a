//! Queues of outgoing messages: a slow member does not delay the others.

use std::net::SocketAddr;
use std::sync::Arc;

use memberlist::bytes::Bytes;
use tokio::sync::{Semaphore, mpsc};

use crate::membership::Membership;
use crate::wire::Wire;

/// Capacity of the queue of datagrams.
const DATAGRAMS: usize = 4096;
/// Maximum numbers of connections for messages: to one member, and to all.
const CONNECTIONS_EACH: usize = 16;
const CONNECTIONS: usize = 512;

/// Sends messages without blocking; a message that finds its queue full is counted and dropped.
#[derive(Debug)]
pub(crate) struct MessageQueue {
    membership: Membership,
    wire: Arc<Wire>,
    datagrams: mpsc::Sender<(SocketAddr, Bytes)>,
    connections: Arc<Semaphore>,
}

/// Limit of the connections to one member.
#[derive(Clone, Debug)]
pub(crate) struct Lane(Arc<Semaphore>);

impl Default for Lane {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(CONNECTIONS_EACH)))
    }
}

impl MessageQueue {
    /// Returns the queue, and the future that sends its datagrams.
    pub(crate) fn new(
        membership: Membership,
        wire: Arc<Wire>,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let (datagrams, mut waiting) = mpsc::channel::<(SocketAddr, Bytes)>(DATAGRAMS);
        let sender = membership.clone();
        let run = async move {
            while let Some((to, message)) = waiting.recv().await {
                sender.send_datagram(to, message).await;
            }
        };
        let queue = Self {
            membership,
            wire,
            datagrams,
            connections: Arc::new(Semaphore::new(CONNECTIONS)),
        };
        (queue, run)
    }

    pub(crate) fn datagram(&self, to: SocketAddr, message: Bytes) {
        if self.datagrams.try_send((to, message)).is_err() {
            self.wire.traffic.passed_over();
        }
    }

    pub(crate) fn reliable(&self, to: SocketAddr, lane: &Lane, message: Bytes) {
        let room = lane.0.clone().try_acquire_owned();
        let all = self.connections.clone().try_acquire_owned();
        let (Ok(room), Ok(all)) = (room, all) else {
            self.wire.traffic.passed_over();
            return;
        };
        let membership = self.membership.clone();
        tokio::spawn(async move {
            membership.send_reliable(to, message).await;
            drop((room, all));
        });
    }
}
