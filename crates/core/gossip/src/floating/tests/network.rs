//! The modelled network: faults of single paths, the failure detector, the spread of records, and answers to probes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use super::world::World;
use crate::floating::{Answer, Input, Question};
use crate::{Liveness, Presence};

/// A kind of traffic that a fault can drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Traffic {
    Gossip,
    Ping,
    Tunnel,
    /// ARP on the link of the address.
    Arp,
}

/// All traffic but ARP, as a firewall drops it.
pub(super) const IP: &[Traffic] = &[Traffic::Gossip, Traffic::Ping, Traffic::Tunnel];
pub(super) const ALL: &[Traffic] = &[
    Traffic::Gossip,
    Traffic::Ping,
    Traffic::Tunnel,
    Traffic::Arp,
];
/// The index of the machine on the link through which clients come.
pub(super) const ROUTER: usize = 99;
pub(super) const ROUTER_ADDRESS: [u8; 4] = [198, 51, 100, 100];
/// The failure detector declares a node dead after this many milliseconds, and up to 500 more.
const DETECTION_MS: usize = 1300;

impl World {
    /// Drops traffic in one direction.
    pub(super) fn drop_from(&mut self, from: usize, to: usize, kinds: &[Traffic]) {
        self.cuts.extend(kinds.iter().map(|kind| (from, to, *kind)));
    }

    /// Drops the traffic from all other nodes to one.
    pub(super) fn deafen(&mut self, node: usize, kinds: &[Traffic]) {
        for other in self.others(node) {
            self.drop_from(other, node, kinds);
        }
    }

    /// Drops the traffic between some nodes and the others. Clients still reach all.
    pub(super) fn partition(&mut self, side: &[usize], kinds: &[Traffic]) {
        for other in (0..self.machines.len()).filter(|node| !side.contains(node)) {
            for node in side {
                self.drop_from(*node, other, kinds);
                self.drop_from(other, *node, kinds);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
    }

    pub(super) fn others(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.machines.len()).filter(move |other| *other != node)
    }

    pub(super) fn passes(&self, from: usize, to: usize, kind: Traffic) -> bool {
        let is_up = |node: usize| {
            let machine = self.machines.get(node);
            machine.is_none_or(|machine| machine.has_power && machine.has_carrier)
        };
        is_up(from) && is_up(to) && !self.cuts.contains(&(from, to, kind))
    }

    pub(super) fn answers(&self, asking: usize, asked: usize, kind: Traffic) -> bool {
        self.passes(asking, asked, kind) && self.passes(asked, asking, kind)
    }

    fn gossips_with(&self, node: usize, other: usize) -> bool {
        self.machines[other].daemon.is_some() && self.answers(node, other, Traffic::Gossip)
    }

    /// The nodes that one hears of, also through others.
    fn component(&self, node: usize) -> BTreeSet<usize> {
        let (mut found, mut next) = (BTreeSet::from([node]), vec![node]);
        while let Some(near) = next.pop() {
            let reached = self
                .others(near)
                .filter(|other| self.gossips_with(near, *other));
            next.extend(reached.filter(|other| found.insert(*other)));
        }
        found
    }

    /// One round of gossip at a node that runs netd.
    pub(super) fn gossip(&mut self, node: usize) {
        let (now, component) = (self.now, self.component(node));
        let mut has_changed = false;
        for other in self.others(node) {
            let is_heard = component.contains(&other);
            // After a loss in one direction, records still arrive until their sender gives this node up.
            let sender = self.machines[other].daemon.as_ref().filter(|sender| {
                (is_heard || sender.deadlines.contains_key(&node))
                    && self.passes(other, node, Traffic::Gossip)
            });
            let tables = sender.map(|sender| sender.tables.clone());
            let tables = tables.filter(|_| !self.rng.once_in(3));
            let silence = DETECTION_MS + self.rng.below(500);
            let name = self.machines[other].name.clone();
            let daemon = self.machines[node].daemon.as_mut().unwrap();
            for (owner, table) in tables.iter().flat_map(|tables| tables.iter()) {
                let known = daemon.tables.get(owner);
                if known.is_none_or(|known| known.version() < table.version()) {
                    daemon.tables.insert(owner.clone(), table.clone());
                    has_changed = true;
                }
            }
            let presence = if is_heard {
                let deadline = now + Duration::from_millis(silence as u64);
                let earlier = daemon.deadlines.insert(other, deadline);
                earlier.is_none().then_some(Presence::Alive)
            } else if daemon.deadlines.get(&other).is_some_and(|end| now >= *end) {
                daemon.deadlines.remove(&other);
                Some(Presence::Dead)
            } else {
                None
            };
            if let Some(presence) = presence {
                let since = now;
                daemon.liveness.insert(name, Liveness { presence, since });
                has_changed = true;
            }
        }
        if has_changed {
            let members = self.machines[node].daemon.as_ref().unwrap().members();
            self.handle(node, Input::Gossip(Some(members)));
        }
    }

    pub(super) fn node_at(&self, address: IpAddr) -> Option<usize> {
        let mut machines = self.machines.iter();
        machines.position(|node| [node.underlay(), node.public()].contains(&address))
    }

    /// Another machine that answers a node for the floating address, in words.
    pub(super) fn owner(&self, node: usize, kind: Traffic) -> Option<String> {
        let mut holders = self.holders().into_iter();
        let holder = holders.find(|other| *other != node && self.answers(node, *other, kind));
        let stranger = self.has_stranger.then(|| "a stranger".to_owned());
        holder.map(|holder| format!("n{holder}")).or(stranger)
    }

    /// The answer to a question, and the milliseconds that it takes.
    pub(super) fn ask(&self, node: usize, question: &Question) -> (Answer, u64) {
        let (is_answered, patience) = match question {
            Question::Members => {
                let alive = &self.machines[node].daemon.as_ref().unwrap().deadlines;
                let mut members = alive.keys();
                let is_heard = members.any(|other| self.gossips_with(node, *other));
                (alive.is_empty() || is_heard, 500)
            }
            Question::Ping(targets) => {
                let answers = |target: &IpAddr| match self.node_at(*target) {
                    Some(other) => self.answers(node, other, Traffic::Ping),
                    None => self.owner(node, Traffic::Ping).is_some(),
                };
                (targets.iter().any(answers), 1000)
            }
            Question::Owner(_) => match self.owner(node, Traffic::Arp) {
                Some(owner) => return (Answer::ReplyFrom(owner), 1),
                None => (false, 450),
            },
        };
        if is_answered {
            (Answer::Reply, 1)
        } else {
            (Answer::Silence, patience)
        }
    }
}
