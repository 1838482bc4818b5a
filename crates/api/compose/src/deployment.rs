//! A project as objects of a cluster, and the steps that a client takes around them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api::{BuildSpec, StackSpec};

use crate::problem::Warning;

/// Everything that a client needs to deploy a project.
#[derive(Clone, Debug, Default)]
pub struct Deployment {
    /// The objects that managers store.
    pub spec: StackSpec,
    /// The services of `spec`, each after those that it depends on.
    pub services: Vec<Service>,
    /// Objects that must exist already.
    pub externals: Externals,
    /// All warnings, including those of loading.
    pub warnings: Vec<Warning>,
}

/// The client's part in deploying a service.
#[derive(Clone, Debug)]
pub struct Service {
    /// Its name in the files: `web`.
    pub key: String,
    /// Its name in the cluster: `shop_web`.
    pub name: String,
    /// The services to wait for.
    pub dependencies: Vec<Dependency>,
    /// The build of its image.
    pub build: Option<Build>,
    /// Its `pull_policy`.
    pub pull: Pull,
    /// Whether it is an awaited job that works on files of its node, whose changes no deploy sees.
    pub runs_always: bool,
}

/// A service that another one waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// Its name in the cluster.
    pub service: String,
    /// The state to wait for.
    pub condition: Condition,
    /// Whether its failure ends the deploy; otherwise that is a warning.
    pub is_required: bool,
    /// Whether the dependent service restarts when a deploy updates this one.
    pub restarts: bool,
}

/// The state of a dependency that is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its tasks have been started.
    Started,
    /// They have passed their health checks.
    Healthy,
    /// It is a job, and has succeeded.
    Completed,
}

/// The build of a service's image.
#[derive(Clone, Debug)]
pub struct Build {
    /// The directory of the context; absolute.
    pub context: PathBuf,
    /// The options. The first tag is the service's image; `dockerfile` is relative to the context or absolute, and may be
    /// outside of the context.
    pub spec: BuildSpec,
    /// The text of the Dockerfile, if the Compose file has it.
    pub inline: Option<String>,
    /// Whether the service states `image` too, so that a registry may have it.
    pub has_image: bool,
}

/// The source of a service's image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    /// The name is looked up when it is new to the service.
    #[default]
    Missing,
    /// It is looked up at every deploy.
    Always,
    /// The image is built at every deploy.
    Build,
}

/// Objects that the stack uses and does not own, by their names in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Externals {
    /// Networks, without `host`.
    pub networks: BTreeSet<String>,
    /// Volumes.
    pub volumes: BTreeSet<String>,
    /// Secrets.
    pub secrets: BTreeSet<String>,
    /// Configs.
    pub configs: BTreeSet<String>,
}
