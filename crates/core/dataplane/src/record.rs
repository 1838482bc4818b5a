//! Records in files the original values of sysctls, so that any later process can restore them.
//!
//! Sysctls do not survive a crash of the host, so the files need not either: nothing waits for the disk. What a crash
//! leaves of a file does not name the present boot, and counts as no record.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Identifies the boot of the host. Sysctls do not survive a reboot.
const BOOT: &str = "/proc/sys/kernel/random/boot_id";

/// Name of the file in the state directory.
const FILE: &str = "sysctls.json";

/// A second file for values that older versions do not support: they reject unknown keys.
const WRITTEN_FILE: &str = "sysctls-written.json";

/// Original values of sysctls, by path below /proc/sys.
pub(crate) type Settings = BTreeMap<String, String>;

/// The record of one instance.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    path: PathBuf,
    contents: Contents,
    written: Written,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Contents {
    /// The boot that the record belongs to.
    #[serde(default)]
    boot: String,
    node: Settings,
    namespaces: BTreeMap<PathBuf, Settings>,
}

/// The values that netd has written to the node's sysctls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Written {
    boot: String,
    /// By sysctl.
    values: BTreeMap<String, Value>,
}

/// A value that netd has written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Value {
    /// If the present value differs, another program or the administrator has changed it.
    pub(crate) value: String,
    /// Original values of other sysctls that the kernel changes along with this one.
    #[serde(rename = "beside")]
    pub(crate) dependent: Settings,
}

/// The record cannot be read or written; the sysctls are unchanged.
#[derive(Debug, thiserror::Error)]
#[error("{action} {path}")]
pub(crate) struct RecordError {
    action: &'static str,
    path: PathBuf,
    #[source]
    source: io::Error,
}

