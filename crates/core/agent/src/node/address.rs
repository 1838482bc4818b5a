//! A node whose address netd has chosen goes on with another one when that is gone: a DHCP server may give a
//! new address at any time.

use dataplane::{Problem, ProblemCode};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{NodeAgent, RETRY};
use crate::peers::Peers;
use crate::settings::Source;
use model::chain;
use swim::own_address;

impl NodeAgent {
    /// Moves gossip to the node's current address, if the former one is gone and was not
    /// configured. Returns whether it did.
    pub(super) async fn follow_address(&mut self) -> bool {
        let is_gone = |problem: &Problem| problem.code == ProblemCode::Underlay;
        let failed = self.reached.as_ref().err();
        let Some(gossip) = self.settings.source.gossip().filter(|_| {
            failed.is_some_and(|error| !error.applied && error.problems.iter().any(is_gone))
        }) else {
            return false;
        };
        let (Some(peers), None) = (&self.peers, gossip.address) else {
            return false;
        };
        // Between two addresses a node has none.
        let Ok(address) = own_address(&gossip.seeds).await else {
            return false;
        };
        if address == peers.address() {
            return false;
        }
        // As long as others believe that the node lives at the old address they refuse another of its name.
        let mut moved = match Peers::start(&self.settings, gossip).await {
            Ok(moved) => moved,
            Err(error) => {
                warn!(%address, error = chain(&*error), "cannot start gossip on the new address yet");
                self.next = Instant::now() + RETRY;
                return false;
            }
        };
        info!(%address, "this node has another address");
        moved.read(&self.settings.topology);
        self.cluster.send_replace(Some(moved.cluster()));
        if let Some(peers) = self.peers.replace(moved) {
            peers.close().await;
        }
        true
    }

    /// Adds advice for the case that the operator has configured the address.
    pub(super) fn explain_address(&self, problems: &mut [Problem]) {
        let is_chosen = match &self.settings.source {
            Source::Others(gossip) => gossip.address.is_some(),
            Source::Managers { address } => address.is_some(),
            Source::File => false,
        };
        let about_address = |it: &&mut Problem| it.code == ProblemCode::Underlay;
        for problem in problems
            .iter_mut()
            .filter(about_address)
            .filter(|_| is_chosen)
        {
            problem.needed += ", or another `advertise_addr`";
        }
    }
}
