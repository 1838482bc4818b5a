//! The directories of this node that tie a task's service to it.

use std::fs;
use std::path::{Path, PathBuf};

use control::Service;
use model::spec::{Mount, Process, Source};

/// Directories of the system, which hold no data of a service.
const OF_SYSTEM: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/log"];

/// `f_type` of statfs(2) for the file systems that other nodes may see, too.
const SHARED_FILE_SYSTEMS: [rustix::fs::FsWord; 15] = [
    0x6969,      // NFS
    0x517B,      // SMB
    0xFF53_4D42, // CIFS
    0xFE53_4D42, // SMB 2
    0x6573_5546, // FUSE and virtiofs
    0x0102_1997, // 9p
    0x00C3_6400, // Ceph
    0x0BD0_0BD0, // Lustre
    0x0116_1970, // GFS2
    0x7461_636F, // OCFS2
    0x4750_4653, // GPFS
    0x1983_0326, // BeeGFS
    0x5346_414F, // OpenAFS
    0x6B41_4653, // kAFS
    0x2003_0528, // OrangeFS
];

/// A restore writes while it replaces a directory, and a task of a tied service reads while it starts. Otherwise the task could go
/// on with the replaced files.
pub(crate) static REPLACING: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());

/// Whether a path is below a directory of the system.
pub(crate) fn is_of_system(path: &Path) -> bool {
    OF_SYSTEM.iter().any(|top| path.starts_with(top))
}

fn source(mount: &Mount) -> Option<&Path> {
    match &mount.source {
        Source::Bind { path, .. } => Some(Path::new(path)),
        Source::Volume { .. } | Source::Memory { .. } => None,
    }
}

/// Keeps a process from creating the directories that have had its service's files, and returns their paths. `stated` is that
/// process before its templates were filled.
pub(super) fn require(process: &mut Process, stated: &Process, service: &Service) -> Vec<PathBuf> {
    let ties = service.holding_ties();
    let has_files = |mount: &Mount| {
        ties.iter()
            .any(|tie| tie.has_files && source(mount) == Some(Path::new(&tie.source)))
    };
    let stated = stated
        .container
        .iter()
        .flat_map(|container| &container.mounts);
    let filled = process
        .container
        .iter_mut()
        .flat_map(|container| &mut container.mounts);
    let tied = filled.zip(stated).filter(|(_, stated)| has_files(stated));
    let paths = tied.filter_map(|(mount, _)| {
        mount.creates_source = false;
        source(mount).map(Path::to_owned)
    });
    paths.collect()
}

/// The writable binds of a process: each source, with the target that is `stated` for it.
pub(super) fn written(process: &Process, stated: &Process) -> Vec<(PathBuf, String)> {
    let [filled, stated] = [process, stated].map(|process| {
        process
            .container
            .iter()
            .flat_map(|container| &container.mounts)
    });
    let writable = filled.zip(stated).filter(|(mount, _)| !mount.is_read_only);
    writable
        .filter_map(|(mount, stated)| Some((source(mount)?.to_owned(), stated.target.clone())))
        .collect()
}

/// Whether a path is a directory whose files only this node has. This blocks.
pub(super) fn is_own(path: &Path) -> bool {
    // `/var/run` is a link.
    let is_data = !is_of_system(path)
        && fs::canonicalize(path).is_ok_and(|real| real.is_dir() && !is_of_system(&real));
    is_data
        && rustix::fs::statfs(path)
            .is_ok_and(|system| !SHARED_FILE_SYSTEMS.contains(&system.f_type))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_a_directory_outside_of_the_system_ties() {
        let directory = tempfile::tempdir_in("/var/tmp").unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(path("file"), "").unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(path("socket")).unwrap();
        symlink("/dev", path("devices")).unwrap();
        symlink(directory.path(), path("link")).unwrap();
        for (name, ties) in [
            ("", true),
            ("link", true),
            ("file", false),
            ("socket", false),
            ("devices", false),
            ("missing", false),
        ] {
            assert_eq!(is_own(&path(name)), ties, "{name}");
        }
        assert!(OF_SYSTEM.iter().all(|top| !is_own(Path::new(top))));
    }
}
