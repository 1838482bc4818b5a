//! Archives of a container's files. This process makes the container's root directory its own first: whatever the container does
//! with its links meanwhile, no path leads out.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::Result;
use rustix::fs::{OFlags, lgetxattr, major, minor};
use rustix::io::Errno;
use tar::{Builder, EntryType, Header};

use crate::files::{enter, name};

/// Directories of the kernel, whose files are no copies of anything.
const KERNEL: [&str; 2] = ["/proc", "/sys"];
/// What overlayfs has where a directory replaces one of a lower layer.
const OVERLAY_OPAQUE: &str = "trusted.overlay.opaque";
/// Capabilities of programs, and how archives have them.
const CAPABILITIES: &str = "security.capability";
const PAX_CAPABILITIES: &str = "SCHILY.xattr.security.capability";
const MAX_XATTR: usize = 256;

/// Writes an archive.
struct Packer<W: Write> {
    archive: Builder<W>,
    /// Where files with several names are in the archive, by device and inode.
    links: HashMap<(u64, u64), PathBuf>,
    /// Whether files have their content.
    has_data: bool,
}

/// Writes a file, or a directory with all that is in it. Names in the archive begin with its own.
pub(crate) fn pack(root: &str, path: &str, mounts: &[&str]) -> Result<()> {
    enter(root, mounts)?;
    let mut packer = Packer::new(io::BufWriter::new(io::stdout().lock()), true);
    // A link with a slash behind it is the directory that it leads to.
    let is_link = fs::symlink_metadata(path)?.is_symlink();
    let place = if is_link && path.ends_with(['/', '.']) {
        fs::canonicalize(path)?
    } else {
        PathBuf::from(path)
    };
    let own = if path.ends_with("/.") {
        // Clients replace the dot by the name of a directory of theirs.
        PathBuf::from(".")
    } else {
        name(path)
    };
    if own == Path::new("/") {
        // Names below the root directory begin with that of a directory there.
        packer.add_entries(&place, Path::new(""))?;
    } else {
        packer.add(&place, &own)?;
    }
    packer.archive.into_inner()?.flush()?;
    Ok(())
}

/// Writes a container's changes, which overlayfs has collected in `root`, as a layer of an image: whiteouts stand for files that
/// have been removed. What is empty at one of the `hidden` paths was made for a mount, and is left out.
pub(crate) fn pack_layer(root: &str, has_data: bool, hidden: &[&str]) -> Result<()> {
    enter(root, &[])?;
    let mut packer = Packer::new(io::BufWriter::new(io::stdout().lock()), has_data);
    packer.add_changes(Path::new("/"), Path::new(""), hidden)?;
    packer.archive.into_inner()?.flush()?;
    Ok(())
}

/// The entries of a directory, sorted.
fn names(place: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let entries = fs::read_dir(place)?.collect::<io::Result<Vec<_>>>()?;
    let mut names: Vec<_> = entries.iter().map(fs::DirEntry::file_name).collect();
    names.sort();
    Ok(names)
}

/// Whether a file was made for a mount, or a directory has such ones only.
fn is_for_mounts(place: &Path, metadata: &fs::Metadata, hidden: &[&str]) -> io::Result<bool> {
    let is_hidden = || hidden.iter().any(|it| Path::new(it) == place);
    if !metadata.is_dir() {
        return Ok(metadata.is_file() && metadata.len() == 0 && is_hidden());
    }
    let names = names(place)?;
    if names.is_empty() {
        return Ok(is_hidden());
    }
    for name in names {
        let place = place.join(name);
        if !is_for_mounts(&place, &fs::symlink_metadata(&place)?, hidden)? {
            return Ok(false);
        }
    }
    Ok(true)
}

impl<W: Write> Packer<W> {
    fn new(to: W, has_data: bool) -> Self {
        Self {
            archive: Builder::new(to),
            links: HashMap::new(),
            has_data,
        }
    }

    fn add_entries(&mut self, place: &Path, own: &Path) -> io::Result<()> {
        if KERNEL.iter().any(|it| Path::new(it) == place) {
            return Ok(());
        }
        for name in names(place)? {
            match self.add(&place.join(&name), &own.join(&name)) {
                // It has been removed meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                added => added?,
            }
        }
        Ok(())
    }

