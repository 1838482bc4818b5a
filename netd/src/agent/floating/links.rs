//! Links that gossip does not use. One may keep its carrier and pass nothing, or only one way.
//!
//! Each eligible node asks a machine there for its address every second. One that gets no answer makes way only for a node
//! that gets one: the silence of a pair does not show whose link is at fault.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use dataplane::floating::{Host, Interface};
use gossip::floating::{LinkReport, Peer, Stance};
use swim::Snapshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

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

impl Links {
    pub(super) fn reports(&self) -> Vec<&LinkReport> {
        let used = self.0.values().filter(|it| it.asked.elapsed() < SILENCE);
        used.map(|it| &it.report).collect()
    }

    /// Fails if this node gets no answer on an interface, while a holder or standby does; `company` is the time since which
    /// one does. Returns a fault if all answers have ended.
    pub(super) async fn check(
        &mut self,
        (host, interface): (&Host, &Interface),
        (snapshot, peers): (&Snapshot, &[Peer<'_>]),
        company: &mut Option<Instant>,
    ) -> Result<Option<String>, Stance> {
        let Some(((index, _), address)) = interface.ethernet().zip(host.own_address(interface))
        else {
            return Ok(None);
        };
        let report = |peer: &Peer<'_>| {
            let mut all = LinkReport::read(snapshot.tables.get(peer.name)?).into_iter();
            let is_heir = peer.claim.is_holder() || peer.claim.stance == Stance::Standby;
            Some((all.find(|it| host.is_near(interface, it.address))?, is_heir))
        };
        let mut others = Vec::from_iter(peers.iter().filter(|it| it.is_alive).filter_map(report));
        others.sort_by_key(|it| !it.0.is_answered);
        let has_heir = others
            .iter()
            .any(|(it, is_heir)| it.is_answered && *is_heir);
        *company = has_heir.then(|| company.unwrap_or_else(Instant::now));

        self.0.retain(|_, it| it.asked.elapsed() < SILENCE);
        let link = self.0.entry(index).or_insert_with(|| Link::new(address));
        link.report.address = address;
        link.step((host, interface), others.iter().map(|it| &it.0))
            .await;
        if link.asked.duration_since(link.heard) < SILENCE || others.is_empty() {
            return Ok(None);
        }
        let fault = format!("no machine answers it on {}", interface.name());
        if company.is_some_and(|it| it.elapsed() >= ARRIVAL) {
            return Err(Stance::Unfit(fault));
        }
        // A switch may keep its ports apart.
        Ok(link.witness.map(|_| fault))
    }
}

impl Link {
    fn new(address: IpAddr) -> Self {
        Self {
            report: LinkReport {
                address,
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
    async fn step(
        &mut self,
        (host, interface): (&Host, &Interface),
        others: impl Iterator<Item = &LinkReport>,
    ) {
        if self.asked.elapsed() < INTERVAL {
            return;
        }
        let answers = std::iter::from_fn(|| self.questions.try_join_next());
        let answer = answers.filter_map(|it| it.ok()?).min();
        if answer.is_some() {
            (self.witness, self.heard) = (answer, Instant::now());
        }
        self.asked = Instant::now();
        self.report.is_answered = self.witness.is_some() && self.heard.elapsed() < ANSWER;
        let mut asked = BTreeSet::from_iter(self.witness);
        if answer.is_some() {
            self.report.neighbours.clear();
        } else {
            let mut known = host.neighbours(interface).await;
            known.truncate(MAX_ASKED);
            // The kernel forgets those that it does not reach.
            if !known.is_empty() {
                self.report.neighbours = known;
            }
            asked.extend(&self.report.neighbours);
            for other in others.take(MAX_ASKED) {
                asked.extend(other.neighbours.iter().chain([&other.address]));
            }
        }
        for address in asked {
            let interface = interface.clone();
            let ask = move || interface.probe(address, &[]).ok()?.map(|_| address);
            self.questions.spawn_blocking(ask);
        }
    }
}
