//! Mounts that a container's settings ask for: volumes, directories of the host, and memory.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use images::Tree;
use model::spec::{Container, Mount, Recursion, Source, is_volume_name};
use mounts::{is_mounted, remove_tree};
use serde_json::{Value, json};

use super::{BadContainer, run, subpath, tmpfs, to, volume_device};
use crate::executor::TaskFiles;
use crate::volumes::{self as stored, DATA, VolumeSettings};

/// All of them, as the runtime specification has it. Missing volumes are created. `is_new` is false for a container that is
/// started again.
pub(super) fn mounts(
    directory: &Path,
    volumes: &Path,
    (root, tree): (&Path, &Tree),
    (task, is_new): (&TaskFiles, bool),
    settings: &Container,
) -> Result<Vec<Value>, BadContainer> {
    let pinned = |number| directory.join(format!("subpath-{number}"));
    // Those without a name stay as long as other changes of the container's files.
    let directory = task.keeping.changes.as_deref().unwrap_or(directory);
    let mut all = Vec::new();
    let stated: Vec<_> = settings
        .mounts
        .iter()
        .map(|it| it.target.trim_end_matches('/'))
        .collect();
    for (number, mount) in settings.mounts.iter().enumerate() {
        let target = resolve(tree, &mount.target)?;
        let access = if mount.is_read_only { "ro" } else { "rw" };
        let place = directory.join(format!("volume-{number}"));
        let in_image = root.join(target.strip_prefix("/").unwrap_or(&target));
        let (source, propagation) = match &mount.source {
            Source::Memory { size, mode } => {
                all.push(tmpfs::mount(
                    &target,
                    *size,
                    *mode,
                    access,
                    &mount.tmpfs_options,
                ));
                continue;
            }
            Source::Bind { path, propagation } => {
                require(Path::new(path), mount)?;
                (PathBuf::from(path), propagation.as_deref())
            }
            Source::Volume { name, labels, .. } => {
                let source = match name {
                    Some(name) if is_volume_name(name) => volumes.join(name).join(DATA),
                    Some(name) => {
                        let source = io::ErrorKind::InvalidInput.into();
                        let name = name.clone();
                        return Err(BadContainer::Volume { name, source });
                    }
                    None => place,
                };
                // A user's mount has reached the place of the image's volume through a symbolic link.
                if is_taken(&all, &target)
                    && labels.contains_key(Mount::ANONYMOUS)
                    && !stored::exists(&source).unwrap_or(true)
                {
                    continue;
                }
                create(&source, (mount, is_new), &in_image)?;
                (source, None)
            }
        };
        let mut options = bind_options(mount, propagation);
        let shown = mount
            .subpath
            .iter()
            .fold(source.clone(), |all, it| all.join(it));
        if !shown.is_dir() {
            // A file has no submounts, and crun 1.8 opens the target of this option as a directory.
            options.retain(|it| *it != RECURSIVE_READ_ONLY);
        }
        let mut entry =
            json!({"destination": target, "type": "bind", "source": source, "options": options});
        if let Some(path) = &mount.subpath {
            let point = pinned(number);
            pin_part(
                (&source, path),
                &point,
                Some(&*in_image).filter(|_| mount.creates_source),
            )?;
            entry[stored::VOLUME_KEY] = json!(source);
            entry["source"] = json!(point);
        }
        all.push(entry);
    }
    let root_defaults = task
        .root
        .as_ref()
        .and_then(|it| it.defaults.volumes.as_ref());
    let declared = root_defaults.into_iter().flatten().map(|(path, _)| path);
    // The image declares directories whose data is not part of the container.
    for (number, path) in declared.enumerate() {
        if stated.contains(&path.trim_end_matches('/')) {
            continue;
        }
        let target = resolve(tree, path)?;
        if belongs_to_runtime(&target) {
            return Err(BadContainer::Covered(path.clone(), target));
        }
        let source = directory.join(format!("image-volume-{number}"));
        if is_taken(&all, &target) && !source.exists() {
            continue;
        }
        create(
            &source,
            (&Mount::unnamed_volume(path), is_new),
            &root.join(target.strip_prefix("/").unwrap_or(&target)),
        )?;
        all.push(bind(&source, &target, &["rw", "rprivate"]));
    }
    Ok(all)
}

