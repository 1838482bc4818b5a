//! Three managers with a log over real connections.

use control::Secret;
use model::spec::{Labels, SecretSpec};
use raft::{Directory, Log, Settings};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::*;

struct Peer {
    log: Log,
    member: Member,
    server: JoinHandle<()>,
}

/// A host whose clock stands still.
#[derive(Debug)]
struct StillHost;

impl raft::Host for StillHost {
    fn now(&self) -> Time {
        Time(1)
    }

    fn random(&self) -> u128 {
        use std::hash::{BuildHasher as _, RandomState};
        u128::from(RandomState::new().hash_one(())) << 64
    }
}

async fn peer(cluster: &Arc<Cluster>, files: &TempDir, id: u64) -> Peer {
    let tls = cluster.tls(id.into(), Role::Manager);
    let (own, log) = watch::channel(None);
    let at = format!("127.77.2.{id}:0");
    let (address, server) = cluster.answer(&at, tls.clone(), log).await;
    let settings = Settings {
        disk: Arc::new(Directory::new(files.path().join(id.to_string()))),
        key: raft::Key::new(&[7; raft::Key::LENGTH]),
        id,
        host: Arc::new(StillHost),
    };
    let log = Log::open(settings, Arc::new(LogTransport::new(tls)))
        .await
        .unwrap();
    own.send(Some(log.clone())).unwrap();
    let member = Member { id, address };
    Peer {
        log,
        member,
        server,
    }
}

/// Adds a secret through the leader.
async fn add(peers: &[Peer], number: u128) {
    let mut draft = Draft::new(&State::default(), Time(1), number);
    draft.put(Secret {
        id: Id::new(number),
        meta: Meta::default(),
        spec: SecretSpec {
            name: format!("secret {number}"),
            labels: Labels::new(),
            data: vec![1; 400_000],
            is_template: false,
        },
    });
    let transaction = draft.finish().unwrap();
    loop {
        for peer in peers {
            let leads = peer.log.leadership().borrow().is_leader();
            if leads && peer.log.propose(transaction.clone()).await.is_ok() {
                return;
            }
        }
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn three_managers_keep_a_log_and_go_on_without_the_first() {
    let (cluster, files) = (Cluster::new(1), TempDir::new().unwrap());
    let mut peers = Vec::new();
    for id in 1..=3 {
        peers.push(peer(&cluster, &files, id).await);
    }
    let first = &peers[0].log;
    first.init(peers[0].member.clone()).await.unwrap();
    add(&peers[..1], 7).await;
    for peer in &peers[1..] {
        first.add(peer.member.clone()).await.unwrap();
        first.promote(peer.member.id).await.unwrap();
    }
    let gone = peers.remove(0);
    gone.server.abort();
    gone.log.close().await;
    let going_on = async {
        add(&peers, 8).await;
        for peer in &peers {
            peer.log.barrier().await.unwrap();
            let state = peer.log.state().borrow().state.clone();
            assert_eq!(state.all::<Secret>().count(), 2);
        }
    };
    timeout(Duration::from_secs(30), going_on).await.unwrap();
}
