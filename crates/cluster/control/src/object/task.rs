//! Tasks.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::{ServiceSpec, TaskSpec};
use serde::{Deserialize, Serialize};

use super::{Endpoint, Meta};
use crate::Time;

/// One scheduled unit of a service. It is never restarted: a new task takes its slot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Task {
    pub id: Id,
    pub meta: Meta,
    pub service: Id,
    pub slot: Slot,
    /// Spec at the time of its creation. The service may have another one by now.
    pub spec: Arc<TaskSpec>,
    /// Endpoint of the service at the time of its creation.
    pub endpoint: Arc<Endpoint>,
    /// [`super::Service::generation`] at the time of its creation.
    pub generation: u64,
    /// [`super::Service::iteration`] at the time of its creation.
    pub iteration: u64,
    /// [`super::Service::generation`] of the update that has created it; `None` if no update has.
    pub update: Option<u64>,
    /// `None` until it is scheduled.
    pub node: Option<Id>,
    /// Attachments to its networks.
    pub attachments: Vec<Attachment>,
    /// Desired state.
    pub desired: TaskState,
    /// Observed state.
    pub status: TaskStatus,
    /// The task in whose network namespace it runs. The scheduler sets it with the node.
    #[serde(default)]
    pub network_of: Option<Id>,
}

impl Task {
    /// Sort key by age; tasks that are not committed yet are the youngest.
    pub(crate) const fn age(&self) -> (bool, Time, Id) {
        (self.meta.version == 0, self.meta.created, self.id)
    }

    /// Name of an attachment; `None` for tasks of services.
    #[must_use]
    pub fn own_name(&self) -> Option<&str> {
        let name = self.spec.process.hostname.as_deref();
        name.filter(|_| !self.slot.has_service())
    }

    /// The name of the container in Swarm: service name, slot and identifier.
    #[must_use]
    pub fn full_name(&self, service: &str) -> String {
        format!("{service}.{}.{}", self.slot, self.id)
    }

    /// Whether it is desired to run now or soon, even if it has ended.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.desired <= TaskState::Running
    }

    /// Whether it runs, and is to go on.
    pub(crate) fn is_serving(&self) -> bool {
        self.status.state == TaskState::Running && self.is_wanted()
    }

    /// Whether it is on a network, and is to stay there.
    pub(crate) fn uses(&self, network: Id) -> bool {
        self.is_wanted()
            && !self.status.state.has_ended()
            && self.spec.networks.iter().any(|it| it.network == network)
    }
}

/// Whether a task is desired to run, or as a job to complete.
pub(crate) fn is_wanted(task: &Task) -> bool {
    task.desired <= TaskState::Complete
}

/// Whether a task uses resources of its node.
pub(crate) fn is_placed(task: &Task) -> bool {
    (TaskState::Assigned..=TaskState::Running).contains(&task.status.state)
}

/// A task's position in its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Slot {
    /// Of a replicated service, from 1.
    Number(u64),
    /// Of a global service: the task of this node.
    Node(Id),
    /// An attachment without a service. [`Task::service`] is its own identifier.
    Attachment,
    /// The same for a container that belongs to its node: the node ends it with the container.
    Container,
    /// Of a service's [`super::Canary`], from 1.
    Canary(u64),
}

impl Slot {
    /// Whether its task belongs to a service.
    #[must_use]
    pub const fn has_service(self) -> bool {
        match self {
            Self::Number(_) | Self::Node(_) | Self::Canary(_) => true,
            Self::Attachment | Self::Container => false,
        }
    }

    #[must_use]
    pub const fn is_canary(self) -> bool {
        matches!(self, Self::Canary(_))
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Node(node) => node.fmt(f),
            Self::Attachment => f.write_str("attachment"),
            Self::Container => f.write_str("container"),
            Self::Canary(number) => write!(f, "canary-{number}"),
        }
    }
}

/// A task's attachment to a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    pub network: Id,
    /// At most one address of each family.
    pub addresses: Vec<IpAddr>,
}

