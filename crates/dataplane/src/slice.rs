//! Extracts the part of a desired state that an edit affects.
//!
//! Map entries depend on few other objects: the flags of an endpoint on the backends at its
//! address, a backend on the location of its endpoint, a frontend on the weights of its backends. A
//! slice contains every object in an edit and all dependencies, so that translating the slice gives
//! the same entries as translating the whole state, at a cost independent of its size.

use std::collections::BTreeSet;
use std::net::IpAddr;

use abi::NetId;
use model::persistent::Persistent as _;

use crate::desired::{Backend, Desired, Frontend, Location, Published, Service};
use crate::edit::Edit;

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
    at: BTreeSet<(EndpointId, u32)>,
    /// The frontends of each backend.
    before: BTreeSet<(u32, FrontendRef)>,
}

impl References {
    pub(crate) fn of(desired: &Desired) -> Self {
        let at = desired.backends.iter();
        let inside = desired.services.iter().flat_map(|(frontend, service)| {
            let front = FrontendRef::Vip(frontend.clone());
            service.backends.iter().map(move |id| (*id, front.clone()))
        });
        let outside = desired.published.iter().flat_map(|(published, service)| {
            let front = FrontendRef::Published(published.clone());
            service.backends.iter().map(move |id| (*id, front.clone()))
        });
        Self {
            at: at
                .map(|(id, backend)| (endpoint_id(backend), *id))
                .collect(),
            before: inside.chain(outside).collect(),
        }
    }

    /// Updates the references by an edit of `old`.
    pub(crate) fn edit(&mut self, old: &Desired, edit: &Edit) {
        for (id, backend) in &edit.backends {
            if let Some(old) = old.backends.get(id) {
                self.at.remove(&(endpoint_id(old), *id));
            }
            self.at
                .extend(backend.iter().map(|it| (endpoint_id(it), *id)));
        }
        for (frontend, service) in &edit.services {
            let front = FrontendRef::Vip(frontend.clone());
            self.replace(&front, old.services.get(frontend), service.as_ref());
        }
        for (published, service) in &edit.published {
            let front = FrontendRef::Published(published.clone());
            self.replace(&front, old.published.get(published), Some(service));
        }
    }

    fn replace(&mut self, front: &FrontendRef, old: Option<&Service>, new: Option<&Service>) {
        let [old, new] = [old, new].map(|it| it.map_or(&[][..], |it| &it.backends));
        // Long lists usually differ in one place.
        let same = |(a, b): &(&u32, &u32)| a == b;
        let head = old.iter().zip(new).take_while(same).count();
        let (old, new) = (&old[head..], &new[head..]);
        let tail = old
            .iter()
            .rev()
            .zip(new.iter().rev())
            .take_while(same)
            .count();
        for id in &old[..old.len() - tail] {
            self.before.remove(&(*id, front.clone()));
        }
        let new = new[..new.len() - tail].iter();
        self.before.extend(new.map(|id| (*id, front.clone())));
    }

    fn backends_at(&self, endpoint_id: EndpointId) -> impl Iterator<Item = u32> {
        let range = (endpoint_id, u32::MIN)..=(endpoint_id, u32::MAX);
        self.at.range(range).map(|(_, id)| *id)
    }

    fn frontends_of(&self, id: u32) -> impl Iterator<Item = &FrontendRef> {
        let first = FrontendRef::Vip(Frontend {
            net: NetId(0),
            address: IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED),
            port: None,
        });
        let range = self.before.range((id, first)..);
        range.take_while(move |(of, _)| *of == id).map(|(_, it)| it)
    }
}

fn endpoint_id(backend: &Backend) -> EndpointId {
    (backend.net, backend.address)
}

/// The part of `old` that `edit` affects, before and after the edit. `relations` belong to `old`.
pub(crate) fn slices(old: &Desired, relations: &References, edit: &Edit) -> (Desired, Desired) {
    let mut new_relations = References::default();
    // Added references only.
    new_relations.edit(old, edit);
    let mut keys = Selection {
        old,
        edit,
        relations: [relations, &new_relations],
        endpoints: edit.endpoints.keys().copied().collect(),
        backends: edit.backends.keys().copied().collect(),
        services: edit.services.keys().cloned().collect(),
        published: edit.published.keys().cloned().collect(),
    };
    keys.add_dependencies();
    keys.cut()
}

struct Selection<'a> {
    old: &'a Desired,
    edit: &'a Edit,
    /// The references of the old state, and those that the edit adds.
    relations: [&'a References; 2],
    endpoints: BTreeSet<EndpointId>,
    backends: BTreeSet<u32>,
    services: BTreeSet<Frontend>,
    published: BTreeSet<Published>,
}

