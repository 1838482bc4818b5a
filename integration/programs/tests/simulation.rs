//! Compares the simulation in `dataplane::trace` with the programs, for the same packets and maps.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use abi::{
    Address, AffinityKey, Backend, DropReason, EncryptedNetwork, Endpoint, EndpointKey, Flow,
    FlowKey, Fragment, Header, Iface, Load, Locality, NetId, Network, PublishedKey, Service,
    ServiceKey, Settings, Side, Vtep, protocol, tcp,
};
use anyhow::{Context, Result, ensure};
use dataplane::trace::{self, Entry, Outcome, PacketPath, Tables};
use integration::can_make_labs;
use integration::testrun::{Contents, FlowTable, Kernel, Packet, RunResult, action};

use crate::compare;
use crate::oracle::{Oracle, is_for_uplink};
use crate::random_state::RandomState;
use crate::rng::Rng;
use crate::runner::{self, Namespace};
use crate::traffic::{self, EntryPoint};

/// The packet sources that the simulation covers.
const ENTRY_POINTS: [EntryPoint; 4] = [
    EntryPoint::Network,
    EntryPoint::Gateway,
    EntryPoint::Overlay,
    EntryPoint::Uplink,
];
const PACKETS_PER_STATE: usize = 400;

/// The maps that the program uses.
struct View<'a> {
    contents: &'a Contents,
    kernel: &'a Kernel,
}

impl Tables for View<'_> {
    fn settings(&self) -> Option<Settings> {
        Some(self.contents.settings)
    }
    fn iface(&self, ifindex: u32) -> Option<Iface> {
        self.contents.ifaces.get(&ifindex).copied()
    }
    fn endpoint(&self, net: NetId, address: Address) -> Option<Endpoint> {
        let key = EndpointKey { net, address };
        self.contents.endpoints.get(&key).copied()
    }
    fn network(&self, net: NetId) -> Option<Network> {
        self.contents.networks.get(&net).copied()
    }
    fn vtep(&self, number: u32) -> Option<Vtep> {
        self.contents.vteps.get(&number).copied()
    }
    fn node_number(&self, address: Address) -> Option<u32> {
        self.contents.vtep_ids.get(&address).copied()
    }
    fn is_own(&self, address: Address) -> bool {
        self.contents.addresses.contains_key(&address)
    }
    fn service(&self, key: ServiceKey) -> Option<Service> {
        self.contents.services.get(&key).copied()
    }
    fn published(&self, key: PublishedKey) -> Option<Service> {
        self.contents.published.get(&key).copied()
    }
    fn encrypted(&self, _net: NetId) -> Option<EncryptedNetwork> {
        None
    }

    fn tunnel(&self, _number: u32) -> Option<Address> {
        None
    }

    fn is_allowed(&self, _list: PublishedKey, _client: Address) -> bool {
        // These random states have no client lists.
        false
    }
    fn cursor(&self, key: u32) -> Option<u32> {
        let cursors = self.kernel.tables.cursors().unwrap_or_default();
        cursors.get(&key).copied()
    }
    fn pick(&self, index: u32) -> Option<u32> {
        Some(self.contents.picks.get(&index).copied().unwrap_or(0))
    }
    fn backend(&self, id: u32) -> Option<Backend> {
        self.contents.backends.get(&id).copied()
    }
    fn load(&self, backend: u32) -> Option<Load> {
        self.kernel.tables.load(backend)
    }
    fn locality(&self, key: AffinityKey) -> Option<Locality> {
        let localities = self.kernel.tables.localities().unwrap_or_default();
        localities.get(&key).copied()
    }
    fn flow(&self, key: FlowKey) -> Option<Flow> {
        let settled = self.kernel.tables.flow(FlowTable::Established, &key);
        settled.or_else(|| self.kernel.tables.flow(FlowTable::HalfOpen, &key))
    }
    fn now_ns(&self) -> u64 {
        let now = rustix::time::clock_gettime(rustix::time::ClockId::MonotonicCoarse);
        let seconds = u64::try_from(now.tv_sec).unwrap();
        seconds * 1_000_000_000 + u64::try_from(now.tv_nsec).unwrap()
    }
}

