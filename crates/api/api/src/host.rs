//! The settings of a node that concern containers and images.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A node as a host of containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Host {
    /// The node's name.
    pub node: String,
    /// The directory of images, containers and volumes.
    pub state_dir: PathBuf,
    /// Labels from the node's own settings.
    pub labels: BTreeMap<String, String>,
    /// The OCI runtime; `null` if none is installed.
    pub runtime: Option<PathBuf>,
    /// The default log driver.
    pub log_driver: String,
    /// All log drivers.
    pub log_drivers: Vec<String>,
    /// Directories with the descriptions of CDI devices.
    pub cdi_directories: Vec<String>,
    /// Hosts that mirror Docker Hub.
    pub registry_mirrors: Vec<String>,
    /// Registries that need no valid certificate.
    pub insecure_registries: Vec<String>,
}
