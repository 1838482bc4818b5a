//! The network policies of this node's tasks, in the terms of the data plane.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;

use dataplane::policy::{Enforcement, Identities, Peer, Policy, Rule};
use dataplane::{Desired, NetId};
use model::persistent::{OrdMap, Persistent as _, changes};
use model::policy::{self, Destination, TaskPolicy};
use model::{NetworkName, NodeName, PublishMode, ServiceName, Sources};
use topology::Topology;

/// The addresses that tasks have got for DNS names, by identity and name, with the time in milliseconds since 1970.
pub(crate) type ResolvedNames = BTreeMap<String, BTreeMap<String, BTreeMap<IpAddr, u64>>>;

/// The policies of this node's tasks, by their namespaces, and the addresses of the names in them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PolicyInput {
    pub(crate) tasks: Arc<BTreeMap<PathBuf, TaskPolicy>>,
    pub(crate) resolved: Arc<ResolvedNames>,
}

/// The identities in the whole cluster. The kernel gets those on the networks where a task of this node has a policy.
#[derive(Clone, Debug, Default)]
pub(super) struct PolicyIndex {
    pub(super) input: PolicyInput,
    identities: Identities,
    /// The number of addresses of each identity on each network.
    clients: OrdMap<(NetId, Arc<str>), usize>,
    guarded: BTreeSet<NetId>,
    /// The ingress network as of the last rules.
    ingress: Option<NetId>,
    published: OrdMap<ServiceName, Targets>,
}

/// A service's backends on this node, and the targets of its published ports and routes.
#[derive(Clone, Debug, PartialEq)]
struct Targets {
    /// With their identities.
    tasks: BTreeMap<PathBuf, Arc<str>>,
    /// Protocols and numbers, by the addresses of the other nodes that may connect.
    ports: BTreeMap<Sources, BTreeSet<(u8, u16)>>,
}

impl Targets {
    fn of(topology: &Topology, service: &ServiceName, node: &NodeName) -> Option<Self> {
        let service = topology
            .services
            .get(service)
            .filter(|service| !service.published.is_empty() || service.routing.is_some())?;
        let endpoints = service.endpoints.iter();
        let tasks = BTreeMap::from_iter(
            endpoints
                .filter_map(|it| topology.endpoints.get(&it.endpoint))
                .filter(|it| it.task.node == *node)
                .map(|it| (it.task.namespace.clone(), it.identity.clone())),
        );
        let frontends = service
            .frontends
            .iter()
            .filter(|it| matches!(it.kind, topology::FrontendKind::Published(_)));
        // A task of the previous release may have another target.
        let own = frontends.flat_map(|frontend| {
            frontend.backends.iter().filter_map(|id| {
                let target = topology.backends.get(id)?.port?;
                Some((&frontend.scope, frontend.port?.1, target))
            })
        });
        let stated = service
            .published
            .iter()
            .map(|it| (&it.scope, it.mapping.protocol, it.mapping.target));
        let mut ports = BTreeMap::<_, BTreeSet<_>>::new();
        for (scope, protocol, target) in stated.chain(own) {
            // A node's processes may always connect to a port that the node has itself.
            let nodes = match scope.mode {
                PublishMode::Ingress => Sources::default(),
                PublishMode::Host => scope.from.clone(),
            };
            let targets = ports.entry(nodes).or_default();
            targets.insert((protocol.number(), target.get()));
        }
        // The proxy of any node connects, and checks the clients itself.
        for route in service
            .routing
            .iter()
            .flat_map(|routing| &routing.routes.all)
        {
            let targets = ports.entry(Sources::default()).or_default();
            targets.insert((model::Protocol::Tcp.number(), route.port.get()));
        }
        (!tasks.is_empty()).then_some(Self { tasks, ports })
    }

    /// Whether a port is closed to some nodes, so that its tasks need a guard even without a policy.
    fn has_list(&self) -> bool {
        self.ports.keys().any(|it| !it.is_empty())
    }
}

