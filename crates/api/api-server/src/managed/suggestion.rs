//! The rules that audited traffic needs, and whether their record is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::SystemTime;

use api::{Denial, Denials, NodeAudit, PolicySuggestion, SuggestedLabels};
use control::{Network, Node, Service, State, TaskState, stack_of};
use model::Id;
use model::policy::{CONTAINER, Destination, Rule, TaskPolicy};
use model::spec::ServiceSpec;
use model::spec::policy::{FROM, MAX_RULES, Policy, TO};

use super::policy::{denials, has_port, identity, services};
use super::{gather, timestamp};
use crate::ThisNode;
use crate::drops::NODE;
use crate::refusal::Refusal;

/// The time by which nodes may begin an audit apart.
const SPREAD_SECONDS: u64 = 5;
/// Most rules in a warning.
const MAX_SHOWN: usize = 10;

pub(crate) async fn suggest(
    agent: &ThisNode,
    stack: Option<String>,
) -> Result<PolicySuggestion, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut services = services(&state);
    services.retain(|it| stack.is_none() || stack_of(&it.labels) == stack.as_deref());
    if let Some(name) = stack.clone().filter(|_| services.is_empty()) {
        let noun = "stack";
        return Err(Refusal::NotFound { noun, name });
    }
    let policies = services
        .into_iter()
        .filter_map(|it| Some((it, Policy::of_service(it).ok()?)));
    let (audited, enforced): (Vec<_>, Vec<_>) = policies.partition(|(_, it)| it.is_audit);
    if audited.is_empty() {
        let text =
            "no service is under audit: set the label netd.policy=audit, and let traffic pass";
        return Err(Refusal::Unusable(text.to_owned()));
    }

    // First, since that adds the open connections.
    let (audits, missing) =
        gather::by_node(agent, state.all().collect(), "traffic", |it| async move {
            it.node_audits().await
        })
        .await;
    let Denials { denials, warnings } = denials(agent).await?;
    // Any node may have had a task.
    let missing = BTreeSet::from_iter(missing.into_iter().chain(warnings));
    let mut suggestion = PolicySuggestion {
        networks: network_lists(&state, stack.as_deref()),
        enforced: enforced
            .into_iter()
            .filter(|_| stack.is_some())
            .filter_map(present_lists)
            .collect(),
        ..PolicySuggestion::default()
    };
    for (spec, policy) in audited {
        let aliases = aliases(&state, spec, &audits);
        let mut labels = SuggestedLabels {
            service: spec.name.to_string(),
            ..SuggestedLabels::default()
        };
        add_audits(&mut labels, &state, spec, &audits);
        add_rules(
            &mut labels,
            (spec, policy),
            (&denials, &aliases),
            &mut suggestion,
        );
        labels.gaps.extend(missing.iter().cloned());
        suggestion
            .warnings
            .extend(jobs_without_rule(&state, spec, &labels.from));
        suggestion.warnings.extend(
            labels
                .gaps
                .iter()
                .map(|it| format!("{} stays under audit: {it}", spec.name)),
        );
        suggestion.services.push(labels);
    }
    Ok(suggestion)
}

/// Traffic that they allow is not recorded, and commands may have added to them.
fn network_lists(state: &State, stack: Option<&str>) -> BTreeMap<String, String> {
    let specs = state.all::<Network>().map(|it| &it.spec);
    specs
        .filter(|it| stack.is_some() && stack_of(&it.labels) == stack)
        .filter_map(|it| {
            let rules = Policy::of_network(it).ok()??;
            Some((it.name.to_string(), list(texts(Some(rules)))))
        })
        .collect()
}

fn present_lists(
    (spec, policy): (&ServiceSpec, Policy),
) -> Option<(String, BTreeMap<String, String>)> {
    let lists = [
        policy
            .from
            .map(|it| (FROM.to_owned(), list(texts(Some(it))))),
        policy.to.map(|it| (TO.to_owned(), list(texts(Some(it))))),
    ];
    let lists = BTreeMap::from_iter(lists.into_iter().flatten());
    (!lists.is_empty()).then(|| (spec.name.to_string(), lists))
}

