//! Failure detection: whom a node probes, how long it waits, and when it exchanges lists of members.
//!
//! The members form a ring. Each probes its successor at every tick, and its predecessor if that has stopped probing. A
//! member that answers neither further probes nor those through other members is accused. The driver announces that,
//! and the accused may refute it. Each node then makes a last call of its own before the member counts as dead.
//!
//! All waits grow with the delays that the node measures, of its own timers and of answers. So a node that is short of
//! CPU time probes less and accuses later: the local health of Dadgar, Phillips and Currey, "Lifeguard" (2018).

mod ring;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use model::NodeName;

use self::ring::Ring;
use crate::rng::Rng;
use crate::tick;

/// Interval at which a node probes its successor.
const TICK: Duration = Duration::from_millis(500);
/// Interval between the probes of a member that has not answered.
const ROUND: Duration = Duration::from_millis(200);
/// Minimum number of unanswered probes before an accusation.
const PROBES: u32 = 5;
/// Number of members that are asked to probe, with every second probe.
const HELPERS: usize = 3;
/// Number of probes of a last call, and their interval.
const LAST_PROBES: u32 = 4;
const LAST_ROUND: Duration = Duration::from_millis(30);
/// Addition to that interval for each member, because all of them call the accused at once.
const LAST_ROUND_PER_MEMBER: Duration = Duration::from_micros(50);
/// Maximum number of silent successors that a node probes at a time.
const SUCCESSORS: usize = 16;
/// Maximum number of dead members that a node probes in a tick.
const DEAD: usize = 8;
/// Up to this number of members, a node probes each new one at once, which measures the round trip to it.
const GREETED: usize = 16;
/// Number of members that get an accusation from the accuser itself.
const TOLD: usize = 32;
/// A timer or an answer may be this late on a healthy node.
const SLACK: Duration = Duration::from_millis(50);
/// The longest delay that is taken into account.
const MAX_DELAY: Duration = Duration::from_secs(4);
/// How long an answer to a probe counts.
const REMEMBER: Duration = Duration::from_secs(30);
/// How long the lists of two members may differ before they are exchanged: longer than an update takes to reach all
/// members.
const SETTLE: Duration = Duration::from_millis(700);
/// Pause after an exchange of lists, for each member: a node exchanges at most 200 entries a second.
const EXCHANGE_PER_MEMBER: Duration = Duration::from_millis(5);

/// Everything that the detector can request from its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a probe to a member. Its answer has the same number.
    Probe {
        member: NodeName,
        number: u32,
        /// Whether it has missed a probe, or is accused or dead.
        is_silent: bool,
    },
    /// Ask a helper to probe a member, and to pass on the answer.
    ProbeThrough {
        helper: NodeName,
        member: NodeName,
        number: u32,
    },
    /// Announce that a member seems dead: at once to `told`, and by gossip to all.
    Accuse {
        member: NodeName,
        told: Vec<NodeName>,
    },
    /// An accused member has not answered this node: it is dead.
    Dead(NodeName),
    /// Exchange the lists of members with this one.
    Exchange(NodeName),
}

/// The driver passes in changes of members, probes, answers and time, and executes the [`Effect`]s.
#[derive(Debug)]
pub struct Detector {
    rng: Rng,
    ring: Ring,
    /// The members of the ring that are accused, and have not refuted that.
    accused: BTreeSet<NodeName>,
    /// Sorted.
    dead: Vec<NodeName>,
    /// The members whose answers are awaited.
    calls: BTreeMap<NodeName, Call>,
    /// The latest probes, in the order of their numbers.
    sent: VecDeque<Sent>,
    next_number: u32,
    /// The longest recent delay beyond [`SLACK`]. It fades with each tick.
    delay: Duration,
    tick: Instant,
    /// The times of the last probe or answer from any member, and of the last probe from the predecessor.
    heard: Instant,
    probed: Instant,
    /// A member whose list differs from this node's, and since when.
    difference: Option<(NodeName, Instant)>,
    /// The end of the pause after an exchange.
    rested: Instant,
    effects: VecDeque<Effect>,
}

