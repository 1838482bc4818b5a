//! The rules of published numbers.

use std::collections::{BTreeMap, BTreeSet};

use api::{Accepted, Port, PortMode, PortRuleChange};
use control::{Limits, Number, State, command};
use model::firewall::Firewall;
use model::spec::ServiceSpec;

use super::spec::Same as _;
use crate::ThisNode;
use crate::refusal::Refusal;

pub(crate) async fn change(agent: &ThisNode, change: &PortRuleChange) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let port = model::Port::try_from(i64::from(change.port)).map_err(super::BadSpec::from)?;
    let (number, stated) = (
        (port, change.protocol.same()),
        workloads::spec::port_limits(&change.from, change.rate.as_deref(), &change.addresses)?,
    );
    manager.latest().await?;
    let notes = manager
        .command(|draft| command::change_port_rule(draft, number, &stated))
        .await?;
    let mut warnings = Vec::from_iter(notes.iter().map(ToString::to_string));
    let state = manager.state();
    let publishers = state
        .port_candidates([number])
        .into_iter()
        .filter(|service| {
            service
                .endpoint
                .ports
                .iter()
                .any(|own| (own.port, own.spec.protocol) == number)
        });
    for spec in publishers.map(|service| &service.spec) {
        let labels = [ServiceSpec::PORTS_FROM, ServiceSpec::RATE].into_iter();
        let labels = labels.filter_map(|label| Some((label, spec.any_label(label)?)));
        warnings.extend(labels.map(|(label, value)| {
            format!(
                "the label {label}={value} of {} holds for this port, too",
                spec.name
            )
        }));
    }
    warnings.extend(super::gather::unreached(agent, &state).await);
    Ok(Accepted {
        id: format!("{port}/{}", change.protocol),
        warnings,
    })
}

/// A row for each rule and each bypass whose number is not among the `served` ports.
pub(crate) fn idle(state: &State, served: &[Port]) -> Vec<Port> {
    let served = BTreeSet::from_iter(served.iter().map(|port| (port.port, port.protocol)));
    let mut rows = BTreeMap::new();
    for (number, (limits, service)) in control::port_rules(state) {
        let name = service.map_or("", |service| service.spec.name.as_str());
        rows.insert(number, row(number, name, &limits));
    }
    for bypass in control::bypasses(state).into_iter().flatten() {
        let number = bypass.number();
        let row = rows
            .entry(number)
            .or_insert_with(|| row(number, "", &Limits::default()));
        row.name.clone_from(&bypass.name);
        Firewall::Bypass.as_str().clone_into(&mut row.firewall);
    }
    let rows = rows.into_values();
    rows.filter(|row| !served.contains(&(row.port, row.protocol)))
        .collect()
}

fn row((port, protocol): Number, service: &str, limits: &Limits) -> Port {
    Port {
        id: format!("{port}/{protocol}"),
        name: service.to_owned(),
        service: service.to_owned(),
        port: port.get(),
        target: 0,
        protocol: protocol.same(),
        algorithm: String::new(),
        affinity: 0,
        mode: PortMode::Ingress,
        nodes: Vec::new(),
        addresses: limits.addresses.iter().copied().collect(),
        r#return: String::new(),
        from: limits
            .from
            .iter()
            .map(|prefix| prefix.to_string())
            .collect(),
        rate: limits.rate.map(|rate| rate.to_string()),
        handover: None,
        firewall: Firewall::Obey.as_str().to_owned(),
        backends: 0,
        active: Some(0),
    }
}
