//! All decisions together, with agents that follow their assignments.

mod canaries;
mod hiccups;
mod index;
mod problems;
mod scale;
mod upkeep;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::spec::{Labels, NetworkSpec, NetworkUse, Process, ServiceSpec};

use super::*;
use crate::command;
use crate::object::{Network, Node, Task, TaskState};
use crate::testing::{cluster, node, service, task};
use crate::{Assignment, Time};

/// Time between two steps.
const STEP: Duration = Duration::from_millis(100);

struct Lab {
    state: State,
    leader: Leader,
    time: Time,
    index: u64,
    /// Assignments of the nodes. Nodes without one are dead.
    agents: BTreeMap<Id, Assignment>,
}

impl Lab {
    fn new(nodes: u128) -> Self {
        let state = crate::testing::empty_state();
        let mut lab = Self {
            leader: Leader::new(&state),
            state,
            time: Time(1_000_000),
            index: 0,
            agents: BTreeMap::new(),
        };
        lab.command(|draft| {
            draft.put(cluster());
            (1..=nodes).for_each(|number| draft.put(node(number)));
        });
        let ids = (1..=nodes).map(|number| (Id::new(number), Assignment::default()));
        lab.agents = ids.collect();
        lab
    }

    fn commit(&mut self, transaction: Transaction) {
        self.index += 1;
        let events = self.state.apply(transaction, self.index).unwrap();
        self.leader.handle_events(&events);
    }

    fn command<T>(&mut self, command: impl FnOnce(&mut Draft) -> T) -> T {
        let random = u128::from(self.index) << 64 | 1;
        let mut draft = Draft::new(&self.state, self.time, random);
        let answer = command(&mut draft);
        if let Some(transaction) = draft.finish() {
            self.commit(transaction);
        }
        answer
    }

    /// Commits decisions until there are no more; returns the number of transactions.
    fn decide(&mut self) -> usize {
        let mut count = 0;
        while let Some(transaction) =
            self.leader
                .decide(&self.state, self.time, u128::from(self.index) << 64)
        {
            self.commit(transaction);
            count += 1;
            assert!(count < 200, "it goes round in circles");
        }
        count
    }

    /// Takes one step with each task, then commits the leader's decisions.
    fn step(&mut self) {
        self.time = self.time.after(STEP);
        for (node, told) in &mut self.agents {
            self.leader.handle_heartbeat(*node, self.time);
            let next = Assignment::of(&self.state, *node);
            if let Some(difference) = told.difference_to(&next) {
                told.apply(difference);
            }
            for task in told.tasks() {
                let known = self.state.get::<Task>(task.id).unwrap();
                let desired = if told.may_start(task.id) || !task.is_wanted() {
                    task.desired
                } else {
                    TaskState::Ready
                };
                let state = next_state(known.status.state, desired);
                let status = TaskStatus {
                    state,
                    ..TaskStatus::default()
                };
                self.leader.handle_status(*node, task.id, status);
            }
        }
        self.decide();
    }

    /// Steps through some time. In the default run, only heartbeats come between a step that has changed nothing and the
    /// leader's next timeout.
    fn pass(&mut self, time: Duration) {
        let skips_quiet_steps = tier::quick_or_full(true, false);
        let end = self.time.after(time);
        let mut is_quiet = false;
        while self.time < end {
            let next = self.time.after(STEP);
            let due = self.leader.poll_timeout().map_or(end, |due| due.min(end));
            if is_quiet && next < due {
                self.time = next;
                for node in self.agents.keys() {
                    is_quiet &= !self.leader.handle_heartbeat(*node, next);
                }
            } else {
                let before = self.index;
                self.step();
                is_quiet = skips_quiet_steps && self.index == before;
            }
        }
    }

    fn running(&self, service: Id) -> Vec<Arc<Task>> {
        let tasks = self.state.tasks_of(service).cloned();
        let runs = |task: &Arc<Task>| {
            task.status.state == TaskState::Running
                && task
                    .node
                    .is_some_and(|node| self.agents.contains_key(&node))
        };
        tasks.filter(runs).collect()
    }
}

