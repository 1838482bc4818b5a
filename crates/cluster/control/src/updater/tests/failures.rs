//! Updates whose new tasks fail.

use model::spec::{FailureAction, UpdateOrder};

use super::*;

fn rule(failure_action: FailureAction, max_failure_ratio: f32) -> UpdateSpec {
    UpdateSpec {
        failure_action,
        max_failure_ratio,
        ..UpdateSpec::default()
    }
}

/// Message of the update about the newest task with a command.
fn message(lab: &Lab, what: &str, command: &str) -> String {
    let tasks = lab.world.state.tasks_of(WEB);
    let failed = tasks.filter(|task| task.spec.process.command == [command]);
    let last = failed
        .max_by_key(|task| (task.generation, task.slot))
        .unwrap()
        .id;
    format!("{what} due to failure or early termination of task {last}")
}

/// Ends the task in a slot.
fn fail(lab: &mut Lab, slot: u64) {
    let time = lab.world.time;
    let task = lab
        .world
        .wanted(WEB)
        .into_iter()
        .find(|it| it.slot == Slot::Number(slot));
    lab.turn(task.unwrap().id, |task: &mut Task| {
        (task.desired, task.status.state) = (TaskState::Shutdown, TaskState::Complete);
        task.status.since = time;
    });
    lab.settle();
}

#[test]
fn more_than_a_quarter_of_failures_pauses_with_all_but_two_old_tasks() {
    let mut lab = Lab::new(5, rule(FailureAction::Pause, 0.25));
    lab.run("missing");
    assert_eq!(lab.running(["old"]), [3]);
    let message = message(&lab, "update paused", "missing");
    assert_eq!(lab.update(), Some((UpdateState::Paused, message.as_str())));
    lab.pass(3600);
    assert_eq!(lab.running(["old"]), [3]);
    lab.roll_back();
    assert_eq!(lab.running(["old"]), [5]);
}

#[test]
fn exactly_as_many_failures_as_may_be_do_not_pause() {
    let mut lab = Lab::new(4, rule(FailureAction::Pause, 0.5));
    lab.run("new");
    fail(&mut lab, 1);
    fail(&mut lab, 2);
    assert_eq!(
        lab.update(),
        Some((UpdateState::Updating, "update in progress"))
    );
    fail(&mut lab, 3);
    assert_eq!(lab.update().unwrap().0, UpdateState::Paused);
}

#[test]
fn a_task_fails_if_it_ends_while_it_is_watched() {
    for (seconds, state) in [(5, UpdateState::Paused), (6, UpdateState::Updating)] {
        let mut lab = Lab::new(
            2,
            UpdateSpec {
                delay: Duration::from_secs(60),
                ..UpdateSpec::default()
            },
        );
        lab.run("new");
        lab.pass(seconds);
        fail(&mut lab, 1);
        assert_eq!(lab.update().unwrap().0, state);
    }
}

#[test]
fn only_tasks_that_the_update_has_made_count() {
    let mut lab = Lab::new(2, UpdateSpec::default());
    lab.run("new");
    let mut scaled = task(300, lab.service(), 3);
    (scaled.desired, scaled.status.state) = (TaskState::Shutdown, TaskState::Failed);
    lab.put(scaled);
    lab.settle();
    assert_eq!(
        lab.update(),
        Some((UpdateState::Updating, "update in progress"))
    );
}

#[test]
fn a_new_task_that_is_restarted_and_fails_again_counts_once() {
    let mut lab = Lab::new(4, rule(FailureAction::Pause, 0.25));
    lab.run("new");
    fail(&mut lab, 1);
    for number in 300..305 {
        let mut again = task(number, lab.service(), 1);
        (again.desired, again.status.state) = (TaskState::Shutdown, TaskState::Failed);
        lab.put(again);
        lab.settle();
    }
    assert_eq!(
        lab.update(),
        Some((UpdateState::Updating, "update in progress"))
    );
}

#[test]
fn an_old_task_that_was_left_ends_when_a_restarted_one_works() {
    let mut lab = Lab::new(
        2,
        UpdateSpec {
            order: UpdateOrder::StartFirst,
            ..rule(FailureAction::Continue, 0.0)
        },
    );
    lab.run("sick");
    lab.pass(5);
    assert_eq!(lab.update().unwrap().0, UpdateState::Completed);
    assert_eq!(lab.running(["old"]), [2]);
    let mut again = task(300, lab.service(), 1);
    (again.node, again.status.state) = (Some(Id::new(1)), TaskState::Running);
    lab.put(again);
    lab.decide();
    let old = lab.world.state.get::<Task>(Id::new(201)).unwrap();
    assert_eq!(old.desired, TaskState::Shutdown);
}

#[test]
fn an_update_with_failure_action_continue_ignores_failures() {
    let mut lab = Lab::new(3, rule(FailureAction::Continue, 0.0));
    lab.run("missing");
    assert_eq!(lab.running(["old"]), [0]);
    lab.pass(5);
    assert_eq!(
        lab.update(),
        Some((UpdateState::Completed, "update completed"))
    );
}

#[test]
fn an_unhealthy_task_that_starts_first_leaves_the_old_ones() {
    let mut lab = Lab::new(
        3,
        UpdateSpec {
            order: UpdateOrder::StartFirst,
            ..UpdateSpec::default()
        },
    );
    lab.run("sick");
    assert_eq!(lab.running(["old", "sick"]), [3, 0]);
    assert_eq!(lab.update().unwrap().0, UpdateState::Paused);
}

#[test]
fn a_failed_update_is_rolled_back_to_the_one_spec_before() {
    let mut lab = Lab::new(3, rule(FailureAction::Rollback, 0.0));
    lab.run("missing");
    assert_eq!(lab.running(["old"]), [3]);
    let message = message(&lab, "update rolled back", "missing");
    assert_eq!(
        lab.update(),
        Some((UpdateState::RollbackStarted, message.as_str()))
    );
    assert_eq!(lab.service().previous, None);
    lab.pass(5);
    assert_eq!(
        lab.update(),
        Some((UpdateState::RollbackCompleted, "rollback completed"))
    );
}

#[test]
fn a_rollback_that_fails_is_paused_and_not_rolled_back() {
    for (action, what) in [
        (FailureAction::Rollback, "rollback paused"),
        (FailureAction::Pause, "update paused"),
    ] {
        let mut lab = Lab::new(3, rule(action, 0.0));
        lab.change(|it| {
            it.spec.update.failure_action = FailureAction::Continue;
            it.spec.task.process.command = vec!["missing".to_owned()];
        });
        lab.run("new");
        lab.roll_back();
        let message = message(&lab, what, "missing");
        assert_eq!(
            lab.update(),
            Some((UpdateState::RollbackPaused, message.as_str()))
        );
        assert_eq!(lab.running(["new"]), [2]);
    }
}

#[test]
fn a_rollback_with_nothing_to_do_is_complete_at_once() {
    let mut lab = Lab::new(3, UpdateSpec::default());
    lab.change(|it| it.spec.update.parallelism = 2);
    lab.roll_back();
    assert_eq!(
        lab.update(),
        Some((UpdateState::RollbackCompleted, "rollback completed"))
    );
}
