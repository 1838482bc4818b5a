//! Relative binds. The nodes lack the client's files, so small ones travel as configs.
//!
//! A task cannot write back, so a source that looks like a place for data is refused, and writes to any other one fail.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use api::cluster::{Contents, DataSpec, DataUse, Mount, MountKind, TaskSpec};

use super::Lowering;
use super::data::{CONFIGS, SECRETS, max_bytes};
use super::template::escape;
use crate::files::{FileKind, Metadata};
use crate::problem::{Cause, Problem, Result};
use crate::tree::{MAP_BYTES, Node};

const MAX_ENTRIES: usize = 100;
const MAX_BYTES: usize = 2 << 20;
/// Words in the names of files and directories that programs keep their data in.
const DATA_WORDS: [&str; 16] = [
    "backup",
    "backups",
    "data",
    "datadir",
    "db",
    "letsencrypt",
    "log",
    "logs",
    "media",
    "pgdata",
    "sqlite",
    "sqlite3",
    "state",
    "storage",
    "upload",
    "uploads",
];

/// A file to send.
struct Found {
    path: PathBuf,
    target: String,
    mode: u32,
}

impl Lowering<'_> {
    /// Adds the files of a bind to a task, but for those that the other `targets` of the service cover. A directory also
    /// needs a mount, which hides the image's files as a bind would.
    pub(super) fn send(
        &mut self,
        item: &Node,
        targets: &BTreeSet<String>,
        task: &mut TaskSpec,
    ) -> Result<Option<Mount>> {
        let (source, target) = (Path::new(item["source"].as_str()), item["target"].as_str());
        if self.reader.is_missing(source) {
            return Err(self.refusal(item, "it does not exist"));
        }
        let is_directory = self.metadata(item, source)?.kind == FileKind::Directory;
        let is_writable = !item["read_only"].is_true();
        let relative = source.strip_prefix(self.directory).unwrap_or(source);
        let seems_data = is_for_data(relative, target, is_directory);
        if is_writable && seems_data {
            return Err(self.refusal(item, "it is writable (no :ro) and seems to hold data"));
        }
        let (mut bytes, mut has_content, mut has_private) = (0, false, false);
        for file in self.find(item, targets)? {
            let is_private = file.mode & 0o004 == 0;
            has_private |= is_private;
            // Managers return the contents of configs, but not those of secrets.
            let section = if is_private || self.has_secrets(&file.path) {
                SECRETS
            } else {
                CONFIGS
            };
            let data = self
                .reader
                .bytes(&item.at, &file.path, max_bytes(section))?;
            bytes += data.len();
            if data.len() >= max_bytes(section) || bytes > MAX_BYTES {
                return Err(self.refusal(
                    item,
                    "it is larger than 2 MiB, or has a file that is too large for a config",
                ));
            }
            let name = file.path.file_name().unwrap_or_default().to_string_lossy();
            let is_placeholder = data.is_empty() || (is_directory && name.starts_with(".git"));
            has_content |= !is_placeholder;
            let spec = DataSpec {
                name: self.data_name(&file.path),
                labels: self.labels(&Node::default()),
                data: Contents(data),
                template: false,
            };
            let uses = if section == SECRETS {
                &mut task.secrets
            } else {
                &mut task.configs
            };
            uses.push(DataUse {
                source: spec.name.clone(),
                target: Some(file.target),
                mode: Some(file.mode),
                ..DataUse::default()
            });
            self.store(section, item, spec)?;
        }
        if is_writable && !has_content {
            return Err(self.refusal(
                item,
                "it is writable (no :ro) and empty, and so seems to be for data",
            ));
        }
        let shown = self.reader.shown(source).display();
        if is_writable {
            let text = format!(
                "tasks get a read-only copy of {shown}: add :ro, or use a named volume if they write to it"
            );
            self.reader.warn(&item.at, text);
        }
        if seems_data {
            let text = format!(
                "tasks get a copy of {shown} as it is now, and do not see what is written there later"
            );
            self.reader.warn(&item.at, text);
        }
        if has_private {
            let text = format!(
                "files of {shown} that others may not read are sent as secrets, for root only"
            );
            self.reader.warn(&item.at, text);
        }
        if item["bind"].has("propagation") || item["bind"].has("recursive") {
            self.ignore(item, "propagation or recursion", "the files are copied");
        }
        Ok(is_directory.then(|| Mount {
            kind: MountKind::Tmpfs,
            target: escape(target),
            read_only: true,
            tmpfs_mode: Some(0o755),
            tmpfs_options: vec!["exec".to_owned()],
            ..Mount::default()
        }))
    }

    /// Whether a file is the source of a secret, or is named like a file of variables: `.env`, `.env.prod`, `db.env`.
    fn has_secrets(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut secrets = self.root[SECRETS].entries();
        name.split('.').skip(1).any(|it| it == "env")
            || secrets.any(|(_, it)| Path::new(it["file"].as_str()) == path)
    }

    /// The files of a bind, by their targets.
    fn find(&mut self, item: &Node, targets: &BTreeSet<String>) -> Result<Vec<Found>> {
        let first = (
            PathBuf::from(item["source"].as_str()),
            item["target"].as_str().to_owned(),
        );
        let (mut found, mut pending, mut entries) = (Vec::new(), vec![first], 0);
        while let Some((path, target)) = pending.pop() {
            let Metadata { kind, mode } = self.metadata(item, &path)?;
            // Permissions to write depend on the umask of a checkout, and have no effect.
            let mode = mode & 0o555;
            match kind {
                FileKind::File => found.push(Found { path, target, mode }),
                FileKind::Other => {
                    return Err(self.refusal(item, "it has a socket, pipe or device"));
                }
                FileKind::Directory => {
                    let names = self.reader.files.list(&path);
                    let names =
                        names.map_err(|error| self.reader.unreadable(&item.at, &path, &error))?;
                    entries += names.len();
                    if entries > MAX_ENTRIES {
                        return Err(
                            self.refusal(item, "it has more than 100 files and directories")
                        );
                    }
                    for name in names {
                        let below = name.to_str().map(|it| format!("{target}/{it}"));
                        let below =
                            below.ok_or_else(|| self.refusal(item, "a name in it is not UTF-8"))?;
                        self.reader.spend(&item.at, MAP_BYTES + below.len())?;
                        pending
                            .extend((!targets.contains(&below)).then(|| (path.join(name), below)));
                    }
                }
            }
        }
        found.sort_by(|one, other| one.target.cmp(&other.target));
        Ok(found)
    }

    fn metadata(&self, item: &Node, path: &Path) -> Result<Metadata> {
        let found = self.reader.files.metadata(path);
        found.map_err(|error| self.reader.unreadable(&item.at, path, &error))
    }

    pub(super) fn refusal(&self, item: &Node, reason: &'static str) -> Problem {
        let path = self.reader.shown(Path::new(item["source"].as_str()));
        let path = path.display().to_string();
        item.problem(Cause::Bind { path, reason })
    }

    /// `STACK_FILE-HASH`. The hash is of the path from the project's directory, so that every checkout gives the same name.
    pub(super) fn data_name(&self, path: &Path) -> String {
        let mut bases = self.directory.ancestors().enumerate();
        let relative = bases.find_map(|(up, base)| Some((up, path.strip_prefix(base).ok()?)));
        let (up, relative) = relative.unwrap_or((0, path));
        let hash = api::directory_hash(self.stack, up, relative);
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let mut name = format!("{}_{file}", self.stack);
        name.retain(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        name.truncate(48);
        format!("{name}-{hash}")
    }
}

/// Whether the names of a bind suggest that a program keeps its state there.
pub(super) fn is_for_data(source: &Path, target: &str, is_directory: bool) -> bool {
    let has_word = |path: &Path| {
        let name = if is_directory {
            path.file_name()
        } else {
            path.extension()
        };
        let name = name
            .unwrap_or_default()
            .to_string_lossy()
            .to_ascii_lowercase();
        let last = name.rsplit(['-', '_', '.']).next();
        last.is_some_and(|it| DATA_WORDS.contains(&it))
    };
    let is_state = ["/var/lib", "/var/log", "/var/spool"]
        .iter()
        .any(|it| Path::new(target).starts_with(it));
    // Traefik's certificates.
    source.ends_with("acme.json")
        || has_word(source)
        || has_word(Path::new(target))
        || (is_directory && is_state)
}