/// Whether there is a record in `directory`.
pub(crate) fn exists(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

impl Record {
    /// Reads the record in `directory`; empty if there is none, or if it is from before a reboot.
    pub(crate) fn open(directory: &Path) -> Result<Self, RecordError> {
        let path = directory.join(FILE);
        let written = directory.join(WRITTEN_FILE);
        let error = |path: &Path| {
            let path = path.to_owned();
            move |source| RecordError {
                action: "read",
                path,
                source,
            }
        };
        let boot = boot().map_err(error(&path))?;
        let contents: Contents = read(&path, &boot).map_err(error(&path))?;
        let written: Written = read(&written, &boot).map_err(error(&written))?;
        Ok(Self {
            path,
            contents: Contents {
                boot: boot.clone(),
                ..contents
            },
            written: Written { boot, ..written },
        })
    }

    /// Original values of the node's changed sysctls.
    pub(crate) const fn node(&self) -> &Settings {
        &self.contents.node
    }

    /// Original values by task namespace.
    pub(crate) const fn namespaces(&self) -> &BTreeMap<PathBuf, Settings> {
        &self.contents.namespaces
    }

    /// The last value that netd has written to a sysctl of the node.
    pub(crate) fn written(&self, key: &str) -> Option<&Value> {
        self.written.values.get(key)
    }

    /// Records the original value of a sysctl of the node, unless there is a record. Must succeed
    /// before the sysctl is changed.
    pub(crate) fn save_original(&mut self, key: &str, value: &str) -> Result<(), RecordError> {
        if self.contents.node.contains_key(key) {
            return Ok(());
        }
        self.replace_original(key, value)
    }

    /// Replaces the recorded original value of a sysctl of the node.
    pub(crate) fn replace_original(&mut self, key: &str, value: &str) -> Result<(), RecordError> {
        self.change(|contents| drop(contents.node.insert(key.to_owned(), value.to_owned())))
    }

    /// Records the new value of a sysctl of the node. Must succeed before the sysctl is changed.
    pub(crate) fn save_written(&mut self, key: &str, value: Value) -> Result<(), RecordError> {
        self.change_written(|values| drop(values.insert(key.to_owned(), value)))
    }

    /// Records the original value of a sysctl in a task's namespace, unless there is a record.
    pub(crate) fn save_namespace_original(
        &mut self,
        namespace: &Path,
        key: &str,
        value: &str,
    ) -> Result<(), RecordError> {
        if self
            .contents
            .namespaces
            .get(namespace)
            .is_some_and(|known| known.contains_key(key))
        {
            return Ok(());
        }
        self.change(|contents| {
            let known = contents.namespaces.entry(namespace.to_owned()).or_default();
            known.insert(key.to_owned(), value.to_owned());
        })
    }

    /// Records that something besides sysctls will be changed in a task's namespace.
    pub(crate) fn add_namespace(&mut self, namespace: &Path) -> Result<(), RecordError> {
        self.change(|contents| {
            contents.namespaces.entry(namespace.to_owned()).or_default();
        })
    }

    /// Deletes the record of a restored sysctl.
    pub(crate) fn remove_setting(&mut self, key: &str) -> Result<(), RecordError> {
        self.change(|contents| drop(contents.node.remove(key)))?;
        self.change_written(|values| drop(values.remove(key)))
    }

    /// Deletes the record of a restored or removed namespace.
    pub(crate) fn remove_namespace(&mut self, namespace: &Path) -> Result<(), RecordError> {
        self.change(|contents| drop(contents.namespaces.remove(namespace)))
    }

    /// Deletes the files after everything was restored.
    pub(crate) fn remove(self) -> Result<(), RecordError> {
        for path in [self.path.with_file_name(WRITTEN_FILE), self.path] {
            match fs::remove_file(&path) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    return Err(RecordError {
                        action: "remove",
                        path,
                        source,
                    });
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    fn change(&mut self, change: impl FnOnce(&mut Contents)) -> Result<(), RecordError> {
        let mut contents = self.contents.clone();
        change(&mut contents);
        if contents == self.contents {
            return Ok(());
        }
        write(&self.path, &contents)?;
        self.contents = contents;
        Ok(())
    }

    fn change_written(
        &mut self,
        change: impl FnOnce(&mut BTreeMap<String, Value>),
    ) -> Result<(), RecordError> {
        let mut written = self.written.clone();
        change(&mut written.values);
        if written != self.written {
            write(&self.path.with_file_name(WRITTEN_FILE), &written)?;
            self.written = written;
        }
        Ok(())
    }
}

/// Writes a temporary file and renames it.
fn write(path: &Path, contents: &impl Serialize) -> Result<(), RecordError> {
    let write = || {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        let fresh = path.with_extension("new");
        fs::write(&fresh, serde_json::to_vec_pretty(contents)?)?;
        fs::rename(&fresh, path)
    };
    write().map_err(|source| RecordError {
        action: "write",
        path: path.to_owned(),
        source,
    })
}

fn boot() -> io::Result<String> {
    Ok(fs::read_to_string(BOOT)?.trim_end().to_owned())
}

/// Parses a file; returns the default if there is none, or if it does not name this boot.
fn read<T: Default + DeserializeOwned>(path: &Path, boot: &str) -> io::Result<T> {
    match fs::read(path) {
        Ok(bytes) if String::from_utf8_lossy(&bytes).contains(boot) => {
            Ok(serde_json::from_slice(&bytes)?)
        }
        Ok(_) => Ok(T::default()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn original_values_survive_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let mut record = Record::open(directory.path()).unwrap();
        record.save_original("net/ipv4/ip_forward", "0").unwrap();
        record
            .save_namespace_original(Path::new("/run/netns/a"), "x", "2")
            .unwrap();
        let mut record = Record::open(directory.path()).unwrap();
        record.save_original("net/ipv4/ip_forward", "1").unwrap();
        assert_eq!(record.node()["net/ipv4/ip_forward"], "0");
        record.remove_namespace(Path::new("/run/netns/a")).unwrap();
        assert!(
            Record::open(directory.path())
                .unwrap()
                .namespaces()
                .is_empty()
        );
    }

    #[test]
    fn values_from_before_a_reboot_are_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let mut record = Record::open(directory.path()).unwrap();
        record.save_original("net/ipv4/ip_forward", "0").unwrap();
        let boot = record.contents.boot.clone();
        let file = directory.path().join(FILE);
        let text = fs::read_to_string(&file).unwrap().replace(&boot, "another");
        fs::write(&file, text).unwrap();
        let mut record = Record::open(directory.path()).unwrap();
        assert!(record.node().is_empty());
        record.save_original("net/ipv4/ip_forward", "1").unwrap();
        let record = Record::open(directory.path()).unwrap();
        assert_eq!(record.node()["net/ipv4/ip_forward"], "1");
    }

    #[test]
    fn what_a_crash_of_the_host_leaves_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        for left in ["", "\0\0\0\0", "{\n  \"boot\": \"0ab"] {
            fs::write(directory.path().join(FILE), left).unwrap();
            fs::write(directory.path().join(WRITTEN_FILE), left).unwrap();
            let record = Record::open(directory.path()).unwrap();
            assert!(record.node().is_empty());
        }
    }

    #[test]
    fn broken_record_of_this_boot_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let broken = format!("{{\"boot\": \"{}\",", boot().unwrap());
        fs::write(directory.path().join(FILE), broken).unwrap();
        let error = Record::open(directory.path()).unwrap_err();
        assert!(error.to_string().starts_with("read "));
    }
}
