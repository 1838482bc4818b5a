//! The state machine that looks after the leases of a holder whose netd has ended.
//!
//! An address stays for as long as no standby runs netd, since the kernel still serves it. It stays no longer, because
//! its backends get old. Each pass surveys the nodes, probes the link, and then decides.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::NodeName;

use super::address::{LONG_LEASE, SHORT_LEASE};
use super::standbys::Standbys;

/// Time after netd's end in which a standby takes over. A short lease has at least 6 s left.
const TAKEOVER: Duration = Duration::from_secs(4);
/// Pause between passes while short leases run.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a standby has to run before it is left an address: that of its start, and of a restart here.
const RETURN: Duration = Duration::from_secs(5);
/// Interval of the releases of an address that no standby takes.
const OFFER: Duration = Duration::from_secs(30);

/// Everything that a keeper can learn.
#[derive(Clone, Debug)]
pub enum KeeperInput {
    /// The time of [`Keeper::poll_timeout`] has come.
    Timeout,
    /// The answer to `Survey`.
    Surveyed {
        /// For each node whose kernel has answered, whether it runs netd.
        running: BTreeMap<NodeName, bool>,
        /// The addresses that this node still has.
        leased: BTreeSet<IpAddr>,
    },
    /// The answer to `Probe`: for each address that could be asked for, whether another machine has it.
    Probed(BTreeMap<IpAddr, bool>),
}

/// Everything that a keeper can request from its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeeperEffect {
    /// Find out which of these nodes run netd, and read this node's leases.
    Survey(BTreeSet<NodeName>),
    /// Ask the link for the owners of these addresses.
    Probe(BTreeSet<IpAddr>),
    /// Renew a lease for some seconds, if the node still has it.
    Prolong(IpAddr, u32),
    /// Lease a released address for some seconds, on the interface with its subnet.
    Resume(IpAddr, u32),
    /// Remove a leased address.
    Release(IpAddr),
}

/// The keeper of one node. It has ended when it has neither an effect nor a timeout.
#[derive(Debug)]
pub struct Keeper {
    node: NodeName,
    standbys: Standbys,
    /// Where a cloud routes addresses, the link answers for all of them.
    is_routed: bool,
    phase: Phase,
    /// The end of the phase's leases.
    end: Instant,
    due: Option<Instant>,
    /// The result of the last survey.
    running: BTreeMap<NodeName, bool>,
    effects: VecDeque<KeeperEffect>,
}

#[derive(Debug)]
enum Phase {
    /// Short leases run. One whose address a standby has taken ends now, or the keeper there would count on it. One is
    /// prolonged if netd has ended on all its standbys, too: each daemon has counted on another.
    Settling { short: BTreeSet<IpAddr> },
    /// Each address is released when one of its standbys runs again. The data plane serves its clients until that has
    /// announced it.
    HandingOver(Handover),
}

#[derive(Debug, Default)]
struct Handover {
    /// The addresses that the last pass has released.
    released: BTreeSet<IpAddr>,
    /// The time of the last release of each address.
    offered: BTreeMap<IpAddr, Instant>,
    /// The result of the survey before the last.
    ran_before: BTreeMap<NodeName, bool>,
}

impl Keeper {
    /// Starts at the end of netd.
    #[must_use]
    pub fn new(node: NodeName, standbys: Standbys, is_routed: bool, now: Instant) -> Self {
        let addresses = standbys.of_addresses.keys().copied();
        let has_live_standby = |address: &IpAddr| {
            standbys
                .of(*address)
                .any(|node| standbys.alive.contains(node))
        };
        let short = addresses.filter(has_live_standby).collect();
        Self {
            node,
            standbys,
            is_routed,
            phase: Phase::Settling { short },
            end: now + TAKEOVER + Duration::from_secs(SHORT_LEASE.into()),
            due: Some(now + TAKEOVER),
            running: BTreeMap::new(),
            effects: VecDeque::new(),
        }
    }

