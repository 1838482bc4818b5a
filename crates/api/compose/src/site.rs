//! The cluster that a project is deployed to, as far as the meaning of its files depends on that.

use std::collections::{BTreeMap, BTreeSet};

use api::cluster::ServiceSpec;

/// A cluster, and the stack as it is there.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The host name of the node that has the project's directory.
    pub node: String,
    /// Whether that is the cluster's only node, and the client runs there.
    pub is_only_node: bool,
    /// The user's choice.
    pub data_directories: Option<DataDirectories>,
    /// The directories that the stack's present and removed services have on single nodes.
    pub ties: Vec<api::Tie>,
    /// Whether the data of a directory may get another place, and leave its files behind.
    pub is_forced: bool,
    /// The stack's services by their names. Those that are deployed keep the meaning that they have.
    pub services: BTreeMap<String, ServiceSpec>,
    /// The names of the cluster's internal networks.
    pub internal_networks: BTreeSet<String>,
    /// The names of the cluster's volumes; needed only if [`crate::Project::has_written_binds`].
    pub volumes: BTreeSet<String>,
    /// Those of them that no service names.
    pub idle_volumes: BTreeSet<String>,
}

/// The place of what a service writes to a relative bind, such as `./data:/data`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDirectories {
    /// That directory on [`Site::node`], to which the service is tied.
    Node,
    /// A named volume, which follows the task.
    Volume,
}
