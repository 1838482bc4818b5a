//! Links that gossip does not use. One may keep its carrier and pass nothing, or only one way.
//!
//! Each eligible node asks a machine there for its address every second. One that gets no answer makes way only for a node
//! that gets one: the silence of a pair does not show whose link is at fault.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use dataplane::floating::{Host, Interface};
use gossip::floating::{LinkReport, Peer};
use model::edge::Floating;
use swim::Snapshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::nodes::heirs;

const INTERVAL: Duration = Duration::from_secs(1);
/// Time for which an answer counts.
const ANSWER: Duration = Duration::from_secs(3);
/// Silence that is a fault. By then a node that has lost its answers at the same time has said so.
const SILENCE: Duration = Duration::from_secs(7);
/// Time in which a node that has come is asked, too.
const ARRIVAL: Duration = Duration::from_secs(4);
/// Most other nodes that are asked at once, and most neighbours in a report.
const MAX_ASKED: usize = 3;

/// By the indexes of their interfaces.
#[derive(Default)]
pub(super) struct Links(BTreeMap<u32, Link>);

struct Link {
    report: LinkReport,
    /// The machine that has answered last.
    witness: Option<IpAddr>,
    /// The time of that answer, or of the first question.
    heard: Instant,
    asked: Instant,
    /// Each ends with the address if that has answered.
    questions: JoinSet<Option<IpAddr>>,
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
    /// Forgets the links that no address uses any more, and returns the others.
    pub(super) fn reports(&mut self) -> Vec<&LinkReport> {
        self.0.retain(|_, it| it.asked.elapsed() < SILENCE);
        self.0.values().map(|it| &it.report).collect()
    }

    /// Judges the interface of an address. `company` is the time since which a holder or standby gets answers there.
    pub(super) async fn check(
        &mut self,
        (host, interface, spec): (&Host, &Interface, &Floating),
        (snapshot, peers): (&Snapshot, &[Peer<'_>]),
        company: &mut Option<Instant>,
    ) -> Verdict {
        let Some((index, _)) = interface.ethernet() else {
            return Verdict::Usable;
        };
        let is_named = spec.interface.as_deref() == Some(interface.name());
        let report = |peer: &Peer<'_>| {
            let all = LinkReport::read(snapshot.tables.get(peer.name)?);
            all.into_iter().find(|it| {
                is_named && it.interface == interface.name()
                    || it.address.is_some_and(|it| host.is_near(interface, it))
            })
        };
        let has_heir = heirs(peers).filter_map(report).any(|it| it.is_answered);
        *company = has_heir.then(|| company.unwrap_or_else(Instant::now));
        let mut others = Vec::from_iter(peers.iter().filter(|it| it.is_alive).filter_map(report));
        others.sort_by_key(|it| !it.is_answered);

        let link = self.0.entry(index).or_insert_with(|| Link::new(interface));
        link.step((host, interface), &others).await;
        let is_silent = link.asked.duration_since(link.heard) >= SILENCE;
        match *company {
            Some(since) if is_silent && since.elapsed() >= ARRIVAL => Verdict::Dead,
            Some(_) if !link.report.is_answered => Verdict::Doubtful,
            // A switch may keep its ports apart.
            None if is_silent && link.witness.is_some() && !others.is_empty() => Verdict::Silent,
            Some(_) | None => Verdict::Usable,
        }
    }
}

impl Link {
    fn new(interface: &Interface) -> Self {
        Self {
            report: LinkReport {
                interface: interface.name().to_owned(),
                address: None,
                is_answered: false,
                neighbours: Vec::new(),
            },
            witness: None,
            heard: Instant::now(),
            asked: Instant::now(),
            questions: JoinSet::new(),
        }
    }

    /// Asks the witness again, or all machines that this node and the `others` know if that has not answered.
    async fn step(&mut self, (host, interface): (&Host, &Interface), others: &[LinkReport]) {
        self.report.address = host.own_address(interface);
        if self.asked.elapsed() < INTERVAL {
            return;
        }
        let answers = std::iter::from_fn(|| self.questions.try_join_next());
        let answer = answers.filter_map(|it| it.ok()?).min();
        if let Some(witness) = answer {
            (self.witness, self.heard) = (answer, Instant::now());
            self.report.neighbours = vec![witness];
        }
        self.asked = Instant::now();
        self.report.is_answered = self.witness.is_some() && self.heard.elapsed() < ANSWER;
        let mut asked = BTreeSet::from_iter(self.witness);
        if answer.is_none() {
            let mut known = host.neighbours(interface).await;
            known.truncate(MAX_ASKED);
            // The kernel forgets those that it does not reach.
            if !known.is_empty() {
                self.report.neighbours = known;
            }
            asked.extend(&self.report.neighbours);
            for other in others.iter().take(MAX_ASKED) {
                asked.extend(other.neighbours.iter().chain(&other.address));
            }
        }
        for address in asked.into_iter().filter(|it| !host.has_foreign(*it)) {
            let is_answered = host.question(interface, address);
            self.questions
                .spawn_blocking(move || is_answered().then_some(address));
        }
    }
}
