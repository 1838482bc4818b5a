//! Moves the directories of volumes between the two daemons. No function here deletes a file that has no copy.
//!
//! A directory is renamed, so that only one daemon has it at any time: a task that the swarm starts again finds no `_data`,
//! and fails.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::objects::Volume;

/// A copy gets this part of its size on top, for metadata and for the writes until the stop.
const MARGIN: u64 = 20;

pub(super) fn has_files(directory: &Path) -> io::Result<bool> {
    match fs::read_dir(directory) {
        Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => {
            Ok(false)
        }
        Err(_) if is_blocked(directory) => Ok(false),
        entries => Ok(entries?.next().is_some()),
    }
}

/// Whether two directories are on different mounts. rename(2) says so before it looks for the file.
pub(super) fn crosses_mounts(one: &Path, other: &Path) -> bool {
    const ABSENT: &str = ".netd-has-no-such-file";
    fs::rename(one.join(ABSENT), other.join(ABSENT))
        .is_err_and(|it| it.kind() == ErrorKind::CrossesDevices)
}

/// The bytes on the disk, and the number of files.
pub(super) fn usage(directory: &Path) -> (u64, u64) {
    let entries = walkdir::WalkDir::new(directory).into_iter().flatten();
    let blocks = entries
        .filter_map(|it| it.metadata().ok())
        .map(|it| it.blocks());
    blocks.fold((0, 0), |(bytes, files), it| (bytes + it * 512, files + 1))
}

/// The needs of copies of these directories, if `place` is on another file system, and lacks room for them.
pub(super) fn shortage(directories: &[PathBuf], place: &Path) -> io::Result<Option<String>> {
    let copied = directories.iter().filter(|it| crosses_mounts(it, place));
    let (bytes, files) = copied
        .map(|it| usage(it))
        .fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    let room = rustix::fs::statvfs(place)?;
    // Some file systems do not count their inodes.
    let is_short = bytes + bytes / MARGIN > room.f_bavail * room.f_frsize
        || room.f_files > 0 && files > room.f_favail;
    Ok(is_short.then(|| format!("{} MiB in {files} files", bytes >> 20)))
}

/// Replaces the empty or missing `target` by `source`, unless that has happened.
pub(super) fn transfer(source: &Path, target: &Path) -> io::Result<()> {
    let copy = target.with_extension("incoming");
    if has_files(target)? {
        let conflict =
            || io::Error::other(format!("it has files, and so has {}", source.display()));
        return if has_files(source)? {
            Err(conflict())
        } else {
            Ok(())
        };
    }
    if source.try_exists()? {
        match rename(&source.canonicalize()?, target) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
            // A link that has led there would be in the way of the return.
            Ok(()) if source.is_symlink() => return fs::remove_file(source),
            renamed => return renamed,
        }
        remove(&copy)?;
        let script = r#"cp --archive --no-target-directory "$0/." "$1" && sync --file-system "$1""#;
        let copied = Command::new("sh")
            .args(["-c", script])
            .args([source, &copy])
            .output()
            .and_then(check);
        // Without its source the copy is known to be complete.
        if let Err(error) = copied.and_then(|_| set_aside(source)) {
            return if source.exists() {
                remove(&copy).and(Err(error))
            } else {
                Err(error)
            };
        }
    }
    if copy.try_exists()? {
        rename(&copy, target)
    } else {
        Ok(())
    }
}

/// Undoes a transfer to `own`, however far it has come. Its source was `former`, or else `target`. Returns the new place of other
/// files that `target` had.
pub(super) fn give(
    former: Option<&Path>,
    own: &Path,
    target: &Path,
) -> io::Result<Option<PathBuf>> {
    former.into_iter().chain([target]).try_for_each(unblock)?;
    let origin = former.unwrap_or(target);
    if !origin.try_exists()? {
        transfer(origin, own)?;
    }
    let source = match former {
        Some(former) if former.try_exists()? && !has_files(own)? => former,
        Some(_) | None => own,
    };
    let aside = (has_files(source)? && has_files(target)?)
        .then(|| set_aside(target))
        .transpose()?;
    transfer(source, target)?;
    // netd removes its volume, which needs the directory.
    if own.parent().is_some_and(Path::exists) {
        fs::create_dir_all(own)?;
    }
    Ok(aside)
}

