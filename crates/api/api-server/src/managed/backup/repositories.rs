//! The repositories of a location: which one has what, their keys, and their snapshots.

use std::collections::BTreeSet;

use api::cluster::Contents;
use api::{BackupSnapshot, NodeKey, RepositoryAccess};
use backup::layout::{self, SHARED, STATE};
use backup::{Activity, Repository, RepositoryError};
use control::backups::{Subject, subjects};
use control::{BackupRecord, State};
use futures_util::{StreamExt as _, stream};

use super::session::BackupSession;
use crate::ThisNode;
use crate::backup::{failed, open};
use crate::refusal::Refusal;

/// Runs of restic at a time. Each spends half a second and 60 MB on the password.
const PARALLEL: usize = 4;
const MISSING: &str = "the repository lacks the last backup: if the repository is a directory, mount the same directory on all nodes";

/// The path of the repository that gets the next backup of a subject.
pub(super) fn path_of(state: &State, subject: Subject) -> String {
    match subject.data(state) {
        Some(data) if data.is_unnamed => layout::unnamed_of(&data.node),
        Some(_) | None => layout::path_of(subject.name(state)),
    }
}

/// The paths of the repositories that may have backups with this name.
pub(super) fn paths_for(name: &str) -> impl Iterator<Item = String> + use<> {
    let copy = name.rsplit_once('@').filter(|_| !name.starts_with('/'));
    [layout::path_of(name)]
        .into_iter()
        .chain(copy.map(|(_, node)| layout::unnamed_of(node)))
}

/// The snapshots in some repositories.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The oldest first.
    pub(super) snapshots: Vec<BackupSnapshot>,
    /// The paths of the repositories that have been read.
    pub(super) found: Vec<String>,
    /// Those that exist and cannot be read.
    pub(super) errors: Vec<(String, RepositoryError)>,
}

impl Listing {
    /// Reads the repositories at `paths`, and that of format 9.
    ///
    /// # Errors
    /// When the location has no repository at all, as on a disk that is not mounted.
    pub(super) async fn read(
        agent: &ThisNode,
        access: &RepositoryAccess,
        paths: BTreeSet<String>,
    ) -> Result<Self, Refusal> {
        let (mut listing, mut all) = (Self::default(), Vec::new());
        for path in BTreeSet::from_iter(paths.into_iter().chain([SHARED.to_owned()])) {
            all.push(snapshots(
                open(agent, access, (&path, None), &Activity::default())?,
                path,
            ));
        }
        for (path, result) in stream::iter(all)
            .buffered(PARALLEL)
            .collect::<Vec<_>>()
            .await
        {
            match result {
                Ok(snapshots) => {
                    listing.snapshots.extend(snapshots);
                    listing.found.push(path);
                }
                Err(RepositoryError::Missing(_)) => {}
                Err(error) => listing.errors.push((path, error)),
            }
        }
        if listing.found.is_empty() && listing.errors.is_empty() {
            known_id(agent, access).await?;
        }
        listing.snapshots.sort_by_key(|snapshot| snapshot.time);
        Ok(listing)
    }

    /// The snapshots, unless a repository cannot be read.
    pub(super) fn complete(self) -> Result<Vec<BackupSnapshot>, Refusal> {
        self.errors
            .into_iter()
            .next()
            .map_or(Ok(self.snapshots), |(_, error)| Err(error.into()))
    }
}

async fn snapshots(
    repository: Repository,
    path: String,
) -> (String, Result<Vec<BackupSnapshot>, RepositoryError>) {
    (path, repository.snapshots().await)
}

/// The identifier of a location that has been in use: that of the repository of the state, or else of the one of format 9.
pub(super) async fn known_id(
    agent: &ThisNode,
    access: &RepositoryAccess,
) -> Result<String, Refusal> {
    let repository = |path| open(agent, access, (path, None), &Activity::default());
    match repository(STATE)?.id().await {
        Err(RepositoryError::Missing(_)) => Ok(repository(SHARED)?.id().await?),
        id => Ok(id?),
    }
}

impl BackupSession {
    /// The paths of all repositories that this cluster knows.
    pub(super) fn all_paths(&self) -> BTreeSet<String> {
        let present = subjects(&self.state)
            .into_iter()
            .map(|subject| path_of(&self.state, subject));
        present
            .chain(self.backups.repositories.keys().cloned())
            .collect()
    }

    pub(super) async fn list(&self, paths: BTreeSet<String>) -> Result<Listing, Refusal> {
        Listing::read(&self.agent, &self.access(), paths).await
    }

