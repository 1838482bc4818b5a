//! Extracts the part of a desired state that an edit affects.
//!
//! Map entries depend on few other objects: the flags of an endpoint on the backends at its
//! address, a backend on the location of its endpoint, a frontend on the weights of its backends. A
//! slice contains every object in an edit and all dependencies, so that translating the slice gives
//! the same entries as translating the whole state, at a cost independent of its size.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use abi::NetId;
use model::persistent::{OrdMap, Persistent as _};

use crate::desired::{Desired, Frontend, Location, Published};
use crate::edit::Edit;
use crate::policy::Policy;

/// An address in a network.
type EndpointId = (NetId, IpAddr);

/// A frontend of either kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FrontendRef {
    Vip(Frontend),
    Published(Published),
}

/// Reverse references between the objects of [`Desired`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct References {
    /// The backends at each address.
    backends: BTreeSet<(EndpointId, u32)>,
    /// The services of each backend.
    services: BTreeSet<(u32, u32)>,
    /// The frontends of each service.
    frontends: BTreeSet<(u32, FrontendRef)>,
}

impl References {
    pub(crate) fn of(desired: &Desired) -> Self {
        let inside = desired
            .services
            .iter()
            .map(|(key, it)| (it.id, FrontendRef::Vip(key.clone())));
        let outside = desired
            .published
            .iter()
            .map(|(key, it)| (it.id, FrontendRef::Published(key.clone())));
        // The ports of a service often have the same backends.
        let all = desired.services.values().chain(desired.published.values());
        let lists = BTreeSet::from_iter(all.map(|it| (it.id, &it.backends)));
        Self {
            backends: desired
                .backends
                .iter()
                .map(|(id, it)| ((it.net, it.address), *id))
                .collect(),
            services: lists
                .into_iter()
                .flat_map(|(service, all)| all.iter().map(move |it| (*it, service)))
                .collect(),
            frontends: inside.chain(outside).collect(),
        }
    }

    /// Replaces the references of a slice by those of its new version.
    pub(crate) fn splice(&mut self, old: &Desired, new: &Desired) {
        let (old, new) = (Self::of(old), Self::of(new));
        splice(&mut self.backends, &old.backends, &new.backends);
        splice(&mut self.services, &old.services, &new.services);
        splice(&mut self.frontends, &old.frontends, &new.frontends);
    }

    fn frontends_of(&self, service: u32) -> impl Iterator<Item = &FrontendRef> {
        let first = FrontendRef::Vip(Frontend {
            net: NetId(0),
            address: Ipv4Addr::UNSPECIFIED.into(),
            port: None,
        });
        self.frontends
            .range((service, first)..)
            .take_while(move |it| it.0 == service)
            .map(|it| &it.1)
    }
}

/// Replaces a part of a set by its new version.
pub(crate) fn splice<T: Ord + Clone>(all: &mut BTreeSet<T>, old: &BTreeSet<T>, new: &BTreeSet<T>) {
    for item in old.difference(new) {
        all.remove(item);
    }
    all.extend(new.difference(old).cloned());
}

fn numbers<K: Ord + Copy>(index: &BTreeSet<(K, u32)>, key: K) -> impl Iterator<Item = u32> {
    index.range((key, 0)..=(key, u32::MAX)).map(|it| it.1)
}

/// The part that `edit` affects of the old and of the new state. `references` belong to the old one: those that the new
/// one adds start at objects in the edit.
pub(crate) fn slices(states: [&Desired; 2], references: &References, edit: &Edit) -> [Desired; 2] {
    let mut selection = Selection {
        states,
        references,
        keys: edit.clone(),
        attachments: BTreeSet::new(),
        vteps: BTreeSet::new(),
    };
    selection.add_attachments_of_tasks();
    selection.add_endpoints_of_backends();
    selection.add_endpoints_of_interfaces();
    selection.add_backends_at_endpoints();
    selection.add_services();
    // All that can change is selected. The rest is only read.
    selection.add_endpoints_of_backends();
    selection.add_endpoints_of_interfaces();
    selection.add_backends_at_endpoints();
    // A network has entries among those of its endpoints.
    let keys = &mut selection.keys;
    keys.networks
        .extend(keys.endpoints.iter().map(|(net, _)| *net));
    states.map(|it| selection.cut(it))
}

struct Selection<'a> {
    states: [&'a Desired; 2],
    references: &'a References,
    keys: Edit,
    attachments: BTreeSet<String>,
    vteps: BTreeSet<IpAddr>,
}

