//! Probes: real packets, traced by the eBPF programs on their way.
//!
//! [`Reader::watch`] enables tracing on this node for a short time; [`send`] sends a probe from
//! a task or the node; [`Reader::trace_events`] returns the recorded events. The three calls may
//! happen on different nodes.

mod frame;

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use abi::{Address, DropReason, Observer, ProbeRole, TunnelKey, decision, protocol, tcp};
use model::Carrier;

use crate::kernel::bpf::{TableError, clock_ns, clocks};
use crate::read::{ReadError, ReadFailure};
use crate::reader::{Reader, locked};
use crate::routing::subnet_key;
use crate::trace::{Outcome, Packet};
use crate::watch::link_name;

use self::frame::Frame;

pub use crate::kernel::dial::{Answer, Dial, DialError, DialResult, send};

/// Attempts to enable tracing against concurrent writes by the programs.
const ATTEMPTS: usize = 8;

/// Selects the packets to trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeFilter {
    /// TCP or UDP, as on the wire.
    pub protocol: u8,
    /// The client's addresses; the second one replaces the first when a task connects to itself
    /// through a VIP. `None` if unknown: the port must suffice.
    pub addresses: Option<[IpAddr; 2]>,
    /// Its port.
    pub port: u16,
    /// The destination of the connection.
    pub dialled: SocketAddr,
}

/// A packet processed by an eBPF program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    /// Time by this node's clock.
    pub time: SystemTime,
    /// The program.
    pub program: &'static str,
    /// The interface of the program's hook; `None` for a socket hook, and if the interface has
    /// disappeared.
    pub interface: Option<String>,
    /// Role of the packet.
    pub kind: PacketRole,
    /// The packet on entry. An ICMP error has no ports.
    pub packet: Packet,
    /// Result of the program.
    pub outcome: Outcome,
    /// The packet on exit, without tunnel headers.
    pub packet_out: Packet,
}

/// Role of a packet in the traced connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketRole {
    /// The probe: the first packet, or a retransmission.
    Probe,
    /// The answer: a SYN-ACK, a reset, a datagram.
    Answer,
    /// An ICMP error to the client.
    Error,
    /// Any later packet.
    Later,
}

