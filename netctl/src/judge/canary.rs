//! The verdict on a canary that has been started or changed.

use api::cluster::{CanaryState, Service, Task};

use super::Convergence;
use super::state::{describe, is_wanted};

/// Whether the tasks of a service's canary run, and a line of progress.
pub(crate) fn judge_canary(service: &Service, tasks: &[Task]) -> (Convergence, String) {
    let name = &service.name;
    let Some(canary) = &service.canary else {
        let reason =
            format!("the canary of {name} has been removed: see `netctl events --service {name}`");
        return (
            Convergence::Failed(reason),
            format!("canary of {name}: removed"),
        );
    };
    let (running, replicas) = (canary.running, canary.replicas);
    let convergence = match canary.state {
        CanaryState::Open if running == replicas => Convergence::Reached,
        CanaryState::Open => Convergence::Pending,
        CanaryState::Closing => Convergence::Failed(format!(
            "an update of {name} has closed its canary: see `netctl service ps {name}`"
        )),
        CanaryState::Aborted => Convergence::Failed(format!(
            "the canary of {name} is aborted: {}; see `netctl service ps {name}`",
            canary.reason
        )),
    };
    let mut own = tasks.iter().filter(|task| task.is_canary());
    let delayed = own.find(|task| is_wanted(task) && !task.error.is_empty());
    let delay = delayed.map_or_else(String::new, |task| format!("; {}", describe(task)));
    let text = format!("canary of {name}: {running} of {replicas} tasks run{delay}");
    (convergence, text)
}

#[cfg(test)]
mod tests {
    use api::cluster::Canary;

    use super::*;
    use crate::output::Shown as _;

    #[test]
    fn a_canary_has_converged_when_it_is_open_with_all_its_tasks() {
        let verdict = |state, running| judge_canary(&service(state, running), &[]).0;
        assert_eq!(verdict(CanaryState::Open, 2), Convergence::Reached);
        assert_eq!(verdict(CanaryState::Open, 1), Convergence::Pending);
        assert_eq!(verdict(CanaryState::Open, 3), Convergence::Pending);
        let reason = "the canary of web is aborted: a task has failed; see `netctl service ps web`";
        assert_eq!(
            verdict(CanaryState::Aborted, 0),
            Convergence::Failed(reason.to_owned())
        );
        assert!(matches!(
            verdict(CanaryState::Closing, 2),
            Convergence::Failed(_)
        ));
    }

    #[test]
    fn only_a_task_of_the_canary_explains_a_delay() {
        let task = |name: &str| Task {
            name: name.to_owned(),
            node: String::new(),
            state: "pending".to_owned(),
            error: "no suitable node".to_owned(),
            ..Task::example()
        };
        let tasks = [task("web.1"), task("web.canary-2")];
        assert_eq!(
            judge_canary(&service(CanaryState::Open, 1), &tasks).1,
            "canary of web: 1 of 2 tasks run; web.canary-2 is pending: no suitable node"
        );
    }

    fn service(state: CanaryState, running: u64) -> Service {
        let canary = Canary {
            state,
            running,
            replicas: 2,
            reason: "a task has failed".to_owned(),
            ..Canary::example()
        };
        Service {
            canary: Some(Box::new(canary)),
            ..Service::example()
        }
    }
}
