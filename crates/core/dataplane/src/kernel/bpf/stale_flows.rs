//! Finds and removes stale flows: their backend, interface or node no longer exists.
//!
//! Two races leave such flows behind. A program that has read an old frontend value may open a flow
//! after the purge, and a process may end between updating the maps and purging the flows. Also
//! removes idle UDP flows of draining backends; active ones move by themselves.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use abi::{Backend, Flow, FlowKey, Side, backend_state, delivery, protocol};

use super::flows::{flow_entries, opposite_key, owns_state};
use super::maps::Maps;
use super::table::TableError;
use crate::tables::Balancer;

/// Time allowed for an answer to a datagram.
const ANSWER_TIMEOUT_NS: u64 = 5_000_000_000;

/// The backends of some flows, as stored in the maps.
#[derive(Debug)]
pub(super) struct Backends {
    known: BTreeMap<u32, Backend>,
    /// Draining backends with other flows than TCP that no frontend selects any more.
    retired: BTreeSet<u32>,
}

impl Backends {
    /// Whether the flow needs another backend: its own was removed, or it is draining and the flow
    /// is neither TCP nor waiting for an answer.
    pub(super) fn is_stale(&self, key: &FlowKey, flow: &Flow, now: u64) -> bool {
        let is_silent = now.saturating_sub(flow.last_ns) > ANSWER_TIMEOUT_NS;
        // A translated direct connection has no service backend.
        if flow.backend == 0 {
            return false;
        }
        let may_move = key.protocol != protocol::TCP && is_silent;
        !self.known.contains_key(&flow.backend) || may_move && self.retired.contains(&flow.backend)
    }
}

impl Maps {
    /// Reads the backends of these flows.
    pub(super) fn backends<'a>(
        &self,
        flows: impl Iterator<Item = (&'a FlowKey, &'a Flow)> + Clone,
    ) -> Result<Backends, TableError> {
        let mut known = BTreeMap::new();
        for id in BTreeSet::from_iter(flows.clone().map(|(_, flow)| flow.backend)) {
            known.extend(self.backends.get(&id)?.map(|backend| (id, backend)));
        }
        // TCP flows never move, and so are no reason to read all frontends.
        let movable = flows.filter(|(key, _)| key.protocol != protocol::TCP);
        let drains = |id: &u32| {
            known
                .get(id)
                .is_some_and(|it| it.state == backend_state::DRAINING)
        };
        let mut retired = BTreeSet::from_iter(movable.map(|(_, flow)| flow.backend).filter(drains));
        if !retired.is_empty() {
            let (frontends, _) = self.frontends()?;
            let mut seen = HashSet::new();
            let distinct = frontends
                .values()
                .filter(|it| seen.insert(&it.backend_table));
            for id in distinct.flat_map(Balancer::backends) {
                retired.remove(&id);
            }
        }
        Ok(Backends { known, retired })
    }

    /// Removes the flows other than TCP that `is_forbidden` selects by their reverse key: the fast path does not
    /// ask the policy. A TCP flow has to translate the reset that ends it.
    pub(crate) fn remove_forbidden_flows(
        &self,
        is_forbidden: impl Fn(&FlowKey) -> bool,
    ) -> Result<(), TableError> {
        let mut flows = flow_entries(&self.flows)?;
        flows.retain(|(key, _)| {
            key.side == Side::Reverse as u8 && key.protocol != protocol::TCP && is_forbidden(key)
        });
        self.remove_flows(&self.flows, &flows)
    }

    /// Removes all flows with a key that `is_meant` selects.
    pub(crate) fn remove_flows_where(
        &self,
        is_meant: impl Fn(&FlowKey) -> bool,
    ) -> Result<(), TableError> {
        for table in [&self.flows, &self.embryos] {
            let mut flows = flow_entries(table)?;
            flows.retain(|(key, _)| is_meant(key));
            self.remove_flows(table, &flows)?;
        }
        Ok(())
    }

    /// Removes stale flows that a process left behind by ending between an update of the maps and
    /// the purge. Returns their number.
    pub(crate) fn remove_stale_flows(&self, now: u64) -> Result<usize, TableError> {
        let ifaces: BTreeSet<u32> = self.ifaces.entries()?.into_iter().map(|(n, _)| n).collect();
        let vteps = self.vteps.entries()?.into_iter();
        let vteps: BTreeSet<u32> = vteps
            .filter(|(_, v)| !v.address.is_unspecified())
            .map(|(number, _)| number)
            .collect();
        let mut swept = 0;
        for table in [&self.flows, &self.embryos] {
            let entries = flow_entries(table)?;
            let backends = self.backends(entries.iter().map(|(key, flow)| (key, flow)))?;
            let leads_nowhere = |(key, flow): &(FlowKey, Flow)| {
                if backends.is_stale(key, flow, now) {
                    return true;
                }
                if flow.backend == 0 {
                    return flow.delivery.kind == delivery::TASK
                        && !ifaces.contains(&flow.delivery.target);
                }
                let to_backend = key.side == Side::Forward as u8;
                let node = backends.known[&flow.backend].vtep;
                match flow.delivery.kind {
                    delivery::TASK => {
                        !ifaces.contains(&flow.delivery.target) || to_backend && node != 0
                    }
                    delivery::TUNNEL | delivery::MESH if to_backend => flow.delivery.target != node,
                    delivery::TUNNEL | delivery::MESH => !vteps.contains(&flow.delivery.target),
                    _ => false,
                }
            };
            let gone: Vec<(FlowKey, Flow)> = entries.into_iter().filter(leads_nowhere).collect();
            self.remove_flows(table, &gone)?;
            // For a forward entry, also remove the reverse entry, which records whether the flow
            // was counted.
            let halves = gone.iter().filter(|(key, flow)| !owns_state(key, flow));
            for (key, flow) in halves {
                let owner = opposite_key(key, flow);
                if let Some(flow) = table.get(&owner)? {
                    self.remove_flows(table, &[(owner, flow)])?;
                }
            }
            swept += gone.len();
        }
        Ok(swept)
    }
}
