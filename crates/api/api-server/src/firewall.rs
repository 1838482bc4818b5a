//! Published ports and the host's firewall: the command that sets bypasses, and the reports about both.

use std::collections::BTreeSet;

use api::{Accepted, Finding, PortFirewallChange, Verdict};
use control::command;
use dataplane::{FirewallKind, HostFirewall};
use model::firewall::{Bypasses, Firewall};
use model::{Port, Protocol};
use topology::Topology;
use workloads::spec::{BadSpec, Same as _};

use crate::ThisNode;
use crate::refusal::Refusal;

/// The name of `doctor`'s check.
const CHECK: &str = "host-firewall";

/// The managers keep the bypasses of services, and each node keeps those of its containers.
pub(crate) async fn change(
    agent: &ThisNode,
    change: &PortFirewallChange,
) -> Result<Accepted, Refusal> {
    let wanted: Firewall = change.firewall.parse().map_err(BadSpec::from)?;
    let mut numbers = Vec::new();
    for (port, protocol) in &change.ports {
        let port = Port::try_from(i64::from(*port)).map_err(BadSpec::from)?;
        numbers.push((port, protocol.same()));
    }
    let mut own = agent.containers.named_ports();
    if wanted == Firewall::Obey {
        own.extend(agent.containers.bypasses());
    }
    let is_own = |number: &(Port, Protocol)| own.iter().any(|bypass| bypass.number() == *number);
    let of_cluster = Vec::from_iter(
        numbers
            .iter()
            .copied()
            .filter(|number| !is_own(number) || has_service(agent, *number)),
    );
    let mut warnings = Vec::new();
    if !of_cluster.is_empty() {
        let manager = agent.manager()?;
        manager.latest().await?;
        manager
            .command(|draft| command::set_firewall(draft, &of_cluster, wanted))
            .await?;
        warnings.extend(crate::managed::gather::unreached(agent, &manager.state()).await);
    }
    agent
        .containers
        .set_firewall(&numbers, wanted)
        .map_err(|error| {
            Refusal::Unusable(format!(
                "cannot store the bypasses of this node's containers: {error}"
            ))
        })?;
    let names = numbers
        .iter()
        .map(|(port, protocol)| format!("{port}/{protocol}"));
    Ok(Accepted {
        id: Vec::from_iter(names).join(" "),
        warnings,
    })
}

/// Whether a service publishes the number, too: a container may have had it before.
fn has_service(agent: &ThisNode, number: (Port, Protocol)) -> bool {
    let topology = agent.state.borrow().topology.clone();
    let services = topology
        .iter()
        .flat_map(|topology| topology.services.values());
    let mut ports = services.flat_map(|service| &service.published);
    ports.any(|port| {
        (port.mapping.port, port.mapping.protocol) == number && port.scope.nodes.is_empty()
    })
}

pub(crate) fn status(firewall: &HostFirewall) -> api::HostFirewall {
    let refused = firewall.refused.iter().map(|refused| api::RefusedPort {
        port: refused.name(),
        attempts: refused.attempts,
        client: refused.client,
        allow: refused.allow.clone(),
    });
    api::HostFirewall {
        name: firewall.kind.to_string(),
        refused: refused.collect(),
    }
}

/// The ports whose clients the firewall refuses, and the ports that bypass it.
pub(crate) fn check(
    topology: &Topology,
    is_managed: bool,
    firewall: Option<&HostFirewall>,
) -> Vec<Finding> {
    let finding = |about, verdict, message, advice| Finding {
        id: String::new(),
        name: CHECK.to_owned(),
        about,
        verdict,
        message,
        advice,
    };
    let mut findings = Vec::new();
    if let Some(firewall) = firewall {
        let message = format!(
            "{} decides about new connections to published ports",
            firewall.kind
        );
        findings.push(finding(String::new(), Verdict::Ok, message, String::new()));
        findings.extend(firewall.refused.iter().map(|refused| {
            let message = format!(
                "{} has refused the last attempt, from {}",
                firewall.kind, refused.client
            );
            let advice = format!("unless that is meant, run `{}`", refused.allow);
            finding(refused.name(), Verdict::Warn, message, advice)
        }));
    }
    if topology.bypasses == Bypasses::All {
        let message =
            "the ports of services bypass the host's firewall until all nodes are upgraded";
        findings.push(finding(
            String::new(),
            Verdict::Ok,
            message.to_owned(),
            String::new(),
        ));
        return findings;
    }
    findings.extend(
        bypassing(topology)
            .into_iter()
            .map(|((port, protocol), owner)| {
                let about = format!("{port}/{protocol}");
                let end = if is_managed {
                    format!("run `netctl port firewall obey {about}`")
                } else {
                    "remove `firewall` from the port in the topology file".to_owned()
                };
                let Some(HostFirewall { kind, .. }) = firewall else {
                    let message =
                        format!("{owner} would bypass a firewall of this host, which has none");
                    return finding(
                        about,
                        Verdict::Ok,
                        message,
                        format!("to end the bypass, {end}"),
                    );
                };
                let here = if *kind == FirewallKind::Unknown {
                    String::new()
                } else {
                    format!(
                        " here by `{}`,",
                        kind.allow_command(port.get(), protocol.number())
                    )
                };
                let advice = format!(
                    "to end the bypass, allow its clients on each node,{here} and then {end}"
                );
                finding(
                    about,
                    Verdict::Warn,
                    format!("{owner} bypasses {kind}"),
                    advice,
                )
            }),
    );
    findings
}

/// The numbers that bypass the firewall, each with its service or container. No command ends the bypass of a handover.
fn bypassing(topology: &Topology) -> BTreeSet<((Port, Protocol), &str)> {
    let mut found = BTreeSet::new();
    let services = topology.services.iter();
    for (name, service) in services.filter(|(name, _)| topology.steering.handover(name).is_none()) {
        for port in &service.published {
            let number = (port.mapping.port, port.mapping.protocol);
            if topology.firewall(name, number, &port.scope) == Firewall::Bypass {
                found.insert((number, topology::owner(name)));
            }
        }
    }
    found
}
