//! Images for tests.

use std::io::Write as _;
use std::path::Path;

use serde_json::json;
use tar::{Builder, EntryType, Header};

use crate::{Digest, Platform};

/// A file of a layer.
pub(crate) enum Entry<'a> {
    File(&'a str, &'a [u8]),
    Directory(&'a str),
    SymbolicLink(&'a str, &'a str),
    HardLink(&'a str, &'a str),
}

/// An uncompressed layer.
pub(crate) fn layer(entries: &[Entry<'_>]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    for entry in entries {
        let (path, kind, target, content): (_, _, _, &[u8]) = match entry {
            Entry::File(path, content) => (path, EntryType::Regular, None, content),
            Entry::Directory(path) => (path, EntryType::Directory, None, &[]),
            Entry::SymbolicLink(path, target) => (path, EntryType::Symlink, Some(target), &[]),
            Entry::HardLink(path, target) => (path, EntryType::Link, Some(target), &[]),
        };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        header.set_mtime(1_000_000_000);
        // Paths that leave the archive are refused by the library's own methods.
        let fields = header.as_gnu_mut().unwrap();
        fields.name[..path.len()].copy_from_slice(path.as_bytes());
        if let Some(target) = target {
            fields.linkname[..target.len()].copy_from_slice(target.as_bytes());
        }
        header.set_cksum();
        archive.append(&header, content).unwrap();
    }
    archive.into_inner().unwrap()
}

/// The blobs of an image: configuration, manifest, and its gzip layers.
pub(crate) struct Parts {
    pub(crate) manifest: Vec<u8>,
    pub(crate) blobs: Vec<Vec<u8>>,
}

pub(crate) fn image(layers: &[Vec<u8>]) -> Parts {
    let own = Platform::own();
    let config = json!({
        "architecture": own.architecture,
        "os": own.os,
        "config": {"Cmd": ["/bin/sh"], "Env": ["A=1"]},
        "rootfs": {"type": "layers", "diff_ids": layers.iter().map(|it| Digest::of(it)).collect::<Vec<_>>()},
    });
    let mut blobs = vec![serde_json::to_vec(&config).unwrap()];
    blobs.extend(layers.iter().map(|it| compress(it)));
    let descriptor = |blob: &Vec<u8>| json!({"digest": Digest::of(blob), "size": blob.len()});
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": descriptor(&blobs[0]),
        "layers": blobs[1..].iter().map(descriptor).collect::<Vec<_>>(),
    });
    Parts {
        manifest: serde_json::to_vec(&manifest).unwrap(),
        blobs,
    }
}

/// What `docker save` wrote before release 25, of an image with one name.
pub(crate) fn archive(name: &str, layers: &[Vec<u8>]) -> Vec<u8> {
    let parts = image(layers);
    let names: Vec<_> = (0..layers.len())
        .map(|number| format!("{number}.tar"))
        .collect();
    let list = json!([{"Config": "config.json", "RepoTags": [name], "Layers": names}]);
    let list = serde_json::to_vec(&list).unwrap();
    let mut entries = vec![
        Entry::File("config.json", &parts.blobs[0]),
        Entry::File("manifest.json", &list),
    ];
    let files = names.iter().zip(layers);
    entries.extend(files.map(|(name, content)| Entry::File(name, content)));
    layer(&entries)
}

pub(crate) fn compress(content: &[u8]) -> Vec<u8> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(content).unwrap();
    gzip.finish().unwrap()
}

/// All files of a directory with their paths, sorted.
pub(crate) fn tree(directory: &Path) -> Vec<String> {
    fn add(directory: &Path, prefix: &str, all: &mut Vec<String>) {
        for entry in std::fs::read_dir(directory).unwrap() {
            let entry = entry.unwrap();
            let path = format!("{prefix}{}", entry.file_name().to_str().unwrap());
            if entry.file_type().unwrap().is_dir() {
                add(&entry.path(), &format!("{path}/"), all);
            }
            all.push(path);
        }
    }
    let mut all = Vec::new();
    add(directory, "", &mut all);
    all.sort();
    all
}
