//! Why something cannot be done with a container.

use std::io;

use dataplane::NamespaceError;
use model::chain;
use runtime::{FilesError, NoSignal};
use topology::LocalConflict;

use super::network::PlaceError;
use crate::spec::BadSpec;

/// Why something cannot be done with a container. The texts are Docker's where it has some.
#[derive(Debug, thiserror::Error)]
pub enum ContainerError {
    /// There is none of this name.
    #[error("No such container: {0}")]
    NotFound(String),
    /// It belongs to a service, which decides that.
    #[error(
        "container {0} belongs to a service: this command is only for standalone containers; use `netctl service` for the tasks of a service"
    )]
    OfService(String),
    /// Several IDs begin like that.
    #[error("Multiple IDs found with provided prefix: {0}")]
    Ambiguous(String),
    /// The name is taken.
    #[error(
        "Conflict. The container name \"/{name}\" is already in use by container \"{id}\". You have to remove (or rename) that \
         container to be able to reuse that name."
    )]
    NameTaken {
        /// The name.
        name: String,
        /// The container that has it.
        id: String,
    },
    /// The name cannot be one.
    #[error(
        "Invalid container name ({0}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed, up to 63 characters"
    )]
    Name(String),
    /// The node does not have the image.
    #[error("No such image: {0}")]
    NoImage(String),
    /// A setting means nothing here, or cannot be.
    #[error("{0}")]
    Spec(String),
    /// It runs.
    #[error(
        "cannot remove container \"/{0}\": container is running: stop the container before removing or force remove"
    )]
    Running(String),
    /// The files of an ended task are still being removed.
    #[error("removal of container {0} is already in progress")]
    Removing(String),
    /// It has been killed, but its processes, mounts or namespace are still there.
    #[error("container {0} cannot be removed yet: netd keeps trying, and its log has the reason")]
    Stuck(String),
    /// It does not run.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// Files of it cannot be read or written.
    #[error("{}", files_text(.path, .container, .error))]
    Files {
        /// The path in the container.
        path: String,
        /// The container.
        container: String,
        /// Why not.
        error: FilesError,
    },
    /// It is paused already, or not paused.
    #[error("Container {0} is {1} paused")]
    Paused(String, &'static str),
    /// It is on the network.
    #[error("endpoint with name {0} already exists in network {1}")]
    Connected(String, String),
    /// It is not on the network.
    #[error("container {0} is not connected to network {1}")]
    NotConnected(String, String),
    /// A network of the cluster is not for a container that runs.
    #[error(
        "network {0} is the cluster's, and cannot change while the container runs: stop the container, connect or disconnect it, and start it again"
    )]
    Shared(String),
    /// Its name on a network of the cluster is fixed while it runs.
    #[error(
        "the container runs on a network of the cluster, where DNS and policies would keep its old name: stop it, rename it, and start it again"
    )]
    RenameShared,
    /// It can run nothing further while it is paused.
    #[error("Container {0} is paused, unpause the container before exec")]
    Frozen(String),
    /// There is no such signal.
    #[error(transparent)]
    Signal(#[from] NoSignal),
    /// It cannot be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Its image cannot be found out.
    #[error(transparent)]
    Image(#[from] images::Error),
    /// The host has refused something.
    #[error(transparent)]
    Runtime(#[from] runtime::Error),
    /// It cannot be written down.
    #[error("save the container")]
    Write(#[source] io::Error),
}

/// Why a container cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A step of its life cycle has failed.
    #[error("{0}")]
    Rejected(String),
    /// A setting is none.
    #[error(transparent)]
    Spec(#[from] BadSpec),
    /// It has no network namespace.
    #[error("{}", chain(.0))]
    Namespace(#[from] NamespaceError),
    /// It has no addresses or ports.
    #[error(transparent)]
    Place(#[from] PlaceError),
    /// No manager has answered.
    #[error(
        "no manager has attached the container to its networks within 30 s; check the managers with `netctl status`"
    )]
    Silent,
    /// Another container or service has its port or network.
    #[error(transparent)]
    Conflict(LocalConflict),
    /// The data plane has not given it a network.
    #[error("the network of the container is not ready: {0}")]
    Unattached(String),
    /// Its command cannot be run.
    #[error("failed to create task for container: {0}")]
    Command(String),
    /// It was stopped before.
    #[error("the container was stopped before it had started")]
    Stopped,
    /// The container whose namespace of this kind it joins does not run.
    #[error("cannot join {0} of a non running container: {1}")]
    NoOther(&'static str, String),
    /// The host is about to power off.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// It runs already, but is paused.
    #[error("cannot start a paused container, try unpause instead")]
    Paused,
}

fn files_text(path: &str, container: &str, error: &FilesError) -> String {
    match error {
        FilesError::NotFound => format!("Could not find the file {path} in container {container}"),
        FilesError::NoDirectory | FilesError::Failed(_) | FilesError::Start(_) => {
            format!("{path} in container {container}: {error}")
        }
    }
}
