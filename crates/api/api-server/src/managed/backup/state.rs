//! The backup of the managers' state and of the images that no registry has, and a new cluster from it.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use api::cluster::{Contents, Restoring};
use api::{BackupSnapshot, ClusterRestore};
use backup::checkpoint::Totals;
use backup::layout::{SHARED, STATE};
use backup::snapshots::{NoChoice, newest};
use backup::{Activity, Repository};
use control::backups::{RestoreSource, Subject};
use control::{Service, State};
use images::{Digest, Name};
use runtime::Staging;
use tokio::time::{Instant, sleep};
use workloads::images::blocking;

use super::repositories::{Listing, path_of};
use super::session::BackupSession;
use crate::ThisNode;
use crate::backup::{failed, open};
use crate::managed::{cluster, state_file};
use crate::refusal::Refusal;

/// Time in which all nodes report their images to a new leader.
const REPORTS: Duration = Duration::from_secs(15);

/// A directory for images in the state directory. It is removed when this is dropped.
struct Layout(Staging);

impl Layout {
    fn new(agent: &ThisNode) -> Result<Self, Refusal> {
        let path: PathBuf = Path::new(&agent.host.state_dir).join("backup-images");
        // An earlier netd may have left it.
        let layout = Self(Staging::at(path));
        layout.0.discard();
        std::fs::create_dir_all(layout.0.path()).map_err(failed)?;
        Ok(layout)
    }
}

impl Drop for Layout {
    fn drop(&mut self) {
        self.0.discard();
    }
}

fn describe(
    session: &BackupSession,
    name: &str,
    Totals { files, bytes }: Totals,
) -> BackupSnapshot {
    BackupSnapshot {
        id: String::new(),
        name: name.to_owned(),
        cluster: session.cluster.clone(),
        time: SystemTime::now().into(),
        is_dump: name == BackupSnapshot::STATE,
        files,
        bytes,
        pause_ms: 0,
        volumes: 1,
        repository: String::new(),
    }
}

/// Stores the images of the present state, and then that state: a restore takes the last images before it.
pub(super) async fn save(session: &BackupSession) -> Result<BackupSnapshot, Refusal> {
    let path = path_of(&session.state, Subject::State);
    let is_known = path == SHARED
        || session.backups.repositories.contains_key(&path) && session.backups.state.failures == 0;
    let repository = if is_known {
        session.repository(&path)?
    } else {
        session.prepare(&path).await?
    };
    let backup = session.manager.back_up().await?;
    let images = if path == SHARED {
        Ok(())
    } else {
        save_images(session, backup.state(), &repository).await
    };
    let data = tokio::task::spawn_blocking(move || state_file::write(&backup)).await;
    let data = data.map_err(failed)?.map_err(failed)?;
    let totals = Totals {
        files: 1,
        bytes: data.len() as u64,
    };
    let saved = repository
        .save_state(&data, describe(session, BackupSnapshot::STATE, totals))
        .await?;
    images.map_err(|error| {
        failed(format!(
            "the state is stored, but not the images that no registry has: {error}"
        ))
    })?;
    Ok(saved)
}

/// Stores nothing if the last backup has the same images.
async fn save_images(
    session: &BackupSession,
    state: &State,
    repository: &Repository,
) -> Result<(), Refusal> {
    let wanted = wanted_images(session, state).await?;
    let hash = Digest::of(format!("{wanted:?}").as_bytes()).to_string();
    if session
        .backups
        .images
        .as_ref()
        .map_or(wanted.is_empty(), |(stored, _)| *stored == hash)
    {
        return Ok(());
    }
    let images = &session.agent.images;
    for (name, digest) in &wanted {
        let (store, own) = (images.store()?, digest.clone());
        let pinned = name
            .clone()
            .unwrap_or_else(|| Name::unnamed(digest))
            .at(digest);
        if blocking(move || store.image(&own)).await?.is_none()
            && images.copy_to_keep(&pinned, digest).await?.is_none()
        {
            return Err(failed(format!(
                "no node has sent all of image {}",
                pinned.short()
            )));
        }
    }
    let (layout, store) = (Layout::new(&session.agent)?, images.store()?);
    let directory = layout.0.path().to_owned();
    blocking(move || store.link_layout(&wanted, &directory)).await?;
    let totals = Totals::of(layout.0.path()).map_err(failed)?;
    let saved = repository
        .save_blobs(
            layout.0.path(),
            describe(session, BackupSnapshot::IMAGES, totals),
        )
        .await?;
    session
        .change(|backups| backups.images = Some((hash.clone(), saved.id.clone())))
        .await
}

