//! Forwarded queries and their answers. They are changed only where necessary, and not decoded otherwise.

use std::ops::Range;
use std::time::Duration;

use super::{Channel, LARGEST_DATAGRAM};

/// Bytes of a header.
const HEADER: usize = 12;
/// Bytes of a record between its name and its data: type, class, TTL and length.
const FIXED: usize = 10;
/// Maximum time for which an answer is cached.
const LONGEST_LIFE: u32 = 3600;

const SOA: u16 = 6;
const OPT: u16 = 41;

/// The bits of a header's flags by which a message is an answer to a query, and those of its code.
const KIND: u16 = 0xf800;
const RESPONSE: u16 = 0x8000;
const CODE: u16 = 0x000f;
const NXDOMAIN: u16 = 3;

/// Cache key of a query: everything but its identifier and case. `None` if no other query can be equal, as with a
/// cookie.
#[must_use]
pub fn key(query: &[u8], channel: Channel) -> Option<Box<[u8]>> {
    let name = question(query)?;
    let has_options = |record: &Record| record.kind == OPT && !record.data.is_empty();
    if records(query)?.iter().any(has_options) {
        return None;
    }
    let mut key = query.to_vec();
    key[name].make_ascii_lowercase();
    // The identifier's place has flags on which the answer depends.
    key[..2].copy_from_slice(&[0, u8::from(channel == Channel::Stream)]);
    Some(key.into())
}

/// The query to forward, with an unpredictable identifier.
#[must_use]
pub fn renumbered(query: &[u8], number: u16) -> Vec<u8> {
    let mut query = query.to_vec();
    if let Some(place) = query.first_chunk_mut() {
        *place = number.to_be_bytes();
    }
    query
}

/// Whether this is the answer to the sent query, as far as that can be checked (RFC 5452, section 9.1).
#[must_use]
pub fn answers(query: &[u8], reply: &[u8]) -> bool {
    let (Some(asked), Some(flags)) = (word(query, 2), word(reply, 2)) else {
        return false;
    };
    if word(reply, 0) != word(query, 0) || flags & KIND != asked & KIND | RESPONSE {
        return false;
    }
    match (question(query), question(reply)) {
        (Some(asked), Some(told)) => query[asked].eq_ignore_ascii_case(&reply[told]),
        // A server that does not understand a question may omit it.
        (Some(_), None) => word(reply, 4) == Some(0) && flags & CODE != 0,
        (None, _) => false,
    }
}

/// Whether the server has an answer; NXDOMAIN is one.
#[must_use]
pub fn is_answered(reply: &[u8]) -> bool {
    word(reply, 2).is_some_and(|flags| [0, NXDOMAIN].contains(&(flags & CODE)))
}

/// Whether the name does not exist.
#[must_use]
pub fn is_denied(reply: &[u8]) -> bool {
    word(reply, 2).is_some_and(|flags| flags & CODE == NXDOMAIN)
}

/// The answer without a reachable server: SERVFAIL.
#[must_use]
pub fn failure(query: &[u8]) -> Vec<u8> {
    let end = question(query).map_or(0, |question| question.end);
    let mut reply = query[..end].to_vec();
    if let Some(header) = reply.first_chunk_mut::<HEADER>() {
        // A response with RA and SERVFAIL; nothing follows the question.
        header[2] = header[2] & 0x79 | 0x80;
        header[3] = header[3] & 0x10 | 0x82;
        header[6..].fill(0);
    }
    reply
}

/// Adapts an answer to a query with the same [`key`]: its identifier, and the case of its name.
pub fn address(reply: &mut [u8], query: &[u8]) {
    if let (Some(told), Some(asked)) = (question(reply), question(query))
        && told == asked
    {
        reply[told].copy_from_slice(&query[asked]);
    }
    if let (Some(place), Some(number)) = (reply.first_chunk_mut(), query.first_chunk::<2>()) {
        *place = *number;
    }
}

/// How long an answer may be cached: the shortest TTL of its records, or that of negative answers (RFC 2308, section
/// 5).
#[must_use]
pub fn life(reply: &[u8]) -> Duration {
    let is_short = reply.len() <= LARGEST_DATAGRAM.into();
    let seconds = if is_short && is_answered(reply) {
        records(reply).and_then(|records| shortest(reply, &records))
    } else {
        None
    };
    Duration::from_secs(seconds.unwrap_or(0).min(LONGEST_LIFE).into())
}

fn shortest(reply: &[u8], records: &[Record]) -> Option<u32> {
    let is_negative = word(reply, 6)? == 0;
    let mut has_soa = false;
    let lives = records.iter().filter(|it| it.kind != OPT).map(|record| {
        let life = long(reply, record.life)?;
        if !is_negative || record.kind != SOA {
            return Some(life);
        }
        has_soa = true;
        // The last of an SOA's numbers.
        Some(life.min(long(reply, record.data.end.checked_sub(4)?)?))
    });
    let shortest = lives.collect::<Option<Vec<u32>>>()?.into_iter().min();
    shortest.filter(|_| has_soa || !is_negative)
}

/// Subtracts the time in the cache from the TTLs.
pub fn age(reply: &mut [u8], kept: Duration) {
    let kept = u32::try_from(kept.as_secs()).unwrap_or(u32::MAX);
    for record in records(reply).unwrap_or_default() {
        let life = long(reply, record.life).filter(|_| record.kind != OPT);
        if let Some(life) = life {
            let left = life.saturating_sub(kept).to_be_bytes();
            reply[record.life..record.life + 4].copy_from_slice(&left);
        }
    }
}

/// Offsets of a record's parts.
struct Record {
    kind: u16,
    /// Four bytes.
    life: usize,
    data: Range<usize>,
}

/// All records of a message; `None` if it is malformed.
fn records(message: &[u8]) -> Option<Vec<Record>> {
    let questions = word(message, 4)?;
    let counts = [6, 8, 10].map(|place| word(message, place));
    let count: u32 = counts
        .into_iter()
        .map(|it| it.map(u32::from))
        .sum::<Option<_>>()?;
    let mut at = HEADER;
    for _ in 0..questions {
        at = after_name(message, at)? + 4;
    }
    let mut records = Vec::new();
    for _ in 0..count {
        let fixed = after_name(message, at)?;
        let data = fixed + FIXED;
        at = data + usize::from(word(message, fixed + 8)?);
        let kind = word(message, fixed)?;
        records.push(Record {
            kind,
            life: fixed + 4,
            data: data..at,
        });
    }
    (at <= message.len()).then_some(records)
}

/// The only question: name, type and class.
fn question(message: &[u8]) -> Option<Range<usize>> {
    let end = after_name(message, HEADER)? + 4;
    (word(message, 4)? == 1 && end <= message.len()).then_some(HEADER..end)
}

/// End of a name: after its root, or after a compression pointer.
fn after_name(message: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *message.get(at)? {
            0 => return Some(at + 1),
            length @ 1..=63 => at += 1 + usize::from(length),
            192.. => return Some(at + 2),
            64..192 => return None,
        }
    }
}

fn word(message: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*message.get(at..)?.first_chunk()?))
}

fn long(message: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*message.get(at..)?.first_chunk()?))
}
