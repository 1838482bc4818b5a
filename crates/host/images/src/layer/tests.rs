//! Need root: device files and attributes of overlayfs.

use std::fs;
use std::io::{Seek, Write};
use std::os::unix::fs::MetadataExt;

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::testing::{Entry, compress, layer, tree};

/// Paths of up to two names.
const PATH: &str = r"((a|b|\.\.)/)?(a|b|\.\.|\.wh\.a|\.wh\.\.wh\.\.opq)";

fn extract_to(blob: &[u8], content: &Digest, into: &Path) -> Result<(), LayerError> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(blob).unwrap();
    file.rewind().unwrap();
    extract(file, into, content)
}

fn extracted(entries: &[Entry<'_>]) -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("root");
    let archive = layer(entries);
    extract_to(&archive, &Digest::of(&archive), &root).unwrap();
    (directory, root)
}

#[test]
fn files_have_their_content_mode_and_time() {
    let (_directory, root) = extracted(&[
        Entry::Directory("./"),
        Entry::Directory("etc/"),
        Entry::File("etc/passwd", b"root"),
        Entry::HardLink("etc/copy", "etc/passwd"),
        Entry::SymbolicLink("etc/link", "/etc/passwd"),
        Entry::File("usr/lib/without/parents", b""),
    ]);
    assert_eq!(fs::read(root.join("etc/copy")).unwrap(), b"root");
    assert_eq!(
        fs::read_link(root.join("etc/link")).unwrap(),
        Path::new("/etc/passwd")
    );
    for path in ["etc", "etc/passwd"] {
        let metadata = fs::metadata(root.join(path)).unwrap();
        assert_eq!(
            (metadata.mode() & 0o7777, metadata.mtime()),
            (0o755, 1_000_000_000)
        );
    }
}

#[test]
fn whiteouts_become_those_of_overlayfs() {
    let (_directory, root) = extracted(&[
        Entry::File("etc/.wh.old", b""),
        Entry::File("var/.wh..wh..opq", b""),
        Entry::File("var/.wh..wh.plnk", b""),
        Entry::File(".wh.again", b""),
        Entry::Directory("again/"),
        Entry::File("again/new", b""),
    ]);
    let old = fs::symlink_metadata(root.join("etc/old")).unwrap();
    assert_eq!((old.mode() & 0o170_000, old.rdev()), (0o020_000, 0));
    let opaque = |path: &str| {
        let mut value = [0; 4];
        let length = rustix::fs::lgetxattr(root.join(path), OVERLAY_OPAQUE, &mut value);
        length.map(|length| value[..length].to_vec())
    };
    assert_eq!(opaque("var"), Ok(b"y".to_vec()));
    assert_eq!(opaque("again"), Ok(b"y".to_vec()));
    assert_eq!(opaque("etc"), Err(Errno::NODATA));
    assert_eq!(tree(&root), ["again", "again/new", "etc", "etc/old", "var"]);
}

#[test]
fn no_path_or_link_leaves_the_root() {
    let (directory, _root) = extracted(&[
        Entry::File("../above", b"x"),
        Entry::File("/absolute", b"x"),
        Entry::SymbolicLink("out", "../../.."),
        Entry::File("out/through", b"x"),
        Entry::SymbolicLink("top", "/"),
        Entry::File("top/tmp/there", b"x"),
        Entry::File("a", b"x"),
        Entry::HardLink("b", "../../../../a"),
    ]);
    let expected = [
        "root",
        "root/a",
        "root/above",
        "root/absolute",
        "root/b",
        "root/out",
        "root/through",
        "root/tmp",
        "root/tmp/there",
        "root/top",
    ];
    assert_eq!(tree(directory.path()), expected);
}

#[test]
fn damage_is_told_from_other_content() {
    let archive = layer(&[Entry::File("a", &[7; 5000]), Entry::File("b", b"")]);
    let content = Digest::of(&archive);
    let fails = |blob: &[u8], content: &Digest| {
        let directory = tempfile::tempdir().unwrap();
        let result = extract_to(blob, content, &directory.path().join("root"));
        result.unwrap_err().to_string()
    };
    let other = fails(&archive, &Digest::of(b""));
    assert_eq!(
        other,
        format!("the uncompressed content has digest {content}")
    );
    let gzip = compress(&archive);
    for blob in [&archive[..3000], &gzip[..gzip.len() / 2], &gzip[..20]] {
        let error = fails(blob, &content);
        assert!(
            error.starts_with("read") || error.starts_with("write a"),
            "{error}"
        );
    }
    for (format, blob) in [
        ("gzip", gzip),
        ("zstd", zstd::encode_all(&*archive, 1).unwrap()),
        ("two frames", {
            let parts = archive.split_at(1000);
            let frame = |part| zstd::encode_all(part, 1).unwrap();
            [frame(parts.0), frame(parts.1)].concat()
        }),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let result = extract_to(&blob, &content, &directory.path().join("root"));
        assert!(result.is_ok(), "{format}: {result:?}");
    }
}

#[test]
fn a_directory_that_a_later_entry_removes_stays_away() {
    let (_directory, root) = extracted(&[
        Entry::Directory("a/b"),
        Entry::File("a", b""),
        Entry::Directory("a"),
    ]);
    assert_eq!(tree(&root), ["a"]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: prop::test_runner::RngSeed::Fixed(34),
        ..ProptestConfig::with_cases(300)
    })]

    /// Whatever an archive has, and however it is damaged, nothing panics or appears outside the directory.
    #[test]
    fn any_archive_stays_inside(
        entries in prop::collection::vec((0..4, PATH, PATH), 1..8),
        damage in prop::collection::vec((0..8_usize, 100..157_usize, b'0'..=b'x'), 0..3),
    ) {
        let entries: Vec<_> = entries.iter().map(|(kind, path, target)| match kind {
            0 => Entry::File(path, b""),
            1 => Entry::Directory(path),
            2 => Entry::SymbolicLink(path, target),
            _ => Entry::HardLink(path, target),
        }).collect();
        let mut archive = layer(&entries);
        for (number, offset, byte) in damage {
            let block = &mut archive[number % entries.len() * 512..][..512];
            block[offset] = byte;
            let mut header = tar::Header::from_byte_slice(block).clone();
            header.set_cksum();
            block.copy_from_slice(header.as_bytes());
        }
        let directory = tempfile::tempdir().unwrap();
        let parent = directory.path().join("x/".repeat(16));
        fs::create_dir_all(&parent).unwrap();
        let before = tree(directory.path());
        // Many of them are refused.
        let _ = extract_to(&archive, &Digest::of(&archive), &parent.join("root"));
        fs::remove_dir_all(parent.join("root")).unwrap();
        prop_assert_eq!(tree(directory.path()), before);
    }
}
