//! Backup of the state, to create a new log from.

use control::State;
use formats::Format;
use serde::{Deserialize, Serialize};

use crate::events::Committed;

/// Version of the backup's structure.
const FORMAT: u32 = 1;

/// The whole state at a log index, serializable with serde. It contains all secrets and the key of the CA.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Backup {
    format: u32,
    index: u64,
    state: State,
}

/// The format numbers of a [`Backup`], which are readable whatever else a newer release has changed.
#[derive(Debug, Deserialize)]
pub struct BackupFormat {
    format: u32,
    #[serde(default)]
    state: StateFormat,
}

#[derive(Debug, Default, Deserialize)]
struct StateFormat {
    format: Option<Format>,
}

/// A backup of a newer release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this backup has format {0}: a newer release of netd can read it")]
pub struct ForeignFormat(u32);

impl Backup {
    #[must_use]
    pub fn new(committed: &Committed) -> Self {
        Self {
            format: FORMAT,
            index: committed.index,
            state: committed.state.clone(),
        }
    }

    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// The state in the backup.
    ///
    /// # Errors
    /// When a newer release has written it.
    pub fn open(self) -> Result<Committed, ForeignFormat> {
        let Self {
            format,
            index,
            state,
        } = self;
        check(format, state.format())?;
        Ok(Committed { index, state })
    }
}

impl BackupFormat {
    /// Makes sure that this release knows the formats.
    ///
    /// # Errors
    /// When a newer release has written the backup.
    pub fn check(&self) -> Result<(), ForeignFormat> {
        check(self.format, self.state.format.unwrap_or_default())
    }
}

fn check(backup: u32, state: Format) -> Result<(), ForeignFormat> {
    if backup != FORMAT {
        return Err(ForeignFormat(backup));
    }
    if !state.is_known() {
        return Err(ForeignFormat(state.number().into()));
    }
    Ok(())
}
