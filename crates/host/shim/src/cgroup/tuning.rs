//! Settings of a container's groups besides its [`Limits`]. They are written here, not by the OCI runtime: runtimes differ in
//! their units, and in what they skip without an error.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

use super::{container_path, limit, mount_point, prepare, remove};
use crate::Limits;

/// One setting, in the forms of all kernels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The option and its value, for messages.
    pub name: String,
    /// Whether the container must not run without it.
    pub is_limit: bool,
    /// Files with their content. The setting holds if one of them takes it.
    pub files: Vec<(String, String)>,
}

/// Applies settings. Returns a warning for each one that is no limit and has no effect.
///
/// # Errors
/// When a limit cannot be applied.
pub fn tune(groups: &[PathBuf], settings: &[Setting]) -> io::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for setting in settings {
        let mut result = Err(io::Error::other("this host's cgroups do not support it"));
        for (file, value) in &setting.files {
            let files = groups.iter().map(|group| group.join(file));
            for file in files.filter(|it| it.exists()) {
                let written = fs::write(file, value);
                result = result.or(written);
            }
        }
        match (result, &setting.name) {
            (Ok(()), _) => {}
            (Err(error), name) if setting.is_limit => {
                return Err(io::Error::other(format!("apply {name}: {error}")));
            }
            (Err(error), name) => warnings.push(format!("{name} has no effect: {error}")),
        }
    }
    Ok(warnings)
}

/// Tries limits and settings on empty groups, with the result of [`tune`].
///
/// # Errors
/// When a limit cannot be applied.
pub fn probe(limits: &Limits, settings: &[Setting]) -> io::Result<Vec<String>> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let groups = places(&format!("netd-probe-{}-{count}", std::process::id()))?;
    let attempt = || {
        groups.iter().try_for_each(fs::create_dir_all)?;
        limit(&groups, limits)?;
        tune(&groups, settings)
    };
    let warnings = attempt();
    remove(&groups)?;
    warnings
}

/// Paths for a group in each hierarchy that has settings.
fn places(name: &str) -> io::Result<Vec<PathBuf>> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let top = |controller| {
        let mut lines = mounts.lines();
        lines.find_map(|it| mount_point(it, controller).map(Path::new))
    };
    // Not below the group of containers: in version 1, a cpuset is empty until a runtime fills it.
    let first = ["memory", "cpu", "pids", "cpuset", "blkio"].into_iter();
    let mut groups: Vec<_> = first.filter_map(top).map(|it| it.join(name)).collect();
    if let Some(top) = top("").filter(|_| groups.is_empty()) {
        let path = container_path(name);
        let group = top.join(path.strip_prefix("/").unwrap_or(&path));
        prepare(group.parent().unwrap_or(top))?;
        groups.push(group);
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_an_error_for_limits_and_a_warning_for_others() {
        let group = tempfile::tempdir().unwrap();
        let groups = [group.path().to_owned()];
        fs::write(groups[0].join("there"), "").unwrap();
        let setting = |file: &str, is_limit| Setting {
            name: file.to_owned(),
            is_limit,
            files: ["other", file].map(|it| (it.into(), "7".into())).into(),
        };
        let warnings = tune(&groups, &[setting("there", true), setting("weight", false)]);
        let warning = "weight has no effect: this host's cgroups do not support it";
        assert_eq!(warnings.unwrap(), [warning]);
        assert_eq!(fs::read(groups[0].join("there")).unwrap(), b"7");
        assert!(tune(&groups, &[setting("limit", true)]).is_err());
    }
}
