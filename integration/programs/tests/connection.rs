//! Follows whole connections packet by packet: checks the flow maps and load counters after every
//! step, on the client's node and on the backend's.

mod families;
mod tables;
mod unanswered;

use std::time::{Duration, Instant};

use abi::{Address, FlowState, Seen, SharedMap};
use anyhow::{Context, Result, ensure};
use integration::can_make_labs;
use integration::testrun::{FlowTable, Kernel, Packet, Program};

use crate::oracle::Oracle;
use crate::oracle::flows::REVERSE;
use crate::packet_builder::PacketBuilder;
use crate::random_state::{INGRESS, NETWORK, NODES, OUTSIDE, UPLINK, pair};
use crate::runner::{self, Namespace, TABLES};

use tables::{CLIENT, FAR, FAR_PORT, MESH, NEAR, NET, NODE, PORT, PUBLISHED, TARGET};

pub(crate) use tables::{TCP, UDP, contents};

pub(crate) const SYN: u8 = 0x02;
pub(crate) const SYN_ACK: u8 = 0x12;
pub(crate) const ACK: u8 = 0x10;
pub(crate) const FIN: u8 = 0x11;
pub(crate) const RST: u8 = 0x04;
/// Constants for other tests with these maps.
pub(crate) const CLIENT_IFINDEX: u32 = CLIENT.1;
pub(crate) const NETWORK_NUMBER: u32 = NET.0;
pub(crate) const MESH_NUMBER: u32 = MESH.0;

/// The client's address.
pub(crate) fn client(family: usize) -> Address {
    pair(NETWORK, CLIENT.0)[family]
}

/// Backends: four of IPv4, four of IPv6.
const BACKENDS: u32 = 8;

/// One direction of a connection, as seen by this node.
#[derive(Clone, Copy)]
pub(crate) struct Side {
    pub(crate) program: Program,
    pub(crate) ifindex: u32,
    pub(crate) origin: [u32; 2],
    /// Source and destination.
    pub(crate) from: (Address, u16),
    pub(crate) to: (Address, u16),
    pub(crate) link: Option<[u8; 12]>,
}

/// A connection: both directions, and the backend whose load it counts towards.
pub(crate) struct ConnectionKind {
    pub(crate) client: Side,
    pub(crate) server: Side,
    pub(crate) backend: u32,
    /// Number of its entries in a flow map.
    entries: usize,
    pub(crate) protocol: u8,
}

impl ConnectionKind {
    /// Whether this node selects the backend, and so counts the connection.
    pub(crate) fn is_counted(&self) -> bool {
        self.client.program != Program::FromOverlay
    }
}

pub(crate) struct Node {
    pub(crate) kernel: Kernel,
    oracle: Oracle,
    counted: Vec<u64>,
    /// When the ages of the kernel's flows were last set to the oracle's.
    aged: Instant,
}

/// Maximum difference between the kernel's and the oracle's flow ages before they are reset.
const DRIFT: Duration = Duration::from_millis(200);
/// Maximum difference when a packet arrives: less than the interval of SYN retransmissions.
const MAX_DRIFT: Duration = Duration::from_millis(450);

impl Node {
    pub(crate) fn new() -> Result<Self> {
        let mut kernel = Kernel::load_small()?;
        let oracle = Oracle::new(contents());
        kernel.tables.fill(&oracle.contents)?;
        let counted = runner::counts(&kernel)?;
        Ok(Self {
            kernel,
            oracle,
            counted,
            aged: Instant::now(),
        })
    }

    /// Sets the age of every flow to the oracle's if they may differ: on a busy machine, more time
    /// may pass between two packets of a test than before a retransmission.
    fn reset_ages(&mut self) -> Result<()> {
        const ATTEMPTS: usize = 10;
        for _ in 0..ATTEMPTS {
            if self.aged.elapsed() < DRIFT {
                break;
            }
            self.set_ages()?;
        }
        Ok(())
    }

