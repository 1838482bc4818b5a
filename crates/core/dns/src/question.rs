//! Queries and answers as text, for `netctl dns`.

use std::str::FromStr as _;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RecordType};

use super::LARGEST_DATAGRAM;

/// An answer, as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextAnswer {
    /// Response code: 0 for an existing name, 3 for a missing one.
    pub code: u16,
    /// Records of the answer, including aliases.
    pub records: Vec<Line>,
}

/// A record, as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Name of the record.
    pub name: String,
    /// TTL in seconds.
    pub ttl: u32,
    /// Type, as `A`.
    pub kind: String,
    /// Data, as `10.0.1.2`.
    pub data: String,
}

/// The query for records of a type, such as `AAAA`; `None` if the name or type is invalid.
#[must_use]
pub fn query(name: &str, kind: &str) -> Option<Vec<u8>> {
    let kind = RecordType::from_str(&kind.to_ascii_uppercase()).ok()?;
    let labels = name.strip_suffix('.').unwrap_or(name).split('.');
    let name = Name::from_labels(labels.map(str::as_bytes)).ok()?;
    let mut query = Message::new(0, MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    let mut edns = Edns::new();
    edns.set_max_payload(LARGEST_DATAGRAM);
    query.set_edns(edns);
    query.to_vec().ok()
}

/// Parses an answer; `None` if it is malformed.
#[must_use]
pub fn read(reply: &[u8]) -> Option<TextAnswer> {
    let reply = Message::from_vec(reply).ok()?;
    let records = reply.answers.iter().map(|record| Line {
        name: record.name.to_ascii(),
        ttl: record.ttl,
        kind: record.record_type().to_string(),
        data: record.data.to_string(),
    });
    Some(TextAnswer {
        code: reply.metadata.response_code.into(),
        records: records.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_asked_as_people_write_it() {
        for name in ["web.app", "web.app.", "_http._tcp.web"] {
            assert!(query(name, "srv").is_some(), "{name}");
        }
        for (name, kind) in [("web..app", "A"), ("", "A"), ("web", "B")] {
            assert_eq!(query(name, kind), None, "{name} {kind}");
        }
        assert_eq!(read(b"no answer"), None);
    }
}