/// The peers that a rule names in place of an address, which may change.
type Aliases = BTreeMap<IpAddr, BTreeSet<String>>;

/// The names that a service has looked up, and for `host-gateway` all nodes.
fn aliases(state: &State, spec: &ServiceSpec, audits: &[(Id, Vec<NodeAudit>)]) -> Aliases {
    let (mut aliases, own) = (Aliases::new(), identity(spec));
    let audits = audits
        .iter()
        .flat_map(|it| &it.1)
        .filter(|it| it.service == own);
    for (name, addresses) in audits
        .flat_map(|it| &it.names)
        .filter(|it| is_host_name(it.0))
    {
        for address in addresses {
            aliases.entry(*address).or_default().insert(name.clone());
        }
    }
    if spec
        .task
        .process
        .container
        .iter()
        .any(|it| !it.gateway_hosts.is_empty())
    {
        let nodes = Vec::from_iter(state.all::<Node>().map(|it| it.status.address));
        let peers = BTreeSet::from_iter(nodes.iter().map(|it| peer(*it)));
        aliases.extend(nodes.into_iter().map(|it| (it, peers.clone())));
    }
    aliases
}

/// Other names of DNS would break the list.
fn is_host_name(name: &str) -> bool {
    let is_label = |it: &str| {
        it.bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'-')
    };
    name.split('.').all(is_label)
        && name
            .rsplit_once('.')
            .is_some_and(|it| it.1.starts_with(char::is_alphabetic))
}

fn peer(address: IpAddr) -> String {
    match address {
        IpAddr::V4(it) => it.to_string(),
        IpAddr::V6(it) => format!("[{it}]"),
    }
}

fn add_rules(
    labels: &mut SuggestedLabels,
    (spec, policy): (&ServiceSpec, Policy),
    (denials, aliases): (&[Denial], &Aliases),
    suggestion: &mut PolicySuggestion,
) {
    let own = identity(spec);
    let is_own = |it: &&Denial| {
        it.audited
            && own
                == *if it.outside || it.server == NODE {
                    &it.client
                } else {
                    &it.server
                }
    };
    let is_needed =
        |it: &&Denial| !it.outside || !policy.to.iter().flatten().any(|rule| allows(rule, it));
    let (mut from, mut to, gaps) = (BTreeSet::new(), BTreeSet::new(), &mut labels.gaps);
    let observed = labels.observed_seconds.unwrap_or_default() + SPREAD_SECONDS;
    let mut is_recent = BTreeMap::<_, bool>::new();
    let mut replaced = BTreeSet::new();
    for denial in denials.iter().filter(is_own).filter(is_needed) {
        let Some(rule) = rule_for(denial, stack_of(&spec.labels)) else {
            let Denial {
                client,
                server,
                protocol,
                ..
            } = denial;
            if client.starts_with('#') && client != NODE && protocol != "icmp" {
                gaps.push(format!("a client of port {} is gone, and its name is unknown: add a rule for the client if it returns, and set netd.policy=enforce yourself", denial.port));
            } else {
                suggestion.warnings.push(format!(
                    "{protocol} from {client} to {server} has got no rule of its own"
                ));
            }
            continue;
        };
        *is_recent.entry(rule.clone()).or_default() |=
            denial.last.age(SystemTime::now()).as_secs() <= observed;
        match denial.server.parse().ok().filter(|_| denial.outside) {
            None => drop(from.insert(rule)),
            Some(address) => {
                let rules = destinations(&rule, address, aliases);
                replaced.extend((!rules.contains(&rule)).then_some(rule));
                to.extend(rules);
            }
        }
        let since = suggestion.since.get_or_insert(denial.first);
        since.0 = since.0.min(denial.first.0);
    }
    let (name, present) = (&spec.name, [texts(policy.from), texts(policy.to)]);
    is_recent.retain(|rule, it| !*it && present.iter().all(|it| !it.contains(rule)));
    let earlier = some_of(is_recent.into_keys().collect());
    let earlier = earlier.map(|it| {
        format!(
            "{name} has had {it} only before the observed time: remove the suggested rules for any access that you have revoked"
        )
    });
    let replaced = some_of(replaced).map(|it| format!("{name} gets names in place of {it}: a rule for a name allows an address only after a DNS query; add the addresses that {name} dials without DNS"));
    suggestion
        .warnings
        .extend(earlier.into_iter().chain(replaced));
    if to.iter().any(|it| {
        it.starts_with('[')
            || it
                .split(':')
                .next()
                .is_some_and(|it| it.parse::<IpAddr>().is_ok())
    }) {
        suggestion.warnings.push(format!(
            "{} gets rules with addresses: such a rule does not follow a server to a new address, or cover a node that joins later; use names or prefixes where you can",
            spec.name
        ));
    }
    let [present_from, present_to] = present;
    [labels.from, labels.to] = [(present_from, from), (present_to, to)].map(|(present, new)| {
        let all = &present | &new;
        if all.len() <= MAX_RULES {
            return list(all);
        }
        gaps.push(format!(
            "it needs {} rules in a list that takes {MAX_RULES}: see `netctl policy denials`",
            all.len()
        ));
        list(present)
    });
}

