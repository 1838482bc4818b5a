use std::collections::BTreeSet;
use std::io::Cursor;

use serde_json::json;
use tar::Archive;
use tempfile::TempDir;

use super::*;
use crate::testing::{Entry, image, layer, tree};

fn store() -> (TempDir, Store) {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(&directory.path().join("images")).unwrap();
    (directory, store)
}

fn layers() -> Vec<Vec<u8>> {
    let base = layer(&[Entry::File("etc/base", b"1"), Entry::File("etc/old", b"2")]);
    let top = layer(&[Entry::File("etc/.wh.old", b""), Entry::File("new", b"3")]);
    vec![base.clone(), top, base]
}

/// What `docker save` wrote before release 25; equal layers are links.
fn old_archive(tags: &[&str]) -> Vec<u8> {
    let layers = layers();
    let parts = image(&layers);
    let list = json!([{"Config": "0.json", "RepoTags": tags, "Layers": ["a/layer.tar", "b/layer.tar", "c/layer.tar"]}]);
    layer(&[
        Entry::File("0.json", &parts.blobs[0]),
        Entry::File("a/layer.tar", &layers[0]),
        Entry::File("b/layer.tar", &layers[1]),
        Entry::SymbolicLink("c/layer.tar", "../a/layer.tar"),
        Entry::File("manifest.json", &serde_json::to_vec(&list).unwrap()),
    ])
}

#[test]
fn an_archive_of_docker_is_loaded_saved_and_loaded_again() {
    let (_first, one) = store();
    let loaded = one
        .load(Cursor::new(old_archive(&["app:1", "me/app:latest"])))
        .unwrap();
    let names: Vec<_> = loaded.iter().map(|(name, _)| name.short()).collect();
    assert_eq!(names, ["app:1", "me/app:latest"]);
    let image = one.find("app:1").unwrap();
    assert_eq!(image.defaults.cmd, Some(vec!["/bin/sh".to_owned()]));

    let mut archive = Vec::new();
    let name = "app:1".parse().ok();
    one.save(&[(name, image.clone())], &mut archive).unwrap();
    let (directory, two) = store();
    two.load(Cursor::new(archive.clone())).unwrap();
    let copy = two.find(&image.id.hex()[..12]).unwrap();
    assert_eq!((&copy.digest, &copy.layers), (&image.digest, &image.layers));
    let directories = two.unpack(&copy).unwrap();
    assert_eq!(directories.len(), 2);
    let top = two.layers().join(&directories[0]);
    assert_eq!(tree(&top), ["etc", "etc/base", "etc/old"]);
    assert_eq!(two.unpack(&copy).unwrap(), directories);

    // Without the list of Docker it is an OCI image layout.
    let mut layout = Builder::new(Vec::new());
    for entry in Archive::new(&*archive).entries().unwrap() {
        let mut entry = entry.unwrap();
        if entry.path().unwrap() != Path::new(MANIFEST) {
            let header = entry.header().clone();
            layout.append(&header, &mut entry).unwrap();
        }
    }
    let archive = layout.into_inner().unwrap();
    let (_third, three) = store();
    three.load(Cursor::new(archive)).unwrap();
    assert_eq!(three.find("app:1").unwrap().id, image.id);
    drop(directory);
}

#[test]
fn an_imported_image_keeps_its_digest_in_an_archive() {
    let (_first, one) = store();
    let files = Cursor::new(layer(&[Entry::File("a", b"1")]));
    let wanted = crate::Commit {
        name: "app:1".parse().ok(),
        ..crate::Commit::default()
    };
    let (name, image) = one.import(wanted, files).unwrap();
    let mut archive = Vec::new();
    one.save(&[(Some(name), image.clone())], &mut archive)
        .unwrap();
    let (_second, two) = store();
    two.load(Cursor::new(archive)).unwrap();
    assert_eq!(two.find("app:1").unwrap().digest, image.digest);
}

#[test]
fn an_image_without_a_name_has_its_digest() {
    let (_directory, store) = store();
    let loaded = store.load(Cursor::new(old_archive(&[]))).unwrap();
    let (name, image) = &loaded[0];
    assert_eq!(name.short(), format!("none@{}", image.digest));
    assert_eq!(store.find(&image.id.to_string()).unwrap().id, image.id);
    // A name takes the place of that for good.
    let name: Name = "app".parse().unwrap();
    store.tag(&name, &image.digest).unwrap();
    store.load(Cursor::new(old_archive(&[]))).unwrap();
    let names = store.list().unwrap().into_iter().map(|it| it.0);
    assert_eq!(names.collect::<Vec<_>>(), [name]);
}

#[test]
fn other_archives_are_refused_and_leave_nothing_with_a_name() {
    let (_directory, store) = store();
    let error = |archive: Vec<u8>| store.load(Cursor::new(archive)).unwrap_err().to_string();
    assert!(error(layer(&[Entry::File("a", b"")])).starts_with("the archive has no images"));
    let whole = old_archive(&["app"]);
    assert_eq!(error(whole[..whole.len() / 2].to_vec()), "read the archive");
    let list = json!([{"Config": "0.json", "RepoTags": ["app"], "Layers": ["../../etc/passwd"]}]);
    let list = serde_json::to_vec(&list).unwrap();
    let text = error(layer(&[
        Entry::File("0.json", b"{}"),
        Entry::File("manifest.json", &list),
    ]));
    assert_eq!(text, "a file of an image is missing in the archive");
    assert!(
        error(layer(&[Entry::File("manifest.json", b"[{")]))
            .starts_with("manifest.json does not conform")
    );
    assert!(store.list().unwrap().is_empty());
    assert_eq!(
        store.find("app").unwrap_err().to_string(),
        "No such image: app"
    );
}

#[test]
fn unused_files_are_removed() {
    let (directory, store) = store();
    store
        .load(Cursor::new(old_archive(&["app:1", "app:2"])))
        .unwrap();
    let image = store.find("app:1").unwrap();
    store.unpack(&image).unwrap();
    store.untag(&"app:1".parse().unwrap()).unwrap();
    let nothing = || Ok(BTreeSet::new());
    assert_eq!(store.collect(nothing).unwrap(), 0);
    store.untag(&"app:2".parse().unwrap()).unwrap();
    assert!(store.untag(&"app:2".parse().unwrap()).is_err());
    let used = || Ok(BTreeSet::from([image.digest.clone()]));
    assert_eq!(store.collect(used).unwrap(), 0);
    assert!(store.image(&image.digest).unwrap().is_some());
    assert!(store.collect(nothing).unwrap() > 4000);
    let left = tree(&directory.path().join("images"));
    let expected = [
        "blobs",
        "blobs/sha256",
        "index.json",
        "layers",
        "layers/.new",
        "oci-layout",
        "partial",
    ];
    assert_eq!(left, expected);
}