/// Makes `data` a regular file: dockerd cannot remove a volume without it. If it has had files, returns their new path in `place`.
pub(super) fn seal(data: &Path, place: &Path) -> io::Result<Option<PathBuf>> {
    let mut saved = None;
    if data.is_symlink() {
        fs::remove_file(data)?;
    } else if has_files(data)? {
        fs::create_dir_all(place)?;
        transfer(data, saved.insert(old_name(&place.join("_data"))?))?;
    } else if data.is_dir() {
        fs::remove_dir(data)?;
    }
    fs::write(data, "This volume has moved to netd.\n").map(|()| saved)
}

/// `path` as it is written from the deepest directory that it shares with `directory`, by links or by bind mounts.
pub(super) fn respell(path: &Path, directory: &Path) -> Option<String> {
    let identity = |it: &Path| fs::metadata(it).map(|it| (it.dev(), it.ino())).ok();
    let real = path.canonicalize().ok()?;
    let spelling = real.ancestors().find_map(|above| {
        let wanted = identity(above)?;
        let shared = directory
            .ancestors()
            .find(|it| identity(it) == Some(wanted))?;
        let below = real.strip_prefix(above).ok()?;
        Some(PathBuf::from_iter(shared.iter().chain(below)))
    });
    spelling?.into_os_string().into_string().ok()
}

/// Puts a link to itself in place of a missing or empty `_data`. dockerd can neither mount nor prune such a volume.
pub(super) fn block(data: &Path) -> io::Result<()> {
    if data.is_dir() && !data.is_symlink() && !has_files(data)? {
        fs::remove_dir(data)?;
    }
    match symlink(Volume::LOOP, data) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

/// Gives a volume whose files are in netd an empty `_data`, on which its holder can start.
pub(super) fn open(data: &Path) -> io::Result<()> {
    unblock(data)?;
    fs::create_dir_all(data)
}

fn is_blocked(data: &Path) -> bool {
    data.read_link()
        .is_ok_and(|it| it == Path::new(Volume::LOOP))
}

fn unblock(data: &Path) -> io::Result<()> {
    if is_blocked(data) {
        fs::remove_file(data)?;
    }
    Ok(())
}

/// Renames `_data` to `_data.unused`, and blocks it, unless that has happened.
pub(super) fn hide(data: &Path) -> io::Result<()> {
    if !is_blocked(data) {
        rename_once(data, &unused(data))?;
    }
    block(data)
}

pub(super) fn reveal(data: &Path) -> io::Result<()> {
    unblock(data)?;
    rename_once(&unused(data), data)
}

pub(super) fn outdate(data: &Path) -> io::Result<()> {
    unblock(data)?;
    if unused(data).try_exists()? {
        set_aside(&unused(data))?;
    }
    Ok(())
}

pub(super) fn unused(data: &Path) -> PathBuf {
    data.with_extension("unused")
}

fn rename_once(from: &Path, to: &Path) -> io::Result<()> {
    if from.try_exists()? && !has_files(to)? {
        rename(from, to)?;
    }
    Ok(())
}

fn old_name(directory: &Path) -> io::Result<PathBuf> {
    let mut names = (1..u32::MAX).map(|it| directory.with_extension(format!("old-{it}")));
    Ok(names
        .find(|it| !it.exists())
        .ok_or(ErrorKind::AlreadyExists)?)
}

fn set_aside(directory: &Path) -> io::Result<PathBuf> {
    let name = old_name(directory)?;
    rename(directory, &name).map(|()| name)
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    [from, to]
        .iter()
        .filter_map(|it| it.parent())
        .try_for_each(|it| File::open(it)?.sync_all())
}

fn remove(copy: &Path) -> io::Result<()> {
    if copy.try_exists()? {
        mounts::remove_tree(copy)
    } else {
        Ok(())
    }
}

/// Writes a tar archive that only root can read.
pub(super) fn archive(directory: &Path, path: &Path) -> io::Result<()> {
    let draft = path.with_extension("new");
    let mut archive = tar::Builder::new(
        File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&draft)?,
    );
    archive.append_dir_all("swarm", directory)?;
    archive.into_inner()?.sync_all()?;
    rename(&draft, path)
}

