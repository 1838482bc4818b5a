//! The persistent record of a container: JSON, to which later releases may add fields.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::thread::available_parallelism;

use api::{ContainerSpec, RestartPolicy, Timestamp};
use images::Digest;
use model::Id;
use runtime::Signal;
use serde::{Deserialize, Serialize};
use tracing::{error, warn};

use super::connection::other;
use super::lenient::Lenient;
use super::network::{Identity, Place};
use crate::host::RECORD as FILE;
use crate::lifecycle::Restart;

/// The record with later changes, which is not on disk for sure.
const STATE: &str = "state.json";
const CHANGES: &str = "changes";
/// Runtimes need some memory themselves.
const MIN_MEMORY: u64 = 6 << 20;
/// Extension of the directory of a container that is being removed.
const REMOVED: &str = "removed";

/// Extension of a file while it is written.
const UNFINISHED: &str = "new";

/// A container, and what has become of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Record {
    pub name: String,
    /// The digest of its image.
    pub image: String,
    pub created: Timestamp,
    pub spec: ContainerSpec,
    /// Whether it has not been stopped by a user.
    #[serde(default)]
    pub is_wanted: bool,
    #[serde(default)]
    pub restarts: u64,
    #[serde(default)]
    pub started: Option<Timestamp>,
    #[serde(default)]
    pub finished: Option<Timestamp>,
    #[serde(default)]
    pub exit: Option<i32>,
    #[serde(default)]
    pub out_of_memory: bool,
    /// Why it could not be started.
    #[serde(default)]
    pub error: String,
    /// Where its addresses are while it runs.
    #[serde(default)]
    pub(super) place: Option<Place>,
    /// Its task while it is on a network of the cluster.
    #[serde(default)]
    pub(super) task: Option<String>,
    /// Its published ports.
    #[serde(default)]
    pub ports: Vec<api::ContainerPort>,
    /// False in the records of releases before 0.11.0, whose ports get a bypass of the host's firewall.
    #[serde(default)]
    pub(super) knows_firewall: bool,
}

impl Record {
    pub(super) fn new(
        name: String,
        image: &Digest,
        created: Timestamp,
        spec: ContainerSpec,
    ) -> Self {
        Self {
            name,
            image: image.to_string(),
            created,
            spec,
            is_wanted: false,
            restarts: 0,
            started: None,
            finished: None,
            exit: None,
            out_of_memory: false,
            error: String::new(),
            place: None,
            task: None,
            ports: Vec::new(),
            knows_firewall: true,
        }
    }

    pub(super) fn identity(&self, id: Id) -> Identity<'_> {
        Identity {
            id,
            name: &self.name,
            task: self.task.as_ref().and_then(|it| it.parse().ok()),
        }
    }

    /// Forgets the addresses and the attachment of a process that has ended.
    pub(super) fn detach(&mut self) {
        self.place = None;
        self.task = None;
    }

    pub(super) const fn restart(&self) -> Restart {
        Restart {
            policy: self.spec.restart,
            max: self.spec.max_restarts,
            count: self.restarts,
        }
    }
}

