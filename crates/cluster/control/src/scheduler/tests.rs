use std::time::Duration;

use model::spec::{
    Availability, Constraint, NetworkSpec, NetworkUse, Operator, Platform, PublishSpec,
};
use model::{Algorithm, Balancing, Port, Protocol, PublishMode, Returns};

use super::*;
use crate::object::{Meta, Network, Node, NodeState, Published, Service, Slot};
use crate::testing::{World, node, service, task};
use crate::{Time, TunnelEnd};

mod ranking;

const CPU: u64 = 1_000_000_000;

#[test]
fn a_task_gets_a_node_and_says_so() {
    let mut world = World::with_nodes(1);
    world.wait(Duration::from_secs(1));
    add(&mut world, &service(10, "web", 1), 1);
    schedule(&mut world);
    let task = &world.wanted(Id::new(10))[0];
    assert_eq!(task.node, Some(Id::new(1)));
    let status = TaskStatus {
        state: TaskState::Assigned,
        since: Time(1000),
        message: "scheduler assigned task to node".to_owned(),
        ..TaskStatus::default()
    };
    assert_eq!(task.status, status);
}

#[test]
fn a_task_that_is_to_end_gets_no_node() {
    let mut world = World::with_nodes(1);
    let web = service(10, "web", 1);
    let mut task = task(100, &web, 1);
    task.desired = TaskState::Shutdown;
    world.put(task);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [0]);
}

#[test]
fn a_task_of_a_job_gets_a_node() {
    let mut world = World::with_nodes(1);
    let job = service(10, "job", 1);
    let mut task = task(100, &job, 1);
    task.desired = TaskState::Complete;
    world.put(task);
    schedule(&mut world);
    assert_eq!(counts(&world, &job), [1]);
}

#[test]
fn nodes_that_take_no_tasks_are_left_out() {
    let mut web = service(10, "web", 2);
    let why = "no suitable node (1 node not available for new tasks)";
    for availability in [Availability::Pause, Availability::Drain] {
        let change = |node: &mut Node| node.spec.availability = availability;
        assert_eq!(refusal(&mut web, change), why);
    }
    for state in [NodeState::Unknown, NodeState::Down] {
        assert_eq!(refusal(&mut web, |node| node.status.state = state), why);
    }
}

#[test]
fn nodes_without_enough_to_set_aside_are_left_out() {
    let why = |kind| format!("no suitable node (insufficient resources on 1 node: {kind})");
    let mut web = service(10, "web", 1);
    web.spec.task.resources.reserve_nano_cpus = 2 * CPU + 1;
    assert_eq!(refusal(&mut web, |_| {}), why("CPU"));
    let mut web = service(10, "web", 1);
    web.spec.task.resources.reserve_memory_bytes = (4 << 30) + 1;
    assert_eq!(refusal(&mut web, |_| {}), why("memory"));
    let mut web = service(10, "web", 1);
    web.spec.task.resources.reserve_generic = [("gpu".to_owned(), 2)].into();
    assert_eq!(refusal(&mut web, |_| {}), why("gpu"));
    let mut gpus = |count| {
        let gpus = [("gpu".to_owned(), count)];
        refusal(&mut web, |node| node.description.generic = gpus.into())
    };
    assert_eq!((gpus(1), gpus(2)), (why("gpu"), String::new()));
}

#[test]
fn a_node_gets_no_more_tasks_than_it_has_gateway_addresses() {
    let mut world = World::with_nodes(1);
    let web = service(10, "web", 1022);
    add(&mut world, &web, 1022);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [1021]);
    let waiting = world.state.all::<Task>().find(|it| it.node.is_none());
    let why = "no suitable node (no gateway address left on 1 node)";
    assert_eq!(waiting.unwrap().status.error, why);
}

#[test]
fn what_is_set_aside_is_free_again_when_the_task_has_ended() {
    let mut world = World::with_nodes(2);
    let mut web = service(10, "web", 5);
    web.spec.task.resources.reserve_nano_cpus = CPU;
    add(&mut world, &web, 5);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [2, 2]);
    let first = world.state.tasks_on(Id::new(1)).next().unwrap().id;
    for (state, desired) in [
        (TaskState::Running, TaskState::Shutdown),
        (TaskState::Shutdown, TaskState::Shutdown),
    ] {
        assert_eq!(counts(&world, &web).iter().sum::<usize>(), 4);
        world.decide(|draft| {
            draft.change(first, |task: &mut Task| {
                (task.status.state, task.desired) = (state, desired);
            });
        });
        schedule(&mut world);
    }
    assert_eq!(counts(&world, &web), [3, 2]);
}

