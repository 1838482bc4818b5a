//! The state machine of one node for all floating addresses.
//!
//! Inputs only note facts. Decisions are made in rounds, in which each address takes one step. A round follows each
//! change, and each tick, at which the host is observed again.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::edge::{Eligible, Floating, Holders, InterfaceChoice};

use super::address::{self, Address};
use super::effect::{Effect, Effects};
use super::hook::{self, Hook};
use super::input::{Input, Members, Observation, Wanted};
use super::links::Links;
use super::nodes::Nodes;
use super::paths::Paths;
use super::replies::Replies;
use super::round::Round;
use super::standbys::Standbys;
use super::{Claim, LinkReport, Offer, PREFIX};
use crate::{Body, Rng};

/// Pause after each round, in which changes of gossip collect.
const PAUSE: Duration = Duration::from_millis(20);
/// Interval at which the ports of the node's own servers are read.
const PORTS_INTERVAL: Duration = Duration::from_secs(2);

/// A node's part in the election of holders.
#[derive(Debug)]
pub struct Election {
    /// The setting `address_hook`.
    hook: Option<String>,
    wanted: Wanted,
    members: Option<Members>,
    /// The last observation. An idle node keeps none, because it refers to a whole topology.
    host: Option<Observation>,
    /// This node's offer as of that observation; none before its first topology.
    offer: Option<Offer>,
    addresses: BTreeMap<IpAddr, Address>,
    /// The hooks of removed addresses, with the time of the removal. A `release` has to end before the next `take`.
    releasing: BTreeMap<IpAddr, (Instant, Hook)>,
    paths: Paths,
    links: Links,
    replies: Replies,
    standbys: Standbys,
    eligible: Eligible,
    /// The last value of `eligible` that the driver has got.
    stored: Eligible,
    schedule: Schedule,
    effects: Effects,
    rng: Rng,
}

#[derive(Debug)]
struct Schedule {
    /// The time of the next round, if an input has asked for one.
    round: Option<Instant>,
    /// The end of the pause after the last round.
    rested: Instant,
    /// The time of the next observation.
    tick: Instant,
    /// Whether no round has seen the last observation yet.
    is_tick: bool,
    /// The time at which the ports are read again.
    ports: Instant,
}

impl Election {
    /// Starts with the addresses and facts that the node has stored, and with the path of its `address_hook`.
    #[must_use]
    pub fn new(
        wanted: Wanted,
        stored: Eligible,
        hook: Option<String>,
        rng: Rng,
        now: Instant,
    ) -> Self {
        Self {
            hook,
            wanted: drained_if_leaving(wanted),
            members: None,
            host: None,
            offer: None,
            addresses: BTreeMap::new(),
            releasing: BTreeMap::new(),
            paths: Paths::default(),
            links: Links::default(),
            replies: Replies::default(),
            standbys: Standbys::default(),
            eligible: stored.clone(),
            stored,
            schedule: Schedule {
                round: Some(now),
                rested: now,
                tick: now,
                is_tick: false,
                ports: now,
            },
            effects: Effects::default(),
            rng,
        }
    }

    /// Handles an input. Afterwards the driver takes all effects, and asks for the next timeout.
    pub fn handle(&mut self, input: Input, now: Instant) {
        let soon = now.max(self.schedule.rested);
        let round = match input {
            Input::Timeout => return self.handle_timeout(now),
            Input::Wanted(wanted) => {
                self.wanted = drained_if_leaving(wanted);
                Some(soon)
            }
            Input::Gossip(members) => {
                let has_toggled = self.members.is_some() != members.is_some();
                self.members = members;
                (has_toggled || self.is_busy() || !self.changed_records().is_empty())
                    .then_some(soon)
            }
            Input::Observed(host) => {
                self.take_observation(host, now);
                Some(now)
            }
            Input::Leased(address, result) => {
                let state = self.addresses.get_mut(&address);
                let is_news = |state: &mut Address| state.handle_lease(result, &mut self.rng, now);
                // A takeover waits for nothing else.
                state.is_some_and(is_news).then_some(now)
            }
            Input::Announced(address, result) => {
                let state = self.addresses.get_mut(&address);
                let is_news = |state: &mut Address| state.handle_announcement(result);
                state.is_some_and(is_news).then_some(soon)
            }
            Input::Probed(request, answer) => {
                let state = self.addresses.get_mut(&request.address);
                let probe = state.and_then(Address::probe_mut);
                probe
                    .is_some_and(|probe| probe.handle(request, answer, &mut self.effects))
                    .then_some(soon)
            }
            Input::NodePinged(node, echoes) => return self.paths.handle_echoes(node, echoes),
            Input::Neighbours(interface, known) => {
                if let Some(host) = &self.host {
                    self.links
                        .handle_neighbours(&interface, known, host, &mut self.effects);
                }
                None
            }
            Input::NeighbourReplied(index, neighbour) => {
                return self.links.handle_reply(index, neighbour);
            }
            Input::HookEnded(request, result) => {
                let held = self.addresses.get_mut(&request.address);
                let removed = self.releasing.get_mut(&request.address);
                let hook = held
                    .and_then(Address::hook_mut)
                    .or(removed.map(|(_, hook)| hook));
                hook.map(|hook| {
                    hook.handle_end(request, result, &mut self.effects, now);
                    soon
                })
            }
        };
        self.schedule.round = self.schedule.round.into_iter().chain(round).min();
    }

