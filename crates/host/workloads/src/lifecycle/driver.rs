//! Executes the effects of a [`Lifecycle`], and feeds their results back.
//!
//! Processes are handled here, in the same way for all workloads. Networks, images and reports differ
//! between tasks and standalone containers, and are behind [`Steps`].

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use dataplane::ShortGrace;
use model::{Id, chain, spec};
use runtime::{Executor, Exit, HealthCheck, Root, Running, Signal};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, sleep_until, timeout};
use tracing::warn;

use super::{Effect, Input, Lifecycle, Process, Request, Restart, Status, Step, defaults};
use crate::host::lock;
use crate::images::Reservation;
use agent::State;

/// Timeout for a workload's network.
pub(crate) const ATTACH_TIMEOUT: Duration = Duration::from_secs(30);
/// Further time while the data plane starts: the verifier can take long on a busy or emulated machine.
const DATAPLANE_TIMEOUT: Duration = Duration::from_secs(90);
/// Polling interval while a user waits.
pub(crate) const POLL: Duration = Duration::from_millis(5);

/// An extracted image. The reservation protects it until a process uses it.
pub(crate) type Image = (Root, Option<Reservation>);

/// The owner's side of each [`Step`].
pub(crate) trait Steps: Send + Sync + 'static {
    fn id(&self) -> Id;
    fn executor(&self) -> &Executor;
    /// The source of health check, stop signal and grace period.
    fn spec(&self) -> spec::Process;
    fn admit(&self) -> impl Future<Output = Result<()>> + Send;
    fn create_namespace(&self) -> impl Future<Output = Result<()>> + Send;
    fn await_addresses(&self) -> impl Future<Output = Result<()>> + Send;
    /// `None` without a container.
    fn prepare_image(&self) -> impl Future<Output = Result<Option<Image>>> + Send;
    /// Creates the process with [`Executor::start`].
    fn launch(&self, root: Option<Root>) -> impl Future<Output = Result<Running>> + Send;
    /// Returns when all clients that wait for a held process are attached to it.
    fn await_clients(&self, _running: &Running) -> impl Future<Output = ()> + Send {
        async {}
    }
    fn await_revocation(&self) -> impl Future<Output = ()> + Send;
    fn drain(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// The first part of [`Step::Clean`]. Until it succeeds, the process's directory stays.
    fn keep_files(&self) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }
    /// The last part of [`Step::Clean`], after the process.
    fn remove_network(&self) -> impl Future<Output = Result<()>> + Send;
    fn restart(&self) -> Restart {
        Restart::default()
    }
    /// The kernel has killed a process other than the first.
    fn note_oom_kill(&self);
    /// The life cycle does not go on until this returns.
    fn report(&self, status: Status) -> impl Future<Output = ()> + Send;
}

/// Runs a life cycle to its end. Dropping the future leaves process and network as they are.
pub(crate) async fn drive(
    mut life: Lifecycle,
    steps: impl Steps,
    mut requests: watch::Receiver<Request>,
) {
    let mut driver = Driver {
        steps: Arc::new(steps),
        image: Arc::default(),
        jobs: JoinSet::new(),
        interruptible: JoinSet::new(),
        check: None,
    };
    loop {
        while let Some(effect) = life.poll_effect() {
            if let Err(error) = driver.execute(effect).await {
                life.handle_input(lost(error), Instant::now());
            }
        }
        if life.has_ended() {
            return;
        }
        let due = life.poll_timeout().map(|due| sleep_until(due.into()));
        let input = tokio::select! {
            // An exit comes before a stop: a process that has ended gets no signal.
            biased;
            Some(input) = driver.jobs.join_next() => joined(input),
            Ok(()) = requests.changed() => Input::Request(requests.borrow_and_update().clone()),
            Some(input) = driver.interruptible.join_next() => joined(input),
            condition = or_pending(driver.check.as_mut().map(HealthCheck::changed)) => Input::Health(condition),
            () = or_pending(due) => {
                life.handle_timeout(Instant::now());
                continue;
            }
        };
        life.handle_input(input, Instant::now());
    }
}

struct Driver<S> {
    steps: Arc<S>,
    /// Passed from the job that prepares it to the one that launches.
    image: Arc<Mutex<Option<Image>>>,
    jobs: JoinSet<Input>,
    interruptible: JoinSet<Input>,
    check: Option<HealthCheck>,
}

impl<S: Steps> Driver<S> {
    async fn execute(&mut self, effect: Effect) -> Result<()> {
        let steps = &*self.steps;
        match effect {
            Effect::Run(step) => {
                let (steps, image) = (self.steps.clone(), self.image.clone());
                let jobs = if step.is_interruptible() {
                    &mut self.interruptible
                } else {
                    &mut self.jobs
                };
                jobs.spawn(async move {
                    let result = run(step, &*steps, &image).await;
                    result.unwrap_or_else(|error| Input::Failed(step, chain(&*error)))
                });
            }
            Effect::CheckHealth => {
                let running = process(steps);
                let health = defaults::health(&merged(&running, steps.spec()));
                self.check = health.map(|it| HealthCheck::new(running, it)).transpose()?;
            }
            Effect::Cancel => {
                self.check = None;
                self.interruptible.shutdown().await;
            }
            Effect::Signal(signal) => process(steps).signal_end(signal).await?,
            Effect::Report(status) => steps.report(status).await,
        }
        Ok(())
    }
}

