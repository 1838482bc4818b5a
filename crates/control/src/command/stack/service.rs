//! The services of a stack.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::Arc;

use model::spec::{Mode, RegistryLogin, RestartCondition, ServiceSpec, Source};
use model::{Port, Protocol};

use super::{DeployStep, Direction, Transition, about_name, stack_members};
use crate::command::volume::has_tasks;
use crate::command::{
    CommandError, Rollback, create_service, disruption_warnings, service_warnings, update_service,
};
use crate::object::{Config, Kind, Secret, Service, Task, TaskState, UnnamedVolumes, is_placed};
use crate::state::State;
use crate::volumes::claim;

impl<'a> Transition<'a> {
    /// The stack's services that the wanted revision lacks.
    pub(super) fn surplus(&self) -> Vec<Arc<Service>> {
        let mut all = stack_members::<Service>(&self.draft, self.name);
        let wanted = &self.wanted.services;
        all.retain(|it| wanted.iter().all(|spec| spec.name != it.spec.name));
        all
    }

    pub(super) fn prune_services(&mut self, services: Vec<Arc<Service>>) {
        for service in services {
            crate::command::service::remove(&mut self.draft, &service);
            self.is_revised = true;
            self.warn_of_volumes(&service);
            self.warn_of_policy(&service.spec);
            for warning in crate::command::policy::orphaned_rules(
                &self.draft,
                &service.spec,
                &self.wanted.services,
            ) {
                self.warn(warning);
            }
            let placed = self.draft.tasks_of(service.id).filter(|it| is_placed(it));
            let down = placed
                .filter_map(|it| it.node)
                .filter(|it| self.draft.is_down(*it));
            for node in BTreeSet::from_iter(down.map(|it| self.draft.node_name(it))) {
                let name = &service.spec.name;
                self.warn(format!(
                    "tasks of the removed service {name} may run on until node {node} is up again"
                ));
            }
        }
    }

    pub(super) fn warn_of_surplus(&mut self) {
        for service in self.surplus() {
            let name = &service.spec.name;
            self.warn(format!(
                "service {name} is not in the files and stays: remove it with --prune"
            ));
        }
    }

    pub(super) fn warn_of_labels(&mut self) {
        for spec in &self.wanted.services {
            for warning in service_warnings(&self.draft, spec, &self.wanted.services) {
                self.warn(warning);
            }
        }
    }

