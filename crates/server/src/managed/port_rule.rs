//! The rules of published numbers.

use api::{Accepted, Port, PortMode, PortRuleChange};
use control::{State, command};
use model::spec::ServiceSpec;

use super::spec::Same as _;
use crate::ThisNode;
use crate::refusal::Refusal;

pub(crate) async fn change(agent: &ThisNode, change: &PortRuleChange) -> Result<Accepted, Refusal> {
    let manager = agent.manager()?;
    let port = model::Port::try_from(i64::from(change.port)).map_err(super::BadSpec::from)?;
    let (number, stated) = (
        (port, change.protocol.same()),
        node::spec::port_limits(&change.from, change.rate.as_deref(), &change.addresses)?,
    );
    manager.latest().await?;
    let notes = manager
        .command(|draft| command::change_port_rule(draft, number, &stated))
        .await?;
    let mut warnings = Vec::from_iter(notes.iter().map(ToString::to_string));
    let state = manager.state();
    let publishers = state.all::<control::Service>().filter(|service| {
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

/// A row for each rule whose number is not among the `served` ports.
pub(crate) fn idle(state: &State, served: &[Port]) -> Vec<Port> {
    let served =
        std::collections::BTreeSet::from_iter(served.iter().map(|port| (port.port, port.protocol)));
    let rows =
        control::port_rules(state)
            .into_iter()
            .map(|((port, protocol), (limits, service))| {
                let (protocol, service) = (
                    protocol.same(),
                    service
                        .map(|service| service.spec.name.to_string())
                        .unwrap_or_default(),
                );
                Port {
                    id: format!("{port}/{protocol}"),
                    name: service.clone(),
                    service,
                    port: port.get(),
                    target: 0,
                    protocol,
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
                    backends: 0,
                    active: Some(0),
                }
            });
    rows.filter(|row| !served.contains(&(row.port, row.protocol)))
        .collect()
}
