mod property;
mod sites;

use std::sync::Arc;

use model::spec::{NetworkSpec, NetworkUse, PublishSpec, SubnetSpec};
use model::{Affinity, Algorithm, Balancing, EndpointMode, Port, PublishMode, Returns, Sources};

use super::*;
use crate::testing;
use crate::{Attachment, Change, Cluster, Meta, NodeState};

/// A cluster with several leaders, one after the other. Each sees only what has changed.
struct World {
    state: State,
    index: u64,
    changed: BTreeSet<Holder>,
    allocator: Allocator,
    /// Whether the log refuses the next transaction.
    refuses: bool,
}

const INGRESS: u128 = 100;
const APP: u128 = 101;

impl World {
    /// Nodes 1 and 2, the ingress network and another one.
    fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            index: 0,
            changed: BTreeSet::new(),
            allocator: Allocator::default(),
            refuses: false,
        };
        world.decide(|draft| {
            draft.put(testing::cluster());
            draft.put(testing::node(1));
            draft.put(testing::node(2));
            let mut ingress = network(INGRESS, &[]);
            ingress.spec.ingress = true;
            draft.put(ingress);
            draft.put(network(APP, &[]));
        });
        world
    }

    fn decide(&mut self, change: impl FnOnce(&mut Draft)) {
        self.index += 1;
        let when = (crate::Time(self.index), self.index.into());
        let mut draft = Draft::with_changes(&self.state, when, self.changed.clone());
        change(&mut draft);
        self.allocator.decide(&mut draft);
        let Some(transaction) = draft.finish() else {
            self.changed.clear();
            return;
        };
        if std::mem::take(&mut self.refuses) {
            let changed = transaction.changes.iter().map(|change| match change {
                Change::Put(object) => object.key(),
                Change::Remove(kind, id, _) => (*kind, *id),
            });
            self.changed.extend(changed);
            return;
        }
        self.changed.clear();
        for event in self.state.apply(transaction, self.index).unwrap() {
            let object = event.after.or(event.before).unwrap();
            self.changed.insert(object.key());
        }
    }

    /// Replaces the leader.
    fn change_leader(&mut self) {
        self.allocator = Allocator::default();
        self.changed = self.state.keys().collect();
    }

    fn get<T: Stored>(&self, id: u128) -> Arc<T> {
        self.state.get::<T>(Id::new(id)).unwrap().clone()
    }

    fn subnets(&self, id: u128) -> Vec<String> {
        let network = self.get::<Network>(id);
        network.subnets.iter().map(ToString::to_string).collect()
    }

    /// Adds a task of a service that needs addresses, on a node.
    fn task(&mut self, id: u128, service: u128) {
        let service = self.get::<Service>(service);
        self.decide(|draft| draft.put(task(id, &service)));
    }

    fn task_addresses(&self, id: u128) -> Vec<String> {
        let task = self.get::<Task>(id);
        let addresses = task.attachments.iter().flat_map(|it| &it.addresses);
        addresses.map(ToString::to_string).collect()
    }

    fn end(&mut self, task: u128, state: TaskState) {
        self.decide(|draft| draft.change(Id::new(task), |it: &mut Task| it.status.state = state));
    }

    fn turn(&mut self, node: u128, state: NodeState) {
        self.decide(|draft| draft.change(Id::new(node), |it: &mut Node| it.status.state = state));
    }

    fn remove<T: Stored>(&mut self, id: u128) {
        self.decide(|draft| draft.remove::<T>(Id::new(id)));
    }
}

fn network(id: u128, subnets: &[&str]) -> Network {
    let subnets = subnets.iter().map(|subnet| SubnetSpec {
        subnet: subnet.parse().unwrap(),
        range: None,
    });
    Network {
        id: Id::new(id),
        meta: Meta::default(),
        spec: NetworkSpec {
            name: format!("net-{id}").parse().unwrap(),
            labels: BTreeMap::new(),
            subnets: subnets.collect(),
            ipv6: false,
            internal: false,
            attachable: false,
            ingress: false,
            mtu: None,
            vni: None,
            driver_options: model::spec::Labels::new(),
        },
        vni: None,
        subnets: Vec::new(),
    }
}

fn service(id: u128, networks: &[u128]) -> Service {
    let mut service = testing::service(id, &format!("service-{id}"), 1);
    let networks = networks.iter().map(|network| NetworkUse {
        network: Id::new(*network),
        aliases: Vec::new(),
    });
    service.spec.task.networks = networks.collect();
    service
}

/// A task with a node, as after the scheduler.
fn task(id: u128, service: &Service) -> Task {
    let mut task = testing::task(id, service, 1);
    task.status.state = TaskState::New;
    task.node = Some(Id::new(1));
    task
}

