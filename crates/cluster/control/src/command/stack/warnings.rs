//! Warnings of what a stack or a service loses although no file or option says so.

use model::spec::{ServiceSpec, policy};

use super::{Transition, stack_members};
use crate::command::access::changes_access;
use crate::command::unknown_volumes;
use crate::command::volume::has_tasks;
use crate::object::{Network, Node, SavedRevision, Service, StackHistory};
use crate::state::State;
use crate::volumes::claim::{self, data_mounts};
use crate::volumes::{ties, unnamed};

/// Whether the running release of a stack has other ports or another policy than the good one before it.
#[must_use]
pub fn is_changing_access(state: &State, stack: &str) -> bool {
    let history = state
        .named::<StackHistory>(stack)
        .filter(|history| history.is_unfinished());
    let earlier = history
        .and_then(|history| state.get::<SavedRevision>(history.rollback_target()?.revision?));
    earlier.map(|saved| &saved.revision).is_some_and(|earlier| {
        let list = |network: &Network| policy::Policy::of_network(&network.spec).ok();
        let mut networks = earlier.networks.iter();
        networks.any(|old| {
            state
                .get::<Network>(old.id)
                .is_some_and(|now| list(now) != list(old))
        }) || earlier.services.iter().any(|old| {
            let now = state.named::<Service>(old.name.as_str());
            now.is_none_or(|now| changes_access(old, &now.spec))
        })
    })
}

impl Transition<'_> {
    /// The lists of a pruned service that no other one has: its successor may be another program.
    pub(super) fn warn_of_policy(&mut self, pruned: &ServiceSpec) {
        for label in [policy::FROM, policy::TO] {
            if let Some(list) = pruned.any_label(label)
                && self
                    .wanted
                    .services
                    .iter()
                    .all(|it| it.any_label(label) != Some(list))
            {
                self.warn(format!("the removed service {} has had {label}={list}, which no service of the files has; if the service was renamed, give the new service this label", pruned.name));
            }
        }
    }

    /// A node that managers do not reach may still serve clients.
    pub(super) fn warn_of_silent_nodes(&mut self) {
        let history = self.draft.named::<StackHistory>(self.name);
        let has_changed =
            history.is_some_and(|history| history.releases.len() > 1 && history.is_unfinished());
        let silent = self
            .draft
            .all::<Node>()
            .filter(|it| has_changed && it.is_silent());
        let nodes = Vec::from_iter(silent.map(|it| it.description.hostname.as_str())).join(", ");
        if !nodes.is_empty() {
            self.warn(format!("nodes that are down keep the earlier tasks, ports and restrictions until managers reach them: {nodes}"));
        }
    }

    /// The tasks and files that a rollback does not bring back.
    pub(super) fn warn_of_gaps(&mut self) {
        for spec in &self.wanted.services {
            let (name, service) = (&spec.name, self.draft.service_with(spec));
            match self.draft.named::<Service>(name.as_str()) {
                Some(now) if has_tasks(&now.spec) && !has_tasks(spec) => {
                    self.warn(format!(
                        "service {name} stops: it has no replicas in that release"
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
        let is_kept = |path: &str| {
            self.wanted
                .services
                .iter()
                .flat_map(ties::binds)
                .any(|(_, source)| source == path)
        };
        let left = pruned
            .holding_ties()
            .into_iter()
            .filter(|tie| tie.has_files && !(tie.is_stated && is_kept(&tie.source)));
        let paths = Vec::from_iter(left.map(|tie| {
            format!(
                "directory {} of the removed service {} stays on {}, and no other service is tied to it",
                tie.source, pruned.spec.name, tie.node
            )
        }));
        named
            .into_iter()
            .chain(paths)
            .chain(left_behind(pruned))
            .for_each(|it| self.warn(it));
    }
}

/// A warning of the lists that go with a stack: commands may have added them.
pub(super) fn removed_policies(state: &State, stack: &str) -> Option<String> {
    let services = stack_members::<Service>(state, stack);
    let networks = stack_members::<Network>(state, stack);
    let services = services.iter().map(|it| &it.spec).filter(|it| {
        it.has_default_clients() || policy::Policy::of_service(it).is_ok_and(|it| it.is_some())
    });
    let networks = networks
        .iter()
        .map(|it| &it.spec)
        .filter(|it| matches!(policy::Policy::of_network(it), Ok(Some(_))));
    let names = Vec::from_iter(
        services
            .map(|it| it.name.as_str())
            .chain(networks.map(|it| it.name.as_str())),
    )
    .join(", ");
    (!names.is_empty()).then(|| format!("the restrictions of {names} go with the stack: a new deploy has only the restrictions that its files state"))
}

/// A warning for each unnamed volume of a service that is removed.
pub(super) fn left_behind(service: &Service) -> impl Iterator<Item = String> {
    unnamed::claimed(service, &service.spec.task).map(|it| stays(&it, service))
}

fn stays(volume: &str, service: &Service) -> String {
    format!(
        "volume {volume} of the removed service {} stays, and no service with another name gets its files",
        service.spec.name
    )
}
