//! Nodes that fall silent and return, and clocks that are set back.

use model::spec::{Container, Mode, Mount, RestartCondition, Source};

use super::*;
use crate::{NodeState, Service};

const HOME: Id = Id::new(1);

/// A cluster in which the service's first task runs on [`HOME`].
fn lab(change: impl FnOnce(&mut ServiceSpec)) -> (Lab, Id, Id) {
    let mut lab = Lab::new(4);
    let mut web = spec("web", 1);
    change(&mut web);
    let web = lab.command(|draft| command::create_service(draft, web).unwrap());
    lab.pass(Duration::from_secs(1));
    let first = lab.state.tasks_on(HOME).next().unwrap().id;
    (lab, web, first)
}

impl Lab {
    /// Returns in the step in which the node is set to down.
    pub(super) fn silence(&mut self, node: Id) {
        self.agents.remove(&node);
        self.leader.handle_gossip(node, GossipState::Dead);
        while self.state.get::<Node>(node).unwrap().status.state != NodeState::Down {
            self.step();
        }
    }

    pub(super) fn resume(&mut self, node: Id) {
        self.agents.insert(node, Assignment::default());
        self.leader.handle_gossip(node, GossipState::Alive);
        self.pass(Duration::from_secs(2));
    }

    fn desired(&self, task: Id) -> TaskState {
        self.state.get::<Task>(task).unwrap().desired
    }

    fn ids(&self, service: Id) -> Vec<Id> {
        self.state.tasks_of(service).map(|it| it.id).collect()
    }
}

fn pin(spec: &mut ServiceSpec) {
    let constraint = "node.hostname==n1".parse().unwrap();
    spec.task.placement.constraints.push(constraint);
}

#[test]
fn a_stranded_task_is_stopped_when_its_replacement_runs() {
    let (mut lab, web, first) = lab(|_| {});
    lab.silence(HOME);
    for _ in 0..5 {
        assert_eq!(lab.desired(first), TaskState::Running);
        lab.step();
    }
    assert_eq!(lab.running(web).len(), 1);
    assert_eq!(lab.desired(first), TaskState::Shutdown);
    lab.resume(HOME);
    assert_eq!(lab.running(web).len(), 1);
}

#[test]
fn the_replacement_is_dropped_when_the_node_returns_first() {
    let (mut lab, web, first) = lab(|_| {});
    lab.silence(HOME);
    assert_eq!(lab.ids(web).len(), 2);
    lab.leader = Leader::new(&lab.state);
    assert_eq!(lab.decide(), 0);
    lab.resume(HOME);
    assert_eq!(lab.ids(web), [first]);
    assert_eq!(lab.desired(first), TaskState::Running);
    assert_eq!(lab.state.get::<Service>(web).unwrap().update, None);
}

#[test]
fn a_task_that_has_nowhere_else_to_go_stays() {
    let changes: [fn(&mut ServiceSpec); 3] = [
        pin,
        |it| it.mode = Mode::Global,
        |it| it.task.restart.condition = RestartCondition::None,
    ];
    for change in changes {
        let (mut lab, web, first) = lab(change);
        let before = lab.ids(web);
        lab.silence(HOME);
        lab.pass(Duration::from_secs(70));
        lab.resume(HOME);
        assert_eq!(lab.ids(web), before);
        assert_eq!(lab.desired(first), TaskState::Running);
    }
}

#[test]
fn a_stranded_task_moves_once_its_service_allows_it() {
    let (mut lab, web, first) = lab(pin);
    lab.silence(HOME);
    let version = lab.state.get::<Service>(web).unwrap().meta.version;
    let next = spec("web", 1);
    lab.command(|draft| command::update_service(draft, web, version, next).unwrap());
    lab.pass(Duration::from_secs(8));
    assert_eq!(lab.running(web).len(), 1);
    assert_eq!(lab.desired(first), TaskState::Shutdown);
    let update = lab.state.get::<Service>(web).unwrap().update.clone();
    assert_eq!(update.unwrap().state, crate::UpdateState::Completed);
}

#[test]
fn the_replacement_of_another_spec_does_not_start_beside_a_task_that_has_returned() {
    let (mut lab, web, _) = lab(pin);
    lab.silence(HOME);
    let version = lab.state.get::<Service>(web).unwrap().meta.version;
    let mut next = spec("web", 1);
    pin(&mut next);
    next.task.process.environment.push("NEW=1".to_owned());
    lab.command(|draft| command::update_service(draft, web, version, next).unwrap());
    lab.pass(Duration::from_secs(2));
    lab.agents.insert(HOME, Assignment::default());
    lab.leader.handle_gossip(HOME, GossipState::Alive);
    for _ in 0..200 {
        lab.step();
        let tasks = lab.state.tasks_of(web);
        let running = tasks.filter(|it| it.status.state == TaskState::Running);
        assert!(running.count() <= 1);
    }
    assert_eq!(lab.running(web).len(), 1);
}

