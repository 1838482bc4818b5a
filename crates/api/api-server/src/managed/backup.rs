//! The settings of backups, and requests that read the repository.

mod choice;
pub(crate) mod driver;
mod load;
mod recovery;
mod repositories;
pub(crate) mod restore;
mod session;
pub(crate) mod state;
pub(crate) mod status;
mod survey;

use std::time::Duration;

use api::{
    BackupEvent, BackupItem, BackupOutcome, BackupSnapshot, BackupSpec, BackupStatus, Feed,
    VolumeNames,
};
use backup::layout::{SHARED, STATE};
use backup::{Activity, RepositoryError};
use control::backups::Subject;
use control::{BackupSettings, Draft, Schedule, Secret, State, command};

use crate::ThisNode;
use crate::backup::{as_feed, failed, open};
use crate::refusal::Refusal;
use session::BackupSession;

const SCHEDULE: &str = "0 3 * * *";
/// Last, daily, weekly and monthly backups.
const KEEP: [u32; 4] = [24, 7, 4, 6];
const MAX_PAUSE: Duration = Duration::from_secs(30);
const COMMAND_TIMEOUT: Duration = Duration::from_hours(1);

pub(crate) async fn enable(agent: &ThisNode, spec: &BackupSpec) -> Result<BackupStatus, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let mut settings = settings(&state, spec)?;
    let before = last_enabled(&state).map(|it| &it.schedule);
    let expression = spec
        .schedule
        .as_deref()
        .or(before.map(|it| &*it.expression));
    let zone = spec.time_zone.as_deref().or(before.map(|it| &*it.zone));
    let schedule = Schedule::new(expression.unwrap_or(SCHEDULE), zone, manager.now())
        .map_err(|it| Refusal::Unusable(it.to_string()))?;
    // Before a repository is created.
    command::enable_backups(
        &mut Draft::new(&state, manager.now(), 0),
        settings.clone(),
        schedule.clone(),
    )
    .map_err(raft::NotDone::from)?;
    let access = session::access(&state, &settings);
    // A missing mount must not get an empty repository in place of the known one.
    let known =
        last_enabled(&state).filter(|known| known.settings.repository == settings.repository);
    if spec.change_password {
        let is_new = known.is_some_and(|known| known.settings.password != settings.password);
        if !is_new {
            return Err(Refusal::Unusable(
                "the password is not changed: --change-password needs another --password-secret than the present one, and the present --repository".to_owned(),
            ));
        }
        let mut session = BackupSession::new(agent, state.clone(), Activity::default())?;
        session.backups.settings.credentials = settings.credentials;
        session.change_password(&access.password).await?;
    }
    // The schedule can be changed while the repository is down.
    let has_access = [
        &spec.repository,
        &spec.password_secret,
        &spec.credentials_secret,
    ]
    .iter()
    .any(|name| name.is_some());
    settings.repository_id = match known {
        Some(known) if known.is_enabled && !has_access => known.settings.repository_id.clone(),
        Some(known) => {
            repositories::known_id(agent, &access).await?;
            known.settings.repository_id.clone()
        }
        None => create(agent, &access).await?,
    };
    manager
        .command(|draft| command::enable_backups(draft, settings.clone(), schedule.clone()))
        .await?;
    status::show(agent).await
}

/// Returns the identifier of a new location, after creating its first repository if it has none.
async fn create(agent: &ThisNode, access: &api::RepositoryAccess) -> Result<String, Refusal> {
    let repository = |path| open(agent, access, (path, None), &Activity::default());
    // A mistyped password must not hide the backups of format 9.
    match repository(SHARED)?.id().await {
        Ok(_) | Err(RepositoryError::Missing(_)) => Ok(repository(STATE)?.open_or_create().await?),
        Err(error) => Err(error.into()),
    }
}

/// Also if they are disabled now: defaults in their place could remove backups.
fn last_enabled(state: &State) -> Option<&control::Backups> {
    state.cluster()?.backups.as_deref()
}

/// The present settings or the defaults, with those that are stated.
fn settings(state: &State, spec: &BackupSpec) -> Result<BackupSettings, Refusal> {
    let before = last_enabled(state).map(|it| &it.settings);
    let secret = |name: &String| state.find::<Secret>(name).map(|it| it.id);
    let exists = |id: &model::Id| state.get::<Secret>(*id).is_some();
    let missing =
        || Refusal::Unusable("backups need --repository and --password-secret".to_owned());
    let mut keep = before.map_or(KEEP, |it| it.keep);
    for (count, stated) in keep.iter_mut().zip([
        spec.keep_last,
        spec.keep_daily,
        spec.keep_weekly,
        spec.keep_monthly,
    ]) {
        *count = stated.unwrap_or(*count);
    }
    if keep[0] == 0 || [spec.max_pause_ms, spec.command_timeout_ms].contains(&Some(0)) {
        return Err(Refusal::Unusable(
            "--keep-last, --max-pause and --command-timeout cannot be 0".to_owned(),
        ));
    }
    Ok(BackupSettings {
        repository: spec
            .repository
            .clone()
            .or(before.map(|it| it.repository.clone()))
            .ok_or_else(missing)?,
        repository_id: String::new(),
        password: spec
            .password_secret
            .as_ref()
            .map(secret)
            .transpose()?
            .or(before.map(|it| it.password).filter(exists))
            .ok_or_else(missing)?,
        credentials: match &spec.credentials_secret {
            None => before.and_then(|it| it.credentials).filter(exists),
            Some(name) if name.is_empty() => None,
            Some(name) => Some(secret(name)?),
        },
        keep,
        max_pause: spec.max_pause_ms.map_or(
            before.map_or(MAX_PAUSE, |it| it.max_pause),
            Duration::from_millis,
        ),
        command_timeout: spec.command_timeout_ms.map_or(
            before.map_or(COMMAND_TIMEOUT, |it| it.command_timeout),
            Duration::from_millis,
        ),
    })
}