    /// Releases the ports that move from one of these services to another, which otherwise only the leader would do
    /// afterwards. Returns the services, those that give up ports first.
    pub(super) fn hand_over_ports(
        &mut self,
        mut specs: Vec<&'a ServiceSpec>,
    ) -> Vec<&'a ServiceSpec> {
        let all: BTreeSet<_> = specs.iter().flat_map(|it| ports(it)).collect();
        let mut giving = BTreeSet::new();
        for spec in &specs {
            let now = self.draft.named::<Service>(spec.name.as_str());
            let Some(now) = now.filter(|it| self.owns::<Service>(it)) else {
                continue;
            };
            let moves =
                |port: &(Port, Protocol)| all.contains(port) && ports(spec).all(|it| it != *port);
            let moving: BTreeSet<_> = ports(&now.spec).filter(moves).collect();
            if !moving.is_empty() {
                let id = now.id;
                giving.insert(spec.name.clone());
                self.draft.change(id, |service: &mut Service| {
                    let ports = &mut service.endpoint.ports;
                    ports.retain(|it| !moving.contains(&(it.port, it.spec.protocol)));
                });
            }
        }
        specs.sort_by_key(|it| !giving.contains(&it.name));
        specs
    }

    /// Brings a service, and the objects that it uses, to a spec of the wanted revision.
    pub(super) fn provide_service(
        &mut self,
        wanted: &ServiceSpec,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        let name = wanted.name.as_str();
        let now = self.own::<Service>(name)?;
        let mut spec = wanted.clone();
        for used in &mut spec.task.networks {
            used.network = self.provide_network(used.network)?;
        }
        self.provide_files::<Secret>(&mut spec.task.process.secrets)?;
        self.provide_files::<Config>(&mut spec.task.process.configs)?;
        if self.direction == Direction::Rollback && now.as_ref().is_some_and(|it| it.runs.is_some())
        {
            self.keep_idle(&mut spec);
        }
        let outcome = match now {
            Some(now) if is_same(&now.spec, &spec) => self.keep(&now, &spec, step),
            now if self.direction == Direction::Rollback
                && spec.mode.is_job()
                && spec.any_label(ServiceSpec::SCHEDULE).is_none() =>
            {
                self.restore_job(now.as_deref(), spec)
            }
            // Its tasks get that spec, too, or the updater would run it again.
            Some(now)
                if self.wanted.completed.iter().any(|job| job == name)
                    && is_done(&self.draft, &now)
                    && now.spec.mode == spec.mode =>
            {
                self.is_revised = true;
                for id in Vec::from_iter(self.draft.tasks_of(now.id).map(|it| it.id)) {
                    self.draft
                        .change(id, |it: &mut Task| it.spec = Arc::new(spec.task.clone()));
                }
                self.draft.change(now.id, |it: &mut Service| it.spec = spec);
                Ok(())
            }
            now if self.wanted.completed.iter().any(|it| it == name) => {
                let later = now.filter(|it| !is_done(&self.draft, it));
                let fate = if later.is_some() {
                    "removed"
                } else {
                    "not restored"
                };
                self.warn(format!(
                    "service {name} had completed, and is {fate}, since it would run again"
                ));
                self.prune_services(Vec::from_iter(later));
                Ok(())
            }
            now => {
                for warning in disruption_warnings(&self.draft, &spec) {
                    self.warn(warning);
                }
                self.put(now.as_deref(), spec)
            }
        };
        outcome.map_err(about_name(Kind::Service, name))
    }

    /// Keeps a job from running that returns to a spec from before its schedule.
    fn keep_idle(&mut self, spec: &mut ServiceSpec) {
        if spec.mode.is_job() && spec.any_label(ServiceSpec::SCHEDULE).is_none() {
            spec.labels.insert(
                ServiceSpec::SCHEDULE.to_owned(),
                crate::schedule::Schedule::MANUAL.to_owned(),
            );
            self.warn(format!(
                "job {} gets the schedule `manual`, so that the rollback does not run it",
                spec.name
            ));
        }
    }

    /// Leaves an unchanged service alone, unless it is to run again or has a new login. A job that still runs is not
    /// started again, unless a service that it works on has been replaced.
    fn keep(
        &mut self,
        now: &Service,
        wanted: &ServiceSpec,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        if self.direction == Direction::Rollback {
            // It may be running files of its node that are those of the later release.
            let has_bind =
                claim::mounts(&now.spec.task).any(|it| matches!(it.source, Source::Bind { .. }));
            let is_single = matches!(now.spec.mode, Mode::ReplicatedJob { total: 1, .. });
            if is_single
                && has_bind
                && now.runs.is_none()
                && last_run(&self.draft, now).iter().any(|it| is_live(it))
            {
                self.warn(format!("the run of job {} is stopped", now.spec.name));
                self.stop_job(now);
            }
            return Ok(());
        }
        let mut spec = now.spec.clone();
        if let Some((container, login)) = spec.task.process.container.as_mut().zip(login(wanted)) {
            container.login = Some(login.clone());
        }
        spec.labels.remove(ServiceSpec::DEPENDS_ON);
        let dependencies = wanted.labels.get_key_value(ServiceSpec::DEPENDS_ON);
        spec.labels
            .extend(dependencies.map(|(name, value)| (name.clone(), value.clone())));
        let is_job = spec.mode.is_job();
        let is_due =
            step.rerun.contains(spec.name.as_str()) || is_job && has_failed(&self.draft, now);
        let is_busy = is_job
            && last_run(&self.draft, now)
                .iter()
                .any(|it| is_live(it) && !is_overtaken(&self.draft, &spec, it));
        // A manager of an earlier release has taken the schedule for any label.
        let is_unscheduled = is_job && spec.any_label(ServiceSpec::SCHEDULE).is_some();
        if (is_due && !is_busy || is_unscheduled) && now.runs.is_none() {
            spec.task.force = spec.task.force.wrapping_add(u64::from(!is_job));
            return update_service(
                &mut self.draft,
                now.id,
                now.meta.version,
                spec,
                Rollback::None,
            );
        }
        if spec != now.spec {
            self.draft.change(now.id, |it: &mut Service| it.spec = spec);
        }
        Ok(())
    }

    /// Creates or updates a service.
    pub(super) fn put(
        &mut self,
        now: Option<&Service>,
        mut spec: ServiceSpec,
    ) -> Result<(), CommandError> {
        self.is_revised = true;
        let Some(now) = now else {
            let earlier = self.wanted.unnamed_volumes.get(spec.name.as_str());
            return self.create(spec, earlier.cloned());
        };
        if discriminant(&now.spec.mode) != discriminant(&spec.mode) {
            if now.runs.is_some()
                && spec.any_label(ServiceSpec::SCHEDULE).is_none()
                && self.direction == Direction::Deploy
            {
                return Err(crate::command::UpkeepRefusal::Unscheduling(spec.name).into());
            }
            if now.runs.is_some() && !now.is_idle() {
                return Err(crate::command::UpkeepRefusal::ModeDuringRun(spec.name).into());
            }
            let name = &spec.name;
            self.warn(format!(
                "service {name} gets another mode, so it is removed and created again"
            ));
            self.draft.remove::<Service>(now.id);
            return self.create(spec, UnnamedVolumes::of(now));
        }
        if now.runs.is_some()
            && now.spec.mode.tasks_at_a_time(1) == 0
            && spec.mode.tasks_at_a_time(1) > 0
        {
            self.warn(format!("job {} was scaled to 0, and is scheduled again: to keep it suspended, state `replicas: 0`", spec.name));
        }
        spec.task.force = now.spec.task.force;
        let rollback = match self.direction {
            Direction::Deploy => Rollback::None,
            // As a rollback it follows the service's rule for those, and a failure does not bring the bad spec back.
            Direction::Rollback => {
                let previous = Some(Box::new(spec.clone()));
                self.draft
                    .change(now.id, |it: &mut Service| it.previous = previous);
                Rollback::Previous
            }
        };
        update_service(&mut self.draft, now.id, now.meta.version, spec, rollback)
    }

    /// Creates a service that takes the place of an earlier one with this name.
    fn create(
        &mut self,
        spec: ServiceSpec,
        earlier: Option<UnnamedVolumes>,
    ) -> Result<(), CommandError> {
        let id = create_service(&mut self.draft, spec)?;
        if let Some(UnnamedVolumes { holder, paths }) = earlier {
            self.draft.change(id, |it: &mut Service| {
                (it.predecessor, it.unnamed_volumes) = (Some(holder), paths)
            });
        }
        Ok(())
    }

    /// Restores the spec of a job only if that does not run it: an old migration may damage newer data.
    fn restore_job(
        &mut self,
        now: Option<&Service>,
        spec: ServiceSpec,
    ) -> Result<(), CommandError> {
        if let Some(job) = now.filter(|it| it.spec.mode.is_job()) {
            self.is_revised = true;
            self.stop_job(job);
        }
        let is_alike =
            |it: &&Service| it.spec.mode == spec.mode && self.draft.get::<Service>(it.id).is_some();
        let Some(now) = now.filter(is_alike) else {
            let name = &spec.name;
            self.remarks.failures.push(format!("job {name} is not restored, since that would run it: deploy its earlier files to do so"));
            return Ok(());
        };
        if spec.mode == Mode::GlobalJob {
            self.warn(format!(
                "nodes that join later will run the earlier release of job {}",
                spec.name
            ));
        }
        update_service(
            &mut self.draft,
            now.id,
            now.meta.version,
            spec,
            Rollback::None,
        )?;
        self.draft
            .change(now.id, |it: &mut Service| it.iteration = now.iteration);
        Ok(())
    }

    /// Ends the run of a job for good. One with slots that have not begun is removed, since the leader would fill them.
    fn stop_job(&mut self, job: &Service) {
        let tasks = last_run(&self.draft, job);
        let begun = tasks.chunk_by(|one, next| one.slot == next.slot).count() as u64;
        if matches!(job.spec.mode, Mode::ReplicatedJob { total, .. } if begun < total) {
            self.draft.remove::<Service>(job.id);
            let name = &job.spec.name;
            self.warn(format!(
                "job {name} is removed, so that its remaining tasks do not start"
            ));
            return;
        }
        let time = self.draft.time();
        for task in tasks
            .iter()
            .filter(|it| it.status.state != TaskState::Complete)
        {
            self.draft.change(task.id, |task: &mut Task| {
                // The policy of a slot's last task determines whether it is filled again.
                Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
                task.desired = TaskState::Shutdown;
                // No node will report its end.
                if task.status.state < TaskState::Assigned {
                    (task.status.state, task.status.since) = (TaskState::Shutdown, time);
                }
            });
        }
    }
}

