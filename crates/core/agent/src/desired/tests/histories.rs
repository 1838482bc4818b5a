//! Random histories of records: after each step the differences have led to the result of the whole computation.

mod views;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dns::Index;
use gossip::Rng;
use model::persistent::{Persistent as _, changed_keys, changes};
use model::policy::TaskPolicy;
use model::steering::ServiceSteering;
use model::{NodeName, Port};
use topology::cluster::{self, Cluster, Owner, Owners, RecordMap, Store};
use topology::{Changes, NAMESPACES, Place, Topology, raw, record};

use crate::desired::{PolicyInput, Translator};

/// The numbers of the first two collide.
const SERVICES: [&str; 6] = ["svc559936652", "svc1482120040", "web", "db", "api", "cache"];
/// Two pairs of tasks whose numbers as backends collide: behind the VIPs of `web` and `db`, and behind the published port
/// of `web` and the VIP of `api`.
const TASKS: [(usize, u64); 4] = [(2, 108_752), (3, 79), (2, 48_092), (4, 1380)];
const NODES: u8 = 4;

fn name(node: u8) -> NodeName {
    format!("n{node}").parse().unwrap()
}

fn port() -> Port {
    Port::try_from(4789).unwrap()
}

/// A node without tasks.
fn empty_part() -> raw::Topology {
    let network = |(name, number): (&str, i64)| {
        raw::Network {
            name: name.into(),
            vni: (5000 + number).into(),
            subnets: vec![format!("10.{number}.0.0/16").into()].into(),
            ..Default::default()
        }
        .into()
    };
    let ingress = raw::Ingress {
        subnets: vec!["10.255.0.0/16".into()].into(),
        ..Default::default()
    };
    raw::Topology {
        ingress: Some(ingress.into()),
        networks: [("app", 1), ("back", 2)].map(network).into(),
        ..Default::default()
    }
}

fn address(number: u64) -> Vec<raw::Located<String>> {
    vec![format!("10.1.{}.{}", 1 + number / 250, number % 250).into()]
}

/// Adds a task, and its service unless the node has it.
fn add_task(part: &mut raw::Topology, service: &str, number: u16, task: u64) {
    let endpoint = format!("{service}.{}.t{task}", task % 2);
    part.endpoints.push(
        raw::Endpoint {
            name: endpoint.clone().into(),
            namespace: format!("i-t{task}").into(),
            network: "app".into(),
            addresses: address(3000 + task % 30_000),
            ..Default::default()
        }
        .into(),
    );
    let known = part
        .services
        .iter()
        .position(|it| it.value.name == service.into());
    let index = known.unwrap_or_else(|| {
        let port = raw::Port {
            port: i64::from(8000 + number).into(),
            ..Default::default()
        };
        part.services.push(
            raw::Service {
                name: service.into(),
                network: "app".into(),
                vips: address(number.into()),
                publish: vec![
                    raw::Publish {
                        port,
                        ..Default::default()
                    }
                    .into(),
                ],
                ..Default::default()
            }
            .into(),
        );
        part.services.len() - 1
    });
    part.services[index].value.backends.push(
        raw::Backend {
            endpoint: endpoint.into(),
            ..Default::default()
        }
        .into(),
    );
}

fn records(part: &raw::Topology, node: u8) -> RecordMap {
    let place = Place {
        node: name(node),
        address: [192, 0, 2, node].into(),
    };
    record::cut(topology::complete(part.clone(), &place).unwrap())
        .into_iter()
        .collect()
}

struct History {
    rng: Rng,
    /// Each node publishes it with its next change.
    steering: topology::NodeSteering,
    parts: BTreeMap<u8, raw::Topology>,
    owners: Owners,
    policies: PolicyInput,
    /// The services whose ports most records leave out.
    unpublished: &'static [&'static str],
    start: Instant,
}

