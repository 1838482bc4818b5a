//! Warnings of what a stack loses although no file says so.

use model::spec::{PublishSpec, ServiceSpec, policy};

use super::{Transition, stack_members};
use crate::command::unknown_volumes;
use crate::command::volume::has_tasks;
use crate::object::Service;
use crate::volumes::claim::{self, data_mounts};
use crate::volumes::unnamed;

impl Transition<'_> {
    /// Policies and limits of ports that these specs lack. Other commands may have added them.
    pub(super) fn warn_of_restrictions(&mut self, specs: &[&ServiceSpec]) {
        let present = stack_members::<Service>(&self.draft, self.name);
        for (spec, now) in specs
            .iter()
            .flat_map(|spec| present.iter().map(move |it| (spec, &it.spec)))
        {
            let name = &spec.name;
            let is_lost = |it: &&str| {
                now.name == *name && now.labels.contains_key(*it) && !spec.labels.contains_key(*it)
            };
            for label in [policy::FROM, policy::TO, ServiceSpec::RATE]
                .into_iter()
                .filter(is_lost)
            {
                self.warn(format!("service {name} loses the restriction {label}"));
            }
            for old in &now.endpoint.ports {
                let key = |it: &PublishSpec| Some((it.published?, it.protocol));
                let Some((new, port)) = spec
                    .endpoint
                    .ports
                    .iter()
                    .find(|it| key(it) == key(old))
                    .zip(old.published)
                else {
                    continue;
                };
                if new.from.is_empty() && !old.from.is_empty() {
                    self.warn(format!(
                        "port {port} of {name} loses its list of clients, and is open to all"
                    ));
                }
                if new.rate.is_none() && old.rate.is_some() {
                    self.warn(format!("port {port} of {name} loses its rate limit"));
                }
            }
        }
    }

    /// The tasks and files that a rollback does not bring back.
    pub(super) fn warn_of_gaps(&mut self) {
        for spec in &self.wanted.services {
            let (name, service) = (&spec.name, self.draft.service_with(spec));
            match self.draft.named::<Service>(name.as_str()) {
                Some(now) if has_tasks(&now.spec) && !has_tasks(spec) => {
                    self.warn(format!(
                        "service {name} stops: it had no replicas before the last deploy"
                    ));
                }
                None if has_tasks(spec) && claim::writes_any(&service) => {
                    for volume in unknown_volumes(&self.draft, &service) {
                        self.warn(format!("volume {volume} of {name} has been removed, and the service starts with an empty one"));
                    }
                }
                Some(_) | None => {}
            }
        }
    }

    /// The volumes of a pruned service that no other one gets.
    pub(super) fn warn_of_volumes(&mut self, pruned: &Service) {
        let wanted = || {
            self.wanted
                .services
                .iter()
                .flat_map(|it| data_mounts(&it.task))
        };
        let named = data_mounts(&pruned.spec.task)
            .filter(|old| old.writes && wanted().all(|it| it.name != old.name));
        let named = Vec::from_iter(named.map(|it| stays(it.name, pruned)));
        named
            .into_iter()
            .chain(left_behind(pruned))
            .for_each(|it| self.warn(it));
    }
}

/// A warning for each unnamed volume of a service that is removed.
pub(super) fn left_behind(service: &Service) -> impl Iterator<Item = String> {
    unnamed::claimed(service, &service.spec.task).map(|it| stays(&it, service))
}

fn stays(volume: &str, service: &Service) -> String {
    format!(
        "volume {volume} of the removed service {} stays, and no new service gets its files",
        service.spec.name
    )
}
