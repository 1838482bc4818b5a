use model::spec::{Mode, RestartSpec};

use super::*;
use crate::orchestrator;
use crate::testing::{World, service};

const WEB: Id = Id::new(100);

/// One service on two nodes, with its restarts.
struct Case {
    world: World,
    restarts: Restarts,
}

impl Case {
    /// Its task runs on node 1.
    fn new(mode: Mode, restart: RestartSpec) -> Self {
        let mut web = service(100, "web", 1);
        web.spec.mode = mode;
        web.spec.task.restart = restart;
        let mut world = World::with_nodes(2);
        world.put(web);
        let restarts = Restarts::default();
        let mut case = Self { world, restarts };
        case.decide();
        case.set_state(TaskState::Running);
        case
    }

    fn replicated(restart: RestartSpec) -> Self {
        Self::new(Mode::Replicated { replicas: 1 }, restart)
    }

    fn decide(&mut self) {
        self.world.decide(|draft| {
            orchestrator::decide(draft);
            self.restarts.decide(draft);
        });
    }

    fn wait(&mut self, seconds: u64) {
        self.world.wait(Duration::from_secs(seconds));
        self.decide();
    }

    /// Sets the state of the first desired task on node 1.
    fn set_state(&mut self, state: TaskState) {
        let task = self.wanted().expect("one is wanted").id;
        self.set(task, state);
    }

    fn set(&mut self, task: Id, state: TaskState) {
        self.world.decide(|draft| {
            let now = draft.time();
            draft.change(task, |task: &mut Task| {
                task.node = Some(Id::new(1));
                (task.status.state, task.status.since) = (state, now);
            });
        });
        self.decide();
    }

    fn change_node(&mut self, change: impl FnOnce(&mut Node)) {
        self.world.decide(|draft| draft.change(Id::new(1), change));
        self.decide();
    }

    fn wanted(&self) -> Option<Arc<Task>> {
        self.world.wanted(WEB).first().cloned()
    }

    fn aim(&self) -> Option<TaskState> {
        self.wanted().map(|task| task.desired)
    }
}

fn policy(condition: RestartCondition) -> RestartSpec {
    RestartSpec {
        condition,
        ..RestartSpec::default()
    }
}

#[test]
fn another_task_is_prepared_at_once_and_starts_after_the_delay() {
    let mut case = Case::replicated(RestartSpec::default());
    let first = case.wanted().unwrap();
    case.wait(100);
    case.set_state(TaskState::Failed);
    let next = case.wanted().unwrap();
    assert_eq!((next.slot, next.desired), (first.slot, TaskState::Ready));
    let first = case.world.state.get::<Task>(first.id).unwrap();
    assert_eq!(first.desired, TaskState::Shutdown);
    assert_eq!(case.restarts.due(), Some(Time(105_000)));
    case.wait(4);
    assert_eq!(case.aim(), Some(TaskState::Ready));
    case.wait(1);
    assert_eq!(case.aim(), Some(TaskState::Running));
    assert_eq!(case.restarts.due(), None);
}

#[test]
fn a_task_that_is_refused_has_no_successor_before_the_delay() {
    let mut case = Case::replicated(RestartSpec::default());
    let first = case.wanted().unwrap().id;
    case.set_state(TaskState::Rejected);
    assert_eq!(case.wanted().unwrap().id, first);
    case.wait(4);
    assert_eq!(case.wanted().unwrap().id, first);
    case.wait(1);
    assert_ne!(case.wanted().unwrap().id, first);
    assert_eq!(case.aim(), Some(TaskState::Running));
}

#[test]
fn another_leader_starts_a_prepared_task_at_the_same_time() {
    let mut case = Case::replicated(RestartSpec::default());
    case.set_state(TaskState::Failed);
    case.wait(3);
    case.restarts = Restarts::default();
    case.decide();
    assert_eq!(case.restarts.due(), Some(Time(5000)));
    case.wait(2);
    assert_eq!(case.aim(), Some(TaskState::Running));
}

#[test]
fn the_condition_says_after_what_end_another_follows() {
    use RestartCondition::{Any, None, OnFailure};
    let replicated = Mode::Replicated { replicas: 1 };
    let (concurrent, total) = (1, 1);
    let job = Mode::ReplicatedJob { concurrent, total };
    let cases = [
        (replicated, Any, [true, true, true]),
        (replicated, OnFailure, [false, true, true]),
        (replicated, None, [false, false, false]),
        (job, Any, [false, true, true]),
        (job, OnFailure, [false, true, true]),
        (job, None, [false, false, false]),
    ];
    for (mode, condition, expected) in cases {
        let ends = [TaskState::Complete, TaskState::Failed, TaskState::Rejected];
        let is_followed = ends.map(|end| {
            let mut case = Case::new(mode, policy(condition));
            case.set_state(end);
            case.wait(60);
            case.wanted().is_some()
        });
        assert_eq!(is_followed, expected, "{mode:?} {condition:?}");
    }
}