impl History {
    fn new(seed: u64) -> Self {
        Self {
            steering: topology::NodeSteering::default(),
            rng: Rng::new(seed),
            parts: BTreeMap::new(),
            owners: Owners::new(),
            policies: PolicyInput::default(),
            unpublished: &[],
            start: Instant::now(),
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.below(limit)
    }

    /// Changes a node, and delivers its records: all, or any of them.
    fn step(&mut self) {
        let node = 1 + u8::try_from(self.below(NODES.into())).unwrap();
        let mut part = self.parts.remove(&node).unwrap_or_else(empty_part);
        let mut owner = self.owners.remove(&name(node)).unwrap_or_default();
        match self.below(24) {
            0 => return,
            1 if node > 1 => {
                owner.dead_since = Some(self.start + Duration::from_secs(self.below(30) as u64))
            }
            2 | 3 => owner.is_lost = owner.dead_since.is_some(),
            4 => (owner.dead_since, owner.is_lost) = (None, false),
            5 => self.change_base(&mut part),
            6..=9 if !part.services.is_empty() => self.change_service(&mut part),
            10..=15 if !part.endpoints.is_empty() => self.change_endpoint(&mut part),
            _ => {
                let drawn = (self.below(SERVICES.len()), self.below(60) as u64);
                let (service, task) = TASKS.get(self.below(8)).copied().unwrap_or(drawn);
                add_task(
                    &mut part,
                    SERVICES[service],
                    service.try_into().unwrap(),
                    task,
                );
            }
        }
        let mut published = part.clone();
        for service in published.services.iter_mut().map(|entry| &mut entry.value) {
            let is_listed = |name: &&str| service.name == (*name).into();
            if self.unpublished.iter().any(is_listed) && self.below(20) > 0 {
                service.publish.clear();
            }
        }
        let (mut next, is_whole) = (records(&published, node), self.below(4) > 0);
        next.extend(self.steering.encode());
        for (key, _, body) in changes(&owner.records.clone(), &next) {
            if is_whole || self.below(2) == 0 {
                owner.records.set(key.clone(), body.cloned());
            }
        }
        if node == 1 && self.below(2) == 0 {
            owner.published = Some(owner.records.clone());
        }
        self.owners.insert(name(node), owner);
        self.parts.insert(node, part);
    }

    fn change_base(&mut self, part: &mut raw::Topology) {
        match self.below(8) {
            0 => part.networks[0].value.vni = 6000.into(),
            1 => part.networks.truncate(1),
            2 => part.ingress.as_mut().unwrap().value.vni = 7000.into(),
            3 | 4 => self.steering.zone = Some(self.below(2).to_string()),
            _ => (part.ingress, part.networks) = (empty_part().ingress, empty_part().networks),
        }
    }

    fn change_service(&mut self, part: &mut raw::Topology) {
        let index = self.below(part.services.len());
        let service = &mut part.services[index].value;
        let port = &mut service.publish[0].value;
        service.generation = i64::try_from(self.below(3)).unwrap().into();
        match self.below(10) {
            0 => service.vips = address(self.below(4) as u64),
            1 => port.port.port = 8002.into(),
            2 => port.mode = "host".into(),
            3 => port.nodes = vec!["n3".into()].into(),
            4 => port.from = vec!["198.51.100.0/24".into()].into(),
            5 => service.aliases = vec!["shared".into()],
            6 => service
                .backends
                .iter_mut()
                .take(1)
                .for_each(|it| it.value.state = "draining".into()),
            7 => {
                let settings = ServiceSteering {
                    prefer: "zone".parse().unwrap(),
                    ..Default::default()
                };
                self.steering
                    .services
                    .insert(service.name.given().unwrap().value.clone(), settings);
            }
            _ => drop(part.services.remove(index)),
        }
    }

    fn change_endpoint(&mut self, part: &mut raw::Topology) {
        let index = self.below(part.endpoints.len());
        let endpoint = &mut part.endpoints[index].value;
        match self.below(11) {
            0 => endpoint.addresses = address(self.below(8) as u64),
            // That of node 2, or of no node.
            1 => endpoint.ingress = vec![["10.255.2.2", "10.255.9.9"][self.below(2)].into()],
            2 => endpoint.aliases = vec!["shared".into()],
            3 => {
                let second = raw::Endpoint {
                    name: format!("second-{}", self.below(9)).into(),
                    namespace: endpoint.namespace.clone(),
                    network: "back".into(),
                    addresses: vec![format!("10.2.0.{}", 2 + self.below(9)).into()],
                    ..Default::default()
                };
                part.endpoints.push(second.into());
            }
            4 | 5 => {
                let namespace =
                    Path::new(NAMESPACES).join(&endpoint.namespace.given().unwrap().value);
                let policies = Arc::make_mut(&mut self.policies.tasks);
                if policies.len() > 1 {
                    policies.clear();
                } else {
                    policies.insert(namespace, policy());
                }
            }
            6 => endpoint.gateway = vec!["172.30.1.77".into()],
            _ => drop(part.endpoints.remove(index)),
        }
    }
}

fn policy() -> TaskPolicy {
    let rule = serde_json::json!({"peer": ["web*", "db*"], "text": "web*"});
    serde_json::from_value(serde_json::json!({"identity": "api", "is_audit": false, "from": {"app": [rule]}, "to": []})).unwrap()
}

fn join(owners: &Owners) -> Cluster {
    let published = owners.get(&name(1)).and_then(|it| it.published.as_ref());
    let published = published.map(|all| {
        all.iter()
            .map(|(key, body)| (key.to_string(), body.clone()))
            .collect()
    });
    let owners = owners.iter().map(|(name, it)| Owner {
        name,
        dead_since: it.dead_since,
        is_lost: it.is_lost,
        records: it
            .records
            .iter()
            .map(|(key, body)| (&**key, body))
            .collect(),
        told: published.as_ref().filter(|_| it.published.is_some()),
    });
    cluster::join(&Vec::from_iter(owners), port())
}

fn seeds(count: u64) -> std::ops::Range<u64> {
    let first = std::env::var("NETD_TEST_SEED").map_or(0, |seed| seed.parse::<u64>().unwrap());
    first * count..(first + 1) * count
}

#[test]
fn differences_give_the_result_of_the_whole_computation() {
    for seed in seeds(tier::quick_or_full(2, 30)) {
        let mut history = History::new(seed);
        let (mut store, empty) = (Store::new(port()), Topology::empty(port()));
        let (mut translator, mut names) =
            (Translator::new(name(1), &empty), Index::new(empty.into()));
        for step in 0..40 {
            for _ in 0..=history.below(2) {
                history.step();
            }
            let (cluster, whole, at) = (
                store.update(&history.owners),
                join(&history.owners),
                format!("seed {seed}, step {step}"),
            );
            assert_eq!(cluster.refusals, whole.refusals, "{at}");
            assert_eq!(*cluster, whole, "{at}");
            let (topology, whole) = (Arc::new(cluster.topology.clone()), Arc::new(whole.topology));
            assert_eq!(
                translator.update(&topology, &history.policies),
                Translator::new(name(1), &whole).update(&whole, &history.policies),
                "{at}"
            );
            names = names.updated(topology);
            assert_eq!(names, Index::new(whole), "{at}");
        }
    }
}

#[test]
fn the_names_of_the_histories_have_colliding_numbers() {
    let numbers = |service: usize, task| {
        let (mut part, mut owners) = (empty_part(), Owners::new());
        add_task(&mut part, SERVICES[service], 2, task);
        owners.entry(name(1)).or_default().records = records(&part, 1);
        let service = join(&owners)
            .topology
            .services
            .values()
            .next()
            .unwrap()
            .clone();
        let [vip, port] = [0, 1].map(|index| service.frontends[index].backends[0]);
        (service.id, vip, port)
    };
    assert_eq!(numbers(0, 1).0, numbers(1, 1).0);
    let [web, db, published, api] = TASKS.map(|(service, task)| numbers(service, task));
    assert_eq!((web.1, published.2), (db.1, api.1));
}

/// The numbers of objects that each stage touches when a task ends, while two other tasks are in conflict.
fn touched(services: u16) -> [usize; 5] {
    let mut parts = BTreeMap::new();
    for task in 0..services * 10 {
        let part = parts
            .entry(1 + u8::try_from(task % 100).unwrap())
            .or_insert_with(empty_part);
        add_task(part, &format!("s{}", task / 10), task / 10, task.into());
    }
    parts.get_mut(&100).unwrap().endpoints[0].value.addresses = address(3050);
    let (mut store, mut owners, policies) =
        (Store::new(port()), Owners::new(), PolicyInput::default());
    for (node, part) in &parts {
        owners.entry(name(*node)).or_default().records = records(part, *node);
    }
    let before = store.update(&owners);
    assert_eq!(
        (before.topology.tasks.len() + 1, before.refusals.len()),
        (usize::from(services) * 10, 1)
    );
    let (old, joined) = (Arc::new(before.topology.clone()), store.objects_joined());
    owners[&name(2)].records.remove("endpoint/s0.1.t1").unwrap();
    let new = Arc::new(store.update(&owners).topology.clone());
    let (mut translator, changes) = (Translator::new(name(1), &old), Changes::between(&old, &new));
    let [old, new] = [old, new].map(|it| translator.update(&it, &policies).unwrap());
    [
        usize::try_from(store.objects_joined() - joined).unwrap(),
        changes.tasks.len(),
        changes.services.len(),
        changed_keys(&old.endpoints, &new.endpoints).count(),
        changed_keys(&old.backends, &new.backends).count(),
    ]
}

#[test]
fn a_change_touches_as_many_objects_among_thousands_of_tasks_as_among_100() {
    let small = touched(10);
    assert_eq!(small[1..], [1, 1, 2, 2]);
    assert_eq!(touched(tier::quick_or_full(200, 2000)), small);
}