async fn run(step: Step, steps: &impl Steps, image: &Mutex<Option<Image>>) -> Result<Input> {
    // These steps wait for RCU grace periods in the kernel.
    let is_kernel_bound = matches!(
        step,
        Step::CreateNamespace | Step::AwaitAddresses | Step::Launch | Step::Clean
    );
    let _grace = is_kernel_bound.then(ShortGrace::begin);
    match step {
        Step::Admit => steps.admit().await?,
        Step::CreateNamespace => steps.create_namespace().await?,
        Step::AwaitAddresses => steps.await_addresses().await?,
        Step::PrepareImage => {
            let prepared = steps.prepare_image().await?;
            *lock(image) = prepared;
        }
        Step::Launch => {
            let (root, _reservation) = lock(image).take().unzip();
            let running = steps.launch(root).await?;
            return Ok(Input::Launched(
                observe(&running, &steps.spec()).map_err(anyhow::Error::msg)?,
            ));
        }
        Step::Release => {
            let running = listening(steps).await;
            steps.await_clients(&running).await;
            running.let_go().await?;
        }
        Step::Abort => listening(steps).await.signal(Signal::KILL).await?,
        Step::AwaitExit => return Ok(exit(steps).await.unwrap_or_else(lost)),
        Step::AwaitRevocation => steps.await_revocation().await,
        Step::Drain => steps.drain().await,
        Step::Clean => {
            let log = |error: &anyhow::Error| {
                warn!(id = %steps.id(), error = chain(&**error), "cannot remove all resources of a task or container");
            };
            clean(steps).await.inspect_err(log)?;
            return Ok(Input::Cleaned(steps.restart()));
        }
    }
    Ok(Input::Done(step))
}

/// Describes a process for [`Lifecycle::adopt`].
pub(crate) fn observe(running: &Running, spec: &spec::Process) -> Result<Process, String> {
    let status = running.status().map_err(|error| chain(&error))?;
    let spec = merged(running, spec.clone());
    Ok(Process {
        has_started: status.started.is_some(),
        has_ended: status.end.is_some(),
        has_check: defaults::health(&spec).is_some(),
        stop_signal: defaults::stop_signal(&spec),
        stop_grace: spec.stop_grace,
    })
}

fn merged(running: &Running, spec: spec::Process) -> spec::Process {
    runtime::with_image(spec, &running.image_defaults().unwrap_or_default())
}

/// Polls `is_done` at each change of the agent's state, and at least at `interval`. False after [`ATTACH_TIMEOUT`].
pub(crate) async fn await_network<E>(
    mut agent: Option<watch::Receiver<Arc<State>>>,
    interval: Duration,
    is_done: impl Fn() -> Result<bool, E>,
) -> Result<bool, E> {
    let starting = agent.clone();
    let deadline = async move {
        if let Some(mut agent) = starting {
            drop(timeout(DATAPLANE_TIMEOUT, agent.wait_for(|it| !it.is_starting())).await);
        }
        sleep(ATTACH_TIMEOUT).await;
    };
    let poll = async move {
        while !is_done()? {
            tokio::select! {
                Ok(()) = or_pending(agent.as_mut().map(watch::Receiver::changed)) => {}
                () = sleep(interval) => {}
            }
        }
        Ok(true)
    };
    tokio::select! {
        biased;
        is_done = poll => is_done,
        () = deadline => Ok(false),
    }
}

fn process(steps: &impl Steps) -> Running {
    steps.executor().running(steps.id())
}

/// Waits until the shim of a held process listens.
async fn listening(steps: &impl Steps) -> Running {
    let running = process(steps);
    while !running.is_listening().await {
        sleep(POLL).await;
    }
    running
}

async fn exit(steps: &impl Steps) -> Result<Input> {
    let running = process(steps);
    let exit = tokio::select! {
        exit = running.wait() => exit?,
        never = running.watch_oom_kills(|| steps.note_oom_kill()) => match never {},
    };
    let is_oom = running.status()?.end.is_some_and(|it| it.out_of_memory);
    Ok(Input::Exited { exit, is_oom })
}

async fn clean(steps: &impl Steps) -> Result<()> {
    if let Some(running) = steps.executor().find(steps.id()) {
        steps.keep_files().await?;
        running.remove().await?;
    }
    steps.remove_network().await
}

/// A process that cannot be reached counts as ended. The clean-up kills it.
fn lost(error: anyhow::Error) -> Input {
    let exit = Exit::Failed(chain(&*error));
    Input::Exited {
        exit,
        is_oom: false,
    }
}

/// Jobs are never aborted while their results are read, so an error is a panic.
fn joined(result: Result<Input, JoinError>) -> Input {
    result.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

async fn or_pending<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}
