//! Managers that are killed at each write while they take or receive a snapshot.

use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use control::State;
use model::Id;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::disk::{Disk, Lock, Work};
use crate::testing::{Cluster, cut_off, member, secret, secrets};
use crate::{Directory, Log, Settings};

/// A directory whose process is killed before, during or after one of its writes.
#[derive(Debug)]
struct Mortal {
    directory: Directory,
    /// Steps until the kill, three for each write; `None` afterwards.
    steps: Mutex<Option<usize>>,
}

impl Mortal {
    /// Passes the number of bytes that are written before the kill.
    fn write(&self, size: usize, write: impl FnOnce(usize) -> io::Result<()>) -> io::Result<()> {
        let mut steps = self.steps.lock().unwrap();
        match *steps {
            Some(left @ 3..) => {
                *steps = Some(left - 3);
                return write(size);
            }
            Some(1) => write(size / 2)?,
            Some(2) => write(size)?,
            Some(_) | None => {}
        }
        *steps = None;
        Err(ErrorKind::BrokenPipe.into())
    }

    fn is_dead(&self) -> bool {
        self.steps.lock().unwrap().is_none()
    }
}

impl Disk for Mortal {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path(name)
    }

    fn lock(&self) -> io::Result<Lock> {
        self.directory.lock()
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.directory.read(name)
    }

    fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        self.write(content.len(), |part| {
            if part == content.len() {
                self.directory.replace(name, content)
            } else {
                fs::write(self.path(&format!("{name}.new")), &content[..part])
            }
        })
    }

    fn read_part(&self, name: &str, part: Range<u64>) -> io::Result<Vec<u8>> {
        self.directory.read_part(name, part)
    }

    fn append(&self, name: &str, end: u64, content: &[u8]) -> io::Result<()> {
        let write = |part| self.directory.append(name, end, &content[..part]);
        self.write(content.len(), write)
    }

    fn run(&self, work: Work) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.directory.run(work)
    }
}

/// Opens a manager's log that is killed at a step.
async fn open(cluster: &Cluster, id: u64, step: usize) -> (Arc<Mortal>, Option<Log>) {
    let disk = Arc::new(Mortal {
        directory: Directory::new(cluster.directory(id)),
        steps: Mutex::new(Some(step)),
    });
    let settings = Settings {
        disk: disk.clone(),
        ..cluster.settings(id)
    };
    let log = cluster.open_with(settings).await;
    assert!(log.is_ok() || disk.is_dead(), "{log:?}");
    (disk, log.ok())
}

async fn add(log: &Log, number: u128) {
    let transaction = secret(&State::default(), number);
    log.propose(transaction).await.unwrap();
}

/// Waits until the process is killed, or the work is done. Returns whether it is killed.
async fn outcome(disk: &Mortal, work: impl Future<Output = ()>) -> bool {
    let death = async {
        while !disk.is_dead() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = death => {}
        () = work => {}
    }
    disk.is_dead()
}

/// Runs attempts for each step of the work: twenty in a long run, since threads interleave differently each time.
async fn at_each_step<F>(attempt: fn(usize) -> F)
where
    F: Future<Output = bool> + Send + 'static,
{
    const STEPS: usize = 60;
    /// The attempts share one thread, and their leases run in real time. All at once would starve each other of their quorums.
    const AT_ONCE: usize = 4;
    let turns = Arc::new(Semaphore::new(AT_ONCE));
    let rounds = if std::env::var_os("NETD_TEST_LONG").is_some() {
        20
    } else {
        1
    };
    for _ in 0..rounds {
        let attempts: JoinSet<_> = (0..STEPS)
            .map(|step| {
                let turns = turns.clone();
                async move {
                    let _turn = turns.acquire().await.unwrap();
                    let is_killed = timeout(Duration::from_secs(60), attempt(step)).await;
                    (step, is_killed.unwrap())
                }
            })
            .collect();
        let mut attempts = attempts.join_all().await;
        attempts.sort_unstable();
        let killed = attempts.iter().filter(|(_, killed)| *killed).count();
        assert!((6..STEPS).contains(&killed), "{attempts:?}");
    }
}

#[tokio::test]
async fn a_manager_killed_while_it_takes_a_snapshot_has_lost_nothing() {
    at_each_step(|step| async move {
        let cluster = Cluster::of(1).await;
        add(&cluster.leader().await, 7).await;
        cluster.close(1).await;
        let (disk, log) = open(&cluster, 1, step).await;
        if let Some(log) = log {
            let work = async {
                let leader = cluster.leader().await;
                let _ = cut_off(&leader).await;
            };
            outcome(&disk, work).await;
            drop(log);
            cluster.close(1).await;
        }
        cluster.open(1).await.unwrap();
        let leader = cluster.leader().await;
        assert_eq!(secrets(&leader), [Id::new(7)], "step {step}");
        add(&leader, 8).await;
        disk.is_dead()
    })
    .await;
}

#[tokio::test]
async fn a_manager_killed_while_it_receives_a_snapshot_catches_up() {
    at_each_step(|step| async move {
        let cluster = Cluster::of(1).await;
        let leader = cluster.leader().await;
        add(&leader, 7).await;
        cut_off(&leader).await.unwrap();
        let (disk, log) = open(&cluster, 2, step).await;
        if let Some(log) = log {
            let work = async {
                let _ = leader.add(member(2)).await;
                while secrets(&log) != [Id::new(7)] {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            outcome(&disk, work).await;
            drop(log);
            cluster.close(2).await;
        }
        let log = cluster.open(2).await.unwrap();
        while leader.add(member(2)).await.is_err() || leader.promote(2).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        log.barrier().await.unwrap();
        assert_eq!(secrets(&log), [Id::new(7)], "step {step}");
        disk.is_dead()
    })
    .await;
}
