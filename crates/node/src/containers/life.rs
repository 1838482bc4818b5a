//! Lifecycle of one container, with the restarts that its policy requires.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use api::{ContainerState, RestartPolicy};
use dataplane::{Namespace, ShortGrace};
use runtime::{Exit, HealthCheck, Running, Signal};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::start::{StartError, begin};
use super::{Container, Containers, Record, Wish, lock};
use crate::agent::State;
use crate::worker::{health, stop_signal};
use model::chain;

/// How long it is waited until the data plane has let go of a container.
const RELEASING: Duration = Duration::from_secs(5);
/// Time between two attempts to remove what is left of a container.
const AGAIN: Duration = Duration::from_secs(5);
/// Pause before the first restart, which is doubled for each of the next.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// After how long a container counts as one that works.
const STEADY: Duration = Duration::from_secs(10);
/// Exit codes where a container has none of its own.
const KILLED: i32 = 137;
const NOT_STARTED: i32 = 127;

/// Supervises a container until its final exit; `told` receives the result of the start.
pub(super) async fn live(
    containers: Containers,
    container: Arc<Container>,
    mut running: Option<Running>,
    mut told: Option<oneshot::Sender<Result<(), StartError>>>,
) {
    let mut pause = FIRST_PAUSE;
    loop {
        let begun = Instant::now();
        let started = match running.take() {
            Some(running) => {
                let status = running.status().unwrap_or_default();
                if status.started.is_none() {
                    // netd exited during the start: no netd will release the container, and its
                    // exit reports that.
                    let _ = running.kill().await;
                }
                Ok(running)
            }
            None => {
                let started = begin(&containers, &container).await;
                if started.is_ok() {
                    containers.emit("start", &container);
                }
                started
            }
        };
        let is_first = told.is_some();
        let has_run = started.is_ok();
        let mut error = None;
        match started {
            Ok(running) => {
                if let Some(told) = told.take() {
                    // The client may have disconnected.
                    let _ = told.send(Ok(()));
                }
                accompany(&containers, &container, running).await;
            }
            Err(reason) => {
                container.change(|record| {
                    record.error = reason.to_string();
                    record.exit = Some(NOT_STARTED);
                    record.finished = Some(SystemTime::now().into());
                });
                error = Some(reason);
            }
        }
        clear(&containers, &container).await;
        let is_over = error.is_some() && is_first;
        if is_over || !restarts(&container) {
            finish(&containers, &container, has_run).await;
            if let (Some(told), Some(error)) = (told.take(), error) {
                let _ = told.send(Err(error));
            }
            break;
        }
        container.set_state(ContainerState::Restarting);
        if has_run {
            containers.emit_die(&container);
        }
        container.change(|record| record.restarts += 1);
        if begun.elapsed() >= STEADY {
            pause = FIRST_PAUSE;
        }
        tokio::select! {
            () = sleep(pause) => {}
            () = stopped(&container) => {
                finish(&containers, &container, false).await;
                break;
            }
        }
        pause = LONGEST_PAUSE.min(pause * 2);
        container.set_state(ContainerState::Running);
    }
}

/// Records that a container has stopped. An auto-removed one is never seen as exited. Clients
/// inspect the container on the `die` event, which is emitted with `has_ended`.
async fn finish(containers: &Containers, container: &Arc<Container>, has_ended: bool) {
    let is_kept = container.is_kept.load(Ordering::Relaxed);
    let is_removed = container.record().spec.auto_remove && !is_kept;
    // In one step: `die` comes before the events of those who wait for the end.
    container.phase.send_modify(|phase| {
        if !is_removed {
            phase.state = ContainerState::Exited;
            phase.health = "";
        }
        if has_ended {
            containers.emit_die(container);
        }
    });
    if is_removed {
        containers.forget(container).await;
    }
}

/// Returns when the container is to end.
pub(super) async fn stopped(container: &Container) {
    let mut wish = container.wish.subscribe();
    if wish.wait_for(|wish| *wish != Wish::Run).await.is_err() {
        pending::<()>().await;
    }
}

fn restarts(container: &Container) -> bool {
    let record = container.record();
    let spec = &record.spec;
    let is_stopped = *container.wish.borrow() != Wish::Run;
    !is_stopped
        && match spec.restart {
            RestartPolicy::No => false,
            RestartPolicy::OnFailure => record.may_restart(),
            RestartPolicy::Always | RestartPolicy::UnlessStopped => true,
        }
}

/// Waits until the data plane has let go of a container: its ports are free then.
async fn released(containers: &Containers, namespace: &Namespace) {
    let has = |state: &Arc<State>| {
        let topology = state.topology.as_ref();
        topology.is_some_and(|it| it.tasks.keys().any(|it| it.namespace == namespace.path()))
    };
    if let Some(agent) = containers.0.agent.get() {
        // A data plane that fails keeps no container from ending.
        let _ = timeout(RELEASING, agent.clone().wait_for(|state| !has(state))).await;
    }
}