/// The probes of one member since its last answer.
#[derive(Clone, Copy, Debug)]
struct Call {
    /// The times of the first and the latest probe.
    since: Instant,
    latest: Instant,
    probes: u32,
    /// Whether it follows an accusation, and so is short.
    is_last: bool,
}

#[derive(Debug)]
struct Sent {
    number: u32,
    member: NodeName,
    at: Instant,
}

impl Detector {
    /// The lowest number of a probe. The driver may use lower ones for other probes.
    pub const FIRST_NUMBER: u32 = 1 << 31;

    /// A detector without members, whose first tick is at `tick`.
    #[must_use]
    pub fn new(node: &NodeName, rng: Rng, tick: Instant) -> Self {
        Self {
            rng,
            ring: Ring::new(node),
            accused: BTreeSet::new(),
            dead: Vec::new(),
            calls: BTreeMap::new(),
            sent: VecDeque::new(),
            next_number: 0,
            delay: Duration::ZERO,
            tick,
            heard: tick,
            probed: tick,
            difference: None,
            rested: tick.checked_sub(2 * TICK).unwrap_or(tick),
            effects: VecDeque::new(),
        }
    }

    /// Handles a member that has joined, returned or restarted.
    pub fn member_up(&mut self, member: &NodeName, now: Instant) {
        if self.is_alone() {
            self.tick = self.next_tick(now);
        }
        self.remove(member);
        self.ring.insert(member);
        if self.ring.len() <= GREETED {
            self.probe(member, now);
        }
    }

    /// Handles a member that has left, or has been dead for too long.
    pub fn remove(&mut self, member: &NodeName) {
        self.ring.remove(member);
        self.refuted(member);
        if let Ok(index) = self.dead.binary_search(member) {
            self.dead.remove(index);
        }
        self.difference = None;
    }

    /// Handles the accusation of a member by any node, this one included.
    pub fn accused(&mut self, member: &NodeName, now: Instant) {
        if self.ring.contains(member) && self.accused.insert(member.clone()) {
            let call = Call {
                is_last: true,
                ..Call::new(now)
            };
            self.calls.insert(member.clone(), call);
            self.probe(member, now);
        }
    }

    /// Handles a member that another node's list has as dead or suspected. This node may have missed the accusation.
    pub fn doubted(&mut self, member: &NodeName, now: Instant) {
        if self.ring.contains(member) {
            self.call(member, now);
        }
    }

    /// Handles a member that has refuted an accusation.
    pub fn refuted(&mut self, member: &NodeName) {
        self.accused.remove(member);
        self.calls.remove(member);
    }

    /// The members that are accused, or have missed a probe of this node.
    #[must_use]
    pub fn suspected(&self) -> BTreeSet<NodeName> {
        let called = self.calls.keys().filter(|member| self.suspects(member));
        called.chain(&self.accused).cloned().collect()
    }

    fn suspects(&self, member: &NodeName) -> bool {
        let has_missed = |call: &Call| call.probes > 1;
        self.accused.contains(member) || self.calls.get(member).is_some_and(has_missed)
    }

    /// Handles another node's probe of this one.
    pub fn handle_probe(&mut self, from: &NodeName, now: Instant) {
        self.heard = now;
        if self.ring.predecessor() == Some(from) {
            self.probed = now;
        }
    }

    /// Handles the answer to a probe; returns the member that has answered.
    pub fn handle_answer(&mut self, number: u32, now: Instant) -> Option<NodeName> {
        let first = self.sent.front()?.number;
        let index = number.wrapping_sub(first) % Self::FIRST_NUMBER;
        let sent = self.sent.get(usize::try_from(index).ok()?)?;
        let (member, at) = (sent.member.clone(), sent.at);
        self.heard = now;
        if let Some(call) = self.calls.remove(&member) {
            self.observe(now.saturating_duration_since(at));
            // The member has missed the accusation, or this node the refutation. Only a few nodes at a time tell it.
            let is_unsettled = !call.is_last && self.accused.contains(&member);
            if is_unsettled && self.rng.once_in(1 + self.ring.len() / 8) {
                self.exchange(&member, now);
            }
        } else if self.dead.binary_search(&member).is_ok() {
            self.exchange(&member, now);
        }
        Some(member)
    }