fn is_taken(mounts: &[Value], target: &Path) -> bool {
    mounts
        .iter()
        .any(|it| it["destination"].as_str() == target.to_str())
}

/// Mounts a part of a volume at `point`. With a `pattern`, a missing directory is created, with its owner and permissions.
fn pin_part(
    (volume, path): (&Path, &str),
    point: &Path,
    pattern: Option<&Path>,
) -> Result<(), BadContainer> {
    let pattern = pattern.filter(|_| subpath::create(volume, path));
    subpath::pin(volume, path, point)?;
    match pattern.filter(|it| it.is_dir()) {
        Some(it) => take_attributes(it, point).map_err(to("create a directory in a volume")),
        None => Ok(()),
    }
}

/// Makes submounts read-only, too: `mount_setattr(2)` in runc 1.1 and crun 1.4.
pub(super) const RECURSIVE_READ_ONLY: &str = "rro";

fn bind_options<'a>(mount: &Mount, propagation: Option<&'a str>) -> Vec<&'a str> {
    let mut options = match (mount.recursion, mount.is_read_only) {
        (Some(Recursion::Disabled), false) => vec!["bind", "rw"],
        (Some(Recursion::Disabled), true) => vec!["bind", "ro"],
        (_, false) => vec!["rbind", "rw"],
        (Some(Recursion::Writable), true) => vec!["rbind", "ro"],
        (None | Some(Recursion::ReadOnly), true) => vec!["rbind", "ro", RECURSIVE_READ_ONLY],
    };
    let propagation = propagation.unwrap_or("rprivate");
    options.push(match mount.recursion {
        // crun 1.8 applies the MS_REC of a propagation to the bind, too.
        Some(Recursion::Disabled) => propagation.trim_start_matches('r'),
        None | Some(Recursion::Writable | Recursion::ReadOnly) => propagation,
    });
    options
}

/// A path in the container without symbolic links: runtimes have been led out of the container by them.
pub(super) fn resolve(tree: &Tree, target: &str) -> Result<PathBuf, BadContainer> {
    let resolved = tree.resolve(Path::new(target));
    let resolved = resolved.map_err(|source| BadContainer::Target {
        target: target.to_owned(),
        source,
    })?;
    // A user may mount there; an image must not move a mount there.
    if resolved != Path::new(target) && belongs_to_runtime(&resolved) {
        return Err(BadContainer::Covered(target.to_owned(), resolved));
    }
    Ok(resolved)
}

/// Whether a mount at this path would replace files on which the runtime relies, such as `/dev/null` for masked paths
/// (CVE-2025-31133). Images do declare `/dev/shm` and `/sys/fs/cgroup` as volumes.
fn belongs_to_runtime(path: &Path) -> bool {
    let is_below = |all: &[&str]| all.iter().any(|it| path.starts_with(it));
    path == Path::new("/")
        || is_below(&["/dev", "/proc", "/sys"]) && !is_below(&["/dev/shm", "/sys/fs/cgroup"])
}

pub(super) fn bind(source: &Path, target: &Path, options: &[&str]) -> Value {
    let options = ["rbind"].iter().chain(options).collect::<Vec<_>>();
    json!({"destination": target, "type": "bind", "source": source, "options": options})
}

/// Checks that the source of a bind mount exists, or creates it for `-v`.
pub(super) fn require(source: &Path, mount: &Mount) -> Result<(), BadContainer> {
    if source.exists() {
        return Ok(());
    }
    // A directory in the place of Docker's socket would keep each daemon from listening there.
    if !mount.creates_source || source.ends_with("docker.sock") {
        return Err(BadContainer::NoSource(source.display().to_string()));
    }
    let created = DirBuilder::new().recursive(true).mode(0o755).create(source);
    created.map_err(to("create the source of a bind mount"))
}

