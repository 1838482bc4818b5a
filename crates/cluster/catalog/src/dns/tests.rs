use std::collections::BTreeSet;

use api::{Catalog, CatalogInstance, CatalogNode, Protocol};

use super::*;

#[test]
fn services_have_the_addresses_of_their_passing_instances() {
    for name in [
        "web.netd.internal",
        "WeB.Netd.INTERNAL",
        "web.service.consul",
        "web.service.dc1.consul",
    ] {
        let reply = ask(name, RecordType::A);
        assert_eq!(data(&reply.answers), ["192.0.2.1", "192.0.2.2"], "{name}");
        assert!(reply.metadata.authoritative && !reply.metadata.recursion_available);
        assert_eq!(reply.answers[0].ttl, 7);
        assert_eq!(reply.answers[0].name.to_ascii(), format!("{name}."));
    }
    let six = ask("db.netd.internal", RecordType::AAAA);
    assert_eq!(data(&six.answers), ["2001:db8::5"]);
    let node = ask("n3.node.dc1.consul", RecordType::A);
    assert_eq!(data(&node.answers), ["192.0.2.3"]);
}

#[test]
fn srv_records_come_with_targets_that_resolve() {
    let reply = ask("_web._tcp.netd.internal", RecordType::SRV);
    let expected = ["n1", "n2"].map(|it| format!("1 1 8080 {it}.node.netd.internal."));
    assert_eq!(data(&reply.answers), expected);
    assert_eq!(data(&reply.additionals), ["192.0.2.1", "192.0.2.2"]);

    let reply = ask("_db._udp.service.consul", RecordType::SRV);
    let target = "20010db8000000000000000000000005.addr.dc1.consul";
    assert_eq!(data(&reply.answers), [format!("1 1 8080 {target}.")]);
    assert_eq!(data(&reply.additionals), ["2001:db8::5"]);
    assert_eq!(
        data(&ask(target, RecordType::AAAA).answers),
        ["2001:db8::5"]
    );
}

#[test]
fn underscored_names_need_no_label_service() {
    for name in ["_web._tcp", "_db._udp", "_web._blue"] {
        let long = ask(&format!("{name}.service.consul"), RecordType::SRV);
        assert!(!long.answers.is_empty(), "{name}");
        for zone in ["consul", "dc1.consul"] {
            let short = ask(&format!("{name}.{zone}"), RecordType::SRV);
            assert_eq!(data(&short.answers), data(&long.answers), "{name}.{zone}");
        }
    }
}

#[test]
fn nodes_with_one_name_are_told_apart() {
    let mut catalog = catalog();
    catalog.nodes[2].name = "N1".to_owned();
    let query = query("web.netd.internal", RecordType::SRV);
    let reply = exchange(&catalog, &query, Transport::Datagram);
    assert_eq!(
        data(&reply.answers)[0],
        "1 1 8080 c0000201.addr.netd.internal."
    );
}

#[test]
fn tags_are_text_and_never_take_the_name_of_a_service() {
    for tag in ["blue", "v1.2", "*", "a b\nc", "größe"] {
        let reply = ask(&format!("{tag}.web.service.consul"), RecordType::A);
        assert_eq!(data(&reply.answers), ["192.0.2.1"], "{tag}");
    }
    let reply = ask("_web._blue.service.consul", RecordType::SRV);
    assert_eq!(data(&reply.answers), ["1 1 8080 n1.node.dc1.consul."]);
    let reply = ask("api.web.service.consul", RecordType::A);
    assert_eq!(data(&reply.answers), ["192.0.2.2"]);
}

#[test]
fn missing_names_differ_from_missing_records() {
    use ResponseCode::{NXDomain, NoError};
    for (name, kind, code) in [
        ("web.netd.internal", RecordType::AAAA, NoError),
        ("web.netd.internal", RecordType::TXT, NoError),
        ("idle.netd.internal", RecordType::A, NoError),
        ("_idle._tcp.netd.internal", RecordType::SRV, NoError),
        ("_web._udp.netd.internal", RecordType::SRV, NoError),
        ("_web._tcp.netd.internal", RecordType::A, NoError),
        ("_tcp.netd.internal", RecordType::SRV, NoError),
        ("netd.internal", RecordType::A, NoError),
        ("service.consul", RecordType::A, NoError),
        ("dc1.consul", RecordType::SOA, NoError),
        ("2.web.service.dc1.consul", RecordType::A, NoError),
        ("we.netd.internal", RecordType::A, NXDomain),
        ("web.dc1.netd.internal", RecordType::A, NXDomain),
        ("green.web.service.consul", RecordType::A, NXDomain),
        ("_web._green.consul", RecordType::SRV, NXDomain),
        ("web.consul", RecordType::A, NXDomain),
        ("web.service.dc2.consul", RecordType::A, NXDomain),
        ("7f000001.addr.consul", RecordType::A, NXDomain),
    ] {
        let reply = ask(name, kind);
        let found = (reply.metadata.response_code, reply.answers.len());
        assert_eq!(found, (code, 0), "{name} {kind}");
        assert_eq!(reply.authorities[0].record_type(), RecordType::SOA);
    }
}

