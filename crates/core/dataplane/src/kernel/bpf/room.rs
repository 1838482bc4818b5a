//! Keeps room in the map of established flows, for every task and port.

use std::collections::BTreeMap;

use abi::{Flow, FlowKey, FlowState, Load, Seen, SharedMap, protocol};

use super::flows::{flow_entries, opposite_key, owns_state};
use super::loads::Loads;
use super::maps::Maps;
use super::table::TableError;
use crate::crowding::{self, ABANDONED_NS, Claim, Worth};

/// Silence after which no program is about to move a flow itself.
const IDLE_NS: u64 = 1_000_000_000;

impl Maps {
    /// Moves the idle flows that have found no room to `flows`, makes room there if it is crowded, and renews the shares. Returns
    /// the number of flows that have had to give way.
    pub(crate) fn make_room(&self, now: u64) -> Result<usize, TableError> {
        let capacity = self.flows.capacity() as usize;
        let mut used = self.flows.count(|_, _| true)?;
        used += self.promote_idle(capacity.saturating_sub(used), now)?;
        let mut gone = Vec::new();
        if crowding::is_crowded(used, capacity) {
            let entries = self.flows.entries()?.into_iter();
            let owners = entries.filter(|(key, flow)| owns_state(key, flow));
            gone = crowding::surplus(owners.map(|it| claim(it, now)).collect(), capacity);
            used = used.saturating_sub(gone.iter().map(|it| it.entries).sum());
            self.remove_flows(&self.flows, &Vec::from_iter(gone.iter().map(|it| it.key)))?;
        }
        self.renew_shares(SharedMap::Flows, capacity.saturating_sub(used))?;
        Ok(gone.len())
    }

    /// Lets each holder add its share of so many free entries.
    pub(super) fn renew_shares(&self, map: SharedMap, free: usize) -> Result<(), TableError> {
        let cleared = map.counter_slots().map(|slot| (slot, 0));
        let allowance = (map.allowance_slot(), SharedMap::allowance(free));
        self.shares
            .put_all(&Vec::from_iter(cleared.chain([allowance])))
    }

    /// Keeps new flows in `embryos` until the next [`Self::make_room`], so that a copy of `flows` misses none.
    pub(crate) fn close_flows(&self) -> Result<(), TableError> {
        self.shares
            .put(&SharedMap::Flows.allowance_slot(), &SharedMap::CLOSED)
    }

    /// Returns the number of entries that it has added.
    fn promote_idle(&self, free: usize, now: u64) -> Result<usize, TableError> {
        let (mut moved, mut opened) = (Vec::new(), Loads::new());
        let (allowance, mut added) = (SharedMap::allowance(free), BTreeMap::new());
        for (key, flow) in flow_entries(&self.embryos)? {
            let seen = Seen(flow.seen);
            let is_due = if key.protocol == protocol::TCP {
                seen.state() == FlowState::Established
            } else {
                flow.seen & Seen::STREAM != 0
            };
            if !is_due
                || !owns_state(&key, &flow)
                || flow.last_ns + IDLE_NS > now
                || moved.len() + 2 > free
            {
                continue;
            }
            let count = added.entry(flow.holder()).or_insert(0);
            if *count >= allowance {
                continue;
            }
            *count += 1;
            moved.push((key, flow));
            if flow.seen & Seen::SINGLE == 0 {
                let other = opposite_key(&key, &flow);
                moved.extend(self.embryos.get(&other)?.map(|flow| (other, flow)));
            }
            if flow.seen & Seen::VIA_MESH == 0 && !seen.is_exchange() {
                opened
                    .entry(flow.backend)
                    .or_insert_with(Load::default)
                    .opened += 1;
            }
        }
        self.flows.put_all(&moved)?;
        self.embryos
            .remove_all(&Vec::from_iter(moved.iter().map(|it| it.0)))?;
        self.correct_loads(&opened).map(|()| moved.len())
    }
}

fn claim((key, flow): (FlowKey, Flow), now: u64) -> Claim<(FlowKey, Flow)> {
    let is_closing = Seen(flow.seen).state() != FlowState::Established;
    Claim {
        key: (key, flow),
        holder: flow.holder(),
        entries: if flow.seen & Seen::SINGLE == 0 { 2 } else { 1 },
        worth: match key.protocol {
            protocol::TCP if is_closing && flow.last_ns + ABANDONED_NS < now => Worth::Abandoned,
            protocol::TCP => Worth::Connection,
            _ => Worth::Datagrams,
        },
        last_ns: flow.last_ns,
    }
}
