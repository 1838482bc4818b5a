//! A node that cannot reach all backends leaves addresses to one that can.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::floating::{Peer, Stance};
use model::ServiceName;
use model::edge::Floating;
use tokio::time::Instant;

use super::nodes::Nodes;
use super::probe::{Pending, Probe, UNHEARD};

/// Interval of a node's pings, each to one other.
const INTERVAL: Duration = Duration::from_secs(1);
/// Lost pings in a row that show a broken path. Gossip finds a dead node sooner.
const LOSSES: u32 = 5;
/// Time for which a side without tasks leaves addresses to the other, which takes them once no machine answers.
const VACANCY: Duration = Duration::from_secs(8);

/// A watch of the paths to the nodes with tasks. Gossip keeps a node alive as long as a third one reaches it.
#[derive(Default)]
pub(super) struct Paths {
    /// The lost pings in a row, for each node.
    losses: BTreeMap<IpAddr, u32>,
    /// Whether any node has ever answered: a firewall may drop all pings.
    has_answers: bool,
    /// Since when all nodes with tasks are lost, and answer no ping.
    stranded: Option<Instant>,
    /// The last ping, with its node and time.
    ping: Option<(Pending, IpAddr, Instant)>,
}

impl Paths {
    pub(super) const STRANDED: &str = "it reaches no node with tasks";

    pub(super) const fn is_stranded(&self) -> bool {
        self.stranded.is_some()
    }

    /// Pings the live nodes in turn, or the lost ones if only these have tasks, and stays with one that has begun to fail.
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
        let lost = nodes.lost_with_all_tasks();
        let is_cut = |it| self.losses.get(it).is_some_and(|it| *it >= LOSSES);
        let is_stranded = self.has_answers && !lost.is_empty() && lost.iter().all(is_cut);
        self.stranded = is_stranded.then(|| self.stranded.unwrap_or_else(Instant::now));
        let targets = if lost.is_empty() { nodes.alive() } else { lost };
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

    /// Fails if a node with backends does not answer, and another can hold the address with more backends.
    /// Returns the fault if there is no such node.
    pub(super) fn check(
        &self,
        spec: &Floating,
        nodes: &Nodes<'_>,
        peers: &[Peer<'_>],
    ) -> Result<Option<String>, Stance> {
        if let Some(since) = self.stranded.filter(|_| peers.iter().any(may_take)) {
            let fault = Self::STRANDED.to_owned();
            return if since.elapsed() < VACANCY {
                Err(Stance::Unfit(fault))
            } else {
                Ok(Some(fault))
            };
        }
        let Some(own) = nodes.underlay(nodes.name) else {
            return Ok(None);
        };
        let is_forwarded = |name: &ServiceName| {
            spec.places
                .get(name.as_str())
                .is_some_and(|it| it.as_ref().is_none_or(|it| !it.is_empty()))
        };
        let cut = self
            .losses
            .iter()
            .filter(|(_, count)| self.has_answers && **count >= LOSSES);
        let cut = cut
            .filter(|it| nodes.alive().contains(it.0))
            .map(|it| (*it.0, nodes.backends(*it.0, own, is_forwarded)))
            .filter(|it| it.1 > 0)
            .max_by_key(|it| it.1);
        let Some((node, backends)) = cut else {
            return Ok(None);
        };
        // The path is broken for that node, too.
        let has_more = backends > nodes.backends(own, node, |_| true);
        let is_heir = |it: &Peer<'_>| {
            it.is_alive
                && (it.claim.is_holder() || it.claim.stance == Stance::Standby)
                && it.offer.is_some()
                && (has_more || nodes.underlay(it.name) != Some(node))
        };
        let fault = format!("{node} has tasks, and does not answer its pings");
        if peers.iter().any(is_heir) {
            return Err(Stance::Unfit(fault));
        }
        Ok(Some(fault))
    }
}

/// Whether a lost node with tasks takes a vacant address. After a loss in one direction, its last claim may be that of a failed attempt.
fn may_take(peer: &Peer<'_>) -> bool {
    let is_unfit = matches!(&peer.claim.stance, Stance::Unfit(reason) if reason != UNHEARD);
    !peer.is_alive
        && !is_unfit
        && !peer.claim.is_holder()
        && peer.offer.is_some_and(|it| it.has_tasks)
}

#[cfg(test)]
mod tests {
    use gossip::floating::{Claim, Offer};

    use super::*;

    #[test]
    fn a_lost_node_that_has_tried_to_take_an_address_may_still_take_it() {
        let offer = Offer {
            has_tasks: true,
            ..Offer::default()
        };
        for (stance, expected) in [
            (Stance::Standby, true),
            (Stance::Unfit(UNHEARD.to_owned()), true),
            (Stance::Conflict("the holder".to_owned()), true),
            (Stance::Unfit(Floating::DRAINED.to_owned()), false),
        ] {
            let (name, claim) = (&"n2".parse().unwrap(), Claim { term: 1, stance });
            let peer = Peer {
                name,
                is_alive: false,
                claim,
                offer: Some(&offer),
            };
            assert_eq!(may_take(&peer), expected, "{peer:?}");
        }
    }
}
