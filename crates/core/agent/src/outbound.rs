//! The addresses from which the connections of this node's tasks leave, remembered over restarts without managers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use dataplane::Desired;
use topology::{NAMESPACES, NodePart};

use crate::saved::Saved;

/// By the namespaces of the tasks whose networks state any. The first of each family counts.
#[derive(Debug)]
pub(crate) struct OutboundAddresses(Saved<BTreeMap<PathBuf, Vec<IpAddr>>>);

impl OutboundAddresses {
    pub(crate) fn load(state_dir: &Path) -> Self {
        Self(Saved::load(state_dir, "outbound.json"))
    }

    /// Takes the addresses in an assignment, and forgets tasks whose namespaces are gone. Returns whether any has changed.
    pub(crate) fn update(&mut self, part: &NodePart) -> bool {
        self.0.change(|all| {
            let before = all.clone();
            all.retain(|namespace, _| namespace.exists());
            for (name, addresses) in &part.outbound_addresses {
                all.insert(Path::new(NAMESPACES).join(name), addresses.clone());
            }
            all.retain(|_, addresses| !addresses.is_empty());
            *all != before
        })
    }

    /// The value of [`Desired::outbound`].
    pub(crate) fn by_gateway_address(&self, desired: &Desired) -> BTreeMap<IpAddr, IpAddr> {
        let mut pairs = BTreeMap::new();
        for (namespace, stated) in self.0.get() {
            for own in desired
                .gateways
                .get(namespace)
                .iter()
                .flat_map(|gateway| &gateway.addresses)
            {
                let outbound = stated
                    .iter()
                    .find(|address| address.is_ipv4() == own.is_ipv4());
                pairs.extend(outbound.map(|outbound| (*own, *outbound)));
            }
        }
        pairs
    }
}
