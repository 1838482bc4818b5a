//! The services of a stack.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::spec::ServiceSpec;
use model::{Port, Protocol, Sources};

use super::{DeployStep, Transition, about_name, stack_members};
use crate::command::volume::{common_data, has_tasks};
use crate::command::{Code, CommandError, Request, Verb, admit};
use crate::object::{Config, Kind, Secret, Service, StackHistory, is_placed, stack_of};
use crate::releases::verdict::{is_live, last_run};
use crate::restrictions::ports::number;
use crate::state::State;

impl<'a> Transition<'a> {
    /// The stack's services that the wanted revision lacks.
    pub(super) fn surplus(&self) -> Vec<Arc<Service>> {
        let mut all = stack_members::<Service>(&self.draft, self.name);
        let wanted = &self.wanted.services;
        all.retain(|it| wanted.iter().all(|spec| spec.name != it.spec.name));
        all
    }

    /// Refuses to hand a number that a label restricts to a service whose files do not say who may use it.
    pub(super) fn check_heirs(&self, step: &DeployStep) -> Result<(), CommandError> {
        let listed = self.listed(step).into_iter();
        let open = listed.flat_map(|spec| {
            open_numbers(&self.draft, spec)
                .into_iter()
                .map(move |open| (spec, open))
        });
        let refusals = Code::DroppedRestriction.each(open.map(|(spec, (index, clients))| {
            let (label, port) = (ServiceSpec::PORTS_FROM, &spec.endpoint.ports[index]);
            format!(
                "port {} admits only {clients}, and would be open to all for {}: state the label {label}, or lift it by {label}=any",
                port.published.unwrap_or(port.target), spec.name
            )
        }));
        if refusals.is_empty() {
            return Ok(());
        }
        Err(CommandError::NotAdmitted(refusals))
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

    pub(super) fn listed(&self, step: &DeployStep) -> Vec<&'a ServiceSpec> {
        let all = self.wanted.services.iter();
        all.filter(|spec| step.services.contains(spec.name.as_str()))
            .collect()
    }

    /// The services that the files have lost, and whose place a step may need. Until then they serve, also if a migration fails.
    pub(super) fn displaced(&self, step: &DeployStep) -> Vec<Arc<Service>> {
        let reserves = |spec: &ServiceSpec| {
            let wanted = &spec.task.resources;
            wanted.reserve_nano_cpus > 0
                || wanted.reserve_memory_bytes > 0
                || !wanted.reserve_generic.is_empty()
        };
        let clashes = |spec: &ServiceSpec, old: &Service| {
            let now = self.draft.named::<Service>(spec.name.as_str());
            let grows = now.is_none_or(|now| {
                (now.spec.mode, &now.spec.task.resources) != (spec.mode, &spec.task.resources)
            });
            let [wanted, held] =
                [spec, &old.spec].map(|spec| spec.task.fixed_addresses().unwrap_or_default());
            let runs = || {
                old.spec.mode.is_job()
                    && last_run(&self.draft, old).iter().any(|task| is_live(task))
            };
            reserves(spec) && reserves(&old.spec) && grows && !spec.mode.is_job()
                || ports(&old.spec).any(|port| ports(spec).any(|own| own == port))
                || now.is_none() && spec.mode.is_job() && runs()
                || held.iter().any(|address| wanted.contains(address))
                || common_data(&self.draft, spec, old).is_some()
        };
        let (mut surplus, listed) = (self.surplus(), self.listed(step));
        surplus.retain(|old| step.finish || listed.iter().any(|spec| clashes(spec, old)));
        surplus
    }

    /// Brings a service, and the objects that it uses, to a spec of the files.
    pub(super) fn deploy_service(
        &mut self,
        wanted: &ServiceSpec,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        let (now, spec) = self.provide_objects(wanted)?;
        if let Some(job) = now
            .as_ref()
            .filter(|now| now.runs.is_some() && !has_tasks(&now.spec) && has_tasks(&spec))
        {
            self.warn(format!(
                "job {} was scaled to 0, and is scheduled again: to keep it suspended, state `replicas: 0`",
                job.spec.name
            ));
        }
        let reruns = now.is_some_and(|now| super::jobs::is_due(&self.draft, (&now, &spec), step));
        let files = &self.wanted.services[..];
        self.admit(
            wanted.name.as_str(),
            Verb::Deploy {
                spec,
                files,
                reruns,
            },
            step,
        )
    }

    /// Brings about the objects that a spec of the wanted revision uses. Returns the present service, and the spec with the
    /// identifiers of the cluster.
    pub(super) fn provide_objects(
        &mut self,
        wanted: &ServiceSpec,
    ) -> Result<(Option<Arc<Service>>, ServiceSpec), CommandError> {
        let now = self.own::<Service>(wanted.name.as_str())?;
        let mut spec = wanted.clone();
        for used in &mut spec.task.networks {
            used.network = self.provide_network(used.network)?;
        }
        self.provide_files::<Secret>(&mut spec.task.process.secrets)?;
        self.provide_files::<Config>(&mut spec.task.process.configs)?;
        Ok((now, spec))
    }

    pub(super) fn admit(
        &mut self,
        name: &str,
        verb: Verb<'_>,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        let history = self.draft.named::<StackHistory>(self.name);
        let hold = history
            .and_then(|history| history.hold.as_ref())
            .filter(|hold| Some(hold.id) == step.hold);
        let request = Request {
            verb,
            origin: crate::command::admission::Origin::Operator,
            forces_data: step.forces_data.contains(name) || hold.is_some_and(|hold| hold.is_forced),
            observed: &step.observed,
        };
        let admitted = admit(&mut self.draft, request).map_err(about_name(Kind::Service, name))?;
        self.is_revised |= admitted.is_changed;
        admitted
            .notes
            .iter()
            .for_each(|note| self.warn(note.to_string()));
        Ok(())
    }
}

/// The open ports of a spec whose numbers another service of its stack restricts by its label: each index, with those clients.
pub(super) fn open_numbers(state: &State, spec: &ServiceSpec) -> Vec<(usize, Sources)> {
    if spec.endpoint.ports.is_empty() || spec.any_label(ServiceSpec::PORTS_FROM).is_some() {
        return Vec::new();
    }
    let others = state
        .port_candidates(ports(spec))
        .into_iter()
        .map(|other| &other.spec)
        .filter(|other| {
            other.name != spec.name
                && other.has_default_clients()
                && stack_of(&other.labels) == stack_of(&spec.labels)
        });
    let ports = others.flat_map(|other| {
        let unruled = other
            .endpoint
            .ports
            .iter()
            .filter(|port| port.from.is_empty());
        unruled.filter_map(|port| Some((number(port)?, other.clients(port))))
    });
    let mut restricted = BTreeMap::from_iter(ports);
    // Ports in host mode can share a number.
    let own = state.named::<Service>(spec.name.as_str());
    for number in own.iter().flat_map(|own| self::ports(&own.spec)) {
        restricted.remove(&number);
    }
    let open = spec
        .endpoint
        .ports
        .iter()
        .enumerate()
        .filter(|(_, port)| port.from.is_empty());
    open.filter_map(|(index, port)| Some((index, restricted.get(&number(port)?)?.clone())))
        .collect()
}

fn ports(spec: &ServiceSpec) -> impl Iterator<Item = (Port, Protocol)> {
    let ports = spec.endpoint.ports.iter();
    ports.filter_map(|it| Some((it.published?, it.protocol)))
}