#[test]
fn the_task_of_a_job_that_has_succeeded_was_to_complete() {
    let (concurrent, total) = (1, 1);
    let mut case = Case::new(
        Mode::ReplicatedJob { concurrent, total },
        RestartSpec::default(),
    );
    let task = case.wanted().unwrap().id;
    case.set_state(TaskState::Complete);
    let task = case.world.state.get::<Task>(task).unwrap();
    assert_eq!(task.desired, TaskState::Complete);
}

/// Fails the task after so many seconds each time; returns the number of replacements, ten at most.
fn restarts(case: &mut Case, seconds: u64) -> usize {
    let mut count = 0;
    while count < 10 {
        case.wait(seconds);
        case.set_state(TaskState::Failed);
        if case.wanted().is_none() {
            break;
        }
        count += 1;
    }
    count
}

#[test]
fn a_task_is_restarted_so_often_and_then_given_up() {
    let restart = RestartSpec {
        max_attempts: 3,
        ..RestartSpec::default()
    };
    let mut case = Case::replicated(restart);
    assert_eq!(restarts(&mut case, 10), 3);
    case.wait(3600);
    assert_eq!(case.wanted(), None);
}

#[test]
fn attempts_for_another_generation_do_not_count() {
    let restart = RestartSpec {
        max_attempts: 2,
        ..RestartSpec::default()
    };
    let mut case = Case::replicated(restart);
    case.set_state(TaskState::Failed);
    case.world.decide(|draft| {
        draft.change(WEB, |it: &mut Service| it.generation += 1);
    });
    case.set_state(TaskState::Failed);
    assert_eq!(restarts(&mut case, 10), 2);
}

#[test]
fn only_attempts_within_the_window_count() {
    let restart = RestartSpec {
        max_attempts: 2,
        window: Duration::from_secs(30),
        ..RestartSpec::default()
    };
    assert_eq!(restarts(&mut Case::replicated(restart), 10), 2);
    assert_eq!(restarts(&mut Case::replicated(restart), 20), 10);
}

#[test]
fn a_task_moves_from_a_drained_node_without_delay_as_soon_as_it_has_ended() {
    let mut case = Case::replicated(RestartSpec::default());
    let first = case.wanted().unwrap().id;
    case.change_node(|node| node.spec.availability = Availability::Drain);
    assert_eq!(case.aim(), Some(TaskState::Ready));
    let task = case.world.state.get::<Task>(first).unwrap();
    assert_eq!(task.desired, TaskState::Shutdown);
    case.set(first, TaskState::Shutdown);
    assert_eq!(case.aim(), Some(TaskState::Running));
}

#[test]
fn a_task_that_does_not_end_is_waited_for_one_minute() {
    let mut case = Case::replicated(RestartSpec::default());
    case.change_node(|node| node.spec.availability = Availability::Drain);
    case.wait(59);
    assert_eq!(case.aim(), Some(TaskState::Ready));
    assert_eq!(case.restarts.due(), Some(Time(60_000)));
    case.wait(1);
    assert_eq!(case.aim(), Some(TaskState::Running));
}

#[test]
fn a_paused_node_keeps_its_tasks() {
    let mut case = Case::replicated(RestartSpec::default());
    let task = case.wanted();
    case.change_node(|node| node.spec.availability = Availability::Pause);
    assert_eq!(case.wanted(), task);
}

#[test]
fn a_task_that_had_run_for_long_is_replaced_at_once_when_its_node_is_lost() {
    for is_removed in [false, true] {
        let mut case = Case::replicated(RestartSpec::default());
        let first = case.wanted().unwrap().id;
        case.wait(5);
        if is_removed {
            case.world.decide(|draft| draft.remove::<Node>(Id::new(1)));
            case.decide();
        } else {
            case.change_node(|node| node.status.state = NodeState::Down);
        }
        let next = case.wanted().unwrap();
        assert_ne!(next.id, first);
        assert_eq!(next.desired, TaskState::Running);
    }
}

#[test]
fn a_service_on_all_nodes_leaves_a_drained_one_and_comes_back() {
    for mode in [Mode::Global, Mode::GlobalJob] {
        let mut case = Case::new(mode, RestartSpec::default());
        case.change_node(|node| node.spec.availability = Availability::Drain);
        assert_eq!(case.world.wanted(WEB).len(), 1);
        case.change_node(|node| node.spec.availability = Availability::Active);
        assert_eq!(case.world.wanted(WEB).len(), 2);
    }
}

#[test]
fn a_task_whose_successor_runs_already_is_not_replaced() {
    let mut case = Case::replicated(RestartSpec::default());
    let first = case.wanted().unwrap();
    let mut next = Task::clone(&first);
    (next.id, next.generation) = (Id::new(7), 2);
    next.meta = crate::Meta::default();
    case.world.put(next);
    case.set(first.id, TaskState::Failed);
    let wanted = case.world.wanted(WEB);
    assert_eq!(wanted.len(), 1);
    assert_eq!(wanted[0].id, Id::new(7));
}