/// Whether a task runs, or is going to.
pub(super) fn is_live(task: &Task) -> bool {
    task.is_wanted() && !task.status.state.has_ended()
}

/// Whether one of a job's dependencies has got another spec since its task began.
fn is_overtaken(state: &State, job: &ServiceSpec, task: &Task) -> bool {
    let mut services = job
        .dependencies()
        .filter_map(|it| state.named::<Service>(it));
    services.any(|service| {
        let updated = state
            .tasks_of(service.id)
            .filter(|it| it.update == Some(service.generation));
        let begun = updated.map(|it| it.meta.created).min();
        begun.unwrap_or(service.meta.created) > task.meta.created
    })
}

/// Keeps a service of a Compose file that has completed from being restarted for ever by the defaults of `docker stack deploy`.
/// Returns a warning.
pub fn keep_completed(state: &State, now: &Service, spec: &mut ServiceSpec) -> Option<String> {
    let (label, value) = now.spec.labels.get_key_value(ServiceSpec::COMPOSE)?;
    let is_reset = !spec.docker.is_empty() && !spec.labels.contains_key(label);
    if !is_reset || spec.task.restart.condition != RestartCondition::Any || !is_done(state, now) {
        return None;
    }
    spec.labels.insert(label.clone(), value.clone());
    spec.task.restart.condition = now.spec.task.restart.condition;
    Some(format!(
        "service {} has completed, and keeps its restart policy: change that with --restart-condition",
        spec.name
    ))
}

