//! The statuses that a node reports for its tasks.

use control::{TaskState, TaskStatus};
use runtime::Exit;

use crate::lifecycle::{Cause, End};

/// The error of a task that has exceeded its memory limit.
const OUT_OF_MEMORY: &str = "task: out of memory";

pub(super) fn status(state: TaskState, message: &str) -> TaskStatus {
    TaskStatus {
        state,
        message: message.to_owned(),
        ..TaskStatus::default()
    }
}

/// The status that makes a task critical in the catalog, though managers want it to run.
pub(super) fn stopping() -> TaskStatus {
    status(TaskState::Running, TaskStatus::STOPPING)
}

/// The final status of a task.
pub(super) fn ended(end: End) -> TaskStatus {
    let with_error = |state: TaskState, error| TaskStatus {
        error,
        ..status(state, state.as_str())
    };
    let failed = |error: &str| with_error(TaskState::Failed, error.to_owned());
    let (exit, is_oom, cause) = match end {
        End::Cancelled => return status(TaskState::Shutdown, "shutdown"),
        End::Rejected(error) => return with_error(TaskState::Rejected, error),
        End::Lost => return failed("nothing is left of it on its node"),
        End::Exited {
            exit,
            is_oom,
            cause,
        } => (exit, is_oom, cause),
    };
    let status = match (cause, &exit) {
        (Cause::Stopped, _) => status(TaskState::Shutdown, "shutdown"),
        (Cause::Unhealthy, _) => failed("unhealthy container"),
        (Cause::Itself, Exit::Code(0)) => status(TaskState::Complete, "finished"),
        (Cause::Itself, Exit::Failed(reason)) => failed(reason),
        (Cause::Itself, _) if is_oom => failed(OUT_OF_MEMORY),
        (Cause::Itself, _) => {
            let code = exit.shell_code().unwrap_or_default();
            failed(&format!("task: non-zero exit ({code})"))
        }
    };
    let exit = match exit {
        Exit::Code(code) => Some(code),
        Exit::Signal(signal) => Some(-signal),
        Exit::Failed(_) => None,
    };
    TaskStatus { exit, ..status }
}
