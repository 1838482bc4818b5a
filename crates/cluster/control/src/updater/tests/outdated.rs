//! Changes that do and do not replace tasks.

use model::spec::{Constraint, Mode, Operator, PublishSpec};
use model::{Affinity, Algorithm, Balancing, Protocol, PublishMode, Returns};

use super::*;
use crate::object::{Node, NodeState, Published, Vip};

/// Number of tasks, of three, that a change replaces.
fn replaced(change: impl FnOnce(&mut Service)) -> usize {
    let all = UpdateSpec {
        parallelism: 0,
        ..UpdateSpec::default()
    };
    let mut lab = Lab::new(3, all);
    lab.change(change);
    let is_ended = |task: &&Arc<Task>| task.status.state == TaskState::Shutdown;
    let replaced = lab.world.state.tasks_of(WEB).filter(is_ended).count();
    assert_eq!(lab.update().is_some(), replaced > 0);
    replaced
}

fn constraint(key: &str, operator: Operator, value: &str) -> Constraint {
    Constraint {
        key: key.to_owned(),
        operator,
        value: value.to_owned(),
    }
}

fn published(port: i64) -> Published {
    let port = port.try_into().unwrap();
    let balancing = Balancing {
        algorithm: Algorithm::DEFAULT_PUBLISHED,
        affinity: Affinity::default(),
    };
    let spec = PublishSpec {
        rate: None,
        published: Some(port),
        target: port,
        protocol: Protocol::Tcp,
        mode: PublishMode::Ingress,
        balancing,
        returns: Returns::default(),
        from: model::Sources::default(),
        is_within_labels: false,
        firewall: None,
        addresses: [].into(),
    };
    Published { spec, port }
}

#[test]
fn what_a_task_is_made_of_replaces_all() {
    assert_eq!(replaced(|it| it.spec.task.force += 1), 3);
    assert_eq!(replaced(|it| it.spec.task.resources.limit_pids = 9), 3);
    let label = ("a".to_owned(), "b".to_owned());
    assert_eq!(
        replaced(|it| it.spec.task.process.labels.extend([label])),
        3
    );
}

#[test]
fn scaling_replaces_nothing() {
    assert_eq!(
        replaced(|it| it.spec.mode = Mode::Replicated { replicas: 5 }),
        0
    );
}

#[test]
fn labels_and_what_follows_from_them_replace_nothing() {
    let label = ("netd.lb.algorithm".to_owned(), "lc".to_owned());
    let change = |it: &mut Service| {
        it.spec.labels.extend([label]);
        it.spec.endpoint.balancing.algorithm = Algorithm::DEFAULT_PUBLISHED;
    };
    assert_eq!(replaced(change), 0);
}

#[test]
fn how_tasks_are_replaced_replaces_nothing() {
    assert_eq!(replaced(|it| it.spec.update.parallelism = 7), 0);
}

#[test]
fn a_published_port_replaces_all() {
    assert_eq!(replaced(|it| it.endpoint.ports.push(published(80))), 3);
}

#[test]
fn a_first_vip_outdates_the_tasks_on_its_network() {
    let (network, address) = (Id::new(7), [10, 0, 0, 2].into());
    for is_on_it in [true, false] {
        let mut web = service(100, "web", 1);
        web.spec
            .task
            .networks
            .extend(is_on_it.then(|| model::spec::NetworkUse {
                network,
                aliases: Vec::new(),
            }));
        let task = task(200, &web, 1);
        web.generation += 1;
        web.endpoint.vips.push(Vip { network, address });
        assert_eq!(
            crate::is_outdated(&crate::State::default(), &web, &task),
            is_on_it
        );
    }
}

#[test]
fn constraints_that_their_node_still_meets_replace_nothing() {
    for (key, operator, value, expected) in [
        ("node.hostname", Operator::Equal, "N1", 0),
        ("node.hostname", Operator::NotEqual, "n1", 3),
        ("node.ip", Operator::Equal, "192.0.2.0/24", 0),
        ("node.ip", Operator::Equal, "192.0.2.2", 3),
        ("node.role", Operator::NotEqual, "manager", 0),
        ("node.labels.disk", Operator::NotEqual, "ssd", 0),
        ("node.labels.disk", Operator::Equal, "ssd", 3),
        ("engine.labels.disk", Operator::Equal, "ssd", 3),
        ("node.unheard", Operator::NotEqual, "of", 3),
    ] {
        let constraint = constraint(key, operator, value);
        let text = constraint.to_string();
        let change = |it: &mut Service| it.spec.task.placement.constraints.push(constraint);
        assert_eq!(replaced(change), expected, "{text}");
    }
    let change = |it: &mut Service| {
        let constraint = constraint("node.hostname", Operator::Equal, "n1");
        it.spec.task.placement.constraints.push(constraint);
        it.spec.task.force += 1;
    };
    assert_eq!(replaced(change), 3);
}

#[test]
fn of_two_tasks_in_a_slot_one_stays() {
    let mut lab = Lab::new(2, UpdateSpec::default());
    lab.put(Task {
        status: TaskStatus::default(),
        ..task(300, lab.service(), 2)
    });
    lab.settle();
    assert_eq!(lab.running(["old"]), [2]);
    let ended = lab.world.state.get::<Task>(Id::new(300)).unwrap();
    assert_eq!(ended.desired, TaskState::Shutdown);
}

#[test]
fn a_task_that_had_ended_for_good_is_replaced_as_well() {
    let mut lab = Lab::new(2, UpdateSpec::default());
    lab.turn(Id::new(202), |task: &mut Task| {
        (task.desired, task.status.state) = (TaskState::Shutdown, TaskState::Complete);
    });
    lab.settle();
    assert_eq!(lab.running(["old"]), [1]);
    lab.run("new");
    assert_eq!(lab.running(["old", "new"]), [0, 2]);
}

#[test]
fn tasks_of_jobs_are_not_replaced() {
    let mut lab = Lab::new(2, UpdateSpec::default());
    lab.change(|it| {
        it.spec.mode = Mode::GlobalJob;
        it.spec.task.force += 1;
    });
    assert_eq!((lab.update(), lab.running(["old"])), (None, [2]));
}

#[test]
fn a_global_task_is_replaced_on_its_node_once_that_takes_tasks() {
    let mut lab = Lab::new(0, UpdateSpec::default());
    for node in 1..=2 {
        let mut task = task(200 + node, lab.service(), 0);
        (task.slot, task.node) = (Slot::Node(Id::new(node)), Some(Id::new(node)));
        lab.put(task);
    }
    lab.turn(Id::new(2), |node: &mut Node| {
        node.status.state = NodeState::Down
    });
    lab.change(|it| {
        it.spec.mode = Mode::Global;
        it.spec.task.process.command = vec!["new".to_owned()];
    });
    assert_eq!(lab.running(["old", "new"]), [1, 1]);
    lab.pass(5);
    assert_eq!(
        lab.update(),
        Some((UpdateState::Completed, "update completed"))
    );
    lab.turn(Id::new(2), |node: &mut Node| {
        node.status.state = NodeState::Ready
    });
    lab.settle();
    assert_eq!(lab.running(["old", "new"]), [0, 2]);
    let nodes = lab
        .world
        .wanted(WEB)
        .iter()
        .map(|task| task.node)
        .collect::<Vec<_>>();
    assert_eq!(nodes, [1, 2].map(|node| Some(Id::new(node))));
}
