//! Inputs and effects of the life cycle.

use std::time::Duration;

use api::RestartPolicy;
use control::TaskState;
use runtime::{Condition, Exit, Signal};

/// The properties of a workload that its life cycle depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Workload {
    pub(crate) owner: Owner,
    /// False for an attachment: a network namespace that other processes enter.
    pub(crate) has_process: bool,
}

/// The party that decides whether a workload runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// Managers. `known` is the last state that they have recorded.
    Task { known: TaskState },
    /// Users of this node. While one awaits the start, a failure is returned and not retried.
    Local { is_awaited: bool },
}

/// The owner's desired state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Request {
    /// Whether a prepared task may launch its process.
    pub(crate) may_start: bool,
    pub(crate) stop: Option<Stop>,
    /// The reason why the node cannot apply the workload's network.
    pub(crate) problem: Option<String>,
    /// Whether other tasks still run in its network namespace. It gets no signal until they have ended: a VPN that stops would
    /// give them the ordinary route.
    pub(crate) has_guests: bool,
}

/// A request to end for good. The defaults are those of the workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stop {
    /// The signal that asks the process to end.
    pub signal: Option<Signal>,
    /// Time until SIGKILL.
    pub grace: Option<Duration>,
}

impl Stop {
    /// SIGKILL at once.
    pub(crate) const KILL: Self = Self {
        signal: Some(Signal::KILL),
        grace: Some(Duration::ZERO),
    };
}

/// A process at its launch or adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) has_started: bool,
    pub(crate) has_ended: bool,
    pub(crate) has_check: bool,
    pub(crate) stop_signal: Signal,
    pub(crate) stop_grace: Duration,
}

/// An event for the life cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// The desired state has changed.
    Request(Request),
    /// A step that has no input of its own has succeeded.
    Done(Step),
    /// A step has failed for this reason.
    Failed(Step, String),
    /// [`Step::Launch`] has succeeded.
    Launched(Process),
    /// The result of the health check has changed.
    Health(Condition),
    /// The process has ended, or cannot be supervised.
    Exited { exit: Exit, is_oom: bool },
    /// [`Step::Clean`] has succeeded. Users can change the restart policy up to this moment.
    Cleaned(Restart),
}

/// All that a life cycle can do to the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Begins a step, whose result is an [`Input`].
    Run(Step),
    /// Begins health checks.
    CheckHealth,
    /// Ends health checks and all interruptible steps. They give no further input.
    Cancel,
    /// Sends a signal to the process.
    Signal(Signal),
    /// Informs the owner.
    Report(Status),
}

/// An operation that takes time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Checks the specification, and obtains attachments from managers.
    Admit,
    /// Creates the network namespace, and requests its addresses.
    CreateNamespace,
    /// Waits until the data plane has connected the namespace.
    AwaitAddresses,
    /// Fetches and extracts the image.
    PrepareImage,
    /// Creates the process. That of a standalone container is held, and the step lasts, until its release.
    Launch,
    /// Lets a held process run, once waiting clients are attached.
    Release,
    /// Ends a held process.
    Abort,
    /// Waits until the process has ended.
    AwaitExit,
    /// Waits until the other side has ended an attachment: managers for a container, the container for its task.
    AwaitRevocation,
    /// Takes the workload out of load balancing on all nodes.
    Drain,
    /// Removes process and network. It can be repeated.
    Clean,
}

impl Step {
    /// Whether [`Effect::Cancel`] ends it. An interrupted step must not go on creating what [`Self::Clean`] removes.
    pub(crate) const fn is_interruptible(self) -> bool {
        !matches!(
            self,
            Self::CreateNamespace | Self::Launch | Self::AwaitExit | Self::Clean
        )
    }
}

/// Progress of a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// An attempt to start has begun.
    Accepted,
    /// The namespace exists.
    Preparing,
    /// Only [`Request::may_start`] is missing.
    Ready,
    /// The process is being created.
    Starting,
    /// This netd has launched the process.
    Launched,
    /// A previous netd has.
    Adopted,
    /// It can serve, unless the node has this problem with it.
    Running { problem: Option<String> },
    /// Result of the health check.
    Health(Condition),
    /// The process is being stopped with this signal.
    Signalled(Signal),
    /// The attempt is over. Its files and addresses still exist.
    Cleaning(End),
    /// Nothing is left of the attempt, and another one follows.
    Restarting(End),
    /// Nothing is left, and nothing follows.
    Ended(End),
}

/// The outcome of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It was stopped while it had no running process.
    Cancelled,
    /// It could not be started, for this reason.
    Rejected(String),
    /// It had been started, and the node has no trace of its process.
    Lost,
    /// Its process has ended.
    Exited {
        exit: Exit,
        is_oom: bool,
        cause: Cause,
    },
}

/// The reason why a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The life cycle has sent no signal.
    Itself,
    Stopped,
    Unhealthy,
}

impl End {
    /// The end of a process that cannot be supervised.
    pub(super) const fn failed(reason: String) -> Self {
        Self::Exited {
            exit: Exit::Failed(reason),
            is_oom: false,
            cause: Cause::Itself,
        }
    }

    /// The exit code that Docker reports for a standalone container.
    pub(crate) fn code(&self) -> i32 {
        const NOT_STARTED: i32 = 127;
        const KILLED: i32 = 137;
        match self {
            Self::Cancelled | Self::Rejected(_) | Self::Lost => NOT_STARTED,
            Self::Exited { exit, .. } => exit.shell_code().unwrap_or(KILLED),
        }
    }
}

/// Restart policy of a standalone container. Managers replace tasks instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restart {
    pub(crate) policy: RestartPolicy,
    /// Limit of `on-failure`; 0 for none.
    pub(crate) max: u64,
    /// Restarts so far.
    pub(crate) count: u64,
}

impl Restart {
    /// Whether a restart follows an end with this code.
    pub(super) fn follows(self, code: Option<i32>) -> bool {
        match self.policy {
            RestartPolicy::No => false,
            RestartPolicy::OnFailure => {
                code.is_some_and(|it| it != 0) && (self.max == 0 || self.count < self.max)
            }
            RestartPolicy::Always | RestartPolicy::UnlessStopped => true,
        }
    }

    /// Whether netd, at its own start, starts a container that has no process. `code` is that of its last end.
    pub(crate) fn resumes(self, is_wanted: bool, code: Option<i32>) -> bool {
        match self.policy {
            // As in Docker, also one that a user has stopped.
            RestartPolicy::Always => code.is_some(),
            RestartPolicy::No | RestartPolicy::OnFailure | RestartPolicy::UnlessStopped => {
                is_wanted && self.follows(code)
            }
        }
    }
}
