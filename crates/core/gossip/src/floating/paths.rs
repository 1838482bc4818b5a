//! A node that cannot reach all backends leaves addresses to a node that can.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::edge::Floating;

use super::effect::{Effect, Effects};
use super::input::Echoes;
use super::nodes::{Nodes, successors};
use super::probe::{STRANDED, UNHEARD};
use super::{Claim, Peer, Stance};

/// Interval of a node's pings, each to one other node.
const INTERVAL: Duration = Duration::from_secs(1);
/// Lost pings in a row that show a broken path. Gossip finds a dead node sooner.
const LOSSES: u32 = 5;
/// Time for which a side without tasks leaves addresses to the other, which takes them once no machine answers.
const VACANCY: Duration = Duration::from_secs(8);
/// The part of a fault that tells of a broken path.
const NO_ANSWER: &str = "has tasks, and does not answer its pings";

/// A watch of the paths to the nodes with tasks. Gossip keeps a node alive as long as a third one reaches it.
#[derive(Debug, Default)]
pub(super) struct Paths {
    /// The nodes whose last ping is lost.
    losses: BTreeMap<IpAddr, Losses>,
    /// Whether any node has ever answered directly: a firewall may drop all pings.
    has_answers: bool,
    /// Whether any node has answered through the tunnel.
    has_tunnel_answers: bool,
    /// Since when all nodes with tasks are lost, and answer no ping.
    stranded: Option<Instant>,
    /// The last pings, by their targets.
    pings: BTreeMap<IpAddr, Ping>,
    /// The time of those pings.
    sent: Option<Instant>,
    /// The node whose turn it has been.
    turn: Option<IpAddr>,
}

#[derive(Debug)]
struct Ping {
    /// Whether the node is asked through the tunnel, too. A firewall may pass all but VXLAN, or all but pings.
    has_tunnel: bool,
    echoes: Option<Echoes>,
}

/// The lost pings in a row of one node.
#[derive(Debug)]
struct Losses {
    count: u32,
    /// The time at which the count has last grown, up to [`LOSSES`].
    since: Instant,
    /// Whether the last ping went through the tunnel.
    has_tunnel: bool,
    /// Whether the node has answered at its underlay address then.
    is_direct: bool,
}

impl Paths {
    pub(super) const fn is_stranded(&self) -> bool {
        self.stranded.is_some()
    }

    pub(super) fn handle_echoes(&mut self, node: IpAddr, echoes: Echoes) {
        if let Some(ping) = self.pings.get_mut(&node) {
            ping.echoes = Some(echoes);
        }
    }

    /// Pings the live nodes in turn, or the lost ones if only these have tasks, and besides all that have begun to fail.
    pub(super) fn tick(&mut self, nodes: &Nodes<'_>, effects: &mut Effects, now: Instant) {
        if self.sent.is_some_and(|sent| now < sent + INTERVAL)
            || self.pings.values().any(|ping| ping.echoes.is_none())
        {
            return;
        }
        for (node, ping) in take(&mut self.pings) {
            self.note(node, &ping, now);
        }
        let lost = nodes.lost_with_all_tasks();
        let is_cut = |node| self.losses.get(node).is_some_and(Losses::is_cut);
        let is_stranded = self.has_answers && !lost.is_empty() && lost.iter().all(is_cut);
        self.stranded = is_stranded.then(|| self.stranded.unwrap_or(now));
        let targets = if lost.is_empty() { nodes.alive() } else { lost };
        self.losses.retain(|node, _| targets.contains(node));
        let next = targets.iter().find(|node| Some(**node) > self.turn);
        self.turn = next.or(targets.first()).copied();
        let failing = self.losses.iter().filter(|(_, losses)| !losses.is_cut());
        for node in BTreeSet::from_iter(failing.map(|(node, _)| *node).chain(self.turn)) {
            let tunnel_end = nodes.tunnel_end(node);
            effects.push(Effect::PingNode { node, tunnel_end });
            let ping = Ping {
                has_tunnel: tunnel_end.is_some(),
                echoes: None,
            };
            self.pings.insert(node, ping);
        }
        self.sent = Some(now);
    }

