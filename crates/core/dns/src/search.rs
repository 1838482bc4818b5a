//! Names of one label in the node's search domains. netd searches for tasks, since resolvers differ in what they try,
//! and when.

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::{Name, RData, Record};

use super::{Channel, TTL, answer};

/// The same query for the name in `domain`; `None` if the name has several labels.
#[must_use]
pub fn within(query: &[u8], domain: &str) -> Option<Vec<u8>> {
    let mut query = Message::from_vec(query).ok()?;
    let question = query.queries.first_mut()?;
    if question.name.num_labels() != 1 {
        return None;
    }
    let domain = Name::from_labels(domain.split('.').map(str::as_bytes)).ok()?;
    question.name = question.name.clone().append_domain(&domain).ok()?;
    query.to_vec().ok()
}

/// The answer to `query` from that to [`within`] a domain; `None` if that has no records.
#[must_use]
pub fn found(query: &[u8], reply: &[u8], channel: Channel) -> Option<Vec<u8>> {
    let query = Message::from_vec(query).ok()?;
    let mut reply = Message::from_vec(reply).ok()?;
    if reply.metadata.response_code != ResponseCode::NoError || reply.answers.is_empty() {
        return None;
    }
    let (asked, whole) = (query.queries.first()?, reply.queries.first()?.name.clone());
    let alias = Record::from_rdata(asked.name.clone(), TTL, RData::CNAME(CNAME(whole)));
    reply.answers.insert(0, alias);
    reply.queries = vec![asked.clone()];
    reply.metadata.id = query.metadata.id;
    Some(answer::write(&reply, answer::limit(Some(&query), channel)))
}