    fn set_ages(&mut self) -> Result<()> {
        let before = Instant::now();
        let now = rustix::time::clock_gettime(rustix::time::ClockId::MonotonicCoarse);
        let now = Duration::try_from(now).context("the time")?;
        let mut clock = self.oracle.flows.clock.clone();
        clock.set(before, Instant::now());
        for table in TABLES {
            for (key, entry) in self.oracle.flows.table(table).iter_mut() {
                entry.restart(&clock);
                if let Some(flow) = self.kernel.tables.flow(table, key) {
                    let last = now.saturating_sub(Duration::from_secs(entry.idle));
                    let last_ns = u64::try_from(last.as_nanos())?;
                    let flow = abi::Flow { last_ns, ..flow };
                    self.kernel.tables.set_flow(table, key, &flow)?;
                }
            }
        }
        self.aged = before;
        Ok(())
    }

    pub(crate) fn send(&mut self, side: &Side, protocol: u8, flags: u8) -> Result<()> {
        let became = self.try_send(side, protocol, flags)?;
        ensure!(became.starts_with("sent"), "flags {flags:#x}: {became}");
        Ok(())
    }

    /// Sends a packet and returns the result.
    pub(crate) fn try_send(
        &mut self,
        side: &Side,
        protocol: u8,
        flags: u8,
    ) -> Result<&'static str> {
        let mut builder = PacketBuilder::new(side.from, side.to, protocol);
        builder.kind = flags;
        builder.link = side.link.unwrap_or(builder.link);
        let packet = Packet {
            frame: builder.frame(),
            ifindex: side.ifindex,
            origin: side.origin,
            ..Packet::default()
        };
        self.pass(side, &packet)
    }

    /// Sends any packet in the given direction and returns the result.
    pub(crate) fn pass(&mut self, side: &Side, packet: &Packet) -> Result<&'static str> {
        self.reset_ages()?;
        self.pass_at_current_ages(side, packet)
    }

    /// Sends a packet that must not change any flow.
    pub(crate) fn pass_unnoticed(&mut self, side: &Side, packet: &Packet) -> Result<&'static str> {
        self.reset_ages()?;
        let before = self.kernel.tables.flows(FlowTable::Established)?;
        let became = self.pass_at_current_ages(side, packet)?;
        let after = self.kernel.tables.flows(FlowTable::Established)?;
        ensure!(before == after, "a flow changed: {before:?}, {after:?}");
        Ok(became)
    }

    fn pass_at_current_ages(&mut self, side: &Side, packet: &Packet) -> Result<&'static str> {
        let (oracle, counted) = (&mut self.oracle, &mut self.counted);
        let became = runner::send(&self.kernel, oracle, side.program, packet, counted);
        let same = runner::same_tables(&self.kernel, &self.oracle);
        let sent = self.oracle.flows.clock.now().latest();
        let drift = sent.saturating_duration_since(self.aged);
        ensure!(drift < MAX_DRIFT, runner::Inconclusive);
        same.and(became)
    }

    /// The connection's number of established and half-open entries, and its state.
    fn state(&self, kind: &ConnectionKind) -> Result<(usize, usize, FlowState)> {
        let tables = &self.kernel.tables;
        let settled = tables.flows(FlowTable::Established)?;
        let mut opening = tables.flows(FlowTable::HalfOpen)?;
        opening.retain(|_, flow| Seen(flow.seen).is_flow());
        let all = settled.iter().chain(&opening);
        let mut owners = all.filter(|(key, _)| key.side == REVERSE || kind.entries == 1);
        let (_, owner) = owners.next().context("no flow")?;
        Ok((settled.len(), opening.len(), Seen(owner.seen).state()))
    }

    /// Number of opened and closed flows of a backend.
    pub(crate) fn load(&self, backend: u32) -> Result<(u64, u64)> {
        let loads = self.kernel.tables.loads()?;
        let load = loads.get(&backend).context("no load")?;
        Ok((load.opened, load.closed))
    }

    /// Removes all flows.
    pub(crate) fn clear(&mut self) -> Result<()> {
        self.oracle = Oracle::new(contents());
        self.counted = runner::counts(&self.kernel)?;
        self.kernel.tables.fill(&self.oracle.contents)
    }
}

