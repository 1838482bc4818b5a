//! The sentences of `backup status` and `doctor` about data that backups lack.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::ServiceSpec;

use super::{COMMAND, LABEL, SCHEDULE, covers, own_label, subject, writers};
use crate::object::{NodeData, NodeVolumes, Secret, Service, Volume};
use crate::state::State;
use crate::volumes::claim::{self, is_shared_device};

/// A warning for each volume whose backups a new spec of its service ends.
pub(crate) fn exclusions(state: &State, spec: &ServiceSpec) -> Vec<String> {
    if state.backups().is_none() {
        return Vec::new();
    }
    let service = state.service_with(spec);
    let claims = claim::of_all_slots(&service)
        .into_iter()
        .filter(|it| it.writes);
    let volumes = claims
        .filter_map(|it| state.named::<Volume>(&it.name))
        .filter(|it| it.backup.last.is_some() && covers(state, it));
    volumes
        .filter(|volume| {
            writers(state, volume)
                .map(AsRef::as_ref)
                .filter(|it| it.spec.name != spec.name)
                .chain([&service])
                .all(|it| own_label(it, &volume.name, LABEL) == Some("false"))
        })
        .map(|it| format!("{LABEL}=false ends the backups of volume {}", it.name))
        .collect()
}

/// A sentence for each copy that a returning node has set aside, since its volume was recovered elsewhere.
#[must_use]
pub fn returned_copies(state: &State) -> Vec<String> {
    let copies = state
        .all::<NodeVolumes>()
        .filter(|it| !state.is_down(it.id))
        .flat_map(|node| node.names.iter().map(|it| (node.id, it)));
    let sentence = |(node, copy): (Id, &String)| {
        let volume = state
            .named::<Volume>(copy.rsplit_once(".old-")?.0)
            .filter(|it| {
                it.superseded.iter().any(|it| it.node == node) && it.owner != Some(node)
            })?;
        Some(format!(
            "volume {0} was recovered, and a copy {0}.old-… on {1} may have newer files",
            volume.name,
            state.node_name(node)
        ))
    };
    BTreeSet::from_iter(copies.filter_map(sentence))
        .into_iter()
        .collect()
}

/// A sentence for each label that has no effect.
#[must_use]
pub fn unused_labels(state: &State) -> Vec<String> {
    let mut all = Vec::new();
    for subject in subject::of_files(state).filter(|subject| subject.is_covered(state)) {
        let name = subject.name(state);
        if let Some(reason) = subject
            .label(state, COMMAND)
            .and_then(|_| subject.dump_obstacle(state))
        {
            all.push(format!(
                "only the files of {name} are backed up, and {COMMAND} is not used: {reason}"
            ));
        }
        let lacks_schedule = subject
            .record(state)
            .is_some_and(|record| record.schedule.is_none());
        if lacks_schedule && state.backups().is_some() && subject.label(state, SCHEDULE).is_some() {
            all.push(format!(
                "{name} follows the cluster's schedule: the label {SCHEDULE} counts only if it is a cron expression"
            ));
        }
    }
    all
}

/// A sentence for each service and standalone container that writes to a network file system, or to a bind that is no tied
/// directory. A label can say that this does not matter.
#[must_use]
pub fn uncovered(state: &State) -> Vec<String> {
    let Some(found) = state.backups().map(|backups| &backups.uncovered) else {
        return Vec::new();
    };
    let is_accepted = |label: Option<&str>| matches!(label, Some("false" | "owned"));
    let directories = Vec::from_iter(state.all::<NodeData>().filter(|data| data.is_directory()));
    let of_service = |service: &Arc<Service>| {
        let (task, name) = (&service.spec.task, service.spec.name.as_str());
        let is_tied = |path: &str| {
            let mut own = directories
                .iter()
                .filter(|data| data.services.iter().any(|service| service == name));
            own.any(|data| {
                super::node_data::path_of(service, path)
                    .is_some_and(|path| path.starts_with(&data.source))
            })
        };
        let paths = claim::written_paths(task)
            .filter(|path| !found.unwritten.contains(*path) && !is_tied(path));
        let volumes = claim::named_mounts(task).filter(|mount| {
            let is_unowned = || state.volume_owner(mount.name).is_none();
            let is_elsewhere = is_shared_device(mount.options, mount.labels)
                || !mount.options.is_empty()
                    && state.named::<Volume>(mount.name).is_some()
                    && is_unowned();
            mount.writes
                && is_elsewhere
                && !is_accepted(mount.labels.get(LABEL).map(String::as_str))
        });
        let places = Vec::from_iter(volumes.map(|mount| mount.name).chain(paths));
        (!places.is_empty() && !is_accepted(service.spec.any_label(LABEL)))
            .then(|| (format!("service {name}"), places.join(", ")))
    };
    let of_containers = found
        .of_containers
        .iter()
        .map(|(name, places)| (format!("container {name}"), places.join(", ")));
    let all = state
        .all::<Service>()
        .filter_map(of_service)
        .chain(of_containers);
    all.map(|(user, places)| format!("no backup has these files of {user}: {places}"))
        .collect()
}

/// The sentence about a password that workers know.
#[must_use]
pub fn exposed_password(state: &State) -> Option<String> {
    let backups = state
        .backups()
        .filter(|backups| backups.exposed_password == Some(backups.settings.password))?;
    Some(format!(
        "release 0.10.0 has sent workers the password in secret {}, which opens all backups: replace it with `netctl backup enable --password-secret NEW --change-password`",
        state.get::<Secret>(backups.settings.password)?.spec.name
    ))
}
