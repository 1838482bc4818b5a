//! The life cycle of a workload: a task, or a container that belongs to this node alone.
//!
//! ```text
//! Admitting ─► CreatingNamespace ─► Preparing ─► Ready ─► Launching ─► Running ─► Draining ─► Stopping
//!     ▲            a stop or a failure in any phase leads to Cleaning     ▲ adopt                │
//!     └──────────── Backoff ◄── restart policy ── Cleaning ◄─────────────────────────────────────┘
//!                                                    └─► Ended
//! ```
//!
//! [`Lifecycle`] decides and does no I/O: it takes [`Input`]s and the time, and queues [`Effect`]s, which
//! [`driver`] executes. It stores nothing: the next netd adopts the process that it finds, or starts anew.

pub(crate) mod defaults;
pub(crate) mod driver;
mod protocol;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use control::TaskState;
use runtime::{Condition, Exit, Signal};

pub use protocol::Stop;
pub(crate) use protocol::{
    Cause, Effect, End, Input, Owner, Process, Request, Restart, Status, Step, Workload,
};

/// Time between two attempts to remove the remains of a workload.
const CLEAN_RETRY: Duration = Duration::from_secs(5);
/// Delay of the first restart. It doubles with each further one.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// A run of this length resets the delay.
const STEADY: Duration = Duration::from_secs(10);
/// Longer grace periods mean "forever", and could overflow the clock.
const MAX_GRACE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// State machine of one workload, from its admission to its last end.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    workload: Workload,
    request: Request,
    phase: Phase,
    /// Start of the current attempt.
    begun: Instant,
    backoff: Duration,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    Admitting,
    CreatingNamespace,
    Preparing {
        has_addresses: bool,
        has_image: bool,
    },
    /// Waits for [`Request::may_start`].
    Ready,
    /// A held process has been created, and does not run until [`Step::Release`].
    Launching {
        is_held: bool,
    },
    /// Waits for the launch to return: it cannot be interrupted.
    Aborting(End),
    /// A workload without a process has its addresses.
    Attached,
    Running {
        process: Process,
        /// Whether [`Status::Running`] has been reported.
        is_serving: bool,
    },
    Draining(Process),
    /// Is to stop as soon as [`Request::has_guests`] ends.
    AwaitingGuests(Process, Cause),
    Stopping {
        cause: Cause,
        /// `None` once SIGKILL has been sent.
        kill_at: Option<Instant>,
    },
    Cleaning {
        end: End,
        retry_at: Option<Instant>,
    },
    Backoff {
        until: Instant,
    },
    Ended,
}

impl Lifecycle {
    /// Starts a workload that has no process on this node.
    pub(crate) fn start(workload: Workload, request: Request, now: Instant) -> Self {
        let mut life = Self::new(workload, request, now);
        let has_started =
            matches!(workload.owner, Owner::Task { known } if known >= TaskState::Starting);
        if has_started && workload.has_process {
            // A task runs at most once. A namespace without a process is as good when it is made anew.
            life.clean(End::Lost);
        } else {
            life.admit(now);
            life.advance(now);
        }
        life
    }

    /// Continues with a process that a previous netd has launched.
    pub(crate) fn adopt(
        workload: Workload,
        request: Request,
        process: Result<Process, String>,
        now: Instant,
    ) -> Self {
        let mut life = Self::new(workload, request, now);
        match process {
            Ok(process) => {
                life.report(Status::Adopted);
                life.supervise(process);
                if life.is_local() && !process.has_started {
                    // It is still held, and its release was lost with the previous netd.
                    life.effects.push_back(Effect::Signal(Signal::KILL));
                }
            }
            Err(reason) => life.clean(End::failed(reason)),
        }
        life.advance(now);
        life
    }

    /// Removes the remains of a task that is not in the assignment.
    pub(crate) fn discard(reason: String, now: Instant) -> Self {
        let owner = Owner::Task {
            known: TaskState::New,
        };
        let workload = Workload {
            owner,
            has_process: true,
        };
        let mut life = Self::new(workload, Request::default(), now);
        life.clean(End::Rejected(reason));
        life
    }

    const fn new(workload: Workload, request: Request, now: Instant) -> Self {
        Self {
            workload,
            request,
            phase: Phase::Admitting,
            begun: now,
            backoff: MIN_BACKOFF,
            effects: VecDeque::new(),
        }
    }

    /// Takes an input. One that does not belong to the current phase is late, and is ignored.
    pub(crate) fn handle_input(&mut self, input: Input, now: Instant) {
        match input {
            Input::Request(request) => self.update(request),
            Input::Done(step) => self.step_done(step, now),
            Input::Failed(step, reason) => self.step_failed(step, reason, now),
            Input::Launched(process) => self.launched(process),
            Input::Health(condition) => self.health_changed(condition, now),
            Input::Exited { exit, is_oom } => self.exited(exit, is_oom),
            Input::Cleaned(restart) => self.cleaned(restart, now),
        }
        self.advance(now);
    }

