//! Stacks: services with their networks, secrets and configs, deployed together.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::cluster::{DataSpec, NetworkSpec, ServiceSpec};

/// The label with the name of an object's stack, as `docker stack` sets it.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// The label of a task with the service whose network namespace it shares.
pub const NETWORK_OF_LABEL: &str = model::spec::ServiceSpec::NETWORK_OF;

/// The label of a task with its fixed addresses.
pub const ADDRESSES_LABEL: &str = model::spec::ServiceSpec::ADDRESSES;
/// The label of a service whose file was written for Compose.
pub const COMPOSE_LABEL: &str = model::spec::ServiceSpec::COMPOSE;
/// The label with which a request states ties: see [`model::spec::ServiceSpec::DATA_DIRS`].
pub const DATA_DIRS_LABEL: &str = model::spec::ServiceSpec::DATA_DIRS;
/// The label with the services that a node has to reach before it starts a task.
pub const DEPENDS_ON_LABEL: &str = model::spec::ServiceSpec::DEPENDS_ON;

/// See [`model::spec::ServiceSpec::directory_hash`].
#[must_use]
pub fn directory_hash(stack: &str, up: usize, relative: &std::path::Path) -> String {
    model::spec::ServiceSpec::directory_hash(stack, up, relative)
}

/// All objects of a stack, with their names in the cluster and with [`STACK_LABEL`]. External objects are not listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct StackSpec {
    /// Its networks.
    pub networks: Vec<NetworkSpec>,
    /// Its secrets. Managers store changed content under a new name, and point the services to it.
    pub secrets: Vec<DataSpec>,
    /// Its configs, likewise.
    pub configs: Vec<DataSpec>,
    /// Its services. They refer to secrets and configs by the names in this specification.
    pub services: Vec<ServiceSpec>,
}

/// One step of a deploy, applied in one transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct StackStep {
    /// The whole stack.
    pub spec: StackSpec,
    /// The services to create or update now, with the networks, secrets and configs that they use.
    pub services: Vec<String>,
    /// Services whose image is looked up again although its name has not changed.
    pub resolve: Vec<String>,
    /// Services of this step that get new tasks although they have not changed. A job whose last run has failed always does,
    /// and one that still runs only if a dependency has changed since.
    pub rerun: Vec<String>,
    /// Whether objects of the stack that `spec` lacks are removed. Volumes never are.
    pub prune: bool,
    /// Whether the deploy is complete: unused versions of secrets and configs are removed, and the next deploy starts a release.
    pub finish: bool,
    /// Whether this step applies the last services. If they then run, the deploy counts as complete without `finish`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub last: bool,
    /// The ID of the deploy's [`StackHold`]. A step without one is refused while the stack is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
    /// Whether the report has the values of variables.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub show_values: bool,
    /// Whether the answer waits for the end of the stack's tasks that are scaled away or pruned, and of stopped jobs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wait: bool,
}

/// A request about the hold of a stack. A hold lasts for 20 s.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase", deny_unknown_fields)]
pub enum HoldRequest {
    /// Holds the stack, which need not exist.
    Take {
        /// The client, as other clients are told.
        holder: String,
        /// Whether the hold of another client ends.
        force: bool,
        /// Whether the client may give directories other files, as if all its services had `force_data`.
        #[serde(default)]
        force_data: bool,
    },
    /// Extends the hold with this ID.
    Renew(String),
    /// Ends the hold with this ID.
    Release(String),
}

/// The answer to a [`HoldRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StackHold {
    /// The client holds the stack, with this ID.
    Held(String),
    /// It does not, for this reason.
    Refused(String),
    /// It has no hold: that has ended as requested.
    None,
}

/// The state of a stack's deploys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackHistory {
    /// Its name.
    pub name: String,
    /// The client that deploys it now.
    pub holder: Option<String>,
    /// The time at which that has begun.
    pub held_since: Option<Timestamp>,
    /// Whether the last deploy or rollback has no good outcome.
    pub is_unfinished: bool,
    /// The services that other clients have changed since. A rollback then restores the newest good release.
    pub changed_by_others: Vec<String>,
    /// The effect of a rollback; `null` without a release to restore.
    pub rollback: Option<StackReport>,
    /// The constraints for the nodes of `ties`, by their paths.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub directories: BTreeMap<String, String>,
    /// Its releases, the oldest first.
    #[serde(default)]
    pub releases: Vec<StackRelease>,
    /// The directories that its present and removed services have on single nodes.
    #[serde(default)]
    pub ties: Vec<Tie>,
}

