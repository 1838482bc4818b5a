//! Publishes [`Tombstones`] for the ended tasks of nodes that are down or removed.
//!
//! Only the leader adds any. The other managers repeat them, so that they outlive its restart.

use std::collections::BTreeSet;
use std::time::Duration;

use control::lost::{has_ended, is_lost};
use control::{FindError, Node, NodeState, Service, TaskState};
use model::NodeName;
use raft::Manager;
use swim::{Cluster, Snapshot};
use tokio::sync::watch;
use tokio::time::sleep;
use topology::record::tombstones::{PREFIX, Tombstones, owners};
use topology::record::unheard::{self, ANSWER, QUESTION, Remaining};
use tracing::{debug, warn};

/// Minimum time between two rounds.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(super) async fn run(manager: Manager, mut gossip: watch::Receiver<Option<Cluster>>) {
    let mut leadership = manager.leadership();
    let mut warned = BTreeSet::new();
    loop {
        sleep(PAUSE).await;
        leadership.mark_unchanged();
        let Some(cluster) = gossip.borrow_and_update().clone() else {
            continue;
        };
        let (mut snapshots, index, now) = (cluster.snapshots(), manager.index(), manager.now());
        let snapshot = snapshots.borrow_and_update().clone();
        let published = publish(&manager, &cluster, &snapshot).await;
        if let Err(error) = published.and(answer(&manager, &cluster, &snapshot, &mut warned).await)
        {
            debug!(%error, "tombstones are not published yet");
            continue;
        }
        let is_pending = manager
            .state()
            .all::<Node>()
            .any(|it| it.status.state == NodeState::Down && !is_lost(it, now));
        if !is_pending {
            tokio::select! {
                _ = manager.changed(index) => {}
                _ = snapshots.changed() => {}
                _ = gossip.changed() => {}
                _ = leadership.changed() => {}
            }
        }
    }
}

async fn publish(manager: &Manager, cluster: &Cluster, snapshot: &Snapshot) -> anyhow::Result<()> {
    let (state, now, tables) = (manager.state(), manager.now(), &snapshot.tables);
    let reached = state.all::<Node>().filter(|it| !is_lost(it, now));
    let reached = BTreeSet::from_iter(reached.map(|it| it.description.hostname.as_str()));
    let mut names = BTreeSet::from_iter(owners(tables));
    // A removed service has no grace: another one may need its ports.
    let up = state
        .all::<Node>()
        .filter(|it| it.status.state != NodeState::Down);
    let up = BTreeSet::from_iter(up.map(|it| it.description.hostname.as_str()));
    names.extend(
        tables
            .keys()
            .filter(|it| !up.contains(it.as_str()))
            .cloned(),
    );
    if names.is_empty() {
        return Ok(());
    }
    // By a quorum, and after the snapshot: a deposed leader would take new tasks for removed ones.
    let state = if manager.leads() {
        Some(manager.latest().await?)
    } else {
        None
    };
    let state = state.as_ref();
    let changes = names.iter().map(|name| {
        let records = tables.get(name).into_iter().flat_map(|it| it.entries());
        let records = records.map(|(key, body, _)| (key, body.clone())).collect();
        let mut tombstones = Tombstones::published(name, tables);
        tombstones.update(
            &records,
            |task| state.is_some_and(|it| has_ended(it, task, now)),
            |service, generation| {
                state.is_some_and(|state| match state.find::<Service>(service) {
                    Ok(service) => {
                        !reached.contains(name.as_str())
                            && (1..=service.restricted_after).contains(&generation)
                    }
                    Err(error) => matches!(error, FindError::NotFound { .. }),
                })
            },
        );
        ([PREFIX, name.as_str()].concat(), tombstones.encode())
    });
    Ok(cluster.write(changes.collect()).await?)
}

/// Answers the questions about [`unheard`] nodes while this manager leads.
async fn answer(
    manager: &Manager,
    cluster: &Cluster,
    snapshot: &Snapshot,
    warned: &mut BTreeSet<NodeName>,
) -> anyhow::Result<()> {
    let asked = snapshot
        .tables
        .values()
        .flat_map(|it| unheard::names(it, QUESTION));
    let asked = BTreeSet::from_iter(
        asked.filter(|it| manager.leads() && !snapshot.tables.contains_key(it)),
    );
    warned.retain(|it| asked.contains(it));
    let state = if asked.is_empty() {
        manager.state()
    } else {
        manager.latest().await?
    };
    let answers = asked.into_iter().filter_map(|name| {
        let nodes = state
            .all::<Node>()
            .filter(|it| it.description.hostname == name.as_str());
        let (mut remaining, now) = (Remaining::default(), manager.now());
        for node in nodes {
            for task in state.tasks_on(node.id).filter(|it| {
                it.status.state <= TaskState::Running && !has_ended(&state, it.id, now)
            }) {
                remaining.tasks.insert(task.id);
                let service = state
                    .get::<Service>(task.service)
                    .filter(|it| it.restricted_after != 0 && is_lost(node, now));
                remaining
                    .generations
                    .extend(service.map(|it| (it.spec.name.to_string(), it.restricted_after)));
            }
        }
        let body = remaining.encode();
        if body.is_none() && warned.insert(name.clone()) {
            warn!(node = %name, "an absent node has too many tasks to void its ended ones");
        }
        Some((name, body?))
    });
    let changes = unheard::changes(
        snapshot.tables.get(cluster.node()).map(|it| &**it),
        ANSWER,
        answers,
    );
    if !changes.is_empty() {
        cluster.write(changes).await?;
    }
    Ok(())
}