/// The first rules, for a warning.
fn some_of(rules: BTreeSet<String>) -> Option<String> {
    let more = if rules.len() > MAX_SHOWN {
        " and more"
    } else {
        ""
    };
    (!rules.is_empty()).then(|| list(rules.into_iter().take(MAX_SHOWN).collect()) + more)
}

/// The rules that stand for one with an address.
fn destinations(rule: &str, address: IpAddr, aliases: &Aliases) -> Vec<String> {
    match aliases.get(&address).zip(rule.strip_prefix(&peer(address))) {
        Some((peers, ports)) => peers.iter().map(|it| format!("{it}{ports}")).collect(),
        None => vec![rule.to_owned()],
    }
}

/// Jobs that run rarely are the clients which an audit misses.
fn jobs_without_rule(state: &State, spec: &ServiceSpec, rules: &str) -> Option<String> {
    let is_near = |job: &ServiceSpec| {
        job.task.networks.iter().any(|one| {
            spec.task
                .networks
                .iter()
                .any(|it| it.network == one.network)
        })
    };
    let is_named = |name: &str| {
        rules.split([',', ' ', ':']).any(|peer| {
            name == peer || stack_of(&spec.labels).is_some_and(|it| name == format!("{it}_{peer}"))
        })
    };
    let jobs = state
        .all::<Service>()
        .map(|it| &it.spec)
        .filter(|it| it.mode.is_job() && it.name != spec.name && is_near(it));
    let names =
        Vec::from_iter(jobs.map(|it| it.name.as_str()).filter(|it| !is_named(it))).join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "no rule of {} names the jobs {names}: if a job needs this service, run the job during the audit",
            spec.name
        )
    })
}