    /// Acts on the time of [`Self::poll_timeout`], if it has come.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        if let Phase::Stopping { cause, .. } = self.phase {
            self.signal(cause, Signal::KILL, now);
        } else if let Phase::Cleaning { retry_at, .. } = &mut self.phase {
            *retry_at = None;
            self.run(Step::Clean);
        } else {
            self.admit(now);
        }
    }

    /// The time at which [`Self::handle_timeout`] is due.
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        if let Phase::Stopping { kill_at: due, .. } | Phase::Cleaning { retry_at: due, .. } =
            self.phase
        {
            due
        } else if let Phase::Backoff { until } = self.phase {
            Some(until)
        } else {
            None
        }
    }

    /// The next effect. Effects are executed in order.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Whether no further effect will be queued.
    pub(crate) fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    fn update(&mut self, request: Request) {
        let is_new_problem = request.problem != self.request.problem;
        // A stop cannot be taken back.
        let stop = request.stop.or(self.request.stop);
        self.request = Request { stop, ..request };
        let is_serving = matches!(
            self.phase,
            Phase::Attached
                | Phase::Running {
                    is_serving: true,
                    ..
                }
        );
        if is_new_problem && is_serving {
            self.report_running();
        }
    }

    fn step_done(&mut self, step: Step, now: Instant) {
        match (&mut self.phase, step) {
            (Phase::Admitting, Step::Admit) => {
                self.phase = Phase::CreatingNamespace;
                self.run(Step::CreateNamespace);
            }
            (Phase::CreatingNamespace, Step::CreateNamespace) => {
                self.phase = Phase::Preparing {
                    has_addresses: false,
                    has_image: false,
                };
                self.report(Status::Preparing);
                self.run(Step::AwaitAddresses);
                self.run(Step::PrepareImage);
            }
            (Phase::Preparing { has_addresses, .. }, Step::AwaitAddresses) => *has_addresses = true,
            (Phase::Preparing { has_image, .. }, Step::PrepareImage) => *has_image = true,
            (Phase::Launching { .. }, Step::AwaitAddresses) => self.run(Step::Release),
            (Phase::Launching { is_held }, Step::Release) => *is_held = false,
            (Phase::Attached, Step::AwaitRevocation) => self.clean(End::Cancelled),
            // Unlike a requested stop, this leaves the restart policy in force.
            (&mut Phase::Running { process, .. }, Step::AwaitRevocation)
            | (&mut Phase::Draining(process), Step::Drain) => {
                self.stop(process, Cause::Stopped, now)
            }
            _ => {}
        }
    }

    fn step_failed(&mut self, step: Step, reason: String, now: Instant) {
        match (&mut self.phase, step) {
            (Phase::Cleaning { retry_at, .. }, Step::Clean) => *retry_at = Some(now + CLEAN_RETRY),
            (Phase::Aborting(end), Step::Launch) => {
                let end = end.clone();
                self.clean(end);
            }
            (Phase::Launching { .. }, Step::AwaitAddresses | Step::Release) => {
                self.abort(End::Rejected(reason));
            }
            (Phase::Admitting | Phase::CreatingNamespace | Phase::Preparing { .. }, _)
            | (Phase::Launching { .. }, Step::Launch) => self.clean(End::Rejected(reason)),
            _ => {}
        }
    }

    /// Makes the transitions that depend on the request.
    fn advance(&mut self, now: Instant) {
        match (&self.phase, self.request.stop) {
            (
                Phase::Admitting | Phase::Preparing { .. } | Phase::Ready | Phase::Attached,
                Some(_),
            ) => {
                self.clean(End::Cancelled);
            }
            (Phase::Launching { is_held: true }, Some(_)) => self.abort(End::Cancelled),
            // A process that has ended gets no signal.
            (&Phase::Running { process, .. }, Some(_)) if !process.has_ended => {
                self.phase = Phase::Draining(process);
                self.effects.push_back(Effect::Cancel);
                self.run(Step::Drain);
            }
            (
                &Phase::Stopping {
                    cause,
                    kill_at: Some(_),
                },
                Some(stop),
            ) if stop.signal == Some(Signal::KILL) => {
                self.signal(cause, Signal::KILL, now);
            }
            (&Phase::AwaitingGuests(process, cause), _) => self.stop(process, cause, now),
            (Phase::Backoff { .. }, Some(_)) => self.finish(End::Cancelled),
            (
                &Phase::Preparing {
                    has_addresses,
                    has_image,
                },
                None,
            ) => self.prepare(has_addresses, has_image),
            _ => {}
        }
        if self.phase == Phase::Ready && self.request.may_start {
            self.launch();
        }
    }

    fn admit(&mut self, now: Instant) {
        self.phase = Phase::Admitting;
        self.begun = now;
        self.report(Status::Accepted);
        self.run(Step::Admit);
    }

    fn prepare(&mut self, has_addresses: bool, has_image: bool) {
        if let Some(problem) = self.request.problem.clone().filter(|_| !has_addresses) {
            self.clean(End::Rejected(problem));
        } else if has_image && self.is_local() {
            // A user waits: the process is created while the data plane connects it.
            self.launch();
            if has_addresses {
                self.run(Step::Release);
            }
        } else if has_addresses && !self.workload.has_process {
            self.phase = Phase::Attached;
            self.report_running();
            self.run(Step::AwaitRevocation);
        } else if has_addresses && has_image {
            self.phase = Phase::Ready;
            self.report(Status::Ready);
        }
    }

    fn launch(&mut self) {
        let is_held = self.is_local();
        self.phase = Phase::Launching { is_held };
        self.report(Status::Starting);
        self.run(Step::Launch);
    }

    fn abort(&mut self, end: End) {
        self.phase = Phase::Aborting(end);
        self.effects.push_back(Effect::Cancel);
        self.run(Step::Abort);
    }

    fn launched(&mut self, process: Process) {
        if let Phase::Aborting(end) = &self.phase {
            return self.clean(end.clone());
        }
        // From here on the restart policy also applies to a start that fails.
        if let Owner::Local { is_awaited } = &mut self.workload.owner {
            *is_awaited = false;
        }
        self.effects.push_back(Effect::Cancel);
        self.report(Status::Launched);
        self.supervise(process);
    }

    fn supervise(&mut self, process: Process) {
        // A task that served under the previous netd stays in its service until a check fails.
        let known = TaskState::Running;
        let is_serving = !process.has_ended
            && (!process.has_check || self.workload.owner == Owner::Task { known });
        self.phase = Phase::Running {
            process,
            is_serving,
        };
        if is_serving {
            self.report_running();
        }
        self.run(Step::AwaitExit);
        self.run(Step::AwaitRevocation);
        if process.has_check {
            self.report(Status::Health(Condition::Starting));
            self.effects.push_back(Effect::CheckHealth);
        }
    }

    fn health_changed(&mut self, condition: Condition, now: Instant) {
        let Phase::Running { process, .. } = self.phase else {
            return;
        };
        self.report(Status::Health(condition));
        if condition == Condition::Healthy {
            let is_serving = true;
            self.phase = Phase::Running {
                process,
                is_serving,
            };
            self.report_running();
        } else if condition == Condition::Unhealthy && !self.is_local() {
            // Its service replaces a task. As in Docker, a standalone container keeps running.
            self.stop(process, Cause::Unhealthy, now);
        }
    }

    fn stop(&mut self, process: Process, cause: Cause, now: Instant) {
        if self.request.has_guests {
            self.phase = Phase::AwaitingGuests(process, cause);
            return;
        }
        let stop = self.request.stop.unwrap_or_default();
        let grace = stop.grace.unwrap_or(process.stop_grace);
        self.effects.push_back(Effect::Cancel);
        let signal = stop.signal.unwrap_or(process.stop_signal);
        self.signal(cause, signal, now + grace.min(MAX_GRACE));
    }

    /// Sends a signal. Unless that is SIGKILL, SIGKILL follows at `kill_at`.
    fn signal(&mut self, cause: Cause, signal: Signal, kill_at: Instant) {
        let kill_at = (signal != Signal::KILL).then_some(kill_at);
        self.phase = Phase::Stopping { cause, kill_at };
        self.report(Status::Signalled(signal));
        self.effects.push_back(Effect::Signal(signal));
    }

    fn exited(&mut self, exit: Exit, is_oom: bool) {
        let cause =
            if let Phase::Stopping { cause, .. } | Phase::AwaitingGuests(_, cause) = self.phase {
                cause
            } else if let Phase::Running { .. } | Phase::Draining(_) = self.phase {
                Cause::Itself
            } else {
                return;
            };
        self.clean(End::Exited {
            exit,
            is_oom,
            cause,
        });
    }

    fn clean(&mut self, end: End) {
        self.effects.push_back(Effect::Cancel);
        self.report(Status::Cleaning(end.clone()));
        self.run(Step::Clean);
        let retry_at = None;
        self.phase = Phase::Cleaning { end, retry_at };
    }

    fn cleaned(&mut self, restart: Restart, now: Instant) {
        let Phase::Cleaning { end, .. } = self.phase.clone() else {
            return;
        };
        let may_restart = self.workload.owner == Owner::Local { is_awaited: false };
        if !may_restart || self.request.stop.is_some() || !restart.follows(Some(end.code())) {
            return self.finish(end);
        }
        if now.duration_since(self.begun) >= STEADY {
            self.backoff = MIN_BACKOFF;
        }
        let until = now + self.backoff;
        self.phase = Phase::Backoff { until };
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
        self.report(Status::Restarting(end));
    }

    fn finish(&mut self, end: End) {
        self.phase = Phase::Ended;
        self.report(Status::Ended(end));
    }

    const fn is_local(&self) -> bool {
        matches!(self.workload.owner, Owner::Local { .. })
    }

    fn run(&mut self, step: Step) {
        self.effects.push_back(Effect::Run(step));
    }

    fn report_running(&mut self) {
        let problem = self.request.problem.clone();
        self.report(Status::Running { problem });
    }

    fn report(&mut self, status: Status) {
        self.effects.push_back(Effect::Report(status));
    }
}

#[cfg(test)]
mod tests;
