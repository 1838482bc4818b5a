//! Large services, and many of them, with default settings.

use model::spec::{ClusterSpec, MAX_REPLICAS};

use super::*;
use crate::Cluster;
use crate::testing::{port, visited_nodes};

fn lab(nodes: u128) -> Lab {
    let mut lab = Lab::new(nodes);
    lab.command(|draft| {
        draft.change(cluster().id, |it: &mut Cluster| {
            it.spec = ClusterSpec::default()
        });
        let spec = NetworkSpec {
            ingress: true,
            ..network("ingress")
        };
        command::create_network(draft, spec).unwrap();
    });
    lab.decide();
    lab
}

fn publishing(name: &str, replicas: u64, ports: std::ops::Range<i64>) -> ServiceSpec {
    let mut spec = spec(name, replicas);
    spec.endpoint.ports = ports.map(port).collect();
    spec
}

fn placed(lab: &Lab) -> usize {
    let tasks = lab.state.all::<Task>();
    tasks.filter(|it| it.node.is_some()).count()
}

#[test]
fn many_published_services_of_ten_replicas_are_placed() {
    let mut lab = lab(100);
    let services = tier::quick_or_full(200, 2000);
    for number in 10_000..10_000 + services {
        let spec = publishing(&format!("s{number}"), 10, number..number + 1);
        lab.command(|draft| command::create_service(draft, spec).unwrap());
    }
    lab.decide();
    assert_eq!(placed(&lab), 10 * usize::try_from(services).unwrap());
}

#[test]
fn many_replicas_behind_many_ports_and_a_wide_range_are_placed() {
    let mut lab = lab(8);
    for spec in [
        publishing("many", 1000, 8000..8100),
        publishing("wide", 10, 10_000..20_000),
    ] {
        lab.command(|draft| command::create_service(draft, spec).unwrap());
    }
    lab.decide();
    assert_eq!(placed(&lab), 1010);
    let more = publishing("more", 1, 80..81);
    let refusal = lab.command(|draft| command::create_service(draft, more).unwrap_err());
    let expected = "a cluster can have at most 200000 backends (tasks times their networks and target ports), not 200001";
    assert_eq!(refusal.to_string(), expected);
}

#[test]
fn a_service_has_as_many_tasks_as_there_is_room_for_and_a_thousand_that_wait() {
    let mut lab = lab(2);
    lab.command(|draft| command::create_service(draft, spec("huge", MAX_REPLICAS)).unwrap());
    lab.decide();
    assert_eq!((placed(&lab), lab.state.tables.tasks.len()), (2042, 3042));
    lab.command(|draft| draft.put(node(11)));
    lab.decide();
    assert_eq!((placed(&lab), lab.state.tables.tasks.len()), (3063, 4063));
}

#[test]
fn a_service_beyond_a_limit_is_refused_and_a_stored_one_can_shrink() {
    let mut lab = lab(1);
    let mut refusal = |spec| {
        let created = lab.command(|draft| command::create_service(draft, spec));
        created.unwrap_err().to_string()
    };
    let expected = "a service can have at most 32768 published ports, not 32769";
    assert_eq!(refusal(publishing("wide", 1, 1..32_770)), expected);
    let mut large = service(100, "large", 2000);
    large.spec.task.process.environment = vec!["x".repeat(100_000)];
    let text = refusal(large.spec.clone());
    assert!(text.contains("at most 128 MiB"), "{text}");
    lab.command(|draft| draft.put(large.clone()));
    let version = lab.index;
    for (replicas, is_accepted) in [(2100, false), (1900, true)] {
        let mut next = large.spec.clone();
        next.mode = model::spec::Mode::Replicated { replicas };
        let updated = lab.command(|draft| command::update_service(draft, large.id, version, next));
        assert_eq!(updated.is_ok(), is_accepted, "{updated:?}");
    }
}

