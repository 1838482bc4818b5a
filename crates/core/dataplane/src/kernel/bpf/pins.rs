//! Pins in the BPF file system.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use super::sys;

/// An operation on the BPF file system or a pin failed; existing pins remain.
#[derive(Debug, thiserror::Error)]
#[error("{action} {path}")]
pub(crate) struct PinError {
    action: &'static str,
    path: PathBuf,
    #[source]
    source: io::Error,
}

impl PinError {
    pub(super) fn new(action: &'static str, path: &Path, source: impl Into<io::Error>) -> Self {
        Self {
            action,
            path: path.to_owned(),
            source: source.into(),
        }
    }
}

/// The directory of pins of one instance and layout.
#[derive(Clone, Debug)]
pub(crate) struct Pins {
    root: PathBuf,
}

impl Pins {
    /// Creates the directories if necessary.
    pub(crate) fn create(root: PathBuf) -> Result<Self, PinError> {
        let pins = Self { root };
        let directory = pins.maps();
        fs::create_dir_all(&directory)
            .map_err(|source| PinError::new("create", &directory, source))?;
        Ok(pins)
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn maps(&self) -> PathBuf {
        self.root.join("maps")
    }

    pub(super) fn programs(&self) -> PathBuf {
        self.root.join("programs")
    }

    /// Recreates a deleted pin; returns whether it was missing.
    pub(super) fn restore(&self, path: &Path, object: impl AsFd) -> Result<bool, PinError> {
        if path.exists() {
            return Ok(false);
        }
        let directory = self.maps();
        fs::create_dir_all(&directory)
            .map_err(|source| PinError::new("create", &directory, source))?;
        sys::object_pin(object.as_fd(), path)
            .map_err(|source| PinError::new("pin", path, source))?;
        Ok(true)
    }

    /// Removes the pins of other layouts of this instance, and so their programs. They are no
    /// longer needed once the new programs run.
    pub(crate) fn remove_other_layouts(&self) -> Result<(), PinError> {
        let Some(parent) = self.root.parent() else {
            return Ok(());
        };
        let error = |source| PinError::new("list", parent, source);
        for entry in fs::read_dir(parent).map_err(error)? {
            let path = entry.map_err(error)?.path();
            if path != self.root {
                mounts::remove_tree(&path)
                    .map_err(|source| PinError::new("remove", &path, source))?;
            }
        }
        Ok(())
    }
}

/// Removes one pin, if it is there.
pub(super) fn remove(path: &Path) -> Result<(), PinError> {
    match fs::remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(PinError::new("remove", path, source)),
    }
}