/// The output of a program that has succeeded.
pub(super) fn check(output: Output) -> io::Result<String> {
    let errors = String::from_utf8(output.stderr).unwrap_or_default();
    let reason = errors
        .lines()
        .next_back()
        .map_or_else(|| output.status.to_string(), str::to_owned);
    if output.status.success() {
        String::from_utf8(output.stdout).map_err(io::Error::other)
    } else {
        Err(io::Error::other(reason))
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn volume(place: &str, content: Option<&str>) -> (TempDir, PathBuf) {
        let parent = tempfile::tempdir_in(place).unwrap();
        let data = parent.path().join("_data");
        fs::create_dir(&data).unwrap();
        content.inspect(|it| fs::write(data.join("file"), it).unwrap());
        (parent, data)
    }

    fn content(data: &Path) -> String {
        fs::read_to_string(data.join("file")).unwrap()
    }

    #[test]
    fn a_copy_needs_room_for_blocks_and_for_inodes() {
        use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

        if !rustix::process::geteuid().is_root() {
            return eprintln!("SKIPPED: needs root");
        }
        let [source, place] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for number in 0..20 {
            fs::write(source.path().join(number.to_string()), "1").unwrap();
        }
        File::create(source.path().join("sparse"))
            .unwrap()
            .set_len(1 << 30)
            .unwrap();
        let is_short = |options| {
            mount("none", place.path(), "tmpfs", MountFlags::empty(), options).unwrap();
            let found = shortage(&[source.path().to_owned()], place.path());
            unmount(place.path(), UnmountFlags::DETACH).unwrap();
            found.unwrap().is_some()
        };
        assert_eq!(
            [c"size=40k", c"size=1m,nr_inodes=10", c"size=1m"].map(is_short),
            [true, true, false]
        );
    }

    #[test]
    fn repeated_steps_keep_the_newest_files_within_and_across_file_systems() {
        for place in ["/tmp", "/dev/shm"] {
            let ((_a, dockerd), (_b, netd)) = (volume("/tmp", Some("old")), volume(place, None));
            assert_eq!(crosses_mounts(&dockerd, &netd), place != "/tmp");
            for _ in 0..2 {
                transfer(&dockerd, &netd).unwrap();
                assert_eq!((dockerd.exists(), &*content(&netd)), (false, "old"));
            }
            fs::write(netd.join("file"), "new").unwrap();
            for _ in 0..2 {
                assert_eq!(give(None, &netd, &dockerd).unwrap(), None);
                assert_eq!(content(&dockerd), "new");
            }
        }
    }

    #[test]
    fn files_in_the_way_stop_a_move_and_are_kept_by_a_return() {
        let ((_a, dockerd), (_b, netd)) =
            (volume("/tmp", Some("stale")), volume("/tmp", Some("new")));
        assert!(transfer(&dockerd, &netd).is_err());
        let aside = give(None, &netd, &dockerd).unwrap().unwrap();
        assert_eq!([content(&dockerd), content(&aside)], ["new", "stale"]);
    }

    #[test]
    fn a_return_finds_the_files_of_an_interrupted_move() {
        for is_copied in [false, true] {
            let [(_a, former), (_b, netd), (_c, dockerd)] =
                [Some("data"), None, None].map(|it| volume("/tmp", it));
            if is_copied {
                fs::rename(&former, netd.with_extension("incoming")).unwrap();
            }
            give(Some(&former), &netd, &dockerd).unwrap();
            assert_eq!(content(&dockerd), "data");
        }
    }

    #[test]
    fn an_empty_volume_replaces_an_outdated_copy() {
        let [(_a, dockerd), (_b, netd)] = [Some("stale"), None].map(|it| volume("/tmp", it));
        hide(&dockerd).and_then(|()| outdate(&dockerd)).unwrap();
        give(None, &netd, &dockerd).unwrap();
        assert_eq!(fs::read_dir(&dockerd).unwrap().count(), 0);
        assert_eq!(content(&dockerd.with_extension("old-1")), "stale");
    }
}
