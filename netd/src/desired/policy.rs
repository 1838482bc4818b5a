//! The network policies of this node's tasks, in the terms of the data plane.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use dataplane::policy::{Enforcement, Peer, Rule};
use dataplane::{Desired, NetId};
use model::NetworkName;
use model::policy::{self, Destination, TaskPolicy};
use node::worker::{endpoint_identity, service_identity};
use topology::Topology;

/// The addresses that tasks have got for DNS names, by identity and name, with the time in milliseconds since 1970.
pub(crate) type ResolvedNames = BTreeMap<String, BTreeMap<String, BTreeMap<IpAddr, u64>>>;

/// Adds the policies of tasks, given by their namespaces, and the identities on their networks.
pub(crate) fn add_policies(
    desired: &mut Desired,
    topology: &Topology,
    policies: &BTreeMap<PathBuf, TaskPolicy>,
    resolved: &ResolvedNames,
) {
    let net = |name: &NetworkName| Some(NetId(topology.networks.get(name)?.vni.get()));
    let guarded = policies.values().flat_map(|it| it.from.keys());
    let present = add_identities(desired, topology, &guarded.collect());
    for (name, attachment) in &desired.attachments {
        if let Some(policy) = policies.get(&attachment.namespace)
            && policy.from.keys().any(|it| net(it) == Some(attachment.net))
        {
            desired
                .policy
                .attachments
                .insert(name.clone(), enforcement(policy));
        }
    }
    let mut distinct: Vec<&TaskPolicy> = Vec::new();
    for (namespace, policy) in policies {
        if let Some(gateway) = desired
            .gateways
            .get(namespace)
            .filter(|_| policy.to.is_some())
        {
            desired
                .policy
                .gateways
                .insert(namespace.clone(), enforcement(policy));
            let own = |it| ((NetId::GATEWAY, it), policy.identity.as_str().into());
            desired
                .identities
                .extend(gateway.addresses.iter().copied().map(own));
        }
        // A task that has ended must not lend its rules to the others of its service.
        let is_attached = desired.gateways.contains_key(namespace)
            || desired
                .attachments
                .values()
                .any(|it| it.namespace == *namespace);
        if is_attached && !distinct.contains(&policy) {
            distinct.push(policy);
        }
    }
    for policy in distinct {
        let rules = desired.policy.rules.entry(policy.identity.as_str().into());
        let rules = rules.or_default();
        for stated in policy.to.iter().flatten() {
            let names = resolved.get(&policy.identity).into_iter().flatten();
            let names = names.filter(|(name, _)| stated.peer.has_name(name));
            let prefixes: BTreeSet<_> = match stated.peer {
                Destination::Prefix(prefix) => [prefix].into(),
                Destination::Name(_) => names
                    .flat_map(|it| it.1.keys())
                    .map(|it| (*it).into())
                    .collect(),
            };
            rules.extend(
                prefixes
                    .into_iter()
                    .map(|it| rule(Peer::Outside(it), stated)),
            );
        }
        for (net, stated) in policy
            .from
            .iter()
            .filter_map(|(name, it)| Some((net(name)?, it)))
        {
            for stated in stated {
                if stated.peer.is_any() {
                    rules.push(rule(Peer::Any(net), stated));
                    continue;
                }
                let clients = present.get(&net).into_iter().flatten();
                let clients = clients.filter(|it| stated.peer.matches(it));
                rules.extend(clients.map(|it| rule(Peer::Client(net, it.clone()), stated)));
            }
        }
    }
}

/// Adds the identities of all addresses on some networks, and returns those of each.
fn add_identities(
    desired: &mut Desired,
    topology: &Topology,
    networks: &BTreeSet<&NetworkName>,
) -> BTreeMap<NetId, BTreeSet<Arc<str>>> {
    let net = |name: &Option<NetworkName>| {
        let network = topology.network_of(name.as_ref().filter(|it| networks.contains(it)))?;
        Some(NetId(network.vni.get()))
    };
    let endpoints = topology.endpoints.iter();
    let endpoints = endpoints.filter_map(|(name, it)| {
        Some((
            net(&it.network)?,
            endpoint_identity(name, it),
            &it.addresses,
        ))
    });
    let services = topology.services.iter();
    let services = services
        .filter_map(|(name, it)| Some((net(&it.network)?, service_identity(name), &it.vips)));
    let mut present = BTreeMap::<_, BTreeSet<_>>::new();
    for (net, identity, addresses) in endpoints.chain(services) {
        let identity = Arc::<str>::from(identity);
        desired
            .identities
            .extend(addresses.iter().map(|it| ((net, *it), identity.clone())));
        present.entry(net).or_default().insert(identity);
    }
    present
}

const fn enforcement(policy: &TaskPolicy) -> Enforcement {
    if policy.is_audit {
        Enforcement::Audit
    } else {
        Enforcement::Enforce
    }
}

fn rule<P>(peer: Peer, stated: &policy::Rule<P>) -> Rule {
    Rule {
        peer,
        ports: stated
            .ports
            .map(|it| (it.protocol.number(), it.first..=it.last)),
        text: stated.text.as_str().into(),
    }
}
