//! What users ask the cluster for. Defaults and refusals are Swarm's, to the letter where clients match them.

mod capabilities;
mod cgroup;
mod cluster;
mod container;
mod data;
mod host_access;
pub mod labels;
mod log;
mod name;
mod network;
mod node;
mod placement;
pub mod policy;
mod service;
mod takeover;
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
pub use takeover::{MOVED_LABEL, MovedService, Returned, SwarmClaim, TakeoverRecord};
pub use task::{
    DataFile, Health, NetworkUse, Process, Resources, RestartCondition, RestartSpec, TaskSpec,
};
pub use unnamed::{clean_path, holds_data, unnamed_volume};
pub use update::{FailureAction, UpdateOrder, UpdateSpec};

/// The label with the name of an object's stack.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The label that says where the files of a volume are.
pub const SCOPE_LABEL: &str = "netd.scope";

/// What people and programs note about an object.
pub type Labels = BTreeMap<String, String>;
