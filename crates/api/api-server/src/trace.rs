use std::net::{IpAddr, SocketAddr};

use api::{Hop, Next, Step, Trace, TraceQuestion, TraceVerdict};
use dataplane::NetId;
use dataplane::trace::{Outcome, Packet, PacketPath};

use self::start::{Start, first};
use super::names::{Names, protocol};
use super::refusal::Refusal;
use super::snapshot::Snapshot;
use crate::Handle;
use agent::TraceOrigin;

pub(super) mod start;

pub(crate) async fn show(agent: &Handle, question: &TraceQuestion) -> Result<Trace, Refusal> {
    let (snapshot, start) = if question.from.is_empty() {
        let snapshot = start::snapshot(agent, question).await?;
        let start = first(&snapshot, &snapshot.names(agent), question)?;
        (snapshot, start)
    } else {
        (Snapshot::of(agent)?, arriving(question)?)
    };
    let name = format!("{} -> {}", question.source, question.destination);
    let (place, packet) = match start {
        Start::Here(place, packet) => (place, packet),
        Start::Elsewhere(node) => {
            return Ok(Trace {
                id: name.clone(),
                name,
                hops: Vec::new(),
                next: Some(Next {
                    node,
                    question: question.clone(),
                }),
                probe: None,
            });
        }
    };
    let path = agent.live.trace(place, packet).await?;
    let formatter = PathFormatter::new(&snapshot);
    let mut hops = vec![formatter.hop(&path, packet)];
    let next = formatter.next(&path);
    hops.extend(next.as_ref().map(|next| formatter.guess(&path, next)));
    Ok(Trace {
        id: shown(&packet),
        name,
        hops,
        next,
        probe: None,
    })
}

/// A packet that another node has sent on.
fn arriving(question: &TraceQuestion) -> Result<Start, Refusal> {
    let malformed = || Refusal::Unusable("the packet from the other node is malformed".to_owned());
    let packet = Packet {
        protocol: number(&question.protocol)?,
        source: question.source.parse().map_err(|_| malformed())?,
        destination: question.destination.parse().map_err(|_| malformed())?,
    };
    let place = TraceOrigin::Overlay {
        net: NetId(question.vni),
        from: question.from.parse().map_err(|_| malformed())?,
        backend: question.backend,
    };
    Ok(Start::Here(place, packet))
}

/// A protocol's number.
fn number(name: &str) -> Result<u8, Refusal> {
    match name {
        "" | "tcp" => Ok(model::Protocol::Tcp.number()),
        "udp" => Ok(model::Protocol::Udp.number()),
        other => Err(Refusal::Unusable(format!(
            "protocol {other} cannot be traced: tcp or udp"
        ))),
    }
}

pub(super) fn shown(packet: &Packet) -> String {
    let name = protocol(packet.protocol);
    format!("{name} {} -> {}", packet.source, packet.destination)
}

/// Context for describing a path.
pub(super) struct PathFormatter<'a> {
    snapshot: &'a Snapshot,
    names: Names<'a>,
}