    /// Adds a file of any kind, and what is in it.
    fn add(&mut self, place: &Path, own: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(place)?;
        self.add_one(place, own, &metadata)?;
        if metadata.is_dir() {
            self.add_entries(place, own)?;
        }
        Ok(())
    }

    fn add_changes(&mut self, place: &Path, own: &Path, hidden: &[&str]) -> io::Result<()> {
        for name in names(place)? {
            let (place, own) = (place.join(&name), own.join(&name));
            let metadata = match fs::symlink_metadata(&place) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            if metadata.file_type().is_char_device() && metadata.rdev() == 0 {
                let mut whiteout = std::ffi::OsString::from(".wh.");
                whiteout.push(&name);
                self.add_marker(&own.with_file_name(whiteout))?;
                continue;
            }
            match self.add_change(&place, &own, &metadata, hidden) {
                // It has been removed meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                added => added?,
            }
        }
        Ok(())
    }

    fn add_change(
        &mut self,
        place: &Path,
        own: &Path,
        metadata: &fs::Metadata,
        hidden: &[&str],
    ) -> io::Result<()> {
        if is_for_mounts(place, metadata, hidden)? {
            return Ok(());
        }
        self.add_capabilities(place)?;
        self.add_one(place, own, metadata)?;
        if metadata.is_dir() {
            let mut value = [0; 1];
            if lgetxattr(place, OVERLAY_OPAQUE, &mut value).is_ok() && value == *b"y" {
                self.add_marker(&own.join(".wh..wh..opq"))?;
            }
            self.add_changes(place, own, hidden)?;
        }
        Ok(())
    }

