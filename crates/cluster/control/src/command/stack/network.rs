//! The networks of a stack.

use std::collections::BTreeSet;

use model::Id;
use model::spec::{NetworkSpec, ServiceSpec, policy};

use super::{DeployStep, Direction, Transition, about, stack_members};
use crate::change::copy_label;
use crate::command::access::added;
use crate::command::disruptions::unguarded_members;
use crate::command::{
    Code, CommandError, StackRefusal, Verb, create_network, encrypt_network, network_warnings,
    path_warnings, remove_network,
};
use crate::object::{Network, Service, Task};
use crate::restrictions::take_lifted_list;
use crate::state::{Key, State};

impl Transition<'_> {
    /// Brings about a network of the wanted revision, and returns its identifier in the cluster.
    pub(super) fn provide_network(&mut self, id: Id) -> Result<Id, CommandError> {
        let Some(wanted) = self.wanted.networks.iter().find(|it| it.id == id) else {
            return Ok(id);
        };
        let name = wanted.spec.name.as_str();
        if !self.owns(wanted) {
            return Ok(self.draft.find::<Network>(name)?.id);
        }
        let mut spec = wanted.spec.clone();
        let is_lifted = take_lifted_list(&mut spec);
        for warning in network_warnings(&self.draft, &spec, &self.wanted.services) {
            self.warn(warning);
        }
        let outcome = if let Some(now) = self.own::<Network>(name)? {
            let kept = self.keep_list(&now.spec, &mut spec, is_lifted);
            kept.and_then(|()| self.update_network(&now, &spec))
                .map(|()| now.id)
        } else {
            self.is_revised = true;
            create_network(&mut self.draft, spec)
        };
        outcome.map_err(about(wanted))
    }

    /// A deploy has to name the end of a network's list, and a rollback keeps the present one.
    fn keep_list(
        &mut self,
        now: &NetworkSpec,
        wanted: &mut NetworkSpec,
        is_lifted: bool,
    ) -> Result<(), CommandError> {
        let [present, next] =
            [now, &*wanted].map(|spec| policy::Policy::of_network(spec).unwrap_or_default());
        let (name, label) = (&now.name, policy::FROM);
        if present.is_none() || present == next {
            return Ok(());
        }
        if self.direction == Direction::Rollback {
            copy_label(&mut wanted.labels, &now.labels, label);
            copy_label(&mut wanted.driver_options, &now.driver_options, label);
            copy_label(&mut wanted.driver_options, &now.driver_options, policy::ICC);
            let text = format!(
                "network {name} keeps its {label}, since a rollback changes no restriction"
            );
            self.warn(Code::KeptRestriction.with(text).to_string());
        } else if next.is_none() && !is_lifted {
            let text = format!(
                "the network would lose the restriction {label}: state the option again, or lift the restriction by {label}={}",
                policy::ANY
            );
            return Err(CommandError::NotAdmitted(vec![
                Code::DroppedRestriction.with(text),
            ]));
        }
        Ok(())
    }

    /// Brings about the stack's networks that none of its services use: containers and other stacks may.
    pub(super) fn provide_unused_networks(&mut self) -> Result<(), CommandError> {
        let used = used_by(&self.wanted.services);
        for network in &self.wanted.networks {
            if self.owns(network) && !used.contains(&network.id) {
                self.provide_network(network.id)?;
            }
        }
        Ok(())
    }

    /// Gives the members of a network whose list has changed their own lists now: either half alone admits other clients than the files do.
    pub(super) fn provide_member_lists(
        &mut self,
        before: &State,
        step: &DeployStep,
    ) -> Result<(), CommandError> {
        let list =
            |state: &State, id| policy::Policy::of_network(&state.get::<Network>(id)?.spec).ok()?;
        for now in stack_members::<Service>(&self.draft, self.name) {
            let Some(wanted) = self
                .wanted
                .services
                .iter()
                .find(|it| it.name == now.spec.name)
            else {
                continue;
            };
            let is_due = |spec: &ServiceSpec| {
                let mut networks = spec.task.networks.iter();
                [policy::FROM, policy::MODE]
                    .iter()
                    .any(|it| wanted.any_label(it) != spec.any_label(it))
                    && !spec.mode.is_job()
                    && networks.any(|it| list(before, it.network) != list(&self.draft, it.network))
            };
            if is_due(&now.spec) {
                let (spec, files) = (with_lists_of(wanted, &now.spec), &self.wanted.services[..]);
                self.admit(
                    now.spec.name.as_str(),
                    Verb::Deploy {
                        spec,
                        files,
                        reruns: false,
                    },
                    step,
                )?;
            }
        }
        Ok(())
    }

    /// Needs the networks and all services as the deploy leaves them.
    pub(super) fn warn_of_paths(&mut self) {
        for network in stack_members::<Network>(&self.draft, self.name) {
            for warning in path_warnings(&self.draft, network.id) {
                self.warn(warning);
            }
        }
    }

    /// Applies the settings that can change, and warns of the others.
    fn update_network(&mut self, now: &Network, wanted: &NetworkSpec) -> Result<(), CommandError> {
        let name = &wanted.name;
        let mut spec = NetworkSpec {
            labels: wanted.labels.clone(),
            attachable: wanted.attachable,
            driver_options: wanted.driver_options.clone(),
            ..now.spec.clone()
        };
        if wanted.is_encrypted() && !now.spec.is_encrypted() {
            encrypt_network(&mut self.draft, now.id, true)?;
        } else if now.spec.is_encrypted() && !wanted.is_encrypted() {
            // An operator may have switched it on by hand.
            spec.encrypt(true);
            self.warn(format!(
                "network {name} stays encrypted: see `netctl network update --help`"
            ));
        }
        spec.check()?;
        if wanted.internal && !now.spec.internal && self.direction == Direction::Deploy {
            return Err(StackRefusal::NotInternal.into());
        }
        let fixed = fixed_differences(now, wanted).join(", ");
        if !fixed.is_empty() {
            self.warn(format!("network {name} exists, and these settings of it are not changed: {fixed}; give the network another name, or remove the stack first"));
        }
        let lists = [&now.spec, &spec].map(|it| policy::Policy::of_network(it).unwrap_or_default());
        // Without the network's list, only members with their own refuse anyone.
        let has_own_list = |it: &ServiceSpec| {
            it.task.networks.iter().any(|it| it.network == now.id)
                && policy::Policy::of_service(it).is_ok_and(|it| it.from.is_some())
        };
        if let [Some(old), new] = &lists
            && let Some(rules) = added(new.as_deref().unwrap_or_default(), old)
            && (new.is_some()
                || self
                    .draft
                    .candidates::<Service>(Key::Network(now.id))
                    .any(|it| has_own_list(&it.spec)))
        {
            self.warn(format!(
                "the list of network {name} no longer admits these clients: {rules}"
            ));
        }
        let is_first = matches!(lists, [None, Some(_)]);
        match lists {
            [Some(_), None] => self.warn(format!(
                "network {name} loses the restriction {}",
                policy::FROM
            )),
            [Some(old), Some(new)] => {
                if let Some(rules) = added(&old, &new) {
                    self.warn(format!("network {name} admits more clients: {rules}"));
                }
            }
            [None, _] => {}
        }
        if spec != now.spec {
            self.is_revised = true;
            self.draft.change(now.id, |it: &mut Network| it.spec = spec);
        }
        if is_first {
            for warning in unguarded_members(&self.draft, now.id) {
                self.warn(warning);
            }
        }
        Ok(())
    }

    /// Removes the networks that are pruned. Until the deploy finishes, stopping tasks keep them.
    pub(super) fn sweep_networks(&mut self, step: &DeployStep) {
        for network in stack_members::<Network>(&self.draft, self.name) {
            let (id, mut wanted) = (network.id, self.wanted.networks.iter());
            let is_pruned = step.prune && wanted.all(|it| it.spec.name != network.spec.name);
            if !is_pruned || !step.finish && has_tasks(&self.draft, id) {
                continue;
            }
            match remove_network(&mut self.draft, id) {
                Ok(()) => self.is_revised = true,
                Err(error) if step.finish => {
                    self.warn(format!("network {} stays: {error}", network.spec.name));
                }
                Err(_) => {}
            }
        }
    }
}