#[test]
fn both_zones_have_soa_and_ns_records() {
    let soa = "n1.node.dc1.consul. hostmaster.consul. 1 3600 600 86400 7";
    assert_eq!(data(&ask("consul", RecordType::SOA).answers), [soa]);
    let reply = ask("netd.internal", RecordType::NS);
    assert_eq!(data(&reply.answers), ["n1.node.netd.internal."]);
    assert_eq!(data(&reply.additionals), ["192.0.2.1"]);
}

#[test]
fn other_zones_transfers_and_updates_are_refused() {
    let index = Index::new(&catalog());
    let code = |view, query: &Message| {
        let reply = zones().answer(view, &query.to_vec().unwrap(), Transport::Stream, 0);
        let reply = Message::from_vec(&reply.unwrap()).unwrap();
        assert!(reply.answers.is_empty() && !reply.metadata.authoritative);
        u16::from(reply.metadata.response_code)
    };
    let (loaded, refused) = (View::Loaded(&index), u16::from(ResponseCode::Refused));
    for name in ["example.com", "internal", "xnetd.internal", "consul.com"] {
        assert_eq!(code(loaded, &query(name, RecordType::A)), refused);
        assert_eq!(code(View::Unloaded, &query(name, RecordType::A)), refused);
    }
    for kind in [RecordType::AXFR, RecordType::IXFR] {
        assert_eq!(code(loaded, &query("consul", kind)), refused);
    }
    let good = query("web.netd.internal", RecordType::A);
    assert_eq!(code(View::Denied, &good), refused);
    assert_eq!(code(View::Unloaded, &good), 2);
    let changed = |change: fn(&mut Message)| {
        let mut query = good.clone();
        change(&mut query);
        code(loaded, &query)
    };
    assert_eq!(changed(|it| it.queries[0].query_class = DNSClass::CH), 5);
    assert_eq!(changed(|it| it.metadata.op_code = OpCode::Update), 4);
    assert_eq!(changed(|it| it.queries.clear()), 1);
    let next_version = |it: &mut Message| {
        it.edns.insert(Edns::new()).set_version(1);
    };
    assert_eq!(changed(next_version), 16);
}

#[test]
fn responses_get_no_answer_and_broken_queries_a_short_one() {
    let index = Index::new(&catalog());
    let answer = |bytes: &[u8]| zones().answer(View::Loaded(&index), bytes, Transport::Datagram, 0);
    let whole = query("web.netd.internal", RecordType::A).to_vec().unwrap();
    assert_eq!(answer(&answer(&whole).unwrap()), None);
    for length in 0..whole.len() {
        let size = answer(&whole[..length]).map(|it| it.len());
        assert_eq!(size, (length >= 12).then_some(12), "{length}");
    }
}

#[test]
fn large_answers_lose_additional_records_first() {
    let sizes = |count: u16, payload: Option<u16>, transport| {
        let instances = (0..count).map(|it| instance("n1", &format!("fd00::{it:x}")));
        let mut catalog = catalog();
        catalog.services.insert("big".into(), instances.collect());
        let mut query = query("_big._tcp.netd.internal", RecordType::SRV);
        if let Some(payload) = payload {
            query.edns.insert(Edns::new()).set_max_payload(payload);
        }
        let reply = exchange(&catalog, &query, transport);
        assert_eq!(reply.edns.is_some(), payload.is_some());
        let is_truncated = reply.metadata.truncation;
        (reply.answers.len(), reply.additionals.len(), is_truncated)
    };
    assert_eq!(sizes(3, None, Transport::Datagram), (3, 3, false));
    assert_eq!(sizes(6, None, Transport::Datagram), (6, 0, false));
    assert_eq!(sizes(7, None, Transport::Datagram), (6, 0, true));
    assert_eq!(sizes(7, Some(1232), Transport::Datagram), (7, 7, false));
    assert_eq!(
        sizes(300, Some(65_000), Transport::Datagram),
        (114, 0, true)
    );
    assert_eq!(sizes(300, None, Transport::Stream), (300, 300, false));
    assert!(sizes(2000, None, Transport::Stream).2);
}

