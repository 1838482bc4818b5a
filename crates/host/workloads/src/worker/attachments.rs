//! Places of this node's containers on networks of the cluster.
//!
//! The leader makes a task for each, without a process, and the worker a network namespace:
//!
//! ```text
//! container ── attach() ──► Attachments ── requested() ──► LeaderSession ── FromNode::Attach ──► leader
//!           ◄── when it is ready ──    ◄── set_ready() ── Worker ◄── Assignment ─────────────────┘
//! ```
//!
//! The task ends with the container, and the container when a manager ends its task.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;

use control::command::ContainerAttachment;
use model::Id;
use tokio::sync::watch;

/// Attachments by their tasks. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Attachments(Arc<watch::Sender<Known>>);

#[derive(Debug, Default)]
struct Known {
    /// Whether this node is in a cluster.
    has_cluster: bool,
    all: BTreeMap<Id, (ContainerAttachment, Progress)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Progress {
    Requested,
    /// Its namespace has all addresses.
    Ready,
    /// It has ended, or was refused.
    Over(String),
}

/// Why a container is on no network of the cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AttachError {
    /// There is no cluster that could have the network.
    #[error("network {0} not found")]
    NoCluster(String),
    /// The leader or the worker has refused it.
    #[error("{0}")]
    Refused(String),
}

impl Attachments {
    /// Notes whether this node is in a cluster.
    pub fn set_cluster(&self, has_cluster: bool) {
        self.0.send_modify(|known| known.has_cluster = has_cluster);
    }

    /// Attaches a container; returns when its namespace has all addresses.
    pub(crate) async fn attach(&self, wanted: ContainerAttachment) -> Result<(), AttachError> {
        let task = wanted.task;
        if !self.0.borrow().has_cluster {
            let name = wanted.networks.into_iter().next().map(|(name, _)| name);
            return Err(AttachError::NoCluster(name.unwrap_or_default()));
        }
        self.0.send_modify(|known| {
            known.all.insert(task, (wanted, Progress::Requested));
        });
        match self
            .until(task, |progress| *progress != Progress::Requested)
            .await
        {
            Some(Progress::Over(reason)) => Err(AttachError::Refused(reason)),
            Some(Progress::Requested | Progress::Ready) | None => Ok(()),
        }
    }

    /// Notes an attachment of a container that has run since the netd before.
    pub(crate) fn restore(&self, wanted: ContainerAttachment) {
        self.0.send_modify(|known| {
            known.all.insert(wanted.task, (wanted, Progress::Ready));
        });
    }

    /// Ends an attachment.
    pub(crate) fn release(&self, task: Id) {
        self.0.send_modify(|known| {
            known.all.remove(&task);
        });
    }

    /// Returns when a manager has ended an attachment.
    pub(crate) async fn revoked(&self, task: Id) {
        let is_over = |progress: &Progress| matches!(progress, Progress::Over(_));
        if self.until(task, is_over).await.is_none() {
            pending::<()>().await;
        }
    }

    /// The progress of an attachment, as soon as it is what is awaited; `None` once it is released.
    async fn until(&self, task: Id, is_awaited: impl Fn(&Progress) -> bool) -> Option<Progress> {
        let mut known = self.0.subscribe();
        let is_there = |known: &Known| known.all.get(&task).is_none_or(|(_, it)| is_awaited(it));
        // The sender lives as long as this.
        let known = known.wait_for(is_there).await.ok()?;
        known.all.get(&task).map(|(_, progress)| progress.clone())
    }

    /// Changes of the requests.
    pub fn changes(&self) -> Changes {
        Changes(self.0.subscribe())
    }

    /// All that containers have requested, but for those that are over.
    pub fn requested(&self) -> Vec<ContainerAttachment> {
        let known = self.0.borrow();
        let all = known.all.values();
        let all = all.filter(|(_, progress)| !matches!(progress, Progress::Over(_)));
        all.map(|(wanted, _)| wanted.clone()).collect()
    }

    /// Whether a container still has, or awaits, its attachment.
    pub fn is_wanted(&self, task: Id) -> bool {
        self.0.borrow().all.contains_key(&task)
    }

    /// Notes that the namespace has all addresses.
    pub fn set_ready(&self, task: Id) {
        self.set(task, Progress::Ready);
    }

    /// Has the container end, or not start.
    pub fn refuse(&self, task: Id, reason: String) {
        self.set(task, Progress::Over(reason));
    }

    /// Returns when the container has no use for its attachment any more.
    pub async fn released(&self, task: Id) {
        self.until(task, |_| false).await;
    }

    fn set(&self, task: Id, progress: Progress) {
        self.0
            .send_if_modified(|known| match known.all.get_mut(&task) {
                Some((_, now)) if *now != progress => {
                    *now = progress;
                    true
                }
                Some(_) | None => false,
            });
    }
}

/// Signals that the requests may have changed.
#[derive(Debug)]
pub struct Changes(watch::Receiver<Known>);

impl Changes {
    /// Returns after a change.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            // Without containers there are no requests.
            pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(task: u128) -> ContainerAttachment {
        ContainerAttachment {
            task: Id::new(task),
            name: "web".to_owned(),
            networks: vec![("app".to_owned(), Vec::new())],
        }
    }

    #[tokio::test]
    async fn a_container_waits_for_its_manager_and_is_told_why_not() {
        let all = Attachments::default();
        let error = all.attach(wanted(1)).await.unwrap_err();
        assert_eq!(error.to_string(), "network app not found");
        assert_eq!(all.requested(), []);

        all.set_cluster(true);
        let (attached, ()) = tokio::join!(all.attach(wanted(1)), async {
            assert_eq!(all.requested(), [wanted(1)]);
            all.set_ready(Id::new(1));
        });
        attached.unwrap();
        let (refused, ()) = tokio::join!(all.attach(wanted(2)), async {
            all.refuse(Id::new(2), "network app not manually attachable".to_owned());
        });
        let text = refused.unwrap_err().to_string();
        assert_eq!(text, "network app not manually attachable");

        all.refuse(Id::new(1), "shutdown".to_owned());
        all.revoked(Id::new(1)).await;
        all.release(Id::new(1));
        all.released(Id::new(1)).await;
        assert!(!all.is_wanted(Id::new(1)) && all.is_wanted(Id::new(2)));
    }
}
