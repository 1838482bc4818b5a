//! The names of one network.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::persistent::{OrdMap, Persistent as _, changes};
use model::{
    Alias, BackendState, EndpointName, Family, NetworkName, PerFamily, ServiceEndpoint, ServiceName,
};
use serde::{Deserialize, Serialize};
use topology::{Endpoint, Network, Service, Topology};

use super::key::Key;
use super::ports::{self, Dialled};

/// Name of the gateway address. No task can have it.
const GATEWAY: &str = "_gateway";
/// The label behind the name of a node's own network, in wire format. Users leave it out.
const LOCAL: &[u8] = b"\x05local";

/// The names of one network, and the names of its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Zone {
    network: NetworkName,
    suffix: Key,
    subnets: PerFamily<IpNetwork>,
    /// Names of services take precedence over those of tasks.
    services: OrdMap<Key, Merged>,
    tasks: OrdMap<Key, Merged>,
    owners: OrdMap<IpAddr, Arc<str>>,
}

/// A name, which several services or tasks can share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
struct Merged {
    named: Arc<Named>,
    /// The part of each of them, in the order of their own names.
    #[serde(skip)]
    parts: Vec<(Arc<str>, Arc<Named>)>,
}

/// Result of a look-up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Named {
    /// Empty for a name that exists without addresses.
    pub(super) addresses: Vec<IpAddr>,
    /// Ports of the services or tasks with the name.
    pub(super) offers: Vec<Arc<Offer>>,
    /// Whether it is that of one service, which has no ready task on this network.
    #[serde(skip)]
    pub(super) lacks_tasks: bool,
}

/// Ports with the names that have them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) ports: Vec<Dialled>,
    /// Names of this network with their ports.
    pub(super) targets: Vec<(String, u16)>,
}

/// The endpoints in the DNS answers of a service: those that get new connections, and starting ones, which look for each other.
pub(super) fn picked(service: &Service) -> impl Iterator<Item = &ServiceEndpoint> {
    let is_any_ready = is_any_ready(service);
    let endpoints = service.endpoints.iter();
    endpoints.filter(move |it| {
        it.weight > 0 && (it.state.takes(is_any_ready) || it.state == BackendState::Starting)
    })
}

/// Whether a service has drained a backend, whatever its weight.
pub(super) fn has_let_go(service: &Service, backend: &ServiceEndpoint) -> bool {
    !backend.state.takes(is_any_ready(service))
        && !matches!(backend.state, BackendState::Ready | BackendState::Starting)
}

fn is_any_ready(service: &Service) -> bool {
    let is_ready = |it: &ServiceEndpoint| it.weight > 0 && it.state == BackendState::Ready;
    service.endpoints.iter().any(is_ready)
}

impl Zone {
    pub(super) fn new(name: &NetworkName, network: &Network) -> Self {
        let mut zone = Self {
            network: name.clone(),
            suffix: Key::new(name.as_str()).unwrap_or_default(),
            subnets: network.subnets,
            services: OrdMap::new(),
            tasks: OrdMap::new(),
            owners: OrdMap::new(),
        };
        let owner = GATEWAY.into();
        zone.own(&owner, &network.gateways);
        let gateways = Named {
            addresses: network.gateways.iter().copied().collect(),
            ..Named::default()
        };
        add(&mut zone.tasks, GATEWAY, &owner, &gateways.into());
        zone
    }

    pub(super) fn add_service(
        &mut self,
        topology: &Topology,
        name: &ServiceName,
        service: &Service,
    ) {
        let endpoint = |backend: &&ServiceEndpoint| &topology.endpoints[&backend.endpoint];
        // A client that picks a task by itself would not keep to the share of a canary.
        let stable = picked(service).filter(|backend| !topology::is_canary(&backend.endpoint));
        let picked = Vec::from_iter(stable.filter(|it| endpoint(it).network == service.network));
        let addresses = picked.iter().map(endpoint).map(|it| it.addresses);
        let targets = picked
            .iter()
            .map(|it| (it.endpoint.to_string(), it.weight))
            .collect();
        let lacks_tasks = picked.iter().all(|it| it.state != BackendState::Ready);
        let tasks = Named {
            addresses: addresses.flat_map(|it| [it.v4, it.v6]).flatten().collect(),
            offers: offers(ports::at_tasks(service), targets),
            lacks_tasks,
        };
        let itself = if service.vips.is_empty() {
            tasks.clone()
        } else {
            Named {
                addresses: service.vips.iter().copied().collect(),
                offers: offers(ports::at_vip(service), vec![(name.to_string(), 1)]),
                lacks_tasks,
            }
        };
        let (owner, itself, tasks) = (name.as_str().into(), itself.into(), tasks.into());
        self.own(&owner, &service.vips);
        for name in names(&owner, &service.aliases) {
            add(&mut self.services, name, &owner, &itself);
            add(&mut self.services, &format!("tasks.{name}"), &owner, &tasks);
        }
    }