/// Validates a spec as far as possible without its image.
pub(super) fn check(spec: &ContainerSpec) -> Result<(), String> {
    let task = &spec.task;
    let Some(container) = &task.container else {
        return Err("invalid reference format: a container needs an image".to_owned());
    };
    let stated = crate::spec::container(container.clone());
    stated.check().map_err(|error| error.to_string())?;
    if (1..MIN_MEMORY).contains(&task.resources.limit_memory_bytes) {
        return Err("Minimum memory limit allowed is 6MB".to_owned());
    }
    let cpus = available_parallelism().map_or(1, |it| it.get() as u64);
    if task.resources.limit_nano_cpus > cpus * 1_000_000_000 {
        return Err(format!(
            "range of CPUs is from 0.01 to {cpus}.00, as there are only {cpus} CPUs available"
        ));
    }
    if let Some(signal) = &task.stop_signal {
        let signal: Result<Signal, _> = signal.parse();
        signal.map_err(|error| error.to_string())?;
    }
    if !task.secrets.is_empty() || !task.configs.is_empty() {
        return Err("secrets and configs are for services".to_owned());
    }
    let object = "a container without a service: give its overlay network a default";
    model::spec::policy::refuse([&task.labels], object).map_err(|error| error.to_string())?;
    if spec.auto_remove && spec.restart != RestartPolicy::No {
        return Err("can't create 'AutoRemove' container with restart policy".to_owned());
    }
    let is_special = |name: &str| ["host", "none"].contains(&name) || other(name).is_some();
    let mut networks = task.networks.iter().map(|it| it.network.as_str());
    if task.networks.len() > 1
        && let Some(name) = networks.find(|name| is_special(name))
    {
        return Err(format!("a container on network {name} is on no other one"));
    }
    let mut seen = BTreeSet::new();
    let mut networks = task.networks.iter().map(|it| &it.network);
    if let Some(name) = networks.find(|name| !seen.insert(*name)) {
        return Err(format!("network \"{name}\" is specified multiple times"));
    }
    let mut networks = task.networks.iter();
    if networks.any(|it| other(&it.network).is_some()) && !spec.ports.is_empty() {
        let text = "conflicting options: port publishing and the container type network mode";
        return Err(text.to_owned());
    }
    Ok(())
}

/// Where changes of a container's files are.
pub(super) fn changes(directory: &Path) -> PathBuf {
    directory.join(CHANGES)
}

/// Loads all containers in a directory. An unreadable one is logged and left in place.
pub(super) fn load(directory: &Path) -> io::Result<Vec<(Id, Record)>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut all = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == REMOVED) {
            if let Err(error) = remove_rest(&path) {
                let error = format!("{error:#}");
                warn!(file = %path.display(), error, "cannot remove all resources of a container");
            }
            continue;
        }
        let id = path.file_name().and_then(|it| it.to_str()?.parse().ok());
        let Some(id) = id else { continue };
        let file = path.join(FILE);
        match read(&file) {
            // It may have been lost, or cut off, by a crash.
            Ok(record) => all.push((id, read(&path.join(STATE)).unwrap_or(record))),
            Err(_) if remove_unfinished(&path).is_ok() => {}
            Err(error) => error!(file = %file.display(), %error, "a container is not known"),
        }
    }
    Ok(all)
}

/// Removes the directory of a container whose creation was interrupted. Fails if it has any other file.
fn remove_unfinished(directory: &Path) -> io::Result<()> {
    let unfinished = directory.join(FILE).with_extension(UNFINISHED);
    let mut files = fs::read_dir(directory)?;
    if files.all(|it| it.is_ok_and(|it| it.path() == unfinished)) && unfinished.exists() {
        fs::remove_file(unfinished)?;
    }
    fs::remove_dir(directory)
}

/// Reads a record, without fields that only a later release knows.
fn read(file: &Path) -> io::Result<Record> {
    let value = serde_json::from_slice(&fs::read(file)?)?;
    Ok(Record::deserialize(Lenient(value))?)
}

/// Writes a container down, on disk when this returns.
pub(super) fn save(directory: &Path, record: &Record) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(directory)?;
    // One that is removed at its end need not outlive a crash of the host.
    let is_durable = !record.spec.auto_remove;
    write(directory, (FILE, is_durable), record)?;
    write(directory, (STATE, is_durable), record)?;
    if is_durable {
        // New names are durable only with their directories.
        fs::File::open(directory)?.sync_all()?;
        if let Some(parent) = directory.parent() {
            fs::File::open(parent)?.sync_all()?;
        }
    }
    Ok(())
}

/// Writes down what has become of a container.
pub(super) fn save_state(directory: &Path, record: &Record) -> io::Result<()> {
    write(directory, (STATE, false), record)
}