#[test]
fn each_record_comes_first_in_turn() {
    let index = Index::new(&catalog());
    let query = query("web.netd.internal", RecordType::A).to_vec().unwrap();
    let first = |rotation| {
        let reply = zones().answer(View::Loaded(&index), &query, Transport::Datagram, rotation);
        data(&Message::from_vec(&reply.unwrap()).unwrap().answers).remove(0)
    };
    assert_eq!((0..4).map(first).collect::<BTreeSet<_>>().len(), 2);
}

#[test]
fn settings_are_names() {
    assert_eq!("Netd.Internal.".parse(), Ok(Zone::default()));
    for bad in ["", ".", "a..b", "a b", "*.a", &"a.".repeat(80)] {
        assert_eq!(bad.parse::<Zone>(), Err(BadName::Zone), "{bad}");
    }
    assert_eq!("a.Consul".parse::<Zone>(), Err(BadName::Consul));
    assert_eq!("DC1".parse(), Ok(Datacenter::default()));
    assert_eq!("a.b".parse::<Datacenter>(), Err(BadName::Datacenter));
}

fn catalog() -> Catalog {
    let node = |number| CatalogNode {
        version: 0,
        id: format!("id{number}"),
        name: format!("n{number}"),
        address: [192, 0, 2, number].into(),
        labels: BTreeMap::new(),
        is_up: true,
    };
    let tags = ["Blue", "v1.2", "*", "a b\nc", "größe", "api", "", "a..b"];
    let tagged = CatalogInstance {
        tags: tags.map(str::to_owned).into(),
        ..instance("n1", "192.0.2.1")
    };
    let critical = CatalogInstance {
        is_passing: false,
        ..instance("n3", "192.0.2.3")
    };
    let datagrams = CatalogInstance {
        protocol: Protocol::Udp,
        ..instance("n1", "2001:db8::5")
    };
    let second = instance("n2", "192.0.2.2");
    let services = [
        ("api.web", vec![second.clone()]),
        ("web", vec![tagged, second.clone(), second, critical]),
        ("DB", vec![datagrams]),
        ("idle", Vec::new()),
    ];
    Catalog {
        index: 0,
        nodes: [1, 2, 3].map(node).into(),
        services: services
            .map(|(name, all)| (name.to_owned(), all))
            .into_iter()
            .collect(),
    }
}

fn instance(node: &str, address: &str) -> CatalogInstance {
    CatalogInstance {
        version: 0,
        id: address.to_owned(),
        node: node.to_owned(),
        address: address.parse().unwrap(),
        port: 8080,
        protocol: Protocol::Tcp,
        tags: Vec::new(),
        meta: BTreeMap::new(),
        is_passing: true,
    }
}

fn zones() -> Zones {
    Zones {
        zone: Zone::default(),
        datacenter: Datacenter::default(),
        ttl: 7,
        node: "n1".to_owned(),
    }
}

fn query(name: &str, kind: RecordType) -> Message {
    let name = Name::from_labels(name.split('.').map(str::as_bytes)).unwrap();
    let mut query = Message::new(35, MessageType::Query, OpCode::Query);
    query.add_query(Query::query(name, kind));
    query
}

fn ask(name: &str, kind: RecordType) -> Message {
    exchange(&catalog(), &query(name, kind), Transport::Datagram)
}

fn exchange(catalog: &Catalog, query: &Message, transport: Transport) -> Message {
    let index = Index::new(catalog);
    let bytes = query.to_vec().unwrap();
    let reply = zones().answer(View::Loaded(&index), &bytes, transport, 0);
    let bytes = reply.unwrap();
    let reply = Message::from_vec(&bytes).unwrap();
    assert_eq!(reply.metadata.id, query.metadata.id);
    assert_eq!(reply.to_vec().unwrap().len(), bytes.len(), "trailing bytes");
    reply
}

fn data(records: &[Record]) -> Vec<String> {
    records.iter().map(|it| it.data.to_string()).collect()
}
