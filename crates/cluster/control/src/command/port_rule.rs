//! Commands about the rule of a published number.

use super::CommandError;
use super::admission::{Verb, admit};
use super::finding::Finding;
use crate::draft::Draft;

use crate::restrictions::ports::{self, Limits, Number, number, rules_of};

/// Changes the parts of a rule that are `stated`, whether a service publishes its number or not. Returns notes.
///
/// # Errors
/// When the update of such a service is refused.
pub fn change_port_rule(
    draft: &mut Draft,
    wanted: Number,
    stated: &Limits,
) -> Result<Vec<Finding>, CommandError> {
    let mut updates = Vec::new();
    for service in draft.port_candidates([wanted]) {
        let allocated = service.endpoint.ports.iter();
        let automatic = allocated.filter(|port| {
            port.spec.published.is_none() && (port.port, port.spec.protocol) == wanted
        });
        let automatic = Vec::from_iter(
            automatic.map(|port| (port.spec.target, port.spec.protocol, port.spec.mode)),
        );
        let is_meant = |port: &model::spec::PublishSpec| {
            number(port).map_or_else(
                || automatic.contains(&(port.target, port.protocol, port.mode)),
                |own| own == wanted,
            )
        };
        if service.spec.endpoint.ports.iter().any(is_meant) {
            let mut spec = service.spec.clone();
            for port in spec.endpoint.ports.iter_mut().filter(|port| is_meant(port)) {
                if !stated.from.is_empty() {
                    port.from = stated.from.clone();
                }
                if !stated.addresses.is_empty() {
                    port.addresses.clone_from(&stated.addresses);
                }
                port.rate = stated.rate.or(port.rate);
            }
            updates.push(Verb::Update {
                id: service.id,
                version: service.meta.version,
                spec,
            });
        }
    }
    if updates.is_empty() {
        let rule = rules_of(draft, &[wanted].into())
            .remove(&wanted)
            .map(|(limits, _)| limits);
        ports::store(draft, wanted, rule.unwrap_or_default().changed_by(stated));
    }
    let (mut next, mut notes) = (draft.clone(), Vec::new());
    for update in updates {
        notes.extend(admit(&mut next, update)?.notes);
    }
    *draft = next;
    Ok(notes)
}
