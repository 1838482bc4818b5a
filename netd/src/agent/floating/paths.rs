//! A node that cannot reach all backends leaves addresses to one that can.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use dataplane::floating::{answering, is_ping_forbidden};
use gossip::floating::{Claim, Peer, Stance};
use model::ServiceName;
use model::edge::Floating;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::nodes::{Nodes, heirs};
use super::probe::UNHEARD;

/// Interval of a node's pings, each to one other.
const INTERVAL: Duration = Duration::from_secs(1);
/// Lost pings in a row that show a broken path. Gossip finds a dead node sooner.
const LOSSES: u32 = 5;
/// Time for which a side without tasks leaves addresses to the other, which takes them once no machine answers.
const VACANCY: Duration = Duration::from_secs(8);
/// The part of a fault that tells of a broken path.
const NO_ANSWER: &str = "has tasks, and does not answer its pings";

/// A watch of the paths to the nodes with tasks. Gossip keeps a node alive as long as a third one reaches it.
#[derive(Default)]
pub(super) struct Paths {
    /// The nodes whose last ping is lost.
    losses: BTreeMap<IpAddr, Losses>,
    /// Whether any node has ever answered directly: a firewall may drop all pings.
    has_answers: bool,
    /// Whether any has through the tunnel.
    has_tunnel_answers: bool,
    /// Since when all nodes with tasks are lost, and answer no ping.
    stranded: Option<Instant>,
    /// The last pings, and their time.
    pings: Vec<(IpAddr, oneshot::Receiver<Reach>)>,
    sent: Option<Instant>,
    /// The node whose turn it has been.
    turn: Option<IpAddr>,
}

/// The outcome of a ping.
#[derive(Clone, Copy, Default)]
struct Reach {
    /// Whether the node answers at its underlay address.
    is_direct: bool,
    /// Whether it was asked through the tunnel.
    has_tunnel: bool,
    /// Whether it answers there; without one, as `is_direct`.
    is_usable: bool,
}

/// The lost pings in a row of one node.
struct Losses {
    count: u32,
    /// The time at which that has last grown, up to [`LOSSES`].
    since: Instant,
    last: Reach,
}

impl Paths {
    pub(super) const STRANDED: &str = "it reaches no node with tasks";

    pub(super) const fn is_stranded(&self) -> bool {
        self.stranded.is_some()
    }

    /// Pings the live nodes in turn, or the lost ones if only these have tasks, and besides all that have begun to fail.
    pub(super) fn tick(&mut self, nodes: &Nodes<'_>) {
        if self.sent.is_some_and(|it| it.elapsed() < INTERVAL)
            || self.pings.iter().any(|it| it.1.is_empty())
        {
            return;
        }
        for (node, mut pending) in std::mem::take(&mut self.pings) {
            self.note(node, pending.try_recv().unwrap_or_default());
        }
        let lost = nodes.lost_with_all_tasks();
        let is_cut = |it| self.losses.get(it).is_some_and(|it| it.count >= LOSSES);
        let is_stranded = self.has_answers && !lost.is_empty() && lost.iter().all(is_cut);
        self.stranded = is_stranded.then(|| self.stranded.unwrap_or_else(Instant::now));
        let targets = if lost.is_empty() { nodes.alive() } else { lost };
        self.losses.retain(|it, _| targets.contains(it));
        let next = targets.iter().find(|it| Some(**it) > self.turn);
        self.turn = next.or(targets.first()).copied();
        let failing = self.losses.iter().filter(|it| it.1.count < LOSSES);
        let due = BTreeSet::from_iter(failing.map(|it| *it.0).chain(self.turn));
        self.pings = due
            .into_iter()
            .map(|it| (it, ping(it, nodes.tunnel_end(it))))
            .collect();
        self.sent = Some(Instant::now());
    }

    fn note(&mut self, node: IpAddr, last: Reach) {
        self.has_answers |= last.is_direct;
        self.has_tunnel_answers |= last.is_usable;
        let earlier = self.losses.remove(&node);
        if !last.is_usable {
            let count = earlier.as_ref().map_or(1, |it| it.count + 1);
            let since = earlier
                .filter(|_| count > LOSSES)
                .map_or_else(Instant::now, |it| it.since);
            self.losses.insert(node, Losses { count, since, last });
        }
    }

    /// Fails if a node with backends does not answer, and another can hold the address with more backends.
    /// Returns the fault if there is no such node.
    pub(super) fn check(
        &self,
        spec: &Floating,
        nodes: &Nodes<'_>,
        claim: &Claim,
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
        let cut = self.losses.iter().filter(|(_, it)| {
            (self.has_answers || self.has_tunnel_answers && it.last.has_tunnel)
                && it.count >= LOSSES
        });
        let cut = cut
            .filter(|it| nodes.alive().contains(it.0))
            .map(|it| (*it.0, nodes.backends(*it.0, own, is_forwarded), it.1))
            .filter(|it| it.1 > 0)
            .max_by_key(|it| it.1);
        let Some((node, backends, losses)) = cut else {
            return Ok(None);
        };
        // The path is broken for that node, too.
        let has_more = backends > nodes.backends(own, node, |_| true);
        let is_better = |it: &Peer<'_>| {
            let has_same_fault =
                matches!(&it.claim.stance, Stance::Holder(fault) if fault.contains(NO_ANSWER));
            it.offer.is_some()
                && !(has_same_fault && claim.is_holder())
                && (has_more || nodes.underlay(it.name) != Some(node))
        };
        // The others may have the same fault, and find it up to one turn later.
        let turn = INTERVAL.saturating_mul(nodes.alive().len().try_into().unwrap_or(u32::MAX));
        let is_early = claim.is_holder() && losses.since.elapsed() < 2 * INTERVAL + turn;
        let mut fault = format!("{node} {NO_ANSWER}");
        if losses.last.is_direct {
            fault.push_str(" through the tunnel: see `netctl doctor`");
        }
        if !is_early && heirs(peers).any(is_better) {
            return Err(Stance::Unfit(fault));
        }
        Ok(Some(fault))
    }
}

/// A firewall may pass all but VXLAN, or all but pings.
fn ping(node: IpAddr, tunnel_end: Option<IpAddr>) -> oneshot::Receiver<Reach> {
    let (sender, pending) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let answered =
            answering(&Vec::from_iter(tunnel_end.into_iter().chain([node]))).unwrap_or_default();
        let is_direct = answered.contains(&node);
        let is_usable = tunnel_end.map_or(is_direct, |it| {
            answered.contains(&it) || is_direct && is_ping_forbidden(it)
        });
        sender.send(Reach {
            is_direct,
            has_tunnel: tunnel_end.is_some(),
            is_usable,
        })
    });
    pending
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
    use gossip::floating::Offer;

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
