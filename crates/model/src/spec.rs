//! What users ask the cluster for. Defaults and refusals are Swarm's, to the letter where clients match them.

mod capabilities;
mod cgroup;
mod cluster;
mod container;
mod data;
mod host_access;
mod log;
mod name;
mod network;
mod node;
mod placement;
pub mod policy;
mod service;
mod task;
mod unnamed;
mod update;

use std::collections::BTreeMap;

pub use capabilities::{BadCapability, Capabilities};
pub use cgroup::{BadCgroup, BlockLimit, BlockLimitKind, Cgroup};
pub use cluster::{BadCluster, ClusterSpec};
pub use container::{
    BadContainer, Container, Mount, Recursion, RegistryLogin, Source, Ulimit, is_volume_name,
};
pub use data::{BadConfig, BadDataName, BadSecret, ConfigSpec, SecretSpec, check_data_name};
pub use host_access::{BadDevice, Device, HostAccess};
pub use log::{BadLog, LogSpec};
pub use name::{BadObjectName, parse_name};
pub use network::{BadNetwork, NetworkSpec, SubnetSpec};
pub use node::{Availability, NodeSpec, Role};
pub use placement::{BadConstraint, Constraint, Operator, Placement, Platform};
pub use service::{BadService, EndpointSpec, MAX_REPLICAS, Mode, PublishSpec, ServiceSpec};
pub use task::{
    DataFile, Health, NetworkUse, Process, Resources, RestartCondition, RestartSpec, TaskSpec,
};
pub use unnamed::unnamed_volume;
pub use update::{FailureAction, UpdateOrder, UpdateSpec};

/// The label with the name of an object's stack.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The label of the configs that record a takeover; `true` while the newest is the way back to a swarm.
pub const JOURNAL_LABEL: &str = "netd.migrate.is-open";
/// Its label with the things that have not moved, as `service web,port 80/tcp,volume data,node ID`.
pub const IN_SWARM_LABEL: &str = "netd.migrate.in-swarm";
/// The label of a service of a takeover: `false` from its creation, and `true` once its move has ended.
pub const MOVED_LABEL: &str = "moved-from-swarm";

/// What people and programs note about an object.
pub type Labels = BTreeMap<String, String>;
