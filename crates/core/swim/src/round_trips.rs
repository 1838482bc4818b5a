//! Round-trip times of members, measured on all probes.
//!
//! memberlist starts its own measurement when the answer arrives, so it is always nearly zero.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use memberlist::proto::{MessageType, MessagesDecoder};

use crate::broadcasts::is_fetched;

/// Maximum number of measured members.
const MAX_MEMBERS: usize = 8192;

/// Shared by the tasks that send and receive datagrams, and locked briefly.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<SocketAddr, Trips>>);

#[derive(Clone, Copy, Debug, Default)]
struct Trips {
    asked: Option<Instant>,
    mean: Option<Duration>,
}

impl RoundTrips {
    pub(crate) fn sent(&self, to: SocketAddr, message: &[u8]) {
        if first_type(message) == Some(MessageType::Ping) {
            let mut members = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if members.len() >= MAX_MEMBERS {
                members.clear();
            }
            members.entry(to).or_default().asked = Some(Instant::now());
        }
    }

    pub(crate) fn received(&self, from: SocketAddr, message: &[u8]) {
        if first_type(message) != Some(MessageType::Ack) || is_fetched(message) {
            return;
        }
        let mut members = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(trips) = members.get_mut(&from) else {
            return;
        };
        if let Some(asked) = trips.asked.take() {
            let last = asked.elapsed();
            let mean = trips.mean.map_or(last, |mean| (mean * 7 + last) / 8);
            trips.mean = Some(mean);
        }
    }

    /// The moving average of a member.
    pub(crate) fn of(&self, member: SocketAddr) -> Option<Duration> {
        let members = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        members.get(&member)?.mean
    }
}

/// Type of the first message of a datagram: probes and answers are always first.
fn first_type(message: &[u8]) -> Option<MessageType> {
    let messages = MessagesDecoder::<Arc<str>, SocketAddr, _>::new(message).ok()?;
    let first = messages.iter().next()?.ok()?;
    Some(first.ty())
}
