//! The things that have a [`BackupRecord`], and which of them belong to one moment.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;

use super::node_data;
use crate::draft::Draft;
use crate::object::{BackupRecord, Cluster, NodeData, Volume};
use crate::state::State;

/// The thing that a record is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Volume(Id),
    Data(Id),
    State,
    Survey,
    Retention,
    Check,
}

impl Subject {
    /// The files with this name in `netctl backup status`.
    #[must_use]
    pub fn named(state: &State, name: &str) -> Option<Self> {
        let volume = state
            .named::<Volume>(name)
            .filter(|volume| volume.owner.is_some());
        let data = || Some(Self::Data(state.named::<NodeData>(name)?.id));
        volume.map(|volume| Self::Volume(volume.id)).or_else(data)
    }

    #[must_use]
    pub fn name(self, state: &State) -> &str {
        match self {
            Self::Volume(_) => self.volume(state).map_or("", |volume| &volume.name),
            Self::Data(_) => self.data(state).map_or("", |data| &data.name),
            Self::State => "(state)",
            Self::Survey => "(nodes)",
            Self::Retention => "(retention)",
            Self::Check => "(check)",
        }
    }

    #[must_use]
    pub fn volume(self, state: &State) -> Option<&Arc<Volume>> {
        let Self::Volume(id) = self else { return None };
        state.get(id)
    }

    #[must_use]
    pub fn data(self, state: &State) -> Option<&Arc<NodeData>> {
        let Self::Data(id) = self else { return None };
        state.get(id)
    }

    /// The node with its files, unless that has been removed.
    #[must_use]
    pub fn node(self, state: &State) -> Option<Id> {
        match self.data(state) {
            Some(data) => state.node_named(&data.node),
            None => self.volume(state)?.owner,
        }
    }

    /// The name of that node; empty for the work of managers.
    #[must_use]
    pub fn host(self, state: &State) -> String {
        let of_volume = || Some(state.node_name(self.volume(state)?.owner?));
        self.data(state)
            .map(|data| data.node.clone())
            .or_else(of_volume)
            .unwrap_or_default()
    }

    /// Whether it is files that are backed up.
    #[must_use]
    pub fn is_covered(self, state: &State) -> bool {
        self.volume(state)
            .is_some_and(|volume| super::covers(state, volume))
            || self
                .data(state)
                .is_some_and(|data| node_data::covers(state, data))
    }

    /// Whether its files are those of a device, which restored ones would hide.
    #[must_use]
    pub fn is_on_device(self, state: &State) -> bool {
        self.volume(state)
            .is_some_and(|volume| super::is_on_device(state, volume))
            || self.data(state).is_some_and(|data| data.is_on_device)
    }

    /// The value that its writers give a label, and the task of that writer if it runs.
    #[must_use]
    pub fn label<'a>(self, state: &'a State, name: &str) -> Option<(&'a str, Option<Id>)> {
        match self.data(state) {
            Some(data) => node_data::label(state, data, name),
            None => super::label(state, self.volume(state)?, name),
        }
    }

    /// The reason why no dump can stand for its files.
    #[must_use]
    pub fn dump_obstacle(self, state: &State) -> Option<&'static str> {
        match self.data(state) {
            Some(data) => node_data::dump_obstacle(state, data),
            None => super::dump_obstacle(state, self.volume(state)?),
        }
    }

    #[must_use]
    pub fn record(self, state: &State) -> Option<&BackupRecord> {
        Some(match self {
            Self::Volume(_) => &self.volume(state)?.backup,
            Self::Data(_) => &self.data(state)?.backup,
            Self::State => &state.backups()?.state,
            Self::Survey => &state.backups()?.survey,
            Self::Retention => &state.backups()?.retention,
            Self::Check => &state.backups()?.check,
        })
    }

    /// Changes the record, unless backups have never been enabled.
    pub fn change(self, draft: &mut Draft, change: impl FnOnce(&mut BackupRecord)) {
        let Some(cluster) = draft
            .cluster()
            .filter(|cluster| cluster.backups.is_some())
            .map(|cluster| cluster.id)
        else {
            return;
        };
        let record: fn(&mut crate::Backups) -> &mut BackupRecord = match self {
            Self::Volume(id) => {
                return draft.change(id, |volume: &mut Volume| change(&mut volume.backup));
            }
            Self::Data(id) => {
                return draft.change(id, |data: &mut NodeData| change(&mut data.backup));
            }
            Self::State => |backups| &mut backups.state,
            Self::Survey => |backups| &mut backups.survey,
            Self::Retention => |backups| &mut backups.retention,
            Self::Check => |backups| &mut backups.check,
        };
        draft.change(cluster, |cluster: &mut Cluster| {
            if let Some(backups) = &mut cluster.backups {
                change(record(backups));
            }
        });
    }

    /// The names of the services and containers that write its files. A container's name starts with a slash.
    fn writers(self, state: &State) -> BTreeSet<String> {
        let of_volume = self
            .volume(state)
            .into_iter()
            .flat_map(|volume| super::writers(state, volume));
        let of_data = self.data(state).into_iter().flat_map(|data| {
            let containers = data.containers.iter().map(|name| format!("/{name}"));
            data.services.iter().cloned().chain(containers)
        });
        of_volume
            .map(|service| service.spec.name.to_string())
            .chain(of_data)
            .collect()
    }
}

