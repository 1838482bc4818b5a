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

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn the_agent_waits_for_the_acknowledgement() {
        let (follower, mut announced) = mpsc::channel(1);
        let topology = Arc::new(Topology::empty(4789.try_into().unwrap()));
        let mut announcing = pin!(AppliedTopology::announce(&topology, &follower));
        let mut context = Context::from_waker(Waker::noop());
        assert!(announcing.as_mut().poll(&mut context).is_pending());
        let applied = announced.try_recv().unwrap();
        assert!(announcing.as_mut().poll(&mut context).is_pending());
        applied.acknowledge();
        assert!(announcing.poll(&mut context).is_ready());
    }
}