    pub(super) fn remove_service(&mut self, owner: &ServiceName, service: &Service) {
        self.disown(&service.vips);
        for name in names(owner.as_str(), &service.aliases) {
            remove(&mut self.services, name, owner.as_str());
            remove(&mut self.services, &format!("tasks.{name}"), owner.as_str());
        }
    }

    /// Adds a task's attachment. If `is_leaving`, its services have drained it: its names exist without addresses.
    pub(super) fn add_endpoint(
        &mut self,
        name: &EndpointName,
        endpoint: &Endpoint,
        is_leaving: bool,
    ) {
        let addresses = endpoint.addresses.iter().filter(|_| !is_leaving);
        let named = Named {
            addresses: addresses.copied().collect(),
            ..Named::default()
        };
        let (owner, named) = (name.as_str().into(), named.into());
        self.own(&owner, &endpoint.addresses);
        for name in names(&owner, &endpoint.aliases) {
            add(&mut self.tasks, name, &owner, &named);
        }
    }

    pub(super) fn remove_endpoint(&mut self, owner: &EndpointName, endpoint: &Endpoint) {
        self.disown(&endpoint.addresses);
        for name in names(owner.as_str(), &endpoint.aliases) {
            remove(&mut self.tasks, name, owner.as_str());
        }
    }

    /// A zone for one container, with its own names for others in this network.
    pub(super) fn with_links(&self, links: &BTreeMap<Alias, Alias>) -> Self {
        let mut tasks = OrdMap::new();
        for (alias, target) in links {
            let target = Key::new(target.as_str());
            if let Some(named) = target.and_then(|it| self.find(it.as_bytes())) {
                add(
                    &mut tasks,
                    alias.as_str(),
                    &alias.as_str().into(),
                    &named.clone().into(),
                );
            }
        }
        Self {
            network: self.network.clone(),
            suffix: self.suffix.clone(),
            subnets: PerFamily::default(),
            services: OrdMap::new(),
            tasks,
            owners: OrdMap::new(),
        }
    }

    /// A zone with only some names of its services.
    pub(super) fn with_services(&self, is_kept: impl Fn(&[u8]) -> bool) -> Self {
        let kept = self.services.iter().filter(|it| is_kept(it.0.as_bytes()));
        Self {
            services: kept.map(|(name, it)| (name.clone(), it.clone())).collect(),
            ..self.with_links(&BTreeMap::new())
        }
    }

    pub(super) const fn network(&self) -> &NetworkName {
        &self.network
    }

    fn disown(&mut self, addresses: &PerFamily<IpAddr>) {
        for address in addresses.iter() {
            self.owners.remove(address);
        }
    }

    fn own(&mut self, name: &Arc<str>, addresses: &PerFamily<IpAddr>) {
        let owned = addresses.iter().map(|address| (*address, name.clone()));
        self.owners.extend(owned);
    }

    /// Looks up a name in this network.
    pub(super) fn find(&self, name: &[u8]) -> Option<&Named> {
        Some(
            &self
                .services
                .get(name)
                .or_else(|| self.tasks.get(name))?
                .named,
        )
    }

    /// The same for a name that ends with the network's own.
    pub(super) fn find_full(&self, name: &[u8]) -> Option<&Named> {
        let suffix = self.suffix.as_bytes();
        let stated = || name.strip_suffix(suffix.strip_suffix(LOCAL)?);
        self.find(name.strip_suffix(suffix).or_else(stated)?)
    }

    /// The identity of the only service with a name.
    pub(super) fn service(&self, name: &[u8]) -> Option<String> {
        let [(owner, _)] = &self.services.get(name)?.parts[..] else {
            return None;
        };
        Some(topology::service_identity(&owner.parse().ok()?))
    }

