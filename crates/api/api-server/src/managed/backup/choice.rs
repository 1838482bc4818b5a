//! Chooses the backup for each volume or directory of a restore.

use api::{BackupSnapshot, VolumeRestore};
use backup::snapshots::{NoChoice, keep_kind, newest};
use control::backups::{self, Subject};
use control::{State, Volume};

use super::repositories::paths_for;
use super::session::BackupSession;
use crate::refusal::Refusal;

/// A volume or directory, and the backup that it gets.
#[derive(Clone, Debug)]
pub(super) struct Pick {
    /// Its name in `netctl backup status`.
    pub(super) name: String,
    pub(super) snapshot: BackupSnapshot,
    /// The name of the volume that gets the files in its place.
    pub(super) new_name: Option<String>,
}

impl Pick {
    /// The name of the volume on its node, or the path of the directory.
    pub(super) fn source(&self) -> &str {
        self.name
            .rsplit_once('@')
            .map_or(&self.name, |(source, _)| source)
    }

    /// Whether a task has to read the backup.
    pub(super) fn is_loaded(&self) -> bool {
        self.snapshot.is_dump && self.new_name.is_none()
    }

    /// As the node takes it: a backup under another name than its target goes into a new volume.
    pub(super) fn for_node(&self) -> (String, BackupSnapshot) {
        let name = self.source().to_owned();
        (
            self.new_name.clone().unwrap_or_else(|| name.clone()),
            BackupSnapshot {
                name,
                ..self.snapshot.clone()
            },
        )
    }

    /// As the client gets it.
    pub(super) fn for_client(&self) -> BackupSnapshot {
        BackupSnapshot {
            name: self.name.clone(),
            ..self.snapshot.clone()
        }
    }
}

/// A backup for each name of the request. One without any is passed over, unless it is `required`.
pub(super) async fn pick(
    session: &BackupSession,
    request: &VolumeRestore,
    required: &[String],
) -> Result<Vec<Pick>, Refusal> {
    let names = request
        .from
        .as_ref()
        .map_or(&*request.volumes, std::slice::from_ref);
    let mut all = session
        .list(names.iter().flat_map(|name| paths_for(name)).collect())
        .await?
        .complete()?;
    if request
        .snapshot
        .as_ref()
        .is_some_and(|id| with_id(&all, id).is_none())
    {
        all.extend(session.list(session.all_paths()).await?.snapshots);
    }
    let ancestors = session.backups.ancestors.iter().map(ToString::to_string);
    let clusters = Vec::from_iter([session.cluster.clone()].into_iter().chain(ancestors));
    all.retain(|snapshot| !request.recover || clusters.contains(&snapshot.cluster));
    let stated = request.snapshot.as_ref().map(|id| {
        let missing = || Refusal::Unusable(format!("no backup of a volume has the ID {id}: see `netctl backup ls`, and --from for one of another cluster"));
        with_id(&all, id).cloned().ok_or_else(missing)
    });
    let stated = stated.transpose()?;
    keep_kind(&mut all, |name| {
        request.dump && (request.from.is_some() || required.iter().any(|own| own == name))
    });
    let at = stated.as_ref().map(|snapshot| snapshot.time).or(request.at);
    let choice = Choice {
        session,
        request,
        all: &all,
        clusters: &clusters,
        at,
    };
    let mut picks = Vec::new();
    for name in &request.volumes {
        let is_required = required.contains(name);
        check_target(&session.state, name, request)?;
        let snapshot = match &stated {
            Some(snapshot) if is_required => snapshot,
            _ if !is_required && all.iter().all(|snapshot| snapshot.name != *name) => continue,
            Some(_) | None => choice.of(name, is_required)?,
        };
        let pick = Pick {
            name: name.clone(),
            snapshot: snapshot.clone(),
            new_name: request.new_name.clone(),
        };
        if pick.is_loaded() {
            check_loadable(&session.state, name)?;
        }
        picks.push(pick);
    }
    Ok(picks)
}

struct Choice<'a> {
    session: &'a BackupSession,
    request: &'a VolumeRestore,
    all: &'a [BackupSnapshot],
    /// This cluster, and those from which it was restored.
    clusters: &'a [String],
    at: Option<api::Timestamp>,
}

