//! Clusters that nodes describe together.

mod routes;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{BackendState, Failure};

use super::*;
use crate::Place;
use crate::raw::{self, Backend, Endpoint, Ingress, Network, Publish, Service};
use crate::record;

/// The file of node `n{host}`, with one task behind `web`.
fn file(host: u8) -> raw::Topology {
    let endpoint = Endpoint {
        name: format!("web-{host}").into(),
        namespace: format!("web-{host}").into(),
        network: "app".into(),
        addresses: vec![format!("10.0.1.{}", 10 + host).into()],
        ..Endpoint::default()
    };
    let port = raw::Port {
        port: 8080.into(),
        ..raw::Port::default()
    };
    let publish = Publish {
        port,
        ..Publish::default()
    };
    let backend = Backend {
        endpoint: format!("web-{host}").into(),
        ..Backend::default()
    };
    let service = Service {
        name: "web".into(),
        network: "app".into(),
        vips: vec!["10.0.1.2".into()],
        publish: vec![publish.into()],
        backends: vec![backend.into()],
        ..Service::default()
    };
    let network = Network {
        name: "app".into(),
        vni: 4097.into(),
        subnets: vec!["10.0.1.0/24".into()].into(),
        ..Network::default()
    };
    let ingress = Ingress {
        subnets: vec!["10.255.0.0/16".into()].into(),
        ..Ingress::default()
    };
    raw::Topology {
        ingress: Some(ingress.into()),
        networks: vec![network.into()],
        endpoints: vec![endpoint.into()],
        services: vec![service.into()],
        ..raw::Topology::default()
    }
}

type Tables = BTreeMap<NodeName, (BTreeMap<String, Arc<[u8]>>, Option<Instant>)>;

/// The tables of nodes n1, n2 … with these files.
fn tables(files: Vec<raw::Topology>) -> Tables {
    let table = |(file, host): (raw::Topology, u8)| {
        let node: NodeName = format!("n{host}").parse().unwrap();
        let place = Place {
            node: node.clone(),
            address: IpAddr::from([192, 0, 2, host]),
        };
        let completed = crate::complete(file, &place).unwrap();
        (node, (record::cut(completed), None))
    };
    files.into_iter().zip(1..).map(table).collect()
}

fn joined(tables: &Tables) -> Cluster {
    join(&owners(tables), Port::try_from(4789).unwrap())
}

fn owners(tables: &Tables) -> Vec<Owner<'_>> {
    tables
        .iter()
        .map(|(name, (records, dead_since))| Owner {
            name,
            dead_since: *dead_since,
            is_lost: false,
            told: None,
            records: records
                .iter()
                .map(|(key, body)| (key.as_str(), body))
                .collect(),
        })
        .collect()
}

/// The result of a node before it has published its new records.
fn joined_by(node: &str, told: &BTreeMap<String, Arc<[u8]>>, tables: &Tables) -> Cluster {
    let mut owners = owners(tables);
    let own = owners.iter_mut().find(|it| it.name.as_str() == node);
    own.unwrap().told = Some(told);
    join(&owners, Port::try_from(4789).unwrap())
}

fn endpoints(cluster: &Cluster) -> Vec<(String, BackendState, u16)> {
    let service = &cluster.topology.services[&"web".parse::<model::ServiceName>().unwrap()];
    let told = |it: &model::ServiceEndpoint| (it.endpoint.to_string(), it.state, it.weight);
    service.endpoints.iter().map(told).collect()
}

fn refusals(cluster: &Cluster) -> Vec<String> {
    let told =
        |it: &Failure<RecordName>| format!("{} {}: {}", it.object.owner, it.object.key, it.cause);
    cluster.refusals.iter().map(told).collect()
}

#[test]
fn what_each_says_of_itself_makes_one_cluster() {
    let cluster = joined(&tables(vec![file(1), file(2), file(3)]));
    assert_eq!(refusals(&cluster), [""; 0]);
    assert_eq!(
        (cluster.topology.nodes.len(), cluster.topology.tasks.len()),
        (3, 3)
    );
    let names: Vec<_> = endpoints(&cluster).into_iter().map(|it| it.0).collect();
    assert_eq!(names, ["web-1", "web-2", "web-3"]);
}

#[test]
fn an_address_of_two_nodes_stays_with_the_first_and_affects_no_other() {
    let mut second = file(2);
    second.endpoints[0].value.addresses = vec!["10.0.1.11".into()];
    let cluster = joined(&tables(vec![file(1), second, file(3)]));
    let names: Vec<_> = endpoints(&cluster).into_iter().map(|it| it.0).collect();
    assert_eq!(names, ["web-1", "web-3"]);
    let told = refusals(&cluster);
    let why =
        "n2 endpoint/web-2: 10.0.1.11 is already used in network `app` on endpoint/web-1 of n1";
    assert_eq!(told[0], why);
}