fn from_task(ifindex: u32, from: (Address, u16), to: (Address, u16)) -> Side {
    Side {
        program: Program::FromTask,
        ifindex,
        origin: [0, 0],
        from,
        to,
        link: None,
    }
}

fn mesh(backend: u32, reply: bool, from: (Address, u16), to: (Address, u16)) -> Side {
    let [a, b, c, d] = backend.to_be_bytes();
    let link = [2, 1, a, b, c, d, 6, u8::from(reply), 0, 0, 0, 0];
    Side {
        program: Program::FromOverlay,
        ifindex: UPLINK,
        origin: [MESH.0, NODE],
        from,
        to,
        link: Some(link),
    }
}

/// The client's packets through the mesh.
pub(crate) fn from_the_mesh(backend: u32, from: (Address, u16), to: (Address, u16)) -> Side {
    mesh(backend, false, from, to)
}

/// All types of connections through a node, for one address family and protocol.
pub(crate) fn connection_kinds(family: usize, protocol: u8) -> [ConnectionKind; 5] {
    let host = |third: u8, host: u8| pair(third, host)[family];
    let base = 4 * u32::try_from(family).unwrap();
    let client = (host(NETWORK, CLIENT.0), 1000);
    let outside = (host(OUTSIDE, 1), 1000);
    let (vip, own) = (host(NETWORK, 2), host(NODES, 10));
    let near = (host(NETWORK, NEAR.0), TARGET);
    let far = (host(NETWORK, FAR), TARGET);
    let published = (host(INGRESS, PUBLISHED.0), TARGET);
    let from_far = Side {
        program: Program::FromOverlay,
        ifindex: UPLINK,
        origin: [NET.0, NODE],
        ..from_task(0, far, client)
    };
    let uplink = |port: u16| Side {
        program: Program::FromUplink,
        ..from_task(UPLINK, outside, (own, port))
    };
    // The address of another node, to which the client connects.
    let there = (host(NODES, 11), FAR_PORT);
    let kind = |client: Side, server: Side, backend: u32, entries: usize| ConnectionKind {
        client,
        server,
        backend: base + backend,
        entries,
        protocol,
    };
    let to_vip = |port: u16| from_task(CLIENT.1, client, (vip, port));
    let back = from_task(PUBLISHED.1, published, outside);
    [
        kind(to_vip(PORT), from_task(NEAR.1, near, client), 1, 2),
        kind(to_vip(FAR_PORT), from_far, 2, 2),
        kind(uplink(PORT), back, 3, 2),
        kind(
            uplink(FAR_PORT),
            mesh(base + 4, true, (own, FAR_PORT), outside),
            4,
            1,
        ),
        kind(mesh(base + 3, false, outside, there), back, 3, 1),
    ]
}

pub(crate) fn for_every_kind(
    name: &str,
    protocol: u8,
    walk: impl Fn(&mut Node, &ConnectionKind) -> Result<()> + Send + Sync,
) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    Namespace::new(name)?.inside(|| {
        let mut node = Node::new()?;
        ensure!(
            node.oracle.contents.backends.len() == BACKENDS as usize,
            "backends"
        );
        for family in [0, 1] {
            for (index, kind) in connection_kinds(family, protocol).iter().enumerate() {
                runner::definite(|| {
                    node.clear()?;
                    walk(&mut node, kind)
                })
                .with_context(|| format!("road {index}, family {family}"))?;
            }
        }
        Ok(())
    })
}

/// Checks the connection's entries, its state and the load counters; connections counted by another
/// node do not count here.
fn expect(
    node: &Node,
    kind: &ConnectionKind,
    wanted: (bool, FlowState),
    load: (u64, u64),
) -> Result<()> {
    let (is_settled, state) = wanted;
    let entries = if is_settled {
        (kind.entries, 0)
    } else {
        (0, kind.entries)
    };
    let found = node.state(kind)?;
    ensure!(
        found == (entries.0, entries.1, state),
        "(settled, opening, state) is {found:?}, should be {entries:?} {state:?}"
    );
    let load = if kind.is_counted() { load } else { (0, 0) };
    let counted = node.load(kind.backend)?;
    ensure!(
        counted == load,
        "(opened, closed) is {counted:?}, should be {load:?}"
    );
    Ok(())
}

