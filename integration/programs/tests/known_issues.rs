//! Regression tests for bugs in other data planes, packet by packet. The numbers are those of the
//! projects' issues.
//!
//! | theme | issues | test |
//! |---|---|---|
//! | errors that end at the translation | cilium 12968, 34380, 47755, 48291; calico 8854 | `errors`; random errors in every lane |
//! | errors that quote eight octets of TCP | katran 159 | [`icmp_error_with_eight_octets_is_translated`] |
//! | too big from an address that nobody knows | calico 4439, 10640; cilium 21262, 33844 | `errors` |
//! | one client, one port, two ways to one backend | felix 2983; cilium 16826, 23604, 33723 | `collisions`, [`colliding_connections_are_separated`] |
//! | strays that leave phantom flows | cilium 3239, 8740, 12686, 24551, 47425 | [`packets_without_a_connection_open_no_flow`] |
//! | ports that are used again by another frontend | cilium 18632, 20407 | [`reused_client_port_belongs_to_the_new_frontend`] |
//! | a task that dials itself | cilium 7150, 13420, 26733, 35371, 42460 | `reachability` |
//! | segments and checksums left to devices | calico 7040, 9433, 11252, 11627; cilium 15485, 26300; moby 41775 | `offloads`; the padding of every "too big" |
//! | fragments | calico 8821 | `reachability` (datagrams of 3,000 bytes); random pieces in every lane |
//! | the client's address | moby 25526, 26625, 27143 | `reachability` |

use anyhow::{Context, Result, ensure};
use integration::testrun::{FlowTable, Packet, Program};

use crate::connection::{
    ACK, ConnectionKind, FIN, Node, RST, SYN, SYN_ACK, Side, for_every_kind, from_the_mesh,
};
use crate::oracle::flows::REVERSE;
use crate::packet_builder::PacketBuilder;
use crate::random_state::{NODES, OUTSIDE, pair};

const TCP: u8 = 6;
const UDP: u8 = 17;

#[test]
fn packets_without_a_connection_open_no_flow() -> Result<()> {
    for_every_kind("strays", TCP, |node, kind| {
        for flags in [FIN, RST, 0x14] {
            node.try_send(&kind.client, TCP, flags)?;
            for table in [FlowTable::Established, FlowTable::HalfOpen] {
                let flows = node.kernel.tables.flows(table)?;
                ensure!(flows.is_empty(), "flags {flags:#x} left {flows:?}");
            }
        }
        Ok(())
    })
}

/// A client's packet through the mesh to the local backend, from a frontend of node `node`.
fn arrival(family: usize, node: u8) -> Side {
    let base = 4 * u32::try_from(family).unwrap();
    let client = (pair(OUTSIDE, 1)[family], 1000);
    from_the_mesh(base + 3, client, (pair(NODES, node)[family], 81))
}

/// Whether the client's packets arrive through another node.
fn is_arrival(kind: &ConnectionKind) -> bool {
    kind.client.program == Program::FromOverlay
}

#[test]
fn reused_client_port_belongs_to_the_new_frontend() -> Result<()> {
    for_every_kind("again", TCP, |node, kind| {
        if !is_arrival(kind) {
            return Ok(());
        }
        let family = usize::from(!kind.client.from.0.is_v4());
        let (one, other) = (arrival(family, 11), arrival(family, 12));
        for client in [&one, &other] {
            // The source of the answers is checked with the rest of the frame.
            node.send(client, TCP, SYN)?;
            node.send(&kind.server, TCP, SYN_ACK)?;
            node.send(client, TCP, FIN)?;
            node.send(&kind.server, TCP, FIN)?;
        }
        let opening = node.kernel.tables.flows(FlowTable::HalfOpen)?;
        let flow = opening.values().next().context("a flow")?;
        ensure!(flow.peer == other.to.0 && opening.len() == 1, "{opening:?}");
        Ok(())
    })
}

#[test]
fn late_packets_belong_to_no_connection() -> Result<()> {
    for_every_kind("late", TCP, |node, kind| {
        node.send(&kind.client, TCP, SYN)?;
        node.send(&kind.server, TCP, SYN_ACK)?;
        node.send(&kind.client, TCP, FIN)?;
        node.send(&kind.server, TCP, FIN)?;
        // The last acknowledgement, and a packet that was delayed for very long.
        node.send(&kind.client, TCP, ACK)?;
        node.rest(13)?;
        node.try_send(&kind.client, TCP, ACK)?;
        Ok(())
    })
}

#[test]
fn colliding_connections_are_separated() -> Result<()> {
    for_every_kind("apart", TCP, |node, kind| {
        if !is_arrival(kind) {
            return Ok(());
        }
        let family = usize::from(!kind.client.from.0.is_v4());
        let (one, other) = (arrival(family, 11), arrival(family, 12));
        node.send(&one, TCP, SYN)?;
        node.send(&kind.server, TCP, SYN_ACK)?;
        let became = node.try_send(&other, TCP, SYN)?;
        ensure!(became == "sent renumbered", "the second is {became}");
        let opening = node.kernel.tables.flows(FlowTable::HalfOpen)?;
        let (key, _) = opening
            .iter()
            .find(|(key, _)| key.side == REVERSE)
            .context("no second flow")?;
        let second = Side {
            to: (key.client, key.client_port),
            ..kind.server
        };
        node.send(&second, TCP, SYN_ACK)?;
        for _ in 0..3 {
            node.send(&one, TCP, ACK)?;
            node.send(&kind.server, TCP, ACK)?;
            ensure!(
                node.try_send(&other, TCP, ACK)? == "sent renumbered",
                "lost"
            );
            node.send(&second, TCP, ACK)?;
        }
        node.send(&one, TCP, FIN)?;
        node.send(&kind.server, TCP, FIN)?;
        // The first connection has ended; the second one keeps its port.
        ensure!(
            node.try_send(&other, TCP, ACK)? == "sent renumbered",
            "lost"
        );
        node.send(&second, TCP, ACK)
    })
}

#[test]
fn icmp_error_with_eight_octets_is_translated() -> Result<()> {
    for protocol in [TCP, UDP] {
        for_every_kind("eight", protocol, |node, kind| {
            let (client, server) = (&kind.client, &kind.server);
            node.send(client, protocol, SYN)?;
            node.send(server, protocol, SYN_ACK)?;
            // From each end, about a packet of the other.
            for side in [client, server] {
                let became = node.complain(side, protocol)?;
                ensure!(
                    became == "sent an error" || became == "sent as it was",
                    "{became}"
                );
            }
            Ok(())
        })?;
    }
    Ok(())
}

impl Node {
    /// Sends an ICMP error about a packet received by this end, quoting eight octets of its
    /// transport header. No flow may change.
    fn complain(&mut self, side: &Side, protocol: u8) -> Result<&'static str> {
        let quoted = PacketBuilder::new(side.to, side.from, protocol).frame();
        let is_v4 = side.from.0.is_v4();
        let header = if is_v4 { 20 } else { 40 };
        let mut error =
            PacketBuilder::new((side.from.0, 0), (side.to.0, 0), if is_v4 { 1 } else { 58 });
        error.kind = if is_v4 { 3 } else { 1 };
        error.payload = quoted[14..14 + header + 8].to_vec();
        error.link = side.link.unwrap_or(error.link);
        let packet = Packet {
            frame: error.frame(),
            ifindex: side.ifindex,
            origin: side.origin,
            ..Packet::default()
        };
        self.pass_unnoticed(side, &packet)
    }
}