/// The next state of a task on its agent.
fn next_state(state: TaskState, desired: TaskState) -> TaskState {
    use TaskState::{
        Accepted, Assigned, Complete, Failed, New, Orphaned, Pending, Preparing, Ready, Rejected,
        Remove, Running, Shutdown, Starting,
    };
    match state {
        state if state.has_ended() => state,
        _ if desired > Running => Shutdown,
        Assigned => Accepted,
        Accepted => Preparing,
        Preparing => Ready,
        Ready if desired >= Running => Starting,
        Starting => Running,
        New | Pending | Ready | Running | Complete | Shutdown | Failed | Rejected | Remove
        | Orphaned => state,
    }
}

fn spec(name: &str, replicas: u64) -> ServiceSpec {
    service(0, name, replicas).spec
}

fn network(name: &str) -> NetworkSpec {
    NetworkSpec {
        name: name.parse().unwrap(),
        labels: Labels::new(),
        subnets: Vec::new(),
        ipv6: false,
        internal: false,
        attachable: false,
        ingress: false,
        mtu: None,
        vni: None,
        driver_options: Labels::new(),
    }
}

#[test]
fn a_service_has_its_addresses_tasks_and_nodes_after_one_transaction() {
    let mut lab = Lab::new(3);
    lab.decide();
    let network = lab.command(|draft| command::create_network(draft, network("app")).unwrap());
    lab.decide();
    let mut web = spec("web", 5);
    web.task.networks = vec![NetworkUse {
        network,
        aliases: Vec::new(),
    }];
    let web = lab.command(|draft| command::create_service(draft, web).unwrap());
    assert_eq!(lab.decide(), 1);
    let service = lab.state.get::<crate::Service>(web).unwrap();
    assert_eq!(service.endpoint.vips.len(), 1);
    let tasks: Vec<_> = lab.state.tasks_of(web).collect();
    let addresses: BTreeSet<_> = tasks
        .iter()
        .map(|it| &it.attachments[0].addresses)
        .collect();
    assert_eq!((tasks.len(), addresses.len()), (5, 5));
    assert!(
        tasks
            .iter()
            .all(|task| task.status.state == TaskState::Assigned)
    );
    lab.pass(Duration::from_secs(1));
    assert_eq!(lab.running(web).len(), 5);
}

#[test]
fn the_tasks_of_a_dead_node_run_elsewhere_within_seconds() {
    let mut lab = Lab::new(4);
    let web = lab.command(|draft| command::create_service(draft, spec("web", 8)).unwrap());
    // Tasks that have just started would wait for their restart delay.
    lab.pass(Duration::from_secs(6));
    assert_eq!(lab.running(web).len(), 8);
    lab.agents.remove(&Id::new(1));
    lab.leader.handle_gossip(Id::new(1), GossipState::Dead);
    assert_eq!(lab.running(web).len(), 6);
    lab.pass(Duration::from_millis(2500));
    assert_eq!(lab.running(web).len(), 8);
    assert_eq!(
        lab.state.get::<Node>(Id::new(1)).unwrap().status.state,
        crate::NodeState::Down
    );
}

#[test]
fn a_rolling_update_replaces_all_and_never_takes_more_than_it_may() {
    let mut lab = Lab::new(3);
    let web = lab.command(|draft| command::create_service(draft, spec("web", 6)).unwrap());
    lab.pass(Duration::from_secs(1));
    let mut next = spec("web", 6);
    next.update.parallelism = 2;
    next.task.process = Process {
        command: vec!["other".to_owned()],
        ..Process::default()
    };
    let version = lab.state.get::<crate::Service>(web).unwrap().meta.version;
    lab.command(|draft| {
        command::update_service(draft, web, version, next).unwrap();
    });
    let mut fewest = 6;
    for _ in 0..400 {
        lab.step();
        fewest = fewest.min(lab.running(web).len());
    }
    assert_eq!(fewest, 4);
    let running = lab.running(web);
    assert!(
        running
            .iter()
            .all(|task| task.spec.process.command == ["other"])
    );
    let update = lab.state.get::<crate::Service>(web).unwrap().update.clone();
    assert_eq!(update.unwrap().state, crate::UpdateState::Completed);
}

