//! Access to the maps in the kernel.

use std::cell::RefCell;
use std::net::IpAddr;
use std::path::PathBuf;

use abi::{
    Address, AffinityKey, AllowedKey, Backend, EncryptedNetwork, Endpoint, EndpointKey, Flow,
    FlowKey, Iface, Load, Locality, NetId, Network, PublishedKey, Service, ServiceKey, Settings,
    Vtep,
};

use super::{Entry, Packet, PacketPath, Tables, simulate};
use crate::host_firewall::HostFirewall;
use crate::kernel::bpf::{Maps, TableError, now_ns};
use crate::policy::{Connection, Identities, Judgement, Policy};
use crate::read::{ReadError, ReadFailure};
use crate::reader::Reader;
use crate::routing::{Paths, subnet_key};
use crate::watch::link_index;

/// Origin of a packet, in terms of the desired state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceOrigin {
    /// Sent by the endpoint of this name.
    Attachment(String),
    /// Sent by the task in this namespace through its gateway attachment.
    Gateway(PathBuf),
    /// Received on the underlay.
    Outside,
    /// Received from another node; see [`Entry::Overlay`].
    Overlay {
        /// The network of the tunnel packet.
        net: NetId,
        /// The sending node's underlay address.
        from: IpAddr,
        /// The backend selected by the sending node, otherwise 0.
        backend: u32,
    },
}

/// A packet cannot be simulated.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// The origin has no interface on this node.
    #[error("{0} has no interface on this node")]
    Missing(String),
    /// A map cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// The maps, and the first read error.
struct Kernel<'a> {
    maps: &'a Maps,
    policy: &'a Policy,
    identities: &'a Identities,
    paths: Paths,
    firewall: Option<HostFirewall>,
    error: RefCell<Option<TableError>>,
}

impl Reader {
    /// Simulates this node's programs for a packet, with the current contents of their maps.
    ///
    /// # Errors
    /// When the origin does not exist on this node, or a map cannot be read.
    pub fn trace(&self, place: &TraceOrigin, packet: Packet) -> Result<PacketPath, TraceError> {
        let entry = self.entry(place)?;
        let kernel = Kernel {
            maps: &self.maps,
            policy: &self.policy,
            identities: &self.identities,
            paths: self.paths.borrow().clone(),
            firewall: self.host_firewall(),
            error: RefCell::new(None),
        };
        let path = simulate(&kernel, entry, packet);
        match kernel.error.into_inner() {
            None => Ok(path),
            Some(error) => Err(ReadError::from(ReadFailure::from(error)).into()),
        }
    }

    fn entry(&self, place: &TraceOrigin) -> Result<Entry, TraceError> {
        let index = |interface: Option<&String>, what: &str| {
            let found = interface.and_then(|name| link_index(name));
            found.ok_or_else(|| TraceError::Missing(what.to_owned()))
        };
        let status = &self.status;
        Ok(match place {
            TraceOrigin::Attachment(name) => {
                Entry::Task(index(status.host_interfaces.get(name), name)?)
            }
            TraceOrigin::Gateway(path) => {
                let interface = status.gateway_interfaces.get(path);
                Entry::Task(index(interface, &path.display().to_string())?)
            }
            TraceOrigin::Outside => {
                let underlay = status.underlay.as_ref().map(|it| &it.interface);
                Entry::Uplink(index(underlay, "the underlay")?)
            }
            TraceOrigin::Overlay { net, from, backend } => Entry::Overlay {
                net: *net,
                from: *from,
                backend: *backend,
            },
        })
    }
}

impl Kernel<'_> {
    fn read<T>(&self, result: Result<Option<T>, TableError>) -> Option<T> {
        result.unwrap_or_else(|error| {
            self.error.borrow_mut().get_or_insert(error);
            None
        })
    }
}

impl Tables for Kernel<'_> {
    fn host_firewall(&self) -> Option<&HostFirewall> {
        self.firewall.as_ref()
    }

    fn masquerade(&self) -> Option<abi::PortRange> {
        self.read(self.maps.masquerade.get(&0))
            .filter(|it| it.first != 0)
    }

    fn is_routed(&self, node: u32, net: NetId, destination: IpAddr) -> bool {
        let maps = &self.maps.routing;
        let subnet = self.read(maps.subnets.get(&subnet_key(destination.into())));
        let lease = self.read(maps.leases.get(&abi::LeaseKey {
            node,
            net,
            is_v6: destination.is_ipv6().into(),
        }));
        let path = self
            .vtep(node)
            .and_then(|it| self.paths.get(&it.address.into()));
        subnet
            == Some(abi::Subnet {
                net,
                is_draining: 0,
            })
            && (path == Some(&Ok(())) || lease.is_some_and(|it| it.until_ns > self.now_ns()))
    }

    fn settings(&self) -> Option<Settings> {
        self.read(self.maps.settings.get(&0))
    }

    fn iface(&self, ifindex: u32) -> Option<Iface> {
        self.read(self.maps.ifaces.get(&ifindex))
    }

    fn endpoint(&self, net: NetId, address: Address) -> Option<Endpoint> {
        self.read(self.maps.endpoints.get(&EndpointKey { net, address }))
    }

    fn network(&self, net: NetId) -> Option<Network> {
        self.read(self.maps.networks.get(&net))
    }

    fn encrypted(&self, net: NetId) -> Option<EncryptedNetwork> {
        self.read(self.maps.encrypted.get(&net))
    }

    fn tunnel(&self, number: u32) -> Option<Address> {
        self.read(self.maps.tunnels.get(&number))
    }

    fn path(&self, node: u32) -> Option<abi::Path> {
        self.read(self.maps.routing.paths.get(&node))
    }

    fn vtep(&self, number: u32) -> Option<Vtep> {
        let vtep = self.read(self.maps.vteps.get(&number))?;
        (!vtep.address.is_unspecified()).then_some(vtep)
    }

    fn node_number(&self, address: Address) -> Option<u32> {
        self.read(self.maps.vtep_ids.get(&address))
    }

    fn is_own(&self, address: Address) -> bool {
        self.read(self.maps.addresses.get(&address)).is_some()
    }

    fn service(&self, key: ServiceKey) -> Option<Service> {
        self.read(self.maps.services.get(&key))
    }

    fn published(&self, key: PublishedKey) -> Option<Service> {
        self.read(self.maps.published.get(&key))
    }

    fn is_allowed(&self, port: PublishedKey, client: Address) -> bool {
        let bits = AllowedKey::BITS;
        let key = AllowedKey { bits, port, client };
        self.read(self.maps.allowed.get(&key)).is_some()
    }

    fn judge(&self, connection: &Connection) -> Judgement {
        self.policy.judge(self.identities, connection)
    }

    fn cursor(&self, key: u32) -> Option<u32> {
        self.read(self.maps.cursors.get(&key))
    }

    fn pick(&self, index: u32) -> Option<u32> {
        self.read(self.maps.backend_tables.get(&index))
    }

    fn backend(&self, id: u32) -> Option<Backend> {
        self.read(self.maps.backends.get(&id))
    }

    fn load(&self, backend: u32) -> Option<Load> {
        self.read(self.maps.loads.get(&backend))
    }

    fn locality(&self, key: AffinityKey) -> Option<Locality> {
        self.read(self.maps.localities.get(&key))
    }

    fn flow(&self, key: FlowKey) -> Option<Flow> {
        let settled = self.read(self.maps.flows.get(&key));
        settled.or_else(|| self.read(self.maps.embryos.get(&key)))
    }

    fn now_ns(&self) -> u64 {
        now_ns()
    }
}
