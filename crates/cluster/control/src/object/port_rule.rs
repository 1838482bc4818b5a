//! The restrictions of published numbers.

use model::steering::Rate;
use model::{Id, Port, Protocol, Sources};
use serde::{Deserialize, Serialize};

use super::Meta;

/// The rule of a number that no service publishes. While one does, the rule is part of that service's port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRule {
    pub id: Id,
    pub meta: Meta,
    /// As in `8080/tcp`.
    pub name: String,
    pub port: Port,
    pub protocol: Protocol,
    pub from: Sources,
    pub rate: Option<Rate>,
    pub addresses: std::collections::BTreeSet<std::net::IpAddr>,
}
