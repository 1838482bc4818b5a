//! A probe: a real packet, sent from where a task or a node is, and what the programs make of it.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::{ProbeAnswer, ProbeSent, Sighting, SightingKind, TraceQuestion, Watched};
use dataplane::probe::{Answer, Dial, DialError, DialResult, PacketRole, ProbeFilter};
use dataplane::trace::Packet;

use super::refusal::Refusal;
use super::snapshot::Snapshot;
use super::trace::start::{self, Ends, ends};
use super::trace::{PathFormatter, shown};
use crate::Handle;
use model::chain;

/// Extra tracing time after the reply timeout, for the caller to collect events.
const MARGIN: Duration = Duration::from_secs(3);
/// The longest wait for an answer.
const LONGEST: Duration = Duration::from_secs(30);

fn checked(time: Duration) -> Result<Duration, Refusal> {
    if time.is_zero() || time > LONGEST {
        let most = LONGEST.as_secs();
        let text = format!("the probe timeout must be between 1 ms and {most} seconds");
        return Err(Refusal::Unusable(text));
    }
    Ok(time)
}

pub(crate) async fn watch(
    agent: &Handle,
    question: &TraceQuestion,
    timeout: Duration,
) -> Result<Watched, Refusal> {
    let snapshot = start::snapshot(agent, question).await?;
    let ends = ends(&snapshot, &snapshot.names(agent), question)?;
    let client = ProbeFilter {
        protocol: ends.protocol,
        addresses: ends.own,
        port: ends.port,
        dialled: ends.target,
    };
    let node = snapshot.state.node.to_string();
    if !agent.live.watch(client, checked(timeout)? + MARGIN).await? {
        return Err(Refusal::Busy(format!(
            "node {node} is tracing another probe: try again in a few seconds"
        )));
    }
    Ok(Watched {
        node,
        source: ends.node.to_string(),
    })
}

pub(crate) async fn send(
    agent: &Handle,
    question: &TraceQuestion,
    timeout: Duration,
) -> Result<ProbeSent, Refusal> {
    let snapshot = start::snapshot(agent, question).await?;
    let ends = ends(&snapshot, &snapshot.names(agent), question)?;
    if ends.node != snapshot.state.node {
        return Err(Refusal::Unusable(format!(
            "{} is on node {}, not on {}",
            question.source, ends.node, snapshot.state.node
        )));
    }
    let dial = Dial {
        namespace: ends.namespace.clone(),
        protocol: ends.protocol,
        source: ends.own.map(|[own, _]| own),
        port: ends.port,
        destination: ends.target,
        timeout: checked(timeout)?,
    };
    let sending = tokio::task::spawn_blocking(move || dataplane::probe::send(&dial));
    let sent = sending
        .await
        .map_err(|error| Refusal::Failed(format!("send a probe: {error}")))?
        .map_err(unsent)?;
    Ok(wire_probe(&ends, &sent))
}

fn unsent(error: DialError) -> Refusal {
    match error {
        DialError::PortTaken(_) => Refusal::Busy(error.to_string()),
        DialError::Namespace(_) | DialError::Socket { .. } => {
            Refusal::Failed(format!("send a probe: {}", chain(&error)))
        }
    }
}

fn wire_probe(ends: &Ends, sent: &DialResult) -> ProbeSent {
    let (answer, message) = match &sent.answer {
        Answer::Accepted => (
            ProbeAnswer::Accepted,
            "the connection was accepted, and is closed again".to_owned(),
        ),
        Answer::Datagram(bytes) => (
            ProbeAnswer::Datagram,
            format!("answered by a datagram of {bytes} bytes"),
        ),
        Answer::Refused => (ProbeAnswer::Refused, "refused".to_owned()),
        Answer::Failed(why) => (ProbeAnswer::Failed, format!("the sender was told: {why}")),
        Answer::Timeout => (ProbeAnswer::Silence, "no answer".to_owned()),
    };
    let name = super::names::protocol(ends.protocol);
    let (node, port) = (ends.node.to_string(), ends.port);
    let own = match ends.own {
        Some([own, _]) => SocketAddr::new(own, port).to_string(),
        None => format!("{node}:{port}"),
    };
    ProbeSent {
        packet: format!("{name} {own} -> {}", ends.target),
        destination: ends.target.to_string(),
        node,
        time_us: microseconds(sent.time),
        after_us: u64::try_from(sent.after.as_micros()).unwrap_or(u64::MAX),
        answer,
        message,
    }
}

pub(crate) async fn collect(agent: &Handle) -> Result<Vec<Sighting>, Refusal> {
    let snapshot = Snapshot::of(agent)?;
    let formatter = PathFormatter::new(&snapshot);
    let node = snapshot.state.node.to_string();
    let seen = agent.live.sightings().await?;
    let convert = |seen: &dataplane::probe::TraceEvent| wire_event(&formatter, node.clone(), seen);
    Ok(seen.iter().map(convert).collect())
}

fn wire_event(
    formatter: &PathFormatter<'_>,
    node: String,
    seen: &dataplane::probe::TraceEvent,
) -> Sighting {
    let (verdict, reason, message) = formatter.verdict(seen.outcome, &seen.packet_out);
    let to = formatter.to(seen.outcome);
    Sighting {
        node,
        time_us: microseconds(seen.time),
        program: seen.program.to_owned(),
        interface: seen.interface.clone().unwrap_or_default(),
        kind: match seen.kind {
            PacketRole::Probe => SightingKind::Probe,
            PacketRole::Answer => SightingKind::Answer,
            PacketRole::Error => SightingKind::Error,
            PacketRole::Later => SightingKind::Later,
        },
        packet: packet(seen),
        destination: seen.packet.destination.to_string(),
        verdict,
        reason,
        to,
        message,
    }
}

/// A process that may not dial has no address yet.
fn packet(seen: &dataplane::probe::TraceEvent) -> String {
    let Packet {
        protocol,
        destination,
        ..
    } = seen.packet;
    if seen.program == "socket" {
        return format!("{} -> {destination}", super::names::protocol(protocol));
    }
    shown(&seen.packet)
}

fn microseconds(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}
