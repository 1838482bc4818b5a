//! Which files a layer changes.

use std::fs;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::lgetxattr;
use tar::Archive;

use crate::error::Error;
use crate::layer::{OPAQUE, OVERLAY_OPAQUE, WHITEOUT};
use crate::tree::clean;

/// A file that a layer changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The file, from the root.
    pub path: PathBuf,
    /// What becomes of it.
    pub kind: ChangeKind,
}

/// What becomes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It is another, or has other files in it.
    Modified,
    /// It is new.
    Added,
    /// It is removed.
    Removed,
}

/// What a layer, which is not compressed, changes of the files in `lower`: directories of extracted layers, the uppermost first.
///
/// # Errors
/// When it is no archive.
pub fn changes(mut layer: impl Read, lower: &[PathBuf]) -> Result<Vec<Change>, Error> {
    let mut all = Vec::new();
    let mut archive = Archive::new(&mut layer);
    for entry in archive.entries().map_err(Error::ReadArchive)? {
        let entry = entry.map_err(Error::ReadArchive)?;
        let path = entry.path().map_err(Error::ReadArchive)?;
        let name = path.file_name().unwrap_or_default().as_bytes();
        if name == OPAQUE {
            continue;
        }
        let (path, kind) = match name.strip_prefix(WHITEOUT) {
            Some(name) => {
                let name = std::ffi::OsStr::from_bytes(name);
                (path.with_file_name(name), ChangeKind::Removed)
            }
            None if is_there(&path, lower) => (path.into_owned(), ChangeKind::Modified),
            None => (path.into_owned(), ChangeKind::Added),
        };
        let path = Path::new("/").join(path);
        all.push(Change { path, kind });
    }
    // The writer reports a failure after the last file.
    io::copy(&mut layer, &mut io::sink()).map_err(Error::ReadArchive)?;
    all.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(all)
}

/// Whether layers have a file together.
fn is_there(path: &Path, lower: &[PathBuf]) -> bool {
    for layer in lower {
        match look(path, layer) {
            Ok(Sight::Found) => return true,
            Ok(Sight::Hidden) => return false,
            // What cannot be read is told where its layer is used.
            Ok(Sight::Missing) | Err(_) => {}
        }
    }
    false
}

enum Sight {
    Found,
    Missing,
    /// Lower layers do not count.
    Hidden,
}

fn look(path: &Path, layer: &Path) -> io::Result<Sight> {
    let mut place = layer.to_owned();
    let mut missing = Sight::Missing;
    let path = clean(path);
    let mut names = path.iter().peekable();
    while let Some(name) = names.next() {
        place.push(name);
        let metadata = match fs::symlink_metadata(&place) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(missing),
            metadata => metadata?,
        };
        if metadata.file_type().is_char_device() && metadata.rdev() == 0 {
            return Ok(Sight::Hidden);
        }
        if names.peek().is_some() && !metadata.is_dir() {
            return Ok(Sight::Hidden);
        }
        let mut value = [0; 1];
        if lgetxattr(&place, OVERLAY_OPAQUE, &mut value).is_ok() {
            missing = Sight::Hidden;
        }
    }
    Ok(Sight::Found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Entry, layer};

    #[test]
    fn files_are_added_modified_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let layers = ["upper", "lower"].map(|name| directory.path().join(name));
        fs::create_dir_all(layers[0].join("link")).unwrap();
        fs::create_dir_all(layers[1].join("etc")).unwrap();
        fs::write(layers[1].join("etc/passwd"), "").unwrap();
        fs::remove_dir(layers[0].join("link")).unwrap();
        // It hides whatever is below it.
        std::os::unix::fs::symlink("/etc", layers[0].join("link")).unwrap();
        let top = layer(&[
            Entry::Directory("etc"),
            Entry::File("etc/passwd", b"x"),
            Entry::File("etc/new", b"x"),
            Entry::File("etc/.wh.gone", b""),
            Entry::File("link/passwd", b""),
            Entry::File("link/.wh..wh..opq", b""),
        ]);
        let found = changes(top.as_slice(), &layers).unwrap();
        let found = found.iter().map(|it| (it.path.to_str().unwrap(), it.kind));
        let expected = [
            ("/etc", ChangeKind::Modified),
            ("/etc/gone", ChangeKind::Removed),
            ("/etc/new", ChangeKind::Added),
            ("/etc/passwd", ChangeKind::Modified),
            ("/link/passwd", ChangeKind::Added),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert!(changes([7; 1000].as_slice(), &layers).is_err());
    }
}