impl Choice<'_> {
    fn of(&self, target: &str, is_required: bool) -> Result<&BackupSnapshot, Refusal> {
        let (state, request) = (&self.session.state, self.request);
        let name = request
            .from
            .as_deref()
            .filter(|_| is_required)
            .unwrap_or(target);
        // The record knows the last one whatever the clocks have done. That of a group may be of a moment that lacks a member.
        let last =
            Subject::named(state, name).and_then(|subject| subject.record(state)?.last.as_ref());
        let last = last.filter(|_| self.at.is_none() && !request.dump);
        let found = last.and_then(|last| {
            self.all
                .iter()
                .find(|snapshot| snapshot.id == last.snapshot)
        });
        if let Some(last) = last.filter(|_| found.is_none() && !request.recover) {
            return Err(Refusal::Unusable(format!(
                "the repository lacks {}, the last backup of {name}: see `netctl backup ls`, and choose another with --snapshot",
                last.snapshot
            )));
        }
        let snapshot = found.filter(|snapshot| snapshot.cluster == self.session.cluster);
        let snapshot = snapshot.map_or_else(
            || newest(self.all, (name, &request.volumes), self.clusters, self.at),
            Ok,
        );
        let snapshot = snapshot.map_err(|reason: NoChoice| {
            Refusal::Unusable(match (request.recover, is_required) {
                (true, _) => format!(
                    "{reason}; to give the data up and start empty, run `netctl volume recover {name} NODE --empty`"
                ),
                (false, true) => format!("{reason}: see `netctl backup ls` and --snapshot"),
                (false, false) => format!(
                    "{reason}, which is written beside the named files; to restore only the named files, use --only"
                ),
            })
        })?;
        if is_required {
            check_choice(self.all, snapshot, self.at)?;
        }
        Ok(snapshot)
    }
}

fn with_id<'a>(all: &'a [BackupSnapshot], id: &str) -> Option<&'a BackupSnapshot> {
    all.iter()
        .find(|snapshot| !snapshot.name.starts_with('(') && id.starts_with(&snapshot.id))
}

fn check_target(state: &State, name: &str, request: &VolumeRestore) -> Result<(), Refusal> {
    if name.starts_with('(')
        || request
            .from
            .as_ref()
            .is_some_and(|from| from.starts_with('('))
    {
        return Err(Refusal::Unusable(
            "the cluster's state and its images cannot be restored as a volume: see `netctl cluster restore`".to_owned(),
        ));
    }
    if request.new_name.is_none()
        && Subject::named(state, name).is_some_and(|subject| subject.is_on_device(state))
    {
        return Err(Refusal::Unusable(format!(
            "volume {name} is on a device, whose files no restore replaces; fetch its backup with `netctl backup restore {name} --as NAME`, or use the device of another node with `netctl volume recover {name} NODE --empty`"
        )));
    }
    Ok(())
}

/// Leaves the choice to the operator where the newest backup of a volume may not be the wanted one.
fn check_choice(
    all: &[BackupSnapshot],
    newest: &BackupSnapshot,
    at: Option<api::Timestamp>,
) -> Result<(), Refusal> {
    let with_data = all
        .iter()
        .filter(|it| it.name == newest.name && it.bytes > 0)
        .max_by_key(|it| it.time);
    match with_data.filter(|_| newest.bytes == 0 && at.is_none()) {
        Some(it) => Err(Refusal::Unusable(format!(
            "the newest backup of {} is empty, and backup {} of {} is not: choose a backup with --at, or with `netctl backup restore --snapshot`",
            it.name, it.id, it.time
        ))),
        None => Ok(()),
    }
}

pub(super) fn check_loadable(state: &State, name: &str) -> Result<(), Refusal> {
    if name.contains('@') {
        return Err(Refusal::Unusable(format!(
            "netd loads dumps only into volumes with an owner: fetch the dump of {name} as a file with `netctl backup restore {name} --dump --as NAME`"
        )));
    }
    if let Some(reason) =
        Subject::named(state, name).and_then(|subject| subject.dump_obstacle(state))
    {
        return Err(Refusal::Unusable(format!(
            "that backup of {name} is a dump, which netd can no longer load: {reason}; undo this change, or fetch the dump as a file with `netctl backup restore {name} --dump --as NAME`"
        )));
    }
    let has_tasks = |service: &String| {
        let service = state.named::<control::Service>(service);
        service.is_some_and(|it| state.tasks_of(it.id).any(|it| it.is_wanted()))
    };
    let volume = state
        .named::<Volume>(name)
        .filter(|it| it.services.iter().any(has_tasks));
    if volume
        .and_then(|volume| Subject::Volume(volume.id).label(state, backups::LOAD))
        .is_some()
    {
        return Ok(());
    }
    Err(Refusal::Unusable(format!(
        "that backup of {name} is a dump, which a task has to load: its service needs a replica and the label {}; add both, or fetch the dump as a file with `netctl backup restore {name} --dump --as NAME` (to give a lost volume up, run `netctl volume recover {name} NODE --empty`)",
        backups::LOAD
    )))
}