impl PolicyIndex {
    /// Replaces some identities; returns whether one has come to a guarded network, or has left it.
    pub(super) fn splice(
        &mut self,
        old: &Identities,
        new: &Identities,
        desired: &mut Desired,
    ) -> bool {
        let mut has_other_clients = false;
        self.identities.splice(old, new);
        for (&(net, address), old, new) in changes(old, new) {
            let is_guarded = self.guarded.contains(&net);
            if is_guarded {
                desired.identities.set((net, address), new.cloned());
            }
            for (identity, step) in old
                .map(|it| (it, -1))
                .into_iter()
                .chain(new.map(|it| (it, 1)))
            {
                let key = (net, identity.clone());
                let before = self.clients.get(&key).copied().unwrap_or_default();
                let count = before.saturating_add_signed(step);
                self.clients.set(key, (count > 0).then_some(count));
                has_other_clients |= is_guarded && before.min(count) == 0;
            }
        }
        has_other_clients
    }

    /// Notes the published ports of changed services; returns whether the rules of the ingress network are outdated.
    pub(super) fn note_ports(
        &mut self,
        topology: &Topology,
        services: &BTreeSet<ServiceName>,
        node: &NodeName,
    ) -> bool {
        let mut is_outdated =
            self.ingress != topology.ingress.as_ref().map(|it| NetId(it.vni.get()));
        for name in services {
            let (old, new) = (self.published.get(name), Targets::of(topology, name, node));
            if old != new.as_ref() {
                is_outdated |= old.map(|it| &it.tasks) != new.as_ref().map(|it| &it.tasks);
                is_outdated |= old.into_iter().chain(&new).any(|it| {
                    it.has_list() || it.tasks.keys().any(|it| self.input.tasks.contains_key(it))
                });
                self.published.set(name.clone(), new);
            }
        }
        is_outdated
    }

    /// Whether the rules depend on the addresses of nodes.
    pub(super) fn names_nodes(&self) -> bool {
        self.published.values().any(Targets::has_list)
    }

    /// Sets the policy of all tasks of this node, and the identities that it needs.
    pub(super) fn set_rules(
        &mut self,
        topology: &Topology,
        node: &NodeName,
        desired: &mut Desired,
    ) {
        let networks = self.input.tasks.values().flat_map(|it| it.from.keys());
        let guarded = BTreeSet::from_iter(networks.filter_map(|it| net(topology, it)));
        for net in self
            .guarded
            .difference(&guarded)
            .chain([&NetId::GATEWAY])
            .chain(&self.ingress)
        {
            desired
                .identities
                .splice(&on(&desired.identities, *net), &Identities::new());
        }
        for net in guarded.difference(&self.guarded) {
            desired.identities.extend(on(&self.identities, *net));
        }
        self.guarded = guarded;
        desired.policy = Policy::default();
        for policy in guard(desired, topology, &self.input.tasks) {
            let rules = desired.policy.rules.entry(policy.identity.as_str().into());
            self.add_rules(policy, topology, rules.or_default());
        }
        self.ingress = desired.ingress;
        if let Some(net) = self.ingress {
            self.guard_ingress(net, desired);
            self.open_ports(net, topology, node, desired);
        }
    }

    /// Marks the tasks whose published ports alone are open to nodes. A confined task needs its identity for replies to them.
    fn guard_ingress(&self, net: NetId, desired: &mut Desired) {
        let with_policy = self.input.tasks.iter().map(|(namespace, it)| {
            let guard = it.guards_ingress().then(|| enforcement(it));
            (namespace, Arc::from(&*it.identity), guard)
        });
        let with_list = self.published.values().filter(|it| it.has_list());
        let with_list = with_list
            .flat_map(|it| &it.tasks)
            .map(|(namespace, it)| (namespace, it.clone(), Some(Enforcement::Enforce)));
        for (namespace, identity, guard) in with_policy.chain(with_list) {
            let gateway = desired.gateways.get(namespace);
            let Some(gateway) = gateway.filter(|it| !it.ingress.is_empty()) else {
                continue;
            };
            let addresses = gateway.ingress.iter();
            desired
                .identities
                .extend(addresses.map(|it| ((net, *it), identity.clone())));
            desired
                .policy
                .ingress
                .extend(guard.map(|it| (namespace.clone(), it)));
        }
        // The lists of a task that is no backend yet are not known here.
        let backends = BTreeSet::from_iter(self.published.values().flat_map(|it| it.tasks.keys()));
        for (namespace, gateway) in &desired.gateways {
            if !gateway.ingress.is_empty() && !backends.contains(namespace) {
                let guard = desired.policy.ingress.entry(namespace.clone());
                guard.or_insert(Enforcement::Enforce);
            }
        }
    }

