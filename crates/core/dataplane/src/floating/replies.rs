//! At a backend's node, sends the replies of a floating address through its present holder.
//!
//! A client's next packet does that too, but a client that only listens sends none.

use std::collections::BTreeMap;
use std::net::IpAddr;

use abi::{Address, Delivery, Flow, Side, delivery};
use ipnetwork::IpNetwork;
use model::edge::Holders;

use crate::read::{ReadError, failure};
use crate::reader::Reader;

impl Reader {
    /// Redirects the replies that go through a node without their address; returns the number of flows.
    /// Clients in `tasks` are left alone: they enter through their own node, whichever holds the address.
    ///
    /// # Errors
    /// When a map cannot be accessed.
    pub fn redirect_replies(
        &self,
        holders: &BTreeMap<IpAddr, Holders>,
        tasks: &[IpNetwork],
    ) -> Result<usize, ReadError> {
        let holders = BTreeMap::from_iter(
            holders
                .iter()
                .map(|(address, it)| (Address::from(*address), it)),
        );
        let redirected = |flow: Flow| {
            let holders = holders.get(&flow.peer)?;
            let is_task = || tasks.iter().any(|it| it.contains(flow.client.into()));
            redirect(flow, holders, &self.status.vteps).filter(|_| !is_task())
        };
        let (flows, mut count) = (&self.maps.flows, 0);
        for (key, flow) in flows.entries().map_err(failure)? {
            // Read again: the write would undo what the programs have noted since the listing.
            if key.side == Side::Reverse as u8
                && redirected(flow).is_some()
                && let Some(flow) = flows.get(&key).map_err(failure)?.and_then(redirected)
            {
                count += usize::from(flows.replace(&key, &flow).map_err(failure)?);
            }
        }
        Ok(count)
    }
}

/// The reverse entry with its new way, if it needs one.
fn redirect(flow: Flow, holders: &Holders, nodes: &BTreeMap<u32, IpAddr>) -> Option<Flow> {
    let is_holder = |node: &IpAddr| holders.others.contains(node);
    if flow.delivery.kind != delivery::MESH
        || nodes.get(&flow.via).is_some_and(is_holder)
        // The ingress node of a relayed flow has a number of the relaying node.
        || flow.delivery.previous() != 0
    {
        return None;
    }
    let (kind, target, via) = if let Some(interface) = holders.here {
        (delivery::DIRECT, interface, flow.via)
    } else {
        let (number, _) = nodes.iter().find(|(_, it)| is_holder(it))?;
        (delivery::MESH, *number, *number)
    };
    let delivery = Delivery {
        target,
        mac: [0; 6],
        kind,
    };
    Some(Flow {
        delivery,
        via,
        ..flow
    })
}
