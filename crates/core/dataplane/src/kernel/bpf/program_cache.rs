//! Cache of verified programs, pinned for the next start: verifying them all takes seconds.

use std::fs;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::PathBuf;

use xxhash_rust::xxh64::xxh64;

use super::object::LoadError;
use super::pins::{PinError, Pins};
use super::sys;
use super::table::slice;

/// The programs of one object and one set of maps.
#[derive(Debug)]
pub(super) struct ProgramCache {
    directory: PathBuf,
}

impl ProgramCache {
    /// Opens the cache for an object and these maps. A program stays bound to the maps that it was
    /// loaded with, even if their pins are replaced.
    pub(super) fn new(pins: &Pins, object: &[u8], maps: &[u32]) -> Result<Self, PinError> {
        let directory = pins.programs().join(Self::name(object, maps));
        fs::create_dir_all(&directory)
            .map_err(|source| PinError::new("create", &directory, source))?;
        Ok(Self { directory })
    }

    /// The name of the cache's directory.
    pub(super) fn name(object: &[u8], maps: &[u32]) -> String {
        format!("{:016x}", xxh64(object, xxh64(slice(maps), 0)))
    }

    /// Returns a program from the cache, or loads and pins it.
    pub(super) fn program(
        &self,
        name: &str,
        load: impl FnOnce() -> Result<OwnedFd, LoadError>,
    ) -> Result<OwnedFd, LoadError> {
        let path = self.directory.join(name);
        if let Ok(program) = sys::object_get(&path) {
            return Ok(program);
        }
        let program = load()?;
        sys::object_pin(program.as_fd(), &path)
            .map_err(|source| PinError::new("pin", &path, source))?;
        Ok(program)
    }

    /// Removes the programs of other objects and other maps.
    pub(super) fn remove_others(&self, pins: &Pins) -> Result<(), PinError> {
        let all = pins.programs();
        let error = |source| PinError::new("list", &all, source);
        for entry in fs::read_dir(&all).map_err(error)? {
            let path = entry.map_err(error)?.path();
            if path != self.directory {
                mounts::remove_tree(&path)
                    .map_err(|source| PinError::new("remove", &path, source))?;
            }
        }
        Ok(())
    }
}
