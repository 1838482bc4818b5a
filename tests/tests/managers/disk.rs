//! A disk that is a part of memory: it fills up, and loses what was not synced when the power goes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use gossip::Rng;
use tokio::time::sleep;

/// The least that is written whole, in bytes.
const SECTOR: usize = 512;

/// A disk, as it is seen since the machine was started.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    content: Arc<Mutex<Content>>,
    /// How often the machine had been started then.
    starts: u32,
}

#[derive(Debug)]
struct Content {
    /// The page cache.
    files: BTreeMap<String, Vec<u8>>,
    /// Length on the disk of files whose end is in the page cache only.
    synced: BTreeMap<String, usize>,
    /// Whether the process is killed between its next write and the fsync.
    is_doomed: bool,
    starts: u32,
    /// After how many more writes the power goes.
    power: Option<u32>,
    is_full: bool,
    chance: Rng,
}

impl Disk {
    pub(crate) fn new(seed: u64) -> Self {
        let content = Content {
            files: BTreeMap::new(),
            synced: BTreeMap::new(),
            is_doomed: false,
            starts: 0,
            power: None,
            is_full: false,
            chance: Rng::new(seed),
        };
        Self {
            content: Arc::new(Mutex::new(content)),
            starts: 0,
        }
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap()
    }

    /// Has the power go, after some more writes.
    pub(crate) fn lose_power(&self, writes: u32) {
        self.content().power = Some(writes);
    }

    /// Kills the process between its next write and the fsync: the next process reads what the disk does not have.
    pub(crate) fn kill_before_sync(&self) {
        self.content().is_doomed = true;
    }

    pub(crate) fn fill(&self, is_full: bool) {
        self.content().is_full = is_full;
    }

    /// Whether it does all that it is asked for.
    pub(crate) fn is_well(&self) -> bool {
        let content = self.content();
        content.starts == self.starts
            && content.power.is_none()
            && !content.is_full
            && !content.is_doomed
    }

    /// The disk after the machine was started anew. Whoever still has the old one can do nothing with it.
    pub(crate) fn start(&self) -> Self {
        let mut content = self.content();
        content.is_doomed = false;
        if content.power.take().is_some() {
            for (name, length) in std::mem::take(&mut content.synced) {
                content.files.get_mut(&name).unwrap().truncate(length);
            }
        }
        content.starts += 1;
        Self {
            content: self.content.clone(),
            starts: content.starts,
        }
    }

    /// Writes something, if there is room; the power may go before it is done, or as soon as it is.
    fn write(&self, write: impl FnOnce(&mut Content, Progress)) -> io::Result<()> {
        let mut content = self.running()?;
        if content.is_full {
            write(&mut content, Progress::Some);
            return Err(ErrorKind::StorageFull.into());
        }
        content.power = content.power.map(|left| left - 1);
        if content.power != Some(0) {
            write(&mut content, Progress::All);
            return Ok(());
        }
        let progress = [Progress::Some, Progress::All][content.chance.below(2)];
        write(&mut content, progress);
        Err(off())
    }

    fn running(&self) -> io::Result<MutexGuard<'_, Content>> {
        let content = self.content();
        if content.starts == self.starts && content.power != Some(0) {
            Ok(content)
        } else {
            Err(off())
        }
    }
}

/// How much of something was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    All,
    Some,
}

fn off() -> io::Error {
    io::Error::other("the machine is off")
}

impl Content {
    /// Of what was not synced, some sectors are there, some are not, and the end may be missing.
    fn tear(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut torn = bytes.to_vec();
        for sector in torn.chunks_mut(SECTOR) {
            if self.chance.once_in(2) {
                sector.fill(0);
            }
        }
        torn.truncate(self.chance.below(bytes.len() + 1));
        torn
    }
}

impl raft::Disk for Disk {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    /// The one before it was on the machine before it was started anew.
    fn lock(&self) -> io::Result<raft::Lock> {
        Ok(Box::new(()))
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.running()?.files.get(name).cloned())
    }

    fn replace(&self, name: &str, file: &[u8]) -> io::Result<()> {
        self.write(|content, progress| {
            if progress == Progress::All {
                content.synced.remove(name);
                content.files.insert(name.to_owned(), file.to_vec());
            }
        })
    }

    fn read_part(&self, name: &str, part: Range<u64>) -> io::Result<Vec<u8>> {
        let content = self.running()?;
        let file = content.files.get(name).ok_or(ErrorKind::NotFound)?;
        let [start, end] = [part.start, part.end].map(|it| usize::try_from(it).unwrap());
        let part = file.get(start..end).ok_or(ErrorKind::UnexpectedEof)?;
        Ok(part.to_vec())
    }

    fn append(&self, name: &str, end: u64, more: &[u8]) -> io::Result<()> {
        self.write(|content, progress| {
            let more = match progress {
                Progress::All => more.to_vec(),
                Progress::Some => content.tear(more),
            };
            let file = content.files.get_mut(name).unwrap();
            file.truncate(usize::try_from(end).unwrap());
            let before = file.len();
            file.extend(more);
            if content.is_doomed {
                content.synced.entry(name.to_owned()).or_insert(before);
                content.starts += 1;
            } else if progress == Progress::All {
                content.synced.remove(name);
            }
        })?;
        self.running().map(drop)
    }

    fn run(&self, work: raft::Work) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let chance = &mut self.content().chance;
        let most = if chance.once_in(50) { 100_000 } else { 2_000 };
        let [before, after] = [(); 2].map(|()| Duration::from_micros(chance.below(most) as u64));
        Box::pin(async move {
            sleep(before).await;
            work();
            sleep(after).await;
        })
    }
}
