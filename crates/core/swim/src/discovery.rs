//! Discovery of seeds: from a list, a file that is watched, a name that is resolved repeatedly, or a store.

mod registration;
mod seed;
mod store;

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::task::JoinSet;
use tokio::time::timeout;

pub use registration::Registration;
use registration::StoreClient;
pub use seed::{BadSeed, Seed, resolve};
pub use store::{BadStore, Group, Store, StoreError};

/// How long an attempt to join waits for the store.
const STORE_WAIT: Duration = Duration::from_millis(250);
/// Limit of a file of managers.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Source of seeds.
#[derive(Clone, Debug)]
pub enum Discovery {
    /// A fixed list.
    Static(Vec<Seed>),
    /// A file with one seed per line and `#` for comments. It is read again when it changes.
    File(PathBuf),
    /// All addresses of a name, which is resolved repeatedly.
    Dns(Seed),
    /// The addresses that nodes have registered in a store.
    Store(Store),
}

/// A text is not a source of seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadDiscovery {
    #[error("addresses, `file:PATH`, `dns:NAME` or the URL of a store are needed")]
    Unknown,
    #[error(transparent)]
    Store(#[from] BadStore),
}

impl FromStr for Discovery {
    type Err = BadDiscovery;

    fn from_str(text: &str) -> Result<Self, BadDiscovery> {
        let parsed = match text.split_once(':') {
            Some(("file", path)) if !path.is_empty() => Ok(Self::File(path.into())),
            Some(("dns", name)) => name.parse().map(Self::Dns),
            Some((_, rest)) if rest.starts_with("//") => Ok(Self::Store(text.parse()?)),
            Some(_) | None => Self::list(text),
        };
        parsed.map_err(|BadSeed| BadDiscovery::Unknown)
    }
}

impl Discovery {
    /// Parses addresses and names that are separated by commas.
    ///
    /// # Errors
    /// When one is neither.
    pub fn list(text: &str) -> Result<Self, BadSeed> {
        let seeds = text.split(',').map(|seed| seed.trim().parse());
        seeds.collect::<Result<_, _>>().map(Self::Static)
    }

    /// Reads the source once, for the addresses of managers; `port` is the default.
    ///
    /// # Errors
    /// When the file or the store is unusable.
    pub async fn managers(&self, port: u16) -> Result<Vec<SocketAddr>, SeedsError> {
        Ok(match self {
            Self::Static(seeds) => resolve(seeds, port).await,
            Self::File(file) => {
                let is_list = |it: fs::Metadata| it.is_file() && it.len() <= MAX_FILE_BYTES;
                if !file.is_absolute() || !fs::metadata(file).is_ok_and(is_list) {
                    return Err(SeedsError::NoList { file: file.clone() });
                }
                resolve(&read(file)?, port).await
            }
            Self::Dns(name) => resolve(std::slice::from_ref(name), port).await,
            Self::Store(store) => store.list(Group::Managers).await?,
        })
    }
}

/// A source of seeds is unusable. The previous list stays in use.
#[derive(Debug, thiserror::Error)]
pub enum SeedsError {
    #[error("read seeds from {}", file.display())]
    Read { file: PathBuf, source: io::Error },
    /// A line is not a seed.
    #[error("line {line} of {}", file.display())]
    Line {
        file: PathBuf,
        /// Line number, from 1.
        line: usize,
        source: BadSeed,
    },
    /// The client's directory is not netd's, and reading a pipe or a device might never end.
    #[error("{} is not the absolute path of a regular file of at most 1 MiB", file.display())]
    NoList { file: PathBuf },
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The present seeds.
#[derive(Debug)]
pub(crate) struct Seeds {
    discovery: Discovery,
    /// Default port.
    port: u16,
    /// Addresses that lead to this node itself.
    own: Vec<SocketAddr>,
    /// Content of the file and time of its last change.
    listed: Vec<Seed>,
    changed: Option<SystemTime>,
    /// Members before a restart.
    former: Vec<Seed>,
    store: Option<Arc<StoreClient>>,
    /// The request to the store, while one is under way.
    asking: JoinSet<Option<Vec<SocketAddr>>>,
    /// The last answer of the store.
    registered: Vec<SocketAddr>,
}

impl Seeds {
    pub(crate) fn new(discovery: Discovery, own: SocketAddr) -> Result<Self, SeedsError> {
        let mut seeds = Self {
            discovery,
            port: own.port(),
            own: vec![own],
            listed: Vec::new(),
            changed: None,
            former: Vec::new(),
            store: None,
            asking: JoinSet::new(),
            registered: Vec::new(),
        };
        seeds.refresh()?;
        Ok(seeds)
    }