    pub fn handle(&mut self, input: KeeperInput, now: Instant) {
        match input {
            KeeperInput::Timeout if self.due.take_if(|due| now >= *due).is_some() => {
                self.survey(now);
            }
            KeeperInput::Timeout => {}
            KeeperInput::Surveyed { running, leased } => {
                self.running = running;
                // Otherwise netd is back, and the keeper ends.
                if self.running.get(&self.node) != Some(&true) {
                    self.probe(&leased, now);
                }
            }
            KeeperInput::Probed(taken) => {
                self.settle(&taken, now);
                self.hand_over(&taken, now);
            }
        }
    }

    /// The time for [`KeeperInput::Timeout`].
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Takes the next effect.
    pub fn poll_effect(&mut self) -> Option<KeeperEffect> {
        self.effects.pop_front()
    }

    fn survey(&mut self, now: Instant) {
        if matches!(&self.phase, Phase::Settling { short } if short.is_empty() || now >= self.end) {
            self.phase = Phase::HandingOver(Handover::default());
            self.end = now + Duration::from_secs(LONG_LEASE.into());
        }
        let mut nodes = match self.phase {
            Phase::Settling { .. } => self.standbys.alive.clone(),
            Phase::HandingOver(_) => {
                let all = self.standbys.of_addresses.values().flatten();
                all.cloned().collect()
            }
        };
        nodes.insert(self.node.clone());
        self.effects.push_back(KeeperEffect::Survey(nodes));
    }

    fn probe(&mut self, leased: &BTreeSet<IpAddr>, now: Instant) {
        let held = &mut self.standbys.of_addresses;
        let mut asked = match &mut self.phase {
            Phase::Settling { short } => {
                short.retain(|address| leased.contains(address));
                if short.is_empty() {
                    return self.survey(now);
                }
                short.clone()
            }
            Phase::HandingOver(handover) => {
                held.retain(|address, _| {
                    leased.contains(address) || handover.released.contains(address)
                });
                if held.is_empty() {
                    return;
                }
                let offered = &mut handover.offered;
                offered.retain(|address, since| held.contains_key(address) && now < *since + OFFER);
                offered.keys().copied().collect()
            }
        };
        asked.retain(|_| !self.is_routed);
        self.effects.push_back(KeeperEffect::Probe(asked));
    }

    fn settle(&mut self, taken: &BTreeMap<IpAddr, bool>, now: Instant) {
        let Phase::Settling { short } = &mut self.phase else {
            return;
        };
        for address in short.clone() {
            let all = self.standbys.of(address);
            let mut standbys = all.filter(|node| self.standbys.alive.contains(*node));
            // Silence proves nothing: this node may be the one that is cut off.
            let is_left = standbys.all(|node| self.running.get(node) == Some(&false));
            if taken.get(&address) == Some(&true) {
                self.effects.push_back(KeeperEffect::Release(address));
            } else if is_left {
                let prolonged = KeeperEffect::Prolong(address, LONG_LEASE);
                self.effects.push_back(prolonged);
                short.remove(&address);
            }
        }
        self.due = Some(now + PROBE_INTERVAL);
    }

    fn hand_over(&mut self, taken: &BTreeMap<IpAddr, bool>, now: Instant) {
        let Phase::HandingOver(handover) = &mut self.phase else {
            return;
        };
        let held = &mut self.standbys.of_addresses;
        let seconds = u32::try_from(self.end.duration_since(now).as_secs()).unwrap_or(LONG_LEASE);
        for address in take(&mut handover.released) {
            // Its standby may have been drained meanwhile.
            if seconds > 0 && taken.get(&address) == Some(&false) {
                let resumed = KeeperEffect::Resume(address, seconds);
                self.effects.push_back(resumed);
            } else {
                held.remove(&address);
            }
        }
        let surveys = [&handover.ran_before, &self.running];
        let is_back =
            |node: &NodeName| surveys.iter().all(|survey| survey.get(node) == Some(&true));
        for (address, standbys) in held {
            let is_due = if handover.offered.contains_key(address) {
                taken.get(address) == Some(&true)
            } else {
                standbys.iter().any(is_back)
            };
            if is_due {
                self.effects.push_back(KeeperEffect::Release(*address));
                handover.released.insert(*address);
                handover.offered.insert(*address, now);
            }
        }
        handover.ran_before.clone_from(&self.running);
        self.due = Some(now + RETURN);
    }
}
