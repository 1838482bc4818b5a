//! Names and paths of volumes that have no name.

use std::path::{Component, Path};

use crate::Id;

/// Length of the readable part of a name.
const MAX_STEM: usize = 200;
/// Directories whose files no program expects to last. Spring Boot's images declare `/tmp`.
const DISPOSABLE: [&str; 10] = [
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/var/cache",
    "/var/lock",
    "/var/log",
    "/var/run",
    "/var/tmp",
];

/// The name of the volume at `path` that belongs to the service or task `holder`: `db_var-lib-mysql_1f2e3d4c`.
#[must_use]
pub fn unnamed_volume(service: &str, holder: Id, path: &str) -> String {
    // FNV-1a, which unlike the standard library's hash is the same in every release.
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = format!("{holder}{path}").bytes().fold(0x811c_9dc5, step);
    let path = path
        .trim_matches('/')
        .replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    let mut stem = format!("{service}_{path}");
    stem.truncate(MAX_STEM);
    format!("{stem}_{hash:08x}")
}

/// Whether a volume at this path is kept. The runtime decides about odd paths, which an image may use to cover the runtime's own.
#[must_use]
pub fn holds_data(path: &str) -> bool {
    let path = Path::new(path);
    let mut parts = path.components();
    parts.next() == Some(Component::RootDir)
        && parts.clone().next().is_some()
        && parts.all(|it| matches!(it, Component::Normal(_)))
        && !DISPOSABLE.iter().any(|it| path.starts_with(it))
}

/// The place that a `VOLUME` or the target of a mount means, as dockerd reads it: `app/../data/` is `/data`.
#[must_use]
pub fn clean_path(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_path_mean_one_volume() {
        for path in [
            "/data",
            "data",
            "./data/",
            "//data/.",
            "/app/../data",
            "/../data",
        ] {
            assert_eq!(clean_path(path), "/data");
        }
        assert!(!holds_data(&clean_path("/data/../proc")) && !holds_data(&clean_path(".")));
    }
}
