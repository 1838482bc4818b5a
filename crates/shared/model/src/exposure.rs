//! The ways in which clients reach a service.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Port, Protocol};

/// What the name of a service stands for; the words are Docker's.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum EndpointMode {
    /// Its VIPs.
    #[default]
    Vip,
    /// The addresses of its tasks, in an order that changes from answer to answer.
    RoundRobin,
}

/// A string that names no mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an endpoint mode is `vip` or `dnsrr`")]
pub struct UnknownEndpointMode;

impl EndpointMode {
    /// Its name: `dnsrr`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Vip => "vip",
            Self::RoundRobin => "dnsrr",
        }
    }
}

impl FromStr for EndpointMode {
    type Err = UnknownEndpointMode;

    fn from_str(name: &str) -> Result<Self, UnknownEndpointMode> {
        match name {
            "vip" => Ok(Self::Vip),
            "dnsrr" => Ok(Self::RoundRobin),
            _ => Err(UnknownEndpointMode),
        }
    }
}

/// A port and the port of the backends that it leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortMapping {
    /// What clients dial.
    pub port: Port,
    /// What backends listen on.
    pub target: Port,
    /// Of both.
    pub protocol: Protocol,
}

/// Which way replies of a published port take to a client outside.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Returns {
    /// Through the node that the client dialled.
    #[default]
    Via,
    /// From the backend's node, with the dialled address as their source.
    Direct,
}

impl Returns {
    /// Its name in the topology file.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Via => "via",
            Self::Direct => "dsr",
        }
    }
}

/// Whose backends answer on a published port.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum PublishMode {
    /// Everybody's, on every node.
    #[default]
    Ingress,
    /// Those of the node that was dialled; nodes without one do not answer.
    Host,
}

impl PublishMode {
    /// Its name in the topology file.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ingress => "ingress",
            Self::Host => "host",
        }
    }
}