fn publish(port: Option<i64>, mode: PublishMode) -> PublishSpec {
    PublishSpec {
        rate: None,
        published: port.map(|port| port.try_into().unwrap()),
        target: Port::try_from(80).unwrap(),
        protocol: Protocol::Tcp,
        mode,
        balancing: Balancing {
            algorithm: Algorithm::DEFAULT_VIP,
            affinity: Affinity::default(),
        },
        returns: Returns::default(),
        from: Sources::default(),
        is_within_labels: false,
        firewall: None,
        addresses: [].into(),
    }
}

fn publishing(id: u128, port: Option<i64>) -> Service {
    let mut service = service(id, &[APP]);
    service.spec.endpoint.ports = vec![publish(port, PublishMode::Ingress)];
    service
}

#[test]
fn the_first_subnet_is_the_ingress_networks_and_the_next_the_first_users() {
    let mut world = World::new();
    assert_eq!(world.subnets(INGRESS), ["10.0.0.0/24"]);
    assert_eq!(world.subnets(APP), ["10.0.1.0/24"]);
    let vni = |id| world.get::<Network>(id).vni.unwrap().get();
    assert_eq!((vni(INGRESS), vni(APP)), (4096, 4097));
    world.remove::<Network>(APP);
    world.decide(|draft| draft.put(network(102, &[])));
    assert_eq!(world.subnets(102), ["10.0.2.0/24"]);
}

#[test]
fn a_subnet_from_the_pools_contains_no_address_of_a_node_or_gateway() {
    let mut world = World::new();
    world.decide(|draft| {
        draft.change(Id::new(1), |node: &mut Node| {
            node.status.address = [10, 0, 2, 7].into()
        });
    });
    world.decide(|draft| draft.put(network(102, &[])));
    assert_eq!(world.subnets(102), ["10.0.3.0/24"]);
    world.decide(|draft| {
        let cluster = draft.cluster().unwrap().id;
        draft.change(cluster, |it: &mut Cluster| {
            it.spec.pools = vec!["172.30.0.0/15".parse().unwrap()];
        });
        draft.put(network(103, &[]));
    });
    assert_eq!(world.subnets(103), ["172.31.0.0/24"]);
}

#[test]
fn a_network_with_ipv6_has_a_subnet_of_the_clusters_own_prefix() {
    let mut world = World::new();
    world.decide(|draft| {
        let mut network = network(102, &[]);
        network.spec.ipv6 = true;
        draft.put(network);
    });
    assert_eq!(world.subnets(102), ["10.0.2.0/24", "fdff:ffff:ffff::/64"]);
    world.decide(|draft| draft.put(service(200, &[102])));
    world.task(300, 200);
    assert_eq!(world.task_addresses(300), ["10.0.2.2", "fdff:ffff:ffff::2"]);
}

#[test]
fn subnets_that_overlap_and_vnis_that_are_taken_are_refused_in_words() {
    let mut world = World::new();
    world.decide(|draft| {
        draft.put(network(102, &["10.0.0.0/16"]));
        let mut same = network(103, &[]);
        same.spec.vni = Some(4097);
        draft.put(same);
        draft.put(service(200, &[102]));
        draft.put(service(201, &[103]));
    });
    world.task(300, 200);
    world.task(301, 201);
    let error = |world: &World, id| world.get::<Task>(id).status.error.clone();
    assert_eq!(
        error(&world, 300),
        "Pool overlaps with other one on this address space: 10.0.0.0/16 of network net-102 with network net-100"
    );
    assert_eq!(error(&world, 301), "VNI 4097 of network net-103 is in use");
    world.remove::<Network>(APP);
    assert_eq!(world.get::<Task>(301).status.state, TaskState::Pending);
    assert_eq!(world.get::<Task>(300).status.state, TaskState::New);
}

#[test]
fn a_service_has_a_vip_from_the_middle_of_each_of_its_networks() {
    let mut world = World::new();
    world.decide(|draft| {
        draft.put(network(102, &["10.9.0.0/16", "fd00:9::/64"]));
        draft.put(service(200, &[APP, 102]));
        let mut names_only = service(201, &[APP]);
        names_only.spec.endpoint.mode = EndpointMode::RoundRobin;
        draft.put(names_only);
    });
    let vips = &world.get::<Service>(200).endpoint.vips;
    let vips: Vec<_> = vips.iter().map(|vip| vip.address.to_string()).collect();
    assert_eq!(vips, ["10.0.1.128", "10.9.128.0", "fd00:9::8000"]);
    assert!(world.get::<Service>(201).endpoint.vips.is_empty());
}

