//! Sizes of directories.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use walkdir::WalkDir;

/// Bytes in all files below a directory, as Docker counts them: a file with several links counts once, and directories
/// do not count. Files that vanish meanwhile are left out, and so are other file systems. This blocks.
#[must_use]
pub fn size_bytes(directory: &Path) -> u64 {
    let mut linked = BTreeSet::new();
    let entries = WalkDir::new(directory).same_file_system(true).into_iter();
    let files = entries.filter_map(|it| it.ok()?.metadata().ok());
    let files = files.filter(|it| !it.is_dir() && (it.nlink() == 1 || linked.insert(it.ino())));
    // Sparse files have any size.
    files.map(|it| it.len()).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_add_nothing_of_their_targets() {
        let (counted, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let inner = counted.path().join("inner");
        fs::create_dir(&inner).unwrap();
        fs::write(inner.join("file"), [0; 5000]).unwrap();
        fs::hard_link(inner.join("file"), counted.path().join("same")).unwrap();
        fs::write(other.path().join("file"), [0; 9000]).unwrap();
        symlink(other.path(), inner.join("out")).unwrap();

        let link = other.path().as_os_str().len() as u64;
        assert_eq!(size_bytes(counted.path()), 5000 + link);
        assert_eq!(size_bytes(&inner.join("missing")), 0);
    }
}