impl<'a> PathFormatter<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let applied = snapshot.state.applied.as_ref();
        let encryption = applied.map(|it| it.encryption.clone()).unwrap_or_default();
        Self {
            snapshot,
            names: Names::with_tunnel(&snapshot.topology, &encryption),
        }
    }

    fn hop(&self, path: &PacketPath, packet: Packet) -> Hop {
        let steps = path.steps.iter().map(|step| Step {
            table: step.table.to_owned(),
            key: step.key.clone(),
            found: step.found.clone(),
        });
        let is_vip = path.steps.iter().any(|step| step.table == "services");
        let sockets = is_vip.then(|| Step {
            table: "sockets".to_owned(),
            key: packet.destination.to_string(),
            found: "a process that dials a VIP is redirected to a backend before it sends; what follows \
                    is for a packet that bears the VIP"
                .to_owned(),
        });
        let (verdict, reason, message) = self.verdict(path.outcome, &path.packet);
        Hop {
            node: self.snapshot.state.node.to_string(),
            verified: true,
            program: path.program.to_owned(),
            packet: shown(&packet),
            destination: path.packet.destination.to_string(),
            steps: sockets.into_iter().chain(steps).collect(),
            verdict,
            reason,
            backend: backend(path.backend),
            message,
        }
    }

    /// The verdict, the drop reason and the sentence for what becomes of a packet that goes on as `end`.
    pub(super) fn verdict(&self, outcome: Outcome, end: &Packet) -> (TraceVerdict, String, String) {
        let task = self.task(end.destination.ip());
        let end = shown(end);
        let (verdict, message) = match outcome {
            Outcome::Task(_) => (TraceVerdict::Deliver, format!("into {task} as {end}")),
            Outcome::Node {
                to, net, carrier, ..
            } => {
                let (node, net) = (self.names.node(to), self.names.network(net.0));

                let message =
                    format!("to node {node} through network {net} by carrier {carrier} as {end}");
                (TraceVerdict::Tunnel, message)
            }
            Outcome::Uplink(_) => (TraceVerdict::Uplink, format!("to the outside as {end}")),
            Outcome::Own => (
                TraceVerdict::Stack,
                format!("to one of the node's own processes as {end}"),
            ),
            Outcome::Stack => (
                TraceVerdict::Stack,
                "left to the node's own stack, which routes it or has a socket for it".to_owned(),
            ),
            Outcome::Dropped { reason, reported } => {
                let message = reason.description().trim_end_matches('.').to_owned();
                let verdict = if reported {
                    TraceVerdict::Refuse
                } else {
                    TraceVerdict::Drop
                };
                return (verdict, reason.name().to_owned(), message);
            }
            Outcome::Unknown(what) => (TraceVerdict::Unknown, what.to_owned()),
        };
        (verdict, String::new(), message)
    }

    /// The node that the packet goes to, and what its netd is to be asked.
    fn next(&self, path: &PacketPath) -> Option<Next> {
        let Outcome::Node {
            to, net, backend, ..
        } = path.outcome
        else {
            return None;
        };
        let own = &self.snapshot.topology.nodes[&self.snapshot.state.node];
        Some(Next {
            node: self.names.node(to),
            question: TraceQuestion {
                source: path.packet.source.to_string(),
                destination: path.packet.destination.to_string(),
                protocol: protocol(path.packet.protocol),
                from: own.address.to_string(),
                vni: net.0,
                backend,
                ..TraceQuestion::default()
            },
        })
    }

    /// Predicts the other node's steps from this node's topology.
    fn guess(&self, path: &PacketPath, next: &Next) -> Hop {
        let mut packet = path.packet;
        if next.question.backend != 0 {
            let dialled = Some(packet.destination.port());
            let known = self.names.backend(next.question.backend, dialled);
            packet.destination = known.unwrap_or(packet.destination);
        }
        let task = self.task(packet.destination.ip());
        Hop {
            node: next.node.clone(),
            verified: false,
            program: "from_overlay".to_owned(),
            packet: shown(&path.packet),
            destination: packet.destination.to_string(),
            steps: Vec::new(),
            verdict: TraceVerdict::Deliver,
            reason: String::new(),
            backend: backend(path.backend),
            message: format!("expected: into {task} as {}", shown(&packet)),
        }
    }

    /// The node that a packet goes to; empty when it goes to none.
    pub(super) fn to(&self, outcome: Outcome) -> String {
        if let Outcome::Node { to, .. } = outcome {
            self.names.node(to)
        } else {
            String::new()
        }
    }

    /// The name of the endpoint or task that has an address.
    fn task(&self, address: IpAddr) -> String {
        let topology = &self.snapshot.topology;
        let endpoint = topology
            .endpoints
            .iter()
            .find(|(_, it)| it.addresses.iter().any(|own| *own == address));
        let name = endpoint.map(|(name, _)| name).or_else(|| {
            let mut tasks = topology.tasks.values();
            let has = |it: &&topology::Task| it.ingress.iter().any(|own| *own == address);
            tasks.find(has)?.endpoints.first()
        });
        let name = name.or_else(|| {
            let mut thin = topology.thin_endpoints.iter();
            let found = thin.find(|(_, thin)| thin.ingress.iter().any(|own| *own == address));
            Some(found?.0)
        });
        name.map_or_else(|| address.to_string(), ToString::to_string)
    }
}

fn backend(id: u32) -> String {
    match id {
        0 => String::new(),
        id => format!("{id:08x}"),
    }
}

/// An address with a port.
fn place(address: IpAddr, port: u16) -> SocketAddr {
    SocketAddr::new(address, port)
}