    /// Adds the members before a restart: the configured seeds may be gone, or the store.
    pub(crate) fn remember(&mut self, former: Vec<Seed>) {
        self.former = former;
    }

    /// Registers this node, if the seeds come from a store.
    pub(crate) fn register(&mut self, address: SocketAddr) -> Option<Registration> {
        let Discovery::Store(store) = &self.discovery else {
            return None;
        };
        let registration = Registration::start(store.clone(), Group::Members, address);
        self.store = Some(registration.client());
        Some(registration)
    }

    /// Reads the store again. While it fails, its last answer stays in use. A later call takes a late answer, so that a
    /// slow store does not delay attempts at known addresses.
    pub(crate) async fn ask_store(&mut self) {
        if let Some(store) = self.store.clone().filter(|_| self.asking.is_empty()) {
            self.asking.spawn(async move { store.list().await });
        }
        if let Ok(Some(Ok(Some(registered)))) = timeout(STORE_WAIT, self.asking.join_next()).await {
            self.registered = registered;
        }
    }

    /// Reads the file again if it has changed. A file that does not exist has no seeds.
    pub(crate) fn refresh(&mut self) -> Result<(), SeedsError> {
        let Discovery::File(file) = &self.discovery else {
            return Ok(());
        };
        let changed = fs::metadata(file).and_then(|data| data.modified()).ok();
        if changed == self.changed {
            return Ok(());
        }
        self.changed = changed;
        self.listed = read(file)?;
        Ok(())
    }

    /// Excludes an address that leads to the node itself.
    pub(crate) fn is_own(&mut self, address: SocketAddr) {
        self.own.push(address);
    }

    /// All addresses but the node's own. Names that do not resolve are skipped.
    pub(crate) async fn addresses(&self) -> Vec<SocketAddr> {
        let seeds = match &self.discovery {
            Discovery::Static(seeds) => seeds.as_slice(),
            Discovery::File(_) => &self.listed,
            Discovery::Dns(seed) => std::slice::from_ref(seed),
            Discovery::Store(_) => &[],
        };
        let mut addresses = resolve(&[seeds, &self.former].concat(), self.port).await;
        addresses.extend(&self.registered);
        addresses.sort_unstable();
        addresses.dedup();
        addresses.retain(|address| !self.own.contains(address));
        addresses
    }
}

fn read(file: &Path) -> Result<Vec<Seed>, SeedsError> {
    let text = match fs::read_to_string(file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(source) => {
            return Err(SeedsError::Read {
                file: file.to_owned(),
                source,
            });
        }
    };
    let mut seeds = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if !line.is_empty() {
            seeds.push(line.parse().map_err(|source| SeedsError::Line {
                file: file.to_owned(),
                line: index + 1,
                source,
            })?);
        }
    }
    Ok(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_is_read_again_when_it_changes_and_names_a_bad_line() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("seeds");
        let own = "192.0.2.1:7946".parse().unwrap();
        let mut seeds = Seeds::new(Discovery::File(file.clone()), own).unwrap();
        assert!(seeds.addresses().await.is_empty());

        let write = |text: &str, second| {
            fs::write(&file, text).unwrap();
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            fs::File::open(&file).unwrap().set_modified(time).unwrap();
        };
        write("# all\n192.0.2.1\n192.0.2.2 # second\n", 1);
        seeds.refresh().unwrap();
        let second: SocketAddr = "192.0.2.2:7946".parse().unwrap();
        assert_eq!(seeds.addresses().await, [second]);

        write("192.0.2.3\n\nno seed\n", 2);
        let error = seeds.refresh().unwrap_err().to_string();
        assert!(error.starts_with("line 3 of "), "{error}");
        assert_eq!(seeds.addresses().await, [second]);
    }
}
