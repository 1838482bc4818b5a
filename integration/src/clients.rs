//! Finds the programs that `clients.sh` has unpacked for tests and benchmarks.

use std::env;
use std::path::{Path, PathBuf};

/// The directory with one directory for each program.
#[must_use]
pub fn directory() -> PathBuf {
    // The copies of the tree for mutants use the programs of their original.
    env::var_os("NETD_TEST_CLIENTS").map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("target/clients"),
        PathBuf::from,
    )
}

/// The directory of a program; `None` if it is not unpacked.
#[must_use]
pub fn unpacked(name: &str) -> Option<PathBuf> {
    Some(directory().join(name)).filter(|place| place.join("installed").is_file())
}

/// A program from conda-forge; `None` if it is not unpacked, as on a machine without micromamba.
#[must_use]
pub fn from_conda(name: &str) -> Option<PathBuf> {
    Some(unpacked(name)?.join("env/bin").join(name))
}
