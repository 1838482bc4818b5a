//! The instance of a netd whose settings name none.
//!
//! Kernel objects and the default state directory are named after the instance, so it must not change with the host's name.
//! It is recorded in the state directory. Releases before 0.9 took the host's name, and recorded nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use model::NodeName;

use super::{Given, STATE_DIR, host_name};

/// The instance of a new installation.
const DEFAULT: &str = "default";
/// The origin of an instance that no setting names.
const FOUND: &str = "the state directory";

impl Given {
    /// Whether the setting `instance` is given.
    pub(super) fn is_instance_named(&self) -> bool {
        self.values.get("instance").is_some_and(|it| it.1 != FOUND)
    }

    /// Completes the settings with the instance that has state on this host.
    pub(crate) fn with_found_instance(self) -> Self {
        self.with_instance_in(Path::new(STATE_DIR), &host_name())
    }

    fn with_instance_in(mut self, parent: &Path, host: &str) -> Self {
        if self.text("instance").is_some() {
            return self;
        }
        let found = match (self.text("node"), self.text("state_dir")) {
            (Some(_), Some(_)) => None,
            // The node may have been named after its first start.
            (Some(node), None) => {
                let is_renamed = !parent.join(node).exists() && parent.join(DEFAULT).exists();
                is_renamed.then(|| DEFAULT.to_owned())
            }
            (None, Some(directory)) => {
                self.is_instance_implied = true;
                recorded(Path::new(&directory))
            }
            (None, None) => {
                self.is_instance_implied = true;
                let found = find(parent, host);
                found
                    .map_err(|error| self.errors.push(error.to_string()))
                    .ok()
            }
        };
        if let Some(instance) = found {
            self.add("instance", instance, FOUND.to_owned());
        }
        self
    }
}

/// Several directories could be this node's.
#[derive(Debug, thiserror::Error)]
#[error("{0} each have the state of a node: choose one with --instance or the setting `instance`")]
struct Ambiguous(String);

/// Chooses among the state directories in `parent`: the one that was chosen before, that of the host's name, or the only one.
fn find(parent: &Path, host: &str) -> Result<String, Ambiguous> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let has_files = |path: PathBuf| fs::read_dir(path).is_ok_and(|mut it| it.next().is_some());
    let mut names: Vec<_> = entries
        .filter(|entry| has_files(entry.path()))
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| name.parse::<NodeName>().is_ok())
        .collect();
    names.sort();
    let was_chosen = |name: &String| recorded(&parent.join(name)).as_ref() == Some(name);
    if names.iter().any(was_chosen) {
        names.retain(was_chosen);
    } else if parent.join(host).is_dir() && (names.is_empty() || names.iter().any(|it| it == host))
    {
        return Ok(host.to_owned());
    }
    if names.len() > 1 {
        let paths = names.iter().map(|it| parent.join(it).display().to_string());
        return Err(Ambiguous(paths.collect::<Vec<_>>().join(", ")));
    }
    Ok(names.pop().unwrap_or_else(|| DEFAULT.to_owned()))
}

fn file(state_dir: &Path) -> PathBuf {
    state_dir.join(dataplane::DAEMON_STATE_DIR).join("instance")
}

fn recorded(state_dir: &Path) -> Option<String> {
    let text = fs::read_to_string(file(state_dir)).ok();
    text.filter(|it| it.parse::<NodeName>().is_ok())
}

/// Records the instance for the next start.
pub(crate) fn record(state_dir: &Path, instance: &str) -> io::Result<()> {
    if recorded(state_dir).as_deref() == Some(instance) {
        return Ok(());
    }
    fs::create_dir_all(state_dir.join(dataplane::DAEMON_STATE_DIR))?;
    fs::write(file(state_dir), instance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_found_under_any_host_name_unless_that_is_ambiguous() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        let create = |name: &str| fs::create_dir_all(parent.join(name).join("volumes")).unwrap();
        assert_eq!(find(parent, "old").unwrap(), DEFAULT);
        create("old");
        fs::create_dir(parent.join("new")).unwrap();
        assert_eq!(find(parent, "new").unwrap(), "old");
        create("other");
        assert_eq!(find(parent, "old").unwrap(), "old");
        let error = find(parent, "new").unwrap_err().to_string();
        assert!(
            error.contains("/old, ") && error.contains("/other each"),
            "{error}"
        );
        record(&parent.join("old"), "old").unwrap();
        assert_eq!(find(parent, "other").unwrap(), "old");
    }

    #[test]
    fn settings_come_before_the_state_that_is_found() {
        let parent = tempfile::tempdir().unwrap();
        let (parent, disk) = (parent.path(), parent.path().join("disk.d"));
        record(&parent.join(DEFAULT), DEFAULT).unwrap();
        record(&disk, "old").unwrap();
        fs::create_dir(parent.join("n1")).unwrap();
        let instance = |key, value: &str| {
            let mut given = Given::default();
            given.add(key, value.to_owned(), String::new());
            given
                .with_instance_in(parent, "new")
                .config()
                .unwrap()
                .instance
        };
        assert_eq!(instance("instance", "lab"), "lab");
        assert_eq!(instance("node", "n1"), "n1");
        assert_eq!(instance("node", "n2"), DEFAULT);
        assert_eq!(instance("state_dir", disk.to_str().unwrap()), "old");
    }
}
