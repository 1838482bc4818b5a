//! Membership on disk: everything that a node needs to resume it after a restart.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use control::Encryption;
use control::ca::UnlockKey;
use raft::{Directory, Disk as _};
use rpc::{BadCredentials, Credentials, Identity, Tls};
use serde::{Deserialize, Serialize};
use swim::KeyRing;

use super::address::Addresses;

const RECORD: &str = "node.json";
/// Raised only by a change that earlier releases would misread: they ignore added fields.
const RECORD_FORMAT: u32 = 1;
const KEYS: &str = "gossip.key";

/// Directory with the files of the node's membership.
#[derive(Clone, Debug)]
pub(super) struct StateDir(PathBuf);

/// The node in its cluster, besides its credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeRecord {
    /// [`RECORD_FORMAT`]; 0 in files of releases before 0.6.
    #[serde(default)]
    format: u32,
    /// Identifier of the cluster; empty in files of releases before 0.6.
    #[serde(default)]
    cluster: String,
    /// Whether the private key has been on disk without the present unlock key.
    #[serde(default)]
    pub(super) needs_new_key: bool,
    /// Address at which other nodes reach this one; the port is that of its manager.
    pub(super) advertise: SocketAddr,
    /// Address at which the node listens as a manager.
    pub(super) listen: SocketAddr,
    /// Identifier of the node's manager in the log; `None` on workers.
    pub(super) raft: Option<u64>,
    /// Addresses of managers.
    pub(super) managers: Vec<String>,
    /// `None` until a manager has sent them.
    pub(super) gossip: Option<GossipSettings>,
    /// The host's name and the name that managers have assigned, if another node has the host's.
    #[serde(default)]
    pub(super) renamed: Option<(String, String)>,
    /// Encrypted networks: a node that starts sends none of their packets in plain text.
    #[serde(default)]
    pub(super) encryption: Encryption,
    /// The cluster's setting for client certificates, which also holds while no manager answers.
    #[serde(default)]
    pub(super) requires_certificate_roles: bool,
}

/// Settings of gossip as managers send them. The keys have a file of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GossipSettings {
    /// Underlay addresses of other nodes.
    pub(super) seeds: Vec<IpAddr>,
    /// UDP port of VXLAN.
    pub(super) data_path_port: u16,
}

/// The membership on disk cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum StateDirError {
    /// The certificate or its key is unusable.
    #[error("the node's credentials in {}", directory.display())]
    Credentials {
        directory: PathBuf,
        source: BadCredentials,
    },
    /// The record cannot be read.
    #[error("read {}", file.display())]
    Record { file: PathBuf, source: io::Error },
    /// A newer release has written the record.
    #[error("{} has format {format}: start a newer release of netd", file.display())]
    Newer { file: PathBuf, format: u32 },
    /// Record and certificate name different clusters.
    #[error("{} belongs to another cluster than the node's certificate", file.display())]
    OtherCluster { file: PathBuf },
}

/// This node as a member of its cluster.
#[derive(Clone, Debug)]
pub(super) struct LocalNode {
    pub(super) record: NodeRecord,
    pub(super) credentials: Credentials,
    /// TLS configuration with these credentials.
    pub(super) tls: Tls,
    /// Encrypts the private key on disk, if the cluster locks its managers.
    pub(super) lock: Option<UnlockKey>,
}

impl StateDirError {
    /// The error of the credentials, if it is one.
    pub(super) const fn credentials(&self) -> Option<&BadCredentials> {
        match self {
            Self::Credentials { source, .. } => Some(source),
            Self::Record { .. } | Self::Newer { .. } | Self::OtherCluster { .. } => None,
        }
    }
}

impl NodeRecord {
    /// A node that has had no session yet.
    pub(super) fn new(addresses: Addresses, raft: Option<u64>, managers: Vec<String>) -> Self {
        Self {
            format: RECORD_FORMAT,
            cluster: String::new(),
            needs_new_key: false,
            advertise: addresses.advertise,
            listen: addresses.listen,
            raft,
            managers,
            gossip: None,
            renamed: None,
            encryption: Encryption::default(),
            requires_certificate_roles: true,
        }
    }
}

impl LocalNode {
    pub(super) fn new(
        record: NodeRecord,
        credentials: Credentials,
    ) -> Result<Self, BadCredentials> {
        let tls = Tls::new(&credentials)?;
        let cluster = tls.identity().cluster.to_string();
        Ok(Self {
            record: NodeRecord {
                format: RECORD_FORMAT,
                cluster,
                ..record
            },
            credentials,
            tls,
            lock: None,
        })
    }
}

impl StateDir {
    pub(super) fn of(state_dir: &Path) -> Self {
        Self(state_dir.join("cluster"))
    }

    /// Directory of the manager's log.
    pub(super) fn log(&self) -> PathBuf {
        self.0.join("raft")
    }

    /// File of the gossip keys.
    pub(super) fn keys(&self) -> PathBuf {
        self.0.join(KEYS)
    }

    fn certificates(&self) -> PathBuf {
        self.0.join("certificates")
    }

    fn record(&self) -> PathBuf {
        self.0.join(RECORD)
    }

