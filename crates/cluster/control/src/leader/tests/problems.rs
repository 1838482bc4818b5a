//! The problems of a cluster whose leader and agents run.

use model::spec::{Availability, Mode, RestartCondition, Role};

use super::*;
use crate::problems::{Isolation, Observations, Problem, Tracker};
use crate::state::probe;
use crate::testing::{disk, with_volumes};
use crate::{GoodBackup, Manager, Reachability, Service, Volume};

const N1: Id = Id::new(1);
const N2: Id = Id::new(2);
const SECOND: Duration = Duration::from_secs(1);

/// A lab whose tracker follows each step.
struct Watched {
    lab: Lab,
    tracker: Tracker,
}

impl Lab {
    pub(super) fn problems(&self) -> Vec<Problem> {
        let list = || Tracker::default().list(&self.state, &Observations::default(), self.time);
        let all = list();
        assert_eq!(all, probe::with_whole_tables(list));
        all.to_vec()
    }
}

/// `CODE OBJECT: NEXT`, with a dash before an effect.
fn lines(problems: &[Problem]) -> Vec<String> {
    let line = |problem: &Problem| {
        let dash = problem.effect_of.as_ref().map_or("", |_| "- ");
        format!(
            "{dash}{} {}: {}",
            problem.code.name(),
            problem.object,
            problem.next
        )
    };
    problems.iter().map(line).collect()
}

impl Watched {
    fn new() -> Self {
        let mut lab = Lab::new(3);
        lab.command(|draft| draft.raise(formats::Format::NEWEST));
        let tracker = Tracker::default();
        Self { lab, tracker }
    }

    /// The different lists during some time. Each has to be that of a new tracker.
    fn pass(&mut self, time: Duration) -> Vec<Vec<String>> {
        let (end, mut lists) = (self.lab.time.after(time), Vec::new());
        while self.lab.time < end {
            self.lab.pass(tier::quick_or_full(10 * STEP, STEP));
            let list = self
                .tracker
                .list(&self.lab.state, &Observations::default(), self.lab.time);
            assert_eq!(*list, self.lab.problems());
            lists.push(lines(&list));
        }
        lists.dedup();
        lists
    }

    fn settled(&mut self) -> Vec<String> {
        self.pass(30 * SECOND).pop().unwrap()
    }

    fn create(&mut self, spec: ServiceSpec) -> Id {
        self.lab
            .command(|draft| command::create_service(draft, spec).unwrap())
    }

    fn edit(&mut self, id: Id, edit: impl FnOnce(&mut ServiceSpec)) {
        let service = self.lab.state.get::<Service>(id).unwrap().clone();
        let (mut spec, version) = (service.spec.clone(), service.meta.version);
        edit(&mut spec);
        self.lab
            .command(|draft| command::update_service(draft, id, version, spec).unwrap());
    }

    fn change_node(&mut self, id: Id, change: impl FnOnce(&mut Node)) {
        self.lab.command(|draft| draft.change(id, change));
    }

    fn end_tasks(&mut self, service: Id, state: TaskState) {
        let failure = state != TaskState::Complete;
        for task in self.lab.running(service) {
            let status = TaskStatus {
                state,
                exit: Some(failure.into()),
                error: if failure { "exit 1" } else { "" }.to_owned(),
                ..TaskStatus::default()
            };
            self.lab
                .leader
                .handle_status(task.node.unwrap(), task.id, status);
        }
        self.lab.decide();
    }
}

#[test]
fn deploys_drains_and_the_reboot_of_a_drained_worker_are_no_problem() {
    const NONE: [[&str; 0]; 1] = [[]];
    let mut cluster = Watched::new();
    let db = cluster.create(with_volumes("db", 1, &["data"]));
    let web = cluster.create(spec("web", 4));
    let mut agent = spec("agent", 1);
    agent.mode = Mode::Global;
    agent.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    cluster.create(agent);
    assert_eq!(cluster.pass(10 * SECOND), NONE);
    for service in [db, web] {
        cluster.edit(service, |spec| spec.task.force += 1);
    }
    assert_eq!(cluster.pass(40 * SECOND), NONE);
    let owner = cluster
        .lab
        .state
        .named::<Volume>("data")
        .unwrap()
        .owner
        .unwrap();
    for node in [N1, owner] {
        cluster.change_node(node, |node| node.spec.availability = Availability::Drain);
    }
    for _ in 0..4 {
        assert_eq!(cluster.pass(5 * SECOND), NONE);
        cluster.lab.transfer();
    }
    assert_ne!(cluster.lab.running(db)[0].node, Some(owner));
    cluster.lab.agents.remove(&N1);
    assert_eq!(cluster.pass(60 * SECOND), NONE);
    assert!(cluster.lab.state.is_down(N1));
}

