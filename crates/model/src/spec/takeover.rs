//! The labels by which `netctl migrate` tells managers about a takeover.

use std::fmt;

use super::ServiceSpec;

/// The label of the configs that record a takeover; `true` while the newest is the way back to a swarm.
pub const JOURNAL_LABEL: &str = "netd.migrate.is-open";
/// Its label with the [`SwarmClaim`]s at the time of writing, separated by commas.
pub const IN_SWARM_LABEL: &str = "netd.migrate.in-swarm";
/// Its label with the names of the volumes that a return needs, or that were on devices, separated by commas. Prunes spare them.
pub const BORROWED_LABEL: &str = "netd.migrate.borrowed";
/// Its label with the names of the services that a return is about to remove, separated by commas. They take no update.
pub const LEAVING_LABEL: &str = "netd.migrate.leaving";
/// Its label with the names of their volumes. They take no new user, which would keep them from leaving.
pub const RETURNING_LABEL: &str = "netd.migrate.returning";
/// The label to which each step of a move gives a new value. Until its end, managers accept no other update.
pub const STEP_LABEL: &str = "moved-from-swarm.step";
/// The label of a service whose image has had no digest in the swarm. As there, an update that replaces its tasks follows the tag.
pub const FOLLOWS_TAG_LABEL: &str = "moved-from-swarm.follows-tag";
/// The label with the volumes of an image that a move has stated as mounts, by their paths, separated by commas.
pub const ADDED_MOUNTS_LABEL: &str = "moved-from-swarm.mounts";
/// The label of a service of a takeover: `false` from its creation, and `true` once its move has ended.
pub const MOVED_LABEL: &str = "moved-from-swarm";

impl ServiceSpec {
    /// Whether it is a step of a move, and no release to roll back to.
    #[must_use]
    pub fn is_step_of_move(&self) -> bool {
        self.labels.get(MOVED_LABEL).is_some_and(|it| it == "false")
    }
}

/// The parts of a backup that have returned to the swarm since it was made.
#[derive(Clone, Debug)]
pub struct Returned {
    /// Their names.
    pub services: Vec<String>,
    /// Their names.
    pub volumes: Vec<String>,
    /// The journal without them.
    pub journal: Vec<u8>,
}

/// A name or number that belongs to the swarm, and that netd's services must not take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwarmClaim {
    /// The name of a service.
    Service(String),
    /// A published port, and its protocol.
    Port(u64, String),
    /// The name of a volume.
    Volume(String),
    /// The name of a network with members in the swarm.
    Network(String),
    /// The ID of a node.
    Node(String),
}

impl SwarmClaim {
    /// Reads the value of [`IN_SWARM_LABEL`].
    pub fn read_all(label: &str) -> impl Iterator<Item = Self> {
        label.split(',').filter_map(|it| {
            Some(match it.split_once(' ')? {
                ("service", name) => Self::Service(name.to_owned()),
                ("volume", name) => Self::Volume(name.to_owned()),
                ("network", name) => Self::Network(name.to_owned()),
                ("node", id) => Self::Node(id.to_owned()),
                (_, port) => {
                    let (number, protocol) = port.split_once('/')?;
                    Self::Port(number.parse().ok()?, protocol.to_owned())
                }
            })
        })
    }
}

impl fmt::Display for SwarmClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(name) => write!(f, "service {name}"),
            Self::Port(number, protocol) => write!(f, "port {number}/{protocol}"),
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Network(name) => write!(f, "network {name}"),
            Self::Node(id) => write!(f, "node {id}"),
        }
    }
}
