//! The desired state of nodes, from a topology file.

mod histories;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

use dataplane::policy::Peer;
use dataplane::*;
use model::edge::{Edge, Eligible, Floating, Forwards};

use super::entries::algorithm;
use super::*;
use crate::topology_file::load::check_text;

fn part(node: &str) -> Desired {
    let topology = check_text(include_str!("../topology_file/tests/cluster.toml")).unwrap();
    desired(&topology, &node.parse().unwrap()).unwrap()
}

fn at(address: &str) -> IpAddr {
    address.parse().unwrap()
}

#[test]
fn a_trace_calls_algorithms_as_the_topology_does() {
    for one in model::Algorithm::ALL {
        let told = trace::algorithm_name(algorithm(*one));
        assert_eq!(told, one.as_str());
    }
}

#[test]
fn each_node_has_its_own_attachments_and_knows_the_others_endpoints() {
    let (n1, n2) = (part("n1"), part("n2"));
    assert_eq!(n1.vteps, BTreeSet::from([at("192.0.2.12")]));
    assert_eq!(n1.attachments.keys().collect::<Vec<_>>(), ["web-1"]);
    assert_eq!(n2.attachments.keys().collect::<Vec<_>>(), ["db-1", "web-2"]);
    let web = &n1.attachments["web-1"];
    assert_eq!(web.namespace, PathBuf::from("/run/netns/q-web-1"));
    let addresses: Vec<_> = web.addresses.iter().map(ToString::to_string).collect();
    assert_eq!(addresses, ["10.0.1.2/24", "fd00:1::2/64"]);
    let key = (NetId(4097), at("10.0.1.2"));
    assert_eq!(
        n1.endpoints[&key].location,
        Location::Attachment("web-1".to_owned())
    );
    assert_eq!(
        n2.endpoints[&key].location,
        Location::Node(at("192.0.2.11"))
    );
    assert_eq!(
        n1.endpoints.keys().collect::<Vec<_>>(),
        n2.endpoints.keys().collect::<Vec<_>>()
    );
}

#[test]
fn a_published_task_is_reached_at_its_ingress_address() {
    let n1 = part("n1");
    let gateway = &n1.gateways[&PathBuf::from("/run/netns/q-web-1")];
    assert_eq!(gateway.interface, "eth1");
    assert_eq!(
        gateway.addresses,
        [at("172.31.1.2"), at("fd00:6e65:7464::2")]
    );
    assert_eq!(gateway.ingress, [at("10.255.0.2"), at("fd00:255::2")]);
    let key = (NetId(4096), at("10.255.0.2"));
    let location = Location::Gateway("/run/netns/q-web-1".into());
    assert_eq!(n1.endpoints[&key].location, location);
}

#[test]
fn a_port_is_answered_where_it_is_published() {
    let part = |more: &str| {
        let text = include_str!("../topology_file/tests/cluster.toml");
        let (one, other) = text.split_at(text.find("publish = [{").unwrap() + "publish = [{".len());
        let topology = check_text(&format!("{one} {more},{other}")).unwrap();
        ["n1", "n2"].map(|node| desired(&topology, &node.parse().unwrap()).unwrap())
    };
    let [n1, n2] = part("nodes = ['n2']");
    assert!(n1.published.is_empty(), "{:?}", n1.published);
    assert_eq!(n2.published.len(), 2);
    let [n1, n2] = part("addresses = ['192.0.2.99']");
    let addresses: Vec<_> = n1.published.keys().map(|it| it.address).collect();
    assert_eq!(addresses, [at("192.0.2.99")]);
    assert_eq!(n1.published, n2.published);
    let [n1, n2] = part("mode = 'host'");
    let behind = |part: &Desired| -> BTreeSet<u32> {
        let services = part.published.values();
        services.flat_map(|it| it.backends.clone()).collect()
    };
    let (here, there) = (behind(&n1), behind(&n2));
    assert!(!here.is_empty() && !there.is_empty());
    assert!(here.is_disjoint(&there), "{here:?} {there:?}");
}

#[test]
fn every_node_balances_alike() {
    let (n1, n2) = (part("n1"), part("n2"));
    assert_eq!((&n1.services, &n1.published), (&n2.services, &n2.published));
    assert_eq!(n1.backends, n2.backends);
    assert_eq!((n1.services.len(), n1.published.len()), (4, 2));
    let dns = Frontend {
        net: NetId(4097),
        address: at("10.0.1.10"),
        port: Some((53, 17)),
    };
    let balanced = &n1.services[&dns];
    assert_eq!(balanced.algorithm, Algorithm::SourceHash);
    let weights: Vec<_> = balanced
        .backends
        .iter()
        .map(|id| n1.backends[id].weight)
        .collect();
    assert_eq!(weights, [1, 3]);
    let mesh = Published {
        address: at("::"),
        port: 8080,
        protocol: 6,
    };
    let first = &n1.backends[&n1.published[&mesh].backends[0]];
    assert_eq!(
        (first.net, first.address, first.port),
        (NetId(4096), at("fd00:255::2"), 8080)
    );
}

