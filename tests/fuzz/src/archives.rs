//! Fuzz targets for layers and archives of images. `tests/tests/fuzz.rs` replays their corpus, too.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Cursor};

use images::{Commit, Store};
use simulation::foreign::Target;

/// Every target by its name, which is also that of its corpus.
pub(crate) const TARGETS: [(&str, Target); 2] = [("archives", archives), ("layers", layers)];

/// An archive of `docker save`: images that are accepted can be found and saved.
fn archives(bytes: &[u8]) {
    with_store(|store| {
        for (_, image) in store.load(repaired(bytes)).unwrap_or_default() {
            // Layers are checked only now, and may be refused.
            let _ = store.unpack(&image);
            let saved = store.save(&[(None, image)], io::sink());
            saved.expect("a loaded image is complete");
        }
    });
}

/// A layer, which `import` extracts.
fn layers(bytes: &[u8]) {
    with_store(|store| drop(store.import(Commit::default(), repaired(bytes))));
}

/// Checks that nothing appears beside the store, and that it still works.
fn with_store(work: impl FnOnce(&Store)) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = Store::open(&directory.path().join("store")).expect("a store");
    work(&store);
    let count = fs::read_dir(directory.path()).expect("it is there").count();
    assert_eq!(count, 1, "a file has left the store");
    store.list().expect("its names can be read");
    let collected = store.collect(|| Ok(BTreeSet::new()));
    collected.expect("unused files can be removed");
}

/// Corrects the checksums of headers, which would stop nearly all mutations.
fn repaired(bytes: &[u8]) -> Cursor<Vec<u8>> {
    let mut bytes = bytes.to_vec();
    for block in bytes.chunks_exact_mut(512) {
        if !block[257..].starts_with(b"ustar") {
            continue;
        }
        // A sparse file would fill the disk.
        if block[156] == b'S' {
            block[156] = b'0';
        }
        block[148..156].fill(b' ');
        let sum: u32 = block.iter().copied().map(u32::from).sum();
        block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
    Cursor::new(bytes)
}
