//! Published ports that only some clients can use.

use std::net::IpAddr;

use model::spec::{PublishSpec, ServiceSpec};
use model::{Family, Sources};

use crate::command::CommandError;
use crate::draft::Draft;

/// Refuses lists of clients that admit no client.
pub(super) fn check(draft: &Draft, spec: &ServiceSpec) -> Result<(), CommandError> {
    let subnets = draft.ingress().map(|it| it.subnets.clone());
    let subnets = subnets.unwrap_or_default();
    for port in &spec.endpoint.ports {
        let is_usable = |address: &IpAddr| {
            let (family, clients) = (Family::of(*address), spec.clients(port));
            !address.is_multicast()
                && (clients.is_empty() || clients.has(family))
                && (subnets.is_empty()
                    || subnets
                        .iter()
                        .any(|subnet| Family::of_subnet(*subnet) == family))
        };
        if let Some(address) = port
            .addresses
            .iter()
            .copied()
            .find(|address| !is_usable(address))
        {
            return Err(CommandError::UnusableAddress { address });
        }
    }
    for port in filtered(spec) {
        // Two lists of 64 prefixes can have more in common.
        let wanted = spec.clients(port).iter().count() as u64;
        if wanted > Sources::MOST as u64 {
            return Err(CommandError::Limit {
                owner: "a port",
                limit: Sources::MOST as u64,
                what: "prefixes that both its rule and the label netd.ports.from admit",
                wanted,
            });
        }
        let families = || subnets.iter().copied().map(Family::of_subnet);
        if let Some(family) = families().next()
            && !families().any(|family| spec.clients(port).has(family))
        {
            let target = port.target;
            return Err(CommandError::NoClient { target, family });
        }
    }
    Ok(())
}

fn filtered(spec: &ServiceSpec) -> impl Iterator<Item = &PublishSpec> {
    let ports = spec.endpoint.ports.iter();
    ports.filter(|port| !spec.clients(port).is_empty())
}
