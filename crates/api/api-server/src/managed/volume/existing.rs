//! Compares the volumes that services state with those that nodes have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use control::command::{self, FoundCopy};
use control::{Node, Service, State};
use model::Id;
use model::spec::{Mount, ServiceSpec, Source};

use super::ask_all;
use crate::ThisNode;

/// The volumes that nodes have under the names of some services' volumes.
#[derive(Debug, Default)]
pub(in crate::managed) struct Existing {
    /// Of the volumes without a record, by their names.
    pub(in crate::managed) copies: BTreeMap<String, Vec<FoundCopy>>,
    pub(in crate::managed) warnings: Vec<String>,
    /// A sentence for each volume whose options a service changes, which has no effect.
    pub(in crate::managed) other_options: Vec<String>,
}

impl Existing {
    /// Adds the copies of new volumes on nodes that have not answered, by their last reports. Those may be outdated.
    fn add_reported(&mut self, state: &State, silent: &[Id], new: BTreeSet<String>) {
        if silent.is_empty() || new.is_empty() {
            return;
        }
        for name in &new {
            let copies = silent
                .iter()
                .filter_map(|it| FoundCopy::reported(state, *it, name));
            self.copies.entry(name.clone()).or_default().extend(copies);
        }
        let nodes = Vec::from_iter(silent.iter().map(|it| state.node_name(*it))).join(", ");
        let names = Vec::from_iter(new).join(", ");
        self.warnings.push(format!(
            "{nodes} did not answer, and may have data in the volumes {names}"
        ));
    }
}

/// Time for a busy node to list its volumes. Without its answer a task may start on an empty copy.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

type Options = BTreeMap<String, String>;

fn mounts(spec: &ServiceSpec) -> &[Mount] {
    let container = spec.task.process.container.as_ref();
    container.map_or(&[], |it| &it.mounts)
}

/// The volumes of a service whose options are the same on all nodes.
fn devices(spec: &ServiceSpec) -> impl Iterator<Item = (&String, &Options)> {
    let all = mounts(spec).iter().filter_map(|mount| match &mount.source {
        Source::Volume { name, options, .. } => name.as_ref().zip(Some(options)),
        Source::Bind { .. } | Source::Memory { .. } => None,
    });
    all.filter(|(_, options)| options.values().all(|it| !it.contains("{{")))
}

/// Asks the nodes, if one of these specs brings a new volume or other options.
pub(in crate::managed) async fn find(
    agent: &ThisNode,
    state: &State,
    specs: &[&ServiceSpec],
) -> Existing {
    let (mut new, mut stated) = (BTreeSet::new(), Vec::new());
    for spec in specs.iter().filter(|it| !mounts(it).is_empty()) {
        let now = state
            .named::<Service>(spec.name.as_str())
            .map(|it| &it.spec);
        let waits = || {
            state
                .named::<Service>(spec.name.as_str())
                .is_some_and(|it| state.tasks_of(it.id).any(|it| it.node.is_none()))
        };
        if now.is_none_or(|it| mounts(it) != mounts(spec) || it.mode != spec.mode) || waits() {
            new.extend(command::unknown_volumes(
                state,
                &Service::new(Id::new(0), (*spec).clone()),
            ));
        }
        let deployed = |name| {
            now.into_iter()
                .flat_map(devices)
                .find(|it| it.0 == name)
                .map(|it| it.1)
        };
        stated.extend(
            devices(spec)
                .filter(|(name, it)| deployed(*name).map_or(!it.is_empty(), |now| now != *it)),
        );
    }
    let mut existing = Existing::default();
    if new.is_empty() && stated.is_empty() {
        return existing;
    }
    let measured = new.clone();
    let answers = ask_all(agent, state, (None, LIST_TIMEOUT), move |name| {
        measured.contains(name)
    })
    .await;
    for (node, volume) in answers
        .iter()
        .flat_map(|(node, all)| all.iter().map(move |it| (*node, it)))
    {
        let name = &volume.name;
        if stated
            .iter()
            .any(|(it, options)| *it == name && **options != volume.options)
        {
            let node = state.node_name(node);
            existing.other_options.push(format!(
                "volume {name} exists on {node} with other options, which stay: give the volume another name, or stop its tasks and delete it with `netctl volume rm --node {node} {name}`"
            ));
        }
        // Every node may have been given a bind in advance, and only a task can tell what is in it.
        let is_only = || {
            answers
                .values()
                .flatten()
                .filter(|it| it.name == *name)
                .count()
                == 1
                && specs.iter().all(|it| {
                    it.task.placement.constraints.is_empty() || devices(it).all(|it| it.0 != name)
                })
        };
        if new.contains(name)
            && (volume.options.is_empty() || stated.iter().all(|(it, _)| *it != name) || is_only())
        {
            existing
                .copies
                .entry(name.clone())
                .or_default()
                .push(copy(node, volume));
        }
    }
    // A machine that has joined again answers under another ID.
    let answering = BTreeSet::from_iter(answers.keys().map(|it| state.node_name(*it)));
    let silent = state
        .all::<Node>()
        .filter(|it| !answering.contains(&it.description.hostname));
    existing.add_reported(state, &Vec::from_iter(silent.map(|it| it.id)), new);
    existing
}

fn copy(node: Id, volume: &api::Volume) -> FoundCopy {
    let size = volume
        .size_bytes
        .map_or_else(|| "size unknown".to_owned(), |it| format!("{it} bytes"));
    let age = volume
        .created_at
        .map(|it| Duration::from_secs(it.age(SystemTime::now()).as_secs()));
    let age = age.map(|it| format!(", created {} ago", humantime::format_duration(it)));
    FoundCopy {
        node,
        is_empty: volume.size_bytes == Some(0),
        details: size + &age.unwrap_or_default(),
    }
}
