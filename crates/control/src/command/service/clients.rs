//! Published ports that only some clients can use.

use formats::Format;
use model::spec::{PublishSpec, ServiceSpec};
use model::{Family, Id};

use crate::command::{CommandError, check_releases};
use crate::draft::Draft;
use crate::object::Service;
use crate::state::Refusal;

/// First release whose nodes read a list of clients: major and minor version.
const SINCE: (u32, u32) = (0, 2);
/// First format whose nodes all read the label with such a list, and that of a handover.
const LABEL_SINCE: Format = Format::new(9);

/// Refuses lists of clients that a node cannot read, and those that admit no client.
pub(super) fn check(draft: &Draft, service: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let label = spec
        .has_default_clients()
        .then_some(ServiceSpec::PORTS_FROM);
    if let Some(label) = label.or(spec.handover().map(|_| model::steering::Handover::LABEL))
        && draft.format() < LABEL_SINCE
    {
        let what = format!("the label {label}");
        return Err(Refusal::Format { what }.into());
    }
    let mut filtered = filtered(spec).peekable();
    if filtered.peek().is_none() {
        return Ok(());
    }
    // If the service has such a list, its nodes can read it.
    let before = draft.get::<Service>(service);
    if before.is_none_or(|before| self::filtered(&before.spec).next().is_none()) {
        let what = "a list of the clients that may connect to a port (`from`)";
        check_releases(draft, SINCE, what)?;
    }
    let subnets = draft.ingress().map(|it| it.subnets.clone());
    let subnets = subnets.unwrap_or_default();
    for port in filtered {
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
