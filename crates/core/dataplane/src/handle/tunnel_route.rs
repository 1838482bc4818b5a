//! Routes of encrypted networks: into the tunnel's device, and never by the default route.

use std::borrow::Cow;

use ipnetwork::{IpNetwork, Ipv6Network};

use super::Dataplane;
use crate::desired::{Desired, Encryption};
use crate::observe::Node;

/// Length of the prefix that all nodes of a cluster share inside the tunnel.
const PREFIX: u8 = 64;

impl Dataplane {
    /// Restores the route that came with the address of the tunnel's device.
    pub(super) async fn restore_tunnel_route(&self, node: &Node) {
        let name = self.names.encrypted();
        for link in node.links.iter().filter(|it| it.name == name.as_str()) {
            for route in node.end(link).lost_routes {
                match self.netlink.restore_route(link.index, &route).await {
                    Ok(()) => tracing::warn!(%name, "route into the tunnel restored"),
                    // The device is being removed.
                    Err(error) if error.is_missing() => {}
                    Err(error) => {
                        tracing::warn!(%error, "packets of encrypted networks are dropped")
                    }
                }
            }
        }
    }

    /// Adds a blackhole route to all addresses inside the tunnel, which only the tunnel's device overrides. If the
    /// kernel refuses, the result has no such addresses, and packets of encrypted networks are dropped.
    pub(super) async fn keep_from_leaving_unencrypted<'a>(
        &self,
        desired: &'a Desired,
    ) -> Cow<'a, Desired> {
        let Some(network) = inside(&desired.encryption) else {
            return Cow::Borrowed(desired);
        };
        match self.netlink.add_blackhole(network).await {
            Ok(()) => Cow::Borrowed(desired),
            Err(error) => {
                tracing::warn!(%error, "packets of encrypted networks are dropped");
                let mut desired = desired.clone();
                desired.encryption.nodes.clear();
                Cow::Owned(desired)
            }
        }
    }
}

/// The addresses inside the tunnel, if anything is sent to them.
fn inside(encryption: &Encryption) -> Option<IpNetwork> {
    let address = encryption.nodes.values().next()?;
    let network = Ipv6Network::new(*address, PREFIX).ok()?;
    (!encryption.networks.is_empty()).then_some(network.into())
}
