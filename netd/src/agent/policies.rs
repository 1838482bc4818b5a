//! The network policies of this node's tasks, remembered over restarts.
//!
//! A task keeps its last policy while managers say nothing about it: after a restart of netd without them, and
//! while it stops after the removal of its service.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use model::policy::TaskPolicy;
use model::{NAMESPACES, raw};
use tracing::error;

/// Policies by the tasks' namespaces.
#[derive(Debug)]
pub(super) struct Policies {
    file: PathBuf,
    all: BTreeMap<PathBuf, TaskPolicy>,
    is_saved: bool,
}

impl Policies {
    /// Loads them from a state directory. A read error is logged.
    pub(super) fn load(state_dir: &Path) -> Self {
        let file = state_dir
            .join(dataplane::DAEMON_STATE_DIR)
            .join("policies.json");
        let all = match fs::read(&file).and_then(|it| Ok(serde_json::from_slice(&it)?)) {
            Ok(all) => all,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => {
                error!(file = %file.display(), %error, "cannot read the network policies: tasks are open until managers answer");
                BTreeMap::new()
            }
        };
        Self {
            file,
            all,
            is_saved: true,
        }
    }

    pub(super) const fn all(&self) -> &BTreeMap<PathBuf, TaskPolicy> {
        &self.all
    }

    /// Takes the policies in an assignment, and forgets tasks whose namespaces are gone. Returns whether the policy
    /// of a task has changed.
    pub(super) fn update(&mut self, part: &raw::Topology) -> bool {
        let count = self.all.len();
        self.all.retain(|namespace, _| namespace.exists());
        self.is_saved &= self.all.len() == count;
        let mut has_changed = false;
        for (name, policy) in &part.policies {
            let namespace = Path::new(NAMESPACES).join(name);
            let before = match policy {
                Some(policy) => self.all.insert(namespace, policy.clone()),
                None => self.all.remove(&namespace),
            };
            has_changed |= before != *policy;
        }
        if has_changed || !self.is_saved {
            let saved = self.save().inspect_err(|error| {
                error!(file = %self.file.display(), %error, "cannot save the network policies: a restart without managers would apply older ones");
            });
            self.is_saved = saved.is_ok();
        }
        has_changed
    }

    /// Without fsync: no task outlives the host.
    fn save(&self) -> io::Result<()> {
        if let Some(directory) = self.file.parent() {
            fs::create_dir_all(directory)?;
        }
        let draft = self.file.with_extension("new");
        fs::write(&draft, serde_json::to_vec(&self.all)?)?;
        fs::rename(draft, &self.file)
    }
}
