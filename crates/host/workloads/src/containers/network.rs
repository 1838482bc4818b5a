//! Addresses, ports and namespaces of this node's own containers.

mod connect;
mod firewall;
mod interfaces;
mod ports;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex};

use api::cluster::{NetworkSpec, NetworkUse};
use api::{ContainerPort, ContainerSpec};
use dataplane::Namespace;
use ipnetwork::IpNetwork;
use model::{Alias, BadPort, EndpointName, HostNetworks, Id, NetworkName, PerFamily};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use topology::{
    LocalBlocks, LocalBridge, LocalContainer, LocalInterface, LocalNetwork, LocalPart, LocalPlace,
    LocalPort, NAMESPACES, Topology,
};
use tracing::warn;

use super::bypasses::StoredBypasses;
use super::lock;
use super::networks::{NetworkError, Networks, SUFFIX, StoredNetwork};
use super::record::Record;
use crate::worker;

/// The default network of containers.
pub(super) const BRIDGE: &str = "bridge";
/// Blocks of 4,096 addresses of which containers get theirs: the first that is unused. No other node knows them.
const BLOCKS: [Ipv4Addr; 5] = [
    Ipv4Addr::new(198, 18, 0, 0),
    Ipv4Addr::new(198, 18, 240, 0),
    Ipv4Addr::new(172, 29, 0, 0),
    Ipv4Addr::new(10, 213, 0, 0),
    Ipv4Addr::new(192, 168, 208, 0),
];
const LENGTH: u8 = 20;
const _: () = assert!(LENGTH + 2 == api::Network::BRIDGE_PREFIXES[0]);
/// A quarter is for gateway attachments, one for published ports, and one for the node itself.
const QUARTER: u32 = 1 << (30 - LENGTH);
const BLOCK_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x6e65, 0x7465, 0, 0, 0, 0, 0);
/// Numbers of containers within a quarter. The one before them is the gateway of the default network.
const FIRST: u16 = 2;
const LAST: u16 = 1022;
/// Characters of an ID that are a name of its container.
pub(super) const SHORT: usize = 12;

/// The networks of containers.
#[derive(Debug)]
pub(super) struct Network {
    instance: String,
    places: Mutex<Places>,
    part: watch::Sender<Arc<LocalPart>>,
}

#[derive(Debug, Default)]
struct Places {
    /// The block in use.
    block: Option<Ipv4Addr>,
    containers: BTreeMap<Id, (u16, LocalContainer)>,
    networks: Networks,
    bypasses: StoredBypasses,
}

/// Where a container is, to be written down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Place {
    /// The block of its addresses, and its number there.
    block: Ipv4Addr,
    number: u16,
    /// Its numbers on networks.
    #[serde(default)]
    networks: BTreeMap<String, u16>,
}

/// Why a container has no place.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// All addresses are in use.
    #[error("this node has no address left for another container")]
    Full,
    /// A container has the address.
    #[error("Address already in use: {0}")]
    AddressTaken(IpAddr),
    /// No container of the network can have the address.
    #[error("no configured subnet contains IP address {0}: network {1} has others for containers")]
    Outside(IpAddr, String),
    /// The node has no such network.
    #[error("network {0} not found")]
    NoNetwork(String),
    /// A port is none.
    #[error(transparent)]
    Port(#[from] BadPort),
    /// The address is not the node's.
    #[error("Bind for {0} failed: this node has no such address")]
    Foreign(SocketAddr),
    /// A process of the host has the port.
    #[error("Bind for {0} failed: port is already allocated")]
    Taken(SocketAddr),
}

/// A container's name among endpoints and namespaces.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity<'a> {
    pub(super) id: Id,
    pub(super) name: &'a str,
    /// Its task, if it is on a network of the cluster.
    pub(super) task: Option<Id>,
}

