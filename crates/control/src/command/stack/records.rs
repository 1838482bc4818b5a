//! The removed services of a stack, kept for their successors: commands may have given them settings that no file has.

use std::sync::Arc;

use model::spec::{Constraint, ServiceSpec};

use super::stack_members;
use crate::command::access::Access;
use crate::command::policy::{foreign_lists, names_client};
use crate::draft::Draft;
use crate::object::{Edge, Network, PrunedService, Service, StackHistory, stack_of};
use crate::state::State;
use crate::volumes::claim::written_paths;

/// Maximum records of a stack; the oldest go first.
const MAX_RECORDS: usize = 256;

/// Records a service that is removed from a stack that has restrictions or is named in some, that a floating address may serve, or that a takeover has tied to a node. An open one must not pass for the successor of another.
pub(super) fn note_removal(draft: &mut Draft, stack: &str, spec: &ServiceSpec) {
    let has_records = draft
        .named::<StackHistory>(stack)
        .is_some_and(|it| !it.removed_services.is_empty());
    let members = stack_members::<Service>(draft, stack);
    let is_named = || {
        foreign_lists(draft, stack)
            .iter()
            .any(|(_, rules)| members.iter().any(|it| names_client(rules, &it.spec)))
    };
    let may_be_on_address =
        !spec.endpoint.ports.is_empty() && draft.all::<Edge>().any(|it| !it.addresses.is_empty());
    if !has_records
        && !may_be_on_address
        && !spec.labels.contains_key(ServiceSpec::ADDED_CONSTRAINTS)
        && !members
            .iter()
            .any(|it| Access::of(draft, &it.spec).is_restricted())
        && !is_named()
    {
        return;
    }
    let time = draft.time();
    let mut spec = spec.clone();
    // Passwords go with the service.
    spec.task.process.environment.clear();
    spec.task
        .process
        .container
        .iter_mut()
        .for_each(|it| it.login = None);
    let networks = spec
        .task
        .networks
        .iter()
        .filter_map(|it| draft.get::<Network>(it.network));
    let networks = networks.map(|it| Network::clone(it)).collect();
    let mut history = history_of(draft, stack);
    history.removed_services.insert(
        0,
        PrunedService {
            spec,
            time,
            networks,
        },
    );
    history.removed_services.truncate(MAX_RECORDS);
    draft.put(history);
}

/// Drops the records about a service that is created.
pub(in crate::command) fn note_creation(draft: &mut Draft, spec: &ServiceSpec) {
    let history = stack_of(&spec.labels).and_then(|it| draft.named::<StackHistory>(it));
    if let Some(id) = history.filter(|it| it.has_restrictions()).map(|it| it.id) {
        draft.change(id, |it: &mut StackHistory| {
            it.removed_services.retain(|it| it.spec.name != spec.name);
            it.refusals.remove(spec.name.as_str());
        });
    }
}

/// The removed service with the name of this one.
pub(super) fn removed_namesake<'a>(
    state: &'a State,
    spec: &ServiceSpec,
) -> Option<&'a PrunedService> {
    let mut all = state
        .all::<StackHistory>()
        .flat_map(|it| &it.removed_services);
    all.find(|it| it.spec.name == spec.name)
}

pub(super) fn history_of(draft: &mut Draft, stack: &str) -> StackHistory {
    let known = draft.named::<StackHistory>(stack).cloned();
    let mut history = known.map_or_else(
        || StackHistory::new(draft.new_id(), stack),
        Arc::unwrap_or_clone,
    );
    history.expire(draft.time());
    history
}

impl StackHistory {
    /// The constraints for the directories of removed services, those from a takeover first.
    pub fn ties(&self) -> impl Iterator<Item = (&str, &Constraint)> {
        let moved = self
            .removed_services
            .iter()
            .map(|it| &it.spec)
            .filter(|it| it.labels.contains_key(ServiceSpec::ADDED_CONSTRAINTS));
        let moved = moved
            .flat_map(|spec| written_paths(&spec.task).filter_map(|it| Some((it, spec.pin()?))));
        moved.chain(
            self.removed_ties
                .iter()
                .map(|(path, it)| (path.as_str(), it)),
        )
    }
}
