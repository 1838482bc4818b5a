//! The network policy of the cluster: its rules, its denials, and the rules that audited traffic needs.

use std::collections::{BTreeMap, BTreeSet};

use api::{Denial, Denials, PolicyRule, PolicySuggestion, SuggestedLabels};
use control::{Network, Service, State, stack_of};
use dataplane::Identity;
use model::NetworkName;
use model::policy::{CONTAINER, Rule, TaskPolicy};
use model::spec::ServiceSpec;
use model::spec::policy::Policy;

use super::gather;
use crate::ThisNode;
use crate::drops::unnamed;
use crate::refusal::Refusal;

pub(crate) async fn rules(agent: &ThisNode) -> Result<Vec<PolicyRule>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let services = services(&state);
    let rows = services
        .iter()
        .flat_map(|it| rules_of(&state, it, &services));
    Ok(rows.collect())
}

fn rules_of(state: &State, spec: &ServiceSpec, all: &[&ServiceSpec]) -> Vec<PolicyRule> {
    let networks = spec.task.networks.iter();
    let networks: Vec<_> = networks
        .filter_map(|it| state.get::<Network>(it.network))
        .collect();
    let specs: Vec<_> = networks.iter().map(|it| &it.spec).collect();
    let policy = TaskPolicy::new(identity(spec), Some(spec), &specs);
    let mode = match &policy {
        Some(policy) if policy.is_audit => "audit",
        Some(_) | None => "enforce",
    };
    let row = |direction: &str, network: &str, (rule, mode): (&str, &str)| PolicyRule {
        service: spec.name.to_string(),
        stack: stack_of(&spec.labels).unwrap_or_default().to_owned(),
        direction: direction.to_owned(),
        network: network.to_owned(),
        rule: rule.to_owned(),
        mode: mode.to_owned(),
        clients: None,
    };
    let mut rows = Vec::new();
    for network in &networks {
        let name = &network.spec.name;
        let rules = policy.as_ref().and_then(|it| it.from.get(name));
        rows.extend(summary(rules, mode).map(|it| row("from", name.as_str(), it)));
        let is_member =
            |it: &&&ServiceSpec| it.task.networks.iter().any(|it| it.network == network.id);
        for rule in rules.into_iter().flatten() {
            let clients = all.iter().filter(is_member);
            let clients = clients.filter(|it| rule.peer.matches(&identity(it)));
            let names_services = !rule.peer.is_any() && !rule.peer.are_containers();
            rows.push(PolicyRule {
                clients: names_services.then(|| clients.map(|it| it.name.to_string()).collect()),
                ..row("from", name.as_str(), (&rule.text, mode))
            });
        }
    }
    // Tasks reach published ports, too, and no policy of the server applies there.
    let targets = spec.endpoint.ports.iter();
    let targets: BTreeSet<_> = targets
        .map(|it| format!("*:{}/{}", it.target.get(), it.protocol))
        .collect();
    rows.extend(
        targets
            .iter()
            .map(|it| row("from", NetworkName::INGRESS, (it, "open"))),
    );
    let rules = policy.as_ref().and_then(|it| it.to.as_ref());
    rows.extend(summary(rules, mode).map(|it| row("to", "", it)));
    rows.extend(
        rules
            .into_iter()
            .flatten()
            .map(|it| row("to", "", (&it.text, mode))),
    );
    rows
}

/// The rule and mode that stand for a missing or an empty list.
fn summary<'a, P>(rules: Option<&Vec<Rule<P>>>, mode: &'a str) -> Option<(&'a str, &'a str)> {
    match rules {
        None => Some(("*", "open")),
        Some(rules) => rules.is_empty().then_some(("none", mode)),
    }
}