impl Identity<'_> {
    pub(super) fn short_id(self) -> String {
        self.id.container_id()[..SHORT].to_owned()
    }

    /// Its name if it is one in DNS.
    pub(super) fn host_name(self) -> String {
        let is_name = self.name.parse::<EndpointName>().is_ok();
        if is_name {
            self.name.to_owned()
        } else {
            self.short_id()
        }
    }

    /// Its name among endpoints and services.
    pub(super) fn endpoint(self) -> Option<EndpointName> {
        let name = match self.task {
            // As the worker calls it.
            Some(task) => format!("{}.{task}", self.host_name()),
            None => format!("{}.{}", self.name, self.short_id()),
        };
        name.parse().or_else(|_| self.short_id().parse()).ok()
    }

    /// Its DNS names on a network. A name that is none in DNS leads nowhere.
    pub(super) fn aliases(self, spec: &ContainerSpec, used: &NetworkUse) -> BTreeSet<Alias> {
        let short_id = self.short_id();
        let stated = used.aliases.iter().chain(&spec.task.hostname);
        let all = stated.map(String::as_str).chain([self.name, &short_id]);
        all.filter_map(|it| it.parse().ok()).collect()
    }
}

/// The network namespace of a container.
pub(super) fn namespace(instance: &str, id: Id) -> Namespace {
    // A hyphen stands before the IDs of tasks, which are removed when no manager knows them.
    Namespace::at(Path::new(NAMESPACES).join(format!("{instance}.{id}")))
}

/// The containers that have a [`namespace`].
pub(super) fn namespace_owners(instance: &str) -> impl Iterator<Item = Id> {
    let prefix = format!("{instance}.");
    let entries = std::fs::read_dir(NAMESPACES).into_iter().flatten();
    let names = entries.filter_map(|it| it.ok()?.file_name().into_string().ok());
    names.filter_map(move |it| it.strip_prefix(&prefix)?.parse().ok())
}

impl Network {
    pub(super) fn new(instance: String, networks: Networks, bypasses: StoredBypasses) -> Self {
        Self {
            instance,
            places: Mutex::new(Places {
                networks,
                bypasses,
                ..Places::default()
            }),
            part: watch::Sender::default(),
        }
    }

    pub(super) fn part(&self) -> watch::Receiver<Arc<LocalPart>> {
        self.part.subscribe()
    }

    pub(super) fn namespace(&self, who: Identity<'_>) -> Namespace {
        match who.task {
            Some(task) => worker::namespace(&self.instance, task),
            None => namespace(&self.instance, who.id),
        }
    }