    /// Adds an empty file, whose name says something about another one.
    fn add_marker(&mut self, own: &Path) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(0o600);
        header.set_size(0);
        self.append(&mut header, (own, None), io::empty())
    }

    /// Adds an entry whose names are written as they are: the library would take `./` from their beginning.
    fn append(
        &mut self,
        header: &mut Header,
        (own, target): (&Path, Option<&Path>),
        data: impl Read,
    ) -> io::Result<()> {
        let mut long = Vec::new();
        let own = own.as_os_str().as_bytes();
        let target = target.map(|it| it.as_os_str().as_bytes());
        {
            let fields = header.as_gnu_mut().ok_or(io::ErrorKind::InvalidInput)?;
            let places = [
                ("path", Some(own), &mut fields.name),
                ("linkpath", target, &mut fields.linkname),
            ];
            for (key, name, place) in places {
                let name = name.unwrap_or_default();
                place.fill(0);
                if name.len() > place.len() {
                    long.push((key, name));
                }
                let length = name.len().min(place.len());
                place[..length].copy_from_slice(&name[..length]);
            }
        }
        if !long.is_empty() {
            self.archive.append_pax_extensions(long)?;
        }
        header.set_cksum();
        self.archive.append(header, data)
    }

    /// Adds a program's capabilities, which belong to the next entry.
    fn add_capabilities(&mut self, place: &Path) -> io::Result<()> {
        let mut value = [0; MAX_XATTR];
        match lgetxattr(place, CAPABILITIES, &mut value) {
            Ok(length) => {
                let extension = (PAX_CAPABILITIES, &value[..length]);
                self.archive.append_pax_extensions([extension])
            }
            Err(Errno::NODATA | Errno::NOTSUP | Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Adds a file of any kind, without what is in a directory. Sockets mean nothing elsewhere, and are left out.
    fn add_one(&mut self, place: &Path, own: &Path, metadata: &fs::Metadata) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_metadata(metadata);
        header.set_size(0);
        let kind = metadata.file_type();
        if kind.is_symlink() {
            let target = fs::read_link(place)?;
            return self.append(&mut header, (own, Some(&target)), io::empty());
        }
        if kind.is_file() {
            return self.add_file(place, own, metadata);
        }
        if kind.is_socket() {
            return Ok(());
        }
        if !kind.is_dir() {
            let number = metadata.rdev();
            header.set_device_major(major(number))?;
            header.set_device_minor(minor(number))?;
        }
        self.append(&mut header, (own, None), io::empty())
    }

    fn add_file(&mut self, place: &Path, own: &Path, metadata: &fs::Metadata) -> io::Result<()> {
        let mut header = Header::new_gnu();
        if metadata.nlink() > 1 {
            let file = (metadata.dev(), metadata.ino());
            if let Some(first) = self.links.get(&file).cloned() {
                header.set_metadata(metadata);
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                return self.append(&mut header, (own, Some(&first)), io::empty());
            }
            self.links.insert(file, own.to_owned());
        }
        // The container may put something else in its place.
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = File::options()
            .read(true)
            .custom_flags(flags.bits().cast_signed())
            .open(place)?;
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Ok(());
        }
        header.set_metadata(&metadata);
        if !self.has_data {
            header.set_size(0);
            return self.append(&mut header, (own, None), io::empty());
        }
        // A file that grows or shrinks meanwhile has the size that is stated: what follows would be read as another header.
        let data = file.chain(io::repeat(0)).take(metadata.len());
        self.append(&mut header, (own, None), data)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use rustix::fs::{CWD, FileType, Mode, mknodat, setxattr};
    use tar::Archive;

    use super::*;

    fn entries(archive: &[u8]) -> Vec<(String, u64, EntryType)> {
        let mut archive = Archive::new(archive);
        let entries = archive.entries().unwrap().map(|entry| {
            let entry = entry.unwrap();
            let path = entry.path().unwrap().display().to_string();
            (path, entry.size(), entry.header().entry_type())
        });
        entries.collect()
    }

    #[test]
    fn an_archive_has_every_file_but_sockets() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name);
        fs::create_dir(path("directory")).unwrap();
        fs::write(path("directory/file"), "text").unwrap();
        fs::hard_link(path("directory/file"), path("directory/second")).unwrap();
        std::os::unix::fs::symlink("file", path("directory/link")).unwrap();
        let _socket = UnixListener::bind(path("directory/socket")).unwrap();
        let mut packer = Packer::new(Vec::new(), true);
        packer.add(&path("directory"), Path::new("own")).unwrap();
        let archive = packer.archive.into_inner().unwrap();
        let expected = [
            ("own", 0, EntryType::Directory),
            ("own/file", 4, EntryType::Regular),
            ("own/link", 0, EntryType::Symlink),
            ("own/second", 0, EntryType::Link),
        ];
        let expected = expected.map(|(name, size, kind)| (name.to_owned(), size, kind));
        assert_eq!(entries(&archive), expected);

        // Names may be long, and begin with a dot.
        let long = "n".repeat(200);
        fs::create_dir(path("dots")).unwrap();
        fs::write(path("dots").join(&long), "text").unwrap();
        let mut packer = Packer::new(Vec::new(), true);
        packer.add(&path("dots"), Path::new(".")).unwrap();
        let archive = packer.archive.into_inner().unwrap();
        let names: Vec<_> = entries(&archive).into_iter().map(|it| it.0).collect();
        assert_eq!(names, [".".to_owned(), format!("./{long}")]);
    }

    /// Needs the rights to make devices.
    #[test]
    fn changes_have_whiteouts_and_no_places_for_mounts() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name);
        for directory in ["new", "mounted", "etc"] {
            fs::create_dir(path(directory)).unwrap();
        }
        fs::write(path("etc/hosts"), "").unwrap();
        fs::write(path("new/file"), "text").unwrap();
        let made = mknodat(
            CWD,
            path("gone"),
            FileType::CharacterDevice,
            Mode::empty(),
            0,
        );
        let marked = setxattr(
            path("new"),
            OVERLAY_OPAQUE,
            b"y",
            rustix::fs::XattrFlags::empty(),
        );
        if made.is_err() || marked.is_err() {
            eprintln!("SKIPPED: needs root");
            return;
        }
        let hidden = ["mounted", "etc/hosts"].map(|name| path(name).display().to_string());
        let hidden: Vec<_> = hidden.iter().map(String::as_str).collect();
        let mut packer = Packer::new(Vec::new(), false);
        let added = packer.add_changes(place.path(), Path::new(""), &hidden);
        added.unwrap();
        let archive = packer.archive.into_inner().unwrap();
        let names: Vec<_> = entries(&archive).into_iter().map(|it| it.0).collect();
        let expected = [".wh.gone", "new", "new/.wh..wh..opq", "new/file"];
        assert_eq!(names, expected);
    }
}