#[test]
fn the_effects_of_a_lost_node_are_below_it() {
    let mut cluster = Watched::new();
    cluster.create(with_volumes("db", 1, &["data"]));
    cluster.pass(SECOND);
    cluster.create(spec("web", 3));
    cluster.pass(10 * SECOND);
    cluster.lab.agents.remove(&N1);
    let lists = cluster.pass(60 * SECOND);
    let down = "node-down n1: netctl events --node n1";
    let is_grouped =
        |list: &Vec<String>| list[0] == down && list[1..].iter().all(|line| line.starts_with("- "));
    assert!(lists[1..].iter().all(is_grouped), "{lists:?}");
    assert!(
        lists[1]
            .iter()
            .any(|line| line.contains("tasks-missing web"))
    );
    assert_eq!(
        lists.last().unwrap(),
        &[down, "- tasks-missing db: netctl volume recover --help"]
    );

    let volume = cluster.lab.state.named::<Volume>("data").unwrap().id;
    let last = GoodBackup {
        snapshot: String::new(),
        time: Time(86_400_000),
        bytes: 1,
        pause_ms: 0,
    };
    cluster
        .lab
        .command(|draft| draft.change(volume, |volume: &mut Volume| volume.backup.set_last(last)));
    assert_eq!(
        cluster.settled(),
        [down, "- tasks-missing db: netctl volume recover data"]
    );
    let cause = &cluster.lab.problems()[1].cause;
    assert!(
        cause.contains("volume data on n1, and its last backup is from 1970-01-02T00:00:00Z"),
        "{cause}"
    );
    cluster.lab.agents.insert(N1, Assignment::default());
    assert_eq!(cluster.settled(), [""; 0]);
}

#[test]
fn tasks_that_keep_ending_are_one_steady_problem_until_they_are_replaced() {
    let failing = ["tasks-failing web: netctl service logs web"];
    for state in [TaskState::Complete, TaskState::Failed] {
        let mut cluster = Watched::new();
        let web = cluster.create(spec("web", 1));
        cluster.pass(6 * SECOND);
        for round in 1..=6 {
            cluster.end_tasks(web, state);
            let lists = cluster.pass(6 * SECOND);
            if round < 3 {
                assert_eq!(
                    lists,
                    [vec!["tasks-missing web: netctl service logs web"], vec![]]
                );
            } else {
                assert_eq!(lists, [failing]);
            }
        }
        let task = cluster.lab.problems()[0].task.unwrap();
        assert_eq!(
            cluster.lab.state.get::<Task>(task).unwrap().status.state,
            state
        );
        cluster.edit(web, |spec| spec.mode = Mode::Replicated { replicas: 2 });
        assert_eq!(cluster.pass(SECOND), [failing]);
        if state == TaskState::Failed {
            cluster.edit(web, |spec| spec.task.force += 1);
        } else {
            cluster.lab.time = cluster.lab.time.after(600 * SECOND);
        }
        assert_eq!(cluster.pass(SECOND), [[""; 0]]);
    }
}

#[test]
fn a_burst_of_endings_is_over_within_a_minute_and_a_slow_loop_is_steady() {
    let is_failing = |list: &Vec<String>| list.concat().contains("tasks-failing");
    for (replicas, endings, gap, expected) in [
        (4, 2, 6, [false; 2]),
        (1, 3, 6, [true, false]),
        (1, 3, 240, [true; 2]),
    ] {
        let mut cluster = Watched::new();
        let web = cluster.create(spec("web", replicas));
        for _ in 0..endings {
            cluster.pass(gap * SECOND);
            cluster.end_tasks(web, TaskState::Failed);
        }
        let lists = cluster.pass(gap.max(40) * SECOND);
        assert_eq!(
            [lists.iter().any(is_failing), lists.iter().all(is_failing)],
            expected
        );
    }
}

#[test]
fn a_task_that_a_drain_has_stopped_for_good_is_missing() {
    let (mut cluster, mut spec) = (Watched::new(), spec("once", 1));
    spec.task.restart.condition = RestartCondition::None;
    cluster.create(spec);
    cluster.pass(SECOND);
    cluster.change_node(N1, |node| node.spec.availability = Availability::Drain);
    assert_eq!(
        cluster.settled(),
        ["tasks-missing once: netctl service restart once"]
    );
}

