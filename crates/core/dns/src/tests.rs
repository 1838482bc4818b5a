//! Queries of tasks.

mod cluster;
mod messages;
mod relayed;
mod truth;

use std::net::IpAddr;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};

use self::cluster::Cluster;
use super::*;

/// A query as resolvers send it.
fn query(name: &str, kind: RecordType) -> Message {
    let labels = name.split('.').map(str::as_bytes);
    let mut query = Message::new(0x1234, MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_labels(labels).unwrap(), kind));
    query
}

fn reply(verdict: Verdict) -> Message {
    match verdict {
        Verdict::Answer(bytes) | Verdict::Refusal(bytes, _) => Message::from_vec(&bytes).unwrap(),
        other @ (Verdict::Forward | Verdict::Drop(_)) => panic!("no reply but {other:?}"),
    }
}

fn ask(asker: &Asker, name: &str, kind: RecordType) -> Verdict {
    let query = query(name, kind).to_vec().unwrap();
    asker.answer(&query, Channel::Datagram, 7)
}

/// The code and the records of an answer, as text and in order.
fn told(asker: &Asker, name: &str, kind: RecordType) -> (ResponseCode, Vec<String>) {
    let reply = reply(ask(asker, name, kind));
    let mut records: Vec<String> = reply.answers.iter().map(|it| it.data.to_string()).collect();
    records.sort();
    (reply.metadata.response_code, records)
}

fn known(records: &[&str]) -> (ResponseCode, Vec<String>) {
    let records = records.iter().map(|it| (*it).to_owned());
    (ResponseCode::NoError, records.collect())
}

#[test]
fn a_service_is_its_vip_and_its_tasks_are_their_addresses() {
    let asker = Cluster::default().asker("probe");
    for name in ["web", "WEB", "web.app", "www", "www.app"] {
        assert_eq!(told(&asker, name, RecordType::A), known(&["10.0.1.128"]));
        assert_eq!(
            told(&asker, name, RecordType::AAAA),
            known(&["fd00:1::8000"])
        );
    }
    for name in [
        "tasks.web",
        "tasks.web.app",
        "tasks.www",
        "pool",
        "pool.app",
    ] {
        let tasks = known(&["10.0.1.3", "10.0.1.4", "10.0.1.5"]);
        assert_eq!(told(&asker, name, RecordType::A), tasks, "{name}");
    }
    assert_eq!(told(&asker, "web-2", RecordType::A), known(&["10.0.1.4"]));
    assert_eq!(
        told(&asker, "second.app", RecordType::A),
        known(&["10.0.1.4"])
    );
}

#[test]
fn a_known_name_without_the_asked_type_is_not_denied() {
    let asker = Cluster::default().asker("relic");
    assert_eq!(told(&asker, "relic", RecordType::A), known(&["10.0.2.2"]));
    for kind in [
        RecordType::AAAA,
        RecordType::MX,
        RecordType::TXT,
        RecordType::SRV,
    ] {
        assert_eq!(told(&asker, "relic", kind), known(&[]), "{kind}");
    }
    assert_eq!(told(&asker, "relic", RecordType::ANY), known(&["10.0.2.2"]));
}

#[test]
fn a_task_knows_the_names_of_its_own_networks_only() {
    let cluster = Cluster::default();
    let (probe, relic) = (cluster.asker("probe"), cluster.asker("relic"));
    assert_eq!(ask(&probe, "relic", RecordType::A), Verdict::Forward);
    assert_eq!(ask(&relic, "web.app", RecordType::A), Verdict::Forward);
    assert_eq!(ask(&relic, "example.com", RecordType::A), Verdict::Forward);
    let on_all_networks = cluster.index().on_all_networks();
    for name in ["relic", "web", "safe-1"] {
        assert!(matches!(
            ask(&on_all_networks, name, RecordType::A),
            Verdict::Answer(_)
        ));
    }
}

#[test]
fn nothing_leaves_a_network_without_a_way_out() {
    let asker = Cluster::default().asker("safe-1");
    assert_eq!(told(&asker, "safe-1", RecordType::A), known(&["10.0.3.2"]));
    let verdict = ask(&asker, "example.com", RecordType::A);
    assert!(matches!(verdict, Verdict::Refusal(_, Fault::Isolated)));
    assert_eq!(
        reply(verdict).metadata.response_code,
        ResponseCode::ServFail
    );
}

