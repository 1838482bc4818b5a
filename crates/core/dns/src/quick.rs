//! Fast path for the most frequent query: one address of a known name, or none. The answer is the query with a few
//! bytes changed and one record added, and equals that of [`super::answer`].
//!
//! ```text
//! ┌────────┬──────────────────────┬ answer, 16 or 28 bytes ────────────┬ if asked so ─┐
//! │ header │ name │ type │ class  │ C0 0C │ type │ class │ TTL │ address│ OPT, 11 bytes│
//! └────────┴──────────────────────┴────────────────────────────────────┴──────────────┘
//! ```

use std::net::IpAddr;

use super::asker::Asker;
use super::{LARGEST_DATAGRAM, TTL};

/// Where the name of the question begins.
const NAME: usize = 12;
/// Most bytes of a name, its root included.
const LONGEST_NAME: usize = 255;
/// A pointer to the name of the question.
const SAME_NAME: [u8; 2] = [0xc0, 0x0c];
const CLASS_IN: [u8; 2] = [0, 1];
const TYPE_A: [u8; 2] = [0, 1];
const TYPE_AAAA: [u8; 2] = [0, 28];
/// An empty name and the type of OPT records.
const OPT: [u8; 3] = [0, 0, 41];

/// Answers a query; `None` for everything unusual.
pub(super) fn answer(asker: &Asker, query: &[u8]) -> Option<Vec<u8>> {
    let question = Question::read(query)?;
    let mut key = [0; LONGEST_NAME];
    let key = &mut key[..question.name.len()];
    key.copy_from_slice(question.name);
    key.make_ascii_lowercase();
    let (_, named) = asker.find(key)?;
    let asked = |address: &&IpAddr| match question.kind {
        TYPE_A => address.is_ipv4(),
        _ => address.is_ipv6(),
    };
    let mut addresses = named.addresses.iter().filter(asked);
    let address = addresses.next();
    if addresses.next().is_some() {
        return None;
    }
    Some(question.reply(address))
}

/// A query for the addresses of one family.
struct Question<'a> {
    /// The query up to its only question's end.
    bytes: &'a [u8],
    /// Those of the header's fourth byte.
    flags: u8,
    name: &'a [u8],
    /// [`TYPE_A`] or [`TYPE_AAAA`].
    kind: [u8; 2],
    /// The flags of its OPT record, if it has one.
    opt: Option<u8>,
}

impl<'a> Question<'a> {
    fn read(query: &'a [u8]) -> Option<Self> {
        let header = query.first_chunk::<NAME>()?;
        // A standard query with one question, and at most one additional record. Of the flags only RD and CD are
        // copied; AD requests nothing that we could provide.
        let [
            _,
            _,
            0 | 1,
            flags @ (0 | 0x10 | 0x20 | 0x30),
            0,
            1,
            0,
            0,
            0,
            0,
            0,
            more @ (0 | 1),
        ] = *header
        else {
            return None;
        };
        let (name, rest) = name(&query[NAME..])?;
        let (&kind, rest) = rest.split_first_chunk::<2>()?;
        let rest = rest.strip_prefix(&CLASS_IN)?;
        let opt = match (more, rest) {
            (0, []) => None,
            // Size 2 bytes, extended code 0, version 0, flags of which only DO is taken over, no options.
            (1, [0, 0, 41, _, _, 0, 0, flags, _, 0, 0]) => Some(flags & 0x80),
            _ => return None,
        };
        [TYPE_A, TYPE_AAAA].contains(&kind).then(|| Self {
            bytes: &query[..query.len() - rest.len()],
            flags,
            name,
            kind,
            opt,
        })
    }

    fn reply(&self, address: Option<&IpAddr>) -> Vec<u8> {
        let mut reply = Vec::with_capacity(self.bytes.len() + 28 + 11);
        reply.extend_from_slice(self.bytes);
        // An answer, and we can ask others; no error.
        reply[2] |= 0x80;
        reply[3] = 0x80 | self.flags & 0x10;
        reply[7] = u8::from(address.is_some());
        if let Some(address) = address {
            reply.extend_from_slice(&SAME_NAME);
            reply.extend_from_slice(&self.kind);
            reply.extend_from_slice(&CLASS_IN);
            reply.extend_from_slice(&TTL.to_be_bytes());
            match address {
                IpAddr::V4(address) => {
                    reply.extend_from_slice(&[0, 4]);
                    reply.extend_from_slice(&address.octets());
                }
                IpAddr::V6(address) => {
                    reply.extend_from_slice(&[0, 16]);
                    reply.extend_from_slice(&address.octets());
                }
            }
        }
        if let Some(flags) = self.opt {
            reply.extend_from_slice(&OPT);
            reply.extend_from_slice(&LARGEST_DATAGRAM.to_be_bytes());
            reply.extend_from_slice(&[0, 0, flags, 0, 0, 0]);
        }
        reply
    }
}

/// The labels of a name without its root, and what comes after it.
fn name(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut end = 0;
    loop {
        match *bytes.get(end)? {
            0 => break,
            length @ 1..=63 => end += 1 + usize::from(length),
            _ => return None,
        }
        if end >= LONGEST_NAME {
            return None;
        }
    }
    Some((&bytes[..end], &bytes[end + 1..]))
}
