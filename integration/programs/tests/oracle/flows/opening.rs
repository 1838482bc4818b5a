//! New flows, and the client ports that backends see.

use abi::{Address, Delivery, Flow, FlowKey, NetId, TransferCount};

use super::super::read::Reading;
use super::{
    ALONE, ARRIVED, AgedFlow, CLIENT_DONE, Flows, REPLIED, RESET, REVERSE, SERVER_DONE, bits,
    client_key, key,
};

/// Two connections would have the same addresses and ports at the backend.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PortCollision;

/// Parameters of a new flow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) net: NetId,
    pub(crate) backend: u32,
    pub(crate) service: u32,
    /// The client as seen by the backend.
    pub(crate) client: Address,
    pub(crate) server: Address,
    pub(crate) port: u16,
    pub(crate) there: Delivery,
    pub(crate) back: Delivery,
    pub(crate) via: u32,
    /// The initial state bits.
    pub(crate) seen: u32,
}

impl Flows {
    /// Checks that a direct connection does not collide with a live translated one.
    pub(crate) fn make_way(
        &mut self,
        key: &FlowKey,
        packet: &Reading,
    ) -> Result<(), PortCollision> {
        if let Some((_, entry)) = self.find(key) {
            let is_opening = entry.flow.seen & (REPLIED | CLIENT_DONE | SERVER_DONE | RESET) == 0;
            if !is_opening && entry.takes(packet, &self.clock) {
                return Err(PortCollision);
            }
            self.forget(key);
        }
        Ok(())
    }

    /// Adds the reverse entry of a new flow; returns the client port that the backend sees.
    fn open_reverse(
        &mut self,
        plan: &Plan,
        (packet, length): (&Reading, usize),
        is_alone: bool,
    ) -> Result<u16, PortCollision> {
        let ports = std::iter::once(packet.sport).chain(packet.other_ports());
        for port in ports {
            let (client, server) = ((plan.client, port), (plan.server, plan.port));
            let key = key(plan.net, client, server, (packet.protocol, REVERSE));
            if let Some((_, entry)) = self.find(&key) {
                if !entry.is_for(packet) && entry.takes(packet, &self.clock) {
                    continue;
                }
                self.forget(&key);
            }
            let mut flow = fresh(plan, packet, length, plan.back);
            if is_alone && port == packet.sport {
                flow.seen |= ALONE;
            }
            self.opening.insert(key, AgedFlow::new(flow, &self.clock));
            self.count(&flow, |load| &mut load.picked);
            return Ok(port);
        }
        Err(PortCollision)
    }

    /// Adds a flow from another node; a forward entry is only needed if the client's port was
    /// changed.
    pub(crate) fn open_arrival(
        &mut self,
        plan: &Plan,
        packet: &Reading,
        length: usize,
    ) -> Result<u16, PortCollision> {
        let seen = plan.seen | ARRIVED;
        let plan = &Plan { seen, ..*plan };
        let port = self.open_reverse(plan, (packet, length), true)?;
        if port != packet.sport {
            self.add_forward(plan, packet, length, port);
        }
        Ok(port)
    }

    /// Adds both entries of a new flow.
    pub(crate) fn open(
        &mut self,
        plan: &Plan,
        packet: &Reading,
        length: usize,
    ) -> Result<u16, PortCollision> {
        let port = self.open_reverse(plan, (packet, length), false)?;
        self.add_forward(plan, packet, length, port);
        Ok(port)
    }

    fn add_forward(&mut self, plan: &Plan, packet: &Reading, length: usize, port: u16) {
        let mut flow = fresh(plan, packet, length, plan.there);
        flow.peer = plan.server;
        flow.peer_port = plan.port;
        flow.client = plan.client;
        flow.client_port = port;
        self.opening.insert(
            client_key(plan.net, packet),
            AgedFlow::new(flow, &self.clock),
        );
    }

    /// Adds the forward entry of a new flow.
    pub(crate) fn open_forward(&mut self, plan: &Plan, packet: &Reading, length: usize) {
        let mut flow = fresh(plan, packet, length, plan.there);
        flow.seen |= ALONE;
        self.opening.insert(
            client_key(plan.net, packet),
            AgedFlow::new(flow, &self.clock),
        );
        self.count(&flow, |load| &mut load.picked);
    }
}

fn fresh(plan: &Plan, packet: &Reading, length: usize, delivery: Delivery) -> Flow {
    Flow {
        last_ns: 0,
        confirmed: 0,
        forward: TransferCount {
            packets: 1,
            bytes: length as u64,
        },
        reply: TransferCount::default(),
        peer: packet.destination,
        client: packet.source,
        peer_port: packet.dport,
        client_port: packet.sport,
        backend: plan.backend,
        service: plan.service,
        seen: plan.seen | bits(packet, false),
        delivery,
        via: plan.via,
    }
}