/// A spec with the `wanted` clients and mode. The end of an audit needs the destinations, too.
fn with_lists_of(wanted: &ServiceSpec, spec: &ServiceSpec) -> ServiceSpec {
    let destinations = (spec.any_label(policy::MODE) == Some("audit")).then_some(policy::TO);
    let mut spec = spec.clone();
    // The files may say only there who may use its ports.
    let ports = wanted
        .has_default_clients()
        .then_some(ServiceSpec::PORTS_FROM);
    for name in [policy::FROM, policy::MODE]
        .into_iter()
        .chain(destinations)
        .chain(ports)
    {
        spec.labels.remove(name);
        spec.labels.extend(
            wanted
                .any_label(name)
                .map(|it| (name.to_owned(), it.to_owned())),
        );
    }
    spec
}

/// The networks of services.
pub(super) fn used_by(services: &[ServiceSpec]) -> BTreeSet<Id> {
    let uses = services.iter().flat_map(|it| &it.task.networks);
    uses.map(|it| it.network).collect()
}

fn has_tasks(state: &State, network: Id) -> bool {
    let mut tasks = state
        .candidates::<Task>(Key::Network(network))
        .filter(|it| !it.status.state.has_ended());
    tasks.any(|task| task.attachments.iter().any(|it| it.network == network))
}

/// The settings that differ, and that a deploy cannot change.
fn fixed_differences(now: &Network, wanted: &NetworkSpec) -> Vec<&'static str> {
    let spec = &now.spec;
    let has_subnets = wanted.subnets.iter().all(|it| {
        spec.subnets.contains(it) || it.range.is_none() && now.subnets.contains(&it.subnet)
    });
    let all = [
        ("subnets", has_subnets),
        ("IPv6", spec.ipv6 == wanted.ipv6),
        ("internal", spec.internal == wanted.internal),
        ("ingress", spec.ingress == wanted.ingress),
        ("MTU", spec.mtu == wanted.mtu),
        ("VNI", wanted.vni.is_none() || spec.vni == wanted.vni),
    ];
    let differing = all.into_iter().filter(|(_, is_same)| !is_same);
    differing.map(|(name, _)| name).collect()
}
