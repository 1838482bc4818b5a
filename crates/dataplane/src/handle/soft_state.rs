//! Hands the applied state to the parts that keep maps outside of the planner.

use std::collections::BTreeMap;

use super::Dataplane;
use crate::desired::Desired;
use crate::lower::Facts;
use crate::names::LinkName;
use crate::{path_sizes, routing};

impl Dataplane {
    /// Brings the status up to date, and the probes of paths, which follow from it.
    pub(super) fn update_status(
        &mut self,
        desired: &Desired,
        facts: &Facts,
        index: &BTreeMap<LinkName, u32>,
    ) {
        self.status.update(desired, facts, &self.maps);
        let routing = self.status.check_input.routing.clone();
        let neighbours = self.status.vteps.iter().filter_map(|(number, address)| {
            let uplink = routing.nodes.get(address)?.as_ref()?;
            Some((*number, (*address, *index.get(uplink)?)))
        });
        self.router.update(routing::Input {
            address: desired.address,
            neighbours: neighbours.collect(),
            routing,
        });
        if let Some(underlay) = self.status.underlay.clone() {
            let others = self.status.vteps.range(1..);
            self.path_sizes.update(path_sizes::Input {
                underlay,
                port: desired.data_path_port,
                nodes: others.map(|(number, node)| (*number, *node)).collect(),
            });
        }
    }
}
