//! End of a membership's task: netd stops, or the node leaves the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use control::ca::UnlockKey;
use images::KeptImages;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::error;

use super::MemberTask;
use crate::encryption::Tunnel;
use agent::DesiredState;
use workloads::images::blocking;
use workloads::worker::with_namespace;

/// Timeout for the tasks and the gossip of a node that leaves.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

/// How a membership's task ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// netd stops. Tasks continue to run, and the next start resumes the membership.
    Close,
    /// The node leaves the cluster.
    Leave,
}

/// Waits for the request to end. A dropped handle means [`Ending::Close`].
pub(super) async fn requested(mut ending: watch::Receiver<Option<Ending>>) -> Ending {
    let ending = ending.wait_for(Option::is_some).await;
    ending.map_or(Ending::Close, |it| it.unwrap_or(Ending::Close))
}

impl MemberTask {
    /// Returns the key that unlocks the files on disk, if there are any, and they are locked.
    pub(super) async fn end(mut self, ending: Ending) -> Option<UnlockKey> {
        self.renewal.cancel();
        match ending {
            Ending::Close => {
                self.manager.resign().await;
                // The worker gets no assignment without tasks: they continue to run.
                self.session.abort();
                self.node.lock
            }
            Ending::Leave => {
                self.leave().await;
                None
            }
        }
    }

    async fn leave(mut self) {
        self.context.containers.attachments().set_cluster(false);
        self.session.leave().await;
        if timeout(LEAVE_TIMEOUT, self.tasks_end()).await.is_err() {
            error!("some tasks of this node have not ended: the next start ends them");
        }
        if let Err(error) = self.context.containers.remove_ended_tasks(&BTreeSet::new()) {
            error!(%error, "remove the logs of tasks");
        }
        let images = self.context.images.clone();
        if let Err(error) = blocking(move || images.store()?.keep(&KeptImages::new())).await {
            error!(%error, "release the images that this node has kept for the cluster");
        }
        self.manager.close().await;
        self.context.manager.send_replace(None);
        self.context.tls.send_replace(None);
        self.context.tunnel.send_replace(Some(Tunnel::default()));
        self.context
            .desired_state
            .send_replace(DesiredState::alone());
        let mut gossip = self.context.gossip.clone();
        // A node that joins again before gossip has ended would find itself there.
        let _ = timeout(LEAVE_TIMEOUT, gossip.wait_for(Option::is_none)).await;
        if let Err(error) = self.dir.remove() {
            error!(%error, "the next start resumes this membership: its files cannot be removed");
        }
        self.context.status.send_replace(None);
    }

    async fn tasks_end(&self) {
        const POLL: Duration = Duration::from_millis(50);
        let instance = &self.context.config.instance;
        while self.executor.adopt().is_ok_and(|tasks| !tasks.is_empty())
            || !with_namespace(instance).is_empty()
        {
            sleep(POLL).await;
        }
    }
}