#[test]
fn nodes_that_do_not_meet_the_constraints_are_left_out() {
    let mut web = service(10, "web", 1);
    web.spec.task.placement.constraints = vec![constraint("node.hostname", "n2")];
    let why =
        "no suitable node (scheduling constraints not satisfied on 1 node: node.hostname==n2)";
    assert_eq!(refusal(&mut web, |_| {}), why);
}

#[test]
fn tasks_on_encrypted_networks_get_nodes_that_encrypt() {
    let mut world = World::with_nodes(2);
    let end = TunnelEnd {
        port: 51820,
        key: "a key".to_owned(),
        ..TunnelEnd::default()
    };
    world.decide(|draft| {
        draft.change(Id::new(1), |node: &mut Node| {
            node.description.set_tunnel(&Ok(end));
        });
    });
    let mut spec = NetworkSpec::named("app".parse().unwrap());
    spec.encrypt(true);
    let network = Id::new(50);
    world.put(Network {
        id: network,
        meta: Meta::default(),
        spec,
        vni: None,
        subnets: Vec::new(),
    });
    let mut web = service(10, "web", 4);
    let aliases = Vec::new();
    web.spec.task.networks = vec![NetworkUse { network, aliases }];
    add(&mut world, &web, 4);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [4, 0]);
}

#[test]
fn nodes_of_other_platforms_are_left_out() {
    let why = "no suitable node (unsupported platform on 1 node)";
    for (wanted, has, refused) in [
        (("linux", "amd64"), ("linux", "x86_64"), ""),
        (("linux", "x86_64"), ("linux", "amd64"), ""),
        (("linux", "aarch64"), ("linux", "arm64"), ""),
        (("linux", ""), ("linux", "arm64"), ""),
        (("", "arm64"), ("linux", "arm64"), ""),
        (("linux", "arm64"), ("linux", "amd64"), why),
        (("windows", "amd64"), ("linux", "amd64"), why),
    ] {
        let platform = |(os, architecture): (&str, &str)| Platform {
            os: os.to_owned(),
            architecture: architecture.to_owned(),
        };
        let mut web = service(10, "web", 1);
        web.spec.task.placement.platforms = vec![platform(wanted)];
        let told = refusal(&mut web, |node| node.description.platform = platform(has));
        assert_eq!(told, refused, "{wanted:?} on {has:?}");
    }
}

#[test]
fn a_port_of_the_node_is_given_to_one_task() {
    let mut world = World::with_nodes(2);
    let mut web = service(10, "web", 3);
    web.endpoint.ports = vec![host_port(Protocol::Tcp)];
    add(&mut world, &web, 3);
    let mut dns = service(11, "dns", 1);
    dns.endpoint.ports = vec![host_port(Protocol::Udp)];
    add(&mut world, &dns, 2);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [1, 1]);
    assert_eq!(counts(&world, &dns), [1, 1]);
    let why = "no suitable node (host-mode port already in use on 2 nodes)";
    assert_eq!(errors(&world, &web), [why]);
}

#[test]
fn a_node_has_no_more_tasks_of_a_service_than_allowed() {
    let mut world = World::with_nodes(2);
    let mut web = service(10, "web", 5);
    web.spec.task.placement.max_per_node = 2;
    add(&mut world, &web, 5);
    schedule(&mut world);
    assert_eq!(counts(&world, &web), [2, 2]);
    let why = "no suitable node (max replicas per node limit exceed)";
    assert_eq!(errors(&world, &web), [why]);
}

#[test]
fn what_holds_for_most_nodes_is_told_first() {
    let mut world = World::with_nodes(3);
    enlarge(&mut world, 1);
    enlarge(&mut world, 2);
    let mut web = service(10, "web", 1);
    web.spec.task.resources.reserve_nano_cpus = 3 * CPU;
    web.spec.task.placement.constraints = vec![constraint("node.hostname", "n3")];
    add(&mut world, &web, 1);
    schedule(&mut world);
    let why = "no suitable node (scheduling constraints not satisfied on 2 nodes: node.hostname==n3; \
               insufficient resources on 1 node: CPU)";
    assert_eq!(errors(&world, &web), [why]);
}