impl Selection<'_> {
    /// The socket hooks have one entry for all attachments of a task.
    fn add_attachments_of_tasks(&mut self) {
        if self.keys.tasks.is_empty() {
            return;
        }
        let all = self.states.into_iter().flat_map(|it| &it.attachments);
        let own = all.filter(|(_, it)| self.keys.tasks.contains(&it.namespace));
        self.attachments.extend(own.map(|(name, _)| name.clone()));
        // The node has the gateway of the default network as long as any task is on that.
        let mut others = self.states[0]
            .gateways
            .iter()
            .filter(|(path, _)| !self.keys.tasks.contains(*path));
        let witness = others.find(|(_, it)| it.bridge.is_some());
        self.keys
            .tasks
            .extend(witness.map(|(path, _)| path.clone()));
    }

    fn add_endpoints_of_backends(&mut self) {
        for state in self.states {
            let backends = self
                .keys
                .backends
                .iter()
                .filter_map(|it| state.backends.get(it));
            self.keys
                .endpoints
                .extend(backends.map(|it| (it.net, it.address)));
        }
    }

    fn add_backends_at_endpoints(&mut self) {
        let endpoints = self.keys.endpoints.iter();
        self.keys
            .backends
            .extend(endpoints.flat_map(|it| numbers(&self.references.backends, *it)));
    }

    /// Adds the locations of the endpoints. The flags of an interface depend on all its addresses.
    fn add_endpoints_of_interfaces(&mut self) {
        let keys = &mut self.keys;
        for state in self.states {
            for endpoint in keys
                .endpoints
                .iter()
                .filter_map(|it| state.endpoints.get(it))
            {
                match &endpoint.location {
                    Location::Attachment(name) => self.attachments.insert(name.clone()),
                    Location::Gateway(namespace) => keys.tasks.insert(namespace.clone()),
                    Location::Node(node) => self.vteps.insert(*node),
                };
            }
        }
        for state in self.states {
            for attachment in self
                .attachments
                .iter()
                .filter_map(|it| state.attachments.get(it))
            {
                keys.networks.insert(attachment.net);
                keys.endpoints.extend(
                    attachment
                        .addresses
                        .iter()
                        .map(|it| (attachment.net, it.ip())),
                );
            }
            let addresses = keys
                .tasks
                .iter()
                .filter_map(|it| state.gateways.get(it))
                .flat_map(|it| &it.ingress);
            keys.endpoints
                .extend(addresses.map(|it| (state.ingress.unwrap_or_default(), *it)));
        }
    }

    /// Adds whole services with their backends: their frontends share cursors, tables and the limit of those. The endpoint
    /// of a VIP depends on all its frontends.
    fn add_services(&mut self) {
        let (keys, mut done) = (&mut self.keys, BTreeSet::new());
        let users = keys
            .backends
            .iter()
            .flat_map(|it| numbers(&self.references.services, *it));
        let mut services = BTreeSet::from_iter(users);
        loop {
            for frontend in services
                .difference(&done)
                .flat_map(|it| self.references.frontends_of(*it))
            {
                match frontend {
                    FrontendRef::Vip(it) => keys.services.insert(it.clone()),
                    FrontendRef::Published(it) => keys.published.insert(it.clone()),
                };
            }
            done.clone_from(&services);
            for (net, address) in
                BTreeSet::from_iter(keys.services.iter().map(|it| (it.net, it.address)))
            {
                let others = self.states[0]
                    .services
                    .range(
                        Frontend {
                            net,
                            address,
                            port: None,
                        }..,
                    )
                    .map(|(key, _)| key);
                keys.services.extend(
                    others
                        .take_while(|it| (it.net, it.address) == (net, address))
                        .cloned(),
                );
            }
            let frontends = self.states.into_iter().flat_map(|state| {
                let inside = keys.services.iter().filter_map(|it| state.services.get(it));
                inside.chain(
                    keys.published
                        .iter()
                        .filter_map(|it| state.published.get(it)),
                )
            });
            services.extend(frontends.clone().map(|it| it.id));
            if services == done {
                let lists = BTreeSet::from_iter(frontends.map(|it| &it.backends));
                return keys.backends.extend(lists.into_iter().flatten());
            }
        }
    }

    fn cut(&self, all: &Desired) -> Desired {
        let keys = &self.keys;
        let (vteps, node_addresses) = if keys.has_other_nodes {
            (all.vteps.clone(), all.node_addresses.clone())
        } else {
            (&self.vteps & &all.vteps, OrdMap::new())
        };
        Desired {
            encapsulation: all.encapsulation,
            data_path_port: all.data_path_port,
            ingress: all.ingress,
            encryption: all.encryption.clone(),
            ingress_from: all.ingress_from.clone(),
            // Frontends depend only on whether there is a block.
            blocked: all.blocked.first().copied().into_iter().collect(),
            floating: all.floating.clone(),
            vteps,
            node_addresses,
            attachments: all.attachments.subset(&self.attachments),
            gateways: all.gateways.subset(&keys.tasks),
            resolvers: all.resolvers.subset(&keys.tasks),
            networks: all.networks.subset(&keys.networks),
            endpoints: all.endpoints.subset(&keys.endpoints),
            backends: all.backends.subset(&keys.backends),
            services: all.services.subset(&keys.services),
            published: all.published.subset(&keys.published),
            identities: all.identities.subset(&keys.identities),
            policy: Policy {
                attachments: all.policy.attachments.subset(&self.attachments),
                gateways: all.policy.gateways.subset(&keys.tasks),
                ingress: all.policy.ingress.subset(&keys.tasks),
                rules: all.policy.rules.subset(&keys.rules),
            },
            ..Desired::empty(all.address)
        }
    }
}
