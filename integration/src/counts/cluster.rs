//! Two data planes in namespaces of their own, and the way of a packet through them.
//!
//! The first node has a client, and the task of one published port. The second has the task of two VIPs and of another
//! port. Each node's cable ends in its own namespace: packets only pass in test runs.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};

use abi::{Algorithm, FirewallState, LAYOUT, NetId, ROUTER_MAC, protocol};
use anyhow::{Context, Result, bail, ensure};
use aya::maps::{Array, Map, MapData};
use aya::programs::SchedClassifier;
use dataplane::recycling::BPFFS;
use dataplane::{
    Attachment, Backend, Cleanup, Dataplane, Desired, Encapsulation, Endpoint, Frontend, Gateway,
    Location, Network, Published, Service, Settings,
};
use ipnetwork::IpNetwork;
use tokio::runtime::Builder;

use super::machine::Machine;
use super::{Counts, frame};
use crate::testrun::{self, Packet, action};
use crate::{command, netns};

const INGRESS: u8 = 0;
const BY_SOCKET: u8 = 1;
const BY_PACKET: u8 = 2;
/// The last byte of each task's addresses, and its node.
const CLIENT: (u8, usize) = (11, 0);
const NEAR: (u8, usize) = (12, 0);
const FAR: (u8, usize) = (13, 1);
const VIP: u8 = 2;
const NODES: [Ipv4Addr; 2] = [Ipv4Addr::new(192, 0, 2, 1), Ipv4Addr::new(192, 0, 2, 2)];
const UPLINK: u32 = 100;

pub(super) const SOCKET_CLIENT: Host = Host::task(CLIENT.1, address(BY_SOCKET, CLIENT.0));
pub(super) const PACKET_CLIENT: Host = Host::task(CLIENT.1, address(BY_PACKET, CLIENT.0));
pub(super) const OUTSIDER: Host = Host {
    node: 0,
    address: Ipv4Addr::new(192, 0, 2, 100),
    is_task: false,
};
pub(super) const SOCKET_VIP: SocketAddrV4 = SocketAddrV4::new(address(BY_SOCKET, VIP), 80);
pub(super) const PACKET_VIP: SocketAddrV4 = SocketAddrV4::new(address(BY_PACKET, VIP), 80);
pub(super) const LOCAL_PORT: SocketAddrV4 = SocketAddrV4::new(NODES[0], 8080);
pub(super) const MESH_PORT: SocketAddrV4 = SocketAddrV4::new(NODES[0], 8081);

/// A sender of packets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Host {
    /// The first node that its packets pass.
    node: usize,
    pub(super) address: Ipv4Addr,
    is_task: bool,
}

impl Host {
    pub(super) const fn task(node: usize, address: Ipv4Addr) -> Self {
        Self {
            node,
            address,
            is_task: true,
        }
    }
}

/// A packet after its last program.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) node: usize,
    pub(super) frame: Vec<u8>,
    /// The work of each node on the way.
    pub(super) counts: Vec<Counts>,
}

/// The nodes, which are removed with this value.
#[derive(Debug)]
pub(super) struct Cluster {
    machines: Vec<Machine>,
}

impl Cluster {
    pub(super) fn new() -> Result<Self> {
        let mut cluster = Self {
            machines: Vec::new(),
        };
        let object = fs::read(testrun::object()).context("read the object")?;
        netns::create(&namespaces())?;
        for (node, address) in NODES.into_iter().enumerate() {
            let mac = dataplane::mac_text(ROUTER_MAC);
            let links = format!(
                "link add eth0 index {UPLINK} address {mac} type veth peer name wire\n\
                 address add {address}/24 dev eth0\n\
                 link set lo up\nlink set eth0 up\nlink set wire up\n"
            );
            command::ip_batch(Some(&instance(node)), &links)?;
            on_node(node, async || {
                let mut dataplane = Dataplane::open(settings(node)).await?;
                dataplane.apply(&desired(node)?).await?;
                Ok(())
            })?;
            state_no_firewall(node)?;
            let machine = Machine::new(&object, &pins(node).join("maps"))?;
            cluster.machines.push(machine);
        }
        Ok(cluster)
    }

