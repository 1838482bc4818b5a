//! Managers in one process, with a network that can be partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use control::{Draft, Meta, Secret, State, Time, Transaction};
use formats::Format;
use model::Id;
use model::spec::{Labels, SecretSpec};
use tempfile::TempDir;
use tokio::time;

use crate::store::Store;
use crate::{
    Answer, Directory, DiskError, Host, Key, Log, Member, OpenError, Settings, Transport,
    Unreachable,
};

/// All managers with their files.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    files: Arc<TempDir>,
    places: Arc<Mutex<Places>>,
}

#[derive(Debug, Default)]
struct Places {
    logs: BTreeMap<u64, Log>,
    /// Members without connections.
    cut: BTreeSet<u64>,
    /// Time between a request and its answer.
    latency: Duration,
}

/// A host whose clock stands still.
#[derive(Debug)]
struct StillHost;

impl Host for StillHost {
    fn now(&self) -> Time {
        Time::default()
    }

    fn random(&self) -> u128 {
        u128::from(RandomState::new().hash_one(())) << 64
    }
}

/// Transport of one manager.
#[derive(Debug)]
struct Link {
    /// The managers are in there, and this with them: they would keep each other, and the files.
    places: Weak<Mutex<Places>>,
    from: u64,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self {
            files: Arc::new(TempDir::new().unwrap()),
            places: Arc::default(),
        }
    }

    /// Managers 1 to `count`, all voters.
    pub(crate) async fn of(count: u64) -> Self {
        let cluster = Self::new();
        let first = cluster.open(1).await.unwrap();
        first.init(member(1)).await.unwrap();
        for id in 2..=count {
            cluster.open(id).await.unwrap();
            first.add(member(id)).await.unwrap();
            first.promote(id).await.unwrap();
        }
        cluster
    }

    fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().unwrap()
    }

    pub(crate) fn settings(&self, id: u64) -> Settings {
        Settings {
            disk: Arc::new(Directory::new(self.directory(id))),
            key: Key::new(&[7; Key::LENGTH]),
            id,
            host: Arc::new(StillHost),
        }
    }

    pub(crate) fn directory(&self, id: u64) -> PathBuf {
        self.files.path().join(id.to_string())
    }

    pub(crate) async fn open(&self, id: u64) -> Result<Log, OpenError> {
        self.open_with(self.settings(id)).await
    }

    pub(crate) async fn open_with(&self, settings: Settings) -> Result<Log, OpenError> {
        let id = settings.id;
        let link = Link {
            places: Arc::downgrade(&self.places),
            from: id,
        };
        let log = Log::open(settings, Arc::new(link)).await?;
        self.places().logs.insert(id, log.clone());
        Ok(log)
    }

    pub(crate) async fn close(&self, id: u64) {
        let log = self.places().logs.remove(&id).unwrap();
        log.close().await;
    }

    /// Ends a manager's process: connections to it are refused.
    pub(crate) fn kill(&self, id: u64) {
        self.cut(id);
        self.places().logs.remove(&id);
    }

    pub(crate) fn cut(&self, id: u64) {
        self.places().cut.insert(id);
    }

    pub(crate) fn delay(&self, latency: Duration) {
        self.places().latency = latency;
    }

    pub(crate) fn heal(&self) {
        self.places().cut.clear();
    }

    /// The leader among the connected managers; waits until there is one.
    pub(crate) async fn leader(&self) -> Log {
        loop {
            let reached = {
                let places = self.places();
                let reached = places
                    .logs
                    .iter()
                    .filter(|(id, _)| !places.cut.contains(id));
                reached.map(|(_, log)| log.clone()).collect::<Vec<_>>()
            };
            let leads = |log: &&Log| log.leadership().borrow().is_leader();
            if let Some(leader) = reached.iter().find(leads) {
                return leader.clone();
            }
            time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// All managers but the leader.
    pub(crate) async fn followers(&self) -> Vec<Log> {
        let leader = self.leader().await.id;
        let places = self.places();
        let others = places.logs.values().filter(|log| log.id != leader);
        others.cloned().collect()
    }
}

impl Transport for Link {
    fn send(&self, to: &Member, format: Format, request: Vec<u8>) -> Answer {
        assert!(format >= Format::FLOOR, "managers refuse format {format}");
        let Some(places) = self.places.upgrade() else {
            return Box::pin(async { Err(Unreachable::Refused) });
        };
        let places = places.lock().unwrap();
        let log = places.logs.get(&to.id).cloned();
        let cut = |id| places.cut.contains(id);
        let latency = places.latency;
        let silent = cut(&self.from) || cut(&to.id) && log.is_some();
        Box::pin(async move {
            if silent {
                time::sleep(Duration::from_secs(1)).await;
                return Err(Unreachable::Failed("cut off".into()));
            }
            // A slow link: 1 MB takes a second.
            time::sleep(Duration::from_micros(1) * u32::try_from(request.len()).unwrap()).await;
            time::sleep(latency).await;
            let log = log.ok_or(Unreachable::Refused)?;
            Ok(log.handle(format, &request).await)
        })
    }
}

/// Takes a snapshot and purges the log up to it. Fails if the leader is closed meanwhile.
pub(crate) async fn cut_off(leader: &Log) -> Result<(), Box<dyn Error>> {
    leader.raft.trigger().snapshot().await?;
    let mut metrics = leader.raft.metrics();
    let index = leader.state().borrow().index;
    metrics.wait_for(|now| now.snapshot.is_some()).await?;
    leader.raft.trigger().purge_log(index).await?;
    metrics.wait_for(|now| now.purged.is_some()).await?;
    Ok(())
}

pub(crate) fn store(directory: &Path) -> Result<Store, DiskError> {
    let disk = Arc::new(Directory::new(directory));
    Store::open(disk, Key::new(&[7; Key::LENGTH]))
}

pub(crate) fn member(id: u64) -> Member {
    let address = format!("manager {id}");
    Member { id, address }
}

/// A transaction that adds a secret.
pub(crate) fn secret(state: &State, number: u128) -> Transaction {
    large_secret(state, number, 100)
}

/// A transaction that adds a secret of `size` bytes.
pub(crate) fn large_secret(state: &State, number: u128, size: usize) -> Transaction {
    let mut draft = Draft::new(state, Time::default(), StillHost.random());
    draft.put(Secret {
        id: Id::new(number),
        meta: Meta::default(),
        spec: SecretSpec {
            name: format!("secret {number}"),
            labels: Labels::new(),
            data: vec![1; size],
            is_template: false,
        },
    });
    draft.finish().unwrap()
}

/// The identifiers of all secrets.
pub(crate) fn secrets(log: &Log) -> Vec<Id> {
    let state = log.state().borrow().state.clone();
    let secrets = state.all::<Secret>();
    secrets.map(|secret| secret.id).collect()
}