pub(super) fn write(
    directory: &Path,
    (name, is_durable): (&str, bool),
    record: &impl Serialize,
) -> io::Result<()> {
    let unfinished = directory.join(name).with_extension(UNFINISHED);
    let mut options = fs::File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&unfinished)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    if is_durable {
        file.sync_all()?;
    }
    fs::rename(unfinished, directory.join(name))
}

/// Removes a container's directory. It gets another name first, so that no container is left with a part of its files.
pub(super) fn remove(directory: &Path) -> anyhow::Result<()> {
    let removed = directory.with_extension(REMOVED);
    remove_rest(&removed)?;
    match fs::rename(directory, &removed) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed?,
    }
    remove_rest(&removed)
}

fn remove_rest(removed: &Path) -> anyhow::Result<()> {
    // Its files may be open for a copy, and a volume without a name may have a device.
    mounts::detach(removed)?;
    Ok(mounts::remove_tree(removed)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ContainerSpec {
        let text = r#"{"Task": {"Container": {"Image": "web"}}}"#;
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_container_reads_back_as_it_was_written() {
        let all = tempfile::tempdir().unwrap();
        let id = Id::new(7);
        let directory = all.path().join(id.to_string());
        let now = std::time::SystemTime::UNIX_EPOCH.into();
        let record = Record::new("web".to_owned(), &Digest::of(b""), now, spec());
        save(&directory, &record).unwrap();
        fs::create_dir(all.path().join("other")).unwrap();
        let found = load(all.path()).unwrap();
        assert_eq!((found.len(), found[0].0), (1, id));
        assert_eq!(found[0].1.spec, spec());
        // A later release has written more, and a crash has cut the state off.
        let text = fs::read_to_string(directory.join(FILE)).unwrap();
        let text = text.replacen("\"Image\":\"web\"", "\"Later\":[1],\"Image\":\"web\"", 1);
        fs::write(directory.join(FILE), text.replacen('{', "{\"More\":{},", 1)).unwrap();
        fs::write(directory.join(STATE), "{").unwrap();
        assert_eq!(load(all.path()).unwrap()[0].1.spec, spec());
        // netd was killed while it removed the container.
        fs::rename(&directory, directory.with_extension(REMOVED)).unwrap();
        assert!(load(all.path()).unwrap().is_empty());
        assert!(!directory.with_extension(REMOVED).exists());
        save(&directory, &record).unwrap();
        remove(&directory).unwrap();
        assert!(!directory.exists() && load(all.path()).unwrap().is_empty());
    }

    #[test]
    fn an_interrupted_creation_leaves_nothing_but_a_damaged_container_stays() {
        let all = tempfile::tempdir().unwrap();
        let unfinished = Path::new(FILE).with_extension(UNFINISHED);
        let cases: [(&[&Path], bool); 4] = [
            (&[], false),
            (&[&unfinished], false),
            (&[Path::new(FILE)], true),
            (&[&unfinished, Path::new("data")], true),
        ];
        for (number, (files, stays)) in (1..).zip(cases) {
            let directory = all.path().join(Id::new(number).to_string());
            fs::create_dir(&directory).unwrap();
            for file in files {
                fs::write(directory.join(file), "{").unwrap();
            }
            assert!(load(all.path()).unwrap().is_empty());
            assert_eq!(directory.exists(), stays, "{files:?}");
            assert!(files.iter().all(|it| directory.join(it).exists() == stays));
        }
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let refused = |change: fn(&mut ContainerSpec)| {
            let mut spec = spec();
            change(&mut spec);
            check(&spec).unwrap_err()
        };
        assert_eq!(check(&spec()), Ok(()));
        assert!(refused(|it| it.task.container = None).contains("needs an image"));
        let both = refused(|it| {
            it.auto_remove = true;
            it.restart = RestartPolicy::Always;
        });
        assert!(both.contains("AutoRemove"));
        assert!(refused(|it| it.task.secrets = vec![Default::default()]).contains("services"));
    }
}