#[test]
fn slow_rounds_of_the_leader_do_not_hide_a_dead_node() {
    let (mut lab, _, _) = lab(|_| {});
    lab.agents.remove(&HOME);
    for _ in 0..8 {
        lab.leader.handle_stall(Duration::from_millis(1100));
        lab.pass(Duration::from_secs(4));
    }
    assert_eq!(
        lab.state.get::<Node>(HOME).unwrap().status.state,
        NodeState::Down
    );
}

#[test]
fn a_task_with_a_volume_is_replaced_later() {
    let (mut lab, web, first) = lab(|spec| {
        let source = Source::Volume {
            name: Some("data".to_owned()),
            options: BTreeMap::new(),
            is_empty: false,
            labels: BTreeMap::new(),
        };
        let mounts = vec![Mount {
            target: "/data".to_owned(),
            is_read_only: false,
            source,
            subpath: None,
            recursion: None,
            tmpfs_options: Vec::new(),
            creates_source: false,
        }];
        spec.task.process.container = Some(Box::new(Container {
            image: "db".to_owned(),
            mounts,
            ..Container::default()
        }));
    });
    lab.silence(HOME);
    lab.pass(Duration::from_secs(14));
    assert_eq!(lab.ids(web), [first]);
    lab.pass(Duration::from_secs(2));
    // This cluster's format has no owners: the task stays with the node of its predecessor.
    let next = lab.state.tasks_of(web).find(|it| it.id != first).unwrap();
    assert!(next.status.error.starts_with("volume data is on n1 (data)"));
}

#[test]
fn a_node_that_leaves_loses_its_tasks_at_once() {
    let (mut lab, _, first) = lab(pin);
    lab.leader.handle_leave(HOME);
    lab.decide();
    assert_eq!(lab.desired(first), TaskState::Shutdown);
}

#[test]
fn delays_pass_after_the_clock_was_set_back() {
    let (mut lab, web, first) = lab(|_| {});
    let right = lab.time;
    lab.time = right.after(Duration::from_secs(80 * 86_400));
    lab.leader.handle_stall(Duration::MAX);
    let failed = TaskStatus {
        state: TaskState::Failed,
        ..TaskStatus::default()
    };
    lab.leader.handle_status(HOME, first, failed);
    lab.decide();
    (lab.time, lab.leader) = (right, Leader::new(&lab.state));
    lab.pass(Duration::from_secs(6));
    assert_eq!(lab.running(web).len(), 1);
    assert!(lab.state.time() <= lab.time);
}

fn force(lab: &mut Lab, id: Id) {
    let service = lab.state.get::<Service>(id).unwrap().clone();
    let mut spec = service.spec.clone();
    spec.task.force = 1;
    lab.command(|it| command::update_service(it, id, service.meta.version, spec).unwrap());
}

#[test]
fn an_update_goes_on_when_the_node_returns_that_has_lost_its_new_task() {
    let changes: [fn(&mut ServiceSpec); 2] = [|_| {}, |it| it.mode = Mode::Global];
    for change in changes {
        let (mut lab, web, _) = lab(|it| {
            *it = crate::testing::with_volumes("web", 1, &[]);
            pin(it);
            change(it);
        });
        lab.agents.remove(&HOME);
        force(&mut lab, web);
        lab.silence(HOME);
        lab.pass(Duration::from_secs(5));
        lab.resume(HOME);
        lab.pass(Duration::from_secs(2));
        assert_eq!(
            Vec::from_iter(lab.running(web).iter().map(|it| it.spec.force)),
            [1]
        );
    }
}

#[test]
fn an_update_fills_the_slot_that_a_drain_has_emptied_for_good() {
    let (mut lab, web, _) = lab(|it| it.task.restart.condition = RestartCondition::None);
    lab.command(|it| {
        it.change(HOME, |it: &mut Node| {
            it.spec.availability = model::spec::Availability::Drain
        })
    });
    lab.pass(Duration::from_secs(2));
    assert_eq!(lab.running(web), []);
    force(&mut lab, web);
    lab.pass(Duration::from_secs(2));
    assert_eq!(lab.running(web).len(), 1);
}

#[test]
fn an_update_goes_on_without_the_node_that_has_lost_its_new_task() {
    for mode in [Mode::Replicated { replicas: 4 }, Mode::Global] {
        let (mut lab, web, _) = lab(|it| (it.mode, it.update.parallelism) = (mode, 1));
        force(&mut lab, web);
        lab.decide();
        let new = lab.state.tasks_of(web).find(|it| it.spec.force == 1);
        lab.silence(new.unwrap().node.unwrap());
        lab.pass(Duration::from_secs(20));
        assert!(lab.running(web).iter().all(|it| it.spec.force == 1));
        let update = lab.state.get::<Service>(web).unwrap().update.clone();
        assert_eq!(update.unwrap().state, crate::UpdateState::Completed);
    }
}
