//! Applies services as soon as their dependencies hold, and waits until all have converged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use api::cluster::{FailureAction, LogEvent, LogQuery, Task};
use api::{Client, ClientError, NodeApi as _, StackObject, StackStep, Subject};
use compose::{Dependency, Service};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{self, Instant};

use super::console::Console;
use super::plan::Plan;
use super::snapshot::Snapshot;
use crate::args::stack::Waiting;
use crate::failure::Failure;
use crate::judge::{Convergence, Judge, Status, describe, has_ended, is_job};
use crate::noun::stack::done;
use crate::run::changes::{Changes, MAX_WAIT};
use crate::run::progress::SILENCE;

/// Lines of a failing task's output that are shown, and the time limit for reading them.
const LAST_LINES: u64 = 20;
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Rollout<'a, 'b> {
    client: &'a Client,
    console: &'a mut Console<'b>,
    /// The whole deploy; empty for a rollback.
    step: StackStep,
    /// Services that have not been applied yet.
    pending: Vec<Service>,
    judges: BTreeMap<String, Judge>,
    /// The last status of each service that is not pending.
    statuses: BTreeMap<String, Status>,
    /// Services whose failure is a warning, since all that depend on them say `required: false`.
    optional: BTreeSet<String>,
    /// The task that explains the failure.
    culprit: Option<Task>,
}

impl<'a, 'b> Rollout<'a, 'b> {
    fn new(client: &'a Client, console: &'a mut Console<'b>) -> Self {
        Self {
            client,
            console,
            step: StackStep::default(),
            pending: Vec::new(),
            judges: BTreeMap::new(),
            statuses: BTreeMap::new(),
            optional: BTreeSet::new(),
            culprit: None,
        }
    }

    pub(super) fn of_deploy(
        client: &'a Client,
        plan: Plan,
        has_work: bool,
        before: &Snapshot,
        console: &'a mut Console<'b>,
    ) -> Self {
        let mut rollout = Self::new(client, console);
        let dependencies = || plan.services.iter().flat_map(|it| &it.dependencies);
        for name in plan
            .step
            .services
            .iter()
            .chain(dependencies().map(|it| &it.service))
        {
            rollout.judges.insert(name.clone(), before.judge(name));
        }
        rollout.optional = dependencies().map(|it| it.service.clone()).collect();
        for required in dependencies().filter(|it| it.is_required) {
            rollout.optional.remove(&required.service);
        }
        rollout.step = plan.step;
        if has_work {
            rollout.pending = plan.services;
        }
        rollout
    }

    pub(super) fn of_rollback(
        client: &'a Client,
        hold: String,
        before: &Snapshot,
        now: &Snapshot,
        console: &'a mut Console<'b>,
    ) -> Self {
        let mut rollout = Self::new(client, console);
        rollout.step.hold = Some(hold);
        for (name, (service, tasks)) in &now.services {
            // The failed run of a job is a usual reason for a rollback, and does not hinder it.
            let is_same_run = before
                .service(name)
                .is_some_and(|it| it.iteration == service.iteration);
            let is_left = before
                .service(name)
                .is_some_and(|it| it.spec == service.spec)
                && before.is_stuck(name)
                && tasks.iter().all(|it| {
                    it.desired_state != "running" && it.desired_state != "ready" || has_ended(it)
                })
                && service.spec.task.restart.condition != api::cluster::RestartCondition::Any;
            if is_left && !is_job(service) {
                let text = format!(
                    "{name} has ended for good, and is not restarted: start the service with `netctl service update --force {name}`"
                );
                rollout.console.warn(text);
            } else if !(is_job(service) && is_same_run || is_left) {
                rollout.judges.insert(name.clone(), before.judge(name));
            }
        }
        rollout
    }

    pub(super) const fn finish_if(&mut self, is_complete: bool) {
        self.step.finish = is_complete;
    }

