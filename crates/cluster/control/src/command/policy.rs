//! Checks of a network policy that need the state of the cluster, and the list of a network.

use model::FIRST_EPHEMERAL;
use model::Id;
use model::policy::{Clients, Destination, Rule};
use model::spec::policy::{ANY, FROM, MODE, Policy, TO};
use model::spec::{NetworkSpec, ServiceSpec};

use super::{CommandError, labels};
use crate::draft::Draft;
use crate::object::{Network, Service};
use crate::state::{Key, State};

/// Prefixes of the options in which netd keeps Docker's settings of a network.
const INTERNAL_OPTIONS: [&str; 3] = ["netd.ipam.", "netd.gateway.", "netd.reserved."];

pub(super) fn check_service(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let policy = Policy::of_service(spec).unwrap_or_default();
    // A network may have got its subnet after the rule.
    let before = state
        .named::<Service>(spec.name.as_str())
        .and_then(|it| Policy::of_service(&it.spec).ok()?.to)
        .unwrap_or_default();
    for rule in policy
        .to
        .into_iter()
        .flatten()
        .filter(|it| !before.contains(it))
    {
        let Destination::Prefix(prefix) = rule.peer else {
            continue;
        };
        let has_it = |network: &&Network| {
            let mut subnets = network.subnets.iter();
            subnets.any(|it| it.contains(prefix.network()) && it.prefix() <= prefix.prefix())
        };
        if let Some(network) = networks(state, spec).find(has_it) {
            let (rule, network) = (rule.text, network.spec.name.to_string());
            return Err(CommandError::OverlayPrefix { rule, network });
        }
    }
    Ok(())
}

fn networks<'a>(state: &'a State, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a Network> {
    spec.task
        .networks
        .iter()
        .filter_map(|it| Some(&**state.get::<Network>(it.network)?))
}

/// Marks the services under audit when a node is removed: it may have had a task of any.
pub(super) fn note_lost_records(draft: &mut Draft) {
    let audited = draft
        .all::<Service>()
        .filter(|service| Policy::of_service(&service.spec).is_ok_and(|policy| policy.is_audit));
    for id in Vec::from_iter(audited.map(|it| it.id)) {
        draft.change(id, |it: &mut Service| it.has_audit_gap = true);
    }
}

/// Gives a network the list of clients that `change` makes of its present one, if it makes any; an empty text or `any` removes the list.
/// Returns warnings of the members with lists of their own that admit more clients, or still those of a removed rule.
///
/// # Errors
/// When there is no such network, or it cannot have that list.
pub fn change_network_clients(
    draft: &mut Draft,
    id: Id,
    change: impl FnOnce(Option<&String>) -> Option<String>,
) -> Result<Vec<String>, CommandError> {
    let mut spec = draft.find::<Network>(&id.to_string())?.spec.clone();
    // `enable_icc=false` is a list, too.
    let implied = matches!(Policy::of_network(&spec), Ok(Some(_))).then(|| "none".to_owned());
    let stated = spec.driver_options.get(FROM).or(spec.labels.get(FROM));
    let Some(list) = change(stated.or(implied.as_ref())) else {
        return Ok(Vec::new());
    };
    let list = if list == ANY { String::new() } else { list };
    let rules = |it: &NetworkSpec| {
        Policy::of_network(it)
            .unwrap_or_default()
            .unwrap_or_default()
    };
    let old = rules(&spec);
    spec.labels.remove(FROM);
    spec.driver_options
        .retain(|it, _| it != FROM && !(list.is_empty() && it.ends_with(".enable_icc")));
    spec.driver_options
        .extend((!list.is_empty()).then(|| (FROM.to_owned(), list)));
    spec.check()?;
    let members = || {
        draft
            .candidates::<Service>(Key::Network(id))
            .map(|it| &it.spec)
            .filter(|it| it.task.networks.iter().any(|it| it.network == id))
    };
    let guarded = members().filter(|it| Policy::of_service(it).is_ok_and(|it| it.from.is_some()));
    let guarded = Vec::from_iter(guarded);
    let idle = guarded.iter().flat_map(|member| {
        let own = Policy::of_service(member)
            .unwrap_or_default()
            .from
            .unwrap_or_default();
        let kept = super::disruptions::still_allowed(Some(old.clone()), Some(rules(&spec)), &own);
        kept.into_iter().map(|[gone, other]| {
            format!(
                "{} still admits `{gone}`, by the rule `{other}`",
                member.name
            )
        })
    });
    let mut warnings = Vec::from_iter(idle);
    let names = Vec::from_iter(guarded.iter().map(|it| it.name.as_str())).join(", ");
    let warning = super::access::added(&old, &rules(&spec)).filter(|_| !names.is_empty()).map(|rules| {
        format!("this adds {rules} to the own lists of {names}, too; to open only the other members, first remove all rules of the network, and then the rule `none`")
    });
    warnings.extend(warning);
    if implied.is_some() && super::access::opens(&old, &rules(&spec)) {
        warnings.push(format!("network {} admits all clients", spec.name));
    }
    let audited = members().filter(|it| it.any_label(MODE) == Some("audit"));
    warnings.extend(audited.map(|it| format!("{} is under audit, and refuses nothing", it.name)));
    draft.change(id, |it: &mut Network| it.spec = spec);
    if implied.is_none() {
        warnings.extend(super::disruptions::unguarded_members(draft, id));
    }
    Ok(warnings)
}