pub(crate) async fn disable(agent: &ThisNode) -> Result<BackupStatus, Refusal> {
    let manager = agent.manager()?;
    manager.latest().await?;
    manager.command(command::disable_backups).await?;
    status::show(agent).await
}

pub(crate) async fn start(
    agent: &ThisNode,
    names: &VolumeNames,
) -> Result<Vec<BackupItem>, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let is_known = |name: &String| Subject::named(&state, name).is_some();
    let mut surveyed = None;
    if state.backups().is_some() && (names.names.is_empty() || !names.names.iter().all(is_known)) {
        let session = BackupSession::new(agent, state, Activity::default())?;
        surveyed = Some(
            survey::run(&session)
                .await?
                .1
                .map_err(|error| error.to_string()),
        );
    }
    let requesting = manager.command(|draft| {
        let mut subjects =
            std::collections::BTreeSet::from_iter(command::request_backups(draft, &names.names)?);
        if let Some(result) = &surveyed {
            let now = draft.time();
            Subject::Survey.change(draft, |record| {
                record.answer(0, result.as_ref().copied().map_err(String::as_str), now)
            });
            subjects.insert(Subject::Survey);
        }
        Ok(subjects
            .into_iter()
            .filter_map(|it| status::item(draft, it))
            .collect())
    });
    Ok(requesting.await?)
}

pub(crate) async fn list(
    agent: &ThisNode,
    name: Option<String>,
) -> Result<Vec<BackupSnapshot>, Refusal> {
    let session = BackupSession::latest(agent, Activity::default()).await?;
    let name = name
        .map(|name| restore::full_name(&session.state, &name, None))
        .transpose()?;
    let paths = name.as_deref().map_or_else(
        || session.all_paths(),
        |name| repositories::paths_for(name).collect(),
    );
    let mut all = session.list(paths).await?.complete()?;
    all.retain(|snapshot| name.as_ref().is_none_or(|name| snapshot.name == *name));
    Ok(all)
}

/// `netctl volume recover` for a directory or a node's copy of a volume: it goes on with the files that `node` has, or without any.
pub(super) async fn keep_present(
    agent: &ThisNode,
    data: &control::NodeData,
    node: Option<model::Id>,
    is_empty: bool,
) -> Result<api::cluster::Reference, Refusal> {
    let node = node.ok_or_else(|| {
        Refusal::Unusable(format!("name the node that has the files of {}", data.name))
    })?;
    let session = BackupSession::latest(agent, Activity::default()).await?;
    let (state, source) = (&session.state, &data.source);
    let host = state.node_name(node);
    if host != data.node
        && state
            .node_named(&data.node)
            .is_some_and(|own| !state.is_down(own))
    {
        return Err(Refusal::Busy(format!(
            "{source} is on {}, which is up: to move a directory, see `netctl service update --force-data`",
            data.node
        )));
    }
    let found = survey::ask(
        &session,
        node,
        Vec::from_iter(data.is_directory().then(|| source.clone())),
    )
    .await?;
    let has_files = found.paths.get(source) == Some(&true)
        || found
            .volumes
            .iter()
            .any(|volume| volume.name == *source && volume.is_written);
    if !has_files && !is_empty {
        return Err(Refusal::Busy(format!(
            "node {host} has no files of {source}: see `netctl node recover {}`, or use --empty",
            data.node
        )));
    }
    let settling = session.manager.command(|draft| {
        control::backups::settle_on(draft, data.id, node, !has_files);
        Ok(())
    });
    settling.await?;
    Ok(super::reference(data.id))
}

pub(crate) async fn check(agent: &ThisNode, is_quick: bool) -> Result<Feed<BackupEvent>, Refusal> {
    let agent = agent.clone();
    Ok(as_feed(|activity| async move {
        let session = BackupSession::latest(&agent, activity).await?;
        let (listing, verified) = session.verify(session.all_paths()).await?;
        verified?;
        let mut damage = None;
        for path in &listing.found {
            match session.repository(path)?.check(is_quick).await {
                Err(error @ RepositoryError::Restic { .. }) => {
                    damage = damage.or(Some(format!("{path}: {error}")))
                }
                checked => checked?,
            }
        }
        // A quick check does not see all damage that a full one has found.
        if damage.is_some() || !is_quick {
            session
                .record(&[Subject::Check], |it, now| {
                    it.answer(0, damage.as_deref().map_or(Ok(()), Err), now)
                })
                .await?;
        }
        damage.map_or(
            Ok(BackupOutcome {
                snapshots: listing.snapshots,
                ..BackupOutcome::default()
            }),
            |it| Err(failed(it)),
        )
    }))
}