#[test]
fn a_task_has_an_address_on_each_network_and_on_that_of_published_ports() {
    let mut world = World::new();
    world.decide(|draft| draft.put(publishing(200, Some(8080))));
    world.task(300, 200);
    let task = world.get::<Task>(300);
    assert_eq!(task.status.state, TaskState::Pending);
    assert_eq!(task.status.message, "pending task scheduling");
    assert_eq!(world.task_addresses(300), ["10.0.1.2", "10.0.0.2"]);
    let node = world.get::<Node>(2);
    let ingress = Attachment {
        network: Id::new(INGRESS),
        addresses: vec![[10, 0, 0, 129].into()],
    };
    assert_eq!(node.ingress, Some(ingress));
}

#[test]
fn a_task_with_ports_in_host_mode_has_its_own_ingress_address() {
    let mut world = World::new();
    let mut service = publishing(200, Some(8080));
    service.spec.endpoint.ports[0].mode = PublishMode::Host;
    world.decide(|draft| draft.put(service));
    world.task(300, 200);
    assert_eq!(world.task_addresses(300), ["10.0.1.2", "10.0.0.2"]);
    world.remove::<Network>(INGRESS);
    world.task(301, 200);
    assert_eq!(world.task_addresses(301), ["10.0.1.3"]);
}

#[test]
fn an_automatic_port_survives_updates() {
    let mut world = World::new();
    world.decide(|draft| draft.put(publishing(200, None)));
    world.decide(|draft| draft.put(publishing(201, None)));
    let port = |world: &World| {
        world
            .get::<Service>(201)
            .endpoint
            .ports
            .last()
            .unwrap()
            .port
    };
    assert_eq!(port(&world).get(), 30_001);
    world.remove::<Service>(200);
    world.decide(|draft| {
        draft.change(Id::new(201), |it: &mut Service| {
            let more = publish(Some(30_000), PublishMode::Ingress);
            it.spec.endpoint.ports.insert(0, more);
        });
    });
    let ports = &world.get::<Service>(201).endpoint.ports;
    assert_eq!((ports.len(), port(&world).get()), (2, 30_001));
}

#[test]
fn a_port_of_another_service_is_left_out_until_it_is_free() {
    let mut world = World::new();
    world.decide(|draft| draft.put(publishing(200, Some(80))));
    world.decide(|draft| draft.put(publishing(201, Some(80))));
    world.task(300, 201);
    let task = world.get::<Task>(300);
    assert_eq!(
        (task.status.state, task.attachments.len()),
        (TaskState::Pending, 2)
    );
    let id = Id::new(200);
    assert_eq!(
        task.status.error,
        format!("port '80' is already in use by service 'service-200' ({id}) as an ingress port")
    );
    assert!(world.get::<Service>(201).endpoint.ports.is_empty());
    world.remove::<Service>(200);
    assert_eq!(world.get::<Service>(201).endpoint.ports.len(), 1);
}

#[test]
fn a_task_that_finds_no_address_says_so_and_gets_the_next_that_is_free() {
    let mut world = World::new();
    world.decide(|draft| {
        draft.put(network(102, &["10.9.0.0/29"]));
        draft.put(service(200, &[102]));
    });
    (300..306).for_each(|id| world.task(id, 200));
    let waiting = world.get::<Task>(305);
    assert_eq!(waiting.status.state, TaskState::New);
    assert_eq!(
        waiting.status.error,
        "could not find an available IP: 10.9.0.0/29 of network net-102 is used up; give the network a larger subnet with `netctl network update net-102 --subnet SUBNET`"
    );
    world.end(302, TaskState::Failed);
    assert_eq!(world.task_addresses(304), world.task_addresses(302));
    assert_eq!(world.get::<Task>(304).status.error, "");
    assert_eq!(world.get::<Task>(305).status.state, TaskState::New);
}

#[test]
fn an_address_is_given_again_as_late_as_possible() {
    let mut world = World::new();
    world.decide(|draft| draft.put(service(200, &[APP])));
    world.task(300, 200);
    world.task(301, 200);
    world.end(300, TaskState::Shutdown);
    world.task(302, 200);
    assert_eq!(world.task_addresses(302), ["10.0.1.4"]);
    world.change_leader();
    world.task(299, 200);
    assert_eq!(world.task_addresses(299), ["10.0.1.5"]);
}