impl Reader {
    /// Traces the packets selected by `filter` for `time`, or until [`Self::trace_events`] is
    /// called. Returns `false` if another trace is active.
    ///
    /// # Errors
    /// When a map cannot be accessed.
    pub fn watch(&self, filter: &ProbeFilter, time: Duration) -> Result<bool, ReadError> {
        // The lock also keeps two callers from starting a trace at once.
        let mut samples = locked(&self.consumed.samples);
        let now = clock_ns();
        let table = &self.maps.probe;
        let present = table.get(&0).map_err(failure)?.unwrap_or_default();
        if present.until_ns > now {
            return Ok(false);
        }
        // Discard events of an earlier trace.
        drop(samples.trace_events());
        let until = now.saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        let [address, alias] = filter
            .addresses
            .map_or([Address::UNSPECIFIED; 2], |both| both.map(Address::from));
        let wanted = abi::Probe {
            until_ns: until,
            client: address,
            alias,
            dialled: filter.dialled.ip().into(),
            port: filter.port,
            dialled_port: filter.dialled.port(),
            protocol: filter.protocol,
            reserved: [0; 3],
        };
        // A program that ends an expired trace may overwrite the new one, once on each CPU.
        for _ in 0..ATTEMPTS {
            table.put(&0, &wanted).map_err(failure)?;
            if table.get(&0).map_err(failure)? == Some(wanted) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the events since [`Self::watch`] in order, and stops tracing.
    ///
    /// # Errors
    /// When a map cannot be accessed.
    pub fn trace_events(&self) -> Result<Vec<TraceEvent>, ReadError> {
        let table = &self.maps.probe;
        table.put(&0, &abi::Probe::default()).map_err(failure)?;
        let settings = self.maps.settings.get(&0).map_err(failure)?;
        let settings = settings.unwrap_or_default();
        // Read the wall clock as soon as possible, because it may be adjusted.
        let (now, wall) = clocks();
        let mut noted = locked(&self.consumed.samples).trace_events();
        noted.sort_by_key(|it| it.time_ns);
        let time = |noted: &abi::TraceRecord| {
            let age = Duration::from_nanos(now.saturating_sub(noted.time_ns));
            wall.checked_sub(age).unwrap_or(wall)
        };
        let read = |noted: &abi::TraceRecord| {
            let mut event = read(noted, &settings, time(noted))?;
            if noted.decision == decision::REDIRECTED && matches!(event.outcome, Outcome::Uplink(_))
            {
                event.outcome = self
                    .routed(event.packet_out.destination.ip())
                    .unwrap_or(event.outcome);
            }
            Some(event)
        };
        Ok(noted.iter().filter_map(read).collect())
    }

    /// The node of a packet that has left without encapsulation.
    fn routed(&self, destination: IpAddr) -> Option<Outcome> {
        let net = self
            .maps
            .routing
            .subnets
            .get(&subnet_key(destination.into()))
            .ok()??
            .net;
        let task = self
            .maps
            .endpoints
            .get(&abi::EndpointKey {
                net,
                address: destination.into(),
            })
            .ok()??;
        Some(Outcome::Node {
            to: *self.status.vteps.get(&task.vtep)?,
            net,
            backend: 0,
            carrier: Carrier::Routed,
        })
    }
}

fn failure(error: TableError) -> ReadFailure {
    error.into()
}

fn read(
    noted: &abi::TraceRecord,
    settings: &abi::Settings,
    time: SystemTime,
) -> Option<TraceEvent> {
    let protocol = u8::try_from(noted.protocol).ok()?;
    let packet = Packet {
        protocol,
        source: SocketAddr::new(noted.source.into(), noted.source_port),
        destination: SocketAddr::new(noted.destination.into(), noted.destination_port),
    };
    let frame = Frame::of(noted);
    let (outcome, left) = outcome(noted, settings, &frame);
    Some(TraceEvent {
        time,
        program: program(noted.observer)?,
        interface: link_name(noted.ifindex),
        kind: kind(noted),
        packet,
        outcome,
        packet_out: left.unwrap_or(packet),
    })
}

fn program(observer: u32) -> Option<&'static str> {
    const NAMES: [(Observer, &str); 5] = [
        (Observer::FromTask, "from_task"),
        (Observer::ToTask, "to_task"),
        (Observer::FromOverlay, "from_overlay"),
        (Observer::FromUplink, "from_uplink"),
        (Observer::Socket, "socket"),
    ];
    let found = NAMES.iter().find(|(it, _)| *it as u32 == observer);
    found.map(|(_, name)| *name)
}

fn kind(noted: &abi::TraceRecord) -> PacketRole {
    let is_tcp = noted.protocol == u32::from(protocol::TCP);
    let flags = noted.flags.to_le_bytes()[0];
    let first = noted.role == ProbeRole::Sent as u32;
    if noted.role == ProbeRole::Error as u32 {
        PacketRole::Error
    } else if first
        && (!is_tcp || noted.observer == Observer::Socket as u32 || tcp::is_initial(flags))
    {
        PacketRole::Probe
    } else if !first && (!is_tcp || flags & (tcp::SYN | tcp::RST) != 0) {
        PacketRole::Answer
    } else {
        PacketRole::Later
    }
}

/// The result of a program, and the packet on exit if it can be parsed.
fn outcome(
    noted: &abi::TraceRecord,
    settings: &abi::Settings,
    frame: &Frame,
) -> (Outcome, Option<Packet>) {
    let dropped = |reported| match DropReason::from_u32(noted.reason) {
        Some(reason) => Outcome::Dropped { reason, reported },
        None => Outcome::Unknown("dropped, for a reason that this netd does not know"),
    };
    match noted.decision {
        decision::DROPPED => (dropped(noted.observer == Observer::Socket as u32), None),
        // The program turned the packet into the answer.
        decision::REFUSED => (dropped(true), None),
        decision::PASS => (Outcome::Stack, frame.packet()),
        decision::PEER => (Outcome::Task(noted.target), frame.packet()),
        decision::NEIGHBOUR | decision::ROUTED => (Outcome::Uplink(noted.target), frame.packet()),
        decision::DEVICE if noted.target == settings.vxlan_ifindex => {
            let key = TunnelKey::read(&noted.key, noted.key_family);
            let tunnel = key.map(|key| Outcome::Node {
                to: key.to.into(),
                net: key.net,
                backend: frame.backend(key.net, settings),
                carrier: Carrier::Device,
            });
            let lost = Outcome::Unknown("the tunnel's device, with no key");
            (tunnel.unwrap_or(lost), frame.packet())
        }
        decision::DEVICE => (Outcome::Own, frame.packet()),
        decision::REDIRECTED => match frame.inside(settings) {
            Some((to, net, inner)) => {
                let tunnel = Outcome::Node {
                    to,
                    net,
                    backend: inner.backend(net, settings),
                    carrier: Carrier::Native,
                };
                (tunnel, inner.packet())
            }
            None => (Outcome::Uplink(noted.target), frame.packet()),
        },
        _ => (Outcome::Unknown("an action of another version"), None),
    }
}

#[cfg(test)]
mod tests;