/// All volumes with an owner, and all other data of nodes.
pub(super) fn of_files(state: &State) -> impl Iterator<Item = Subject> {
    files_among(state, state.all())
}

/// Those of all files, and of the cluster.
#[must_use]
pub fn subjects(state: &State) -> Vec<Subject> {
    subjects_among(state, state.all()).collect()
}

/// The same with only some of the volumes.
pub(crate) fn subjects_among<'a>(
    state: &'a State,
    volumes: impl Iterator<Item = &'a Arc<Volume>>,
) -> impl Iterator<Item = Subject> {
    let of_cluster = [
        Subject::State,
        Subject::Survey,
        Subject::Retention,
        Subject::Check,
    ];
    files_among(state, volumes).chain(of_cluster)
}

fn files_among<'a>(
    state: &'a State,
    volumes: impl Iterator<Item = &'a Arc<Volume>>,
) -> impl Iterator<Item = Subject> {
    let volumes = volumes.filter(|volume| volume.owner.is_some());
    let data = state.all::<NodeData>().map(|data| Subject::Data(data.id));
    volumes.map(|volume| Subject::Volume(volume.id)).chain(data)
}

/// Files with all covered ones that a task or container writes beside them, or beside one of those.
#[must_use]
pub fn together(state: &State, first: Subject) -> Vec<Subject> {
    let is_there = |other: Subject| {
        other
            .record(state)
            .is_some_and(|record| !record.awaits_restore)
            && other.node(state) == first.node(state)
    };
    closure(state, first, super::group, |other| {
        is_there(other) && other.is_covered(state)
    })
}

/// Follows `partners` from volume to volume, and a common writer on one node from or to other data.
pub(super) fn closure(
    state: &State,
    first: Subject,
    partners: fn(&State, &Arc<Volume>) -> Vec<Arc<Volume>>,
    is_admitted: impl Fn(Subject) -> bool,
) -> Vec<Subject> {
    let is_directory =
        |subject: Subject| subject.data(state).is_some_and(|data| data.is_directory());
    let (mut group, mut next) = (vec![first], 0);
    while let Some(member) = group.get(next).copied() {
        let (host, writers) = (member.host(state), member.writers(state));
        // The volumes of a tied service are on its node, whose record may be gone.
        let is_beside = |other: Subject| match (member, other) {
            (Subject::Volume(_), Subject::Volume(_)) => false,
            (Subject::Data(_), Subject::Data(_)) => other.host(state) == host,
            _ => is_directory(member) || is_directory(other) || other.host(state) == host,
        };
        let of_writers = of_files(state).filter(|other| {
            is_beside(*other) && !other.writers(state).is_disjoint(&writers) && is_admitted(*other)
        });
        let of_volume = member
            .volume(state)
            .into_iter()
            .flat_map(|volume| partners(state, volume));
        for other in of_volume
            .map(|volume| Subject::Volume(volume.id))
            .chain(of_writers)
        {
            if !group.contains(&other) {
                group.push(other);
            }
        }
        next += 1;
    }
    group
}