/// Warnings of the networks whose lists undo that of a service.
fn wider_networks(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let (name, policy) = (&spec.name, Policy::of_service(spec).unwrap_or_default());
    let mut warnings = Vec::new();
    for (own, network) in policy
        .from
        .iter()
        .flat_map(|own| networks(state, spec).map(move |it| (own, &it.spec)))
    {
        let rules = Policy::of_network(network)
            .unwrap_or_default()
            .unwrap_or_default();
        let wider = rules.iter().filter(|it| own.is_empty() || it.peer.is_any());
        let wider = Vec::from_iter(wider.map(|it| it.text.as_str())).join(", ");
        if !wider.is_empty() {
            warnings.push(format!(
                "{name} also admits {wider}, by the list of network {}",
                network.name
            ));
        }
    }
    warnings
}

/// Warnings of the ports that lack the restriction of another to their target.
fn bypasses(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let ports = &spec.endpoint.ports;
    ports.iter().filter_map(move |port| {
        let others = || {
            ports
                .iter()
                .filter(|it| super::access::has_same_target(it, port))
        };
        let lacked = if spec.clients(port).is_empty() && others().any(|it| !it.from.is_empty()) {
            "a list of clients, and another that is open to all"
        } else if spec.rate(port).is_none() && others().any(|it| it.rate.is_some()) {
            "a rate limit, and another without one"
        } else {
            return None;
        };
        Some(format!(
            "{} has a port to {} with {lacked}",
            spec.name, port.target
        ))
    })
}

/// Warnings for the parts of a service's policy that do not restrict what they seem to. The services that are `coming` count as present.
pub(super) fn warnings(state: &State, spec: &ServiceSpec, coming: &[ServiceSpec]) -> Vec<String> {
    let (name, policy) = (&spec.name, Policy::of_service(spec).unwrap_or_default());
    let is_open = !policy.is_some()
        && networks(state, spec).all(|it| !matches!(Policy::of_network(&it.spec), Ok(Some(_))));
    let mut warnings = unmatched(state, name.as_str(), policy.from.clone(), coming);
    warnings.extend(wider_networks(state, spec));
    if is_open && spec.labels.contains_key(MODE) {
        warnings.push(format!(
            "{name} has no list to enforce, and is open: add {FROM} or {TO}"
        ));
    }
    warnings.extend(bypasses(spec));
    for (host, address) in spec.task.process.container.iter().flat_map(|it| &it.hosts) {
        let rules = || policy.to.iter().flatten().map(|it| &it.peer);
        if rules().any(|it| it.has_name(&host.to_ascii_lowercase()))
            && !rules().any(|it| matches!(it, Destination::Prefix(it) if it.contains(*address)))
        {
            warnings.push(format!("{name} has {host} in /etc/hosts, and asks no DNS server for it: add {address} to {TO}"));
        }
    }
    warnings.extend(host_settings(spec, &policy));
    for network in networks(state, spec).map(|it| &it.spec) {
        if policy.is_audit && matches!(Policy::of_network(network), Ok(Some(_))) {
            warnings.push(format!("under audit, {name} is open to all members of network {}, whatever its {FROM} says", network.name));
        }
        let is_member = |host: &str| {
            host.split_once('.').is_some_and(|(service, domain)| {
                domain == network.name.as_str()
                    && (state.named::<Service>(service).is_some() || domain.contains('_'))
            })
        };
        let inside = policy
            .to
            .iter()
            .flatten()
            .filter(|it| matches!(&it.peer, Destination::Name(host) if is_member(host)));
        warnings.extend(inside.map(|it| format!("rule `{}` in {TO} of {name} has no effect inside network {}: name the client in {FROM} of the server", it.text, network.name)));
    }
    warnings
}

