//! Forwarded messages.

use std::time::Duration;

use hickory_proto::op::{Edns, Message, ResponseCode};
use hickory_proto::rr::rdata::opt::EdnsOption;
use hickory_proto::rr::rdata::{A, SOA};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use proptest::prelude::*;

use super::query;
use crate::{Channel, relay};

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn answer(query: &Message, lives: &[u32]) -> Message {
    let mut reply = query.clone().into_response();
    for life in lives {
        let address = RData::A(A::new(192, 0, 2, 1));
        reply.add_answer(Record::from_rdata(name("www.example.com."), *life, address));
    }
    reply.edns = Some(Edns::new());
    reply
}

fn denial(query: &Message, life: u32, minimum: u32) -> Message {
    let mut reply = query.clone().into_response();
    reply.metadata.response_code = ResponseCode::NXDomain;
    let soa = SOA::new(
        name("ns.example.com."),
        name("x.example.com."),
        1,
        2,
        3,
        4,
        minimum,
    );
    reply.add_authority(Record::from_rdata(
        name("example.com."),
        life,
        RData::SOA(soa),
    ));
    reply
}

fn bytes(message: &Message) -> Vec<u8> {
    message.to_vec().unwrap()
}

#[test]
fn only_what_answers_the_question_is_taken() {
    let query = query("www.Example.com", RecordType::A);
    let sent = bytes(&query);
    let reply = answer(&query, &[60]);
    let taken = |change: fn(&mut Message)| {
        let mut reply = reply.clone();
        change(&mut reply);
        relay::answers(&sent, &bytes(&reply))
    };
    assert!(taken(|_| {}));
    assert!(taken(|it| it.queries[0].name = name("WWW.example.com.")));
    assert!(!taken(|it| it.metadata.id += 1));
    assert!(!taken(|it| it.queries[0].name = name("w.example.com.")));
    assert!(!taken(|it| it.queries[0].query_type = RecordType::AAAA));
    assert!(!taken(|it| it.queries.clear()));
    let lost = |it: &mut Message| {
        it.queries.clear();
        it.metadata.response_code = ResponseCode::FormErr;
    };
    assert!(taken(lost));
    assert!(!relay::answers(&sent, &sent), "a question is no answer");
}

#[test]
fn an_answer_is_kept_as_long_as_its_records_live() {
    let query = query("www.example.com", RecordType::A);
    let life = |message: &Message| relay::life(&bytes(message)).as_secs();
    assert_eq!(life(&answer(&query, &[300, 60])), 60);
    assert_eq!(life(&answer(&query, &[1_000_000])), 3600);
    assert_eq!(
        life(&answer(&query, &[])),
        0,
        "nothing says how long there will be none"
    );
    assert_eq!(life(&denial(&query, 900, 30)), 30);
    assert_eq!(life(&denial(&query, 20, 30)), 20);
    let mut failure = answer(&query, &[60]);
    failure.metadata.response_code = ResponseCode::ServFail;
    assert_eq!(life(&failure), 0);
    let mut aged = bytes(&answer(&query, &[300, 60]));
    relay::age(&mut aged, Duration::from_secs(100));
    let aged = Message::from_vec(&aged).unwrap();
    let lives: Vec<u32> = aged.answers.iter().map(|it| it.ttl).collect();
    assert_eq!(lives, [200, 0]);
    assert_eq!(aged.edns, Some(Edns::new()), "EDNS has its flags there");
}

#[test]
fn the_same_question_gets_the_same_answer_as_its_own() {
    let (one, mut other) = (
        query("WWW.example.com", RecordType::A),
        query("www.EXAMPLE.com", RecordType::A),
    );
    other.metadata.id = 7;
    let key = |query: &Message, channel| relay::key(&bytes(query), channel);
    assert!(key(&one, Channel::Datagram).is_some());
    assert_eq!(key(&one, Channel::Datagram), key(&other, Channel::Datagram));
    assert_ne!(key(&one, Channel::Datagram), key(&one, Channel::Stream));
    let mut reply = bytes(&answer(&one, &[60]));
    relay::address(&mut reply, &bytes(&other));
    let reply = Message::from_vec(&reply).unwrap();
    assert_eq!(reply.metadata.id, 7);
    assert!(reply.queries[0].name.eq_case(&other.queries[0].name));
    // Queries with another size limit have another key; a query with a cookie has none.
    other.edns = Some(Edns::new());
    assert_ne!(key(&one, Channel::Datagram), key(&other, Channel::Datagram));
    let cookie = EdnsOption::Unknown(10, vec![1; 8]);
    other.edns.as_mut().unwrap().options_mut().insert(cookie);
    assert_eq!(key(&other, Channel::Datagram), None);
}

proptest! {
    #[test]
    fn no_reply_is_too_strange(mut reply in proptest::collection::vec(any::<u8>(), 0..200), sane in any::<bool>()) {
        let query = bytes(&query("www.example.com", RecordType::A));
        if sane && reply.len() > query.len() {
            reply[..query.len()].copy_from_slice(&query);
            reply[2] |= 0x80;
        }
        let _ = relay::answers(&query, &reply);
        let _ = relay::life(&reply);
        let _ = relay::key(&reply, Channel::Datagram);
        relay::age(&mut reply, Duration::from_secs(1));
        relay::address(&mut reply, &query);
        prop_assert!(reply.len() < 2 || reply[..2] == query[..2]);
    }
}