/// Creates a volume unless it is there. A new one gets the files that the image has at its place.
fn create(
    place: &Path,
    (mount, is_new): (&Mount, bool),
    in_image: &Path,
) -> Result<(), BadContainer> {
    let Source::Volume {
        name,
        options,
        is_empty,
        labels,
    } = &mount.source
    else {
        return Ok(());
    };
    let failed = |source| BadContainer::Volume {
        name: name.clone().unwrap_or_else(|| mount.target.clone()),
        source,
    };
    // The image's files do not belong at the top of a volume of which only a part is mounted.
    let is_empty = *is_empty || mount.subpath.is_some();
    stored::await_release(place).map_err(|error| failed(io::Error::other(error)))?;
    // Tasks that start at the same time share it.
    let _guard = stored::lock(place);
    // It appears when it is complete.
    let new = place.with_extension("new");
    let fill = || {
        let mut options = options.clone();
        if !stored::exists(place)? {
            if new.exists() {
                remove_tree(&new)?;
            }
            if name.is_some() {
                stored::create_parent(place)?;
            }
            DirBuilder::new().recursive(true).mode(0o755).create(&new)?;
            if !is_empty && options.is_empty() && in_image.is_dir() {
                copy(in_image, &new)?;
            }
            if name.is_some() {
                let (options, labels) = (options.clone(), labels.clone());
                stored::write(place, &VolumeSettings { options, labels })?;
            }
            fs::rename(&new, place)?;
        } else if name.is_some() {
            // As in Docker: those of a volume that exists count, and a new container fills one without files.
            options = stored::read(place)?.options;
            if !mount.is_read_only {
                stored::note_writer(place)?;
            }
            if is_new && !is_empty && options.is_empty() && in_image.is_dir() && !has_files(place)?
            {
                fill_existing(in_image, &new, place)?;
            }
        }
        // The host may have been restarted.
        if !options.is_empty() && !is_mounted(place)? {
            volume_device::mount(&options, place)?;
        }
        if !options.is_empty() && is_new && !is_empty && in_image.is_dir() {
            fill_mounted(in_image, place)?;
        }
        Ok(())
    };
    fill().map_err(failed)
}

fn has_files(directory: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(directory)?.next().is_some())
}

/// Gives an empty volume the files of the image. They are complete before the first one is there.
fn fill_existing(in_image: &Path, new: &Path, place: &Path) -> io::Result<()> {
    if new.exists() {
        remove_tree(new)?;
    }
    fs::create_dir(new)?;
    copy(in_image, new)?;
    for entry in fs::read_dir(new)? {
        let entry = entry?;
        fs::rename(entry.path(), place.join(entry.file_name()))?;
    }
    fs::remove_dir(new)?;
    take_attributes(in_image, place)
}

/// The same for a file system that other nodes may share: the one that creates the lock directory does it, and the others
/// wait. A file server that is read-only, or refuses owners, stays empty.
fn fill_mounted(in_image: &Path, place: &Path) -> io::Result<()> {
    const LOCK: &str = ".netd-new";
    const TIMEOUT: Duration = Duration::from_secs(60);
    let (lock, begin) = (place.join(LOCK), Instant::now());
    // In this order: the lock counts as a file.
    while !has_files(place)? || lock.exists() {
        match fs::create_dir(&lock) {
            Ok(()) => {
                if fs::read_dir(place).is_ok_and(|all| all.count() == 1) {
                    let _ = fill_existing(in_image, &lock.join(DATA), place);
                }
                return remove_tree(&lock);
            }
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => break,
            Err(_) if begin.elapsed() < TIMEOUT => sleep(Duration::from_millis(100)),
            Err(_) => {
                let text = format!(
                    "another node is still filling the volume: if no node is, remove the directory {LOCK} from the volume"
                );
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
        }
    }
    Ok(())
}

/// Copies the files of a directory with all their attributes.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut all = from.as_os_str().to_owned();
    all.push("/.");
    run(Command::new("cp")
        .args(["--archive", "--reflink=auto", "--"])
        .arg(all)
        .arg(to))?;
    take_attributes(from, to)
}

/// Gives a directory the owner and the permissions of another.
fn take_attributes(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = fs::metadata(from)?;
    fs::set_permissions(to, fs::Permissions::from_mode(metadata.mode() & 0o7777))?;
    std::os::unix::fs::chown(to, Some(metadata.uid()), Some(metadata.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_volume_is_complete_for_all_nodes_that_start_with_it() {
        let [image, place] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for number in 0..200 {
            fs::write(image.path().join(number.to_string()), "").unwrap();
        }
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    fill_mounted(image.path(), place.path()).unwrap();
                    assert!((0..200).all(|it| place.path().join(it.to_string()).exists()));
                });
            }
        });
        assert_eq!(fs::read_dir(place.path()).unwrap().count(), 200);
    }
}
