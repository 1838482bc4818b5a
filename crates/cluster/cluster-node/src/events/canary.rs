//! The steps of a canary, from two versions of its service.

use control::{Canary, CanaryState};
use model::spec::TaskSpec;

/// The step as a word, and the reason if the leader has aborted the canary. `task` is the service's task specification now.
pub(super) fn step<'a>(
    before: Option<&Canary>,
    now: Option<&'a Canary>,
    task: &TaskSpec,
) -> Option<(&'static str, &'a str)> {
    if now.is_some_and(|now| before.is_none_or(|before| before.started != now.started)) {
        return Some(("started", ""));
    }
    let before = before?;
    let was_open = before.state == CanaryState::Open;
    match now.map(|now| &now.state) {
        Some(CanaryState::Aborted(reason)) if before.has_tasks() => {
            Some(("aborted", reason.as_str()))
        }
        None | Some(CanaryState::Closing) if was_open && before.task == *task => {
            Some(("promoted", ""))
        }
        Some(CanaryState::Closing) if was_open => Some(("closed", "")),
        None if was_open => Some(("aborted", "")),
        None | Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use control::CanaryState::{Aborted, Closing, Open};
    use control::{CanarySettings, Time};

    use super::*;

    #[test]
    fn each_step_has_one_event() {
        let (stable, mut tried) = (TaskSpec::default(), TaskSpec::default());
        tried.force += 1;
        let canary = |state| Canary {
            task: tried.clone(),
            settings: CanarySettings {
                replicas: 1,
                share: 10,
                max_errors: None,
            },
            started: Time(1),
            state,
        };
        let failed = || Some(Aborted("failed".to_owned()));
        for (before, now, task, expected) in [
            (None, Some(Open), &stable, Some(("started", ""))),
            (Some(Open), Some(Open), &stable, None),
            (Some(Open), Some(Closing), &tried, Some(("promoted", ""))),
            (Some(Open), Some(Closing), &stable, Some(("closed", ""))),
            (Some(Open), None, &stable, Some(("aborted", ""))),
            (Some(Open), failed(), &stable, Some(("aborted", "failed"))),
            (failed(), failed(), &stable, None),
            (failed(), None, &stable, None),
            (Some(Closing), None, &tried, None),
        ] {
            let (before, now) = (before.map(canary), now.map(canary));
            assert_eq!(step(before.as_ref(), now.as_ref(), task), expected);
        }
    }
}
