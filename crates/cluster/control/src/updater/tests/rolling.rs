//! Order and pace of replacements.

use model::spec::UpdateOrder;

use super::*;
use crate::object::{Node, NodeState};

const BY_ONE: UpdateSpec = UpdateSpec {
    parallelism: 1,
    delay: Duration::ZERO,
    monitor: Duration::from_secs(5),
    failure_action: model::spec::FailureAction::Pause,
    max_failure_ratio: 0.0,
    order: UpdateOrder::StopFirst,
};

fn start_first() -> UpdateSpec {
    UpdateSpec {
        order: UpdateOrder::StartFirst,
        ..BY_ONE
    }
}

/// Desired states of the tasks in slot 1, by age.
fn aims(lab: &Lab) -> Vec<TaskState> {
    let tasks = lab.world.state.tasks_of(WEB);
    let mut tasks: Vec<_> = tasks.filter(|task| task.slot == Slot::Number(1)).collect();
    tasks.sort_by_key(|task| task.generation);
    tasks.iter().map(|task| task.desired).collect()
}

/// A service with one task whose replacement has just started.
fn begun(rule: UpdateSpec) -> Lab {
    let mut lab = Lab::new(1, rule);
    lab.turn(WEB, |it: &mut Service| {
        it.generation += 1;
        it.spec.task.process.command = vec!["new".to_owned()];
    });
    lab.decide();
    lab
}

#[test]
fn two_at_a_time_go_forth_and_three_at_a_time_back() {
    let delay = Duration::from_secs(4);
    let mut lab = Lab::new(5, UpdateSpec { delay, ..BY_ONE });
    lab.change(|it| {
        it.spec.update.parallelism = 2;
        it.spec.rollback.parallelism = 3;
    });
    lab.run("new");
    assert_eq!(lab.running(["old", "new"]), [3, 2]);
    lab.pass(3);
    assert_eq!(lab.running(["old", "new"]), [3, 2]);
    lab.pass(1);
    assert_eq!(lab.running(["old", "new"]), [1, 4]);
    lab.pass(4);
    assert_eq!(lab.running(["old", "new"]), [0, 5]);
    lab.roll_back();
    assert_eq!(lab.running(["old", "new"]), [3, 2]);
    lab.pass(4);
    assert_eq!(lab.running(["old", "new"]), [5, 0]);
    lab.pass(9);
    assert_eq!(
        lab.update(),
        Some((UpdateState::RollbackCompleted, "rollback completed"))
    );
}

#[test]
fn without_a_limit_all_are_replaced_at_once() {
    let rule = UpdateSpec {
        parallelism: 0,
        delay: Duration::from_secs(60),
        ..BY_ONE
    };
    let mut lab = Lab::new(5, rule);
    lab.run("new");
    assert_eq!(lab.running(["old", "new"]), [0, 5]);
}

#[test]
fn an_update_is_complete_when_the_last_task_was_watched() {
    for (delay, end) in [(0, 5), (4, 4 + 5), (5, 5 + 6)] {
        let delay = Duration::from_secs(delay);
        let mut lab = Lab::new(1, UpdateSpec { delay, ..BY_ONE });
        let started = lab.world.time;
        lab.run("new");
        lab.pass(end - 1);
        assert_eq!(
            lab.update(),
            Some((UpdateState::Updating, "update in progress"))
        );
        lab.pass(1);
        assert_eq!(
            lab.update(),
            Some((UpdateState::Completed, "update completed"))
        );
        let update = lab.service().update.as_ref().unwrap();
        assert_eq!(
            (update.started, update.ended),
            (started, Some(lab.world.time))
        );
        assert_eq!(lab.updater.due(), None);
    }
}

#[test]
fn stop_first_prepares_the_new_task_while_the_old_one_ends() {
    let mut lab = begun(BY_ONE);
    assert_eq!(aims(&lab), [TaskState::Shutdown, TaskState::Ready]);
    assert!(!lab.decide());
    lab.work();
    lab.decide();
    assert_eq!(aims(&lab), [TaskState::Shutdown, TaskState::Running]);
}

#[test]
fn stop_first_keeps_the_old_task_until_the_image_is_there() {
    let mut lab = Lab::new(1, BY_ONE);
    let mut run = |command: &str| {
        lab.change(|service| {
            let process = &mut service.spec.task.process;
            process.command = vec![command.to_owned()];
            process.container = Some(Box::default());
        });
        lab.settle();
        (lab.running(["old"]), lab.update().unwrap().0)
    };
    assert_eq!(run("missing"), ([1], UpdateState::Paused));
    assert_eq!(run("new"), ([0], UpdateState::Updating));
    lab.pass(60);
    assert_eq!(
        (lab.running(["new"]), lab.update().unwrap().0),
        ([1], UpdateState::Completed)
    );
}

#[test]
fn stop_first_waits_a_minute_for_the_old_task_at_most() {
    let mut lab = begun(BY_ONE);
    lab.decide();
    assert_eq!(
        lab.updater.due(),
        Some(lab.world.time.after(Duration::from_secs(60)))
    );
    lab.world.wait(Duration::from_secs(60));
    lab.decide();
    assert_eq!(aims(&lab), [TaskState::Shutdown, TaskState::Running]);
}

#[test]
fn stop_first_does_not_wait_for_a_node_that_is_down() {
    let mut lab = begun(BY_ONE);
    lab.turn(Id::new(1), |node: &mut Node| {
        node.status.state = NodeState::Down
    });
    lab.decide();
    assert_eq!(aims(&lab), [TaskState::Shutdown, TaskState::Running]);
}

#[test]
fn start_first_keeps_the_old_task_until_the_new_one_runs() {
    let mut lab = begun(start_first());
    assert_eq!(aims(&lab), [TaskState::Running, TaskState::Running]);
    assert!(!lab.decide());
    lab.work();
    lab.decide();
    assert_eq!(aims(&lab), [TaskState::Shutdown, TaskState::Running]);
}

#[test]
fn a_new_task_that_never_comes_up_holds_the_others_back() {
    let mut lab = Lab::new(3, BY_ONE);
    lab.run("stuck");
    lab.pass(24 * 3600);
    assert_eq!(lab.running(["old"]), [2]);
    assert_eq!(
        lab.update(),
        Some((UpdateState::Updating, "update in progress"))
    );
}

#[test]
fn a_change_during_an_update_starts_anew() {
    let delay = Duration::from_secs(60);
    let mut lab = Lab::new(3, UpdateSpec { delay, ..BY_ONE });
    lab.run("new");
    lab.pass(10);
    assert_eq!(lab.running(["old", "new"]), [2, 1]);
    lab.run("newer");
    assert_eq!(lab.running(["old", "new", "newer"]), [2, 0, 1]);
    let update = lab.service().update.as_ref().unwrap();
    assert_eq!(
        (update.state, update.started),
        (UpdateState::Updating, lab.world.time)
    );
    lab.pass(300);
    assert_eq!(lab.running(["old", "new", "newer"]), [0, 0, 3]);
}
