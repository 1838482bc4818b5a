//! Commands that let published ports bypass the firewalls of the hosts, or obey them.

use std::collections::BTreeSet;

use model::firewall::{Bypass, Firewall};
use model::spec::{PublishSpec, ServiceSpec};

use super::{BadEdge, CommandError};
use crate::draft::Draft;
use crate::object::Node;
use crate::restrictions::firewall::{self, bypasses};
use crate::restrictions::ports::{Number, key, number};
use crate::state::State;

/// Gives a bypass to the services that publish these numbers now, or ends all bypasses of the numbers.
///
/// # Errors
/// For a bypass of a number that no service publishes.
pub fn set_firewall(
    draft: &mut Draft,
    numbers: &[Number],
    wanted: Firewall,
) -> Result<(), CommandError> {
    if wanted == Firewall::Obey {
        obey(draft, |bypass| numbers.contains(&bypass.number()));
        return Ok(());
    }
    let all = draft
        .port_candidates(numbers.iter().copied())
        .into_iter()
        .flat_map(|service| firewall::of_service(draft, service));
    let new = Vec::from_iter(all.filter(|bypass| numbers.contains(&bypass.number())));
    let is_unused = |number: &&Number| new.iter().all(|bypass| bypass.number() != **number);
    if let Some((port, protocol)) = numbers.iter().find(is_unused) {
        return Err(BadEdge::NotPublished(*port, *protocol).into());
    }
    firewall::change(draft, |listed| listed.extend(new));
    Ok(())
}

/// Takes the `firewall` options out of a request's spec, since they belong in the record.
///
/// # Errors
/// For the bypass of a port whose number is not stated.
pub(super) fn take_stated(spec: &mut ServiceSpec) -> Result<Vec<(Bypass, Firewall)>, CommandError> {
    let mut stated = Vec::new();
    for port in &mut spec.endpoint.ports {
        match (port.firewall.take(), number(port)) {
            (Some(wanted), Some(number)) => {
                stated.push((Bypass::new(spec.name.as_str(), number), wanted));
            }
            (Some(_), None) => return Err(BadEdge::FirewallWithoutNumber(port.target).into()),
            (None, _) => {}
        }
    }
    Ok(stated)
}

/// Records the options that [`take_stated`] has returned.
pub(super) fn apply_stated(draft: &mut Draft, stated: &[(Bypass, Firewall)]) {
    for (named, wanted) in stated {
        match wanted {
            Firewall::Obey => obey(draft, |bypass| bypass == named),
            Firewall::Bypass => firewall::change(draft, |listed| listed.extend([named.clone()])),
        }
    }
}

/// Gives a bypass to the ports that a takeover brings: under dockerd they have needed no rule. The ports that the service has had
/// before keep what the operator has chosen.
pub(super) fn keep_open(draft: &mut Draft, present: Option<&ServiceSpec>, spec: &ServiceSpec) {
    let new = new_ports(present, spec).filter_map(number);
    let new = new.map(|number| Bypass::new(spec.name.as_str(), number));
    firewall::change(draft, |listed| listed.extend(new));
}

fn new_ports<'a>(
    present: Option<&ServiceSpec>,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = &'a PublishSpec> + use<'a> {
    let known = present.iter().flat_map(|present| &present.endpoint.ports);
    let known = BTreeSet::from_iter(known.map(key));
    spec.endpoint
        .ports
        .iter()
        .filter(move |port| !known.contains(&key(port)))
}

/// Names the firewalls that decide about the new ports of a service: a test on the node itself would not meet them.
pub(super) fn reminder(
    state: &State,
    present: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Option<String> {
    const SHOWN: usize = 5;
    let listed = bypasses(state).filter(|_| spec.handover().is_none())?;
    let is_bypassed = |number| listed.contains(&Bypass::new(spec.name.as_str(), number));
    let new = new_ports(present, spec)
        .filter(|port| !port.from.is_loopback() && !number(port).is_some_and(is_bypassed));
    let ports = Vec::from_iter(new.take(SHOWN).map(|port| match port.published {
        Some(number) => format!("{number}/{}", port.protocol),
        None => format!("the port to {}", port.target),
    }));
    if ports.is_empty() {
        return None;
    }
    let nodes = state.all::<Node>().map(|node| &node.description);
    let nodes = nodes.filter_map(|node| Some(format!("{} ({})", node.hostname, node.firewall()?)));
    let nodes = BTreeSet::from_iter(nodes);
    let more = nodes
        .len()
        .checked_sub(SHOWN + 1)
        .map(|more| format!("{} more nodes", more + 1));
    let named = Vec::from_iter(nodes.into_iter().take(SHOWN).chain(more));
    (!named.is_empty()).then(|| {
        format!(
            "clients reach {} only if the firewall of the dialled node allows that: check {}",
            ports.join(", "),
            named.join(", ")
        )
    })
}

fn obey(draft: &mut Draft, is_ended: impl Fn(&Bypass) -> bool) {
    firewall::change(draft, |listed| listed.retain(|bypass| !is_ended(bypass)));
}
