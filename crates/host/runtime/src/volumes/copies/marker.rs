//! The file that says which copy of a volume a directory is.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::SystemTime;

use model::Id;
use mounts::is_mounted;
use serde::{Deserialize, Serialize};

use super::remove_file;
use crate::volumes::{DATA, VolumeError, read, to};

const MARKER: &str = "copy.json";
/// Its name in the state [`CopyState::Sent`] on a full disk, which can still rename a file.
const SENT: &str = "sent.json";

/// Identifies the copy in a directory. It shows that the node still has the disk to which its tasks have written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub copy: Id,
    pub state: CopyState,
    /// Whether the operator has mounted a file system on the files' directory.
    is_mount: bool,
    /// The time at which that was created, if it says so.
    formatted: Option<SystemTime>,
}

impl Marker {
    /// Whether `data` lacks the disk that it has had. Another one will do if the operator has copied files to it.
    pub(super) fn lacks_disk(&self, data: &Path) -> bool {
        let is_blank = || {
            fs::read_dir(data).is_ok_and(|it| it.flatten().all(|it| it.file_name() == "lost+found"))
        };
        let is_replaced =
            || self.formatted.is_some() && self.formatted != formatted(data) && is_blank();
        self.is_mount && (!is_mounted(data).unwrap_or(false) || is_replaced())
    }

    /// Whether `data` has a disk that is not noted.
    pub(super) fn has_new_disk(&self, data: &Path) -> bool {
        has_disk(data).unwrap_or(false) && (!self.is_mount || self.formatted != formatted(data))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    Valid,
    /// The last pass of a move has begun: another node may have become the owner.
    Sent,
    /// A user has removed the files. The marker stays until managers know that.
    Removed,
}

/// A [`Marker`] on disk.
#[derive(Serialize, Deserialize)]
struct MarkerFile {
    copy: String,
    state: CopyState,
    is_mount: bool,
    #[serde(default)]
    formatted: Option<SystemTime>,
}

/// Whether the operator has mounted a file system on `data`. netd mounts a volume's device only while that is in use.
fn has_disk(data: &Path) -> io::Result<bool> {
    Ok(read(data)?.options.is_empty() && is_mounted(data)?)
}

fn formatted(data: &Path) -> Option<SystemTime> {
    fs::metadata(data).ok()?.created().ok()
}

pub(super) fn read_marker(own: &Path) -> Option<Marker> {
    let sent = || {
        shim::read(&own.join(SENT)).map(|it| MarkerFile {
            state: CopyState::Sent,
            ..it
        })
    };
    let file: MarkerFile = shim::read(&own.join(MARKER)).or_else(|_| sent()).ok()?;
    Some(Marker {
        copy: file.copy.parse().ok()?,
        state: file.state,
        is_mount: file.is_mount,
        formatted: file.formatted,
    })
}

pub(super) fn write_marker(own: &Path, copy: Id, state: CopyState) -> Result<(), VolumeError> {
    let write = || {
        fs::create_dir_all(own)?;
        let is_mount = has_disk(&own.join(DATA))?;
        let marker = MarkerFile {
            copy: copy.to_string(),
            state,
            is_mount,
            formatted: is_mount.then(|| formatted(&own.join(DATA))).flatten(),
        };
        let new = own.join(MARKER).with_extension("new");
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec(&marker)?)?;
        file.sync_all()?;
        fs::rename(new, own.join(MARKER))?;
        File::open(own)?.sync_all()
    };
    let written = write().or_else(|error| match state {
        CopyState::Sent if read_marker(own).is_some_and(|it| it.copy == copy) => {
            fs::rename(own.join(MARKER), own.join(SENT))
        }
        CopyState::Sent | CopyState::Valid | CopyState::Removed => Err(error),
    });
    written.map_err(to("write the volume's marker"))
}

pub(super) fn remove_marker(own: &Path) -> io::Result<()> {
    [SENT, MARKER]
        .iter()
        .try_for_each(|it| remove_file(&own.join(it)))
}
