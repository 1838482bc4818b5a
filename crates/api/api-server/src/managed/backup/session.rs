//! A manager's access to the repositories and to nodes, for one piece of work.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use api::cluster::Contents;
use api::{
    BackupEvent, BackupOutcome, BackupSnapshot, BackupStep, Feed, NodeBackup, RepositoryAccess,
};
use backup::layout::SHARED;
use backup::{Activity, Repository};
use control::backups::Subject;
use control::command::UpkeepRefusal;
use control::{BackupRecord, BackupSettings, Backups, Cluster, GoodBackup, Secret, State, Time};
use model::Id;
use raft::Manager;
use tokio::time::{sleep, timeout};

use crate::ThisNode;
use crate::backup::{failed, open};
use crate::managed::gather::api_of;
use crate::refusal::Refusal;

/// A node reports its activity twice a second.
const SILENCE: Duration = Duration::from_secs(30);
/// Time between two attempts to reach a node.
const NEXT_QUESTION: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(super) struct BackupSession {
    pub(super) agent: ThisNode,
    pub(super) manager: Manager,
    /// As of the start of the work.
    pub(super) state: State,
    pub(super) backups: Backups,
    pub(super) cluster: String,
    pub(super) activity: Activity,
}

impl BackupSession {
    pub(super) async fn latest(agent: &ThisNode, activity: Activity) -> Result<Self, Refusal> {
        Self::new(agent, agent.manager()?.latest().await?, activity)
    }

    pub(super) fn new(agent: &ThisNode, state: State, activity: Activity) -> Result<Self, Refusal> {
        Ok(Self {
            agent: agent.clone(),
            manager: agent.manager()?,
            // Disabled backups can be read for as long as their secrets exist.
            backups: state
                .cluster()
                .and_then(|it| it.backups.as_deref())
                .filter(|it| {
                    it.settings
                        .secrets()
                        .all(|it| state.get::<Secret>(it).is_some())
                })
                .cloned()
                .ok_or_else(|| Refusal::Unusable(UpkeepRefusal::NoBackups.to_string()))?,
            cluster: state.cluster().ok_or(Refusal::NoCluster)?.id.to_string(),
            state,
            activity,
        })
    }

    /// Opens a repository with the operator's password.
    pub(super) fn repository(&self, path: &str) -> Result<Repository, Refusal> {
        open(&self.agent, &self.access(), (path, None), &self.activity)
    }

    pub(super) fn access(&self) -> RepositoryAccess {
        access(&self.state, &self.backups.settings)
    }

    /// Changes the cluster's record of backups, unless they go to another location by now.
    pub(super) async fn change(&self, change: impl Fn(&mut Backups)) -> Result<(), Refusal> {
        let changing = self.manager.command(|draft| {
            if let Some(id) = draft.cluster().map(|cluster| cluster.id) {
                draft.change(id, |cluster: &mut Cluster| {
                    let same = cluster.backups.iter_mut().filter(|backups| {
                        backups.settings.repository_id == self.backups.settings.repository_id
                    });
                    same.for_each(|backups| change(backups));
                });
            }
            Ok(())
        });
        Ok(changing.await?)
    }

    pub(super) async fn record(
        &self,
        subjects: &[Subject],
        change: impl Fn(&mut BackupRecord, Time),
    ) -> Result<(), Refusal> {
        let changing = self.manager.command(|draft| {
            let now = draft.time();
            subjects
                .iter()
                .for_each(|it| it.change(draft, |it| change(it, now)));
            Ok(())
        });
        Ok(changing.await?)
    }

    pub(super) fn is_manager(&self, node: Id) -> bool {
        self.state
            .get::<control::Node>(node)
            .is_some_and(|node| node.manager.is_some())
    }

    /// Has a node take a step, and passes its activity on.
    pub(super) async fn ask(&self, node: Id, step: BackupStep) -> Result<BackupOutcome, Refusal> {
        Ok(self.lease(node, step).await?.0)
    }

