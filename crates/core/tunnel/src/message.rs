//! Messages between netd and the tunnel's process: a JSON object per line. Netd and process may be of neighbouring
//! releases, so fields are only added.

use std::fs;
use std::io::{self, BufRead};
use std::net::{Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;

use serde::{Deserialize, Serialize};

use crate::key::{PrivateKey, PublicKey};
use crate::steering::SocketGroup;

/// A request of netd.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    Configure(Settings),
    Status,
    /// Keeps the connection open for as long as the process runs.
    Watch,
    /// Another process is about to take over, and gets the device's queues with the answer. This one begins no handshakes
    /// any more.
    Retire,
    End,
}

/// The answer to a request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Answer {
    Status(Status),
    /// The request has changed nothing.
    Refused(String),
}

/// Settings of the tunnel.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// UDP port of this node.
    pub port: u16,
    /// This node's key.
    pub key: PrivateKey,
    /// All other nodes.
    pub peers: Vec<Peer>,
    /// The process that this one is to replace, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<Replaced>,
}

/// A process that is to be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaced {
    pub(crate) sockets: SocketGroup,
    /// The number of nodes with which it has sessions.
    pub(crate) sessions: usize,
}

/// Another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its address inside the tunnel.
    pub address: Ipv6Addr,
    /// Its UDP address, until it is heard from another one.
    pub endpoint: SocketAddr,
    pub key: PublicKey,
}

/// Status of the tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// What encrypts: `netd`, or `kernel`.
    pub implementation: String,
    /// Release of netd's process; empty for the kernel.
    pub version: String,
    pub peers: Vec<PeerStatus>,
    pub failures: Failures,
    /// The file that the process executes, as [`program`] names it.
    pub program: String,
    pub sockets: SocketGroup,
}

impl Status {
    /// What the next process has to know of this one.
    #[must_use]
    pub fn replaced(&self) -> Replaced {
        let (sockets, sessions) = (self.sockets, self.sessions());
        Replaced { sockets, sessions }
    }

    /// The number of nodes with a session.
    pub(crate) fn sessions(&self) -> usize {
        self.peers
            .iter()
            .filter(|it| it.handshake.is_some())
            .count()
    }
}

/// Device and inode of the file that this process executes: a newer release has another one.
#[must_use]
pub fn program() -> String {
    let file = fs::metadata("/proc/self/exe");
    file.map_or_else(|_| String::new(), |it| format!("{}:{}", it.dev(), it.ino()))
}

/// Status of another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// Its address inside the tunnel.
    pub address: Ipv6Addr,
    /// The UDP address that it was heard from.
    pub endpoint: SocketAddr,
    /// Seconds since the last handshake, when the session's keys were made; `None` without a session.
    pub handshake: Option<u64>,
    /// Received plain octets.
    pub received: u64,
    /// Sent plain octets.
    pub sent: u64,
    /// Packets to the node that were dropped since there was no session.
    pub unsent: u64,
}

macro_rules! failures {
    ($($(#[$doc:meta])* $field:ident;)*) => {
        /// Dropped packets by reason.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct Failures {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl Failures {
            /// All reasons with their counters.
            #[must_use]
            pub fn counters(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($field), self.$field),)*]
            }
        }

        /// Counters that all threads add to.
        #[derive(Debug, Default)]
        pub(crate) struct FailureCounters {
            $(pub(crate) $field: crate::counters::Counter,)*
        }

        impl FailureCounters {
            pub(crate) fn read(&self) -> Failures {
                Failures {
                    $($field: self.$field.get(),)*
                }
            }
        }
    };
}

failures! {
    /// Neither a handshake nor data of WireGuard.
    malformed;
    /// Not made with the keys of the session.
    forged;
    /// Received before, or too long ago.
    replayed;
    /// From a node that is not in the cluster, or of a session that has ended.
    unknown;
    /// The plain packet's source is not the node that has sent it.
    wrong_source;
    /// No node has the plain packet's destination.
    no_peer;
    /// The kernel refused to send or to deliver.
    refused;
}

/// Most octets of a message: a hundred thousand nodes.
const MAX_LENGTH: u64 = 32 << 20;

pub(crate) fn write(to: &mut impl io::Write, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line)
}

/// The next message; `None` at the end of the connection.
pub(crate) fn read<T: for<'a> Deserialize<'a>>(from: impl BufRead) -> io::Result<Option<T>> {
    let mut line = Vec::new();
    from.take(MAX_LENGTH).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Ok(None);
    }
    Ok(Some(serde_json::from_slice(&line)?))
}
