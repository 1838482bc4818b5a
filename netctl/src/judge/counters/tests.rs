use super::*;
use crate::failure::Failure;
use crate::judge::Convergence::{Pending, Reached};
use crate::judge::{Goal, Judge};
use crate::output::Shown as _;

const START: SystemTime = SystemTime::UNIX_EPOCH;

#[test]
fn a_service_is_done_when_all_tasks_run_and_none_is_replaced() {
    let convergence = |running, update| {
        let mut judge = Judge::of_service(Goal::Rollback, START);
        judge
            .observe(&service(running, update), &[], START)
            .convergence
    };
    assert_eq!(convergence(2, None), Pending);
    assert_eq!(convergence(3, None), Reached);
    assert_eq!(convergence(3, Some("updating")), Pending);
    assert_eq!(convergence(3, Some("completed")), Reached);
    assert_eq!(convergence(3, Some("rollback_completed")), Reached);
}

#[test]
fn what_hinders_is_told_until_it_hinders_no_more() {
    let tasks = [task("running", ""), task("pending", "no suitable node")];
    let text = |running| look(&service(running, None), &tasks).text;
    assert_eq!(text(2), "web: 2 of 3 tasks; web.1: no suitable node");
    assert_eq!(text(3), "web: 3 of 3 tasks");
}

#[test]
fn tasks_that_keep_failing_are_not_waited_for() {
    for (desired, most) in [(3, 9), (1, 5)] {
        let web = Service {
            desired,
            ..service(0, None)
        };
        let mut judge = Judge::of_service(Goal::NewSpec, START);
        let mut fail = |number: u32| {
            let failed = Task {
                id: number.to_string(),
                ..task("failed", "non-zero exit (3)")
            };
            judge.observe(&web, &[failed], START)
        };
        // A task that is seen twice counts once.
        for number in (1..most).chain([1]) {
            assert_eq!(fail(number).convergence, Pending);
        }
        let expected =
            "tasks of web keep failing: web.1: non-zero exit (3); see `netctl service ps web`";
        assert_eq!(fail(most).failure(), Some(expected));
    }
}

#[test]
fn an_update_that_managers_have_stopped_is_a_failure() {
    let paused = look(&service(3, Some("paused")), &[]);
    let expected = "the update has stopped: a task failed early; resume with";
    assert!(paused.failure().unwrap().starts_with(expected));
    assert_eq!(look(&service(3, Some("updating")), &[]).failure(), None);
}

#[test]
fn a_rollback_fails_unless_it_was_requested() {
    let fails = |state, goal| {
        let status = Judge::of_service(goal, START).observe(&service(3, Some(state)), &[], START);
        status.failure().is_some()
    };
    assert!(fails("rollback_completed", Goal::NewSpec));
    assert!(!fails("rollback_completed", Goal::Rollback));
    assert!(!fails("completed", Goal::NewSpec));
}

#[test]
fn an_automatic_rollback_reports_its_cause() {
    let tasks = [task("failed", "non-zero exit (3)")];
    let started = service(2, Some("rollback_started"));
    let mut completed = service(3, Some("rollback_completed"));
    completed.update.as_mut().unwrap().message = String::from("rollback completed");

    let mut judge = Judge::of_service(Goal::NewSpec, START);
    assert_eq!(judge.observe(&started, &tasks, START).convergence, Pending);
    let status = judge.observe(&completed, &[], START);
    let (code, message) = Failure::Over(status.failure().unwrap().to_owned()).outcome();
    assert_eq!(code, std::process::ExitCode::from(1));
    let reason = "a task failed early (web.1: non-zero exit (3))";
    assert!(message.unwrap().contains(reason));
}

#[test]
fn a_job_is_done_when_so_many_have_succeeded() {
    let mut job = service(0, None);
    job.spec.mode = Mode::ReplicatedJob {
        concurrent: 1,
        total: 2,
    };
    job.completed = 1;
    assert_eq!(look(&job, &[]).convergence, Pending);
    job.completed = 2;
    assert_eq!(look(&job, &[]).convergence, Reached);
}

#[test]
fn what_ends_for_good_is_not_waited_for() {
    let over = |condition, state| {
        let (mut service, tasks) = (service(0, None), [task(state, "")]);
        service.spec.task.restart.condition = condition;
        let mut judge = Judge::of_service(Goal::NewSpec, START);
        let mut fails_at = |second| {
            let now = START + Duration::from_secs(second);
            judge.observe(&service, &tasks, now).failure().is_some()
        };
        assert!(!fails_at(2));
        fails_at(3)
    };
    assert!(over(RestartCondition::None, "complete"));
    assert!(over(RestartCondition::None, "failed"));
    assert!(over(RestartCondition::OnFailure, "complete"));
    assert!(!over(RestartCondition::OnFailure, "failed"));
    assert!(!over(RestartCondition::Any, "complete"));
    assert!(!over(RestartCondition::None, "running"));
}

fn look(service: &Service, tasks: &[Task]) -> Status {
    Judge::of_service(Goal::NewSpec, START).observe(service, tasks, START)
}

#[test]
fn a_global_job_with_a_task_that_has_failed_for_good_has_failed() {
    let mut job = Service {
        desired: 0,
        ..service(0, None)
    };
    (job.spec.mode, job.spec.task.restart.condition) = (Mode::GlobalJob, RestartCondition::None);
    let status = look(&job, &[task("failed", "non-zero exit (3)")]);
    assert!(status.failure().unwrap().contains("not started again"));
}

#[test]
fn a_job_fails_with_its_time_limit_whatever_its_restart_policy() {
    let mut job = service(0, None);
    (job.spec.mode, job.spec.task.restart.condition) = (Mode::GlobalJob, RestartCondition::Any);
    let mut stopped = task("running", api::RUN_TIMED_OUT);
    stopped.iteration = job.iteration;
    let tasks = [stopped];
    assert!(look(&job, &tasks).failure().unwrap().contains("time limit"));
    let in_stack = Judge::of_stack(None, START).observe(&job, &tasks, START);
    assert!(in_stack.failure().unwrap().contains("time limit"));
    job.iteration += 1;
    assert_eq!(look(&job, &tasks).failure(), None);
}

fn service(running: u64, update: Option<&str>) -> Service {
    let example = Service {
        schedule: None,
        ..Service::example()
    };
    let update = update.map(|state| api::cluster::UpdateStatus {
        state: state.to_owned(),
        ..example.update.clone().unwrap()
    });
    Service {
        running,
        update,
        ..example
    }
}

fn task(state: &str, error: &str) -> Task {
    Task {
        service: "web".to_owned(),
        state: state.to_owned(),
        error: error.to_owned(),
        ..Task::example()
    }
}