    /// Waits until a node answers or is down. After a power cut, a missed backup is due before the nodes have found the leader.
    async fn wait_for_node(&self, node: Id) -> Result<(), Refusal> {
        let (name, api) = (self.state.node_name(node), api_of(&self.agent, node));
        let answered = async {
            while api.host().await.is_err() {
                sleep(NEXT_QUESTION).await;
            }
        };
        let down = async {
            while let (index, state) = self.manager.indexed_state()
                && !state.is_down(node)
            {
                drop(state);
                self.manager.changed(index).await;
            }
        };
        tokio::select! {
            biased;
            () = down => Err(failed(format!("node {name} is down"))),
            () = answered => Ok(()),
            () = sleep(SILENCE) => Err(failed(format!("node {name} does not answer"))),
        }
    }

    /// The same as [`Self::ask`], with the feed, for as long as which the node keeps the result.
    pub(super) async fn lease(
        &self,
        node: Id,
        step: BackupStep,
    ) -> Result<(BackupOutcome, Feed<BackupEvent>), Refusal> {
        let (name, settings) = (self.state.node_name(node), &self.backups.settings);
        self.wait_for_node(node).await?;
        let paths = match &step {
            BackupStep::Save(all) => {
                Vec::from_iter(all.iter().map(|volume| volume.repository.as_str()))
            }
            BackupStep::Fetch(all) => {
                Vec::from_iter(all.iter().map(|(_, snapshot)| snapshot.repository.as_str()))
            }
            BackupStep::Install(_) | BackupStep::Load(..) | BackupStep::Survey(_) => Vec::new(),
        };
        let mut keys = BTreeMap::new();
        for path in std::collections::BTreeSet::from_iter(&paths)
            .into_iter()
            .filter(|path| **path != SHARED)
        {
            keys.insert((*path).to_owned(), self.node_key(path).await?);
        }
        let mut repository = self.access();
        if !(paths.contains(&SHARED) && self.is_manager(node)) {
            repository.password = Contents::default();
            if keys.is_empty() {
                repository.credentials = Contents::default();
            }
        }
        let request = NodeBackup {
            repository,
            keys,
            cluster: self.cluster.clone(),
            max_pause_ms: millis(settings.max_pause),
            command_timeout_ms: millis(settings.command_timeout),
            step,
        };
        let api = api_of(&self.agent, node);
        let mut feed = api
            .node_backup(&request)
            .await
            .map_err(crate::managed::volume::refused(&self.state, node))?;
        loop {
            match timeout(SILENCE, feed.next()).await {
                Ok(Ok(Some(BackupEvent::Progress(text)))) => drop(self.activity.send_replace(text)),
                Ok(Ok(Some(BackupEvent::Done(outcome)))) => return Ok((outcome, feed)),
                Ok(Ok(Some(BackupEvent::Failed(reason)))) => {
                    return Err(failed(format!("node {name}: {reason}")));
                }
                Ok(Ok(None) | Err(_)) | Err(_) => {
                    return Err(failed(format!(
                        "node {name} has stopped answering before the end"
                    )));
                }
            }
        }
    }
}

pub(super) fn access(state: &State, settings: &BackupSettings) -> RepositoryAccess {
    let data = |id| {
        state
            .get::<Secret>(id)
            .map(|it| Contents(it.spec.data.clone()))
    };
    RepositoryAccess {
        location: settings.repository.clone(),
        password: data(settings.password).unwrap_or_default(),
        credentials: settings.credentials.and_then(data).unwrap_or_default(),
    }
}

pub(super) fn good(snapshot: &BackupSnapshot) -> GoodBackup {
    GoodBackup {
        snapshot: snapshot.id.clone(),
        time: Time(millis(
            snapshot
                .time
                .0
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default(),
        )),
        bytes: snapshot.bytes,
        pause_ms: snapshot.pause_ms,
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}