#[test]
fn a_cluster_without_nodes_has_no_suitable_one() {
    let mut world = World::default();
    let web = service(10, "web", 1);
    add(&mut world, &web, 1);
    schedule(&mut world);
    assert_eq!(errors(&world, &web), ["no suitable node"]);
}

#[test]
fn tasks_wait_until_a_node_changes() {
    let mut world = World::default();
    let web = service(10, "web", 1);
    add(&mut world, &web, 1);
    let mut scheduler = Scheduler::default();
    world.decide(|draft| scheduler.decide(draft));
    world.put(node(1));
    for (changed, placed) in [
        (vec![], 0),
        (vec![(Kind::Service, web.id)], 0),
        (vec![(Kind::Node, Id::new(1))], 1),
    ] {
        let changed = changed.into_iter().collect();
        let mut draft = Draft::with_changes(&world.state, (world.time, 1), changed);
        scheduler.decide(&mut draft);
        assert_eq!(draft.tasks_on(Id::new(1)).count(), placed);
    }
}

#[test]
fn a_task_that_was_made_for_a_node_runs_there_if_it_fits() {
    let mut world = World::with_nodes(2);
    enlarge(&mut world, 1);
    let mut agent = service(10, "agent", 1);
    agent.spec.task.resources.reserve_nano_cpus = 3 * CPU;
    for number in [1, 2] {
        let node = Id::new(number);
        let mut task = task(100 + number, &agent, 0);
        (task.slot, task.node) = (Slot::Node(node), Some(node));
        world.put(task);
    }
    schedule(&mut world);
    let status = |number| {
        let task = world.state.get::<Task>(Id::new(number)).unwrap();
        let status = &task.status;
        (status.state, status.message.as_str(), status.error.as_str())
    };
    let confirmed = "scheduler confirmed task can run on preassigned node";
    assert_eq!(status(101), (TaskState::Assigned, confirmed, ""));
    let why = "insufficient resources on 1 node: CPU";
    assert_eq!(status(102), (TaskState::Pending, "", why));
}

fn schedule(world: &mut World) {
    world.decide(|draft| Scheduler::default().decide(draft));
}

/// Adds a service with tasks that have no node yet.
fn add(world: &mut World, service: &Service, tasks: u64) {
    world.decide(|draft| {
        draft.put(service.clone());
        for slot in 1..=tasks {
            let mut task = task(0, service, slot);
            task.id = draft.new_id();
            draft.put(task);
        }
    });
}

/// Number of a service's tasks on each node.
fn counts(world: &World, service: &Service) -> Vec<usize> {
    let of_service = |task: &&Arc<Task>| task.service == service.id;
    let nodes = world.state.all::<Node>();
    let counts = nodes.map(|node| world.state.tasks_on(node.id).filter(of_service).count());
    counts.collect()
}

/// Errors of a service's tasks without a node.
fn errors(world: &World, service: &Service) -> Vec<String> {
    let tasks = world.state.tasks_of(service.id);
    let waiting = tasks.filter(|task| task.node.is_none());
    waiting.map(|task| task.status.error.clone()).collect()
}

/// The reason why a task cannot run in a cluster of one node; empty if it can.
fn refusal(service: &mut Service, change: impl FnOnce(&mut Node)) -> String {
    let mut world = World::with_nodes(1);
    world.decide(|draft| draft.change(Id::new(1), change));
    add(&mut world, service, 1);
    schedule(&mut world);
    errors(&world, service).concat()
}

fn constraint(key: &str, value: &str) -> Constraint {
    Constraint {
        key: key.to_owned(),
        operator: Operator::Equal,
        value: value.to_owned(),
    }
}

/// Gives a node more CPUs than the others have.
fn enlarge(world: &mut World, node: u128) {
    world.decide(|draft| {
        draft.change(Id::new(node), |node: &mut Node| {
            node.description.nano_cpus = 8 * CPU;
        });
    });
}

fn host_port(protocol: Protocol) -> Published {
    let port = Port::try_from(53).unwrap();
    let balancing = Balancing {
        algorithm: Algorithm::DEFAULT_VIP,
        affinity: model::Affinity::default(),
    };
    let spec = PublishSpec {
        rate: None,
        published: Some(port),
        target: port,
        protocol,
        mode: PublishMode::Host,
        balancing,
        returns: Returns::default(),
        from: model::Sources::default(),
        is_within_labels: false,
        firewall: None,
        addresses: [].into(),
    };
    Published { spec, port }
}
