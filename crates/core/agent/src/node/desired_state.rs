//! Desired state from the managers: how a node joins and leaves a cluster.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use dataplane::Dataplane;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};
use tracing::info;

use super::NodeAgent;
use crate::DesiredState;
use crate::FileLine;
use crate::peers::Peers;
use model::{Failure, chain};

/// How long a node waits for its assignment before it falls back to the records it published before
/// the restart. The kernel is unchanged meanwhile.
const PART_WAIT: Duration = Duration::from_secs(1);

impl NodeAgent {
    /// Opens the data plane, and joins gossip meanwhile. After an upgrade the kernel verifies all programs, which takes
    /// longer than other nodes wait for this one. An error is left to the first pass, which tries again and reports it.
    pub(crate) async fn rejoin(&mut self, mut desired: watch::Receiver<DesiredState>) {
        let (runtime, settings) = (Handle::current(), self.dataplane_settings());
        let mut opening = spawn_blocking(move || runtime.block_on(Dataplane::open(settings)));
        let opened = loop {
            let due = self.part_due.filter(|it| *it > Instant::now());
            tokio::select! {
                opened = &mut opening => break opened,
                Ok(()) = desired.changed() => {
                    self.desired_state = desired.borrow_and_update().clone();
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
            if self.desired_state.gossip.is_some() {
                self.take_desired_state().await;
            }
        };
        match opened {
            Ok(Ok(opened)) => self.keep(opened),
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            Ok(Err(_)) | Err(_) => {}
        }
    }

    /// Takes a new desired state, then makes a pass.
    pub(crate) async fn follow(&mut self, desired_state: DesiredState) {
        if desired_state.encryption != self.desired_state.encryption
            || desired_state.host != self.desired_state.host
        {
            // The topology may stay as it is.
            self.apply_due = Some(Instant::now());
        }
        self.desired_state = desired_state;
        self.pass().await;
    }

    /// Applies the latest desired state: joins or leaves gossip, and takes the assignment. Failures
    /// are retried in the next pass.
    pub(super) async fn take_desired_state(&mut self) {
        if let Some(part) = &self.desired_state.part
            && self.policies.update(part) | self.outbound.update(part)
        {
            // The topology may stay as it is.
            self.apply_due = Some(Instant::now());
        }
        self.take_edge();
        let wanted = self.desired_state.gossip.clone();
        let is_part_coming = self.desired_state.part.is_none() && self.desired_state.is_part_coming;
        if wanted.is_some() && self.peers.is_none() && is_part_coming {
            let due = *self
                .part_due
                .get_or_insert_with(|| Instant::now() + PART_WAIT);
            if Instant::now() < due {
                return;
            }
        }
        if wanted.as_ref().map(Arc::as_ptr) != self.gossip.as_ref().map(Arc::as_ptr) {
            self.gossip = None;
            match (self.peers.take(), &wanted) {
                (Some(peers), Some(_)) => peers.close().await,
                (Some(peers), None) => {
                    if let Some(alone) = peers.leave().await {
                        self.take(alone);
                    }
                    info!("this node is in no cluster any more");
                }
                (None, _) => {}
            }
            if let Some(gossip) = wanted {
                let name = gossip.node.as_ref().unwrap_or(&self.host_name);
                if *name != self.settings.node {
                    self.names.rename(name);
                    self.settings.node = name.clone();
                    self.publish_addresses();
                }
                let assigned = self.desired_state.part.as_deref();
                let assigned = assigned.map(|part| (part, &*self.desired_state.host));
                match Peers::resume(&self.settings, &gossip, assigned).await {
                    Ok(peers) => {
                        self.peers = Some(peers);
                        self.part_due = None;
                    }
                    Err(error) => {
                        let message = format!("cannot start gossip: {}", chain(&*error));
                        return self.refuse(vec![Failure {
                            object: FileLine {
                                file: self.settings.topology.clone(),
                                line: 0,
                            },
                            cause: message,
                        }]);
                    }
                }
                self.gossip = Some(gossip);
            }
            let cluster = self.peers.as_ref().map(Peers::cluster);
            self.cluster.send_replace(cluster.clone());
            // The leader may have sent other keys while this node was joining.
            if let Some(cluster) = cluster {
                cluster.reload_keys();
            }
        }
        if let Some(peers) = &mut self.peers {
            peers.keep_clear_of(&self.desired_state.host);
        }
        if let (Some(peers), Some(part)) = (&mut self.peers, self.desired_state.part.take()) {
            peers.assign(&part);
        }
        if self.desired_state.is_alone && self.peers.is_none() {
            self.stay_alone().await;
        } else {
            self.alone = None;
        }
    }
}
