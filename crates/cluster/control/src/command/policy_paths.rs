//! Clients that share several networks with a server: its name leads to one of them, and their lists may differ.

use std::collections::{BTreeMap, BTreeSet};

use model::Id;
use model::policy::{Clients, Rule, TaskPolicy};
use model::spec::{NetworkSpec, NetworkUse, ServiceSpec};

use crate::object::{Network, Service};
use crate::state::{Key, State};

/// Most warnings of one command.
const MAX_WARNINGS: usize = 10;

/// Warnings about a service, as a client and as a server.
pub(super) fn of_service(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let Some(own) = Member::new(state, spec) else {
        return Vec::new();
    };
    let is_shared = |other: &&NetworkUse| {
        spec.task
            .networks
            .iter()
            .any(|it| it.network == other.network)
    };
    let keys = spec
        .task
        .networks
        .iter()
        .map(|used| Key::Network(used.network));
    let others = state
        .candidates_of::<Service, _>(keys)
        .into_iter()
        .filter(|it| it.spec.task.networks.iter().filter(is_shared).count() > 1);
    let pairs = others
        .filter_map(|it| Member::new(state, &it.spec))
        .flat_map(|other| [own.warning(&other), other.warning(&own)]);
    pairs.flatten().take(MAX_WARNINGS).collect()
}

/// Warnings for the members of a network whose names lead clients to a network that allows them less than another.
#[must_use]
pub fn path_warnings(state: &State, network: Id) -> Vec<String> {
    let joined = state
        .candidates::<Service>(Key::Network(network))
        .filter(|it| it.spec.task.networks.iter().any(|it| it.network == network));
    let all = Vec::from_iter(joined.filter_map(|it| Member::new(state, &it.spec)));
    let mut by_second = BTreeMap::<Id, Vec<&Member<'_>>>::new();
    for member in &all {
        for second in member
            .spec
            .task
            .networks
            .iter()
            .filter(|it| it.network != network)
        {
            by_second.entry(second.network).or_default().push(member);
        }
    }
    let pairs = by_second.values().flat_map(|all| {
        all.iter()
            .flat_map(|client| all.iter().filter_map(|it| client.warning(it)))
    });
    Vec::from_iter(BTreeSet::from_iter(pairs.take(MAX_WARNINGS)))
}

/// A service with a policy, on several networks.
struct Member<'a> {
    spec: &'a ServiceSpec,
    networks: Vec<&'a NetworkSpec>,
    policy: TaskPolicy,
}

impl<'a> Member<'a> {
    fn new(state: &'a State, spec: &'a ServiceSpec) -> Option<Self> {
        let uses = Some(&spec.task.networks).filter(|it| it.len() > 1)?;
        let networks = Vec::from_iter(
            uses.iter()
                .filter_map(|it| Some(&state.get::<Network>(it.network)?.spec)),
        );
        let policy = TaskPolicy::new(
            spec.name.as_str().to_ascii_lowercase(),
            Some(spec),
            &networks,
        )?;
        Some(Self {
            spec,
            networks,
            policy,
        })
    }

    fn warning(&self, server: &Self) -> Option<String> {
        let (client, name) = (&self.spec.name, &server.spec.name);
        let mut shared = self
            .networks
            .iter()
            .map(|it| &it.name)
            .filter(|own| server.networks.iter().any(|it| it.name == **own));
        let chosen = shared
            .clone()
            .min_by_key(|it| self.policy.avoided.contains(*it))?;
        let rules = |network| {
            Some(
                server
                    .policy
                    .from
                    .get(network)?
                    .iter()
                    .filter(|it| it.peer.matches(&self.policy.identity)),
            )
        };
        let allowed = rules(chosen).filter(|_| client != name && !server.policy.is_audit)?;
        let allows = |ports| {
            allowed.clone().any(|it: &Rule<Clients>| {
                it.covers(&Rule {
                    ports,
                    ..it.clone()
                })
            })
        };
        let better = shared.find(|it| {
            rules(it).map_or(!allows(None), |mut all| all.any(|it| !allows(it.ports)))
        })?;
        Some(format!(
            "{client} finds {name} on network {chosen}, which refuses connections that {better} allows: add a rule for {client} on {chosen}, or let {client} dial {name}.{better}"
        ))
    }
}
