//! Difference between two desired states, limited to endpoints, backends and load balancing: what
//! changes continuously in a running cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use abi::NetId;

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

pub(crate) fn write<K: Ord + Clone, V: Clone>(
    map: &mut BTreeMap<K, V>,
    edits: &BTreeMap<K, Option<V>>,
) {
    for (key, value) in edits {
        match value {
            Some(value) => drop(map.insert(key.clone(), value.clone())),
            None => drop(map.remove(key)),
        }
    }
}

/// Merges both sorted maps, ten times as fast as looking up each key.
fn differences<K: Ord + Clone, V: PartialEq + Clone>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> BTreeMap<K, Option<V>> {
    let mut edits = BTreeMap::new();
    let (mut old, mut new) = (old.iter().peekable(), new.iter().peekable());
    loop {
        match (old.peek(), new.peek()) {
            (Some((key, before)), Some((same, after))) if key == same => {
                if before != after {
                    edits.insert((*key).clone(), Some((*after).clone()));
                }
                old.next();
                new.next();
            }
            (Some((gone, _)), other) if other.is_none_or(|(next, _)| gone < next) => {
                edits.insert((*gone).clone(), None);
                old.next();
            }
            (_, Some((key, value))) => {
                edits.insert((*key).clone(), Some((*value).clone()));
                new.next();
            }
            (_, None) => return edits,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn applying_the_differences_gives_the_new_map(
            old in proptest::collection::btree_map(0u8..20, 0u8..3, 0..15),
            new in proptest::collection::btree_map(0u8..20, 0u8..3, 0..15),
        ) {
            let edits = differences(&old, &new);
            let mut reached = old.clone();
            write(&mut reached, &edits);
            prop_assert_eq!(&reached, &new);
            let superfluous = |(key, value): (&u8, &Option<u8>)| old.get(key) == value.as_ref();
            prop_assert!(!edits.iter().any(superfluous));
        }
    }
}
