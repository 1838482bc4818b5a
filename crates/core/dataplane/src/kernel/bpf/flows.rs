//! Reads the flow maps and removes expired flows.

use std::collections::BTreeMap;
use std::time::SystemTime;

use abi::{Flow, FlowKey, Load, Seen, Side, delivery};

use super::maps::Maps;
use super::table::{Table, TableError};

/// Time between the expiry of an entry and its removal, so that no program is still using it.
const GRACE_NS: u64 = 2_000_000_000;

/// The clock of the flow timestamps, in nanoseconds.
pub(crate) fn now_ns() -> u64 {
    read(rustix::time::ClockId::MonotonicCoarse)
}

/// The monotonic clock in nanoseconds, which timestamps trace events.
pub(crate) fn clock_ns() -> u64 {
    read(rustix::time::ClockId::Monotonic)
}

/// [`clock_ns`] and the wall clock at the same moment. An interruption between the two readings
/// would shift this node's events against those of other nodes: the fastest of several attempts is
/// used.
pub(crate) fn clocks() -> (u64, SystemTime) {
    let pair = || {
        let before = clock_ns();
        let wall = SystemTime::now();
        let took = clock_ns() - before;
        (took, before + took / 2, wall)
    };
    let fastest = std::iter::repeat_with(pair).take(5).min();
    let (_, now, wall) = fastest.unwrap_or_else(pair);
    (now, wall)
}

fn read(clock: rustix::time::ClockId) -> u64 {
    let now = rustix::time::clock_gettime(clock);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    seconds * 1_000_000_000 + u64::try_from(now.tv_nsec).unwrap_or(0)
}

/// Whether this entry holds the flow's state and counters.
pub(crate) fn owns_state(key: &FlowKey, flow: &Flow) -> bool {
    key.side == Side::Reverse as u8 || flow.delivery.kind == delivery::MESH
}

/// The node from which a flow entered the mesh, a key of `vteps`. A forward entry without a reverse
/// entry stores the client's ingress interface in that field.
pub(crate) fn source_node(key: &FlowKey, flow: &Flow) -> Option<u32> {
    let alone = key.side == Side::Forward as u8 && flow.delivery.kind == delivery::MESH;
    (flow.via != 0 && !alone).then_some(flow.via)
}

/// The key of the entry for the opposite direction.
pub(super) fn opposite_key(key: &FlowKey, flow: &Flow) -> FlowKey {
    FlowKey {
        client: flow.client,
        server: flow.peer,
        client_port: flow.client_port,
        server_port: flow.peer_port,
        side: key.side ^ 1,
        ..*key
    }
}

/// Adds the packets counted by the forward entry.
fn with_forward_counters(owner: &Flow, forward: &Flow) -> Flow {
    let mut flow = *owner;
    flow.forward.packets += forward.forward.packets;
    flow.forward.bytes += forward.forward.bytes;
    flow
}

/// The flow entries of a map, without slots that established flows have left empty.
pub(super) fn flow_entries(
    table: &Table<FlowKey, Flow>,
) -> Result<Vec<(FlowKey, Flow)>, TableError> {
    let mut entries = table.entries()?;
    entries.retain(|(_, flow)| Seen(flow.seen).is_flow());
    Ok(entries)
}

impl Maps {
    /// Every live flow by the entry that holds its state, with the counters of both entries.
    pub(crate) fn live_flows(&self, now: u64) -> Result<BTreeMap<FlowKey, Flow>, TableError> {
        let mut entries = BTreeMap::new();
        // The second pass over `embryos` catches flows that move between the maps meanwhile.
        for table in [&self.embryos, &self.flows, &self.embryos] {
            entries.extend(flow_entries(table)?);
        }
        let is_live = |(key, flow): &(&FlowKey, &Flow)| {
            owns_state(key, flow) && !Seen(flow.seen).is_expired(key.protocol, flow.last_ns, now)
        };
        let whole = |(key, flow): (&FlowKey, &Flow)| {
            let half = entries.get(&opposite_key(key, flow));
            let half = half.filter(|half| !owns_state(&opposite_key(key, flow), half));
            (
                *key,
                half.map_or(*flow, |half| with_forward_counters(flow, half)),
            )
        };
        Ok(entries.iter().filter(is_live).map(whole).collect())
    }

