//! Gives a new volume of a service to the node that has files under its name.

use std::collections::{BTreeMap, BTreeSet};

use model::Id;
use model::spec::Availability;

use super::{VolumeRefusal, unknown_volumes};
use crate::command::CommandError;
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Node, NodeVolumes, Service, VolumeFiles};
use crate::state::State;
use crate::volumes::usage::joined_by;
use crate::volumes::{self, claim};

/// A node's directory with the name of a volume that has no record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundCopy {
    pub node: Id,
    /// Whether it is known to have no data.
    pub is_empty: bool,
    /// Its size and age, for people.
    pub details: String,
}

impl FoundCopy {
    /// The copy that a node which does not answer has last reported. It may have data.
    #[must_use]
    pub fn reported(state: &State, node: Id, name: &str) -> Option<Self> {
        let names = &state.get::<NodeVolumes>(node)?.names;
        names.contains(name).then(|| Self {
            node,
            is_empty: false,
            details: "does not answer".to_owned(),
        })
    }
}

/// Replaces the names of a node's volumes.
pub fn report_volume_names(draft: &mut Draft, node: Id, names: BTreeSet<String>) {
    volumes::returns::note_report(draft, node);
    if names.is_empty() || draft.get::<Node>(node).is_none() {
        return draft.remove::<NodeVolumes>(node);
    }
    let known = draft.get::<NodeVolumes>(node);
    let meta = known.map(|it| it.meta).unwrap_or_default();
    draft.put(NodeVolumes {
        id: node,
        meta,
        names,
    });
}

/// Makes nodes that already have a new volume of a service its owners. `copies` are by the volumes' names.
///
/// # Errors
/// When copies have data, and the service's constraints do not leave exactly one of them.
pub(in crate::command) fn adopt_volumes(
    draft: &mut Draft,
    service: Id,
    copies: &BTreeMap<String, Vec<FoundCopy>>,
) -> Result<(), CommandError> {
    let service = draft.get::<Service>(service).filter(|_| !copies.is_empty());
    let Some(service) = service.cloned() else {
        return Ok(());
    };
    let mut names = unknown_volumes(draft, &service);
    let claimants = volumes::claimants(draft, names.iter().map(String::as_str));
    // Copies with data decide first.
    names.sort_by_key(|it| {
        copies
            .get(it)
            .is_none_or(|all| all.iter().all(|it| it.is_empty))
    });
    let mut changed = draft.clone();
    for name in names {
        // The node of a task that has written it prevails.
        let is_written = claimants
            .get(&name)
            .is_some_and(|it| !volumes::last_writers(draft, it).is_empty());
        let copies = copies.get(&name).filter(|_| !is_written);
        if let Some(owner) = pick(&changed, &service, &name, copies.map_or(&[], Vec::as_slice))? {
            volumes::create(&mut changed, &name, Some(owner), VolumeFiles::Adopted);
        }
    }
    *draft = changed;
    Ok(())
}

/// The node of the only copy that comes into question.
fn pick(
    state: &State,
    service: &Service,
    name: &str,
    copies: &[FoundCopy],
) -> Result<Option<Id>, VolumeRefusal> {
    let constraints = &service.spec.task.placement.constraints;
    let fits = |it: &&FoundCopy| {
        state
            .get::<Node>(it.node)
            .is_some_and(|it| meets(it, constraints))
    };
    // An empty copy neither parts a volume from the others of its task, nor brings a task to a node that takes none.
    let joined = joined_by(service).filter(|all| all.iter().any(|it| it == name));
    let home = joined
        .iter()
        .flatten()
        .find_map(|it| state.volume_owner(it));
    let is_open = |it: &&FoundCopy| match home {
        Some(home) => home == it.node,
        None => state
            .get::<Node>(it.node)
            .is_some_and(|it| it.spec.availability == Availability::Active),
    };
    let with_data: Vec<_> = copies.iter().filter(|it| !it.is_empty).collect();
    let fitting: Vec<_> = with_data.iter().copied().filter(fits).collect();
    match (&with_data[..], &fitting[..]) {
        // A reader can run wherever there is a copy.
        _ if copies.len() > 1 && with_data.len() != 1 && !claim::writes_any(service) => Ok(None),
        ([], _) => Ok(copies.iter().filter(fits).find(is_open).map(|it| it.node)),
        (_, [only]) => Ok(Some(only.node)),
        _ => {
            let describe = |it: &&FoundCopy| {
                let remark = if fits(it) {
                    ""
                } else {
                    ", excluded by the constraints"
                };
                format!("{}: {}{remark}", state.node_name(it.node), it.details)
            };
            let (name, copies) = (name.to_owned(), with_data.iter().map(describe).collect());
            Err(VolumeRefusal::Copies { name, copies })
        }
    }
}