/// The arguments of the simulation for a packet; `None` for unsupported ones: later packets,
/// fragments, oversized and malformed packets.
fn question(
    packet: &Packet,
    entry_point: EntryPoint,
    random_state: &RandomState,
) -> Option<(Entry, trace::Packet)> {
    let header = Header::read(packet.frame.as_slice()).ok()?;
    let opens = match header.protocol {
        protocol::TCP => tcp::is_initial(header.flags),
        protocol::UDP => true,
        _ => false,
    };
    let fits = packet.frame.len() <= usize::from(random_state.contents.settings.overlay_mtu);
    // The sender of a tunnel packet is part of its metadata.
    let port = random_state.contents.settings.data_path_port;
    let is_tunnel = entry_point == EntryPoint::Uplink
        && header.protocol == protocol::UDP
        && header.destination_port == port;
    let is_others = entry_point == EntryPoint::Uplink && !is_for_uplink(packet);
    if !opens || !fits || is_tunnel || is_others || header.fragment != Fragment::Whole {
        return None;
    }
    let entry = match entry_point {
        EntryPoint::Network | EntryPoint::Gateway => Entry::Task(packet.ifindex),
        EntryPoint::Uplink => Entry::Uplink(packet.ifindex),
        EntryPoint::Overlay | EntryPoint::ToTask | EntryPoint::Wrapped => {
            overlay(packet, random_state)?
        }
    };
    let place = |address: Address, port| SocketAddr::new(IpAddr::from(address), port);
    let asked = trace::Packet {
        protocol: header.protocol,
        source: place(header.source, header.source_port),
        destination: place(header.destination, header.destination_port),
    };
    Some((entry, asked))
}

/// For the mesh, only frames to a backend.
fn overlay(packet: &Packet, random_state: &RandomState) -> Option<Entry> {
    let [net, node] = packet.origin;
    let from = random_state.contents.vteps.get(&node)?.address;
    let addresses = packet.frame.first_chunk()?;
    let backend = match abi::MeshHeader::from_addresses(addresses) {
        Some(mesh) if mesh.direction == abi::MeshDirection::Forward && mesh.previous == 0 => {
            mesh.backend
        }
        _ if net == random_state.ingress.0 => return None,
        _ => 0,
    };
    Some(Entry::Overlay {
        net: NetId(net),
        from: from.into(),
        backend,
    })
}

/// Checks the simulated result against the program's, given the counted drop reason.
fn check(
    simulated: &PacketPath,
    ran: &RunResult,
    counted: Option<DropReason>,
    view: &View<'_>,
) -> Result<()> {
    let (wanted, reason) = match simulated.outcome {
        Outcome::Task(_) | Outcome::Node { .. } | Outcome::Uplink(_) | Outcome::Own => {
            (action::REDIRECT, None)
        }
        Outcome::Stack => (action::PASS, None),
        // Packets with IP options, for example, cannot be answered: then the sender is not
        // notified.
        Outcome::Dropped { reason, reported } if reported && ran.action == action::REDIRECT => {
            (action::REDIRECT, Some(reason))
        }
        Outcome::Dropped { reason, .. } => (action::DROP, Some(reason)),
        Outcome::Unknown(_) => return Ok(()),
    };
    ensure!(ran.action == wanted, "action {}", ran.action);
    ensure!(counted == reason, "counted as {counted:?}");
    if reason.is_some() || simulated.outcome == Outcome::Stack {
        return Ok(());
    }
    let after = Header::read(ran.frame.as_slice())
        .ok()
        .context("a packet")?;
    let place = |address: Address, port| SocketAddr::new(IpAddr::from(address), port);
    let (source, destination) = (
        place(after.source, after.source_port),
        place(after.destination, after.destination_port),
    );
    if let Outcome::Node {
        to,
        carrier: model::Carrier::Native,
        ..
    } = simulated.outcome
        && destination == SocketAddr::new(to, view.contents.settings.data_path_port)
    {
        // Already encapsulated, for the right node.
        return Ok(());
    }
    ensure!(
        (source, destination) == (simulated.packet.source, simulated.packet.destination),
        "it leaves as {source} -> {destination}"
    );
    match simulated.outcome {
        Outcome::Task(ifindex) => {
            // Some tasks in these random states have a missing interface.
            let iface = view.iface(ifindex);
            let mac = iface.map(|iface| iface.mac);
            ensure!(
                mac.is_none_or(|mac| ran.frame[..6] == mac),
                "into the task at {ifindex}"
            );
        }
        Outcome::Node { backend, .. } if backend != 0 => {
            let mesh = abi::MeshHeader::from_addresses(ran.frame.first_chunk().context("a frame")?);
            let mesh = mesh.context("a frame of the mesh")?;
            ensure!(mesh.backend == backend, "the mesh names {mesh:?}");
        }
        Outcome::Node { .. } | Outcome::Uplink(_) | Outcome::Own => {}
        Outcome::Stack | Outcome::Dropped { .. } | Outcome::Unknown(_) => {}
    }
    Ok(())
}

