//! `netctl container cp`, by Docker's rules: the target is the copy itself, or a directory that gets it.

use std::fs;
use std::io::{self, PipeReader, PipeWriter, Write};
use std::path::{Component, Path, PathBuf};

use api::{Client, ClientError, NodeApi as _, read_archive};
use tar::{Archive, Builder};
use tokio::task::spawn_blocking;

use crate::failure::Failure;

/// The status of "no such file".
const NOT_FOUND: u16 = 404;

/// One side of a copy.
enum Place<'a> {
    /// A path in a container.
    Container(&'a str, &'a str),
    /// A path on this computer.
    Here(&'a Path),
    /// Standard input or output.
    Stream,
}

impl<'a> Place<'a> {
    /// `CONTAINER:PATH`. A path that begins with `/` or `.` is one here, whatever is in it.
    fn read(text: &'a str) -> Self {
        match text.split_once(':') {
            _ if text == "-" => Self::Stream,
            Some((name, path)) if !name.is_empty() && !text.starts_with(['/', '.']) => {
                Self::Container(name, path)
            }
            _ => Self::Here(Path::new(text)),
        }
    }
}

/// Copies a file or directory, which may be a whole tree.
pub(super) async fn copy(
    client: &Client,
    from: &str,
    to: &str,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match (Place::read(from), Place::read(to)) {
        (Place::Container(name, path), Place::Stream) => {
            let archive = client.read_files(name, path).await?;
            Ok(client.write_archive(archive, out).await?)
        }
        (Place::Container(name, path), Place::Here(target)) => {
            fetch(client, (name, path), target).await
        }
        (Place::Stream, Place::Container(name, path)) => {
            client
                .write_files(name, path, read_archive(io::stdin()))
                .await?;
            Ok(())
        }
        (Place::Here(source), Place::Container(name, path)) => {
            send(client, source, (name, path)).await
        }
        (Place::Container(..), Place::Container(..)) => {
            let text = "copying between containers is not supported";
            Err(Failure::Over(text.to_owned()))
        }
        (Place::Here(_) | Place::Stream, Place::Here(_) | Place::Stream) => {
            let text = "must specify at least one container source";
            Err(Failure::Over(text.to_owned()))
        }
    }
}

/// Copies from a container.
async fn fetch(client: &Client, (name, path): (&str, &str), target: &Path) -> Result<(), Failure> {
    let stat = client.stat_file(name, path).await?;
    let own = PathBuf::from(&stat.name);
    let is_root = own == Path::new("/");
    let (directory, new) = if target.is_dir() {
        // `DIRECTORY/.` means what is in it.
        let new = (!is_root && !path.ends_with("/.")).then_some(own);
        (target.to_owned(), new)
    } else {
        (parent(target), target.file_name().map(PathBuf::from))
    };
    let (reader, mut writer) = io::pipe().map_err(Failure::Start)?;
    let extracting = spawn_blocking({
        let directory = directory.clone();
        move || extract(reader, &directory, (new.as_deref(), is_root))
    });
    let read = match client.read_files(name, path).await {
        Ok(archive) => client.write_archive(archive, &mut writer).await,
        Err(error) => Err(error),
    };
    drop(writer);
    let extracted = extracting.await.map_err(io::Error::other);
    let failed = |source| Failure::File {
        file: directory,
        source,
    };
    // An archive that could not be written here was not read to its end.
    extracted.and_then(|it| it).map_err(failed)?;
    Ok(read?)
}

/// Extracts an archive of one file or directory, which gets the name `new`; without one, what is in it goes into `directory`. An
/// archive of a root directory has no name in front of its files.
fn extract(
    archive: PipeReader,
    directory: &Path,
    (new, is_root): (Option<&Path>, bool),
) -> io::Result<()> {
    let mut archive = Archive::new(archive);
    archive.set_preserve_permissions(true);
    archive.set_overwrite(true);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let mut names = path.components().filter(|it| *it != Component::CurDir);
        if !is_root {
            names.next();
        }
        let rest: PathBuf = names.collect();
        let place = match new {
            // A path with nothing behind it would end in a slash, which stands for a directory.
            Some(new) if rest.as_os_str().is_empty() => new.to_owned(),
            Some(new) => new.join(rest),
            None => rest,
        };
        // Reject paths that escape the directory.
        let is_inside = place
            .components()
            .all(|it| matches!(it, Component::Normal(_)));
        if place.as_os_str().is_empty() {
            continue;
        }
        if !is_inside {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let kind = entry.header().entry_type();
        if kind.is_dir() {
            // As with `cp --archive`, a directory that is there gets what is in the other.
            make_directory(directory, &place)?;
        } else if !kind.is_hard_link() {
            let parent = place.parent().unwrap_or(Path::new(""));
            make_directory(directory, parent)?;
            entry.unpack(directory.join(&place))?;
        }
    }
    Ok(())
}

