//! The root file system of a container: overlayfs.

use std::env::set_current_dir;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::thread;

use nix::errno::Errno;
use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};

use super::Root;

pub(crate) const ROOT: &str = "root";
const UPPER: &str = "upper";
const WORK: &str = "work";

/// Mounts the layers of an image, with a directory for changes above them, and returns the path. Changes are lost with the task's
/// directory unless they have a place of their own.
pub(crate) fn mount(directory: &Path, image: &Root, changes: Option<&Path>) -> io::Result<PathBuf> {
    let root = directory.join(ROOT);
    let kept = changes.unwrap_or(directory);
    let [upper, work] = [UPPER, WORK].map(|name| kept.join(name));
    for place in [&root, &upper, &work] {
        let mut builder = DirBuilder::new();
        builder
            .recursive(changes.is_some())
            .mode(0o755)
            .create(place)?;
    }
    // The changes of a task's container do not outlive a crash of the host: overlayfs need not sync them.
    let volatile = if changes.is_none() { ",volatile" } else { "" };
    let mut lower = image.names.clone();
    lower.push(marks(directory)?.display().to_string().replace(':', "\\:"));
    // A directory that is renamed is copied, as images have no other form for it.
    let options = format!(
        "lowerdir={},upperdir={},workdir={},redirect_dir=off{volatile}",
        lower.join(":"),
        upper.display(),
        work.display()
    );
    let mount = || {
        // Mount options are limited to a page: names of layers have to be relative. The working directory becomes that of
        // this thread alone.
        unshare(CloneFlags::CLONE_FS)?;
        set_current_dir(&image.layers)?;
        let (kind, flags) = (Some("overlay"), MsFlags::empty());
        match nix::mount::mount(kind, &root, kind, flags, Some(&*options)) {
            Err(Errno::EINVAL) => Err(io::Error::other(format!(
                "overlayfs refuses {}: state_dir must be on a file system such as ext4, XFS or btrfs, not on overlayfs, NFS or \
                 ZFS before 2.2; `dmesg` has the reason",
                kept.display()
            ))),
            mounted => Ok(mounted?),
        }
    };
    let mounted = thread::scope(|scope| scope.spawn(mount).join());
    mounted.unwrap_or_else(|_| Err(io::Error::other("the thread that mounts has panicked")))?;
    Ok(root)
}

/// Makes the lowest layer, with the files that Docker adds. They are no changes of the container then, and overlayfs has the
/// lower layer that it needs also for an image without any.
fn marks(directory: &Path) -> io::Result<PathBuf> {
    let layer = directory.join("marks");
    let (etc, mark) = (layer.join("etc"), layer.join(".dockerenv"));
    fs::create_dir_all(&etc)?;
    fs::write(&mark, "")?;
    symlink("/proc/mounts", etc.join("mtab"))?;
    for path in [etc, mark] {
        fs::set_permissions(path, Permissions::from_mode(0o755))?;
    }
    Ok(layer)
}

/// Where overlayfs has the files that a container has changed.
pub(crate) fn changed(changes: &Path) -> PathBuf {
    changes.join(UPPER)
}
