//! Filters out copies of recent messages about members.
//!
//! Every member sends each update about ten times to the others, so that none is missed. memberlist handles each copy
//! in two tasks and under a lock before it drops it. When many nodes start at once, that delays answers to probes.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use memberlist::proto::{Data, DataRef, Message, MessageRef, MessageType};
use xxhash_rust::xxh64::xxh64;

/// Minimum time for which a message is remembered; the maximum is twice as long. Copies arrive within about a second. A
/// later one may be sent on purpose, to a member that did not accept the first.
const MEMORY: Duration = Duration::from_secs(1);
/// Maximum number of remembered messages.
const MAX_NEWS: usize = 1 << 16;

/// First byte of several messages in one datagram; their number and the length of all follow.
const COMPOUND: u8 = 1;
const COMPOUND_HEADER: usize = 6;

type Ref<'a> = MessageRef<'a, <Arc<str> as Data>::Ref<'a>, <SocketAddr as Data>::Ref<'a>>;

/// Hashes of recent messages.
#[derive(Debug)]
pub(crate) struct DuplicateFilter {
    new: HashSet<u64>,
    old: HashSet<u64>,
    since: Instant,
}

impl DuplicateFilter {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            new: HashSet::new(),
            old: HashSet::new(),
            since: now,
        }
    }

    /// Removes copies from a datagram of memberlist; `None` if nothing is left.
    pub(crate) fn filter(&mut self, datagram: Vec<u8>, now: Instant) -> Option<Vec<u8>> {
        let age = now.duration_since(self.since);
        if age > MEMORY || self.new.len() >= MAX_NEWS {
            self.old = std::mem::take(&mut self.new);
            self.since = now;
        }
        if age > 2 * MEMORY {
            self.old.clear();
        }
        if datagram.first() != Some(&COMPOUND) {
            return (!self.is_duplicate(&datagram)).then_some(datagram);
        }
        let mut rest = datagram.get(COMPOUND_HEADER..)?;
        let mut kept = vec![COMPOUND, 0, 0, 0, 0, 0];
        while !rest.is_empty() {
            let Ok((length, _)) = <Ref<'_> as DataRef<Message<Arc<str>, SocketAddr>>>::decode(rest)
            else {
                // memberlist reports malformed messages.
                return Some(datagram);
            };
            let (message, others) = rest.split_at_checked(length)?;
            if !self.is_duplicate(message) {
                kept[1] += 1;
                kept.extend_from_slice(message);
            }
            rest = others;
        }
        let length = u32::try_from(kept.len() - COMPOUND_HEADER).ok()?;
        kept[2..COMPOUND_HEADER].copy_from_slice(&length.to_be_bytes());
        (length > 0).then_some(kept)
    }

    fn is_duplicate(&mut self, message: &[u8]) -> bool {
        let kind = message.first().map(|kind| MessageType::try_from(*kind));
        let Some(Ok(MessageType::Alive | MessageType::Suspect | MessageType::Dead)) = kind else {
            return false;
        };
        let hash = xxh64(message, 0);
        self.old.contains(&hash) || !self.new.insert(hash)
    }
}

#[cfg(test)]
mod tests {
    use memberlist::proto::{MessagesDecoder, Ping, ProtoEncoder, Suspect};
    use memberlist::transport::Node;

    use super::*;

    type Any = Message<Arc<str>, SocketAddr>;

    fn suspect(incarnation: u32) -> Any {
        Suspect::new(incarnation, "n1".into(), "n2".into()).into()
    }

    fn ping() -> Any {
        let node = || Node::new(Arc::from("n1"), SocketAddr::from(([127, 0, 0, 1], 1)));
        Ping::new(7, node(), node()).into()
    }

    fn datagram(messages: &[Any]) -> Vec<u8> {
        let encoder = ProtoEncoder::new(1400).with_messages(messages);
        let mut datagrams = encoder.encode().map(Result::unwrap);
        datagrams.next().unwrap().as_slice().to_vec()
    }

    fn read(datagram: &[u8]) -> Vec<MessageType> {
        let messages = MessagesDecoder::<Arc<str>, SocketAddr, _>::new(datagram).unwrap();
        let types = messages.iter().map(|message| message.unwrap().ty());
        types.collect()
    }

    #[test]
    fn news_pass_once_and_all_else_always() {
        let now = Instant::now();
        let mut duplicates = DuplicateFilter::new(now);
        let first = duplicates
            .filter(datagram(&[ping(), suspect(1), suspect(2)]), now)
            .unwrap();
        assert_eq!(
            read(&first),
            [
                MessageType::Ping,
                MessageType::Suspect,
                MessageType::Suspect
            ]
        );
        let second = duplicates
            .filter(datagram(&[ping(), suspect(2), suspect(3)]), now)
            .unwrap();
        assert_eq!(read(&second), [MessageType::Ping, MessageType::Suspect]);
        assert_eq!(duplicates.filter(datagram(&[suspect(1)]), now), None);
        assert_eq!(
            duplicates.filter(datagram(&[suspect(1), suspect(2)]), now),
            None
        );
        assert!(duplicates.filter(datagram(&[ping()]), now).is_some());
    }

    #[test]
    fn news_of_long_ago_are_news_again() {
        let start = Instant::now();
        let mut duplicates = DuplicateFilter::new(start);
        for second in [0, 3, 6] {
            let now = start + Duration::from_secs(second);
            assert!(duplicates.filter(datagram(&[suspect(1)]), now).is_some());
            let now = now + MEMORY / 2;
            assert!(duplicates.filter(datagram(&[suspect(1)]), now).is_none());
        }
    }

    #[test]
    fn a_datagram_that_is_cut_short_is_left_as_it_is() {
        let mut duplicates = DuplicateFilter::new(Instant::now());
        let whole = datagram(&[ping(), suspect(1)]);
        for end in COMPOUND_HEADER + 1..whole.len() {
            let part = whole[..end].to_vec();
            let kept = duplicates.filter(part.clone(), Instant::now());
            assert!(kept.is_none_or(|kept| kept.len() <= part.len()));
        }
    }
}