#[test]
fn a_drain_of_a_lost_node_does_not_end_its_problem_and_its_jobs_are_its_effects() {
    let mut cluster = Watched::new();
    cluster.create(spec("web", 3));
    let mut job = spec("job", 1);
    job.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 1,
    };
    job.task.placement.constraints = vec!["node.hostname==n1".parse().unwrap()];
    for (label, value) in [
        (ServiceSpec::SCHEDULE, "@every 10s"),
        (ServiceSpec::RUN_TIMEOUT, "9s"),
    ] {
        job.labels.insert(label.to_owned(), value.to_owned());
    }
    cluster.create(job);
    cluster.pass(12 * SECOND);
    cluster.lab.agents.remove(&N1);
    let expected = [
        "node-down n1: netctl events --node n1",
        "- job-late job: netctl service restart job",
    ];
    assert_eq!(cluster.settled(), expected);
    cluster.change_node(N1, |node| node.spec.availability = Availability::Drain);
    assert_eq!(cluster.settled(), expected);
}

#[test]
fn each_state_of_a_service_has_its_problem() {
    type Edit = fn(&mut ServiceSpec);
    fn nowhere(spec: &mut ServiceSpec) {
        spec.task.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
    }
    fn once(spec: &mut ServiceSpec) {
        spec.task.restart.condition = RestartCondition::None;
    }
    fn job(spec: &mut ServiceSpec) {
        once(spec);
        spec.mode = Mode::ReplicatedJob {
            concurrent: 1,
            total: 1,
        };
    }
    fn scheduled(spec: &mut ServiceSpec) {
        job(spec);
        spec.labels
            .insert(ServiceSpec::SCHEDULE.to_owned(), "*/2 * * * *".to_owned());
    }
    let (failed, complete) = (Some(TaskState::Failed), Some(TaskState::Complete));
    let rows: [(Edit, Option<TaskState>, &str); 10] = [
        (
            |spec| spec.task.restart.condition = RestartCondition::OnFailure,
            complete,
            "tasks-missing s: netctl service restart s",
        ),
        (
            nowhere,
            None,
            "tasks-missing s: netctl service ps --no-trunc s",
        ),
        (
            |spec| {
                nowhere(spec);
                spec.mode = Mode::Global
            },
            None,
            "tasks-missing s: netctl node ls",
        ),
        (
            |spec| spec.mode = Mode::Replicated { replicas: 0 },
            None,
            "",
        ),
        (once, failed, "tasks-missing s: netctl service restart s"),
        (once, complete, ""),
        (job, failed, "job-failed s: netctl service logs s"),
        (job, complete, ""),
        (scheduled, failed, "job-failed s: netctl service logs s"),
        (scheduled, None, "job-late s: netctl service restart s"),
    ];
    for (edit, ending, expected) in rows {
        let (mut cluster, mut spec) = (Watched::new(), spec("s", 1));
        edit(&mut spec);
        let service = cluster.create(spec);
        cluster.pass(100 * SECOND);
        if let Some(state) = ending {
            cluster.end_tasks(service, state);
        }
        assert_eq!(cluster.pass(180 * SECOND).pop().unwrap().concat(), expected);
    }
}

#[test]
fn a_paused_update_offers_the_rollback() {
    let mut cluster = Watched::new();
    let web = cluster.create(spec("web", 2));
    cluster.pass(10 * SECOND);
    cluster.edit(web, |spec| spec.task.force += 1);
    cluster.pass(2 * SECOND);
    cluster.end_tasks(web, TaskState::Failed);
    assert_eq!(
        cluster.settled(),
        ["update-paused web: netctl service rollback web"]
    );
}

#[test]
fn each_state_of_a_node_has_its_problem() {
    type Change = fn(&mut Node);
    let rows: [(Change, &str); 7] = [
        (|node| node.description.set_disk(&disk(100_000, 50_000)), ""),
        (
            |node| node.description.set_disk(&disk(100_000, 5000)),
            "disk-full n2: netctl image prune --all",
        ),
        (
            |node| node.description.set_faults("port 80 is taken"),
            "node-fault n2: netctl doctor",
        ),
        (
            |node| node.set_state(crate::NodeState::Unknown, "no eBPF", Time(0)),
            "node-not-ready n2: netctl status",
        ),
        (
            |node| node.set_left(Time(0)),
            "node-left n2: netctl node rm n2",
        ),
        (
            |node| {
                node.set_left(Time(0));
                node.spec.availability = Availability::Drain
            },
            "",
        ),
        (
            |node| promote(node, Reachability::Unreachable),
            "manager-unreachable n2: netctl cluster inspect",
        ),
    ];
    for (change, expected) in rows {
        let mut cluster = Watched::new();
        cluster.change_node(N2, change);
        assert_eq!(lines(&cluster.lab.problems()).concat(), expected);
    }
}

fn promote(node: &mut Node, reachability: Reachability) {
    (node.role, node.spec.role) = (Role::Manager, Role::Manager);
    node.manager = Some(Manager {
        raft: 1,
        address: String::new(),
        reachability,
    });
}