pub(crate) async fn denials(agent: &ThisNode) -> Result<Denials, Refusal> {
    let state = agent.manager()?.latest().await?;
    let (denials, warnings) =
        gather::traffic(agent, &state, |it| async move { it.node_denials().await }).await;
    // A node knows no name for a service without tasks, such as a job between its runs.
    let names = services(&state).into_iter().map(identity);
    let names: BTreeMap<_, _> = names.map(|it| (unnamed(Identity::of(&it)), it)).collect();
    let mut sums = BTreeMap::new();
    for mut denial in denials {
        for name in [&mut denial.client, &mut denial.server] {
            *name = names.get(name).unwrap_or(name).clone();
        }
        let ends = (denial.client.clone(), denial.server.clone());
        let key = (ends, denial.protocol.clone(), denial.port, denial.audited);
        let add = |sum: &mut Denial| {
            sum.count += denial.count;
            sum.first.0 = sum.first.0.min(denial.first.0);
            sum.last.0 = sum.last.0.max(denial.last.0);
        };
        sums.entry(key).and_modify(add).or_insert(denial);
    }
    let denials = sums.into_values().collect();
    Ok(Denials { denials, warnings })
}

pub(crate) async fn suggest(
    agent: &ThisNode,
    stack: Option<String>,
) -> Result<PolicySuggestion, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut services = services(&state);
    services.retain(|it| stack.is_none() || stack_of(&it.labels) == stack.as_deref());
    if let Some(name) = stack.filter(|_| services.is_empty()) {
        let noun = "stack";
        return Err(Refusal::NotFound { noun, name });
    }
    let policies = services
        .into_iter()
        .filter_map(|it| Some((it, Policy::of_service(it).ok()?)));
    let audited: Vec<_> = policies.filter(|(_, it)| it.is_audit).collect();
    if audited.is_empty() {
        let text =
            "no service is under audit: set the label netd.policy=audit, and let traffic pass";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let Denials { denials, warnings } = denials(agent).await?;
    let mut suggestion = PolicySuggestion {
        warnings,
        ..PolicySuggestion::default()
    };
    for (spec, policy) in audited {
        let own = identity(spec);
        let (mut from, mut to) = (texts(policy.from), texts(policy.to));
        let is_own =
            |it: &&Denial| it.audited && own == *if it.outside { &it.client } else { &it.server };
        for denial in denials.iter().filter(is_own) {
            let Some(rule) = rule_for(denial, stack_of(&spec.labels)) else {
                let Denial {
                    client,
                    server,
                    protocol,
                    ..
                } = denial;
                suggestion.warnings.push(format!(
                    "{protocol} from {client} to {server} has got no rule of its own"
                ));
                continue;
            };
            if denial.outside { &mut to } else { &mut from }.insert(rule);
            let since = suggestion.since.get_or_insert(denial.first);
            since.0 = since.0.min(denial.first.0);
        }
        suggestion.services.push(SuggestedLabels {
            service: spec.name.to_string(),
            from: list(from),
            to: list(to),
        });
    }
    Ok(suggestion)
}

/// The narrowest rule that allows the traffic, for a service in a stack. There is none for a client that is gone,
/// or for ICMP, which comes with every other rule.
fn rule_for(denial: &Denial, stack: Option<&str>) -> Option<String> {
    let ports = match denial.protocol.as_str() {
        "icmp" => return None,
        "tcp" | "udp" if denial.port == 0 => return None,
        "tcp" => format!(":{}", denial.port),
        "udp" => format!(":{}/udp", denial.port),
        _ => String::new(),
    };
    let Denial { client, server, .. } = denial;
    let relative =
        stack.and_then(|it| client.strip_prefix(&format!("{}_", it.to_ascii_lowercase())));
    let peer = match relative {
        _ if denial.outside && server.contains(':') => format!("[{server}]"),
        _ if denial.outside => server.clone(),
        _ if client.starts_with('#') => return None,
        Some(name) => name.to_owned(),
        None if stack.is_none() || client.contains('_') || client.starts_with(CONTAINER) => {
            client.clone()
        }
        None => format!("service:{client}"),
    };
    Some(peer + &ports)
}

fn texts<P>(rules: Option<Vec<Rule<P>>>) -> BTreeSet<String> {
    rules.into_iter().flatten().map(|it| it.text).collect()
}

fn list(rules: BTreeSet<String>) -> String {
    if rules.is_empty() {
        return "none".to_owned();
    }
    Vec::from_iter(rules).join(", ")
}

/// All services, by name.
fn services(state: &State) -> Vec<&ServiceSpec> {
    let mut all: Vec<_> = state.all::<Service>().map(|it| &it.spec).collect();
    all.sort_by_key(|it| &it.name);
    all
}

fn identity(spec: &ServiceSpec) -> String {
    topology::service_identity(&spec.name)
}