#[test]
fn addresses_have_names() {
    let asker = Cluster::default().asker("probe");
    let reverse = |address: &str| {
        let address: IpAddr = address.parse().unwrap();
        told(
            &asker,
            Name::from(address).to_string().trim_end_matches('.'),
            RecordType::PTR,
        )
    };
    assert_eq!(reverse("10.0.1.128"), known(&["web.app."]));
    assert_eq!(reverse("fd00:1::8000"), known(&["web.app."]));
    assert_eq!(reverse("10.0.1.4"), known(&["web-2.app."]));
    assert_eq!(reverse("10.0.1.1"), known(&["_gateway.app."]));
    assert_eq!(reverse("127.0.0.11"), known(&["localhost."]));
    assert_eq!(
        told(&asker, "_gateway.app", RecordType::A),
        known(&["10.0.1.1"])
    );
    assert_eq!(
        told(&asker, "localhost", RecordType::A),
        known(&["127.0.0.1"])
    );
    // An unused address of the network, and others, which other servers may know.
    assert_eq!(reverse("10.0.1.77"), (ResponseCode::NXDomain, Vec::new()));
    // No other name server knows these addresses.
    for address in ["::", "0.0.0.0", "169.254.1.1", "fe80::1"] {
        let nothing = (ResponseCode::NXDomain, Vec::new());
        assert_eq!(reverse(address), nothing, "{address}");
    }
    for other in [
        "1.2.0.192.in-addr.arpa",
        "0.10.in-addr.arpa",
        "1.0.10.in-addr.arpa",
    ] {
        assert_eq!(ask(&asker, other, RecordType::PTR), Verdict::Forward);
    }
}

#[test]
fn ports_are_found_by_name_and_by_number() {
    let asker = Cluster::default().asker("probe");
    let (vip, tasks) = (
        known(&["0 1 80 web.app."]),
        known(&[
            "0 1 8080 web-1.app.",
            "0 1 8080 web-2.app.",
            "0 5 8080 web-3.app.",
        ]),
    );
    // By what clients dial, what backends listen on, and what nodes publish.
    for port in ["_http", "_80", "_http-alt", "_8080", "_8000"] {
        for name in ["web", "web.app", "www"] {
            let name = format!("{port}._tcp.{name}");
            assert_eq!(told(&asker, &name, RecordType::SRV), vip, "{name}");
        }
        let name = format!("{port}._tcp.tasks.web");
        assert_eq!(told(&asker, &name, RecordType::SRV), tasks, "{name}");
    }
    // Without ports of its own a VIP has all, and changes none.
    let (open, name) = (known(&["0 1 53 open.app."]), "_domain._udp.open");
    assert_eq!(told(&asker, name, RecordType::SRV), open);
    assert_eq!(told(&asker, name, RecordType::A), known(&[]));
    for name in ["_https._tcp.web", "_http._udp.web", "_http._tcp.web-1"] {
        let nothing = (ResponseCode::NXDomain, Vec::new());
        assert_eq!(told(&asker, name, RecordType::SRV), nothing, "{name}");
    }
    assert_eq!(
        ask(&asker, "_http._tcp.example.com", RecordType::SRV),
        Verdict::Forward
    );
}

#[test]
fn a_port_comes_with_the_addresses_to_use_it_by() {
    let asker = Cluster::default().asker("probe");
    let reply = reply(ask(&asker, "_http._tcp.web", RecordType::SRV));
    let helpful = reply.additionals.iter();
    let helpful: Vec<String> = helpful
        .map(|it| format!("{} {}", it.name, it.data))
        .collect();
    assert_eq!(helpful, ["web.app. 10.0.1.128", "web.app. fd00:1::8000"]);
}

#[test]
fn several_addresses_come_in_every_order() {
    let asker = Cluster::default().asker("probe");
    let bytes = query("pool", RecordType::A).to_vec().unwrap();
    let mut orders = std::collections::BTreeMap::<Vec<IpAddr>, u32>::new();
    for rng in 0..6000_u64 {
        let reply = reply(asker.answer(&bytes, Channel::Datagram, rng.wrapping_mul(0x9e37_79b9)));
        let addresses = reply.answers.iter().filter_map(|it| it.data.ip_addr());
        *orders.entry(addresses.collect()).or_default() += 1;
    }
    assert_eq!(orders.len(), 6);
    assert!(
        orders.values().all(|count| (850..1150).contains(count)),
        "{orders:?}"
    );
}
