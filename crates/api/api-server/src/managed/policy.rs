//! The network policy of the cluster: its rules and its denials.

mod present;

use std::collections::{BTreeMap, BTreeSet};

use api::{Denial, Denials, PolicyRule};
use control::{Network, Service, State, stack_of};
use dataplane::Identity;
use model::NetworkName;
use model::policy::{Rule, TaskPolicy};
use model::spec::ServiceSpec;

use super::gather;
use crate::ThisNode;
use crate::drops::unnamed;
use crate::refusal::Refusal;
use present::PresentPolicies;

pub(crate) async fn rules(agent: &ThisNode) -> Result<Vec<PolicyRule>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let services = services(&state);
    let rows = services
        .iter()
        .flat_map(|it| rules_of(&state, it, &services));
    Ok(rows.collect())
}

fn rules_of(state: &State, spec: &ServiceSpec, all: &[&ServiceSpec]) -> Vec<PolicyRule> {
    // An update may have left tasks on former networks.
    let service = state.named::<Service>(spec.name.as_str());
    let tasks = service
        .into_iter()
        .flat_map(|it| state.all_tasks_of(it.id))
        .filter(|it| it.is_wanted());
    let (uses, mut seen) = (
        spec.task
            .networks
            .iter()
            .chain(tasks.flat_map(|it| &it.spec.networks)),
        BTreeSet::new(),
    );
    let networks = Vec::from_iter(
        uses.filter(|it| seen.insert(it.network))
            .filter_map(|it| state.get::<Network>(it.network)),
    );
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
        .flat_map(|port| {
            let (clients, target) = (
                spec.clients(port),
                format!("{}/{}", port.target, port.protocol),
            );
            let listed = clients.iter().map(|it| {
                if it.is_ipv4() {
                    it.to_string()
                } else {
                    format!("[{it}]")
                }
            });
            let all = listed.chain(clients.is_empty().then(|| "*".to_owned()));
            Vec::from_iter(all.map(|it| format!("{it}:{target}")))
        })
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
    let policies = PresentPolicies::new(&state);
    let mut denials = Vec::from_iter(sums.into_values());
    for denial in &mut denials {
        denial.ended = policies.has_ended(denial);
    }
    Ok(Denials { denials, warnings })
}

/// Whether a rule covers the protocol and the port of a denial.
pub(super) fn has_port<P>(rule: &Rule<P>, denial: &Denial) -> bool {
    rule.ports.is_none_or(|ports| {
        ports.protocol.to_string() == denial.protocol
            && (ports.first..=ports.last).contains(&denial.port)
    })
}

/// All services, by name.
pub(super) fn services(state: &State) -> Vec<&ServiceSpec> {
    let mut all: Vec<_> = state.all::<Service>().map(|it| &it.spec).collect();
    all.sort_by_key(|it| &it.name);
    all
}

pub(super) fn identity(spec: &ServiceSpec) -> String {
    topology::service_identity(&spec.name)
}
