//! Judges recorded denials by the present policies. Nodes keep their counts long after a rule has allowed the traffic.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::{Denial, Timestamp};
use control::{Network, Service, State};
use model::policy::{Destination, Rule, TaskPolicy};
use model::spec::NetworkSpec;

use super::{has_port, identity};
use crate::drops::NODE;
use crate::managed::timestamp;

pub(super) struct PresentPolicies<'a> {
    state: &'a State,
    /// By identity.
    services: BTreeMap<String, &'a Service>,
}

impl<'a> PresentPolicies<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        let all = state.all::<Service>();
        let services = all.map(|service| (identity(&service.spec), &**service));
        Self {
            state,
            services: services.collect(),
        }
    }

    /// See [`Denial::ended`].
    pub(super) fn has_ended(&self, denial: &Denial) -> bool {
        let is_gone = |name: &str| name.starts_with('#') && name != NODE;
        if is_gone(&denial.client) || is_gone(&denial.server) {
            return true;
        }
        let Some(networks) = self.networks_between(denial) else {
            return false;
        };
        let owner = if is_outbound(denial) {
            &denial.client
        } else {
            &denial.server
        };
        let service = self.services.get(owner).copied();
        let spec = service.map(|service| &service.spec);
        let changed = service.map(|service| timestamp(service.meta.updated));
        TaskPolicy::new(owner.clone(), spec, &networks)
            .is_none_or(|policy| passes(&policy, denial, changed))
    }

    /// The networks that the traffic may take; `None` if neither end is a service.
    fn networks_between(&self, denial: &Denial) -> Option<Vec<&'a NetworkSpec>> {
        let ends = [&denial.client, &denial.server].into_iter();
        let services = Vec::from_iter(ends.filter_map(|end| self.services.get(end).copied()));
        let is_shared = |network: &&Network| {
            services.iter().all(|service| {
                let mut uses = service.spec.task.networks.iter();
                uses.any(|used| used.network == network.id)
            })
        };
        let state = self.state;
        let uses = services.first()?.spec.task.networks.iter();
        let networks = uses.filter_map(|used| state.get::<Network>(used.network));
        let shared = networks.map(|network| &**network).filter(is_shared);
        Some(shared.map(|network| &network.spec).collect())
    }
}

fn is_outbound(denial: &Denial) -> bool {
    denial.outside || denial.server == NODE
}

/// Whether the traffic gets past its verdict under a policy, whose service has last `changed` at that time.
fn passes(policy: &TaskPolicy, denial: &Denial, changed: Option<Timestamp>) -> bool {
    if policy.is_audit && !denial.audited {
        return true;
    }
    if is_outbound(denial) {
        let address = denial.server.parse::<IpAddr>().ok();
        let allows = |rule: &Rule<Destination>| match &rule.peer {
            Destination::Prefix(prefix) => address.is_some_and(|address| prefix.contains(address)),
            // Managers do not know the addresses of a name. A denial under this very rule shows that it lacks the address.
            Destination::Name(_) => changed.is_some_and(|changed| denial.last < changed),
        };
        let rules = policy.to.as_deref();
        return rules.is_none_or(|rules| for_port(rules, denial).any(allows));
    }
    if denial.client == NODE {
        return !policy.guards_ingress();
    }
    // A denial does not name its network, so each list has to admit the client.
    let mut lists = policy.from.values();
    lists.all(|rules| for_port(rules, denial).any(|rule| rule.peer.matches(&denial.client)))
}

/// The rules for the port of a denial. Every rule allows ping.
fn for_port<'a, P>(rules: &'a [Rule<P>], denial: &'a Denial) -> impl Iterator<Item = &'a Rule<P>> {
    let all = rules.iter();
    all.filter(move |rule| denial.protocol == "icmp" || has_port(rule, denial))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use model::spec::ServiceSpec;
    use model::spec::policy::{FROM, MODE, TO};

    use super::*;

    #[test]
    fn a_refusal_ends_with_a_rule_for_its_client_and_port() {
        for (label, value, is_over) in [
            (FROM, "web", true),
            (FROM, "w*:80-90", true),
            (FROM, "web:81", false),
            (FROM, "web:80/udp", false),
            (FROM, "other", false),
            (FROM, "none", false),
            (TO, "none", true),
            (MODE, "audit", true),
        ] {
            let passed = passes(&policy(label, value), &refusal("web", "db"), None);
            assert_eq!(passed, is_over, "{label}={value}");
        }
    }

    #[test]
    fn a_name_ends_only_the_refusals_from_before_the_last_change() {
        let denial = Denial {
            outside: true,
            ..refusal("db", "192.0.2.1")
        };
        for (value, changed, is_over) in [
            ("192.0.2.0/24:80", 1, true),
            ("192.0.2.2", 9, false),
            ("example.com:80", 9, true),
            ("example.com:80", 1, false),
            ("example.com:443", 9, false),
        ] {
            let passed = passes(&policy(TO, value), &denial, Some(second(changed)));
            assert_eq!(passed, is_over, "{value} at {changed}");
        }
    }

    fn policy(label: &str, value: &str) -> TaskPolicy {
        let mut spec = ServiceSpec::new("db".parse().unwrap(), &["serve"]);
        spec.labels.insert(label.to_owned(), value.to_owned());
        let network = NetworkSpec::named("back".parse().unwrap());
        TaskPolicy::new("db".to_owned(), Some(&spec), &[&network]).unwrap()
    }

    fn refusal(client: &str, server: &str) -> Denial {
        Denial {
            client: client.to_owned(),
            server: server.to_owned(),
            outside: false,
            protocol: "tcp".to_owned(),
            port: 80,
            audited: false,
            count: 1,
            first: second(5),
            last: second(5),
            ended: false,
        }
    }

    fn second(number: u64) -> Timestamp {
        Timestamp(UNIX_EPOCH + Duration::from_secs(number))
    }
}