#[test]
fn whatever_is_named_exists() {
    for part in [part("n1"), part("n2")] {
        let all = part.services.values().chain(part.published.values());
        assert!(
            all.flat_map(|it| &it.backends)
                .all(|id| part.backends.contains_key(id))
        );
        let known = |it: &Backend| part.endpoints.contains_key(&(it.net, it.address));
        assert!(part.backends.values().all(known));
        assert!(
            part.services
                .keys()
                .all(|it| part.networks.contains_key(&it.net))
        );
    }
}

#[test]
fn a_node_that_is_not_there_has_no_part() {
    let topology = check_text(include_str!("../topology_file/tests/cluster.toml")).unwrap();
    assert_eq!(desired(&topology, &"n9".parse().unwrap()), None);
}

pub(super) fn desired(topology: &Arc<Topology>, node: &NodeName) -> Option<Desired> {
    Translator::new(node.clone(), topology).update(topology, &PolicyInput::default())
}

#[test]
fn other_nodes_reach_the_task_of_a_host_port_only_if_its_list_has_them() {
    for (options, nodes) in [
        (r#"mode = "host""#, &[][..]),
        (r#"from = ["198.51.100.0/24"]"#, &[][..]),
        (r#"mode = "host", from = ["198.51.100.0/24"]"#, &["n1"]),
        (r#"mode = "host", from = ["192.0.2.0/24"]"#, &["n1", "n2"]),
    ] {
        let text = include_str!("../topology_file/tests/cluster.toml");
        let topology = check_text(&text.replace("algorithm = \"rr\"", options)).unwrap();
        let n1 = desired(&topology, &"n1".parse().unwrap()).unwrap();
        assert_eq!(n1.policy.ingress.is_empty(), nodes.is_empty(), "{options}");
        let peers = n1.policy.rules.values().flatten().map(|it| it.peer.clone());
        let peer = |it| Peer::Client(n1.ingress.unwrap(), format!("#node:{it}").into());
        assert!(peers.eq(nodes.iter().map(peer)), "{options}");
        let known = n1.identities.values().filter(|it| it.starts_with('#'));
        assert_eq!(BTreeSet::from_iter(known).len(), nodes.len(), "{options}");
    }
}

#[test]
fn a_host_port_answers_on_an_address_only_if_that_names_it() {
    let text = include_str!("../topology_file/tests/cluster.toml")
        .replace("algorithm = \"rr\"", "mode = \"host\"");
    let [both, remote] =
        [&text, &text.replace("  \"web-1\",", "")].map(|it| check_text(it).unwrap());
    let key = Published {
        address: at("192.0.2.50"),
        port: 8080,
        protocol: 6,
    };
    let mut translator = Translator::new("n1".parse().unwrap(), &both);
    let clients =
        [("n1", ""), ("n2", "10.0.0.0/8")].map(|it| (it.0.parse().unwrap(), it.1.parse().unwrap()));
    let eligible = Arc::new(Eligible {
        nodes: [(key.address, ["n1".parse().unwrap()].into())].into(),
        clients: clients.into(),
        ..Eligible::default()
    });
    let named = |service: &str, ports: &[i64]| {
        let tcp = |port: &i64| ((*port).try_into().unwrap(), model::Protocol::Tcp);
        let forwards = Forwards {
            services: [(service.to_owned(), ports.iter().map(tcp).collect())].into(),
            has_holder_ports: false,
        };
        Floating {
            forwards: Some(forwards),
            ..Floating::default()
        }
    };
    // Without an entry, the node answers as on its own addresses. An entry without backends refuses clients.
    let (forwarded, closed) = (Some((1, Some(8))), Some((0, None)));
    for (topology, floating, expected) in [
        (&remote, named("web", &[]), forwarded),
        (&remote, named("web", &[8080]), forwarded),
        (&remote, named("web", &[8081]), None),
        (&remote, named("other", &[]), None),
        (&both, named("web", &[]), None),
        (&both, named("web", &[8081]), closed),
        (&both, named("other", &[]), closed),
        (&remote, Floating::default(), None),
        (&both, Floating::default(), closed),
    ] {
        let edge = Edge {
            addresses: [(key.address, floating.clone())].into(),
            ..Edge::default()
        };
        translator.set_forwarding((edge.into(), eligible.clone()));
        let desired = translator
            .update(topology, &PolicyInput::default())
            .unwrap();
        let found = desired.published.get(&key).map(|service| {
            let clients = service.from.first().map(|clients| clients.prefix());
            (service.backends.len(), clients)
        });
        assert_eq!(found, expected, "{floating:?}");
        assert!(translator.audit()());
    }
}
