//! This node's key of the tunnel. It never leaves the node, and changes with the gossip keys: twice a day, and when a
//! node is removed.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use control::Time;
use raft::{Directory, Disk as _};
use tokio::sync::watch;
use tracing::warn;
use tunnel::{PrivateKey, PublicKey};

const FILE: &str = "tunnel.key";

/// The key and its file.
#[derive(Debug)]
pub(crate) struct TunnelKey {
    file: PathBuf,
    key: watch::Sender<PrivateKey>,
}

impl TunnelKey {
    /// Loads the key; makes one if there is none.
    pub(crate) fn open(state_dir: &Path) -> Self {
        let file = state_dir.join(FILE);
        let known = fs::read_to_string(&file).ok();
        let known = known.and_then(|text| text.parse().ok());
        let key = known.unwrap_or_else(|| {
            create(&file).unwrap_or_else(|error| {
                warn!(%error, "the key of the tunnel changes with every start of netd");
                PrivateKey::random()
            })
        });
        let key = watch::Sender::new(key);
        Self { file, key }
    }

    pub(crate) fn public(&self) -> PublicKey {
        self.key.borrow().public()
    }

    /// When the key was made.
    pub(crate) fn since(&self) -> Option<Time> {
        let modified = self.file.metadata().ok()?.modified().ok()?;
        Some(Time::default().after(modified.duration_since(UNIX_EPOCH).ok()?))
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<PrivateKey> {
        self.key.subscribe()
    }

    /// Replaces the key. Sessions with the former one go on until other nodes know the new one.
    ///
    /// # Errors
    /// When it cannot be written; then the former one stays.
    pub(crate) fn rotate(&self) -> io::Result<()> {
        self.key.send_replace(create(&self.file)?);
        Ok(())
    }
}

fn create(file: &Path) -> io::Result<PrivateKey> {
    let key = PrivateKey::random();
    let missing = || io::Error::from(io::ErrorKind::InvalidInput);
    let directory = file.parent().ok_or_else(missing)?;
    fs::create_dir_all(directory)?;
    Directory::new(directory).replace(FILE, key.to_text().as_bytes())?;
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_stays_until_it_is_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let open = || TunnelKey::open(directory.path());
        let public = TunnelKey::public;
        let first = open();
        assert_eq!(public(&first), public(&open()));
        first.rotate().unwrap();
        assert_eq!(public(&first), public(&open()));
        let text = fs::read_to_string(&first.file).unwrap();
        first.rotate().unwrap();
        assert_ne!(fs::read_to_string(&first.file).unwrap(), text);
    }
}