    /// The same, with the consequences for the records: a last backup stops counting if it is gone, and fails if the password
    /// does not open it. The second result is the first fault.
    pub(super) async fn verify(
        &self,
        paths: BTreeSet<String>,
    ) -> Result<(Listing, Result<(), Refusal>), Refusal> {
        let listing = self.list(paths).await?;
        let (state, mut result) = (self.manager.state(), Ok(()));
        let is_gone = |id: &str| listing.snapshots.iter().all(|snapshot| snapshot.id != id);
        let error_of = |path: &str| {
            listing
                .errors
                .iter()
                .find(|(other, _)| other == path)
                .map(|(_, error)| error)
        };
        for subject in subjects(&self.state) {
            let [before, now] = [&self.state, &state].map(|state| {
                subject
                    .record(state)
                    .filter(|record| !record.awaits_restore)?
                    .last
                    .as_ref()
            });
            let Some(last) = before.filter(|_| before == now) else {
                continue;
            };
            let (error, is_void) = match error_of(&path_of(&self.state, subject)) {
                Some(error @ RepositoryError::WrongPassword(_)) => (error.to_string(), false),
                None if is_gone(&last.snapshot) && error_of(SHARED).is_none() => {
                    (MISSING.to_owned(), true)
                }
                Some(_) | None => continue,
            };
            let fail = |record: &mut BackupRecord, now| {
                record.last.take_if(|_| is_void);
                record.answer(0, Err(&error), now);
            };
            self.record(&[subject], fail).await?;
            result = result.and(Err(failed(format!(
                "{}: {error}; see `netctl backup status`",
                subject.name(&self.state)
            ))));
        }
        if self
            .backups
            .images
            .as_ref()
            .is_some_and(|(_, id)| is_gone(id))
        {
            self.change(|backups| backups.images = None).await?;
        }
        let unreadable = listing
            .errors
            .first()
            .map_or(Ok(()), |(_, error)| Err(failed(error)));
        Ok((listing, result.and(unreadable)))
    }

    /// Opens a repository for a new backup, after creating it if it is not known to exist.
    pub(super) async fn prepare(&self, path: &str) -> Result<Repository, Refusal> {
        let repository = self.repository(path)?;
        // After a failure, no manager could list a repository that only a later entry names.
        self.change(|backups| {
            backups.repositories.entry(path.to_owned()).or_default();
        })
        .await?;
        match repository.id().await {
            Err(RepositoryError::Missing(_)) => {
                // A missing mount must not get empty repositories in place of the known ones.
                known_id(&self.agent, &self.access()).await?;
                self.activity
                    .send_replace(format!("creating the repository {path}"));
                repository.create().await?;
            }
            opened => drop(opened?),
        }
        Ok(repository)
    }

    /// The key of a repository for the node that has its data. If it is not known to work, it is added first.
    pub(super) async fn node_key(&self, path: &str) -> Result<NodeKey, Refusal> {
        let seed = self.backups.key_seed.as_ref().ok_or_else(|| {
            failed("a worker cannot get the key for this backup: the leader has not made the keys of the nodes yet; try again")
        })?;
        // The record may be newer than this session.
        let state = self.manager.state();
        let known = state
            .cluster()
            .and_then(|cluster| cluster.backups.as_ref()?.repositories.get(path));
        let mut key = NodeKey {
            password: Repository::node_password(&seed.0, path),
            id: known.cloned().unwrap_or_default(),
        };
        if !key.id.is_empty() {
            return Ok(key);
        }
        let of_node = open(
            &self.agent,
            &self.access(),
            (path, Some(&key)),
            &self.activity,
        )?;
        let found = of_node.key_id().await;
        let mut repository = self.prepare(path).await?;
        key.id = match found {
            Err(RepositoryError::Missing(_) | RepositoryError::WrongPassword(_)) => {
                repository.add_key(&key.password).await?;
                of_node.key_id().await?
            }
            found => found?,
        };
        self.change(|backups| drop(backups.repositories.insert(path.to_owned(), key.id.clone())))
            .await?;
        Ok(key)
    }

    /// Has the next use of these repositories check them and their keys first.
    pub(super) async fn doubt_keys(&self, paths: &[String]) -> Result<(), Refusal> {
        self.change(|backups| {
            let meant = backups
                .repositories
                .iter_mut()
                .filter(|(path, _)| paths.contains(path));
            meant.for_each(|(_, key)| key.clear());
        })
        .await
    }

    /// Gives all repositories another password. After an interruption it can be repeated.
    pub(super) async fn change_password(&self, new: &Contents) -> Result<(), Refusal> {
        let access = RepositoryAccess {
            password: new.clone(),
            ..self.access()
        };
        // It is refused before the first change if it is empty.
        open(&self.agent, &access, (STATE, None), &self.activity)?;
        let mut paths = self.all_paths();
        paths.extend([SHARED, STATE].map(str::to_owned));
        let mut all = Vec::new();
        for path in paths {
            all.push(change_password(
                self.repository(&path)?,
                open(&self.agent, &access, (&path, None), &self.activity)?,
                new.clone(),
            ));
        }
        let results: Vec<_> = stream::iter(all).buffered(PARALLEL).collect().await;
        let result: Result<(), _> = results.into_iter().collect();
        result.map_err(|error| failed(format!("{error}; other repositories may have the new password already, so keep both passwords, and repeat the command")))
    }
}

async fn change_password(
    with_old: Repository,
    with_new: Repository,
    new: Contents,
) -> Result<(), RepositoryError> {
    match with_old.change_password(&new).await {
        Err(RepositoryError::Missing(_)) => Ok(()),
        Err(RepositoryError::WrongPassword(_)) => with_new.id().await.map(drop),
        changed => changed,
    }
}
