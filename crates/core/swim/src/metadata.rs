//! Metadata of members in memberlist, and the check whether two nodes can be in one cluster.
//!
//! | offset | bytes | content |
//! |-------:|------:|---------|
//! | 0      | 2     | version of the payload, big endian: first, so that every version can read it |
//! | 2      | 8     | random number of the process: tells a restart |
//! | 10     | 2     | data path port, big endian |
//! | 12     | 1     | length of the cluster's name |
//! | 13     | n     | the cluster's name |
//! | 13 + n | ≤ 256 | a note: free |

use crate::refusal::Reason;

/// Most bytes of a cluster's name.
pub(crate) const MAX_CLUSTER: usize = 128;
/// Most bytes of a member's note.
pub(crate) const MAX_NOTE: usize = 256;

const _: () = assert!(13 + MAX_CLUSTER + MAX_NOTE <= 512, "memberlist's limit");

/// A member's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Metadata {
    pub(crate) version: u16,
    pub(crate) process: u64,
    pub(crate) data_path_port: u16,
    pub(crate) cluster: String,
    pub(crate) note: Vec<u8>,
}

/// Two nodes cannot be members of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Difference {
    /// Their payload versions differ.
    #[error("it speaks version {theirs} of the payload, this node version {ours}")]
    Version { ours: u16, theirs: u16 },
    /// They belong to different clusters.
    #[error("it belongs to cluster `{theirs}`, this node to `{ours}`")]
    Cluster { ours: String, theirs: String },
    /// They use different ports for the data path.
    #[error("its data path port is {theirs}, this node's {ours}")]
    DataPathPort { ours: u16, theirs: u16 },
    /// The other node's metadata is malformed.
    #[error("its metadata cannot be read")]
    Unreadable,
}

impl Difference {
    pub(crate) const fn reason(&self) -> Reason {
        match self {
            Self::Version { .. } => Reason::OtherVersion,
            Self::Cluster { .. } => Reason::OtherCluster,
            Self::DataPathPort { .. } => Reason::OtherPort,
            Self::Unreadable => Reason::Malformed,
        }
    }
}

impl Metadata {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(13 + self.cluster.len() + self.note.len());
        bytes.extend_from_slice(&self.version.to_be_bytes());
        bytes.extend_from_slice(&self.process.to_be_bytes());
        bytes.extend_from_slice(&self.data_path_port.to_be_bytes());
        bytes.push(u8::try_from(self.cluster.len()).expect("checked when the node started"));
        bytes.extend_from_slice(self.cluster.as_bytes());
        bytes.extend_from_slice(&self.note);
        bytes
    }

    /// Whether the node with this metadata can be a member beside this one.
    ///
    /// This is checked for each message about a member, so the usual case costs no allocation.
    pub(crate) fn fits(&self, bytes: &[u8]) -> Result<(), Difference> {
        let (version, rest) = bytes.split_first_chunk().ok_or(Difference::Unreadable)?;
        let (ours, theirs) = (self.version, u16::from_be_bytes(*version));
        if ours != theirs {
            return Err(Difference::Version { ours, theirs });
        }
        let theirs = Fields::split(rest).ok_or(Difference::Unreadable)?;
        if theirs.cluster != self.cluster.as_bytes() {
            return Err(Difference::Cluster {
                ours: self.cluster.clone(),
                theirs: String::from_utf8_lossy(theirs.cluster).into_owned(),
            });
        }
        if theirs.data_path_port != self.data_path_port {
            return Err(Difference::DataPathPort {
                ours: self.data_path_port,
                theirs: theirs.data_path_port,
            });
        }
        Ok(())
    }
}

/// Fields after the version.
struct Fields<'a> {
    process: u64,
    data_path_port: u16,
    cluster: &'a [u8],
    note: &'a [u8],
}

impl<'a> Fields<'a> {
    fn split(rest: &'a [u8]) -> Option<Self> {
        let (process, rest) = rest.split_first_chunk()?;
        let (port, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first()?;
        let (cluster, note) = rest.split_at_checked(usize::from(*length))?;
        Some(Self {
            process: u64::from_be_bytes(*process),
            data_path_port: u16::from_be_bytes(*port),
            cluster,
            note,
        })
    }
}

/// Random number of the process, and the note, if the metadata is compatible.
pub(crate) fn process_and_note(bytes: &[u8]) -> Option<(u64, Vec<u8>)> {
    let fields = Fields::split(bytes.get(2..)?)?;
    Some((fields.process, fields.note.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata() -> Metadata {
        Metadata {
            version: 3,
            process: 7,
            data_path_port: 4789,
            cluster: "blue".to_owned(),
            note: b"n".to_vec(),
        }
    }

    #[test]
    fn a_card_of_the_same_cluster_fits() {
        assert_eq!(metadata().fits(&metadata().encode()), Ok(()));
        assert_eq!(
            process_and_note(&metadata().encode()),
            Some((7, b"n".to_vec()))
        );
    }

    #[test]
    fn each_difference_is_named() {
        let refused = |theirs: Metadata| metadata().fits(&theirs.encode()).unwrap_err().to_string();
        assert_eq!(
            refused(Metadata {
                version: 4,
                ..metadata()
            }),
            "it speaks version 4 of the payload, this node version 3"
        );
        assert_eq!(
            refused(Metadata {
                cluster: "green".to_owned(),
                ..metadata()
            }),
            "it belongs to cluster `green`, this node to `blue`"
        );
        assert_eq!(
            refused(Metadata {
                data_path_port: 1,
                ..metadata()
            }),
            "its data path port is 1, this node's 4789"
        );
    }

    #[test]
    fn any_bytes_are_read_or_refused() {
        let bytes = metadata().encode();
        for end in 0..17 {
            assert!(metadata().fits(&bytes[..end]).is_err(), "{end}");
        }
        assert!(metadata().fits(&[0, 3, 255]).is_err());
    }
}