    /// Connects a socket of the client. The kernel has no test runs for such hooks.
    pub(super) fn connect(&mut self, server: SocketAddrV4) -> Result<(SocketAddrV4, Counts)> {
        self.machines[SOCKET_CLIENT.node].connect(SOCKET_CLIENT.address, server)
    }

    pub(super) fn send(&mut self, host: Host, frame: Vec<u8>) -> Result<Arrival> {
        let mut arrival = Arrival {
            node: host.node,
            frame,
            counts: Vec::new(),
        };
        if host.is_task {
            let ifindex = self.machines[host.node].key_of("IFACES", host.address)?;
            self.pass(&mut arrival, "from_task", ifindex.try_into()?)?;
        } else {
            self.pass(&mut arrival, "from_uplink", UPLINK)?;
        }
        if frame::is_encapsulated(&arrival.frame) {
            arrival.node = 1 - arrival.node;
            arrival.frame[..6].copy_from_slice(&ROUTER_MAC);
            self.pass(&mut arrival, "from_uplink", UPLINK)?;
        }
        Ok(arrival)
    }

    /// Runs one program, in the interpreter and in the kernel.
    fn pass(&mut self, arrival: &mut Arrival, program: &str, ifindex: u32) -> Result<()> {
        let node = arrival.node;
        let packet = Packet {
            frame: arrival.frame.clone(),
            ifindex,
            ..Packet::default()
        };
        let (result, counts) = self.machines[node].pass(program, ifindex, &packet.frame)?;
        let cache = fs::read_dir(pins(node).join("programs"))?.next();
        let loaded =
            SchedClassifier::from_pin(cache.context("no programs")??.path().join(program))?;
        let mut real = netns::inside(&instance(node), || testrun::run(&loaded, &packet))??;
        if frame::is_encapsulated(&real.frame) {
            real.frame[frame::ENTROPY].copy_from_slice(&result.frame[frame::ENTROPY]);
        }
        ensure!(
            result == real && real.action == action::REDIRECT,
            "{program} on {packet:?}\ninterpreter: {result:?}\nkernel: {real:?}"
        );
        arrival.frame = result.frame;
        arrival.counts.push(counts);
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in 0..NODES.len() {
            if let Err(error) = on_node(node, async || clean(node).await) {
                crate::report_skip(&format!("the removal of a data plane: {error:#}"));
            }
        }
        for namespace in namespaces() {
            // A namespace is missing if the setup has failed.
            let _ = netns::delete(&namespace);
        }
    }
}

/// A data plane that has been closed leaves the programs asking the host's firewall.
fn state_no_firewall(node: usize) -> Result<()> {
    let map = Map::Array(MapData::from_pin(pins(node).join("maps/FIREWALL"))?);
    let state = FirewallState {
        valid_until_ns: u64::MAX,
        ..FirewallState::default()
    };
    Ok(Array::<_, FirewallState>::try_from(map)?.set(0, state, 0)?)
}

async fn clean(node: usize) -> Result<()> {
    let Settings {
        instance,
        bpffs,
        state_dir,
        ..
    } = settings(node);
    let cleanup = Cleanup {
        instance: Some(instance),
        bpffs,
        state: state_dir.clone(),
        dry_run: false,
    };
    if let Some(problem) = dataplane::cleanup(&cleanup).await.problems.first() {
        bail!("{problem}");
    }
    // The cleanup may have removed it.
    let _ = fs::remove_dir_all(state_dir);
    Ok(())
}

fn on_node(node: usize, work: impl AsyncFnOnce() -> Result<()> + Send) -> Result<()> {
    netns::inside(&instance(node), || {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(work())
    })?
}

/// The name of a node's instance and namespace.
fn instance(node: usize) -> String {
    format!("counts{}-n{node}", std::process::id())
}

fn task_namespace(host: u8) -> String {
    format!("counts{}-t{host}", std::process::id())
}

fn namespaces() -> Vec<String> {
    let tasks = [CLIENT, NEAR, FAR].map(|(host, _)| task_namespace(host));
    (0..NODES.len()).map(instance).chain(tasks).collect()
}

fn pins(node: usize) -> PathBuf {
    Path::new(BPFFS).join(format!("netd-{}/v{LAYOUT}", instance(node)))
}

