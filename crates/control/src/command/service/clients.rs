//! Published ports that only some clients can use.

use model::Family;
use model::spec::{PublishSpec, ServiceSpec};

use crate::command::CommandError;
use crate::draft::Draft;

/// Refuses lists of clients that admit no client.
pub(super) fn check(draft: &Draft, spec: &ServiceSpec) -> Result<(), CommandError> {
    let subnets = draft.ingress().map(|it| it.subnets.clone());
    let subnets = subnets.unwrap_or_default();
    for port in filtered(spec) {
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
