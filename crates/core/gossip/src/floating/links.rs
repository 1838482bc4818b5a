//! Links that gossip does not use. Such a link may keep its carrier and pass nothing, or pass frames only one way.
//!
//! Each eligible node asks a machine there for its address every second. A node that gets no answer makes way only for a
//! node that gets one: the silence of a pair does not show whose link is at fault.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::edge::{Floating, HostAddresses, Interface};

use super::effect::{Effect, Effects};
use super::input::{Members, Observation};
use super::nodes::successors;
use super::{LinkReport, Peer};

const INTERVAL: Duration = Duration::from_secs(1);
/// Time for which an answer counts.
const ANSWER: Duration = Duration::from_secs(3);
/// Silence that is a fault. By then a node that has lost its answers at the same time has said so.
const SILENCE: Duration = Duration::from_secs(7);
/// Time in which a node that has come is asked, too.
const ARRIVAL: Duration = Duration::from_secs(4);
/// Most other nodes that are asked at once, and most neighbours in a report.
const MAX_ASKED: usize = 3;

/// The links by the indexes of their interfaces.
#[derive(Debug, Default)]
pub(super) struct Links(BTreeMap<u32, Link>);

#[derive(Debug)]
struct Link {
    report: LinkReport,
    /// The machine that has answered last.
    witness: Option<IpAddr>,
    /// The time of that answer, or of the first question.
    heard: Instant,
    asked: Instant,
    /// The machines that have answered since then.
    replies: BTreeSet<IpAddr>,
    /// The machines to ask together with the kernel's neighbours, once those are listed.
    candidates: BTreeSet<IpAddr>,
}

/// A node's link, beside those of the other nodes.
pub(super) enum Verdict {
    /// It works, or nothing shows that it does not.
    Usable,
    /// It has no answer yet, or none any more, while a holder or standby has.
    Doubtful,
    /// All its answers have ended, and no holder or standby has any.
    Silent,
    /// It has long been without an answer, while a holder or standby has had them.
    Dead,
}

impl Links {
    pub(super) fn reports(&self) -> Vec<&LinkReport> {
        self.0.values().map(|link| &link.report).collect()
    }

    pub(super) fn forget_unused(&mut self, now: Instant) {
        self.0
            .retain(|_, link| now.duration_since(link.asked) < SILENCE);
    }

    pub(super) fn handle_reply(&mut self, index: u32, neighbour: IpAddr) {
        if let Some(link) = self.0.get_mut(&index) {
            link.replies.insert(neighbour);
        }
    }

    pub(super) fn handle_neighbours(
        &mut self,
        interface: &Interface,
        mut known: Vec<IpAddr>,
        host: &Observation,
        effects: &mut Effects,
    ) {
        let Some(link) = self.0.get_mut(&interface.index) else {
            return;
        };
        known.truncate(MAX_ASKED);
        // The kernel forgets the neighbours that it does not reach.
        if !known.is_empty() {
            link.report.neighbours = known;
        }
        let mut asked = take(&mut link.candidates);
        asked.extend(&link.report.neighbours);
        asked.retain(|address| !host.addresses.has(*address));
        for address in asked {
            effects.push(Effect::AskNeighbour(interface.clone(), address));
        }
    }

    /// Judges the interface of an address. `works_since` is the time since which a holder or standby gets answers there.
    pub(super) fn check(
        &mut self,
        (host, interface, spec): (&HostAddresses, &Interface, &Floating),
        (members, peers): (&Members, &[Peer<'_>]),
        works_since: &mut Option<Instant>,
        (effects, now): (&mut Effects, Instant),
    ) -> Verdict {
        if interface.mac.is_none() {
            return Verdict::Usable;
        }
        let is_named = spec.interface.as_ref() == Some(&interface.name);
        let is_same_link = |report: &LinkReport| {
            is_named && report.interface == interface.name
                || report
                    .address
                    .is_some_and(|address| host.is_near(interface, address))
        };
        let report = |peer: &Peer<'_>| {
            let all = LinkReport::read(members.tables.get(peer.name)?);
            all.into_iter().find(is_same_link)
        };
        let mut of_successors = successors(peers).filter_map(report);
        let works = of_successors.any(|report| report.is_answered);
        *works_since = works.then(|| works_since.unwrap_or(now));
        let alive = peers.iter().filter(|peer| peer.is_alive);
        let mut others = Vec::from_iter(alive.filter_map(report));
        others.sort_by_key(|report| !report.is_answered);

        let link = self.0.entry(interface.index);
        let link = link.or_insert_with(|| Link::new(interface, now));
        link.report.address = host.first_on(interface);
        if now.duration_since(link.asked) >= INTERVAL {
            link.ask(interface, &others, effects, now);
        }
        let is_silent = link.asked.duration_since(link.heard) >= SILENCE;
        match *works_since {
            Some(since) if is_silent && now.duration_since(since) >= ARRIVAL => Verdict::Dead,
            Some(_) if !link.report.is_answered => Verdict::Doubtful,
            // A switch may keep its ports apart.
            None if is_silent && link.witness.is_some() && !others.is_empty() => Verdict::Silent,
            Some(_) | None => Verdict::Usable,
        }
    }
}

impl Link {
    fn new(interface: &Interface, now: Instant) -> Self {
        Self {
            report: LinkReport {
                interface: interface.name.clone(),
                address: None,
                is_answered: false,
                neighbours: Vec::new(),
            },
            witness: None,
            heard: now,
            asked: now,
            replies: BTreeSet::new(),
            candidates: BTreeSet::new(),
        }
    }

    /// Asks the witness again, or all machines that this node and the `others` know if it has not answered.
    fn ask(
        &mut self,
        interface: &Interface,
        others: &[LinkReport],
        effects: &mut Effects,
        now: Instant,
    ) {
        if let Some(witness) = take(&mut self.replies).pop_first() {
            (self.witness, self.heard) = (Some(witness), now);
            self.report.neighbours = vec![witness];
            effects.push(Effect::AskNeighbour(interface.clone(), witness));
        } else {
            let others = others.iter().take(MAX_ASKED);
            let known = others.flat_map(|other| other.neighbours.iter().chain(&other.address));
            self.candidates = known.chain(&self.witness).copied().collect();
            effects.push(Effect::ListNeighbours(interface.clone()));
        }
        self.asked = now;
        self.report.is_answered = self.witness.is_some() && now.duration_since(self.heard) < ANSWER;
    }
}