    /// Which of these networks are those of a cluster.
    pub(super) fn shared<'a>(&self, uses: &'a [NetworkUse]) -> Vec<&'a NetworkUse> {
        let places = lock(&self.places);
        let own = places.networks.all();
        let is_shared =
            |it: &&NetworkUse| !is_bridge(&it.network) && !own.contains_key(&it.network);
        uses.iter().filter(is_shared).collect()
    }

    /// Removes the namespaces of containers without a process: netd may have been killed while one
    /// started or ended.
    pub(super) fn remove_unused(&self, used: &BTreeSet<Id>) {
        for id in namespace_owners(&self.instance).filter(|id| !used.contains(id)) {
            if let Err(error) = namespace(&self.instance, id).remove() {
                warn!(%id, %error, "the namespace of a container is left");
            }
        }
    }

    /// Chooses addresses that neither the host nor the cluster uses, before the first container starts.
    pub(super) async fn prepare(&self, topology: Option<&Topology>) {
        let block = self.block(topology).await;
        lock(&self.places).block.get_or_insert(block);
    }

    /// The block in use, or the one that the first container would get now.
    async fn block(&self, topology: Option<&Topology>) -> Ipv4Addr {
        let chosen = lock(&self.places).block;
        if let Some(block) = chosen {
            return block;
        }
        let used = used(topology).await;
        let is_free = |block: &Ipv4Addr| {
            let block = IpNetwork::new(IpAddr::V4(*block), LENGTH);
            block.is_ok_and(|block| used.overlapping(block).is_none())
        };
        BLOCKS.into_iter().find(is_free).unwrap_or(BLOCKS[0])
    }

    /// Gives a container that runs the place that it had before.
    pub(super) fn restore(&self, who: Identity<'_>, record: &Record, place: &Place) {
        let ports = ports::local(&record.ports).unwrap_or_default();
        let mut places = lock(&self.places);
        places.block = Some(place.block);
        let container = self.container(&places, (who, &record.spec), place, ports);
        places.containers.insert(who.id, (place.number, container));
        self.publish(&places);
    }

    /// Gives a container a place, and ports.
    pub(super) fn place(
        &self,
        who: Identity<'_>,
        spec: &ContainerSpec,
    ) -> Result<(Place, Vec<ContainerPort>), PlaceError> {
        let mut places = lock(&self.places);
        let block = *places.block.get_or_insert(BLOCKS[0]);
        let taken: BTreeSet<u16> = places
            .containers
            .values()
            .map(|(number, _)| *number)
            .collect();
        let number = (FIRST..=LAST).find(|number| !taken.contains(number));
        let place = Place {
            block,
            number: number.ok_or(PlaceError::Full)?,
            networks: places.numbers(who, spec, &BTreeMap::new())?,
        };
        let mut uses = spec.task.networks.iter();
        let binding = uses.find_map(|it| places.networks.all().get(&it.network)?.host_binding());
        let published = places.containers.values().flat_map(|(_, it)| &it.published);
        let chosen = ports::choose(&spec.ports, binding, &published.collect::<Vec<_>>())?;
        let container = self.container(&places, (who, spec), &place, ports::local(&chosen)?);
        places.insert(who.id, place.number, container)?;
        self.publish(&places);
        Ok((place, chosen))
    }

    /// Gives a container that runs other networks.
    fn replace(
        &self,
        who: Identity<'_>,
        before: &Place,
        spec: &ContainerSpec,
    ) -> Result<Place, PlaceError> {
        let mut places = lock(&self.places);
        let place = Place {
            networks: places.numbers(who, spec, &before.networks)?,
            ..before.clone()
        };
        if let Some((_, present)) = places.containers.get(&who.id) {
            let published = present.published.clone();
            let container = LocalContainer {
                // It may have been renamed: its interfaces and ports stay.
                name: present.name.clone(),
                ..self.container(&places, (who, spec), &place, published)
            };
            places.insert(who.id, place.number, container)?;
        }
        self.publish(&places);
        Ok(place)
    }

    /// Takes back a container's place.
    pub(super) fn release(&self, id: Id) {
        let mut places = lock(&self.places);
        if places.containers.remove(&id).is_some() {
            self.publish(&places);
        }
    }

    /// The addresses of a container that has a place, by network.
    pub(super) fn addresses(&self, id: Id) -> BTreeMap<String, Vec<IpAddr>> {
        let places = lock(&self.places);
        let Some((_, container)) = places.containers.get(&id) else {
            return BTreeMap::new();
        };
        let values = |it: &PerFamily<IpAddr>| it.iter().copied().collect();
        let bridge = container.bridge.iter();
        let bridge = bridge.map(|_| (BRIDGE.to_owned(), values(&container.gateway)));
        let named = container.places.iter().filter_map(|it| {
            let name = places.networks.stated_name(&it.network)?;
            Some((name.clone(), values(&it.addresses)))
        });
        bridge.chain(named).collect()
    }

    /// The networks that only this node has.
    pub(super) fn networks(&self) -> BTreeMap<String, StoredNetwork> {
        lock(&self.places).networks.all().clone()
    }

    /// Makes such a network.
    pub(super) async fn create(
        &self,
        spec: NetworkSpec,
        topology: Option<&Topology>,
    ) -> Result<(), NetworkError> {
        let used = used(topology).await;
        lock(&self.places).networks.create(spec, &used)
    }

    /// Removes such a network; false if there is none of this name.
    pub(super) fn remove(&self, name: &str) -> Result<bool, NetworkError> {
        let mut places = lock(&self.places);
        let known = places.networks.all().get(name);
        let known = known.map(|it| it.topology_name(name));
        let is_on = |(_, it): &(u16, LocalContainer)| {
            let mut places = it.places.iter();
            places.any(|place| Some(&place.network) == known.as_ref())
        };
        if places.containers.values().any(is_on) {
            return Err(NetworkError::InUse(name.to_owned()));
        }
        Ok(places.networks.remove(name)?)
    }

    fn container(
        &self,
        places: &Places,
        (who, spec): (Identity<'_>, &ContainerSpec),
        place: &Place,
        mut published: Vec<LocalPort>,
    ) -> LocalContainer {
        firewall::mark(&mut published, who.name, &places.bypasses);
        let (block, number) = (place.block, place.number);
        let address = |quarter: u32| {
            let v4 = u32::from(block) + quarter * QUARTER + u32::from(number);
            let v6 = u128::from(BLOCK_V6) + (u128::from(quarter) << 64) + u128::from(number);
            PerFamily {
                v4: Some(IpAddr::V4(v4.into())),
                v6: Some(IpAddr::V6(v6.into())),
            }
        };
        let uses = &spec.task.networks;
        let is_local = |it: &&NetworkUse| place.networks.contains_key(&it.network);
        let before_bridge = uses.iter().take_while(|it| !is_bridge(&it.network));
        let shared = uses.iter().filter(|it| who.task.is_some() && !is_local(it));
        let shared = shared.filter(|it| !is_bridge(&it.network));
        LocalContainer {
            name: who.endpoint().expect("hexadecimal digits are a name"),
            namespace: self.namespace(who).path().to_owned(),
            is_task: who.task.is_some(),
            gateway: address(0),
            ingress: address(1),
            bridge: is_on_bridge(spec).then(|| LocalBridge {
                position: before_bridge.filter(is_local).count(),
                interface: interfaces::local(spec, BRIDGE),
            }),
            shared: shared
                .map(|it| interfaces::local(spec, &it.network))
                .collect(),
            places: places.on(who, spec, &place.networks),
            published,
        }
    }

    fn publish(&self, places: &Places) {
        let block = places.block.unwrap_or(BLOCKS[0]);
        let quarter = |number: u32| {
            let v4 = IpAddr::V4((u32::from(block) + number * QUARTER).into());
            let v6 = u128::from(BLOCK_V6) + (u128::from(number) << 64);
            PerFamily {
                v4: IpNetwork::new(v4, LENGTH + 2).ok(),
                v6: IpNetwork::new(IpAddr::V6(v6.into()), 64).ok(),
            }
        };
        self.part.send_replace(Arc::new(LocalPart {
            blocks: LocalBlocks {
                gateway: quarter(0),
                ingress: quarter(1),
                own: quarter(2),
            },
            networks: places.in_use(),
            containers: places
                .containers
                .values()
                .map(|(_, it)| {
                    let mut container = it.clone();
                    // Its ports stay reserved for its next network.
                    if !it.is_task && it.bridge.is_none() && it.places.is_empty() {
                        container.published.clear();
                    }
                    container
                })
                .collect(),
        }));
    }
}

