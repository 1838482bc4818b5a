//! Interleaves the packets of many connections through one node: a model of each connection
//! predicts its state, which the other connections must not affect.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use integration::can_make_labs;

use crate::connection::{
    ACK, ConnectionKind, FIN, Node, RST, SYN, SYN_ACK, TCP, UDP, connection_kinds,
};
use crate::rng::Rng;
use crate::runner::{self, Namespace};

/// Number of connections of each type, address family and protocol.
const EACH: u16 = 2;
/// Number of steps between two comparisons of all load counters.
const ROUND: usize = 50;

/// State of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// Closed.
    #[default]
    Over,
    /// Opened by the client, without an answer yet.
    Opening,
    /// Established; whether the client and the server have finished sending.
    Live { done: [bool; 2] },
}

/// The sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Client,
    Server,
}

struct Connection {
    kind: ConnectionKind,
    state: State,
}

impl Connection {
    /// A packet that one of the ends may send in this state.
    fn event(&self, rng: &mut Rng) -> (End, u8) {
        let tcp = self.kind.protocol == TCP;
        match self.state {
            State::Over => (End::Client, if tcp { SYN } else { 0 }),
            State::Opening if !tcp => rng.of(&[(End::Client, 0), (End::Server, 0)]),
            State::Opening => rng.of(&[
                (End::Client, SYN),
                (End::Server, SYN_ACK),
                (End::Server, SYN_ACK),
                (End::Server, RST),
                (End::Client, RST),
            ]),
            State::Live { .. } => {
                let end = rng.of(&[End::Client, End::Server]);
                let flags = match rng.below(10) {
                    _ if !tcp => 0,
                    0 => RST,
                    1 | 2 => FIN,
                    _ => ACK,
                };
                (end, flags)
            }
        }
    }

    /// Updates the state after a packet.
    fn follow(&mut self, (end, flags): (End, u8)) {
        self.state = match self.state {
            _ if flags == RST => State::Over,
            State::Over => State::Opening,
            State::Opening if end == End::Server => State::Live { done: [false; 2] },
            State::Opening => State::Opening,
            State::Live { mut done } => {
                done[usize::from(end == End::Server)] |= flags == FIN;
                if done == [true; 2] {
                    State::Over
                } else {
                    State::Live { done }
                }
            }
        };
    }
}

/// Connections of every type with distinct client ports, so that they never collide at a backend.
fn connections() -> Vec<Connection> {
    let mut connections = Vec::new();
    for family in [0, 1] {
        for protocol in [TCP, UDP] {
            for _ in 0..EACH {
                for mut kind in connection_kinds(family, protocol) {
                    let port = 1000 + u16::try_from(connections.len()).unwrap();
                    kind.client.from.1 = port;
                    kind.server.to.1 = port;
                    connections.push(Connection {
                        kind,
                        state: State::Over,
                    });
                }
            }
        }
    }
    connections
}

/// Checks the load counters of each backend against the models.
fn is_counted(node: &Node, connections: &[Connection]) -> Result<()> {
    let mut live: BTreeMap<u32, u64> = BTreeMap::new();
    for connection in connections {
        let lives = matches!(connection.state, State::Live { .. });
        let counts = lives && connection.kind.is_counted();
        *live.entry(connection.kind.backend).or_default() += u64::from(counts);
    }
    for (backend, live) in live {
        let (opened, closed) = node.load(backend)?;
        ensure!(
            opened.wrapping_sub(closed) == live,
            "backend {backend} has opened {opened} and closed {closed}, {live} live"
        );
    }
    Ok(())
}

fn explore(node: &mut Node, seed: u64, steps: usize) -> Result<()> {
    let mut rng = Rng::new(seed);
    let mut connections = connections();
    node.clear()?;
    for step in 0..steps {
        let index = rng.below(connections.len());
        let connection = &mut connections[index];
        let event = connection.event(&mut rng);
        let side = match event.0 {
            End::Client => &connection.kind.client,
            End::Server => &connection.kind.server,
        };
        node.send(side, connection.kind.protocol, event.1)
            .with_context(|| format!("step {step}, {index}: {:?} {event:?}", connection.state))?;
        connection.follow(event);
        if step % ROUND == 0 {
            is_counted(node, &connections).with_context(|| format!("after step {step}"))?;
        }
    }
    is_counted(node, &connections)
}

#[test]
fn interleaved_connections_are_independent() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let (first, packets) = runner::extent()?;
    let steps = 500;
    Namespace::new("order")?.inside(|| {
        let mut node = Node::new()?;
        for seed in first..first + u64::try_from(packets / 50 / steps)?.max(1) {
            runner::definite(|| explore(&mut node, seed, steps))
                .with_context(|| format!("NETD_TEST_SEED={seed}"))?;
        }
        Ok(())
    })
}
