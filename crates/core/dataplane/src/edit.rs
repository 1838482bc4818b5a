//! The difference between two desired states, where it can be applied without reading the kernel: pure.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use abi::NetId;
use model::persistent::{changed_keys, changes, updates};

use crate::desired::{Desired, Frontend, Published, Service};

/// The keys of the objects that differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Edit {
    /// Whether other nodes have come or gone, or their addresses.
    pub(crate) has_other_nodes: bool,
    /// Whether published ports differ in more than their balancing.
    pub(crate) has_other_ports: bool,
    pub(crate) networks: BTreeSet<NetId>,
    /// The namespaces of tasks with other interfaces, name servers or enforcement.
    pub(crate) tasks: BTreeSet<PathBuf>,
    pub(crate) endpoints: BTreeSet<(NetId, IpAddr)>,
    pub(crate) backends: BTreeSet<u32>,
    pub(crate) services: BTreeSet<Frontend>,
    pub(crate) published: BTreeSet<Published>,
    pub(crate) identities: BTreeSet<(NetId, IpAddr)>,
    pub(crate) rules: BTreeSet<Arc<str>>,
}

impl Edit {
    /// `None` if a setting differs on which objects of any kind depend.
    pub(crate) fn between(old: &Desired, new: &Desired) -> Option<Self> {
        // For each new field, decide here whether an edit can cover it.
        let Desired {
            address,
            encapsulation,
            data_path_port,
            ingress,
            masquerade,
            outbound,
            gateway_blocks,
            ingress_blocks,
            vteps,
            networks,
            encryption,
            node_addresses,
            endpoints,
            attachments,
            gateways,
            resolvers,
            services,
            published,
            ingress_from,
            blocked,
            floating,
            backends,
            policy,
            identities,
        } = old;
        let has_same_settings = *address == new.address
            && *encapsulation == new.encapsulation
            && *data_path_port == new.data_path_port
            && *ingress == new.ingress
            && *masquerade == new.masquerade
            && *outbound == new.outbound
            && *gateway_blocks == new.gateway_blocks
            && *ingress_blocks == new.ingress_blocks
            && *encryption == new.encryption
            && *ingress_from == new.ingress_from
            && *blocked == new.blocked
            && *floating == new.floating
            && updates(networks, &new.networks).next().is_none()
            && ingress.is_none_or(|it| networks.get(&it) == new.networks.get(&it))
            && changes(node_addresses, &new.node_addresses)
                .all(|(_, old, new)| ![old, new].contains(&Some(address)));
        if !has_same_settings {
            return None;
        }
        let attached = changed_keys(attachments, &new.attachments)
            .chain(changed_keys(&policy.attachments, &new.policy.attachments));
        let attached = attached
            .flat_map(|name| [old, new].map(|it| it.attachments.get(&name)))
            .flatten();
        let tasks = attached
            .map(|it| it.namespace.clone())
            .chain(changed_keys(gateways, &new.gateways))
            .chain(changed_keys(&policy.gateways, &new.policy.gateways))
            .chain(changed_keys(&policy.ingress, &new.policy.ingress))
            .chain(changed_keys(resolvers, &new.resolvers));
        let access = |it: &Service| (it.from.clone(), it.returns_direct);
        Some(Self {
            has_other_nodes: *vteps != new.vteps || *node_addresses != new.node_addresses,
            has_other_ports: changes(published, &new.published)
                .any(|(_, old, new)| old.map(access) != new.map(access)),
            tasks: tasks.collect(),
            networks: changed_keys(networks, &new.networks).collect(),
            endpoints: changed_keys(endpoints, &new.endpoints).collect(),
            backends: changed_keys(backends, &new.backends).collect(),
            services: changed_keys(services, &new.services).collect(),
            published: changed_keys(published, &new.published).collect(),
            identities: changed_keys(identities, &new.identities).collect(),
            rules: changed_keys(&policy.rules, &new.policy.rules).collect(),
        })
    }
}