/// Warnings for the settings of a container with which allowed traffic is refused.
fn host_settings(spec: &ServiceSpec, policy: &Policy) -> Vec<String> {
    let (name, Some(container)) = (&spec.name, &spec.task.process.container) else {
        return Vec::new();
    };
    let is_named = |host: &&String| {
        policy
            .to
            .iter()
            .flatten()
            .any(|it| it.peer.has_name(&host.to_ascii_lowercase()))
    };
    let hosts = container.gateway_hosts.iter().filter(is_named);
    let hosts = hosts.map(|it| format!("{name} has {it} in /etc/hosts, and asks no DNS server for it: a rule for a name allows only answers of DNS; add the nodes' subnet to {TO}"));
    let range = container.sysctls.get("net.ipv4.ip_local_port_range");
    let first = range.and_then(|it| it.split_whitespace().next()?.parse::<u16>().ok());
    let replies = (policy.from.is_some() && first.is_some_and(|it| it < FIRST_EPHEMERAL)).then(|| {
        format!("{name} may lose replies of UDP servers that listen on port {FIRST_EPHEMERAL} or above, unless it dials their VIP: its ip_local_port_range starts below {FIRST_EPHEMERAL}, so its policy takes the replies for new connections; add these servers to {FROM} without ports")
    });
    hosts.chain(replies).collect()
}

/// Warnings for the options and rules of a network that have no effect.
#[must_use]
pub fn network_warnings(state: &State, spec: &NetworkSpec, coming: &[ServiceSpec]) -> Vec<String> {
    let what = format!("network {}", spec.name);
    let unknown = spec
        .driver_options
        .keys()
        .chain(spec.labels.keys())
        .filter(|it| {
            labels::is_meant_for_netd(it)
                && *it != FROM
                && !INTERNAL_OPTIONS.iter().any(|own| it.starts_with(own))
        });
    let unknown = unknown.map(|it| format!("{it} of {what} has no effect: netd knows {FROM}"));
    let lists = spec.driver_options.get(FROM).zip(spec.labels.get(FROM));
    let hidden = lists
        .filter(|(option, label)| option != label)
        .map(|(option, _)| {
            format!("the label {FROM} of {what} has no effect: the driver option of the same name overrides the label with `{option}`; remove the label or the option")
        });
    unknown
        .chain(hidden)
        .chain(unmatched(
            state,
            &what,
            Policy::of_network(spec).unwrap_or_default(),
            coming,
        ))
        .collect()
}

/// Warnings for the rules outside of its stack that have named only a service that is `gone`.
#[must_use]
pub fn orphaned_rules(state: &State, gone: &ServiceSpec, coming: &[ServiceSpec]) -> Vec<String> {
    let name = gone.name.as_str().to_ascii_lowercase();
    let stems = (0..=name.len()).filter_map(|end| Some(format!("{}*", name.get(..end)?)));
    let patterns = Vec::from_iter(stems.chain([name.clone()]));
    let keys = || patterns.iter().map(|pattern| Key::Client(pattern));
    let services = state
        .candidates_of::<Service, _>(keys())
        .into_iter()
        .map(|it| &it.spec)
        .map(|it| {
            (
                it.name.as_str(),
                &it.labels,
                Policy::of_service(it).unwrap_or_default().from,
            )
        });
    let networks = state
        .candidates_of::<Network, _>(keys())
        .into_iter()
        .map(|it| &it.spec)
        .map(|it| {
            (
                it.name.as_str(),
                &it.labels,
                Policy::of_network(it).unwrap_or_default(),
            )
        });
    let others = services.chain(networks).filter(|it| {
        crate::stack_of(it.1).is_none_or(|it| Some(it) != crate::stack_of(&gone.labels))
    });
    let warnings = others.flat_map(|(owner, _, rules)| {
        let named = rules
            .into_iter()
            .flatten()
            .filter(|it| it.peer.matches(&name));
        unmatched(state, owner, Some(named.collect()), coming)
    });
    warnings.collect()
}

/// A warning for each rule that names no service.
fn unmatched(
    state: &State,
    what: &str,
    rules: Option<Vec<Rule<Clients>>>,
    coming: &[ServiceSpec],
) -> Vec<String> {
    let mut rules = rules.unwrap_or_default();
    rules.retain(|it| !it.peer.is_any() && !it.peer.are_containers());
    rules.retain(|rule| {
        let stems = rule
            .peer
            .patterns()
            .iter()
            .map(|pattern| pattern.trim_end_matches('*'));
        let services = stems.flat_map(|stem| state.with_name_prefix::<Service>(stem));
        let mut all = services.map(|service| &service.spec).chain(coming);
        !all.any(|it| rule.peer.matches(&it.name.as_str().to_ascii_lowercase()))
    });
    let warnings = rules.into_iter().map(|rule| {
        format!(
            "rule `{}` in {FROM} of {what} names no service yet: check the name; in a stack, write service:NAME for a service that belongs to no stack",
            rule.text
        )
    });
    warnings.collect()
}
