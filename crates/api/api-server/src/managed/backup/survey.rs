//! Asks all nodes for their data, which managers know only in part.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{BackupStep, FoundVolume, NodeSurvey};
use control::backups::{self, Subject};
use control::{Node, NodeData, Uncovered};
use futures_util::{StreamExt as _, stream};
use model::Id;
use tokio::time::timeout;

use super::session::BackupSession;
use crate::backup::failed;
use crate::refusal::Refusal;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Nodes that are asked at a time.
const PARALLEL: usize = 64;
/// Most entries in each list of the cluster's record, which one entry of the log has to hold.
const MAX_LISTED: usize = 500;

/// The survey of one node.
pub(super) async fn ask(
    session: &BackupSession,
    node: Id,
    paths: Vec<String>,
) -> Result<NodeSurvey, Refusal> {
    let silent = || {
        failed(format!(
            "node {} has not listed its data",
            session.state.node_name(node)
        ))
    };
    let outcome = timeout(ANSWER_TIMEOUT, session.ask(node, BackupStep::Survey(paths))).await;
    outcome.map_err(|_| silent())??.survey.ok_or_else(silent)
}

/// Records the data of each node that is up, and returns the new records. The second result is the first node that has not answered.
pub(super) async fn run(
    session: &BackupSession,
) -> Result<(Vec<Subject>, Result<(), Refusal>), Refusal> {
    let nodes = Vec::from_iter(
        session
            .state
            .all::<Node>()
            .filter(|node| node.is_present())
            .map(|node| node.id),
    );
    let asking = Vec::from_iter(
        nodes
            .into_iter()
            .map(|node| async move { (node, ask(session, node, Vec::new()).await) }),
    );
    let mut answers = stream::iter(asking).buffer_unordered(PARALLEL);
    let (mut new, mut result) = (Vec::new(), Ok(()));
    let (mut written, mut uncovered, mut images) =
        (BTreeMap::new(), Uncovered::default(), BTreeMap::new());
    while let Some((node, answer)) = answers.next().await {
        let survey = match answer {
            Ok(survey) => survey,
            Err(error) => {
                result = result.and(Err(error));
                continue;
            }
        };
        let host = session.state.node_name(node);
        let found = Vec::from_iter(
            survey
                .volumes
                .into_iter()
                .map(|volume| record(volume, &host)),
        );
        new.extend(
            session
                .manager
                .command(|draft| Ok(backups::note_volumes(draft, node, found.clone())))
                .await?,
        );
        for (path, has_files) in survey.paths {
            *written.entry(path).or_insert(false) |= has_files;
        }
        uncovered.of_containers.extend(
            survey
                .uncovered
                .into_iter()
                .map(|(name, places)| (format!("{name} on {host}"), places)),
        );
        for (digest, name) in survey.images {
            // A worker must not choose the image for which a tag stands after a restore.
            let known: &mut String = images.entry(digest).or_default();
            if session.is_manager(node) {
                *known = name;
            } else if let Some(name) = name
                .parse::<images::Name>()
                .ok()
                .filter(|_| known.is_empty())
            {
                *known = format!("restored/{}/{}", host.to_ascii_lowercase(), name.short());
            }
        }
    }
    uncovered.unwritten = written
        .into_iter()
        .filter(|(_, has_files)| !has_files)
        .map(|(path, _)| path)
        .take(MAX_LISTED)
        .collect();
    uncovered.of_containers = uncovered
        .of_containers
        .into_iter()
        .take(MAX_LISTED)
        .collect();
    // The containers of a node that is silent still need their images.
    if result.is_err() || session.state.all::<Node>().any(|node| !node.is_present()) {
        for (digest, name) in &session.backups.container_images {
            images.entry(digest.clone()).or_insert_with(|| name.clone());
        }
    }
    if images.len() > MAX_LISTED {
        result = result.and(Err(failed(format!("standalone containers have more than {MAX_LISTED} images that no registry has: push some of the images with `netctl image push`"))));
    }
    let images = BTreeMap::from_iter(images.into_iter().take(MAX_LISTED));
    session
        .change(|backups| {
            (backups.uncovered, backups.container_images) = (uncovered.clone(), images.clone())
        })
        .await?;
    Ok((new, result))
}

fn record(volume: FoundVolume, host: &str) -> NodeData {
    NodeData {
        services: volume.services,
        containers: volume.containers,
        labels: volume.labels,
        is_unnamed: volume.is_unnamed,
        is_on_device: volume.is_on_device,
        has_files: volume.is_written,
        ..NodeData::new(&volume.name, host)
    }
}