#[test]
fn tasks_that_share_a_node_get_host_ports_of_their_own_and_one_keeps_that_of_the_service() {
    let (mut lab, mut web) = (Lab::new(1), spec("web", 3));
    web.endpoint.ports.push(model::spec::PublishSpec {
        published: None,
        mode: model::PublishMode::Host,
        ..crate::testing::port(80)
    });
    let id = lab.command(|draft| command::create_service(draft, web).unwrap());
    for generation in 1..=2 {
        lab.pass(Duration::from_secs(30));
        let tasks = lab
            .running(id)
            .into_iter()
            .filter(|it| it.generation == generation);
        let ports = BTreeSet::from_iter(tasks.map(|it| it.endpoint.ports[0].port.get()));
        assert_eq!((ports.len(), ports.first()), (3, Some(&30_000)));
        let mut rival = spec("rival", 1);
        rival.endpoint.ports.push(model::spec::PublishSpec {
            mode: model::PublishMode::Host,
            ..crate::testing::port(30_000)
        });
        let refusal = lab.command(|draft| command::create_service(draft, rival));
        assert!(matches!(
            refusal,
            Err(command::CommandError::PortTaken { .. })
        ));
        lab.command(|draft| {
            draft.change(id, |it: &mut crate::Service| {
                it.spec.task.force += 1;
                it.generation += 1;
            })
        });
    }
}

/// Lets the first running task of a service fail.
fn crash(lab: &mut Lab, service: Id) {
    let task = lab.running(service).remove(0);
    let status = TaskStatus {
        state: TaskState::Failed,
        ..TaskStatus::default()
    };
    lab.leader
        .handle_status(task.node.unwrap(), task.id, status);
    lab.decide();
}

#[test]
fn failures_and_restarts_are_counted_with_any_limit_of_the_history() {
    for limit in [0, 1, 5] {
        let mut lab = Lab::new(1);
        let id = lab.command(|draft| {
            draft.change(cluster().id, |it: &mut crate::Cluster| {
                it.spec.task_history = limit
            });
            command::create_service(draft, spec("web", 1)).unwrap()
        });
        for _ in 0..7 {
            lab.pass(Duration::from_secs(7));
            crash(&mut lab, id);
            lab.pass(Duration::from_secs(3));
            assert_eq!(lab.running(id), [], "within the restart delay");
        }
        lab.pass(Duration::from_secs(7));
        let counts = |lab: &Lab| {
            lab.state
                .get::<crate::TaskEndings>(id)
                .map(|it| (it.failures, it.restarts, it.failed_at.len()))
        };
        assert_eq!(counts(&lab), Some((7, 7, 7)));
        assert_eq!(lab.state.tasks_of(id).count().try_into(), Ok(limit.max(1)));
        lab.command(|draft| command::remove_service(draft, id).unwrap());
        lab.decide();
        assert_eq!(counts(&lab), None);
    }
}

#[test]
fn a_restart_keeps_the_previous_spec_and_does_not_fall_back_to_it() {
    let (mut lab, mut web) = (Lab::new(1), service(10, "web", 1));
    web.spec.update.failure_action = model::spec::FailureAction::Rollback;
    web.previous = Some(spec("web", 1).into());
    web.spec.task.process.environment = vec!["RELEASE=2".to_owned()];
    lab.command(|draft| draft.put(web.clone()));
    lab.pass(Duration::from_secs(2));
    web.spec.task.force += 1;
    lab.command(|draft| command::admit(draft, command::Verb::Restart(web.id)).unwrap());
    lab.pass(Duration::from_secs(2));
    crash(&mut lab, web.id);
    let now = lab.state.get::<crate::Service>(web.id).unwrap();
    assert_eq!(
        now.update.as_ref().unwrap().state,
        crate::UpdateState::Paused
    );
    assert_eq!((&now.spec, &now.previous), (&web.spec, &web.previous));
}