#[test]
fn a_lost_nodes_addresses_are_free_when_it_reports_or_is_removed() {
    let mut world = World::new();
    world.decide(|draft| {
        draft.put(network(102, &["10.9.0.0/30"]));
        let mut service = service(200, &[102]);
        service.spec.endpoint.mode = EndpointMode::RoundRobin;
        draft.put(service);
    });
    world.task(300, 200);
    world.turn(1, NodeState::Down);
    world.end(300, TaskState::Orphaned);
    world.task(301, 200);
    world.change_leader();
    world.task(302, 200);
    assert_eq!(world.get::<Task>(301).status.state, TaskState::New);
    world.turn(1, NodeState::Ready);
    assert_eq!(world.task_addresses(301), ["10.9.0.2"]);
    world.turn(1, NodeState::Down);
    world.change_leader();
    world.decide(|_| {});
    assert_eq!(world.get::<Task>(302).status.state, TaskState::New);
}

#[test]
fn addresses_come_from_the_range_that_was_asked_for() {
    let mut world = World::new();
    world.decide(|draft| {
        let mut network = network(102, &["10.9.0.0/24"]);
        network.spec.subnets[0].range = Some("10.9.0.128/29".parse().unwrap());
        draft.put(network);
        draft.put(service(200, &[102]));
    });
    world.task(300, 200);
    assert_eq!(world.task_addresses(300), ["10.9.0.128"]);
    let vip = world.get::<Service>(200).endpoint.vips[0].address;
    assert_eq!(vip.to_string(), "10.9.0.132");
}

#[test]
fn a_stored_service_with_a_network_twice_has_one_vip() {
    let mut world = World::new();
    let mut twice = service(10, &[APP, APP]);
    let (network, address) = (Id::new(APP), [10, 0, 1, 128].into());
    twice.endpoint.vips = vec![crate::Vip { network, address }; 4];
    world.decide(|draft| draft.put(twice));
    world.decide(|_| {});
    assert_eq!(world.get::<Service>(10).endpoint.vips.len(), 1);
    assert!(world.changed.is_empty());
}

#[test]
fn an_automatic_port_yields_to_one_that_its_service_states() {
    let mut world = World::new();
    world.decide(|draft| draft.put(publishing(200, None)));
    world.decide(|draft| {
        draft.change(Id::new(200), |it: &mut Service| {
            let stated = [30_000, 30_001].map(|port| publish(Some(port), PublishMode::Ingress));
            it.spec.endpoint.ports.extend(stated);
        });
    });
    world.decide(|_| {});
    let service = world.get::<Service>(200);
    let ports = service.endpoint.ports.iter().map(|it| it.port.get());
    assert_eq!(ports.collect::<Vec<_>>(), [30_002, 30_000, 30_001]);
}

#[test]
fn running_tasks_get_an_ingress_address_with_the_first_port() {
    let mut world = World::new();
    world.decide(|draft| draft.put(service(50, &[APP])));
    world.task(60, 50);
    world.end(60, TaskState::Running);
    let before = world.task_addresses(60);
    world.decide(|draft| {
        draft.change(Id::new(50), |it: &mut Service| {
            it.spec.endpoint.ports = vec![testing::port(8080)]
        })
    });
    world.task(61, 50);
    let (earlier, later) = (world.task_addresses(60), world.task_addresses(61));
    assert!(
        earlier.starts_with(&before) && earlier.len() == later.len(),
        "{earlier:?}"
    );
    assert!(earlier.iter().all(|it| !later.contains(it)));
}

#[test]
fn an_address_that_a_silent_node_knows_is_reused_last() {
    let mut world = World::new();
    world.decide(|draft| {
        draft.put(network(102, &["10.60.0.0/28"]));
        draft.put(service(200, &[102]));
    });
    world.task(300, 200);
    let known = world.task_addresses(300);
    world.decide(|draft| draft.change(Id::new(2), |it: &mut Node| it.set_silent(crate::Time(1))));
    world.remove::<Task>(300);
    for id in 301..340 {
        world.task(id, 200);
        assert_ne!(world.task_addresses(id), known);
        world.remove::<Task>(id);
    }
    (340..360).for_each(|id| world.task(id, 200));
    assert!((340..360).any(|id| world.task_addresses(id) == known));
}

#[test]
fn an_automatic_port_avoids_those_of_a_swarm() {
    use model::spec::{SwarmClaim, TakeoverRecord};
    let ports = [(30000, "tcp"), (30001, "udp")];
    let record = TakeoverRecord {
        claims: ports
            .map(|(number, protocol)| SwarmClaim::Port(number, protocol.to_owned()))
            .into(),
        ..TakeoverRecord::default()
    };
    let mut world = World::new();
    world.decide(|draft| {
        draft.put(crate::Takeover {
            id: Id::new(7),
            meta: Meta::default(),
            record,
        });
        draft.put(publishing(200, None));
    });
    assert_eq!(
        world.get::<Service>(200).endpoint.ports[0].port.get(),
        30001
    );
}
