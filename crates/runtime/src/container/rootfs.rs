//! The root file system of a container: overlayfs.

use std::env::set_current_dir;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::thread;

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
    // A directory that is renamed is copied, as images have no other form for it.
    let options = format!(
        "lowerdir={},upperdir={},workdir={},redirect_dir=off{volatile}",
        image.names.join(":"),
        upper.display(),
        work.display()
    );
    let mount = || {
        // Mount options are limited to a page: names of layers have to be relative. The working directory becomes that of
        // this thread alone.
        unshare(CloneFlags::CLONE_FS)?;
        set_current_dir(&image.layers)?;
        let (kind, flags) = (Some("overlay"), MsFlags::empty());
        Ok(nix::mount::mount(
            kind,
            &root,
            kind,
            flags,
            Some(&*options),
        )?)
    };
    let mounted = thread::scope(|scope| scope.spawn(mount).join());
    mounted.unwrap_or_else(|_| Err(io::Error::other("the thread that mounts has panicked")))?;
    Ok(root)
}

/// Where overlayfs has the files that a container has changed.
pub(crate) fn changed(changes: &Path) -> PathBuf {
    changes.join(UPPER)
}