/// The tasks of a job's last run, by slot.
pub(super) fn last_run(state: &State, job: &Service) -> Vec<Arc<Task>> {
    let tasks = state.tasks_of(job.id);
    let tasks = tasks.filter(|it| it.iteration == job.iteration && it.desired != TaskState::Remove);
    tasks.cloned().collect()
}

/// Whether a service that is no server has run once, as a job does.
pub(super) fn is_done(state: &State, service: &Service) -> bool {
    let (tasks, spec) = (|| state.tasks_of(service.id), &service.spec);
    let last = tasks().max_by_key(|it| it.age());
    !spec.mode.is_job()
        && spec.endpoint.ports.is_empty()
        && spec
            .task
            .process
            .health
            .as_ref()
            .is_none_or(|it| it.test == ["NONE"])
        && spec.task.restart.condition != RestartCondition::Any
        && last.is_some_and(|it| it.status.state == TaskState::Complete)
        && !tasks().any(|it| is_live(it))
}

/// Whether a service is a job that has not failed, or its present spec runs without a crash.
pub(super) fn works(state: &State, service: &Service) -> bool {
    let mut current = state
        .tasks_of(service.id)
        .filter(|it| it.generation == service.generation);
    let has_crashed =
        current.any(|it| matches!(it.status.state, TaskState::Failed | TaskState::Rejected));
    let mut wanted = state
        .tasks_of(service.id)
        .filter(|it| it.is_wanted())
        .peekable();
    let runs = wanted.peek().is_some()
        && wanted.all(|it| {
            it.status.state == TaskState::Running && !crate::is_outdated(state, service, it)
        });
    service.spec.mode.is_job() && !has_failed(state, service)
        || service.runs.is_some()
        || !has_tasks(&service.spec)
        || is_done(state, service)
        || !service.spec.mode.is_job() && runs && !has_crashed
}

/// Whether a slot of a job has used up its attempts in the last run.
#[must_use]
pub fn has_failed(state: &State, job: &Service) -> bool {
    let tasks = last_run(state, job);
    let is_in_vain = |task: &Arc<Task>| !is_live(task) && task.status.state != TaskState::Complete;
    let mut slots = tasks.chunk_by(|one, next| one.slot == next.slot);
    slots.any(|slot| slot.iter().all(is_in_vain))
}

/// Whether two specs are equal in all that a stack's files can state.
fn is_same(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    // Docker's clients add the platforms of the image.
    let adds_platforms = |by_docker: &ServiceSpec, by_file: &ServiceSpec| {
        !by_docker.docker.is_empty() && by_file.task.placement.platforms.is_empty()
    };
    let stated = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        if adds_platforms(one, other) {
            spec.task.placement.platforms.clear();
        }
        spec.docker.clear();
        // It matters only to tasks that start.
        spec.labels.remove(ServiceSpec::DEPENDS_ON);
        spec.task.force = 0;
        if let Some(container) = &mut spec.task.process.container {
            container.login = None;
        }
        spec
    };
    stated(one) == stated(other)
}

/// Whether two specs differ in no more than labels and the number of replicas.
pub(super) fn runs_same(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let mut like_old = new.clone();
    (like_old.mode, like_old.labels) = (old.mode, old.labels.clone());
    is_same(old, &like_old) || is_same(&like_old, old)
}

/// Applies the change from `old` to `new` to the labels and replicas of a saved spec, where that is like `old`.
pub(super) fn follow(saved: &mut ServiceSpec, (old, new): (&ServiceSpec, &ServiceSpec)) {
    // A bad release is often stopped first.
    if saved.mode == old.mode && (has_tasks(new) || is_same(saved, old)) {
        saved.mode = new.mode;
    }
    for name in old.labels.keys().chain(new.labels.keys()) {
        if saved.labels.get(name) == old.labels.get(name) {
            saved.labels.remove(name);
            saved
                .labels
                .extend(new.labels.get(name).map(|it| (name.clone(), it.clone())));
        }
    }
}

fn login(spec: &ServiceSpec) -> Option<&RegistryLogin> {
    spec.task.process.container.as_ref()?.login.as_ref()
}

pub(super) fn ports(spec: &ServiceSpec) -> impl Iterator<Item = (Port, Protocol)> {
    let ports = spec.endpoint.ports.iter();
    ports.filter_map(|it| Some((it.published?, it.protocol)))
}
