//! A node that cannot reach all backends leaves addresses to one that can.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::floating::{Peer, Stance};
use model::edge::HostPort;
use tokio::time::Instant;

use super::nodes::Nodes;
use super::probe::{Pending, Probe};

/// Interval of a node's pings, each to one other.
const INTERVAL: Duration = Duration::from_secs(1);
/// Lost pings in a row that show a broken path. Gossip finds a dead node sooner.
const LOSSES: u32 = 5;

/// A watch of the paths to the nodes with tasks. Gossip keeps a node alive as long as a third one reaches it.
#[derive(Default)]
pub(super) struct Paths {
    /// The lost pings in a row, for each node.
    losses: BTreeMap<IpAddr, u32>,
    /// Whether any node has ever answered: a firewall may drop all pings.
    has_answers: bool,
    /// The last ping, with its node and time.
    ping: Option<(Pending, IpAddr, Instant)>,
}

impl Paths {
    /// Pings the live nodes in turn, and stays with one that has begun to fail.
    pub(super) fn tick(&mut self, nodes: &Nodes<'_>) {
        if self
            .ping
            .as_ref()
            .is_some_and(|(pending, _, sent)| sent.elapsed() < INTERVAL || pending.is_empty())
        {
            return;
        }
        let last = self.ping.take().map(|(mut pending, node, _)| {
            if pending.try_recv() == Ok(Ok(())) {
                self.has_answers = true;
                self.losses.remove(&node);
            } else {
                *self.losses.entry(node).or_default() += 1;
            }
            node
        });
        let targets = nodes.alive();
        self.losses.retain(|it, _| targets.contains(it));
        let next = targets
            .iter()
            .find(|it| Some(**it) > last)
            .or(targets.first())
            .copied();
        self.ping = last
            .filter(|it| self.losses.get(it).is_some_and(|it| *it < LOSSES))
            .or(next)
            .map(|node| {
                let probe = Probe {
                    needed: Some(vec![node]),
                    ..Probe::default()
                };
                (probe.start(node, Arc::default()), node, Instant::now())
            });
    }

    /// Fails if a node with tasks does not answer, and another can hold the address without the loss of a port or a backend.
    pub(super) fn check(
        &self,
        ports: &[HostPort],
        nodes: &Nodes<'_>,
        peers: &[Peer<'_>],
    ) -> Result<(), Stance> {
        let mut cut = self
            .losses
            .iter()
            .filter(|(_, count)| self.has_answers && **count >= LOSSES)
            .map(|it| *it.0);
        let Some((node, own)) = cut
            .find(|it| nodes.with_tasks().contains(it))
            .zip(nodes.offer)
        else {
            return Ok(());
        };
        let is_heir = |it: &Peer<'_>| {
            it.is_alive
                && (it.claim.is_holder() || it.claim.stance == Stance::Standby)
                && it
                    .offer
                    .is_some_and(|it| it.serves(ports) >= own.serves(ports))
                && !(own.has_tasks && nodes.underlay(it.name) == Some(node))
        };
        if peers.iter().any(is_heir) {
            Err(Stance::Unfit(format!(
                "{node} has tasks, and does not answer its pings"
            )))
        } else {
            Ok(())
        }
    }
}
