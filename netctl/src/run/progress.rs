//! Waits for services to converge and shows their progress.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use api::cluster::{Authority, Mode, NetworkChange, RestartCondition, Rotation, Service, Task};
use api::{Client, ClientError, NodeApi as _};
use tokio::time::{self, Instant};

use crate::args::managed::Detach;
use crate::failure::Failure;

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a service has to stay as it is to be: managers take a moment to begin, and tasks one to fail.
const STEADY: Duration = Duration::from_secs(1);
/// How long managers may be unresponsive; a new leader is elected within a second or two.
pub(super) const SILENCE: Duration = Duration::from_secs(20);

/// Failed tasks after which netctl stops waiting. The first ones may fail because a service they need is not ready.
const MOST_FAILURES: usize = 5;
/// The same for each task of a service that has several.
const FAILURES_EACH: usize = 3;

/// The outcome that a command requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// The service runs the submitted spec; a rollback is a failure.
    NewSpec,
    /// The service runs its previous spec.
    Rollback,
}

/// Waits for one service after the other, as `detach` says. To interrupt it is no failure.
pub(super) async fn services(
    client: &Client,
    services: &[String],
    goal: Goal,
    detach: Detach,
) -> Result<(), Failure> {
    if detach.detach {
        return Ok(());
    }
    let all = async {
        for service in services {
            converge(client, service, goal).await?;
        }
        Ok(())
    };
    let timeout_hint = format!("; still updating: {}", hint(services));
    tokio::select! {
        ended = within(detach.limit(), &timeout_hint, all) => ended,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted.map_err(Failure::Start)?;
            Line::default().show(&format!("still updating: {}\n", hint(services)));
            Ok(())
        }
    }
}

fn hint(services: &[String]) -> String {
    format!("see `netctl service ps {}`", services.join(" "))
}

/// Ends with an error if the work takes longer than `limit`; `hint` follows it.
async fn within<T>(
    limit: Option<Duration>,
    hint: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let Some(limit) = limit else {
        return work.await;
    };
    let done = time::timeout(limit, work).await;
    done.unwrap_or_else(|_| {
        let limit = humantime::format_duration(limit);
        let why = format!("not done after {limit}{hint}");
        Err(Failure::Over(why))
    })
}

/// Waits until a network has the subnets that it is to have.
pub(super) async fn network(
    client: &Client,
    id: &str,
    change: &NetworkChange,
) -> Result<(), Failure> {
    let begin = Instant::now();
    loop {
        let network = client.network(id).await?.network;
        let mut wanted = change.subnets.iter();
        if wanted.all(|it| network.subnets.contains(&it.subnet)) {
            return Ok(());
        }
        if begin.elapsed() > SILENCE {
            let name = network.name;
            let why = format!(
                "{name} has its old subnets after {SILENCE:?}: see `netctl network inspect {name}`"
            );
            return Err(Failure::Over(why));
        }
        time::sleep(PAUSE).await;
    }
}

/// Waits until an attachment's namespace can be entered.
pub(super) async fn attachment(client: &Client, id: &str) -> Result<Task, Failure> {
    let begin = Instant::now();
    loop {
        let task = client.task(id).await?;
        let is_there = task.state == "running";
        if is_there
            && client
                .endpoint(&format!("{}.{id}", task.name))
                .await
                .is_ok()
        {
            return Ok(task);
        }
        if begin.elapsed() > SILENCE {
            let why = if task.error.is_empty() {
                task.message
            } else {
                task.error
            };
            let why = format!("{} is not ready after {SILENCE:?}: {why}", task.name);
            return Err(Failure::Over(why));
        }
        time::sleep(PAUSE).await;
    }
}

async fn converge(client: &Client, service: &str, goal: Goal) -> Result<(), Failure> {
    let mut rollback = RollbackWatch::default();
    let mut line = Line::default();
    let mut failed = BTreeSet::new();
    let [mut heard, mut since, mut over] = [Instant::now(); 3];
    while since.elapsed() < STEADY {
        match look(client, service).await {
            Ok(progress) => {
                heard = Instant::now();
                line.show(&progress.to_string());
                if let Some(failure) = rollback.observe(&progress, goal) {
                    line.end();
                    return Err(failure);
                }
                if let Some(why) = progress.halt {
                    line.end();
                    return Err(Failure::Halted(why));
                }
                if !progress.is_done() {
                    since = Instant::now();
                }
                failed.extend(progress.failed.iter().cloned());
                if progress.is_hopeless(failed.len()) {
                    line.end();
                    return Err(Failure::Over(progress.failure_message()));
                }
                match progress.over {
                    Some(why) if over.elapsed() > 2 * STEADY => {
                        line.end();
                        return Err(Failure::Over(why));
                    }
                    Some(_) => {}
                    None => over = Instant::now(),
                }
            }
            Err(error) if heard.elapsed() > SILENCE => return Err(error.into()),
            Err(_) => since = Instant::now(),
        }
        time::sleep(PAUSE).await;
    }
    line.end();
    Ok(())
}