    /// Handles an answer from a member that lists the same live members as this node.
    pub fn lists_agree(&mut self, member: &NodeName) {
        self.difference.take_if(|(other, _)| other == member);
    }

    /// Handles an answer from a member that lists other live members.
    pub fn lists_differ(&mut self, member: NodeName, now: Instant) {
        self.difference.get_or_insert((member, now));
    }

    /// Handles everything that is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        let Some(due) = self.poll_timeout().filter(|due| *due <= now) else {
            return;
        };
        // Answers may have arrived while this node did not run.
        let has_stalled = now - due > SLACK + self.delay;
        self.observe(now - due);
        let due = self.calls.iter().filter(|(_, call)| self.due(call) <= now);
        let due: Vec<_> = due.map(|(member, call)| (member.clone(), *call)).collect();
        for (member, call) in due {
            if has_stalled || call.probes < self.probes(&call) {
                self.repeat(&member, call, now);
            } else {
                self.conclude(member);
            }
        }
        if self.tick <= now {
            self.tick = self.next_tick(now);
            self.handle_tick(now);
        }
    }

    /// The next time for [`Detector::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let calls = self.calls.values().map(|call| self.due(call));
        calls.chain((!self.is_alone()).then_some(self.tick)).min()
    }

    /// The next effect; `None` when there is none.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    const fn is_alone(&self) -> bool {
        self.ring.len() == 0 && self.dead.is_empty()
    }

    fn next_tick(&self, now: Instant) -> Instant {
        if now < self.tick {
            return self.tick;
        }
        tick::next(self.tick, TICK, now)
    }

    fn handle_tick(&mut self, now: Instant) {
        let is_old = |sent: &Sent| sent.at + REMEMBER < now;
        while self.sent.front().is_some_and(is_old) {
            self.sent.pop_front();
        }
        self.call_successor(now);
        // The predecessor may know a different ring, in which it probes another node.
        if now > self.probed + TICK + SLACK + 2 * self.delay
            && let Some(predecessor) = self.ring.predecessor().cloned()
        {
            self.call(&predecessor, now);
        }
        // No other accusation follows an unrefuted one, so each node has to notice a later death by itself.
        for member in self.accused.clone() {
            if self.rng.once_in(1 + self.ring.len() / 500) {
                self.call(&member, now);
            }
        }
        self.probe_dead(now);
        let settle = SETTLE + 8 * self.delay;
        if let Some((member, _)) = self.difference.take_if(|(_, since)| *since + settle <= now) {
            self.exchange(&member, now);
        }
        self.fade(now);
    }

    /// Lowers the delay. The calls that this makes overdue are due now: their timers are not late.
    fn fade(&mut self, now: Instant) {
        self.delay = self.delay * 3 / 4;
        let earliest = |is_last| now.checked_sub(self.round(is_last)).unwrap_or(now);
        let (last, other) = (earliest(true), earliest(false));
        for call in self.calls.values_mut() {
            call.latest = call.latest.max(if call.is_last { last } else { other });
        }
    }

    /// Calls the first successor that is not suspected. The nodes before it may all have failed.
    fn call_successor(&mut self, now: Instant) {
        let successor = {
            let mut successors = self.ring.successors().take(SUCCESSORS);
            successors.find(|member| !self.suspects(member)).cloned()
        };
        if let Some(successor) = successor {
            self.call(&successor, now);
        }
    }

    /// Probes this node's share of the dead members, to notice the end of a partition. All live members together probe
    /// each of them twice in a tick.
    fn probe_dead(&mut self, now: Instant) {
        let (probes, members) = (2 * self.dead.len(), self.ring.len() + 1);
        let rest = usize::from(self.rng.below(members) < probes % members);
        let share = (probes / members + rest).min(DEAD).min(self.dead.len());
        let first = self.rng.below(self.dead.len());
        for index in first..first + share {
            let member = self.dead[index % self.dead.len()].clone();
            self.probe(&member, now);
        }
    }

    /// Probes a member and waits for its answer, unless this node waits already.
    fn call(&mut self, member: &NodeName, now: Instant) {
        if !self.calls.contains_key(member) {
            self.calls.insert(member.clone(), Call::new(now));
            self.probe(member, now);
        }
    }

    fn repeat(&mut self, member: &NodeName, mut call: Call, now: Instant) {
        call.latest = now;
        call.probes += 1;
        self.calls.insert(member.clone(), call);
        let number = self.probe(member, now);
        if call.is_last {
            return;
        }
        if call.probes.is_multiple_of(2) {
            let others = self.ring.random(&mut self.rng);
            let helpers = others.filter(|other| *other != member).take(HELPERS);
            self.effects
                .extend(helpers.map(|helper| Effect::ProbeThrough {
                    helper: helper.clone(),
                    member: member.clone(),
                    number,
                }));
        }
        if call.probes == 2 {
            self.call_successor(now);
        }
    }

    /// Ends a call without an answer.
    fn conclude(&mut self, member: NodeName) {
        self.calls.remove(&member);
        if !self.accused.contains(&member) {
            let others = self.ring.random(&mut self.rng);
            let others = others.filter(|other| **other != member).take(TOLD);
            let told = others.chain([&member]).cloned().collect();
            self.effects.push_back(Effect::Accuse { member, told });
            return;
        }
        self.remove(&member);
        let index = self.dead.partition_point(|other| *other < member);
        self.dead.insert(index, member.clone());
        self.effects.push_back(Effect::Dead(member));
    }

    fn probe(&mut self, member: &NodeName, now: Instant) -> u32 {
        let number = Self::FIRST_NUMBER | self.next_number;
        self.next_number = self.next_number.wrapping_add(1);
        self.sent.push_back(Sent {
            number,
            member: member.clone(),
            at: now,
        });
        self.effects.push_back(Effect::Probe {
            member: member.clone(),
            number,
            is_silent: self.suspects(member) || !self.ring.contains(member),
        });
        number
    }

    /// Requests an exchange of lists, unless the last one is too recent. Its reason comes up again then.
    fn exchange(&mut self, member: &NodeName, now: Instant) {
        if self.rested <= now {
            self.rested = now + EXCHANGE_PER_MEMBER * self.members() + 8 * self.delay;
            self.effects.push_back(Effect::Exchange(member.clone()));
        }
    }

    /// Takes the time that a timer was late, or that an answer took.
    fn observe(&mut self, late: Duration) {
        self.delay = self.delay.max(late.saturating_sub(SLACK)).min(MAX_DELAY);
    }

    /// When the wait for the latest probe of a call ends.
    fn due(&self, call: &Call) -> Instant {
        call.latest + self.round(call.is_last)
    }

    fn round(&self, is_last: bool) -> Duration {
        let round = if is_last {
            LAST_ROUND + LAST_ROUND_PER_MEMBER * self.members()
        } else {
            ROUND
        };
        round + 2 * self.delay
    }

    /// Number of unanswered probes that end a call.
    fn probes(&self, call: &Call) -> u32 {
        if call.is_last {
            return LAST_PROBES;
        }
        // Four for each power of ten: among more members, some are always slow.
        let probes = PROBES.max(u128::from(self.members()).pow(4).ilog10());
        // A node that hears none of several members is more likely cut off itself.
        let is_deaf = self.ring.len() > 2 && self.heard < call.since;
        if is_deaf { 2 * probes } else { probes }
    }

    /// Number of live members, this node included.
    fn members(&self) -> u32 {
        u32::try_from(self.ring.len() + 1).unwrap_or(u32::MAX)
    }
}

impl Call {
    const fn new(now: Instant) -> Self {
        Self {
            since: now,
            latest: now,
            probes: 1,
            is_last: false,
        }
    }
}

#[cfg(test)]
mod tests;