impl Places {
    /// The numbers of a container on this node's networks: those that it has, those of the addresses that it is to have, or free
    /// ones.
    fn numbers(
        &self,
        who: Identity<'_>,
        spec: &ContainerSpec,
        before: &BTreeMap<String, u16>,
    ) -> Result<BTreeMap<String, u16>, PlaceError> {
        let all = self.networks.all();
        // The others are the cluster's.
        let is_here = |it: &&NetworkUse| {
            let is_named = !is_bridge(&it.network) && it.network != "none";
            is_named && (who.task.is_none() || all.contains_key(&it.network))
        };
        let mut numbers = BTreeMap::new();
        for NetworkUse { network: name, .. } in spec.task.networks.iter().filter(is_here) {
            let missing = || PlaceError::NoNetwork(name.clone());
            let network = all.get(name).ok_or_else(missing)?;
            let outside = |address| PlaceError::Outside(address, name.clone());
            if let Some(address) = interfaces::ipv6_address(spec, name)
                && !network.subnets.iter().any(|it| it.contains(address))
            {
                return Err(outside(address));
            }
            let number = match (before.get(name), spec.addresses.get(name)) {
                (Some(number), _) => *number,
                (None, Some(address)) => {
                    let number = network.number_of(*address);
                    let number = number.filter(|it| (1..=network.last()).contains(it));
                    number.ok_or_else(|| outside(*address))?
                }
                (None, None) => self.free_number(name, network)?,
            };
            numbers.insert(name.clone(), number);
        }
        Ok(numbers)
    }

    /// A number that no container has on a network.
    fn free_number(&self, name: &str, network: &StoredNetwork) -> Result<u16, PlaceError> {
        let name = network.topology_name(name);
        let places = self.containers.values().flat_map(|(_, it)| &it.places);
        let places = places.filter(|it| it.network == name);
        let taken: BTreeSet<&IpAddr> = places.flat_map(|it| it.addresses.iter()).collect();
        let is_free = |number: &u16| !network.address(*number).iter().any(|it| taken.contains(it));
        network.assignable().find(is_free).ok_or(PlaceError::Full)
    }