/// Waits until the CA rotation is complete, and returns the new CA.
pub(super) async fn succession(
    client: &Client,
    limit: Option<Duration>,
) -> Result<Authority, Failure> {
    within(limit, "; still rotating the CA", renewal(client)).await
}

async fn renewal(client: &Client) -> Result<Authority, Failure> {
    let mut line = Line::default();
    loop {
        let authority = client.authority().await?;
        let Some(Rotation { done, nodes }) = authority.rotation else {
            line.end();
            return Ok(authority);
        };
        line.show(&format!("{done} of {nodes} nodes have new certificates"));
        time::sleep(PAUSE).await;
    }
}

async fn look(client: &Client, service: &str) -> Result<Progress, ClientError> {
    let service = client.service(service).await?;
    Ok(Progress::of(&service, &client.tasks_of(&service.id).await?))
}

/// How far a service is.
#[derive(Debug, PartialEq, Eq)]
struct Progress {
    name: String,
    /// Tasks that are as they are to be.
    done: u64,
    wanted: u64,
    /// Whether older ones are being replaced.
    is_replacing: bool,
    /// Error of the latest failed or pending task.
    last_error: Option<String>,
    /// Identifiers of tasks that have failed since the service was changed.
    failed: Vec<String>,
    /// Why managers do not go on by themselves.
    halt: Option<String>,
    /// Why it stays as it is, unless something newer is about to begin.
    over: Option<String>,
    /// Status message of a running or completed rollback.
    rollback: Option<String>,
}

/// Keeps the cause of a rollback across polls: managers overwrite the status message on completion.
#[derive(Default)]
struct RollbackWatch {
    message: Option<String>,
    task_error: Option<String>,
}

impl RollbackWatch {
    /// Returns a failure once an unrequested rollback has completed.
    ///
    /// Every change of a service resets its update status, so an earlier rollback is never seen here.
    fn observe(&mut self, progress: &Progress, goal: Goal) -> Option<Failure> {
        if progress.last_error.is_some() {
            self.task_error.clone_from(&progress.last_error);
        }
        let current = progress.rollback.as_ref()?;
        let message = self.message.get_or_insert_with(|| current.clone());
        if goal == Goal::Rollback || progress.is_replacing {
            return None;
        }
        let reason = match &self.task_error {
            Some(error) => format!("{message} ({error})"),
            None => message.clone(),
        };
        let service = progress.name.clone();
        Some(Failure::RolledBack { service, reason })
    }
}

/// Whether a task has ended such that no other takes its place.
fn is_over(service: &Service, task: &Task) -> bool {
    let has_failed = matches!(task.state.as_str(), "failed" | "rejected");
    let is_job = matches!(
        service.spec.mode,
        Mode::ReplicatedJob { .. } | Mode::GlobalJob
    );
    let has_completed = task.state == "complete" && !is_job;
    match service.spec.task.restart.condition {
        RestartCondition::None => has_failed || has_completed,
        RestartCondition::OnFailure => has_completed,
        RestartCondition::Any => false,
    }
}

impl Progress {
    fn of(service: &Service, tasks: &[Task]) -> Self {
        let tasks = tasks.iter().filter(|it| it.service == service.name);
        let complete = service.completed;
        let (done, wanted) = match service.spec.mode {
            Mode::Replicated { .. } | Mode::Global => (service.running, service.desired),
            Mode::ReplicatedJob { total, .. } => (complete, total),
            Mode::GlobalJob => (complete, complete + service.desired),
        };
        let last = tasks.clone().max_by_key(|it| it.since);
        let over = last.filter(|it| is_over(service, it));
        let hindered = tasks.filter(|it| !it.error.is_empty() && it.since >= service.updated);
        let has_failed = |it: &&Task| matches!(it.state.as_str(), "failed" | "rejected");
        let failed = hindered.clone().filter(has_failed);
        let failed = failed.map(|it| it.id.clone()).collect();
        let hindered = hindered.max_by_key(|it| it.since);
        let update = service.update.as_ref();
        let state = update.map_or("", |it| it.state.as_str());
        let halt = update.filter(|_| matches!(state, "paused" | "rollback_paused"));
        let rollback =
            update.filter(|_| matches!(state, "rollback_started" | "rollback_completed"));
        Self {
            name: service.name.clone(),
            done,
            wanted,
            is_replacing: matches!(state, "updating" | "rollback_started"),
            last_error: hindered.map(|it| format!("{}: {}", it.name, it.error)),
            failed,
            halt: halt.map(|it| it.message.clone()),
            over: over.map(|it| format!("{} has ended and is not started again", it.name)),
            rollback: rollback.map(|it| it.message.clone()),
        }
    }

    fn is_done(&self) -> bool {
        self.done >= self.wanted && !self.is_replacing
    }

    /// Whether so many tasks have failed that others will not fare better.
    fn is_hopeless(&self, failed: usize) -> bool {
        let each = usize::try_from(self.wanted).unwrap_or(usize::MAX);
        failed >= MOST_FAILURES.max(each.saturating_mul(FAILURES_EACH))
    }