/// Checks that the flow opened by the packet has the simulated backend and node.
fn check_flow(
    simulated: &PacketPath,
    asked: &trace::Packet,
    net: NetId,
    view: &View<'_>,
) -> Result<()> {
    let (Outcome::Task(_) | Outcome::Node { .. }, true) = (simulated.outcome, simulated.opens)
    else {
        return Ok(());
    };
    let key = FlowKey {
        net,
        client: asked.source.ip().into(),
        server: asked.destination.ip().into(),
        client_port: asked.source.port(),
        server_port: asked.destination.port(),
        protocol: asked.protocol,
        side: Side::Forward as u8,
        reserved: 0,
    };
    let flow = view.flow(key).context("the flow that it opens")?;
    ensure!(
        flow.backend == simulated.backend,
        "the flow leads to backend {}",
        flow.backend
    );
    if let Outcome::Node { to, .. } = simulated.outcome {
        let node = view
            .vtep(flow.delivery.target)
            .map(|it| IpAddr::from(it.address));
        ensure!(node == Some(to), "the flow leads to node {node:?}");
    }
    Ok(())
}

fn outcome_word(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Task(_) => "task",
        Outcome::Node { backend: 0, .. } => "node",
        Outcome::Node { .. } => "mesh",
        Outcome::Uplink(_) => "uplink",
        Outcome::Own => "own",
        Outcome::Stack => "stack",
        Outcome::Dropped { reason, .. } => reason.name(),
        Outcome::Unknown(_) => "unknown",
    }
}

type Tally = BTreeMap<&'static str, usize>;

fn explain(kernel: &mut Kernel, seed: u64, tally: &mut Tally) -> Result<()> {
    let mut rng = Rng::new(seed);
    let mut random_state = RandomState::new(&mut rng);
    // The simulation does not cover the encapsulated frame.
    random_state
        .contents
        .vteps
        .values_mut()
        .for_each(|vtep| vtep.flags = 0);
    let mut oracle = Oracle::new(random_state.contents.clone());
    kernel.tables.fill(&oracle.contents)?;
    for index in 0..PACKETS_PER_STATE {
        let entry_point = rng.of(&ENTRY_POINTS);
        let packet = traffic::packet(&mut rng, &random_state, &oracle, entry_point);
        let asked = question(&packet, entry_point, &random_state);
        let view = View {
            contents: &random_state.contents,
            kernel,
        };
        let simulated = asked.map(|(entry, asked)| trace::simulate(&view, entry, asked));
        let reason = simulated
            .as_ref()
            .and_then(|simulated| match simulated.outcome {
                Outcome::Dropped { reason, .. } => Some(reason),
                Outcome::Task(_) | Outcome::Node { .. } | Outcome::Uplink(_) => None,
                Outcome::Own | Outcome::Stack | Outcome::Unknown(_) => None,
            });
        let count = || reason.map_or(Ok(0), |reason| kernel.tables.dropped(reason));
        let before = count()?;
        let start = Instant::now();
        let ran = kernel.run(entry_point.program(), &packet)?;
        oracle.flows.clock.set(start, Instant::now());
        // The oracle's state is needed to generate realistic packets.
        let _ = oracle.expected(entry_point.program(), &packet);
        let counted = reason.filter(|_| count().is_ok_and(|after| after == before + 1));
        let (Some((entry, asked)), Some(simulated)) = (asked, simulated) else {
            continue;
        };
        let net = match (entry_point, view.iface(packet.ifindex)) {
            (EntryPoint::Network, Some(iface)) => iface.net,
            _ => random_state.contents.settings.ingress_net,
        };
        check(&simulated, &ran, counted, &view)
            .and_then(|()| {
                if entry_point == EntryPoint::Overlay {
                    return Ok(());
                }
                check_flow(&simulated, &asked, net, &view)
            })
            .with_context(|| {
                let frame = compare::hex(&packet.frame);
                format!(
                    "packet {index} by {entry_point:?}: {entry:?} {asked:?}\n{frame}\n{simulated:#?}"
                )
            })?;
        *tally.entry(outcome_word(&simulated.outcome)).or_default() += 1;
    }
    Ok(())
}

#[test]
fn simulation_matches_the_programs() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let (first, wanted) = runner::extent()?;
    let wanted = wanted / 5;
    let tally = Namespace::new("explain")?.inside(|| {
        let mut kernel = Kernel::load_small()?;
        let mut tally = Tally::new();
        let mut seed = first;
        while tally.values().sum::<usize>() < wanted {
            explain(&mut kernel, seed, &mut tally)
                .with_context(|| format!("NETD_TEST_SEED={seed}"))?;
            seed += 1;
        }
        Ok(tally)
    })?;
    let count = |word| tally.get(word).copied().unwrap_or_default();
    for word in [
        "task",
        "node",
        "mesh",
        "stack",
        "no-backend",
        "no-port",
        "no-endpoint",
        "spoofed-source",
        "spoofed-inner",
        "not-local",
    ] {
        ensure!(count(word) > 0 || wanted < 20_000, "no {word}: {tally:?}");
    }
    ensure!(count("unknown") * 2 < wanted, "mostly explained: {tally:?}");
    Ok(())
}