/// Makes a directory below another. A link in its place is removed: an archive must not write through one that it has made.
fn make_directory(below: &Path, path: &Path) -> io::Result<()> {
    let mut place = below.to_owned();
    for name in path.components() {
        place.push(name);
        match fs::symlink_metadata(&place) {
            Ok(metadata) if metadata.is_dir() => continue,
            Ok(metadata) if metadata.is_symlink() => fs::remove_file(&place)?,
            Ok(_) => return Err(io::ErrorKind::NotADirectory.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        fs::create_dir(&place)?;
    }
    Ok(())
}

/// Copies into a container.
async fn send(client: &Client, source: &Path, (name, path): (&str, &str)) -> Result<(), Failure> {
    let failed = |error| Failure::File {
        file: source.to_owned(),
        source: error,
    };
    let metadata = fs::metadata(source).map_err(failed)?;
    let text = source.to_string_lossy();
    let own = source.canonicalize().map_err(failed)?;
    let own = own.file_name().map(PathBuf::from).unwrap_or_default();
    let (directory, new) = match client.stat_file(name, path).await {
        Ok(stat) if stat.is_directory() || !stat.target.is_empty() => {
            let is_content = metadata.is_dir() && text.ends_with("/.");
            (path.to_owned(), if is_content { ".".into() } else { own })
        }
        Ok(_) if metadata.is_dir() => {
            let text = "cannot copy a directory to a file";
            return Err(Failure::Over(text.to_owned()));
        }
        Err(error) if !is_missing(&error) => return Err(error.into()),
        Err(_) if path.ends_with('/') && !metadata.is_dir() => {
            let text = format!("no such directory in container {name}: {path}");
            return Err(Failure::Over(text));
        }
        Ok(_) | Err(_) => {
            let target = Path::new(path);
            let directory = parent(target).to_string_lossy().into_owned();
            (directory, target.file_name().map_or(own, PathBuf::from))
        }
    };
    let (reader, writer) = io::pipe().map_err(Failure::Start)?;
    let packing = spawn_blocking({
        let source = source.to_owned();
        move || pack(&source, &new, writer)
    });
    let sent = client
        .write_files(name, &directory, read_archive(reader))
        .await;
    let packed = packing.await.map_err(io::Error::other).and_then(|it| it);
    match packed {
        // The node has refused the archive, and says why.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        packed => packed.map_err(failed)?,
    }
    sent?;
    Ok(())
}

fn pack(source: &Path, new: &Path, archive: PipeWriter) -> io::Result<()> {
    let mut archive = Builder::new(archive);
    archive.follow_symlinks(false);
    if fs::metadata(source)?.is_dir() {
        archive.append_dir_all(new, source)?;
    } else {
        // A link that was named stands for its file.
        let source = source.canonicalize()?;
        archive.append_path_with_name(source, new)?;
    }
    archive.into_inner()?.flush()
}

fn is_missing(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Refused {
            status: NOT_FOUND,
            ..
        }
    )
}

/// The directory of a path; that one in which this program was started for a name alone.
fn parent(path: &Path) -> PathBuf {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.map_or_else(|| ".".into(), Path::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Packs a directory with one file, and extracts it.
    fn copied(new: Option<&str>) -> Vec<String> {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir(from.path().join("site")).unwrap();
        fs::write(from.path().join("site/index"), "text").unwrap();
        let (reader, writer) = io::pipe().unwrap();
        pack(&from.path().join("site"), Path::new("site"), writer).unwrap();
        extract(reader, to.path(), (new.map(Path::new), false)).unwrap();
        let mut found = Vec::new();
        for place in ["index", "site/index", "www/index"] {
            if fs::read(to.path().join(place)).is_ok_and(|text| text == b"text") {
                found.push(place.to_owned());
            }
        }
        found
    }

    #[test]
    fn a_copy_has_the_name_of_its_target() {
        assert_eq!(copied(Some("site")), ["site/index"]);
        assert_eq!(copied(Some("www")), ["www/index"]);
        assert_eq!(copied(None), ["index"]);
    }

    #[test]
    fn nothing_is_written_through_a_link_of_an_archive() {
        let (outside, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (reader, writer) = io::pipe().unwrap();
        let mut archive = Builder::new(writer);
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        let link = archive.append_link(&mut header, "own/x", outside.path());
        link.unwrap();
        let mut header = tar::Header::new_gnu();
        header.set_size(4);
        archive
            .append_data(&mut header, "own/x/job", &b"text"[..])
            .unwrap();
        drop(archive.into_inner().unwrap());
        extract(reader, to.path(), (None, false)).unwrap();
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
        assert_eq!(fs::read(to.path().join("x/job")).unwrap(), b"text");
    }

    #[test]
    fn a_file_gets_the_name_of_its_target() {
        let place = tempfile::tempdir().unwrap();
        fs::write(place.path().join("one"), "text").unwrap();
        let (reader, writer) = io::pipe().unwrap();
        pack(&place.path().join("one"), Path::new("one"), writer).unwrap();
        extract(reader, place.path(), (Some(Path::new("two")), false)).unwrap();
        assert_eq!(fs::read(place.path().join("two")).unwrap(), b"text");
    }

    #[test]
    fn places_are_containers_or_paths() {
        let is_container = |text| matches!(Place::read(text), Place::Container("web", "/x"));
        assert!(is_container("web:/x") && !is_container("./web:/x") && !is_container("/x"));
        assert!(matches!(Place::read("-"), Place::Stream));
    }
}
