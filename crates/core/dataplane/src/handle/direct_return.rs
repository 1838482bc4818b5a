//! Runs the direct return test.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::Dataplane;
use crate::desired::Desired;
use crate::kernel;
use crate::lower::direct_return::{self, DirectReturn};

impl Dataplane {
    /// Tests the nodes that are to reply to clients directly; without an answer, the previous
    /// result stays.
    pub(super) async fn test_direct_return(
        &mut self,
        desired: &Desired,
    ) -> BTreeMap<IpAddr, DirectReturn> {
        let nodes = direct_return::nodes(desired);
        self.direct.retain(|node, _| nodes.contains(node));
        if nodes.is_empty() {
            return BTreeMap::new();
        }
        let own = desired.address;
        let asked =
            tokio::task::spawn_blocking(move || kernel::direct_return::test_nodes(own, &nodes))
                .await;
        let answers = match asked {
            Ok(Ok(answers)) => answers,
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot probe nodes for direct server return");
                BTreeMap::new()
            }
            Err(_) => BTreeMap::new(),
        };
        for (node, proof) in answers {
            let kept = self.direct.entry(node).or_insert(proof);
            if proof != DirectReturn::NoAnswer {
                *kept = proof;
            }
        }
        self.direct.clone()
    }
}