    /// Loads the membership; `None` if the node is in no cluster. `lock` decrypts the private key, if it is encrypted.
    pub(super) fn load(&self, lock: Option<UnlockKey>) -> Result<Option<LocalNode>, StateDirError> {
        let directory = self.certificates();
        // Certificates are written last. A manager that has lost them keeps its log: the next cluster would erase it.
        let has_log = self.record().exists() && self.log().exists();
        if !directory.exists() && !has_log {
            return Ok(None);
        }
        let (record, _) = self.load_record()?;
        let credentials = Credentials::load(&directory, encryption(lock.as_ref()).as_ref());
        let node = credentials.and_then(|it| LocalNode::new(record, it));
        match node {
            Ok(node) => Ok(Some(LocalNode { lock, ..node })),
            Err(source) => Err(StateDirError::Credentials { directory, source }),
        }
    }

    fn read_record(&self) -> Result<NodeRecord, StateDirError> {
        #[derive(Deserialize)]
        struct Head {
            #[serde(default)]
            format: u32,
        }
        let unreadable = |source| StateDirError::Record {
            file: self.record(),
            source,
        };
        let text = fs::read(self.record()).map_err(unreadable)?;
        if let Ok(Head { format }) = serde_json::from_slice(&text)
            && format > RECORD_FORMAT
        {
            let file = self.record();
            return Err(StateDirError::Newer { file, format });
        }
        serde_json::from_slice(&text).map_err(|error| unreadable(error.into()))
    }

    /// Loads the parts that are readable without the private key.
    pub(super) fn load_record(&self) -> Result<(NodeRecord, Identity), StateDirError> {
        let directory = self.certificates();
        let identity = Credentials::identity_in(&directory);
        let identity =
            identity.map_err(|source| StateDirError::Credentials { directory, source })?;
        let record = self.read_record()?;
        if !record.cluster.is_empty() && record.cluster != identity.cluster.to_string() {
            let file = self.record();
            return Err(StateDirError::OtherCluster { file });
        }
        Ok((record, identity))
    }

    /// Saves a new membership: the node is in the cluster from here on, also after a crash.
    pub(super) fn save(&self, node: &LocalNode) -> io::Result<()> {
        self.save_record(&node.record)?;
        self.save_credentials(node)
    }

    pub(super) fn save_record(&self, record: &NodeRecord) -> io::Result<()> {
        let text = serde_json::to_vec_pretty(record)?;
        self.write(RECORD, &text)
    }

    pub(super) fn save_credentials(&self, node: &LocalNode) -> io::Result<()> {
        let lock = encryption(node.lock.as_ref());
        let credentials = &node.credentials;
        credentials.save(&self.certificates(), lock.as_ref())
    }

    /// Writes the gossip keys that a manager has sent, and returns whether they have changed. In format 1 nodes rotate
    /// the keys by gossip, and the manager's may be older than this node's: they are written only if the newest one is
    /// unknown here.
    pub(super) fn update_keys(&self, text: &str) -> io::Result<bool> {
        let own = fs::read_to_string(self.keys()).unwrap_or_default();
        let is_known = if KeyRing::is_managed(text) {
            own == text
        } else {
            first_key(text).is_none_or(|newest| own.contains(newest))
        };
        if is_known {
            return Ok(false);
        }
        self.write(KEYS, text.as_bytes())?;
        Ok(true)
    }

    /// Creates the first gossip key of a cluster.
    pub(super) fn create_keys(&self) -> anyhow::Result<()> {
        fs::create_dir_all(&self.0)?;
        KeyRing::create(&self.keys())?;
        Ok(())
    }

    /// Removes the manager's log.
    pub(super) fn remove_log(&self) -> io::Result<()> {
        mounts::remove_tree(&self.log())
    }

    /// Removes the membership: the node is in no cluster from here on.
    pub(super) fn remove(&self) -> io::Result<()> {
        mounts::remove_tree(&self.certificates())?;
        ignore_missing(fs::remove_file(self.record()))?;
        mounts::remove_tree(&self.0)
    }

    /// Replaces a file atomically; only root can read it.
    fn write(&self, name: &str, text: &[u8]) -> io::Result<()> {
        Directory::new(&self.0).replace(name, text)
    }
}

/// The key in use, from the text of a key file.
pub(super) fn first_key(text: &str) -> Option<&str> {
    let mut lines = text.lines().map(str::trim);
    lines.find(|line| !line.is_empty() && !line.starts_with('#'))
}

fn encryption(lock: Option<&UnlockKey>) -> Option<raft::Key> {
    lock.map(|it| raft::Key::new(&it.0))
}

fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_writes_new_keys_and_keeps_known_ones() {
        let directory = tempfile::tempdir().unwrap();
        let dir = StateDir::of(directory.path());
        assert!(dir.update_keys("# ours\none\n").unwrap());
        assert!(dir.update_keys("two\none\n").unwrap());
        assert!(!dir.update_keys("one\n").unwrap(), "the manager is behind");
        assert_eq!(fs::read_to_string(dir.keys()).unwrap(), "two\none\n");
    }

    #[test]
    fn a_node_without_a_certificate_is_in_no_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let dir = StateDir::of(directory.path());
        let address = "192.0.2.1:2377".parse().unwrap();
        let addresses = Addresses {
            advertise: address,
            listen: address,
        };
        let record = NodeRecord::new(addresses, None, Vec::new());
        dir.save_record(&record).unwrap();
        assert!(dir.load(None).unwrap().is_none());
        fs::create_dir(dir.log()).unwrap();
        assert!(dir.load(None).is_err(), "unless it has a log");
        dir.remove().unwrap();
        dir.remove().unwrap();
    }
}