#[test]
fn a_later_record_in_a_conflict_is_refused_by_its_own_node() {
    let mut newcomer = file(1);
    newcomer.endpoints[0].value.addresses = vec!["10.0.1.12".into()];
    let tables = tables(vec![newcomer, file(2), file(3)]);
    let cluster = joined_by("n1", &BTreeMap::new(), &tables);
    let names: Vec<_> = endpoints(&cluster).into_iter().map(|it| it.0).collect();
    assert_eq!(names, ["web-2", "web-3"]);
    assert_eq!(
        refusals(&cluster),
        ["n1 endpoint/web-1: endpoint/web-2 of n2 was there before: \
             10.0.1.12 is already used in network `app` on endpoint/web-1 of n1"]
    );
    assert_eq!(cluster.untold, ["endpoint/web-1".to_owned()].into());
}

#[test]
fn who_has_told_something_does_not_lose_it_by_a_drain() {
    let mut other = file(2);
    other.services[0].value.name = "api".into();
    let mut tables = tables(vec![file(1), other]);
    let before = joined(&tables);
    let told = tables[&"n1".parse().unwrap()].0.clone();
    let mut drains = file(1);
    drains.services[0].value.backends[0].value.state = "draining".into();
    let drains = self::tables(vec![drains]).into_values().next().unwrap();
    tables.insert("n1".parse().unwrap(), drains);
    let cluster = joined_by("n1", &told, &tables);
    assert_eq!(cluster.refusals, before.refusals);
    assert!(cluster.untold.is_empty() && !before.refusals.is_empty());
}

/// The result where n1 is lost.
#[expect(clippy::disallowed_methods, reason = "any instant will do")]
fn joined_without_first(mut tables: Tables) -> Cluster {
    tables.values_mut().next().unwrap().1 = Some(Instant::now());
    let mut owners = owners(&tables);
    owners[0].is_lost = true;
    join(&owners, Port::try_from(4789).unwrap())
}

#[test]
fn the_task_of_a_lost_node_is_left_out_once_its_slot_has_another() {
    let task = |host: u8, slot: &str| {
        let (mut file, name) = (file(host), format!("web.{slot}.{host}{host}"));
        file.endpoints[0].value.name = name.as_str().into();
        file.endpoints[0].value.namespace = format!("n-{host}{host}").into();
        file.services[0].value.backends[0].value.endpoint = name.into();
        file
    };
    let beside = joined_without_first(tables(vec![task(1, "1"), task(2, "2")]));
    assert_eq!(beside.topology.endpoints.len(), 2);
    let replaced = joined_without_first(tables(vec![task(1, "1"), task(2, "1")]));
    let mut without = file(1);
    without.endpoints.clear();
    without.services[0].value.backends.clear();
    let global = [1, 2].map(|it| task(it, &model::Id::new(it.into()).to_string()));
    let global = joined_without_first(tables(global.into())).topology;
    assert_eq!(
        (
            global.endpoints.len(),
            global.services.values().map(|it| it.endpoints.len()).sum()
        ),
        (2, 1)
    );
    assert_eq!(replaced, joined(&tables(vec![without, task(2, "1")])));
}

#[test]
fn a_lost_node_keeps_no_port_from_another_service() {
    let mut other = file(2);
    other.services[0].value.name = "api".into();
    other.services[0].value.vips = vec!["10.0.1.3".into()];
    let cluster = joined_without_first(tables(vec![file(1), other]));
    let names: Vec<_> = cluster
        .topology
        .services
        .keys()
        .map(|it| it.as_str())
        .collect();
    assert_eq!(names, ["api"]);
}

#[test]
fn the_highest_generation_describes_a_service() {
    let mut newer = file(2);
    newer.services[0].value.generation = 1.into();
    newer.services[0].value.algorithm = "lc".into();
    let cluster = joined(&tables(vec![file(1), newer, file(3)]));
    let service = &cluster.topology.services[&"web".parse::<model::ServiceName>().unwrap()];
    assert_eq!(service.balancing.algorithm, model::Algorithm::Lc);
    assert_eq!(refusals(&cluster), [""; 0], "the older ones are not wrong");
    assert_eq!(service.endpoints.len(), 3);
}