#[test]
fn nothing_is_left_of_a_service_that_was_removed() {
    let mut lab = Lab::new(2);
    let web = lab.command(|draft| command::create_service(draft, spec("web", 3)).unwrap());
    lab.pass(Duration::from_secs(1));
    lab.command(|draft| command::remove_service(draft, web).unwrap());
    lab.pass(Duration::from_secs(1));
    assert_eq!(lab.state.tasks_of(web).count(), 0);
}

#[test]
fn a_new_leader_changes_nothing_in_a_settled_state() {
    let mut lab = Lab::new(3);
    lab.command(|draft| command::create_service(draft, spec("web", 5)).unwrap());
    lab.pass(Duration::from_secs(2));
    lab.leader = Leader::new(&lab.state);
    assert_eq!(lab.decide(), 0);
}

#[test]
fn a_node_has_a_place_on_a_network_until_it_is_taken_back() {
    let mut lab = Lab::new(2);
    lab.decide();
    let spec = NetworkSpec {
        attachable: true,
        ..network("app")
    };
    let app = lab.command(|draft| command::create_network(draft, spec).unwrap());
    let closed = lab.command(|draft| command::create_network(draft, network("back")).unwrap());
    let node = Id::new(2);
    lab.command(|draft| {
        let refusal = command::attach(draft, node, closed, "debug").unwrap_err();
        assert_eq!(refusal.to_string(), "network back not manually attachable");
    });
    let id = lab.command(|draft| command::attach(draft, node, app, "debug").unwrap());
    lab.decide();
    let task = lab.state.get::<Task>(id).unwrap();
    assert_eq!(
        (task.node, task.status.state),
        (Some(node), TaskState::Assigned)
    );
    assert_eq!(task.attachments.len(), 1);
    lab.command(|draft| {
        let refusal = command::attach(draft, node, app, "debug").unwrap_err();
        assert_eq!(refusal.to_string(), "task debug already exists");
        let refusal = command::remove_network(draft, app).unwrap_err();
        assert!(refusal.to_string().contains("is in use by task"));
        assert_eq!(command::detach(draft, "debug").unwrap(), id);
    });
    lab.command(|draft| {
        draft.change(id, |task: &mut Task| {
            task.status.state = TaskState::Shutdown;
        });
    });
    lab.decide();
    assert!(lab.state.get::<Task>(id).is_none());
}

#[test]
fn a_service_with_many_large_tasks_is_decided_on_in_parts() {
    let mut lab = Lab::new(3);
    let mut web = service(100, "web", 200);
    web.spec.task.process.environment = vec![format!("BIG={}", "x".repeat(20_000))];
    lab.command(|draft| draft.put(web));
    let parts = lab.decide();
    // A megabyte each, of four.
    assert!((4..7).contains(&parts), "{parts}");
    let state = &lab.state;
    let tasks: Vec<_> = state.tasks_of(Id::new(100)).collect();
    assert!(tasks.len() == 200 && tasks.iter().all(|task| task.node.is_some()));
}

#[test]
fn a_network_moves_together_with_its_tasks() {
    let mut lab = Lab::new(3);
    let mut web = service(100, "web", 1);
    web.spec.task.process.environment = vec!["x".repeat(1_200_000)];
    let parts = |draft: Draft| parts::of(draft.finish().unwrap()).len();
    let put_tasks = |draft: &mut Draft| {
        (1..=3).for_each(|slot| draft.put(task(200 + u128::from(slot), &web, slot)));
    };
    let mut draft = Draft::new(&lab.state, lab.time, 7);
    put_tasks(&mut draft);
    assert_eq!(parts(draft), 3);
    let app = lab.command(|draft| command::create_network(draft, network("app")).unwrap());
    let mut draft = Draft::new(&lab.state, lab.time, 8);
    put_tasks(&mut draft);
    draft.change(app, |network: &mut Network| {
        network.subnets = vec!["10.9.0.0/24".parse().unwrap()]
    });
    assert_eq!(parts(draft), 1);
}