impl Selection<'_> {
    /// Adds all dependencies of the selected objects.
    fn add_dependencies(&mut self) {
        self.add_places_of_backends();
        self.add_backends_at_places();
        self.add_frontends();
        self.add_backends_of_frontends();
        self.add_places_of_backends();
        self.add_neighbours();
        self.add_backends_at_places();
    }

    fn add_places_of_backends(&mut self) {
        let old = self.backends.iter();
        let old = old.filter_map(|id| self.old.backends.get(id));
        let new = self.edit.backends.values().flatten();
        self.endpoints.extend(old.chain(new).map(endpoint_id));
    }

    fn add_backends_at_places(&mut self) {
        for relations in self.relations {
            let at = self
                .endpoints
                .iter()
                .flat_map(|it| relations.backends_at(*it));
            self.backends.extend(at);
        }
    }

    /// Adds the frontends of the selected backends, and the other frontends of their VIPs: a VIP's
    /// endpoint depends on all of them.
    fn add_frontends(&mut self) {
        for relations in self.relations {
            let fronts = self
                .backends
                .iter()
                .flat_map(|it| relations.frontends_of(*it));
            for front in fronts {
                match front {
                    FrontendRef::Vip(frontend) => self.services.insert(frontend.clone()),
                    FrontendRef::Published(published) => self.published.insert(published.clone()),
                };
            }
        }
        let vips: BTreeSet<EndpointId> = self
            .services
            .iter()
            .map(|it| (it.net, it.address))
            .collect();
        for (net, address) in vips {
            let first = Frontend {
                net,
                address,
                port: None,
            };
            let is_there = |it: &&Frontend| (it.net, it.address) == (net, address);
            let old = self.old.services.range(first..).map(|(key, _)| key);
            self.services.extend(old.take_while(is_there).cloned());
        }
    }

    fn add_backends_of_frontends(&mut self) {
        let old = self.services.iter();
        let old = old.filter_map(|key| self.old.services.get(key));
        let new = self.edit.services.values().flatten();
        let outside = self.published.iter();
        let outside = outside.filter_map(|key| self.old.published.get(key));
        let all = old
            .chain(new)
            .chain(outside)
            .chain(self.edit.published.values());
        self.backends.extend(all.flat_map(|it| &it.backends));
    }

    /// Adds the other addresses of the selected endpoints' attachments.
    fn add_neighbours(&mut self) {
        let mut table_locations = Vec::new();
        for location in self.locations() {
            match location {
                Location::Attachment(name) => {
                    let attachment = self.old.attachments.get(name);
                    table_locations.extend(attachment.into_iter().flat_map(|it| {
                        let net = it.net;
                        it.addresses.iter().map(move |address| (net, address.ip()))
                    }));
                }
                Location::Gateway(namespace) => {
                    let ingress = self.old.ingress.unwrap_or_default();
                    let gateway = self.old.gateways.get(namespace);
                    let addresses = gateway.into_iter().flat_map(|it| &it.ingress);
                    table_locations.extend(addresses.map(|address| (ingress, *address)));
                }
                Location::Node(_) => {}
            }
        }
        self.endpoints.extend(table_locations);
    }

    fn locations(&self) -> impl Iterator<Item = &Location> {
        let old = self.endpoints.iter();
        let old = old.filter_map(|key| self.old.endpoints.get(key));
        let new = self.edit.endpoints.values().flatten();
        old.chain(new).map(|endpoint| &endpoint.location)
    }

    fn cut(&self) -> (Desired, Desired) {
        let old = self.old;
        let mut slice = Desired {
            endpoints: old.endpoints.subset(&self.endpoints),
            backends: old.backends.subset(&self.backends),
            services: old.services.subset(&self.services),
            published: old.published.subset(&self.published),
            identities: old.identities.subset(self.edit.identities.keys()),
            ..common_part(old)
        };
        for location in self.locations() {
            match location {
                Location::Attachment(name) => {
                    let attachment = old.attachments.get_key_value(name);
                    let attachment = attachment.map(|(name, it)| (name.clone(), it.clone()));
                    slice.attachments.extend(attachment);
                    let guard = old.policy.attachments.get(name);
                    let guard = guard.map(|it| (name.clone(), *it));
                    slice.policy.attachments.extend(guard);
                }
                Location::Gateway(namespace) => {
                    let gateway = old.gateways.get_key_value(namespace);
                    let gateway = gateway.map(|(path, it)| (path.clone(), it.clone()));
                    slice.gateways.extend(gateway);
                    let guard = old.policy.gateways.get(namespace);
                    let guard = guard.map(|it| (namespace.clone(), *it));
                    slice.policy.gateways.extend(guard);
                }
                Location::Node(_) => {}
            }
        }
        let mut edited = slice.clone();
        self.edit.apply(&mut edited);
        (slice, edited)
    }
}

/// The parts of the state that no edit changes and every map depends on. Networks have independent
/// entries.
fn common_part(desired: &Desired) -> Desired {
    Desired {
        encapsulation: desired.encapsulation,
        data_path_port: desired.data_path_port,
        ingress: desired.ingress,
        vteps: desired.vteps.clone(),
        encryption: desired.encryption.clone(),
        ingress_from: desired.ingress_from.clone(),
        // Frontends depend only on whether there is a block.
        blocked: desired.blocked.first().copied().into_iter().collect(),
        ..Desired::empty(desired.address)
    }
}