#[test]
fn the_automatic_ports_of_all_services_share_their_range() {
    let mut lab = lab(1);
    let mut create = |spec| lab.command(|draft| command::create_service(draft, spec));
    let automatic = |name, protocol| {
        let mut spec = publishing(name, 0, 80..81);
        (
            spec.endpoint.ports[0].published,
            spec.endpoint.ports[0].protocol,
        ) = (None, protocol);
        spec
    };
    create(publishing("stated", 0, 29_990..32_767)).unwrap();
    create(automatic("last", model::Protocol::Tcp)).unwrap();
    create(automatic("udp", model::Protocol::Udp)).unwrap();
    let refusal = create(automatic("more", model::Protocol::Tcp)).unwrap_err();
    let text = refusal.to_string();
    assert!(
        text.contains("at most 2768 ports") && text.ends_with("not 2769"),
        "{text}"
    );
}

/// Commits all decisions, with the work that follows each transaction on the leader.
fn dispatch(lab: &mut Lab) {
    while let Some(transaction) =
        lab.leader
            .decide(&lab.state, lab.time, u128::from(lab.index) << 64)
    {
        lab.index += 1;
        let events = lab.state.apply(transaction, lab.index).unwrap();
        lab.leader.handle_events(&events);
        assert!(
            events
                .iter()
                .all(|event| Assignment::concerned(event, &lab.state).is_some())
        );
        assert_eq!(crate::next_step(&lab.state, &BTreeMap::new(), 0), None);
    }
}

/// The nodes that the leader visits for a heartbeat, a running task, and a new node with its session.
fn visits(nodes: u128) -> [usize; 3] {
    let mut lab = lab(nodes);
    lab.command(|draft| draft.raise(formats::Format::NEWEST));
    lab.command(|draft| command::create_service(draft, spec("web", 1)).unwrap());
    lab.decide();
    let task = lab.state.all::<Task>().next().unwrap().clone();
    let heartbeat = visited_nodes(|| {
        lab.leader.handle_heartbeat(Id::new(1), lab.time);
        dispatch(&mut lab);
    });
    let status = visited_nodes(|| {
        let running = TaskStatus {
            state: TaskState::Running,
            ..TaskStatus::default()
        };
        lab.leader
            .handle_status(task.node.unwrap(), task.id, running);
        dispatch(&mut lab);
    });
    let join = visited_nodes(|| {
        let new = node(1000);
        lab.command(|draft| command::add_node(draft, new.id, new.role).unwrap());
        let origin = Origin {
            address: new.status.address,
            authority: new.status.authority,
        };
        lab.leader
            .handle_session(new.id, new.description, origin, lab.time);
        dispatch(&mut lab);
    });
    assert_eq!(lab.running(task.service).len(), 1);
    assert!(lab.state.get::<Node>(Id::new(1000)).unwrap().is_present());
    [heartbeat, status, join]
}

#[test]
fn the_cost_of_a_report_does_not_grow_with_the_number_of_nodes() {
    assert_eq!(visits(25), visits(100));
}

#[test]
fn tasks_that_no_node_matches_are_tried_again_only_when_one_may() {
    let mut lab = lab(2);
    let mut nowhere = spec("nowhere", 50);
    nowhere.task.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
    let nowhere = lab.command(|draft| command::create_service(draft, nowhere).unwrap());
    lab.decide();
    let tasks = |lab: &Lab| Vec::from_iter(lab.state.tasks_of(nowhere).cloned());
    let waiting = tasks(&lab);
    let reason =
        "no suitable node (scheduling constraints not satisfied on 2 nodes: node.labels.disk==ssd)";
    assert!(waiting.iter().all(|task| task.status.error == reason));
    let first = lab.state.all::<Node>().next().unwrap().id;
    let change_node = |lab: &mut Lab, change: fn(&mut Node)| {
        lab.command(|draft| draft.change(first, change));
        lab.decide();
    };
    change_node(&mut lab, |node| {
        node.spec.availability = model::spec::Availability::Pause;
    });
    assert_eq!(tasks(&lab), waiting, "a pause changes none of them");
    change_node(&mut lab, |node| {
        node.spec.availability = model::spec::Availability::Active;
        node.spec.labels.insert("disk".into(), "ssd".into());
    });
    assert_eq!(placed(&lab), 50);
}
