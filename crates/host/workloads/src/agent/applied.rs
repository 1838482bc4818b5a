//! The channel on which the agent announces each topology that the kernel has.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use topology::Topology;

/// A topology that the kernel has. The agent waits until this value is acknowledged or dropped.
#[derive(Debug)]
pub struct AppliedTopology {
    pub topology: Arc<Topology>,
    acknowledgement: oneshot::Sender<()>,
}

impl AppliedTopology {
    /// Sends a topology to its follower, and waits for the acknowledgement. A follower that has ended delays nothing.
    pub async fn announce(topology: &Arc<Topology>, follower: &mpsc::Sender<Self>) {
        let (acknowledgement, acknowledged) = oneshot::channel();
        let applied = Self {
            topology: topology.clone(),
            acknowledgement,
        };
        if follower.send(applied).await.is_ok() {
            let _ = acknowledged.await;
        }
    }

    /// Lets the agent go on.
    pub fn acknowledge(self) {
        let _ = self.acknowledgement.send(());
    }
}