#[test]
fn tcp_connections_open_establish_and_close_once() -> Result<()> {
    for_every_kind("tcp", TCP, |node, kind| {
        let (client, server) = (&kind.client, &kind.server);
        node.send(client, TCP, SYN)?;
        expect(node, kind, (false, FlowState::HalfOpen), (0, 0))?;
        node.send(client, TCP, SYN)?;
        expect(node, kind, (false, FlowState::HalfOpen), (0, 0))?;
        node.send(server, TCP, SYN_ACK)?;
        expect(node, kind, (true, FlowState::Established), (1, 0))?;
        node.send(client, TCP, ACK)?;
        node.send(server, TCP, ACK)?;
        expect(node, kind, (true, FlowState::Established), (1, 0))?;
        node.send(client, TCP, FIN)?;
        expect(node, kind, (true, FlowState::Closing), (1, 0))?;
        node.send(server, TCP, ACK)?;
        node.send(server, TCP, FIN)?;
        expect(node, kind, (false, FlowState::Closed), (1, 1))?;
        node.send(client, TCP, ACK)?;
        node.send(server, TCP, FIN)?;
        expect(node, kind, (false, FlowState::Closed), (1, 1))?;
        // The same ports again.
        node.send(client, TCP, SYN)?;
        expect(node, kind, (false, FlowState::HalfOpen), (1, 1))?;
        node.send(server, TCP, SYN_ACK)?;
        expect(node, kind, (true, FlowState::Established), (2, 1))
    })
}

#[test]
fn reset_closes_a_connection_at_once() -> Result<()> {
    for_every_kind("reset", TCP, |node, kind| {
        node.send(&kind.client, TCP, SYN)?;
        node.send(&kind.server, TCP, SYN_ACK)?;
        node.send(&kind.client, TCP, RST)?;
        expect(node, kind, (false, FlowState::Closed), (1, 1))?;
        // A server may also refuse with a reset.
        node.clear()?;
        node.send(&kind.client, TCP, SYN)?;
        node.send(&kind.server, TCP, RST)?;
        expect(node, kind, (false, FlowState::Closed), (0, 0))
    })
}

#[test]
fn udp_flow_counts_from_its_answer_and_is_established_as_a_stream() -> Result<()> {
    for_every_kind("udp", UDP, |node, kind| {
        node.send(&kind.client, kind.protocol, 0)?;
        node.send(&kind.client, kind.protocol, 0)?;
        expect(node, kind, (false, FlowState::HalfOpen), (0, 0))?;
        node.send(&kind.server, kind.protocol, 0)?;
        for _ in 0..4 {
            node.send(&kind.client, kind.protocol, 0)?;
        }
        expect(node, kind, (false, FlowState::Established), (1, 0))?;
        node.send(&kind.client, kind.protocol, 0)?;
        expect(node, kind, (true, FlowState::Established), (1, 0))
    })
}

#[test]
fn a_holder_that_has_had_its_share_gets_no_established_flow() -> Result<()> {
    for_every_kind("share", TCP, |node, kind| {
        node.kernel
            .tables
            .set_allowance(SharedMap::Flows, SharedMap::CLOSED)?;
        node.send(&kind.client, kind.protocol, SYN)?;
        // The oracle knows no shares, so only its comparison of the maps may fail.
        let _ = node.send(&kind.server, kind.protocol, SYN_ACK);
        let _ = node.send(&kind.client, kind.protocol, ACK);
        expect(node, kind, (false, FlowState::Established), (0, 0))?;
        node.kernel.tables.set_allowance(SharedMap::Flows, 0)?;
        let _ = node.send(&kind.client, kind.protocol, ACK);
        expect(node, kind, (true, FlowState::Established), (1, 0))
    })
}
