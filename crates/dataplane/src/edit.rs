//! Difference between two desired states, limited to endpoints, backends and load balancing: what
//! changes continuously in a running cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use abi::NetId;
use model::persistent::{OrdMap, Persistent as _, changes};

use crate::desired::{Backend, Desired, Endpoint, Frontend, Published, Service};

/// Changed entries; `None` for removed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edit {
    /// Of [`Desired::endpoints`].
    pub endpoints: BTreeMap<(NetId, IpAddr), Option<Endpoint>>,
    /// Of [`Desired::backends`].
    pub backends: BTreeMap<u32, Option<Backend>>,
    /// Of [`Desired::services`].
    pub services: BTreeMap<Frontend, Option<Service>>,
    /// Of [`Desired::published`]; the set of published ports must stay the same.
    pub published: BTreeMap<Published, Service>,
    /// Of [`Desired::identities`].
    pub identities: BTreeMap<(NetId, IpAddr), Option<Arc<str>>>,
}

impl Edit {
    /// Computes the difference; `None` if anything else differs as well.
    #[must_use]
    pub fn between(old: &Desired, new: &Desired) -> Option<Self> {
        // For each new field, decide here whether an edit can cover it.
        let Desired {
            address,
            encapsulation,
            data_path_port,
            ingress,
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
        let rest = *address == new.address
            && *encapsulation == new.encapsulation
            && *data_path_port == new.data_path_port
            && *ingress == new.ingress
            && *gateway_blocks == new.gateway_blocks
            && *ingress_blocks == new.ingress_blocks
            && *vteps == new.vteps
            && *networks == new.networks
            && *encryption == new.encryption
            && *node_addresses == new.node_addresses
            && *attachments == new.attachments
            && *gateways == new.gateways
            && *resolvers == new.resolvers
            && *ingress_from == new.ingress_from
            && *blocked == new.blocked
            && *floating == new.floating
            && *policy == new.policy
            && published.len() == new.published.len();
        let published = differences(published, &new.published).into_iter();
        Some(Self {
            endpoints: differences(endpoints, &new.endpoints),
            backends: differences(backends, &new.backends),
            services: differences(services, &new.services),
            identities: differences(identities, &new.identities),
            published: published
                .map(|(key, service)| Some((key, service?)))
                .collect::<Option<_>>()?,
        })
        .filter(|_| rest)
    }

    /// Number of changed entries.
    #[must_use]
    pub fn len(&self) -> usize {
        let frontends = self.services.len() + self.published.len();
        self.endpoints.len() + self.backends.len() + frontends + self.identities.len()
    }

    /// Whether the states are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Applies the difference.
    pub fn apply(&self, desired: &mut Desired) {
        write(&mut desired.endpoints, &self.endpoints);
        write(&mut desired.backends, &self.backends);
        write(&mut desired.services, &self.services);
        write(&mut desired.identities, &self.identities);
        let published = self.published.iter();
        desired
            .published
            .extend(published.map(|(key, service)| (key.clone(), service.clone())));
    }
}

pub(crate) fn write<K: Ord + Clone, V: PartialEq + Clone>(
    map: &mut OrdMap<K, V>,
    edits: &BTreeMap<K, Option<V>>,
) {
    for (key, value) in edits {
        map.set(key.clone(), value.clone());
    }
}

fn differences<K: Ord + Clone, V: PartialEq + Clone>(
    old: &OrdMap<K, V>,
    new: &OrdMap<K, V>,
) -> BTreeMap<K, Option<V>> {
    changes(old, new)
        .map(|(key, _, value)| (key.clone(), value.cloned()))
        .collect()
}