/// The result of one deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackRelease {
    /// From 1.
    pub number: u64,
    /// The start of its deploy.
    pub time: Timestamp,
    /// The client that has deployed it.
    pub author: String,
    /// The images by the names of their services.
    pub images: BTreeMap<String, String>,
    /// Its state.
    pub outcome: ReleaseOutcome,
    /// Why it has failed; empty otherwise.
    pub reason: String,
    /// Whether the last deploy has made it, or the last rollback has restored it.
    pub is_current: bool,
}

words! {
    /// The state of a release.
    ReleaseOutcome {
        /// Its deploy is under way, or its tasks have not settled.
        #[default]
        Deploying "deploying",
        /// All of it has run.
        Good "good",
        /// A task, job or update has failed, or the deploy was refused.
        Failed "failed",
        /// Its deploy was interrupted, or the next one has come first.
        Unfinished "unfinished",
        /// It was good, and a rollback has gone to an earlier release.
        Undone "undone",
    }
}

/// A directory of one node. While a service mounts it, the service's tasks run on that node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tie {
    /// The name of the service; empty if it is not known.
    pub service: String,
    /// The path on the node.
    pub source: String,
    /// The path in the tasks.
    pub target: String,
    /// The host name of the node.
    pub node: String,
    /// Whether that node is down, drained or removed.
    pub is_absent: bool,
}

/// The effect of a step, a rollback or a removal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackReport {
    /// The objects that change; the others are not listed.
    pub changes: Vec<StackChange>,
    /// Warnings for the user.
    pub warnings: Vec<String>,
    /// A sentence for each object that a rollback could not restore; it has restored the others. In a plan: the reasons
    /// for which tasks would wait until a person acts, or lack the image that is meant.
    #[serde(default)]
    pub failures: Vec<String>,
    /// In a plan: the images that were looked up, with their digests, by service. Steps that state them deploy one release,
    /// whatever is pushed meanwhile.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, String>,
    /// The number of the release that a rollback restores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
}

/// A change of one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackChange {
    /// The kind of the object.
    pub kind: StackObject,
    /// Its name in the cluster.
    pub name: String,
    /// The kind of the change.
    pub action: StackAction,
    /// The fields that an update changes. Contents of secrets never appear.
    pub fields: Vec<FieldChange>,
}

words! {
    /// A kind of object in a stack.
    StackObject {
        /// A service.
        #[default]
        Service "service",
        /// A network.
        Network "network",
        /// A secret.
        Secret "secret",
        /// A config.
        Config "config",
    }
}

words! {
    /// A kind of change.
    StackAction {
        /// The object is new.
        #[default]
        Create "create",
        /// It gets another specification.
        Update "update",
        /// A secret or config gets a new version with other content.
        Rotate "rotate",
        /// It is removed.
        Remove "remove",
    }
}

/// A changed field of a specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FieldChange {
    /// Its place: `Task.Container.Image`, or for an entry of a list `Task.Environment[LEVEL]`.
    pub path: String,
    /// Its value before; `null` if it had none.
    pub old: serde_json::Value,
    /// Its value afterwards.
    pub new: serde_json::Value,
}

impl FieldChange {
    /// Leaves only the fact that the field is added, changed or removed.
    pub fn hide(&mut self) {
        for value in [&mut self.old, &mut self.new] {
            if !value.is_null() {
                *value = "(hidden)".into();
            }
        }
    }
}

/// A stack in the cluster, whichever client has deployed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Stack {
    /// Its name.
    pub name: String,
    /// The names of its services.
    pub services: Vec<String>,
    /// Number of its tasks that run, without those of jobs.
    pub running: u64,
    /// Number of its tasks that are to run.
    pub desired: u64,
    /// Whether managers have a release to return to.
    pub can_roll_back: bool,
    /// Its jobs whose last run has failed.
    #[serde(default)]
    pub failed_jobs: Vec<String>,
}