fn settings(node: usize) -> Settings {
    Settings {
        instance: instance(node),
        bpffs: BPFFS.into(),
        state_dir: std::env::temp_dir().join(instance(node)),
        flow_capacity: None,
        replace_layout: false,
        attach: None,
        forwards_for_others: false,
        masquerades: false,
    }
}

const fn address(network: u8, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, network, host)
}

fn net(network: u8) -> NetId {
    NetId(4096 + u32::from(network))
}

fn desired(node: usize) -> Result<Desired> {
    let mut desired = Desired {
        encapsulation: Encapsulation::Native,
        ingress: Some(net(INGRESS)),
        gateway_blocks: vec!["172.30.1.0/24".parse()?],
        vteps: [NODES[1 - node].into()].into(),
        ..Desired::empty(NODES[node].into())
    };
    for network in [INGRESS, BY_SOCKET, BY_PACKET] {
        let subnet = IpNetwork::new(address(network, 0).into(), 24)?;
        let value = Network {
            name: format!("network-{network}"),
            subnets: vec![(subnet, address(network, 1).into())],
            mtu: None,
            socket_lb: network != BY_PACKET,
        };
        desired.networks.insert(net(network), value);
    }
    for (host, owner) in [CLIENT, NEAR, FAR] {
        for network in [INGRESS, BY_SOCKET, BY_PACKET] {
            let location = if owner == node {
                attach(&mut desired, network, host)?
            } else {
                Location::Node(NODES[owner].into())
            };
            let key = (net(network), address(network, host).into());
            desired.endpoints.insert(key, Endpoint { location });
        }
    }
    // As managers describe them: each task is behind a VIP without ports, and a published port obeys the host's firewall.
    for network in [BY_SOCKET, BY_PACKET] {
        for (vip, host) in [(VIP, FAR.0), (VIP + 1, CLIENT.0)] {
            let frontend = Frontend {
                net: net(network),
                address: address(network, vip).into(),
                port: None,
            };
            let service = add_backend(&mut desired, network, host);
            desired.services.insert(frontend, service);
        }
    }
    for (port, host) in [(LOCAL_PORT, NEAR.0), (MESH_PORT, FAR.0)] {
        let published = Published {
            address: Ipv4Addr::UNSPECIFIED.into(),
            port: port.port(),
            protocol: protocol::TCP,
        };
        let service = Service {
            algorithm: Algorithm::Maglev,
            obeys_firewall: true,
            ..add_backend(&mut desired, INGRESS, host)
        };
        desired.published.insert(published, service);
    }
    Ok(desired)
}

fn attach(desired: &mut Desired, network: u8, host: u8) -> Result<Location> {
    let namespace = netns::path(&task_namespace(host));
    let (interface, own) = (
        format!("eth{network}"),
        IpAddr::from(address(network, host)),
    );
    if network == INGRESS {
        let gateway = Gateway {
            interface,
            addresses: vec![Ipv4Addr::new(172, 30, 1, host).into()],
            ingress: vec![own],
            mac: None,
            bridge: None,
        };
        desired.gateways.insert(namespace.clone(), gateway);
        return Ok(Location::Gateway(namespace));
    }
    let attachment = Attachment {
        namespace,
        interface,
        net: net(network),
        addresses: vec![IpNetwork::new(own, 24)?],
        mac: None,
    };
    desired.attachments.insert(own.to_string(), attachment);
    Ok(Location::Attachment(own.to_string()))
}

/// Returns a service with only the new backend.
fn add_backend(desired: &mut Desired, network: u8, host: u8) -> Service {
    let id = u32::from_be_bytes([0, 0, network, host]);
    let backend = Backend {
        net: net(network),
        address: address(network, host).into(),
        port: if network == INGRESS { 80 } else { 0 },
        weight: 1,
        is_draining: false,
    };
    desired.backends.insert(id, backend);
    Service {
        id,
        algorithm: Algorithm::RoundRobin,
        affinity_seconds: 0,
        returns_direct: false,
        from: Vec::new(),
        is_forwarded: false,
        rate: None,
        handover: None,
        obeys_firewall: false,
        backends: vec![id],
    }
}
