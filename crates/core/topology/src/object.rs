//! Names of the objects that can fail alone.

use std::fmt;

use model::NodeName;

/// The kind and name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectName {
    Network(String),
    Endpoint(String),
    Service(String),
    /// One that no task refers to, with its kind: `node 192.0.2.1`.
    Other(String),
}

impl ObjectName {
    /// Decodes the key of a record.
    #[must_use]
    pub fn of_record(key: &str) -> Self {
        match key.split_once('/') {
            Some(("network", name)) => Self::Network(name.to_owned()),
            Some(("endpoint", name)) => Self::Endpoint(name.to_owned()),
            Some(("service", name)) => Self::Service(name.to_owned()),
            _ => Self::Other(key.replacen('/', " ", 1)),
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network(name) => write!(f, "network {name}"),
            Self::Endpoint(name) => write!(f, "endpoint {name}"),
            Self::Service(name) => write!(f, "service {name}"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// A record in gossip.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordName {
    pub owner: NodeName,
    /// Its key: `service/web`.
    pub key: String,
}