    /// Runs to the end, to the time limit, or until Ctrl-C. Only a success, or `--detach`, finishes the deploy.
    pub(super) async fn run(
        mut self,
        snapshot: Snapshot,
        waiting: &Waiting,
    ) -> Result<(), Failure> {
        let limit = Duration::from_millis(waiting.timeout);
        let terminated = async { signal(SignalKind::terminate()).ok()?.recv().await };
        let reason = tokio::select! {
            result = self.complete(snapshot, waiting.detach) => match result {
                Ok(()) => return Ok(()),
                Err(failure) => failure.explanation(),
            },
            () = time::sleep(limit), if !limit.is_zero() => {
                self.delay(&format!("not done after {}", humantime::format_duration(limit)))
            }
            Ok(()) = tokio::signal::ctrl_c() => self.delay("interrupted"),
            Some(()) = terminated => self.delay("terminated"),
        };
        Err(Failure::Over(self.report(reason).await))
    }

    async fn complete(&mut self, mut snapshot: Snapshot, detaches: bool) -> Result<(), Failure> {
        let mut changes = Changes::of_one(self.client, Subject::Stack, &self.console.outcome.name);
        let mut has_waited = false;
        while !(detaches && self.pending.is_empty()) {
            self.observe(&snapshot)?;
            let holds = |dependency: &Dependency| {
                let status = self.statuses.get(&dependency.service);
                status.is_some_and(|it| it.meets(dependency.condition) || it.failure().is_some())
            };
            let ready = self
                .pending
                .iter()
                .filter(|it| it.dependencies.iter().all(holds));
            let ready: Vec<_> = ready.map(|it| it.name.clone()).collect();
            let limit = if !ready.is_empty() {
                self.apply(ready).await?;
                Duration::ZERO
            } else if self.pending.is_empty() && self.unsettled().next().is_none() {
                if has_waited || !self.console.outcome.changes.is_empty() {
                    self.check_unchanged().await?;
                }
                break;
            } else {
                let states = self.statuses.values().filter(|it| is_open(it));
                self.console
                    .progress(&states.map(|it| it.text.as_str()).collect::<Vec<_>>());
                has_waited = true;
                let dues = self
                    .judges
                    .values()
                    .filter_map(|judge| judge.next_due(SystemTime::now()));
                dues.fold(MAX_WAIT, Duration::min)
            };
            snapshot = self.look(&mut changes, limit).await?;
        }
        self.finish(detaches).await
    }

    /// Reads the stack after its next change, or after `limit`; also across an election.
    async fn look(
        &self,
        changes: &mut Changes<'_>,
        mut limit: Duration,
    ) -> Result<Snapshot, ClientError> {
        let first = Instant::now();
        loop {
            match changes
                .look(
                    limit,
                    Snapshot::read(self.client, &self.console.outcome.name),
                )
                .await
            {
                Err(_) if first.elapsed() <= SILENCE => limit = MAX_WAIT,
                result => return result,
            }
        }
    }

    fn observe(&mut self, snapshot: &Snapshot) -> Result<(), Failure> {
        let pending: BTreeSet<_> = self.pending.iter().map(|it| &it.name).collect();
        for (name, judge) in self.judges.iter_mut().filter(|it| !pending.contains(it.0)) {
            let before = self.statuses.get(name);
            if before.is_some_and(|it| it.failure().is_some()) {
                continue;
            }
            let status = snapshot.status(name, judge);
            let status = status.ok_or_else(|| {
                Failure::Over(format!(
                    "service {name} was removed by another client meanwhile"
                ))
            })?;
            if let Some(failure) = status.failure() {
                let cause = status
                    .culprit
                    .as_ref()
                    .map(|it| format!(": {}", describe(it)));
                let text = format!("{failure}{}", cause.unwrap_or_default());
                if !self.optional.contains(name) {
                    self.culprit = status.culprit;
                    return Err(Failure::Over(text));
                }
                self.console.warn(format!(
                    "{text}; the deploy goes on, because the dependency is not required"
                ));
            } else if let Some(warning) = &status.warning {
                self.console.warn(warning.clone());
            } else if !is_open(&status) && before.is_some_and(is_open) {
                self.console.settled(&status.text);
            }
            self.statuses.insert(name.clone(), status);
        }
        Ok(())
    }