    /// Adds or replaces a container, unless one of its addresses is reserved or another container's.
    fn insert(&mut self, id: Id, number: u16, new: LocalContainer) -> Result<(), PlaceError> {
        let others = self.containers.iter().filter(|(other, _)| **other != id);
        let mut taken: BTreeSet<_> = others.flat_map(|(_, (_, it))| claims(it)).collect();
        for LocalPlace { network, .. } in &new.places {
            let name = self.networks.stated_name(network);
            let reserved = name.map(|it| self.networks.all()[it].reserved());
            taken.extend(reserved.into_iter().flatten().map(|it| (Some(network), it)));
        }
        if let Some((_, address)) = claims(&new).find(|it| taken.contains(it)) {
            return Err(PlaceError::AddressTaken(address));
        }
        self.containers.insert(id, (number, new));
        Ok(())
    }

    /// The places of a container on networks that there are.
    fn on(
        &self,
        who: Identity<'_>,
        spec: &ContainerSpec,
        numbers: &BTreeMap<String, u16>,
    ) -> Vec<LocalPlace> {
        let place = |used: &NetworkUse| {
            let name = &used.network;
            let network = self.networks.all().get(name)?;
            let mut addresses = network.address(*numbers.get(name)?);
            addresses.v6 = interfaces::ipv6_address(spec, name).or(addresses.v6);
            Some(LocalPlace {
                network: network.topology_name(name),
                addresses,
                aliases: who.aliases(spec, used),
                interface: LocalInterface {
                    is_isolated: network.isolates(),
                    ..interfaces::local(spec, name)
                },
            })
        };
        spec.task.networks.iter().filter_map(place).collect()
    }

    /// Networks with containers.
    fn in_use(&self) -> BTreeMap<NetworkName, LocalNetwork> {
        let containers = self.containers.values();
        let places = containers.flat_map(|(_, it)| &it.places);
        let used: BTreeSet<&NetworkName> = places.map(|it| &it.network).collect();
        let all = self.networks.all().iter();
        let all = all.filter_map(|(name, it)| Some((it.topology_name(name), it.local()?)));
        all.filter(|(name, _)| used.contains(name)).collect()
    }
}

/// The addresses of a container that users can state, each with its network; `None` is the default network.
fn claims(container: &LocalContainer) -> impl Iterator<Item = (Option<&NetworkName>, IpAddr)> {
    let named = container.places.iter().flat_map(|place| {
        let link_local = place.interface.link_local.map(IpAddr::V4);
        let all = place.addresses.iter().copied().chain(link_local);
        all.map(move |it| (Some(&place.network), it))
    });
    let bridge = container.bridge.as_ref();
    let link_local = bridge.and_then(|it| it.interface.link_local);
    named.chain(link_local.map(|it| (None, IpAddr::V4(it))))
}

/// Whether only this node has a network.
pub fn is_local(network: &NetworkName) -> bool {
    network.as_str().ends_with(SUFFIX)
}

/// Whether a network is the default network of containers.
pub(super) fn is_bridge(network: &str) -> bool {
    [BRIDGE, "default"].contains(&network)
}

/// Whether a container is on the default network: if it names that, or no network at all.
pub(super) fn is_on_bridge(spec: &ContainerSpec) -> bool {
    let uses = &spec.task.networks;
    uses.is_empty() || uses.iter().any(|it| is_bridge(&it.network))
}

/// Addresses that the host or the cluster uses.
async fn used(topology: Option<&Topology>) -> HostNetworks {
    // Without an answer the first candidate is as good as any.
    let mut used = dataplane::host_prefixes().await.unwrap_or_default();
    if let Some(topology) = topology {
        let networks = topology.networks.values().map(|it| it.subnets);
        let ingress = topology.ingress.iter().map(|it| it.subnets);
        let gateways = topology.nodes.values().map(|it| it.gateway);
        let all = networks.chain(ingress).chain(gateways);
        used.extend(all.flat_map(|it| it.iter().copied().collect::<Vec<_>>()));
    }
    HostNetworks::new(used)
}

#[cfg(test)]
mod tests;