/// Observed state of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    pub state: TaskState,
    pub since: Time,
    /// Time of the start; `None` if it has never run.
    pub running: Option<Time>,
    /// Present activity.
    pub message: String,
    /// The error, or the reason to wait; empty if there is none.
    pub error: String,
    /// Exit status of the process; negative for a signal.
    pub exit: Option<i32>,
    /// Identifier of the process while it runs.
    pub pid: Option<u32>,
    /// In a node's report: for [`super::Service::unnamed_volumes`]. Only the node knows those that the image declares.
    #[serde(default)]
    pub unnamed_volumes: Vec<String>,
    /// In a node's report: the targets of the writable directories on its own disks with which it has started the task.
    #[serde(default)]
    pub directories: Vec<String>,
}

impl TaskStatus {
    /// The start of the message of a task that has ended as unhealthy.
    pub const HEALTH_CHECK: &str = "the last health check";
    /// The message of a running task that its node stops on its own: it is unhealthy, or the host powers off.
    pub const STOPPING: &str = "stopping";
    /// The message of a task that has made way for new files of its volume. It is replaced whatever its restart policy is.
    pub const IMPORTING: &str = "stopped for an import";

    /// Whether the task has ended without being told to.
    pub(crate) const fn has_ended_by_itself(&self) -> bool {
        matches!(
            self.state,
            TaskState::Complete | TaskState::Failed | TaskState::Rejected
        )
    }

    /// Whether managers have stopped the task, because its job's run has exceeded the time limit.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.error.starts_with(ServiceSpec::RUN_TIMED_OUT)
    }

    /// The error, with the output of the last health check or the signal that has ended the task.
    #[must_use]
    pub fn failure(&self) -> String {
        let (error, message) = (&self.error, &self.message);
        match self.exit {
            _ if message.starts_with(Self::HEALTH_CHECK) => format!("{error}: {message}"),
            Some(signal @ ..0) => format!("{error}, by signal {}", -signal),
            _ => error.clone(),
        }
    }
}

/// How the tasks of a service have ended by themselves, whatever the limit of the task history. It is no part of the service,
/// whose version clients compare and nodes publish.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskEndings {
    /// Identifier of the service.
    pub id: Id,
    pub meta: Meta,
    /// Tasks that have failed or were rejected.
    pub failures: u64,
    /// Tasks that have replaced one which had ended by itself.
    pub restarts: u64,
    /// Times of the latest failures, the oldest first.
    pub failed_at: Vec<Time>,
    /// Status and generation of the task that has ended last.
    pub last: TaskStatus,
    pub generation: u64,
    /// The slots whose tasks have lately ended unexpectedly, with that task's spec.
    #[serde(default)]
    pub series: Vec<EndingSeries>,
}

/// Unexpected endings in one slot that have followed each other closely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndingSeries {
    pub slot: Slot,
    pub count: u64,
    pub first: Time,
    pub last: Time,
    /// The longest time between two of them.
    pub longest_gap: Duration,
}

/// States of a task in order: it never goes back. The numbers are Swarm's.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[repr(u16)]
pub enum TaskState {
    /// The task waits for addresses.
    #[default]
    New = 0,
    /// The task waits for a node.
    Pending = 64,
    /// The task has a node that has not received it yet.
    Assigned = 192,
    /// The node has received the task.
    Accepted = 256,
    /// The node creates its network and files.
    Preparing = 320,
    /// The task can start.
    Ready = 384,
    /// The process has started and is not healthy yet.
    Starting = 448,
    /// The process runs, and is healthy.
    Running = 512,
    /// The process has ended with status 0.
    Complete = 576,
    /// The task was stopped.
    Shutdown = 640,
    /// The process has ended with another status.
    Failed = 704,
    /// The node cannot run the task.
    Rejected = 768,
    /// Desired state only: the task is removed as soon as it has ended.
    Remove = 800,
    /// The node has been down for a day.
    Orphaned = 832,
}

impl TaskState {
    /// Whether its process has ended, or never started.
    #[must_use]
    pub fn has_ended(self) -> bool {
        self > Self::Running
    }

    /// The name of the state in Swarm.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Assigned => "assigned",
            Self::Accepted => "accepted",
            Self::Preparing => "preparing",
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Remove => "remove",
            Self::Orphaned => "orphaned",
        }
    }
}
