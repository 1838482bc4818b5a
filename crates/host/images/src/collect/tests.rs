//! A store on a small file system. Needs root.

use std::process::Command;

use tempfile::TempDir;

use super::*;
use crate::testing::{Entry, image, layer};

/// A tmpfs of 300 MiB: 44 more than the reserve.
struct Small(TempDir);

impl Small {
    fn new() -> (Self, Store) {
        let disk = Self(TempDir::new().unwrap());
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=300m", "tmpfs"]);
        assert!(mount.arg(disk.0.path()).status().unwrap().success());
        let store = Store::open(disk.0.path()).unwrap();
        (disk, store)
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

fn add(store: &Store, content: &[u8]) -> Digest {
    let parts = image(&[layer(&[Entry::File("a", content)])]);
    for blob in parts.blobs {
        store.write(&blob).unwrap();
    }
    store.write(&parts.manifest).unwrap()
}

#[test]
fn unused_images_of_services_make_room() {
    let (disk, store) = Small::new();
    let tag: Name = "app".parse().unwrap();
    let [loaded, used, unused] = [b"1", b"2", b"3"].map(|it| add(&store, it));
    store.tag(&tag.at(&loaded), &loaded).unwrap();
    for digest in [&used, &unused] {
        store.add_name(&tag.at(digest), digest, true).unwrap();
    }
    let make_room = || store.make_room(|| Ok([used.clone()].into())).unwrap().len();
    assert_eq!(make_room(), 0);
    fs::write(disk.0.path().join("other"), vec![0; 50 << 20]).unwrap();
    assert_eq!(make_room(), 1);
    let left = [&loaded, &used, &unused].map(|it| store.image(it).unwrap().is_some());
    assert_eq!(left, [true, true, false]);
}

#[test]
fn neither_a_download_nor_a_layer_fills_the_disk() {
    let (disk, store) = Small::new();
    let zeros = vec![0; 65 << 20];
    let mut download = store.resume(&Digest::of(b""), u64::MAX).unwrap();
    let bomb = store.image(&add(&store, &zeros)).unwrap().unwrap();
    for error in [
        download.write(&zeros).unwrap_err(),
        store.unpack(&bomb).unwrap_err(),
    ] {
        assert!(
            format!("{error:?}").contains("256 MiB are left"),
            "{error:?}"
        );
    }
    assert!(size(disk.0.path()) < 2 << 20);
}