/// Stays with a container until it has ended, and writes down how.
async fn accompany(containers: &Containers, container: &Container, running: Running) {
    *lock(&container.running) = Some(running.clone());
    let status = running.status().unwrap_or_default();
    container.change(|record| {
        record.started = status.started.map(Into::into);
        record.finished = None;
        record.exit = None;
        record.error.clear();
        record.out_of_memory = false;
    });
    let exit = match watch(containers, container, &running).await {
        Ok(exit) => exit,
        Err(error) => Exit::Failed(chain(&error)),
    };
    let end = running.status().ok().and_then(|status| status.end);
    container.change(|record| {
        record.finished = Some(
            end.as_ref()
                .map_or_else(SystemTime::now, |it| it.time)
                .into(),
        );
        record.out_of_memory = end.is_some_and(|it| it.out_of_memory);
        record.exit = Some(match exit {
            Exit::Code(code) => code,
            Exit::Signal(signal) => 128 + signal,
            Exit::Failed(reason) => {
                record.error = reason;
                KILLED
            }
        });
    });
}

async fn watch(
    containers: &Containers,
    container: &Container,
    running: &Running,
) -> Result<Exit, runtime::Error> {
    let record = container.record();
    let task = record.identity(container.id).task;
    let process = crate::spec::local_task(&record.spec.task).map(|(process, _)| process);
    let process = process.unwrap_or_default();
    let defaults = running.image_defaults();
    let check = health(process.health.as_ref(), defaults.as_ref());
    let mut check = check
        .map(|it| HealthCheck::new(running.clone(), it))
        .transpose()?;
    let note = |health| container.phase.send_modify(|phase| phase.health = health);
    if check.is_some() {
        note("starting");
    }
    let mut ended = pin!(running.wait());
    let revoked = async {
        match task {
            Some(task) => containers.0.attachments.revoked(task).await,
            None => pending().await,
        }
    };
    let mut revoked = pin!(revoked);
    loop {
        let changed = async {
            match &mut check {
                Some(check) => check.changed().await,
                None => pending().await,
            }
        };
        tokio::select! {
            // A process that has ended gets no signal.
            biased;
            exit = &mut ended => return exit,
            () = stopped(container) => {
                let Wish::End(signal, grace) = *container.wish.borrow() else {
                    continue;
                };
                let signal = signal.unwrap_or_else(|| stop_signal(&process, defaults.as_ref()));
                let grace = grace.map_or(process.stop_grace, Duration::from_millis);
                return stop(containers, container, running, (signal, grace)).await;
            }
            () = &mut revoked => {
                let signal = stop_signal(&process, defaults.as_ref());
                return stop(containers, container, running, (signal, process.stop_grace)).await;
            }
            condition = changed => {
                let health = condition.as_str();
                note(health);
                containers.emit(&format!("health_status: {health}"), container);
            }
        }
    }
}

/// Sends a signal, and SIGKILL after the grace period or when a user asks for it.
async fn stop(
    containers: &Containers,
    container: &Container,
    running: &Running,
    (signal, grace): (Signal, Duration),
) -> Result<Exit, runtime::Error> {
    if signal != Signal::KILL {
        containers.emit_kill(container, signal);
        running.signal(signal).await?;
        let mut wish = container.wish.subscribe();
        let is_kill = |wish: &Wish| matches!(wish, Wish::End(Some(Signal::KILL), _));
        tokio::select! {
            biased;
            exit = running.wait() => return exit,
            () = sleep(grace) => {}
            _ = wish.wait_for(is_kill) => {}
        }
    }
    containers.emit_kill(container, Signal::KILL);
    running.kill().await
}

/// Removes the process and the network of a container, however long that takes.
async fn clear(containers: &Containers, container: &Arc<Container>) {
    let shared = &containers.0;
    loop {
        let grace = ShortGrace::begin();
        let removed = async {
            if let Some(running) = shared.executor.find(container.id) {
                running.remove().await?;
            }
            shared.network.release(container.id);
            let record = container.record();
            let who = record.identity(container.id);
            let namespace = shared.network.namespace(who);
            if let Some(task) = who.task {
                // The worker removes the namespace.
                shared.attachments.release(task);
                released(containers, &namespace).await;
                return Ok(());
            }
            let is_kept = container.is_kept.load(Ordering::Relaxed);
            if record.spec.auto_remove && record.ports.is_empty() && !is_kept {
                // Its ports are released, and it is not restarted.
                let containers = containers.clone();
                tokio::spawn(async move {
                    released(&containers, &namespace).await;
                    if let Err(error) = namespace.remove() {
                        warn!(error = chain(&error), "a namespace is left");
                    }
                });
                return anyhow::Ok(());
            }
            released(containers, &namespace).await;
            Ok(namespace.remove()?)
        };
        match removed.await {
            Ok(()) => break,
            Err(error) => {
                let error = format!("{error:#}");
                warn!(
                    container = container.name(),
                    error, "something is left of a container"
                );
            }
        }
        drop(grace);
        sleep(AGAIN).await;
    }
    *lock(&container.running) = None;
    container.change(Record::detach);
}