    /// The full name of a service or task in this network.
    pub(super) fn full_name(&self, name: &str) -> String {
        format!("{name}.{}.", self.network)
    }

    /// The full name for an address; `Some(None)` if it is unused, `None` if it is not in this network.
    pub(super) fn owner(&self, address: IpAddr) -> Option<Option<String>> {
        let subnet = self.subnets.get(Family::of(address))?;
        let owner = || self.owners.get(&address).map(|name| self.full_name(name));
        subnet.contains(address).then(owner)
    }

    /// Names that are valid before and after a change to `coming`. A name without such addresses has the future ones:
    /// the present ones may be gone.
    pub(super) fn between(&self, coming: &Self) -> Self {
        let common = |now: &OrdMap<Key, Merged>, coming: &OrdMap<Key, Merged>| {
            let mut common = coming.clone();
            for (name, now, coming) in changes(now, coming) {
                let named = now
                    .zip(coming)
                    .map(|(now, coming)| now.named.between(&coming.named));
                common.set(
                    name.clone(),
                    named.map(|it| Merged {
                        named: it.into(),
                        parts: coming.map(|it| it.parts.clone()).unwrap_or_default(),
                    }),
                );
            }
            common
        };
        let mut owners = coming.owners.clone();
        for (address, ..) in changes(&self.owners, &coming.owners) {
            owners.remove(address);
        }
        Self {
            services: common(&self.services, &coming.services),
            tasks: common(&self.tasks, &coming.tasks),
            owners,
            ..coming.clone()
        }
    }
}

impl Named {
    fn between(&self, coming: &Self) -> Self {
        let lacks_tasks = self.lacks_tasks || coming.lacks_tasks;
        if self.addresses == coming.addresses {
            return Self {
                lacks_tasks,
                ..coming.clone()
            };
        }
        let now: BTreeSet<&IpAddr> = self.addresses.iter().collect();
        let both = coming.addresses.iter().filter(|it| now.contains(it));
        let both: Vec<IpAddr> = both.copied().collect();
        Self {
            addresses: if both.is_empty() {
                coming.addresses.clone()
            } else {
                both
            },
            offers: coming.offers.clone(),
            lacks_tasks,
        }
    }
}

fn offers(ports: Vec<Dialled>, targets: Vec<(String, u16)>) -> Vec<Arc<Offer>> {
    if ports.is_empty() {
        return Vec::new();
    }
    vec![Arc::new(Offer { ports, targets })]
}

fn names<'a>(own: &'a str, aliases: &'a [Alias]) -> BTreeSet<&'a str> {
    aliases.iter().map(Alias::as_str).chain([own]).collect()
}

fn add(names: &mut OrdMap<Key, Merged>, name: &str, owner: &Arc<str>, part: &Arc<Named>) {
    change(names, name, |parts| {
        let index = parts.partition_point(|(other, _)| other <= owner);
        parts.reserve_exact(1);
        parts.insert(index, (owner.clone(), part.clone()));
    });
}

fn remove(names: &mut OrdMap<Key, Merged>, name: &str, owner: &str) {
    change(names, name, |parts| {
        parts.retain(|(other, _)| **other != *owner)
    });
}

fn change(
    names: &mut OrdMap<Key, Merged>,
    name: &str,
    change: impl FnOnce(&mut Vec<(Arc<str>, Arc<Named>)>),
) {
    let Some(key) = Key::new(name) else { return };
    let mut parts = names
        .get(&key)
        .map(|it| it.parts.clone())
        .unwrap_or_default();
    change(&mut parts);
    let named = match &parts[..] {
        [] => None,
        [(_, only)] => Some(only.clone()),
        all => {
            let (mut seen, all) = (BTreeSet::new(), all.iter().map(|(_, it)| it));
            Some(Arc::new(Named {
                addresses: all
                    .clone()
                    .flat_map(|it| &it.addresses)
                    .copied()
                    .filter(|it| seen.insert(*it))
                    .collect(),
                offers: all.flat_map(|it| &it.offers).cloned().collect(),
                lacks_tasks: false,
            }))
        }
    };
    names.set(key, named.map(|named| Merged { named, parts }));
}
