//! Containers without a service, as far as the catalog lists them.

use std::net::IpAddr;

use model::spec::Labels;
use model::{Id, Protocol};
use serde::{Deserialize, Serialize};

use super::Meta;

/// The running standalone containers of a node that publish ports. They are not part of the node, whose version would
/// change with each start of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeContainers {
    /// Identifier of the node.
    pub id: Id,
    pub meta: Meta,
    /// Never empty.
    pub containers: Vec<StandaloneContainer>,
}

impl NodeContainers {
    /// Maximum size of the containers of one node in bytes: half of what a message of a session may have.
    pub const MAX_BYTES: usize = 64 << 10;

    /// Leaves out the containers that do not fit into [`Self::MAX_BYTES`] after those before them; returns their names.
    pub fn limit(containers: &mut Vec<StandaloneContainer>) -> Vec<String> {
        let mut room = Self::MAX_BYTES;
        let is_too_large = |container: &mut StandaloneContainer| {
            let rest = room.checked_sub(crate::encoded::size(container));
            room = rest.unwrap_or(room);
            rest.is_none()
        };
        let left_out = containers.extract_if(.., is_too_large);
        left_out.map(|it| it.name).collect()
    }
}

/// A running container that belongs to no service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandaloneContainer {
    pub id: Id,
    pub name: String,
    /// The labels for which [`Self::is_reported`] holds.
    pub labels: Labels,
    pub ports: Vec<StandalonePort>,
    /// Whether it is not paused, not being stopped, and passes its health check if it has one.
    pub is_healthy: bool,
}

impl StandaloneContainer {
    /// Whether managers get a label with this name. Other labels may be large or private.
    #[must_use]
    pub fn is_reported(label: &str) -> bool {
        let prefixes = ["netd.", "traefik."];
        prefixes.iter().any(|prefix| label.starts_with(prefix))
    }
}

/// A published port of a [`StandaloneContainer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandalonePort {
    /// The address that answers; `None` for all of the node.
    pub address: Option<IpAddr>,
    /// The port that clients dial.
    pub port: u16,
    /// The port in the container.
    pub target: u16,
    pub protocol: Protocol,
}
