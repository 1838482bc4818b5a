//! Addresses, ports and namespaces of this node's own containers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Mutex};

use api::cluster::{NetworkSpec, NetworkUse};
use api::{ContainerPort, ContainerSpec, Protocol};
use dataplane::Namespace;
use ipnetwork::IpNetwork;
use model::{
    Alias, BadPort, EndpointName, HostNetworks, Id, LocalBlocks, LocalContainer, LocalNetwork,
    LocalPart, LocalPlace, LocalPort, NAMESPACES, NetworkName, PerFamily, Port, PortMapping,
    Topology,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::warn;

use super::lock;
use super::networks::{NetworkError, Networks, StoredNetwork};
use super::record::Record;
use crate::worker;

/// Blocks of 4,096 addresses of which containers get theirs: the first that is unused. No other node knows them.
const BLOCKS: [Ipv4Addr; 5] = [
    Ipv4Addr::new(198, 18, 0, 0),
    Ipv4Addr::new(198, 18, 240, 0),
    Ipv4Addr::new(172, 29, 0, 0),
    Ipv4Addr::new(10, 213, 0, 0),
    Ipv4Addr::new(192, 168, 208, 0),
];
const LENGTH: u8 = 20;
/// A quarter is for ways out, one for published ports, and one for the node itself.
const QUARTER: u32 = 1 << (30 - LENGTH);
const BLOCK_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x6e65, 0x7465, 0, 0, 0, 0, 0);
/// Numbers of containers within a quarter.
pub(super) const FIRST: u16 = 2;
const LAST: u16 = 1022;
/// Ephemeral node ports for containers that specify none, as in Docker.
const FREE_PORTS: std::ops::Range<u16> = 32768..60999;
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
    pub(super) fn aliases<'a>(self, used: &'a NetworkUse) -> impl Iterator<Item = Alias> + 'a {
        let own = [self.name.to_owned(), self.short_id()].into_iter();
        let all = own.chain(used.aliases.iter().cloned());
        all.filter_map(|it| it.parse().ok())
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
    pub(super) fn new(instance: String, networks: Networks) -> Self {
        Self {
            instance,
            places: Mutex::new(Places {
                networks,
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
        if lock(&self.places).block.is_some() {
            return;
        }
        let used = used(topology).await;
        let is_free = |block: &&Ipv4Addr| {
            let block = IpNetwork::new(IpAddr::V4(**block), LENGTH);
            block.is_ok_and(|block| used.overlapping(block).is_none())
        };
        let free = BLOCKS.iter().find(is_free).unwrap_or(&BLOCKS[0]);
        lock(&self.places).block.get_or_insert(*free);
    }

    /// Gives a container that runs the place that it had before.
    pub(super) fn restore(&self, who: Identity<'_>, record: &Record, place: &Place) {
        let ports = ports(&record.ports).unwrap_or_default();
        let mut places = lock(&self.places);
        places.block = Some(place.block);
        let uses = &record.spec.task.networks;
        let on = places.on(who, (uses, &place.networks));
        let container = self.container(who, place, (on, ports));
        places.containers.insert(who.id, (place.number, container));
        self.publish(&places);
    }

    /// Gives a container a place, and ports.
    pub(super) fn place(
        &self,
        who: Identity<'_>,
        spec: &ContainerSpec,
    ) -> Result<(Place, Vec<ContainerPort>), PlaceError> {
        let (uses, wanted) = (&spec.task.networks, &spec.ports);
        let mut places = lock(&self.places);
        let block = *places.block.get_or_insert(BLOCKS[0]);
        let taken: BTreeSet<u16> = places
            .containers
            .values()
            .map(|(number, _)| *number)
            .collect();
        let number = (FIRST..=LAST).find(|number| !taken.contains(number));
        let number = number.ok_or(PlaceError::Full)?;
        let networks = places.numbers(who, (uses, &spec.addresses), &BTreeMap::new())?;
        let place = Place {
            block,
            number,
            networks,
        };
        let containers = places.containers.values();
        let mut used: BTreeSet<(u16, Protocol)> = containers
            .flat_map(|(_, it)| &it.published)
            .map(|it| (it.mapping.port.get(), protocol(it.mapping.protocol)))
            .collect();
        let mut chosen = Vec::new();
        for port in wanted {
            let number = match port.port {
                Some(number) => {
                    let address = SocketAddr::new(address(port), number);
                    match try_bind(address, port.protocol) {
                        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                            return Err(PlaceError::Foreign(address));
                        }
                        Err(_) => return Err(PlaceError::Taken(address)),
                        Ok(()) => {}
                    }
                    number
                }
                None => free_port(port, &used)?,
            };
            used.insert((number, port.protocol));
            chosen.push(ContainerPort {
                port: Some(number),
                ..port.clone()
            });
        }
        let on = places.on(who, (uses, &place.networks));
        let container = self.container(who, &place, (on, ports(&chosen)?));
        places.containers.insert(who.id, (number, container));
        self.publish(&places);
        Ok((place, chosen))
    }

    /// Gives a container that runs other networks.
    pub(super) fn replace(
        &self,
        who: Identity<'_>,
        before: &Place,
        (uses, addresses): (&[NetworkUse], &BTreeMap<String, IpAddr>),
    ) -> Result<Place, PlaceError> {
        let mut places = lock(&self.places);
        let place = Place {
            networks: places.numbers(who, (uses, addresses), &before.networks)?,
            ..before.clone()
        };
        let on = places.on(who, (uses, &place.networks));
        if let Some((_, container)) = places.containers.get_mut(&who.id) {
            container.places = on;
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
        if container.places.is_empty() && !container.is_task {
            return BTreeMap::from([("bridge".to_owned(), values(&container.gateway))]);
        }
        let places = container.places.iter();
        let places = places.map(|it| (stated_name(&it.network).to_owned(), values(&it.addresses)));
        places.collect()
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
        let is_on = |(_, it): &(u16, LocalContainer)| {
            let mut places = it.places.iter();
            places.any(|place| stated_name(&place.network) == name)
        };
        if places.containers.values().any(is_on) {
            return Err(NetworkError::InUse(name.to_owned()));
        }
        Ok(places.networks.remove(name)?)
    }

    fn container(
        &self,
        who: Identity<'_>,
        place: &Place,
        (places, published): (Vec<LocalPlace>, Vec<LocalPort>),
    ) -> LocalContainer {
        let (block, number) = (place.block, place.number);
        let address = |quarter: u32| {
            let v4 = u32::from(block) + quarter * QUARTER + u32::from(number);
            let v6 = u128::from(BLOCK_V6) + (u128::from(quarter) << 64) + u128::from(number);
            PerFamily {
                v4: Some(IpAddr::V4(v4.into())),
                v6: Some(IpAddr::V6(v6.into())),
            }
        };
        LocalContainer {
            name: who.endpoint().expect("hexadecimal digits are a name"),
            namespace: self.namespace(who).path().to_owned(),
            is_task: who.task.is_some(),
            gateway: address(0),
            ingress: address(1),
            places,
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
                .map(|(_, it)| it.clone())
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
        (uses, addresses): (&[NetworkUse], &BTreeMap<String, IpAddr>),
        before: &BTreeMap<String, u16>,
    ) -> Result<BTreeMap<String, u16>, PlaceError> {
        let all = self.networks.all();
        // The others are the cluster's.
        let is_here = |it: &&NetworkUse| {
            !is_bridge(&it.network) && (who.task.is_none() || all.contains_key(&it.network))
        };
        let mut numbers = BTreeMap::new();
        for name in uses.iter().filter(is_here).map(|it| &it.network) {
            let number = match (before.get(name), addresses.get(name)) {
                (Some(number), _) => *number,
                (None, Some(address)) => self.number_of(name, *address)?,
                (None, None) => self.free_number(name)?,
            };
            numbers.insert(name.clone(), number);
        }
        Ok(numbers)
    }

    /// The number of an address, which no container may have.
    fn number_of(&self, network: &str, address: IpAddr) -> Result<u16, PlaceError> {
        let missing = || PlaceError::NoNetwork(network.to_owned());
        let found = self.networks.all().get(network).ok_or_else(missing)?;
        let number = found.number_of(address);
        let number = number.filter(|it| (FIRST..=found.last()).contains(it));
        let number = number.ok_or_else(|| PlaceError::Outside(address, network.to_owned()))?;
        let mut places = self.containers.values().flat_map(|(_, it)| &it.places);
        if places.any(|it| it.addresses.iter().any(|it| *it == address)) {
            return Err(PlaceError::AddressTaken(address));
        }
        Ok(number)
    }

    /// A number that no container has on a network. The first is the network's own.
    fn free_number(&self, network: &str) -> Result<u16, PlaceError> {
        let missing = || PlaceError::NoNetwork(network.to_owned());
        let found = self.networks.all().get(network).ok_or_else(missing)?;
        let places = self.containers.values().flat_map(|(_, it)| &it.places);
        let places = places.filter(|it| stated_name(&it.network) == network);
        let taken: BTreeSet<IpAddr> = places.flat_map(|it| it.addresses.v4).collect();
        let is_free = |number: &u16| {
            let address = found.address(*number).v4;
            address.is_none_or(|it| !taken.contains(&it))
        };
        found.assignable().find(is_free).ok_or(PlaceError::Full)
    }

    /// The places of a container on networks that there are.
    fn on(
        &self,
        who: Identity<'_>,
        (uses, numbers): (&[NetworkUse], &BTreeMap<String, u16>),
    ) -> Vec<LocalPlace> {
        let place = |used: &NetworkUse| {
            let network = self.networks.all().get(&used.network)?;
            Some(LocalPlace {
                network: topology_name(&used.network)?,
                addresses: network.address(*numbers.get(&used.network)?),
                aliases: who.aliases(used).collect(),
            })
        };
        uses.iter().filter_map(place).collect()
    }

    /// Networks with containers.
    fn in_use(&self) -> BTreeMap<NetworkName, LocalNetwork> {
        let containers = self.containers.values();
        let places = containers.flat_map(|(_, it)| &it.places);
        let used: BTreeSet<&NetworkName> = places.map(|it| &it.network).collect();
        let network = |name: &NetworkName| {
            let found = self.networks.all().get(stated_name(name))?;
            Some((name.clone(), found.local()?))
        };
        used.into_iter().filter_map(network).collect()
    }
}

/// Behind the names of this node's own networks in its topology: the cluster may have others with the same names, which are one
/// label of DNS.
const SUFFIX: &str = ".local";

pub(super) fn topology_name(network: &str) -> Option<NetworkName> {
    format!("{network}{SUFFIX}").parse().ok()
}

/// Whether only this node has a network.
pub fn is_local(network: &NetworkName) -> bool {
    network.as_str().ends_with(SUFFIX)
}

/// A network's name as users gave it.
fn stated_name(network: &NetworkName) -> &str {
    network.as_str().trim_end_matches(SUFFIX)
}

/// Whether a network is the default network of containers.
pub(super) fn is_bridge(network: &str) -> bool {
    ["bridge", "default"].contains(&network)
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

fn ports(ports: &[ContainerPort]) -> Result<Vec<LocalPort>, BadPort> {
    let port = |it: &ContainerPort| {
        Ok(LocalPort {
            mapping: PortMapping {
                port: Port::try_from(i64::from(it.port.unwrap_or_default()))?,
                target: Port::try_from(i64::from(it.target))?,
                protocol: match it.protocol {
                    Protocol::Tcp => model::Protocol::Tcp,
                    Protocol::Udp => model::Protocol::Udp,
                },
            },
            addresses: it
                .address
                .filter(|it| !it.is_unspecified())
                .into_iter()
                .collect(),
        })
    };
    ports.iter().map(port).collect()
}

const fn protocol(protocol: model::Protocol) -> Protocol {
    match protocol {
        model::Protocol::Tcp => Protocol::Tcp,
        model::Protocol::Udp => Protocol::Udp,
    }
}

fn address(port: &ContainerPort) -> IpAddr {
    port.address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
}

/// Whether no process of the host listens there. A published port would take its place.
fn try_bind(address: SocketAddr, protocol: Protocol) -> io::Result<()> {
    match protocol {
        Protocol::Tcp => TcpListener::bind(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
    }
}

fn free_port(port: &ContainerPort, used: &BTreeSet<(u16, Protocol)>) -> Result<u16, PlaceError> {
    let count = FREE_PORTS.end - FREE_PORTS.start;
    let [low, high, ..] = crate::host::random().to_le_bytes();
    let start = u16::from_le_bytes([low, high]) % count;
    let mut numbers = (0..count).map(|step| {
        let offset = (u32::from(start) + u32::from(step)) % u32::from(count);
        FREE_PORTS.start + u16::try_from(offset).unwrap_or_default()
    });
    let is_free = |number: &u16| {
        let is_used = used.contains(&(*number, port.protocol));
        !is_used && try_bind(SocketAddr::new(address(port), *number), port.protocol).is_ok()
    };
    numbers.find(is_free).ok_or(PlaceError::Full)
}

#[cfg(test)]
mod tests;
