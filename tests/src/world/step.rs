//! One event after the other: what the driver, memberlist and the kernel do in reality.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::{Confirmers, Effect, Gossip, Mark, Settings, Tables};

use super::events::What;
use super::{Bodies, Outcome, World};
use crate::network::between;
use crate::node::{State, index};
use crate::truth::Change;

impl World {
    /// Has the next thing happen; false if that is after the end.
    pub(super) fn step(&mut self, end: Duration) -> bool {
        let Some((at, what)) = self.events.next(end) else {
            return false;
        };
        self.now = at;
        match what {
            What::Arrive { node, message } => self.with(node, |gossip, now| {
                let result = gossip.handle_message(&message, now);
                assert_eq!(result, Ok(()), "nobody breaks the rules here");
            }),
            What::Wake { node } if self.nodes[node].wake == Some(at) => {
                self.nodes[node].wake = None;
                self.with(node, Gossip::handle_timeout);
            }
            What::Wake { .. } => {}
            What::Apply {
                node,
                process,
                tables,
                mark,
            } if self.nodes[node].process == process => self.applied(node, tables, mark),
            What::Apply { .. } => {}
            What::Look { node, other } => self.look(node, other),
        }
        true
    }

    /// Starts the process of a node, which publishes its records.
    pub(super) fn launch(&mut self, node: usize) {
        let seed = self.chance.number();
        let it = &mut self.nodes[node];
        let now = it.clock.at(self.now);
        let settings = Settings {
            node: it.name.clone(),
            seed,
            ..self.settings.clone()
        };
        it.state = State::Running;
        it.process += 1;
        it.started = self.now;
        it.mourners.clear();
        it.gossip = Some(Gossip::new(settings, now));
        it.applied = Tables::default();
        it.is_applying = false;
        self.views[node].clear();
        let records = it.file.clone().into_iter();
        let records = records.map(|(key, body)| (key, Some(body))).collect();
        self.publish(node, records);
    }

    /// Ends the process of a node, if there is one.
    pub(super) fn end(&mut self, node: usize, state: State) {
        let it = &mut self.nodes[node];
        if it.gossip.is_none() {
            return;
        }
        it.state = state;
        it.gossip = None;
        it.wake = None;
        self.truth.end(node);
        for other in &mut self.nodes {
            other.mourners.remove(&node);
        }
        self.watched.iter_mut().for_each(|watched| {
            watched.unaware.remove(&node);
        });
        self.meet(node, super::GONE);
    }

    /// Has a node write to its table.
    pub(super) fn publish(&mut self, node: usize, records: Bodies) {
        self.with(node, |gossip, now| {
            let written = gossip.write(records, now);
            written.expect("nothing is too large here");
        });
    }

    /// Has a node write changes to its table, and ask for acknowledgements.
    pub(super) fn publish_and_ask(&mut self, node: usize, records: Bodies, changes: Vec<Change>) {
        let mut ticket = None;
        self.with_quietly(node, |gossip, now| {
            let written = gossip.write_and_ask(records, Confirmers::All, now);
            ticket = Some(written.expect("nothing is too large here"));
        });
        if let Some(ticket) = ticket {
            self.truth.expect(node, ticket, changes);
            self.attend(node);
        }
    }

