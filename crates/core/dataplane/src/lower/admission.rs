//! Reduces a desired state to the part that this node can apply: pure.
//!
//! An object is left out, with all that depends on it, if it is invalid or if a map has no room for
//! it. Entries that are in the kernel keep their place. New entries are written before obsolete ones
//! are removed, so the room of those is available in the next pass only.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use abi::{Address, EndpointKey, NetId};
use model::persistent::Persistent as _;

use super::pairs;
use super::tables::{allowed, policy, published_key, service_key, unresolved};
use crate::desired::{Desired, Location, Service};
use crate::names::{LinkName, Names};
use crate::policy::Peer;
use crate::problem::Problem;
use crate::rejection::{Object, Rejections, explain, frontend_name, full};
use crate::tables::{FrontendKey, LinkRef, MapUsage, Tables};

/// The state of the node that decides on admission.
pub(crate) struct Admission<'a> {
    pub(crate) names: &'a Names,
    pub(crate) present: &'a Tables,
    /// Usage of the maps by `present` and by the objects admitted so far.
    pub(crate) usage: Vec<MapUsage>,
    /// Task namespaces that cannot be used.
    pub(crate) namespaces: BTreeMap<PathBuf, Problem>,
    pub(crate) rejections: Rejections,
}

impl Admission<'_> {
    /// The admitted part of `desired`, and the reasons for the rest.
    pub(crate) fn admit(mut self, desired: &Desired) -> (Desired, Rejections) {
        let mut admitted = desired.clone();
        self.nodes(&mut admitted);
        self.networks(&mut admitted);
        self.tasks(&mut admitted);
        self.endpoints(&mut admitted);
        let lost = self.backends(desired, &mut admitted);
        self.vips(&mut admitted, &lost);
        self.ports(&mut admitted, &lost);
        self.policy(&mut admitted);
        (admitted, self.rejections)
    }

    fn nodes(&mut self, desired: &mut Desired) {
        let present: BTreeSet<Address> = self.present.numbers().into_values().collect();
        // This node always has number 0.
        drop(self.take("nodes", self.present.vteps.contains_key(&0)));
        desired.vteps.retain(|node| {
            let room = self.take("nodes", present.contains(&Address::from(*node)));
            self.check(room, || (Object::Node(*node), format!("node {node}")))
        });
        let ingress = desired.ingress.unwrap_or_default();
        desired.node_addresses.retain(|address, node| {
            let room = if *node == desired.address || desired.vteps.contains(node) {
                self.address(ingress, *address)
            } else {
                Err(unresolved("its node"))
            };
            self.check(room, || (Object::Node(*node), format!("address {address}")))
        });
    }

    fn networks(&mut self, desired: &mut Desired) {
        desired.networks.retain(|net, network| {
            let mut gateways = network.subnets.iter();
            let room = self
                .take("networks", self.present.networks.contains_key(net))
                .and_then(|()| gateways.try_for_each(|(_, it)| self.address(*net, *it)));
            self.check(room, || {
                (Object::Network(*net), format!("network {}", network.name))
            })
        });
        let encrypted = &mut desired.encryption.networks;
        encrypted.retain(|net, _| self.network(*net).is_ok());
    }

    fn tasks(&mut self, desired: &mut Desired) {
        let resolvers = &mut desired.resolvers;
        resolvers.retain(|namespace, _| !self.namespaces.contains_key(namespace));
        desired.attachments.retain(|name, it| {
            let link = self.names.attachment(name);
            let room = self
                .network(it.net)
                .and_then(|()| self.pair(link, &it.namespace, &it.interface));
            self.check(room, || {
                (Object::Endpoint(name.clone()), format!("endpoint {name}"))
            })
        });
        desired.gateways.retain(|namespace, it| {
            let mut addresses = it.addresses.iter();
            let room = self
                .pair(self.names.gateway(namespace), namespace, &it.interface)
                .and_then(|()| addresses.try_for_each(|it| self.address(NetId::GATEWAY, *it)));
            self.check(room, || {
                let name = format!("the gateway of task {}", namespace.display());
                (Object::Task(namespace.clone()), name)
            })
        });
    }

    fn endpoints(&mut self, desired: &mut Desired) {
        desired.endpoints.retain(|(net, address), endpoint| {
            let is_located = match &endpoint.location {
                Location::Attachment(name) => desired.attachments.contains_key(name),
                Location::Gateway(namespace) => desired.gateways.contains_key(namespace),
                Location::Node(node) => *node == desired.address || desired.vteps.contains(node),
            };
            let room = if is_located {
                self.address(*net, *address)
            } else {
                Err(unresolved("it"))
            };
            self.check(room, || {
                let object = match &endpoint.location {
                    Location::Attachment(name) => Object::Endpoint(name.clone()),
                    Location::Gateway(namespace) => Object::Task(namespace.clone()),
                    Location::Node(_) => Object::Address(*net, *address),
                };
                (object, format!("endpoint {address}"))
            })
        });
    }

    /// Returns the backends left out for another reason than their endpoint's rejection.
    fn backends(&mut self, all: &Desired, desired: &mut Desired) -> BTreeMap<u32, Problem> {
        let mut lost = BTreeMap::new();
        desired.backends.retain(|id, backend| {
            let endpoint = (backend.net, backend.address);
            let room = if desired.endpoints.contains_key(&endpoint) {
                self.take("backends", self.present.backends.contains_key(id))
            } else if all.endpoints.contains_key(&endpoint) {
                return false;
            } else {
                Err(unresolved(&backend.address.to_string()))
            };
            room.map_err(|problem| lost.insert(*id, problem)).is_ok()
        });
        lost
    }

    fn vips(&mut self, desired: &mut Desired, lost: &BTreeMap<u32, Problem>) {
        let mut vips = BTreeMap::new();
        desired.services.retain(|frontend, service| {
            let key = service_key(frontend);
            let vip = vips.entry((frontend.net, frontend.address));
            let room = vip.or_insert_with(|| self.address(frontend.net, frontend.address));
            let is_present = self.present.frontends.contains_key(&key);
            let room = room
                .clone()
                .and_then(|()| self.take("services", is_present));
            self.frontend(room, &key, service, lost)
        });
    }

    fn ports(&mut self, desired: &mut Desired, lost: &BTreeMap<u32, Problem>) {
        // The node's own list and the blocks are limited, and restrict all ports.
        for key in allowed::of_node(desired) {
            drop(self.take("allowed", self.present.allowed.contains(&key)));
        }
        desired.published.retain(|published, service| {
            let port = published_key(published);
            let key = FrontendKey::Published(port);
            let mut room = self.take("published", self.present.frontends.contains_key(&key));
            let mut lacking = None;
            service.from.retain(|prefix| {
                let is_ignored = room.is_err() || prefix.is_ipv4() != published.address.is_ipv4();
                let is_present = self.present.allowed.contains(&allowed::key(port, prefix));
                let room = self.take("allowed", is_ignored || is_present);
                room.map_err(|problem| lacking = Some(problem)).is_ok()
            });
            match lacking {
                // An empty list would allow all clients.
                Some(problem) if service.from.is_empty() => room = Err(problem),
                Some(problem) => {
                    let name = format!("an allowed prefix of {}", frontend_name(&key));
                    self.check(Err(problem), || (Object::Service(service.id), name));
                }
                None => {}
            }
            self.frontend(room, &key, service, lost)
        });
    }

    /// A task keeps its policy without the rules and identities that find no room, and so refuses more.
    fn policy(&mut self, desired: &mut Desired) {
        desired.identities.retain(|&(net, address), _| {
            let key = EndpointKey {
                net,
                address: address.into(),
            };
            let room = self.take("identities", self.present.identities.contains_key(&key));
            self.check(room, || {
                (
                    Object::Address(net, address),
                    format!("the identity of {address}"),
                )
            })
        });
        desired.policy.rules.retain(|task, rules| {
            let all = rules.clone();
            rules.retain(|rule| {
                let mut keys = policy::rule_keys(task, rule, &all).into_iter();
                let mut room =
                    keys.try_for_each(|key| self.take("rules", self.present.rules.contains(&key)));
                if let (Ok(()), Peer::Outside(prefix)) = (&room, &rule.peer) {
                    let key = policy::prefix_key(task, *prefix);
                    room = self.take("prefixes", self.present.prefixes.contains_key(&key));
                }
                self.check(room, || {
                    (
                        Object::Policy(task.to_string()),
                        format!("rule {} of {task}", rule.text),
                    )
                })
            });
            true
        });
    }

    /// Whether a frontend is admitted. It stays without its `lost` backends.
    fn frontend(
        &mut self,
        room: Result<(), Problem>,
        key: &FrontendKey,
        service: &Service,
        lost: &BTreeMap<u32, Problem>,
    ) -> bool {
        let object = Object::Service(service.id);
        let is_admitted = self.check(room, || (object.clone(), frontend_name(key)));
        if let Some(problem) = service.backends.iter().find_map(|id| lost.get(id)) {
            let name = format!("a backend of {}", frontend_name(key));
            self.check(Err(problem.clone()), || (object, name));
        }
        is_admitted
    }

    /// Whether `result` is a success; otherwise rejects the object, given with its name.
    fn check(
        &mut self,
        result: Result<(), Problem>,
        object: impl FnOnce() -> (Object, String),
    ) -> bool {
        let Err(problem) = result else {
            return true;
        };
        let (object, name) = object();
        let rejection = self.rejections.entry(object);
        rejection.or_insert_with(|| explain(&format!("{name} is left out"), &problem));
        false
    }

    fn network(&self, net: NetId) -> Result<(), Problem> {
        let rejection = self.rejections.get(&Object::Network(net));
        rejection.cloned().map_or(Ok(()), Err)
    }

    fn pair(&mut self, link: LinkName, namespace: &Path, interface: &str) -> Result<(), Problem> {
        self.namespaces
            .get(namespace)
            .cloned()
            .map_or(Ok(()), Err)?;
        pairs::interface(interface)?;
        let is_present = self.present.ifaces.contains_key(&LinkRef::Named(link));
        self.take("interfaces", is_present)
    }

    fn address(&mut self, net: NetId, address: IpAddr) -> Result<(), Problem> {
        self.network(net)?;
        let address = address.into();
        let is_present = self
            .present
            .endpoints
            .contains_key(&EndpointKey { net, address });
        self.take("endpoints", is_present)
    }

    /// Takes room for an entry, unless it has its place.
    fn take(&mut self, map: &str, is_present: bool) -> Result<(), Problem> {
        if is_present {
            return Ok(());
        }
        match self.usage.iter_mut().find(|it| it.name == map) {
            Some(usage) if usage.used >= usage.capacity => return Err(full(map, usage.capacity)),
            Some(usage) => usage.used += 1,
            None => {}
        }
        Ok(())
    }
}
