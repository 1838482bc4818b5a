//! A network without delays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::NodeName;

use super::SECOND;
use crate::message::{self, Part};
use crate::{Body, Confirmers, Effect, Gossip, Settings, Ticket};

/// Nodes whose messages arrive at once, and which apply changes at once.
pub(super) struct Net {
    pub(super) now: Instant,
    pub(super) nodes: BTreeMap<NodeName, Gossip>,
    /// Isolated nodes.
    pub(super) deaf: BTreeSet<NodeName>,
    /// All sent messages and other effects.
    pub(super) sent: Vec<Vec<u8>>,
    pub(super) effects: Vec<Effect>,
}

impl Net {
    /// Nodes that know each other, and have for a while.
    pub(super) fn new(names: &[&str]) -> Self {
        let mut net = Self {
            #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
            now: Instant::now(),
            nodes: BTreeMap::new(),
            deaf: BTreeSet::new(),
            sent: Vec::new(),
            effects: Vec::new(),
        };
        names.iter().for_each(|node| net.join(node, &[]));
        net.run(2 * SECOND);
        net.sent.clear();
        net.effects.clear();
        net
    }

    /// Adds a node that publishes records, and which all others find at once.
    pub(super) fn join(&mut self, node: &str, records: &[(&str, &str)]) {
        let name = name(node);
        let seed = self.nodes.len() as u64;
        let mut gossip = Gossip::new(Settings::new(name.clone(), seed), self.now);
        gossip.write(changes(records), self.now).unwrap();
        for (other, peer) in &mut self.nodes {
            peer.member_down(&name, self.now);
            peer.member_up(name.clone(), self.now);
            gossip.member_up(other.clone(), self.now);
        }
        self.nodes.insert(name, gossip);
        self.deliver();
    }

    /// Has a node leave, of which one other member is told. The others consider it dead.
    pub(super) fn leave(&mut self, node: &str, hears: &str) {
        let left = self.nodes.remove(&name(node)).unwrap();
        for (other, peer) in &mut self.nodes {
            if *other == name(hears) {
                peer.member_left(&name(node), left.life(), self.now);
            } else {
                peer.member_down(&name(node), self.now);
            }
        }
    }

    pub(super) fn node(&mut self, node: &str) -> &mut Gossip {
        self.nodes.get_mut(&name(node)).unwrap()
    }

    pub(super) fn write(&mut self, node: &str, records: &[(&str, &str)]) {
        let now = self.now;
        self.node(node).write(changes(records), now).unwrap();
        self.deliver();
    }

    pub(super) fn write_and_ask(&mut self, node: &str, records: &[(&str, &str)]) -> Ticket {
        self.write_and_ask_some(node, records, Confirmers::All)
    }

    pub(super) fn write_and_ask_some(
        &mut self,
        node: &str,
        records: &[(&str, &str)],
        confirmers: Confirmers,
    ) -> Ticket {
        let now = self.now;
        let ticket = self
            .node(node)
            .write_and_ask(changes(records), confirmers, now);
        self.deliver();
        ticket.unwrap()
    }

    pub(super) fn get(&mut self, node: &str, owner: &str, key: &str) -> Option<Body> {
        self.node(node)
            .snapshot()
            .get(&name(owner))?
            .get(key)
            .cloned()
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.nodes.values().filter_map(Gossip::poll_timeout).min() {
            if due > end {
                break;
            }
            self.now = due.max(self.now);
            let due = self
                .nodes
                .values_mut()
                .filter(|node| node.poll_timeout() <= Some(due));
            due.for_each(|node| node.handle_timeout(self.now));
            self.deliver();
        }
        self.now = end;
    }

    /// Executes effects until there are none left.
    pub(super) fn deliver(&mut self) {
        while let Some((node, effect)) = self.effect() {
            match effect {
                Effect::Send { to, message, .. } => {
                    self.sent.push(message.clone());
                    let deaf = self.deaf.contains(&to);
                    if let Some(to) = self.nodes.get_mut(&to).filter(|_| !deaf) {
                        to.handle_message(&message, self.now).unwrap();
                    }
                }
                Effect::Changed => {
                    let node = self.nodes.get_mut(&node).unwrap();
                    node.applied(node.mark(), self.now);
                }
                other @ Effect::Acknowledged { .. } => self.effects.push(other),
            }
        }
    }

    fn effect(&mut self) -> Option<(NodeName, Effect)> {
        let mut nodes = self.nodes.iter_mut();
        nodes.find_map(|(name, node)| Some((name.clone(), node.poll_effect()?)))
    }

    /// The nodes that have sent confirmations.
    pub(super) fn confirming(&self) -> Vec<String> {
        let messages = self.sent.iter();
        let senders = messages.filter_map(|message| {
            let (sender, parts) = message::read(message).unwrap();
            let confirms = |part: &Part<'_>| matches!(part, Part::Applied { .. });
            parts.iter().any(confirms).then(|| sender.to_string())
        });
        senders.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The keys of all records that have been sent.
    pub(super) fn told(&self) -> BTreeSet<String> {
        let parts = self
            .sent
            .iter()
            .flat_map(|message| message::read(message).unwrap().1);
        let deltas = parts.filter_map(|part| {
            if let Part::Tell(delta) = part {
                Some(delta)
            } else {
                None
            }
        });
        deltas
            .flat_map(|delta| delta.records)
            .map(|record| record.key.to_owned())
            .collect()
    }
}

pub(super) fn name(name: &str) -> NodeName {
    name.parse().unwrap()
}

pub(super) fn body(text: &str) -> Body {
    text.as_bytes().into()
}

/// Records; those with an empty body are removed.
fn changes(records: &[(&str, &str)]) -> Vec<(String, Option<Body>)> {
    let change =
        |(key, text): &(&str, &str)| ((*key).to_owned(), (!text.is_empty()).then(|| body(text)));
    records.iter().map(change).collect()
}
