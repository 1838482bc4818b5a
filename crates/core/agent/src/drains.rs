//! Endpoints that an operator has taken out of service on this node, remembered over restarts.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use model::BackendState;

/// Names of endpoints, one a line of a file.
#[derive(Debug)]
pub(crate) struct Drains {
    file: PathBuf,
    names: BTreeSet<String>,
}

impl Drains {
    /// Loads the list from a state directory. A read error is logged: without the list all
    /// endpoints are in service.
    pub(crate) fn load(state_dir: &Path) -> Self {
        let file = state_dir.join(dataplane::DAEMON_STATE_DIR).join("draining");
        let names = match fs::read_to_string(&file) {
            Ok(text) => text.lines().map(str::to_owned).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
            Err(error) => {
                tracing::error!(file = %file.display(), %error, "cannot read the list of draining endpoints");
                BTreeSet::new()
            }
        };
        Self { file, names }
    }

    pub(crate) const fn names(&self) -> &BTreeSet<String> {
        &self.names
    }

    /// Notes that an endpoint drains, or is ready again.
    ///
    /// # Errors
    /// When it cannot be written down; nothing has changed then.
    pub(crate) fn set(&mut self, endpoint: &str, state: BackendState) -> io::Result<()> {
        let mut names = self.names.clone();
        if state == BackendState::Ready {
            names.remove(endpoint);
        } else {
            names.insert(endpoint.to_owned());
        }
        self.write(names)
    }

    /// Forgets endpoints that have gone: one that comes with the name of an old one is another.
    ///
    /// # Errors
    /// As [`Self::set`].
    pub(crate) fn keep(&mut self, is_there: impl Fn(&str) -> bool) -> io::Result<()> {
        let names = self.names.iter().filter(|name| is_there(name));
        self.write(names.cloned().collect())
    }

    fn write(&mut self, names: BTreeSet<String>) -> io::Result<()> {
        if names != self.names {
            let lines: String = names.iter().map(|name| format!("{name}\n")).collect();
            let draft = self.file.with_extension("new");
            if let Some(directory) = self.file.parent() {
                fs::create_dir_all(directory)?;
            }
            fs::write(&draft, lines)?;
            fs::rename(&draft, &self.file)?;
            self.names = names;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_drains_does_so_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let mut drains = Drains::load(directory.path());
        drains.set("web-1", BackendState::Draining).unwrap();
        drains.set("web-2", BackendState::Draining).unwrap();
        drains.set("web-1", BackendState::Ready).unwrap();
        let names: Vec<_> = Drains::load(directory.path()).names.into_iter().collect();
        assert_eq!(names, ["web-2"]);
    }

    #[test]
    fn an_endpoint_that_has_gone_leaves_its_name_free() {
        let directory = tempfile::tempdir().unwrap();
        let mut drains = Drains::load(directory.path());
        drains.set("web-1", BackendState::Draining).unwrap();
        drains.set("web-2", BackendState::Draining).unwrap();
        drains.keep(|name| name == "web-2").unwrap();
        assert_eq!(*drains.names(), Drains::load(directory.path()).names);
        assert_eq!(drains.names().iter().collect::<Vec<_>>(), ["web-2"]);
    }
}