#[test]
fn without_a_quorum_the_silent_managers_are_named_and_commands_only_read() {
    let mut cluster = Watched::new();
    for number in 1..=3 {
        cluster.change_node(Id::new(number), |node| {
            promote(node, Reachability::Reachable)
        });
    }
    cluster.create(with_volumes("db", 1, &["data"]));
    cluster.pass(10 * SECOND);
    let observed = Observations {
        isolation: Some(Isolation {
            manager: "n3".to_owned(),
            since: Time(7),
            silent: [(N1, Time(5)), (N2, Time(6))].into(),
        }),
        addresses: Vec::new(),
    };
    let list = cluster
        .tracker
        .list(&cluster.lab.state, &observed, cluster.lab.time);
    let expected = [
        "no-quorum n3: netctl --stale node ls",
        "- node-down n1: netctl events --node n1",
        "- node-down n2: netctl events --node n2",
        "- tasks-missing db: netctl --stale service ps --no-trunc db",
    ];
    assert_eq!(lines(&list), expected);
    assert!(list[0].cause.contains("n1, n2 do not answer"));
    assert_eq!((list[0].since, list[1].since), (Time(7), Time(5)));
    assert_eq!(cluster.pass(SECOND), [[""; 0]]);
}

#[test]
fn a_change_costs_the_same_beside_any_number_of_problems() {
    let visits = |waiting: u32| {
        let mut cluster = Watched::new();
        for number in 0..waiting {
            let mut spec = with_volumes(&format!("s{number}"), 1, &[&format!("v{number}")]);
            spec.task.placement.constraints = vec!["node.labels.disk==ssd".parse().unwrap()];
            cluster.create(spec);
        }
        cluster.pass(SECOND);
        let Watched { lab, tracker } = &mut cluster;
        let before = tracker.list(&lab.state, &Observations::default(), lab.time);
        assert_eq!(before.len(), waiting as usize);
        cluster.create(spec("web", 1));
        cluster.change_node(N2, |node| {
            node.spec.labels.insert("rack".to_owned(), "1".to_owned());
        });
        let Watched { lab, tracker } = &mut cluster;
        probe::visits(|| {
            let after = tracker.list(&lab.state, &Observations::default(), lab.time);
            assert!(Arc::ptr_eq(&before, &after) && !tracker.depends_on_time());
        })
    };
    assert_eq!(visits(5), visits(20));
}

#[test]
fn of_several_lost_volumes_the_problem_names_the_first_by_name() {
    let mut cluster = Watched::new();
    cluster.create(with_volumes("db", 1, &["eeeee", "dddd", "a", "ccc", "bb"]));
    cluster.pass(10 * SECOND);
    cluster.lab.agents.remove(&N1);
    cluster.pass(60 * SECOND);
    let cause = &cluster.lab.problems()[1].cause;
    assert!(cause.contains("volume a on n1"), "{cause}");
}

#[test]
fn a_failed_order_and_the_end_of_a_certificate_in_use_are_problems() {
    use crate::certificates::tests::{DAY, failure, issued, put_proxy};
    use crate::certificates::{FailureKind, Work, note_failure};

    let (mut world, mut tracker) = (crate::testing::World::with_nodes(1), Tracker::default());
    world.decide(|draft| draft.raise(formats::Format::NEWEST));
    world.decide(|draft| put_proxy(draft, "a.test=80"));
    let mut list = |world: &crate::testing::World| {
        let all = tracker.list(&world.state, &Observations::default(), world.time);
        let ours = all
            .iter()
            .filter(|problem| problem.next.contains("certificate"));
        Vec::from_iter(ours.map(|problem| (problem.code.name(), problem.is_critical)))
    };
    assert!(list(&world).is_empty());
    let begun = world.state.clone();
    let order = Work::Order(begun.all::<crate::Certificate>().next().unwrap().id);
    let failure = failure(FailureKind::Refused, SECOND);
    world.decide(|draft| note_failure(draft, &begun, order, &failure));
    assert_eq!(list(&world), [("certificate-fails", true)]);
    for host in ["a.test", "unused.test"] {
        let (hosts, issued) = (vec![host.to_owned()], issued(world.time, 90 * DAY));
        world
            .ask(|draft| command::add_certificate(draft, host, hosts, issued))
            .unwrap();
    }
    for (days, expected) in [(75, None), (2, Some(false)), (13, Some(true))] {
        world.wait(days * DAY);
        let expected = expected.map(|is_critical| ("certificate-expires", is_critical));
        assert_eq!(list(&world), Vec::from_iter(expected));
    }
}
