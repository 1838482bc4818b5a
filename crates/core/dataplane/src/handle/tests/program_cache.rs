//! The cache of verified programs.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::settings;
use crate::Dataplane;
use crate::kernel::testing::in_node;

#[test]
fn verified_programs_are_reused_with_the_same_maps() {
    in_node("192.0.2.1/24", |directory| async move {
        let open = async || Dataplane::open(settings(&directory)).await.unwrap();
        open().await.close();
        let first = programs(&directory);
        assert!(first.len() > 10, "{first:?}");
        open().await.close();
        assert_eq!(programs(&directory), first);

        // The cached programs would keep using the map whose pin is gone.
        let mut flows = find(&directory).into_iter();
        let flows = flows.find(|path| path.ends_with("maps/FLOWS"));
        fs::remove_file(flows.unwrap()).unwrap();
        open().await.close();
        let fresh = programs(&directory);
        assert_eq!(fresh.len(), first.len());
        assert!(fresh.keys().all(|path| !first.contains_key(path)));
    });
}

#[test]
fn signals_do_not_prevent_loading() {
    in_node("192.0.2.1/24", |directory| async move {
        let _handled = signal(SignalKind::window_change()).unwrap();
        let loader = rustix::thread::gettid();
        let (opened, is_opened) = mpsc::channel::<()>();
        let sender = std::thread::spawn(move || {
            let send = || rustix::process::kill_process(loader, rustix::process::Signal::WINCH);
            let pause = || is_opened.recv_timeout(Duration::from_millis(20));
            // Few enough for loading to succeed in the end.
            let sent = std::iter::repeat_with(|| send().unwrap()).take(30);
            sent.take_while(|()| pause() == Err(RecvTimeoutError::Timeout))
                .count()
        });
        let result = Dataplane::open(settings(&directory)).await;
        drop(opened);
        assert!(sender.join().unwrap() > 5);
        result.unwrap().close();
    });
}

/// The pinned programs with their inodes; recreated pins have new ones.
pub(super) fn programs(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let pins = find(directory).into_iter();
    let pins = pins.filter(|path| path.iter().any(|part| part == "programs"));
    pins.map(|path| (path.clone(), path.metadata().unwrap().ino()))
        .collect()
}

fn find(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                find(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}
