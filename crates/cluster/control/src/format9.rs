//! Reads the records of format 9, which stored data and backups may still have.
//!
//! [`migrate`] turns most of them into today's records. Ties and rules of ports that removed services have left stay as
//! notes in the history of their stack, until a service takes them over.

mod addresses;
mod takeover;

use model::spec::{Constraint, PublishSpec, ServiceSpec};

use crate::backups;
use crate::draft::Draft;
use crate::object::{Cluster, Service, StackHistory, Tie, stack_of};
use crate::state::{Key, State};
use crate::volumes::ties;

/// Turns the records of format 9 into those of format 10.
pub(crate) fn migrate(draft: &mut Draft) {
    migrate_ties(draft);
    takeover::migrate(draft);
    addresses::migrate(draft);
    migrate_backups(draft);
}

/// Turns the constraints of ties into records.
fn migrate_ties(draft: &mut Draft) {
    let is_tied = |service: &Service| {
        let mut specs = service
            .previous
            .as_deref()
            .into_iter()
            .chain([&service.spec]);
        specs.any(|spec| spec.tie().is_some())
    };
    let tied = draft.all::<Service>().filter(|service| is_tied(service));
    for mut service in Vec::from_iter(tied.map(|service| Service::clone(service))) {
        if let Some(previous) = &mut service.previous {
            ties::take_stated(draft, previous);
        }
        if service.spec.tie().is_some() {
            service.ties = ties::take_stated(draft, &mut service.spec);
            for tie in &mut service.ties {
                tie.has_files = service.data_dirs.contains(&tie.source);
            }
        }
        service.data_dirs.clear();
        draft.put(service);
    }
}

/// Gives the nodes keys of their own. In format 9 they have got the password of the backups.
fn migrate_backups(draft: &mut Draft) {
    let is_old = |cluster: &Cluster| {
        cluster
            .backups
            .as_ref()
            .is_some_and(|backups| backups.key_seed.is_none())
    };
    if let Some(id) = draft
        .cluster()
        .filter(|cluster| is_old(cluster))
        .map(|cluster| cluster.id)
    {
        let seed = draft.new_unlock_key();
        draft.change(id, |cluster: &mut Cluster| {
            if let Some(backups) = &mut cluster.backups {
                (backups.key_seed, backups.exposed_password) =
                    (Some(seed), Some(backups.settings.password));
            }
        });
        backups::note_all_labels(draft);
    }
}

/// Keeps the ties that removed services have left on a node whose host name has changed.
pub(crate) fn follow_rename(draft: &mut Draft, old: &str, new: &str) {
    let is_old = |pin: &Constraint| pin.value.eq_ignore_ascii_case(old);
    let histories = draft.all::<StackHistory>();
    let histories = histories.filter(|history| history.removed_ties.values().any(is_old));
    for id in Vec::from_iter(histories.map(|history| history.id)) {
        draft.change(id, |history: &mut StackHistory| {
            let pins = history.removed_ties.values_mut().filter(|pin| is_old(pin));
            pins.for_each(|pin| new.clone_into(&mut pin.value));
        });
    }
}

/// The ties that the removed services of a stack have left. They have no targets, and their services are not known.
#[must_use]
pub fn left_ties_of_format_9(state: &State, stack: &str) -> Vec<Tie> {
    let history = state.named::<StackHistory>(stack);
    let left = history.iter().flat_map(|history| &history.removed_ties);
    let ties = left.map(|(source, pin)| Tie {
        source: source.clone(),
        target: String::new(),
        node: pin.value.clone(),
        is_stated: true,
        has_files: true,
    });
    ties::by_host_name(state, ties.collect())
}

/// Drops the notes of directories that a service has again.
pub(crate) fn forget_left_ties(draft: &mut Draft, spec: &ServiceSpec) {
    let history = stack_of(&spec.labels).and_then(|stack| draft.named::<StackHistory>(stack));
    if let Some(history) = history.filter(|history| !history.removed_ties.is_empty()) {
        draft.change(history.id, |history: &mut StackHistory| {
            let is_bound = |path: &str| ties::binds(spec).any(|(_, source)| source == path);
            history.removed_ties.retain(|path, _| !is_bound(path));
        });
    }
}

/// The restricted ports that services of stacks have given up.
pub(crate) fn port_rules(state: &State) -> impl Iterator<Item = &PublishSpec> {
    state
        .candidates::<StackHistory>(Key::LeftPorts)
        .flat_map(|history| &history.removed_ports)
}

pub(crate) fn forget_port_rules(draft: &mut Draft, is_meant: impl Fn(&PublishSpec) -> bool) {
    let histories = draft.candidates::<StackHistory>(Key::LeftPorts);
    let histories = histories.filter(|history| history.removed_ports.iter().any(&is_meant));
    for id in Vec::from_iter(histories.map(|history| history.id)) {
        draft.change(id, |history: &mut StackHistory| {
            history.removed_ports.retain(|port| !is_meant(port));
        });
    }
}