    fn failure_message(&self) -> String {
        let last = self.last_error.as_deref().unwrap_or_default();
        let name = &self.name;
        format!("tasks of {name} keep failing: {last}; see `netctl service ps {name}`")
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name, done, wanted, ..
        } = self;
        write!(f, "{name}: {done} of {wanted} tasks")?;
        if self.is_replacing {
            f.write_str(", older ones are being replaced")?;
        }
        match &self.last_error {
            Some(last_error) if !self.is_done() => write!(f, "; {last_error}"),
            _ => Ok(()),
        }
    }
}

/// One line on standard error: on a terminal it is written over, elsewhere each text is written once.
#[derive(Default)]
pub(super) struct Line {
    shown: String,
    written: BTreeSet<String>,
}

impl Line {
    pub(super) fn show(&mut self, text: &str) {
        if self.shown == text {
            return;
        }
        text.clone_into(&mut self.shown);
        let mut out = io::stderr();
        // Nothing is left to be done when messages cannot be written.
        let _ = if out.is_terminal() {
            write!(out, "\r\x1b[K{text}")
        } else if self.written.insert(text.to_owned()) {
            writeln!(out, "{text}")
        } else {
            Ok(())
        };
    }

    /// Makes room on a terminal for other output.
    pub(super) fn clear(&mut self) {
        let mut out = io::stderr();
        if out.is_terminal() && !std::mem::take(&mut self.shown).is_empty() {
            let _ = write!(out, "\r\x1b[K");
        }
    }

    fn end(&self) {
        let mut out = io::stderr();
        if out.is_terminal() && !self.shown.is_empty() {
            let _ = writeln!(out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Shown as _;

    fn service(running: u64, update: Option<&str>) -> Service {
        let example = Service::example();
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

    #[test]
    fn a_service_is_done_when_all_tasks_run_and_none_is_replaced() {
        let is_done = |running, update| Progress::of(&service(running, update), &[]).is_done();
        assert!(!is_done(2, None));
        assert!(is_done(3, None));
        assert!(!is_done(3, Some("updating")));
        assert!(is_done(3, Some("completed")));
        assert!(is_done(3, Some("rollback_completed")));
    }

    #[test]
    fn what_hinders_is_told_until_it_hinders_no_more() {
        let tasks = [task("running", ""), task("pending", "no suitable node")];
        let told = |running| Progress::of(&service(running, None), &tasks).to_string();
        assert_eq!(told(2), "web: 2 of 3 tasks; web.1: no suitable node");
        assert_eq!(told(3), "web: 3 of 3 tasks");
    }

    #[test]
    fn tasks_that_keep_failing_are_not_waited_for() {
        let tasks = [task("failed", "non-zero exit (3)")];
        let progress = Progress::of(&service(2, None), &tasks);
        assert_eq!(progress.failed, [tasks[0].id.clone()]);
        assert!(!progress.is_hopeless(8) && progress.is_hopeless(9));
        let alone = Progress {
            wanted: 1,
            ..progress
        };
        assert!(!alone.is_hopeless(4) && alone.is_hopeless(5));
        assert!(
            alone
                .failure_message()
                .contains("web.1: non-zero exit (3); see")
        );
    }

    #[test]
    fn an_update_that_managers_have_stopped_is_a_failure() {
        let halt = |state| Progress::of(&service(3, Some(state)), &[]).halt;
        assert_eq!(halt("paused").as_deref(), Some("a task failed early"));
        assert_eq!(halt("updating"), None);
    }

    #[test]
    fn a_rollback_fails_unless_it_was_requested() {
        let fails = |state, goal| {
            let progress = Progress::of(&service(3, Some(state)), &[]);
            RollbackWatch::default().observe(&progress, goal).is_some()
        };
        assert!(fails("rollback_completed", Goal::NewSpec));
        assert!(!fails("rollback_completed", Goal::Rollback));
        assert!(!fails("completed", Goal::NewSpec));
    }

    #[test]
    fn an_automatic_rollback_reports_its_cause() {
        let tasks = [task("failed", "non-zero exit (3)")];
        let started = Progress::of(&service(2, Some("rollback_started")), &tasks);
        let mut completed = service(3, Some("rollback_completed"));
        completed.update.as_mut().unwrap().message = String::from("rollback completed");
        let completed = Progress::of(&completed, &[]);

        let mut watch = RollbackWatch::default();
        assert!(watch.observe(&started, Goal::NewSpec).is_none());
        let (code, message) = watch.observe(&completed, Goal::NewSpec).unwrap().outcome();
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
        assert!(!Progress::of(&job, &[]).is_done());
        job.completed = 2;
        assert!(Progress::of(&job, &[]).is_done());
    }

    #[test]
    fn what_ends_for_good_is_not_waited_for() {
        let over = |condition, state| {
            let mut service = service(0, None);
            service.spec.task.restart.condition = condition;
            Progress::of(&service, &[task(state, "")]).over.is_some()
        };
        assert!(over(RestartCondition::None, "complete"));
        assert!(over(RestartCondition::None, "failed"));
        assert!(over(RestartCondition::OnFailure, "complete"));
        assert!(!over(RestartCondition::OnFailure, "failed"));
        assert!(!over(RestartCondition::Any, "complete"));
        assert!(!over(RestartCondition::None, "running"));
    }
}