    async fn apply(&mut self, services: Vec<String>) -> Result<(), Failure> {
        let among = |names: &[String]| {
            names
                .iter()
                .filter(|it| services.contains(it))
                .cloned()
                .collect()
        };
        let step = StackStep {
            spec: self.step.spec.clone(),
            resolve: among(&self.step.resolve),
            rerun: among(&self.step.rerun),
            last: self.step.finish && services.len() == self.pending.len(),
            services,
            prune: self.step.prune,
            finish: false,
            hold: self.step.hold.clone(),
            ..StackStep::default()
        };
        let report = self
            .client
            .apply_stack(&self.console.outcome.name, &step)
            .await?;
        self.pending.retain(|it| !step.services.contains(&it.name));
        for spec in &step.spec.services {
            let mut changes = report.changes.iter();
            if let Some(judge) = self.judges.get_mut(&spec.name)
                && changes.any(|it| it.kind == StackObject::Service && it.name == spec.name)
            {
                let policy = &spec.update;
                judge.submit(
                    policy.monitor_ms.is_some() || policy.failure_action == FailureAction::Rollback,
                );
            }
        }
        self.console.record(report);
        Ok(())
    }

    /// Fails if the services that have converged are not those of the files: a hold keeps out only netctl.
    async fn check_unchanged(&self) -> Result<(), Failure> {
        if self.step.services.is_empty() {
            return Ok(());
        }
        let has_converged = |name: &&String| {
            self.statuses
                .get(*name)
                .is_some_and(|it| it.failure().is_none())
        };
        let step = StackStep {
            spec: self.step.spec.clone(),
            services: self
                .step
                .services
                .iter()
                .filter(has_converged)
                .cloned()
                .collect(),
            ..StackStep::default()
        };
        let report = self
            .client
            .plan_stack(&self.console.outcome.name, &step)
            .await?;
        match report
            .changes
            .iter()
            .find(|it| it.kind == StackObject::Service)
        {
            Some(change) => Err(Failure::Over(format!(
                "service {} was changed during the deploy: by another client, or by the rollback of a failed update",
                change.name
            ))),
            None => Ok(()),
        }
    }

    async fn finish(&mut self, detaches: bool) -> Result<(), Failure> {
        let step = StackStep {
            spec: std::mem::take(&mut self.step.spec),
            prune: self.step.prune,
            finish: self.step.finish,
            wait: !detaches,
            hold: self.step.hold.clone(),
            ..StackStep::default()
        };
        let report = self
            .client
            .apply_stack(&self.console.outcome.name, &step)
            .await?;
        self.console.record(report);
        Ok(())
    }

    fn unsettled(&self) -> impl Iterator<Item = &Status> {
        self.statuses.values().filter(|it| is_open(it))
    }

    /// Adds the services that are waited for to a reason.
    fn delay(&mut self, reason: &str) -> String {
        let culprit = self.unsettled().find_map(|it| it.culprit.clone());
        self.culprit = culprit;
        let states = self.unsettled().map(|it| format!("\n  {}", it.text));
        format!("{reason}{}", states.collect::<String>())
    }

    /// Adds the last output and the state of the stack to the reason of a failure.
    async fn report(&self, reason: String) -> String {
        let mut lines = vec![reason];
        let mut list = |title: String, items: Vec<String>| {
            if !items.is_empty() {
                lines.push(title);
                lines.extend(items.iter().map(|it| format!("  {it}")));
            }
        };
        if let Some(task) = &self.culprit {
            list(
                format!("Last output of {}:", task.name),
                last_output(self.client, task).await,
            );
        }
        let outcome = &self.console.outcome;
        list(
            "Changed so far:".to_owned(),
            outcome.changes.iter().map(done).collect(),
        );
        list(
            "Not deployed:".to_owned(),
            self.pending.iter().map(|it| it.name.clone()).collect(),
        );
        lines.join("\n")
    }
}

const fn is_open(status: &Status) -> bool {
    matches!(status.convergence, Convergence::Pending)
}

/// The last lines of a task, as far as its node answers in time.
async fn last_output(client: &Client, task: &Task) -> Vec<String> {
    let query = LogQuery {
        tail: Some(LAST_LINES),
        ..LogQuery::default()
    };
    let mut lines = Vec::new();
    let read = async {
        let mut log = client.task_logs(&task.id, &query).await?;
        while let Some(LogEvent::Line(line)) = log.next().await? {
            lines.push(line.text.trim_end().to_owned());
        }
        Ok::<_, ClientError>(())
    };
    let _ = time::timeout(LOG_TIMEOUT, read).await;
    lines
}