    /// The time for [`Input::Timeout`]. A node without addresses needs none.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let tick = self.is_busy().then_some(self.schedule.tick);
        self.schedule.round.into_iter().chain(tick).min()
    }

    /// Takes the next effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop()
    }

    fn is_busy(&self) -> bool {
        !self.wanted.addresses.is_empty() || !self.releasing.is_empty()
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        self.schedule.round = None;
        let choices = self.choices();
        let is_usable = |host: &mut Observation| {
            // A slow driver gets a round for each observation.
            (self.schedule.is_tick || now < self.schedule.tick)
                && choices
                    .iter()
                    .all(|choice| host.interfaces.contains_key(choice))
        };
        let Some(mut host) = self.host.take_if(is_usable) else {
            self.schedule.tick = now + address::TICK;
            let addresses = Vec::from_iter(self.wanted.addresses.keys().copied());
            let ports_at =
                (now >= self.schedule.ports && !addresses.is_empty()).then_some(addresses);
            return self.effects.push(Effect::Observe { choices, ports_at });
        };
        self.round(&mut host, now);
        self.schedule.rested = now + PAUSE;
        self.host = self.is_busy().then_some(host);
    }

    fn choices(&self) -> BTreeSet<InterfaceChoice> {
        let cloud = self.wanted.underlay.filter(|_| self.hook.is_some());
        let addresses = self.wanted.addresses.iter();
        addresses
            .flat_map(|(address, spec)| address::choices(*address, spec, cloud))
            .collect()
    }

    fn take_observation(&mut self, mut host: Observation, now: Instant) {
        if let Some(ports) = host.ports.take() {
            self.schedule.ports = now + PORTS_INTERVAL;
            self.eligible
                .own_ports
                .update(ports.own, &ports.of_services);
        }
        let kept = self.eligible.own_ports.kept.iter().copied();
        self.offer = host.placement.as_ref().map(|placement| Offer {
            has_tasks: placement.has_tasks(&self.wanted.node),
            clients: self.wanted.clients.clone(),
            has_hook: self.hook.is_some(),
            kept_ports: kept.take(Offer::MAX_PORTS).collect(),
        });
        self.host = Some(host);
        self.schedule.is_tick = true;
    }

    /// Without gossip, as right after the start, leases only run out.
    fn round(&mut self, host: &mut Observation, now: Instant) {
        let is_tick = take(&mut self.schedule.is_tick);
        self.release_removed(host, now);
        let standbys = match self.members.clone() {
            Some(members) => {
                self.add_new(host, now);
                self.step_all(&members, host, is_tick, now)
            }
            None => Standbys::default(),
        };
        let held = self.addresses.values_mut().filter_map(Address::hook_mut);
        for hook in held.chain(self.releasing.values_mut().map(|(_, hook)| hook)) {
            hook.proceed(&mut self.effects, now);
        }
        self.links.forget_unused(now);
        let changes = self.changed_records();
        if !changes.is_empty() {
            self.effects.push(Effect::Publish(changes));
        }
        self.replies.proceed(&mut self.effects, now);
        if replace(&mut self.standbys, standbys) != self.standbys {
            self.effects.push(Effect::Keep(
                self.wanted.node.clone(),
                self.standbys.clone(),
            ));
        }
    }

    fn release_removed(&mut self, host: &mut Observation, now: Instant) {
        let is_removed = |address: &IpAddr| !self.wanted.addresses.contains_key(address);
        self.releasing
            .retain(|_, (since, _)| now.duration_since(*since) < 2 * hook::TIMEOUT);
        for (address, state) in self
            .addresses
            .extract_if(.., |address, _| is_removed(address))
        {
            self.releasing
                .extend(state.remove().map(|hook| (address, (now, hook))));
        }
        let leased = &mut host.addresses.leased;
        for (address, _) in leased.extract_if(.., |address, _| is_removed(address)) {
            self.effects.push(Effect::Release(address));
        }
    }

    fn add_new(&mut self, host: &Observation, now: Instant) {
        for address in self.wanted.addresses.keys().copied() {
            self.addresses.entry(address).or_insert_with(|| {
                let is_leased = host.addresses.leased.contains_key(&address);
                let earlier = self.releasing.remove(&address).map(|(_, hook)| hook);
                let new = || Some(Hook::new(self.hook.clone()?, address, is_leased));
                Address::new(address, is_leased, earlier.or_else(new), now)
            });
        }
    }

    /// Lets each address take a step, and returns the standbys of those that this node holds.
    fn step_all(
        &mut self,
        members: &Members,
        host: &mut Observation,
        is_tick: bool,
        now: Instant,
    ) -> Standbys {
        let (wanted, eligible, placement) =
            (&self.wanted, &mut self.eligible, host.placement.clone());
        let own = (&wanted.node, self.offer.as_ref());
        let nodes = Nodes::new(own, members, placement.as_deref());
        let mut specs = wanted.addresses.values();
        if specs.any(|spec| spec.exclusion.is_none()) {
            self.paths.tick(&nodes, &mut self.effects, now);
        } else {
            self.paths = Paths::default();
        }
        let mut round = Round {
            now,
            is_tick,
            wanted,
            nodes: &nodes,
            host,
            paths: &self.paths,
            links: &mut self.links,
            effects: &mut self.effects,
            rng: &mut self.rng,
        };
        let (mut holders, mut standbys) = (BTreeMap::new(), Standbys::default());
        nodes.note_clients(&mut eligible.clients);
        for (address, state) in &mut self.addresses {
            let (spec, peers) = (&wanted.addresses[address], nodes.peers(*address));
            let known = eligible.holders.get(address).map(|(name, _)| name);
            let last = nodes.own(state.claim()).last_holder(&peers, known);
            eligible.holders.extend(last.map(|last| (*address, last)));
            state.step(
                spec,
                &mut round,
                peers.clone(),
                eligible.holders.get(address),
            );
            if state.claim().is_holder() && !spec.is_on_all {
                let earlier = self.standbys.of(*address);
                let absent = earlier.filter(|node| nodes.is_absent(node));
                standbys.add(*address, &peers, absent.cloned().collect());
            }
            eligible.nodes.entry(*address).or_default();
            let here = round.host.addresses.leased.get(address).copied();
            let others = nodes.holders(&peers);
            holders.extend(others.map(|others| (*address, Holders { here, others })));
        }
        self.replies.set(holders, now);
        self.store();
        standbys
    }

    fn store(&mut self) {
        let (wanted, eligible) = (&self.wanted.addresses, &mut self.eligible);
        let is_wanted = |address: &IpAddr| wanted.contains_key(address);
        eligible.nodes.retain(|address, _| is_wanted(address));
        eligible.holders.retain(|address, _| is_wanted(address));
        if wanted.is_empty() {
            *eligible = Eligible::default();
            self.schedule.ports = self.schedule.rested;
        }
        if *eligible != self.stored {
            self.stored.clone_from(eligible);
            self.effects.push(Effect::Store(eligible.clone()));
        }
    }

    /// The records that differ from this node's table in gossip.
    fn changed_records(&self) -> Vec<(String, Option<Body>)> {
        let Some(members) = &self.members else {
            return Vec::new();
        };
        let table = members.tables.get(&self.wanted.node);
        let published = table.iter().flat_map(|table| table.with_prefix(PREFIX));
        let mut records = BTreeMap::from_iter(published.map(|(key, _)| (key.to_owned(), None)));
        for (address, (_, hook)) in &self.releasing {
            let claim = hook.last_claim();
            records.insert(Claim::key(*address), claim.as_ref().map(Claim::encode));
        }
        for (address, state) in &self.addresses {
            records.insert(Claim::key(*address), Some(state.claim().encode()));
        }
        let offer = self.offer.as_ref().filter(|_| !self.addresses.is_empty());
        records.insert(Offer::KEY.to_owned(), offer.map(Offer::encode));
        let mut links = self.links.reports();
        links.retain(|_| !self.addresses.is_empty());
        records.insert(LinkReport::KEY.to_owned(), LinkReport::encode(&links));
        records.retain(|key, body| table.and_then(|table| table.get(key)) != body.as_ref());
        records.into_iter().collect()
    }
}

fn drained_if_leaving(mut wanted: Wanted) -> Wanted {
    if wanted.is_leaving {
        for spec in wanted.addresses.values_mut() {
            spec.exclusion
                .get_or_insert_with(|| Floating::DRAINED.to_owned());
        }
    }
    wanted
}