    /// Number of live flows. A flow that moves between the maps meanwhile may be counted twice or
    /// not at all.
    pub(crate) fn count_flows(&self, now: u64) -> Result<usize, TableError> {
        let is_live = |key: &FlowKey, flow: &Flow| {
            owns_state(key, flow) && !Seen(flow.seen).is_expired(key.protocol, flow.last_ns, now)
        };
        Ok(self.flows.count(is_live)? + self.embryos.count(is_live)?)
    }

    /// Removes expired flows from the map without eviction, and flows whose backend was removed or
    /// drained; returns their number.
    pub(crate) fn collect_garbage(&self, now: u64) -> Result<usize, TableError> {
        let over = now.saturating_sub(GRACE_NS);
        let expired = |key: &FlowKey, flow: &Flow| {
            Seen(flow.seen).is_expired(key.protocol, flow.last_ns, over)
        };
        let entries: BTreeMap<FlowKey, Flow> = self.flows.entries()?.into_iter().collect();
        let backends = self.backends(entries.iter())?;
        let mut gone = Vec::new();
        for (key, flow) in &entries {
            if owns_state(key, flow) && backends.is_stale(key, flow, now) {
                gone.push((*key, *flow));
            } else if owns_state(key, flow) {
                // Read again: a packet may have arrived since the listing.
                let again = if expired(key, flow) {
                    self.flows.get(key)?
                } else {
                    None
                };
                gone.extend(
                    again
                        .filter(|flow| expired(key, flow))
                        .map(|flow| (*key, flow)),
                );
            } else if !entries.contains_key(&opposite_key(key, flow))
                && self.flows.get(&opposite_key(key, flow))?.is_none()
            {
                // A flow needs both entries.
                gone.push((*key, *flow));
            }
        }
        self.remove_flows(&self.flows, &gone)?;
        let gone = gone.iter().filter(|(key, flow)| owns_state(key, flow));
        Ok(gone.count() + self.collect_half_open(now)?)
    }

    /// The same for half-open flows. Their map evicts by itself, but until then they count as load
    /// of their backend.
    fn collect_half_open(&self, now: u64) -> Result<usize, TableError> {
        let over = now.saturating_sub(GRACE_NS);
        let expired = |(key, flow): &(FlowKey, Flow)| {
            owns_state(key, flow) && Seen(flow.seen).is_expired(key.protocol, flow.last_ns, over)
        };
        let entries = flow_entries(&self.embryos)?;
        let backends = self.backends(entries.iter().map(|(key, flow)| (key, flow)))?;
        let has_left = |(key, flow): &(FlowKey, Flow)| {
            owns_state(key, flow) && backends.is_stale(key, flow, now)
        };
        let mut gone: Vec<(FlowKey, Flow)> = entries.iter().copied().filter(has_left).collect();
        for (key, _) in entries
            .into_iter()
            .filter(|entry| !has_left(entry) && expired(entry))
        {
            let again = self.embryos.get(&key)?.map(|flow| (key, flow));
            gone.extend(again.filter(expired));
        }
        self.remove_flows(&self.embryos, &gone)?;
        Ok(gone.len())
    }

    /// Removes flows, both entries of each, and updates the load counters.
    pub(super) fn remove_flows(
        &self,
        table: &Table<FlowKey, Flow>,
        flows: &[(FlowKey, Flow)],
    ) -> Result<(), TableError> {
        let mut keys = Vec::with_capacity(flows.len() * 2);
        let mut ended: BTreeMap<u32, Load> = BTreeMap::new();
        for (key, flow) in flows {
            keys.push(*key);
            if !owns_state(key, flow) {
                continue;
            }
            keys.push(opposite_key(key, flow));
            if flow.seen & (Seen::COUNTED | Seen::VIA_MESH) != 0 {
                continue;
            }
            let load = ended.entry(flow.backend).or_default();
            // Only those were counted as opened.
            if std::ptr::eq(table, &raw const self.flows) || Seen(flow.seen).is_exchange() {
                load.closed += 1;
            } else {
                load.failed += 1;
            }
        }
        table.remove_all(&keys)?;
        self.correct_loads(&ended)
    }
}