    /// Has the failure detectors of a node and of all others look at each other some time soon.
    pub(super) fn meet(&mut self, node: usize, within: Duration) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            for (node, other) in [(node, other), (other, node)] {
                let delay = between(&mut self.chance, Duration::ZERO, within);
                self.events
                    .add(self.now + delay, What::Look { node, other });
            }
        }
    }

    /// Tells a node whether another one is alive, if it believes something else. Detectors ask each
    /// other, so a node is alive as long as its messages come through in one direction.
    pub(super) fn look(&mut self, node: usize, other: usize) {
        let state = self.nodes[other].state;
        let connected = self.network.connects(node, other) || self.network.connects(other, node);
        let alive = state == State::Running && connected;
        if node == other
            || self.nodes[node].state != State::Running
            || alive == self.views[node].contains(&other)
        {
            return;
        }
        let peer = self.nodes[other].name.clone();
        if alive {
            self.views[node].insert(other);
            self.with(node, |gossip, now| gossip.member_up(peer, now));
        } else {
            self.views[node].remove(&other);
            if let (State::Left { life }, true) = (state, connected) {
                self.nodes[other].mourners.insert(node);
                self.with(node, |gossip, now| gossip.member_left(&peer, life, now));
            } else {
                self.with(node, |gossip, now| gossip.member_down(&peer, now));
            }
        }
    }

    /// Has a running node do something, and does what it asks for.
    pub(super) fn with(&mut self, node: usize, act: impl FnOnce(&mut Gossip, Instant)) {
        if self.nodes[node].state == State::Running {
            self.with_quietly(node, act);
            self.attend(node);
        }
    }

    fn with_quietly(&mut self, node: usize, act: impl FnOnce(&mut Gossip, Instant)) {
        let it = &mut self.nodes[node];
        if let Some(gossip) = it.gossip.as_mut().filter(|_| it.state == State::Running) {
            act(gossip, it.clock.at(self.now));
        }
    }

    /// Does what a node asks for, and sees to it that it is woken in time.
    fn attend(&mut self, node: usize) {
        while let Some(effect) = self.nodes[node].effect() {
            match effect {
                Effect::Send {
                    to,
                    message,
                    channel,
                } => {
                    let to = index(&to);
                    self.nodes[node].traffic.add(message.len());
                    let delays = self.network.carry(node, to, channel, &mut self.chance);
                    for delay in delays {
                        let message = message.clone();
                        self.events
                            .add(self.now + delay, What::Arrive { node: to, message });
                    }
                }
                Effect::Changed => self.changed(node),
                Effect::Acknowledged {
                    ticket,
                    members,
                    missing,
                    after,
                } => {
                    let outcome = Outcome {
                        members,
                        missing: missing.iter().map(index).collect(),
                        after,
                    };
                    let changes = self.truth.acknowledged(node, ticket);
                    self.check_applied(node, &changes, &outcome);
                    self.outcomes.push(outcome);
                }
            }
        }
        if let Some(wake) = self.nodes[node].next_wake(self.now) {
            self.events.add(wake, What::Wake { node });
        }
    }

    /// A node's tables have changed: its kernel begins to apply them, unless it is busy.
    fn changed(&mut self, node: usize) {
        self.note_heard(node);
        let it = &mut self.nodes[node];
        it.is_outdated = true;
        if it.is_applying {
            return;
        }
        let Some(gossip) = &it.gossip else {
            return;
        };
        it.is_applying = true;
        it.is_outdated = false;
        let delay = between(&mut self.chance, it.apply / 2, it.apply * 2);
        self.events.add(
            self.now + delay,
            What::Apply {
                node,
                process: it.process,
                tables: gossip.snapshot(),
                mark: gossip.mark(),
            },
        );
    }

    /// A node's kernel has applied the tables.
    fn applied(&mut self, node: usize, tables: Tables, mark: Mark) {
        if self.nodes[node].state == State::Frozen {
            let process = self.nodes[node].process;
            let later = self.now + Duration::from_millis(100);
            self.events.add(
                later,
                What::Apply {
                    node,
                    process,
                    tables,
                    mark,
                },
            );
            return;
        }
        let mut before = self.nodes[node].applied.values();
        for (owner, table) in tables.iter() {
            // Not the one of the same owner if owners have come or gone: then more is checked.
            let known = before.next();
            if known.is_none_or(|known| !Arc::ptr_eq(known, table)) {
                self.truth.check(index(owner), table);
            }
        }
        let it = &mut self.nodes[node];
        it.applied = tables;
        it.is_applying = false;
        let outdated = it.is_outdated;
        self.with(node, |gossip, now| gossip.applied(mark, now));
        if outdated {
            self.changed(node);
        }
    }

    /// Checks that all who have confirmed changes have applied them. Whoever has been started
    /// meanwhile may have confirmed them in his earlier life.
    fn check_applied(&self, owner: usize, changes: &[Change], ended: &Outcome) {
        let name = &self.nodes[owner].name;
        let written = self.now.saturating_sub(ended.after.mul_f64(1.1));
        let members = self.views[owner].difference(&ended.missing);
        for member in members.map(|member| &self.nodes[*member]) {
            let table = member.applied.get(name).map(|table| &**table);
            for change in changes {
                assert!(
                    self.truth.has(owner, table, change) || member.started > written,
                    "{} has not applied {change:?} of {name}",
                    member.name,
                );
            }
        }
    }

    /// Notes whether a node has heard of the change that is followed.
    fn note_heard(&mut self, node: usize) {
        let Some(watched) = self
            .watched
            .as_mut()
            .filter(|watched| watched.unaware.contains(&node))
        else {
            return;
        };
        let owner = &self.nodes[watched.owner].name;
        let tables = self.nodes[node]
            .gossip
            .as_ref()
            .map(Gossip::snapshot)
            .unwrap_or_default();
        let table = tables.get(owner).map(|table| &**table);
        if self.truth.has(watched.owner, table, &watched.change) {
            watched.unaware.remove(&node);
            watched.heard.push(self.now - watched.since);
        }
    }
}