#[test]
fn a_higher_generation_resolves_a_conflict_without_a_refusal() {
    let mut other = file(2);
    other.services[0].value.algorithm = "lc".into();
    let mut newer = file(3);
    newer.services[0].value.generation = 1.into();
    newer.services[0].value.algorithm = "sh".into();
    let cluster = joined(&tables(vec![file(1), other, newer]));
    assert_eq!(refusals(&cluster), [""; 0]);
}

#[test]
fn a_service_does_not_yield_to_its_own_earlier_record() {
    let (mut older, mut newer) = (file(1), file(2));
    older.services[0].value.name = "web.app".into();
    older.services[0].value.generation = 1.into();
    newer.services[0].value.generation = 2.into();
    let cluster = joined(&tables(vec![older, newer]));
    assert_eq!(
        Vec::from_iter(cluster.topology.services.keys().map(|it| it.as_str())),
        ["web"]
    );
}

#[test]
fn nodes_that_disagree_are_told() {
    let mut other = file(2);
    other.services[0].value.algorithm = "lc".into();
    other.networks[0].value.internal = true.into();
    let told = refusals(&joined(&tables(vec![file(1), other])));
    assert_eq!(told.len(), 2, "{told:?}");
    assert!(told[0].starts_with("n2 network/app: conflicts with the definition on n1"));
    assert!(told[1].starts_with("n2 service/web: conflicts with the definition on n1"));
}

#[test]
fn a_node_cannot_publish_records_of_another() {
    let mut tables = tables(vec![file(1), file(2)]);
    let foreign = tables[&"n2".parse().unwrap()].0["endpoint/web-2"].clone();
    let first = tables.get_mut(&"n1".parse().unwrap()).unwrap();
    first.0.insert("endpoint/web-2".to_owned(), foreign);
    first
        .0
        .insert("service/odd".to_owned(), Arc::from(*b"\xff\xff"));
    let told = refusals(&joined(&tables));
    assert_eq!(
        told,
        [
            "n1 endpoint/web-2: is about node n2",
            "n1 service/odd: not a part of a node's file",
        ]
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "some instant to count from")]
fn the_dead_get_nothing_new_while_others_live_and_the_last_are_kept() {
    let mut tables = tables(vec![file(1), file(2), file(3)]);
    let (now, dead) = (Instant::now(), BackendState::Unreachable);
    let mut kill = |node: &str, after: u64| {
        let since = now + Duration::from_secs(after);
        tables.get_mut(&node.parse().unwrap()).unwrap().1 = Some(since);
        let found = endpoints(&joined(&tables));
        found.into_iter().map(|it| (it.1, it.2)).collect::<Vec<_>>()
    };
    let ready = (BackendState::Ready, 1);
    assert_eq!(kill("n1", 0), [(dead, 0), ready, ready]);
    assert_eq!(kill("n2", 60), [(dead, 0), (dead, 0), ready]);
    assert_eq!(kill("n3", 61), [(dead, 0), (dead, 1), (dead, 1)]);
}

/// The ingress network of a file with this VNI, and the node's address there.
fn with_ingress(mut file: raw::Topology, vni: i64, subnet: &str, address: &str) -> raw::Topology {
    let ingress = Ingress {
        vni: vni.into(),
        subnets: vec![subnet.into()].into(),
    };
    file.ingress = Some(ingress.into());
    let node = raw::Node {
        ingress: vec![address.into()],
        ..raw::Node::default()
    };
    file.nodes = vec![node.into()];
    file
}

#[test]
fn the_highest_vni_of_a_network_is_believed_and_nodes_that_are_behind_stay() {
    let old = |host: u8| {
        let address = format!("10.255.{host}.2");
        with_ingress(file(host), 5000, "10.255.0.0/16", &address)
    };
    let new = |host: u8| {
        let address = format!("10.77.{host}.2");
        with_ingress(file(host), 5001, "10.77.0.0/16", &address)
    };
    for files in [
        vec![old(1), new(2), old(3)],
        vec![old(1), old(2), new(3)],
        vec![new(1), old(2), old(3)],
    ] {
        let cluster = joined(&tables(files));
        let topology = &cluster.topology;
        let ingress = topology.ingress.as_ref().unwrap();
        assert_eq!(ingress.subnets.v4.unwrap().to_string(), "10.77.0.0/16");
        // The other networks of late nodes still match.
        assert_eq!((topology.nodes.len(), topology.endpoints.len()), (3, 3));
        let told = refusals(&cluster);
        assert_eq!(told.len(), 2, "{told:?}");
        assert!(
            told[0].contains("conflicts with the definition"),
            "{told:?}"
        );
    }
}
