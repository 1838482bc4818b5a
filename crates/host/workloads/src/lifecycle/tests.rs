//! A seeded simulation of one workload. Each run is repeated with a restart of netd at each of its steps.

use api::RestartPolicy;
use gossip::Rng;

use super::*;

/// Steps with random faults and requests. A stop follows them.
const RANDOM_STEPS: usize = 90;
/// Steps within which that stop has to end the workload.
const FINAL_STEPS: usize = 300;

const TASK: Workload = Workload {
    owner: Owner::Task {
        known: TaskState::Assigned,
    },
    has_process: true,
};
const PROCESS: Process = Process {
    has_started: true,
    has_ended: false,
    has_check: false,
    stop_signal: Signal::TERM,
    stop_grace: Duration::from_secs(10),
};

#[test]
fn a_restart_of_netd_at_any_step_breaks_no_invariant() {
    let mut launches = 0;
    let seeds = tier::quick_or_full(50, 300);
    for seed in 0..seeds {
        for crash in 0..RANDOM_STEPS + 30 {
            launches += World::new(seed, crash).run();
        }
    }
    assert!(
        u64::try_from(launches).unwrap() > 10_000 * seeds / 300,
        "only {launches} runs have come as far as a process"
    );
}

#[test]
fn a_problem_rejects_a_task_that_waits_for_its_addresses() {
    let now = Instant::now();
    let mut life = Lifecycle::start(TASK, Request::default(), now);
    life.handle_input(Input::Done(Step::Admit), now);
    life.handle_input(Input::Done(Step::CreateNamespace), now);
    life.handle_input(problem(Some("map full")), now);
    life.handle_input(Input::Cleaned(Restart::default()), now);
    let end = Status::Ended(End::Rejected("map full".to_owned()));
    assert_eq!(effects(&mut life).last(), Some(&Effect::Report(end)));
}

#[test]
fn a_running_task_reports_a_problem_while_it_lasts() {
    let now = Instant::now();
    let mut life = Lifecycle::adopt(TASK, Request::default(), Ok(PROCESS), now);
    effects(&mut life);
    for text in [Some("map full"), None] {
        life.handle_input(problem(text), now);
        let problem = text.map(str::to_owned);
        assert_eq!(
            effects(&mut life),
            [Effect::Report(Status::Running { problem })]
        );
    }
}

#[test]
fn restarts_back_off_until_a_run_is_steady() {
    let owner = Owner::Local { is_awaited: false };
    let restart = Restart {
        policy: RestartPolicy::Always,
        ..Restart::default()
    };
    let mut now = Instant::now();
    let mut life = Lifecycle::start(Workload { owner, ..TASK }, Request::default(), now);
    let delays = [0, 0, 0, 10, 0].map(|seconds| {
        now += Duration::from_secs(seconds);
        life.handle_input(Input::Failed(Step::Admit, String::new()), now);
        life.handle_input(Input::Cleaned(restart), now);
        let delay = life.poll_timeout().unwrap() - now;
        now += delay;
        life.handle_timeout(now);
        delay.as_millis()
    });
    assert_eq!(delays, [100, 200, 400, 100, 200]);
}

fn problem(text: Option<&str>) -> Input {
    let problem = text.map(str::to_owned);
    Input::Request(Request {
        problem,
        ..Request::default()
    })
}