/// Those of standalone containers, of earlier releases, and of the present specs. In this order each may take the tag of those before.
async fn wanted_images(
    session: &BackupSession,
    state: &State,
) -> Result<Vec<(Option<Name>, Digest)>, Refusal> {
    let (membership, start) = (
        session
            .agent
            .membership
            .as_ref()
            .ok_or(Refusal::Unmanaged)?,
        Instant::now(),
    );
    let mut of_services = loop {
        match membership.images_without_registry(state) {
            Ok(images) => break images,
            Err(_) if start.elapsed() < REPORTS => sleep(REPORTS / 100).await,
            Err(node) => {
                return Err(failed(format!(
                    "node {} has not reported its images",
                    state.node_name(node)
                )));
            }
        }
    };
    let specs = state.all::<Service>().filter_map(|service| {
        service
            .spec
            .task
            .process
            .container
            .as_ref()?
            .image
            .parse::<Name>()
            .ok()
    });
    let present = std::collections::BTreeSet::from_iter(specs.map(|name| name.to_string()));
    of_services.sort_by_key(|image| present.contains(&image.name));
    let of_containers = state
        .backups()
        .into_iter()
        .flat_map(|backups| &backups.container_images);
    let all = of_containers.chain(of_services.iter().map(|image| (&image.digest, &image.name)));
    Ok(all
        .filter_map(|(digest, name)| Some((name.parse().ok(), digest.parse().ok()?)))
        .collect())
}

pub(crate) async fn restore(
    agent: &ThisNode,
    request: &ClusterRestore,
) -> Result<api::RestoredCluster, Refusal> {
    let access = &request.repository;
    let mut listing = Listing::read(agent, access, [STATE.to_owned()].into()).await?;
    if listing.found.iter().any(|path| path == STATE) {
        // The repository of format 9 may have kept an earlier password.
        listing.errors.clear();
    }
    let mut all = listing.complete()?;
    all.retain(|snapshot| {
        snapshot
            .cluster
            .starts_with(request.cluster.as_deref().unwrap_or_default())
    });
    let snapshot = choose(&all, request.snapshot.as_deref())?;
    let repository = open(
        agent,
        access,
        (&snapshot.repository, None),
        &Activity::default(),
    )?;
    let restoring = Restoring {
        place: request.place.clone(),
        data: Contents(repository.state(snapshot).await?),
        unlock_key: None,
    };
    let is_before = |images: &&BackupSnapshot| {
        images.name == BackupSnapshot::IMAGES
            && images.cluster == snapshot.cluster
            && images.time <= snapshot.time
    };
    // The request is refused below on a node of a cluster.
    let is_alone = agent
        .membership
        .as_ref()
        .is_some_and(|membership| membership.status().is_none());
    if let Some(images) = all.iter().rfind(is_before).filter(|_| is_alone) {
        let (layout, store) = (Layout::new(agent)?, agent.images.store()?);
        repository.restore(images, layout.0.path()).await?;
        blocking(move || store.load_layout(layout.0.path())).await?;
    }
    let source = RestoreSource {
        repository: access.location.clone(),
        password: access.password.0.clone(),
        credentials: access.credentials.0.clone(),
    };
    let restored = cluster::restore_with(agent, &restoring, Some(source)).await?;
    Ok(api::RestoredCluster {
        snapshot: snapshot.clone(),
        warnings: restored.warnings,
    })
}

/// The backup of the state with this identifier, or else the newest.
fn choose<'a>(all: &'a [BackupSnapshot], id: Option<&str>) -> Result<&'a BackupSnapshot, Refusal> {
    let name = BackupSnapshot::STATE;
    let refusal = |reason: NoChoice| Refusal::Unusable(format!("{reason}: see --cluster"));
    if let Some(id) = id {
        let named = all
            .iter()
            .find(|snapshot| snapshot.name == name && id.starts_with(&snapshot.id));
        return named.ok_or_else(|| refusal(NoChoice::None(name.to_owned())));
    }
    let snapshot = newest(all, (name, &[]), &[], None).map_err(refusal)?;
    match all.iter().find(|other| {
        other.name == name && other.cluster == snapshot.cluster && other.time > snapshot.time
    }) {
        Some(later) => Err(Refusal::Unusable(format!(
            "backup {} is dated {}: set this machine's clock, or take that of {} with --snapshot {}",
            later.id, later.time, snapshot.time, snapshot.id
        ))),
        None => Ok(snapshot),
    }
}