    fn note(&mut self, node: IpAddr, ping: &Ping, now: Instant) {
        let echoes = ping.echoes.unwrap_or_default();
        let is_usable =
            echoes.is_tunnelled || echoes.is_direct && (!ping.has_tunnel || echoes.is_forbidden);
        self.has_answers |= echoes.is_direct;
        self.has_tunnel_answers |= is_usable;
        let earlier = self.losses.remove(&node);
        if !is_usable {
            let losses = Losses {
                count: earlier.as_ref().map_or(1, |earlier| earlier.count + 1),
                since: earlier
                    .filter(Losses::is_cut)
                    .map_or(now, |earlier| earlier.since),
                has_tunnel: ping.has_tunnel,
                is_direct: echoes.is_direct,
            };
            self.losses.insert(node, losses);
        }
    }

    /// Fails if a node with backends does not answer, and another node can hold the address with more backends.
    /// Returns the fault if there is no such node.
    pub(super) fn check(
        &self,
        spec: &Floating,
        nodes: &Nodes<'_>,
        (claim, peers): (&Claim, &[Peer<'_>]),
        now: Instant,
    ) -> Result<Option<String>, Stance> {
        if let Some(since) = self.stranded.filter(|_| peers.iter().any(may_take)) {
            return if now < since + VACANCY {
                Err(Stance::Unfit(STRANDED.to_owned()))
            } else {
                Ok(Some(STRANDED.to_owned()))
            };
        }
        let Some(own) = nodes.underlay(nodes.name) else {
            return Ok(None);
        };
        let is_forwarded = |name: &str| spec.may_forward(name);
        let cut = self.losses.iter().filter(|(node, losses)| {
            losses.is_cut()
                && (self.has_answers || self.has_tunnel_answers && losses.has_tunnel)
                && nodes.alive().contains(node)
        });
        let worst = cut
            .map(|(node, losses)| (*node, nodes.backends(*node, own, is_forwarded), losses))
            .filter(|(_, backends, _)| *backends > 0)
            .max_by_key(|(_, backends, _)| *backends);
        let Some((node, backends, losses)) = worst else {
            return Ok(None);
        };
        // The path is broken for that node, too.
        let has_more = backends > nodes.backends(own, node, |_| true);
        let is_better = |peer: &Peer<'_>| {
            let has_same_fault =
                matches!(&peer.claim.stance, Stance::Holder(fault) if fault.contains(NO_ANSWER));
            peer.offer.is_some()
                && !(has_same_fault && claim.is_holder())
                && (has_more || nodes.underlay(peer.name) != Some(node))
        };
        // The others may have the same fault, and find it up to one turn later.
        let turn = INTERVAL.saturating_mul(nodes.alive().len().try_into().unwrap_or(u32::MAX));
        let is_early = claim.is_holder() && now < losses.since + 2 * INTERVAL + turn;
        let mut fault = format!("{node} {NO_ANSWER}");
        if losses.is_direct {
            fault.push_str(" through the tunnel: see `netctl doctor`");
        }
        if !is_early && successors(peers).any(is_better) {
            return Err(Stance::Unfit(fault));
        }
        Ok(Some(fault))
    }
}

impl Losses {
    const fn is_cut(&self) -> bool {
        self.count >= LOSSES
    }
}

/// Whether a lost node with tasks takes a vacant address. After a loss in one direction, its last claim may be that of a failed attempt.
fn may_take(peer: &Peer<'_>) -> bool {
    let is_unfit = matches!(&peer.claim.stance, Stance::Unfit(reason) if reason != UNHEARD);
    !peer.is_alive
        && !is_unfit
        && !peer.claim.is_holder()
        && peer.offer.is_some_and(|offer| offer.has_tasks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::floating::Offer;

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