    /// Adds the rules for those ports. A list admits `this` node, and gives the nodes that it admits an identity.
    fn open_ports(&self, net: NetId, topology: &Topology, this: &NodeName, desired: &mut Desired) {
        for Targets { tasks, ports } in self.published.values() {
            let guarded = tasks
                .iter()
                .filter(|it| desired.policy.ingress.contains_key(it.0));
            let guarded = BTreeSet::from_iter(guarded.map(|(namespace, own)| {
                let policy = self.input.tasks.get(namespace);
                policy.map_or(&**own, |it| &it.identity)
            }));
            for (list, ports) in ports.iter().filter(|_| !guarded.is_empty()) {
                let mut peers = Vec::from_iter(list.is_empty().then_some(Peer::Any(net)));
                let is_listed = |(name, node): &(&NodeName, &topology::Node)| {
                    *name == this || list.iter().any(|it| it.contains(node.address))
                };
                let nodes = (!list.is_empty()).then(|| topology.nodes.iter().filter(is_listed));
                for (name, node) in nodes.into_iter().flatten() {
                    let identity = Arc::<str>::from(policy::node_identity(name));
                    let addresses = node.ingress.iter();
                    desired
                        .identities
                        .extend(addresses.map(|it| ((net, *it), identity.clone())));
                    peers.push(Peer::Client(net, identity));
                }
                let ports = Vec::from_iter(ports);
                let ranges = ports.chunk_by(|one, next| one.0 == next.0 && next.1 - one.1 == 1);
                let rules = Vec::from_iter(ranges.flat_map(|range| {
                    peers.iter().map(|peer| Rule {
                        peer: peer.clone(),
                        ports: Some((range[0].0, range[0].1..=range[range.len() - 1].1)),
                        text: "of its published port".into(),
                    })
                }));
                for identity in &guarded {
                    let own = desired.policy.rules.entry((*identity).into());
                    own.or_default().extend(rules.iter().cloned());
                }
            }
        }
    }

    fn add_rules(&self, policy: &TaskPolicy, topology: &Topology, rules: &mut Vec<Rule>) {
        for stated in policy.to.iter().flatten() {
            let names = self
                .input
                .resolved
                .get(&policy.identity)
                .into_iter()
                .flatten();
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
            .filter_map(|(name, it)| Some((net(topology, name)?, it)))
        {
            for stated in stated {
                if stated.peer.is_any() {
                    rules.push(rule(Peer::Any(net), stated));
                    continue;
                }
                let clients = self
                    .clients
                    .range((net, Arc::<str>::default())..)
                    .map(|(key, _)| key);
                let clients = clients.take_while(|key| key.0 == net).map(|key| &key.1);
                let clients = clients.filter(|it| stated.peer.matches(it));
                rules.extend(clients.map(|it| rule(Peer::Client(net, it.clone()), stated)));
            }
        }
    }
}

fn net(topology: &Topology, name: &NetworkName) -> Option<NetId> {
    Some(NetId(topology.networks.get(name)?.vni.get()))
}

/// The identities on one network.
fn on(identities: &Identities, net: NetId) -> Identities {
    let range = identities.range((net, IpAddr::V4(Ipv4Addr::UNSPECIFIED))..);
    range
        .take_while(|(key, _)| key.0 == net)
        .map(|(key, it)| (*key, it.clone()))
        .collect()
}

/// Marks the interfaces of the tasks that have a policy; returns their distinct policies.
fn guard<'a>(
    desired: &mut Desired,
    topology: &Topology,
    policies: &'a BTreeMap<PathBuf, TaskPolicy>,
) -> Vec<&'a TaskPolicy> {
    let attached = BTreeSet::from_iter(desired.attachments.values().map(|it| &it.namespace));
    for (name, attachment) in &desired.attachments {
        if let Some(policy) = policies.get(&attachment.namespace)
            && policy
                .from
                .keys()
                .any(|it| net(topology, it) == Some(attachment.net))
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
            let own = |it| ((NetId::GATEWAY, it), Arc::<str>::from(&*policy.identity));
            desired
                .identities
                .extend(gateway.addresses.iter().copied().map(own));
        }
        // A task that has ended must not lend its rules to the others of its service.
        let is_attached = desired.gateways.contains_key(namespace) || attached.contains(namespace);
        if is_attached && !distinct.contains(&policy) {
            distinct.push(policy);
        }
    }
    distinct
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
