//! Whether the firewall of a host decides about the clients of a published port.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Port, Protocol};

/// The relation of a published port to the host's firewall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Firewall {
    /// The firewall decides about each new connection, as for a process of the host.
    Obey,
    /// Clients reach the port whatever the firewall's rules say.
    Bypass,
}

/// A text that is no [`Firewall`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a value of firewall: use obey or bypass")]
pub struct BadFirewall(pub String);

impl Firewall {
    /// The word in commands, files and lists.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Obey => "obey",
            Self::Bypass => "bypass",
        }
    }
}

impl FromStr for Firewall {
    type Err = BadFirewall;

    fn from_str(text: &str) -> Result<Self, BadFirewall> {
        let mut known = [Self::Obey, Self::Bypass].into_iter();
        let found = known.find(|firewall| firewall.as_str() == text);
        found.ok_or_else(|| BadFirewall(text.to_owned()))
    }
}

/// Lets one service or container bypass the firewall on one number. It outlives that service or container, and holds for no other name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Bypass {
    /// The published number.
    pub port: Port,
    /// Its protocol.
    pub protocol: Protocol,
    /// The name of the service or container.
    pub name: String,
}

impl Bypass {
    /// The bypass of a name on a number.
    #[must_use]
    pub fn new(name: &str, (port, protocol): (Port, Protocol)) -> Self {
        Self {
            port,
            protocol,
            name: name.to_owned(),
        }
    }

    /// The number with its protocol.
    #[must_use]
    pub const fn number(&self) -> (Port, Protocol) {
        (self.port, self.protocol)
    }
}

/// The bypasses of a cluster's services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bypasses {
    /// All ports bypass the firewall: the value in data of format 9, until its migration.
    All,
    /// Only these do.
    Listed(Arc<BTreeSet<Bypass>>),
}

/// All ports obey, also on a node that has lost its copy of the record.
impl Default for Bypasses {
    fn default() -> Self {
        Self::Listed(Arc::default())
    }
}

impl Bypasses {
    /// The value in data that release 0.10.0 has stored.
    #[must_use]
    pub const fn of_format_9() -> Self {
        Self::All
    }

    /// Whether a service bypasses the firewall on a number.
    #[must_use]
    pub fn contains(&self, name: &str, number: (Port, Protocol)) -> bool {
        match self {
            Self::All => true,
            Self::Listed(listed) => listed.contains(&Bypass::new(name, number)),
        }
    }
}