/// Adds the observed time and the gaps since the last change of the rules.
fn add_audits(
    labels: &mut SuggestedLabels,
    state: &State,
    spec: &ServiceSpec,
    audits: &[(Id, Vec<NodeAudit>)],
) {
    let networks = spec
        .task
        .networks
        .iter()
        .filter_map(|it| Some(&state.get::<Network>(it.network)?.spec));
    let own = identity(spec);
    let rules = TaskPolicy::new(own.clone(), Some(spec), &Vec::from_iter(networks))
        .map(|it| it.rules_text());
    let is_present = |it: &&NodeAudit| it.service == own && Some(&it.rules) == rules.as_ref();
    let by_node = BTreeMap::from_iter(
        audits
            .iter()
            .map(|(node, all)| (*node, all.iter().find(is_present))),
    );
    let audits = by_node.values().flatten();
    labels.gaps.extend(BTreeSet::from_iter(
        audits.clone().filter_map(|it| it.gap.clone()),
    ));
    let observed = audits.map(|it| it.observed_ms.div_ceil(1000)).max();
    if observed.is_none() {
        labels
            .gaps
            .push("no task of it has run under audit with its present rules".to_owned());
    }
    let service = state.named::<Service>(spec.name.as_str());
    if service.is_some_and(|it| it.has_audit_gap) {
        labels
            .gaps
            .push("a node has been removed, with its records".to_owned());
    }
    let tasks = service.into_iter().flat_map(|it| state.all_tasks_of(it.id));
    let late = tasks
        .filter(|it| it.status.state == TaskState::Running)
        .filter_map(|task| {
            let node = task.node?;
            let own = by_node.get(&node)?.map_or(0, |it| it.observed_ms / 1000);
            let due = observed?.min(
                timestamp(task.status.since)
                    .age(SystemTime::now())
                    .as_secs(),
            );
            (due > own + (due / 10).max(SPREAD_SECONDS)).then(|| {
                format!(
                    "node {} has audited its task for only {own} s of {due} s: let it run longer",
                    state.node_name(node)
                )
            })
        });
    labels.gaps.extend(BTreeSet::from_iter(late));
    // Nodes do not tell a service from an earlier one of its name.
    let age = service.map(|it| timestamp(it.meta.created).age(SystemTime::now()).as_secs());
    labels.observed_seconds = Some(observed.min(age).unwrap_or_default());
}

/// Whether a rule that was added since covers traffic to the outside.
fn allows(rule: &Rule<Destination>, denial: &Denial) -> bool {
    matches!((&rule.peer, denial.server.parse()), (Destination::Prefix(prefix), Ok(address)) if prefix.contains(address))
        && has_port(rule, denial)
}

/// The narrowest rule that allows the traffic, for a service in a stack. There is none for a client that is gone, for a node,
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
        _ if client.starts_with('#') || server == NODE => return None,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_takes_the_place_of_its_address() {
        let [named, other] = ["2001:db8::1", "192.0.2.1"].map(|it| it.parse().unwrap());
        let aliases = [(named, ["api.example.com".to_owned()].into())].into();
        assert_eq!(
            destinations("[2001:db8::1]:53/udp", named, &aliases),
            ["api.example.com:53/udp"]
        );
        assert_eq!(
            destinations("192.0.2.1:80", other, &aliases),
            ["192.0.2.1:80"]
        );
        let names = ["api.example.com", "a,b.example.com", "db", "192.0.2.1"];
        assert_eq!(names.map(is_host_name), [true, false, false, false]);
    }

    #[test]
    fn replaced_addresses_and_earlier_traffic_get_a_warning() {
        let spec = ServiceSpec::new("app".parse().unwrap(), &["serve"]);
        let denial = |port, age| {
            let time = api::Timestamp(SystemTime::now() - std::time::Duration::from_secs(age));
            Denial {
                client: "app".to_owned(),
                server: "192.0.2.1".to_owned(),
                protocol: "tcp".to_owned(),
                port,
                outside: true,
                audited: true,
                count: 1,
                first: time,
                last: time,
                ended: false,
            }
        };
        let aliases = [([192, 0, 2, 1].into(), ["api.example.com".to_owned()].into())].into();
        let (mut labels, mut suggestion) =
            (SuggestedLabels::default(), PolicySuggestion::default());
        labels.observed_seconds = Some(600);
        let denials = [denial(80, 0), denial(81, 3600)];
        add_rules(
            &mut labels,
            (&spec, Policy::default()),
            (&denials, &aliases),
            &mut suggestion,
        );
        assert_eq!(labels.to, "api.example.com:80, api.example.com:81");
        let [earlier, replaced] = &suggestion.warnings[..] else {
            panic!("{suggestion:?}");
        };
        assert!(earlier.contains("has had 192.0.2.1:81 only before"));
        assert!(replaced.contains("in place of 192.0.2.1:80, 192.0.2.1:81:"));
    }
}
