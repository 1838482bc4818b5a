//! Valid and invalid messages of every kind.

use hickory_proto::op::{Edns, Message, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::cluster::Cluster;
use super::{query, reply};
use crate::{Asker, Channel, Fault, Verdict, answer, quick};

fn probe() -> Asker {
    Cluster::default().asker("probe")
}

/// The problem of a query, and the response code.
fn refused(bytes: &[u8]) -> (Fault, ResponseCode) {
    match probe().answer(bytes, Channel::Datagram, 0) {
        Verdict::Refusal(bytes, fault) => {
            let reply = Message::from_vec(&bytes).unwrap();
            assert_eq!(reply.metadata.id, 0x1234);
            (fault, reply.metadata.response_code)
        }
        other @ (Verdict::Answer(_) | Verdict::Forward | Verdict::Drop(_)) => {
            panic!("no refusal but {other:?}")
        }
    }
}

#[test]
fn what_cannot_be_answered_is_told_why() {
    let usual = query("web", RecordType::A);
    let with = |change: fn(&mut Message)| {
        let mut query = usual.clone();
        change(&mut query);
        refused(&query.to_vec().unwrap())
    };
    let questions = (Fault::Questions, ResponseCode::FormErr);
    assert_eq!(with(|it| it.queries.clear()), questions);
    assert_eq!(with(|it| it.queries.push(Query::new())), questions);
    assert_eq!(
        with(|it| it.metadata.op_code = OpCode::Notify),
        (Fault::Operation, ResponseCode::NotImp)
    );
    assert_eq!(
        with(|it| it.queries[0].query_class = DNSClass::CH),
        (Fault::Class, ResponseCode::Refused)
    );
    assert_eq!(
        with(|it| it.queries[0].query_type = RecordType::AXFR),
        (Fault::Type, ResponseCode::Refused)
    );
    let unheard = |it: &mut Message| {
        let mut edns = Edns::new();
        edns.set_version(1);
        it.edns = Some(edns);
    };
    // BADVERS and BADSIG are one number.
    assert_eq!(with(unheard), (Fault::Version, ResponseCode::BADSIG));
}

#[test]
fn malformed_names_are_refused() {
    let header = query("web", RecordType::A).to_vec().unwrap()[..12].to_vec();
    let malformed = (Fault::Malformed, ResponseCode::FormErr);
    for question in [
        // The name itself, one that points to itself, an endless one, one of another kind, a truncated one.
        &b"\xc0\x0c\0\x01\0\x01"[..],
        b"\x03web\xc0\x0c\0\x01\0\x01",
        b"\x03web\xc0\xff\0\x01\0\x01",
        b"\x43web\0\0\x01\0\x01",
        b"\x3fweb",
        b"",
    ] {
        let bytes = [&header, question].concat();
        assert_eq!(refused(&bytes), malformed, "{question:?}");
    }
    let endless = [&header, &b"\x01a".repeat(200)[..], b"\0\0\x01\0\x01"].concat();
    assert_eq!(refused(&endless), malformed);
}

#[test]
fn a_response_gets_no_response() {
    let answer = query("web", RecordType::A)
        .into_response()
        .to_vec()
        .unwrap();
    let asker = probe();
    let verdict = |bytes: &[u8]| asker.answer(bytes, Channel::Datagram, 0);
    assert_eq!(verdict(&answer), Verdict::Drop(Fault::NotAQuery));
    assert_eq!(verdict(&answer[..11]), Verdict::Drop(Fault::Short));
    assert_eq!(verdict(&[]), Verdict::Drop(Fault::Short));
}

#[test]
fn what_is_too_long_for_a_datagram_comes_by_tcp() {
    let mut cluster = Cluster::default();
    let names: Vec<String> = (0..200).map(|number| format!("more-{number}")).collect();
    for name in &names {
        cluster.endpoint(name, "app");
    }
    let members: Vec<&str> = names.iter().map(String::as_str).collect();
    cluster.service("many", &members);
    let asker = cluster.asker("probe");
    let mut query = query("tasks.many", RecordType::A);
    let mut sizes = Vec::new();
    for size in [None, Some(100), Some(1232), Some(65_000)] {
        query.edns = size.map(|size| {
            let mut edns = Edns::new();
            edns.set_max_payload(size);
            edns
        });
        let bytes = query.to_vec().unwrap();
        let cut = asker.answer(&bytes, Channel::Datagram, 0);
        let Verdict::Answer(bytes) = &cut else {
            panic!("{cut:?}");
        };
        let reply = reply(cut.clone());
        assert_eq!(reply.metadata.truncation, reply.answers.len() < 200);
        assert_eq!(reply.edns.is_some(), size.is_some());
        sizes.push((bytes.len(), reply.answers.len()));
        let whole = super::reply(asker.answer(&query.to_vec().unwrap(), Channel::Stream, 0));
        assert_eq!(
            (whole.answers.len(), whole.metadata.truncation),
            (200, false)
        );
    }
    let limits = [512, 512, 1232, 4096];
    for ((length, answers), limit) in sizes.iter().zip(limits) {
        // As much as there is room for: some take what they get.
        assert!(
            *length <= limit && *answers >= (limit - 60).min(3200) / 16,
            "{sizes:?}"
        );
    }
}

/// Questions of all kinds for names of all kinds, in any case.
fn queries() -> impl Strategy<Value = Message> {
    let names = [
        "web",
        "web.app",
        "tasks.web",
        "pool",
        "probe",
        "relic",
        "_gateway",
        "localhost",
        "com",
        "www.example.com",
        "_http._tcp.web",
        "4.1.0.10.in-addr.arpa",
        "web.app.app",
        "app",
    ];
    let kinds = [
        RecordType::A,
        RecordType::AAAA,
        RecordType::SRV,
        RecordType::PTR,
        RecordType::ANY,
    ];
    let sizes = [None, Some(0), Some(512), Some(1232), Some(65_535)];
    let flags = vec(any::<bool>(), 5);
    let shape = (
        select(names.to_vec()),
        any::<u64>(),
        select(kinds.to_vec()),
        select(sizes.to_vec()),
        flags,
    );
    shape.prop_map(|(name, case, kind, size, flags)| {
        let cased = name
            .char_indices()
            .map(|(place, letter)| match case >> (place % 64) & 1 {
                0 => letter,
                _ => letter.to_ascii_uppercase(),
            });
        let mut query = query(&cased.collect::<String>(), kind);
        query.metadata.recursion_desired = flags[0];
        query.metadata.checking_disabled = flags[1];
        query.metadata.authentic_data = flags[2];
        query.metadata.recursion_available = flags[3];
        query.edns = size.map(|size| {
            let mut edns = Edns::new();
            edns.set_max_payload(size).set_dnssec_ok(flags[4]);
            edns
        });
        query
    })
}

proptest! {
    #[test]
    fn the_quick_way_answers_as_the_long_one(query in queries()) {
        let (asker, bytes) = (probe(), query.to_vec().unwrap());
        if let Some(quick) = quick::answer(&asker, &bytes) {
            let long = answer::answer(&asker, &bytes, Channel::Datagram, 0);
            prop_assert_eq!(Verdict::Answer(quick), long);
        }
    }

    #[test]
    fn a_question_comes_back_as_it_was_asked(query in queries()) {
        let bytes = query.to_vec().unwrap();
        let verdict = probe().answer(&bytes, Channel::Datagram, 0);
        if let Verdict::Answer(answer) | Verdict::Refusal(answer, _) = verdict {
            let question = 12..12 + query.queries[0].name.len() + 4;
            prop_assert_eq!(&answer[..2], &bytes[..2]);
            prop_assert_eq!(&answer[question.clone()], &bytes[question]);
        }
    }

    #[test]
    fn no_bytes_are_too_strange(query in queries(), spoilt in vec((any::<prop::sample::Index>(), any::<u8>()), 0..8), cut in any::<prop::sample::Index>()) {
        let mut bytes = query.to_vec().unwrap();
        for (place, value) in spoilt {
            let place = place.index(bytes.len());
            bytes[place] = value;
        }
        bytes.truncate(cut.index(bytes.len()) + 1);
        let asker = probe();
        for channel in [Channel::Datagram, Channel::Stream] {
            let verdict = asker.answer(&bytes, channel, 0);
            if let Verdict::Answer(answer) | Verdict::Refusal(answer, _) = &verdict {
                prop_assert!(Message::from_vec(answer).is_ok(), "{:?}", verdict);
                prop_assert_eq!(&answer[..2], &bytes[..2]);
            }
            if let Some(quick) = quick::answer(&asker, &bytes) {
                let long = answer::answer(&asker, &bytes, channel, 0);
                prop_assert_eq!(Verdict::Answer(quick), long);
            }
        }
    }
}

#[test]
fn an_odd_name_is_no_name_of_ours() {
    let mut query = query("x", RecordType::A);
    // One label with a dot in it, and the root.
    for name in [Name::from_labels([&b"web.app"[..]]).unwrap(), Name::root()] {
        query.queries[0].name = name;
        let verdict = probe().answer(&query.to_vec().unwrap(), Channel::Datagram, 0);
        assert_eq!(verdict, Verdict::Forward);
    }
}
