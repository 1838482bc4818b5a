//! The names that netd leaves to the holder: a file beside its socket, which both remove with it.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use model::NodeName;
use serde::{Deserialize, Serialize};

/// First byte of the file. A holder of another build ignores other formats.
const FORMAT: u8 = 1;
/// Suffix after the instance in the file name.
pub(super) const SUFFIX: &str = ".saved";

/// Data that the holder needs to answer in netd's place.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Names {
    pub(super) node: NodeName,
    /// The resolvers to ask instead of the node's own.
    pub(super) upstream: Vec<SocketAddr>,
    /// See [`crate::Saved`].
    pub(super) views: Vec<u8>,
}

/// Where the names of the holder at `place` are.
pub(super) fn path(place: &Path) -> PathBuf {
    place.with_extension(&SUFFIX[1..])
}

/// Removes what netd has left to the holder at `place`.
pub(super) fn remove(place: &Path) {
    // There need not be any.
    let _ = fs::remove_file(path(place));
    let _ = fs::remove_file(super::answers::path(place));
}

impl Names {
    /// Puts them in the place of earlier ones.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let bytes = postcard::to_extend(self, vec![FORMAT]).map_err(io::Error::other)?;
        let new = path.with_extension("new");
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(true).mode(0o600);
        let written = options.open(&new).and_then(|mut it| it.write_all(&bytes));
        written
            .and_then(|()| fs::rename(&new, path))
            .inspect_err(|_| drop(fs::remove_file(&new)))
    }

    /// Reads them; `None` where there are none of this format.
    pub(super) fn read(path: &Path) -> Option<Self> {
        let bytes = fs::read(path).ok()?;
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }
}