fn effects(life: &mut Lifecycle) -> Vec<Effect> {
    std::iter::from_fn(|| life.poll_effect()).collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Shim {
    Held,
    Running,
    Ended(Exit),
}

/// The host, the owner, and one netd.
#[derive(Debug)]
struct World {
    /// Seed, and the step of the restart.
    case: (u64, usize),
    rng: Rng,
    now: Instant,
    has_faults: bool,
    /// With the state that managers have recorded.
    workload: Workload,
    request: Request,
    restart: Restart,
    last_code: Option<i32>,
    has_check: bool,
    shim: Option<Shim>,
    has_namespace: bool,
    launches: usize,
    netd: Netd,
}

/// All that a restart loses.
#[derive(Debug, Default)]
struct Netd {
    life: Option<Lifecycle>,
    jobs: Vec<Step>,
    is_checking: bool,
    has_addresses: bool,
    may_launch: bool,
    reported: TaskState,
}

impl World {
    fn new(seed: u64, crash: usize) -> Self {
        use RestartPolicy::{Always, No, OnFailure, UnlessStopped};
        let mut rng = Rng::new(seed);
        let local = Workload {
            owner: Owner::Local { is_awaited: true },
            ..TASK
        };
        let attachment = Workload {
            has_process: false,
            ..TASK
        };
        let policy = [No, OnFailure, Always, UnlessStopped][rng.below(4)];
        Self {
            case: (seed, crash),
            now: Instant::now(),
            has_faults: true,
            workload: [TASK, TASK, local, local, attachment][rng.below(5)],
            request: Request {
                may_start: !rng.once_in(4),
                ..Request::default()
            },
            restart: Restart {
                policy,
                max: 2,
                count: 0,
            },
            last_code: None,
            has_check: rng.once_in(2),
            shim: None,
            has_namespace: false,
            launches: 0,
            netd: Netd::default(),
            rng,
        }
    }

    /// Returns the number of launches.
    fn run(mut self) -> usize {
        self.begin();
        for step in 0..RANDOM_STEPS + FINAL_STEPS {
            self.has_faults = step < RANDOM_STEPS;
            if step == self.case.1 || (self.has_faults && self.rng.once_in(200)) {
                self.restart_netd();
            }
            match self.netd.life.as_mut().and_then(Lifecycle::poll_effect) {
                Some(effect) => self.execute(effect),
                None => self.act(),
            }
        }
        assert!(self.netd.life.is_none(), "a stop was lost: {self:#?}");
        assert!(
            self.shim.is_none() && !self.has_namespace,
            "something is left: {self:#?}"
        );
        self.launches
    }

    fn begin(&mut self) {
        let has_started =
            matches!(self.workload.owner, Owner::Task { known } if known >= TaskState::Starting);
        self.netd.may_launch = !has_started && self.request.stop.is_none();
        self.netd.life = Some(Lifecycle::start(
            self.workload,
            self.request.clone(),
            self.now,
        ));
    }

    /// Does as `Worker::follow` and `Containers::start`.
    fn restart_netd(&mut self) {
        self.netd = Netd::default();
        if let Owner::Local { is_awaited } = &mut self.workload.owner {
            *is_awaited = false;
        }
        let is_wanted = self.request.stop.is_none();
        match self.workload.owner {
            Owner::Task { known } if known.has_ended() => {
                self.netd.life = Some(Lifecycle::discard(String::new(), self.now));
            }
            Owner::Task { .. } | Owner::Local { .. } if self.shim.is_some() => {
                let (request, process) = (self.request.clone(), Ok(self.process()));
                self.netd.life = Some(Lifecycle::adopt(self.workload, request, process, self.now));
                self.netd.reported = TaskState::Starting;
            }
            Owner::Task { .. } => self.begin(),
            Owner::Local { .. } => {
                self.has_namespace = false;
                if self.restart.resumes(is_wanted, self.last_code) {
                    assert!(is_wanted || self.restart.policy == RestartPolicy::Always);
                    self.request.stop = None;
                    self.begin();
                }
            }
        }
    }

    fn process(&self) -> Process {
        Process {
            has_started: self.shim != Some(Shim::Held),
            has_ended: matches!(self.shim, Some(Shim::Ended(_))),
            has_check: self.has_check,
            ..PROCESS
        }
    }

    fn is_local(&self) -> bool {
        matches!(self.workload.owner, Owner::Local { .. })
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Run(step) => self.begin_step(step),
            Effect::CheckHealth => self.netd.is_checking = true,
            Effect::Cancel => {
                self.netd.is_checking = false;
                self.netd.jobs.retain(|it| !it.is_interruptible());
            }
            // Some processes ignore other signals.
            Effect::Signal(signal) if signal == Signal::KILL || self.rng.once_in(2) => {
                self.exit(Exit::Signal(signal.number().into()));
            }
            Effect::Signal(_) => {}
            Effect::Report(status) => self.report(&status),
        }
    }

    fn begin_step(&mut self, step: Step) {
        let is_creating = |it: &Step| matches!(it, Step::CreateNamespace | Step::Launch);
        if step == Step::Launch {
            assert!(self.shim.is_none(), "two processes: {self:#?}");
            assert!(
                self.netd.may_launch,
                "a launch after a stop, or a second one of a task: {self:#?}"
            );
            assert!(
                self.is_local() || (self.netd.has_addresses && self.request.may_start),
                "{self:#?}"
            );
            self.shim = Some(if self.is_local() {
                Shim::Held
            } else {
                Shim::Running
            });
            self.netd.may_launch = self.is_local();
            self.launches += 1;
        }
        assert!(
            step != Step::Release || self.netd.has_addresses,
            "it runs without addresses: {self:#?}"
        );
        assert!(
            step != Step::Clean || !self.netd.jobs.iter().any(is_creating),
            "{self:#?}"
        );
        self.has_namespace |= step == Step::CreateNamespace;
        self.netd.jobs.push(step);
    }

    fn report(&mut self, status: &Status) {
        let state = match status {
            Status::Accepted => TaskState::Accepted,
            Status::Preparing => TaskState::Preparing,
            Status::Ready => TaskState::Ready,
            Status::Starting => TaskState::Starting,
            Status::Running { .. } => TaskState::Running,
            Status::Launched | Status::Adopted => return self.last_code = None,
            Status::Health(_) | Status::Signalled(_) => return,
            Status::Cleaning(end) => return self.last_code = Some(end.code()),
            Status::Restarting(_) | Status::Ended(_) => TaskState::Shutdown,
        };
        assert!(
            state >= self.netd.reported,
            "{status:?} goes back: {self:#?}"
        );
        assert!(
            !state.has_ended() || (self.shim.is_none() && !self.has_namespace),
            "an early end: {self:#?}"
        );
        self.netd.reported = state;
        // Reports get lost.
        if let Owner::Task { known } = &mut self.workload.owner
            && !self.rng.once_in(4)
        {
            *known = state.max(*known);
        }
        if let Status::Restarting(_) = status {
            assert!(self.is_local() && self.request.stop.is_none(), "{self:#?}");
            self.restart.count += 1;
            self.netd.reported = TaskState::New;
            self.netd.has_addresses = false;
            self.netd.may_launch = true;
        }
    }

    fn exit(&mut self, exit: Exit) {
        if matches!(self.shim, Some(Shim::Held | Shim::Running)) {
            self.shim = Some(Shim::Ended(exit));
        }
    }

    /// Lets the owner, the process, the clock or a job do something.
    fn act(&mut self) {
        self.netd.life.take_if(|it| it.has_ended());
        let choice = self.rng.below(if self.has_faults { 60 } else { 4 });
        let input = match choice {
            _ if !self.has_faults && self.request.stop.is_none() => {
                Some(self.stop(Stop::default()))
            }
            0 | 4..=8 => return self.tick(),
            9 => {
                let stop = if self.rng.once_in(2) {
                    Stop::KILL
                } else {
                    Stop::default()
                };
                Some(self.stop(stop))
            }
            10..=13 => {
                self.request.may_start = true;
                let has_problem = !self.is_local() && self.rng.once_in(4);
                self.request.problem = has_problem.then(|| "map full".to_owned());
                Some(Input::Request(self.request.clone()))
            }
            14..=18 if self.shim == Some(Shim::Running) => {
                return self.exit(Exit::Code(choice.is_multiple_of(2).into()));
            }
            19..=21 if self.netd.is_checking => Some(Input::Health(Condition::Healthy)),
            22 if self.netd.is_checking => Some(Input::Health(Condition::Unhealthy)),
            _ => self.finish_job(),
        };
        if let Some((life, input)) = self.netd.life.as_mut().zip(input) {
            life.handle_input(input, self.now);
        }
    }

    fn stop(&mut self, stop: Stop) -> Input {
        self.request.stop = Some(stop);
        self.netd.may_launch = false;
        Input::Request(self.request.clone())
    }

    fn tick(&mut self) {
        self.now += Duration::from_secs(4);
        if let Some(life) = &mut self.netd.life {
            life.handle_timeout(self.now);
        }
    }

    /// Ends a random job, if it can end now.
    fn finish_job(&mut self) -> Option<Input> {
        let index = self.rng.below(self.netd.jobs.len().max(1));
        let step = *self.netd.jobs.get(index)?;
        let is_fault = self.has_faults && self.rng.once_in(25);
        let input = match (step, self.shim.clone()) {
            (Step::AwaitExit, Some(Shim::Ended(exit))) => Input::Exited {
                exit,
                is_oom: false,
            },
            (Step::AwaitRevocation, _) if is_fault => Input::Done(step),
            (Step::AwaitExit | Step::AwaitRevocation, _) => return None,
            (Step::Drain, _) => Input::Done(step),
            (Step::Abort, _) => {
                self.exit(Exit::Signal(9));
                Input::Done(step)
            }
            _ if is_fault => Input::Failed(step, "fault".to_owned()),
            (Step::Launch, Some(Shim::Held)) => return None,
            (Step::Launch, _) => Input::Launched(self.process()),
            (Step::Release, Some(Shim::Held)) => {
                self.shim = Some(Shim::Running);
                Input::Done(step)
            }
            (Step::Clean, _) => {
                (self.shim, self.has_namespace) = (None, false);
                Input::Cleaned(self.restart)
            }
            _ => Input::Done(step),
        };
        self.netd.has_addresses |= input == Input::Done(Step::AwaitAddresses);
        self.netd.jobs.remove(index);
        Some(input)
    }
}
