//! The addresses that the holder has given to tasks. The next netd needs them for rules with names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use tokio::sync::{mpsc, oneshot, watch};

use crate::server::observer::{Observer, Resolved};

/// Most different answers to one task in one absence of netd: as many addresses as a service keeps.
const MAX_ANSWERS: usize = 4096;
const BACKLOG: usize = 64;

/// A record of the file: the task, its names and their addresses. Neighbouring releases exchange it.
type Answer = (PathBuf, BTreeSet<String>, BTreeSet<IpAddr>);

/// The file of the holder at `place`.
pub(super) fn path(place: &Path) -> PathBuf {
    place.with_extension("answers")
}

/// An observer that appends each new answer for these tasks to that file.
pub(super) fn record(place: &Path, tasks: BTreeSet<PathBuf>) -> io::Result<Observer> {
    let ((reports, mut received), path) = (mpsc::channel::<Resolved>(BACKLOG), path(place));
    std::thread::Builder::new()
        .name("answers".to_owned())
        .spawn(move || {
            let mut all = BTreeMap::<_, BTreeSet<_>>::new();
            while let Some(it) = received.blocking_recv() {
                let known = all.entry(it.namespace.clone()).or_default();
                let answer = (it.namespace, it.names, it.addresses.into_iter().collect());
                if known.len() < MAX_ANSWERS
                    && !known.contains(&answer)
                    && append(&path, &answer).is_ok()
                {
                    known.insert(answer);
                }
            }
        })?;
    let tasks = watch::channel(tasks).1;
    Ok(Observer { tasks, reports })
}

fn append(path: &Path, answer: &Answer) -> io::Result<()> {
    let bytes = postcard::to_allocvec(answer).map_err(io::Error::other)?;
    let mut options = OpenOptions::new();
    options
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)?
        .write_all(&bytes)
}

/// Reads and removes the file.
pub(super) fn take(place: &Path) -> Vec<Resolved> {
    let Ok(mut file) = fs::File::open(path(place)) else {
        return Vec::new();
    };
    // From here on the holder writes to a new one.
    drop(fs::remove_file(path(place)));
    let (mut bytes, mut all) = (Vec::new(), Vec::new());
    drop(io::copy(&mut file, &mut bytes));
    let mut rest = &bytes[..];
    while let Ok(((namespace, names, addresses), later)) = postcard::take_from_bytes::<Answer>(rest)
    {
        rest = later;
        all.push(Resolved {
            namespace,
            names,
            addresses: addresses.into_iter().collect(),
            pending: oneshot::channel().0,
        });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_answer_is_recorded_and_taken_once() {
        let directory = tempfile::tempdir().unwrap();
        let place = directory.path().join("netd.names");
        let observer = record(&place, BTreeSet::new()).unwrap();
        for last in [1, 2, 1] {
            let (pending, done) = oneshot::channel();
            let resolved = Resolved {
                namespace: "task".into(),
                names: ["example.com".to_owned()].into(),
                addresses: vec![[192, 0, 2, last].into()],
                pending,
            };
            observer.reports.blocking_send(resolved).unwrap();
            done.blocking_recv().unwrap_err();
        }
        let taken = Vec::from_iter(take(&place).into_iter().flat_map(|it| it.addresses));
        assert_eq!(taken, [1, 2].map(|it| IpAddr::from([192, 0, 2, it])));
        assert!(take(&place).is_empty());
    }
}
