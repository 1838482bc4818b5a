//! Detectors, a network between them, and a processor that they share.
//!
//! Gossip is modelled by its outcome: an accusation reaches all members, and so does the refutation of one that runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::NodeName;

use crate::Rng;
use crate::detector::{Detector, Effect};

const LATENCY: Duration = Duration::from_millis(1);
/// Time that gossip takes to reach all members.
const GOSSIP: Duration = Duration::from_millis(100);

#[derive(Debug)]
enum Event {
    Timer(Instant),
    /// A probe by a member, perhaps through a helper.
    Probe(usize, u32, Option<usize>),
    /// A member's request to probe another one.
    Help(usize, u32, usize),
    Answer(u32),
    Accusation(usize),
    Refutation(usize),
}

pub(super) struct World {
    pub(super) now: Instant,
    detectors: Vec<Detector>,
    timers: Vec<Option<Instant>>,
    /// By time and serial number; each with its member, and whether it has waited for the processor.
    events: BTreeMap<(Instant, usize), (usize, Event, bool)>,
    serial: usize,
    rng: Rng,
    /// Members that do nothing.
    pub(super) stopped: BTreeSet<usize>,
    /// Members that only answer, and probe no successor.
    pub(super) passive: BTreeSet<usize>,
    /// Pairs that cannot reach each other, the lower number first.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    pub(super) loss_per_cent: usize,
    /// Time that the processor takes for an event, and the time at which it is free.
    pub(super) cost: Duration,
    free: Instant,
    pub(super) counts: Counts,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Timers and datagrams.
    pub(super) wake_ups: usize,
    pub(super) probes: usize,
    pub(super) accusations: usize,
    pub(super) exchanges: usize,
    /// For each member, the times at which others have found it dead.
    pub(super) deaths: BTreeMap<usize, Vec<Instant>>,
}

pub(super) fn name(member: usize) -> NodeName {
    format!("n{member}").parse().unwrap()
}

fn index(member: &NodeName) -> usize {
    member.as_str()[1..].parse().unwrap()
}

impl World {
    /// Members that have known each other for a while.
    pub(super) fn new(members: usize, seed: u64) -> Self {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let mut rng = Rng::new(seed);
        let names: Vec<_> = (0..members).map(name).collect();
        let detectors = names.iter().map(|own| {
            let tick = now + Duration::from_millis(rng.number() % 500);
            let mut detector = Detector::new(own, Rng::new(rng.number()), tick);
            for other in names.iter().filter(|other| *other != own) {
                detector.member_up(other, now);
            }
            detector
        });
        let mut world = Self {
            now,
            detectors: detectors.collect(),
            timers: vec![None; members],
            events: BTreeMap::new(),
            serial: 0,
            rng,
            stopped: BTreeSet::new(),
            passive: BTreeSet::new(),
            cuts: BTreeSet::new(),
            loss_per_cent: 0,
            cost: Duration::ZERO,
            free: now,
            counts: Counts::default(),
        };
        (0..members).for_each(|member| world.attend(member));
        world.run(Duration::from_secs(2));
        world.counts = Counts::default();
        world
    }

    pub(super) fn predecessor(&self, member: usize) -> usize {
        index(self.detectors[member].ring.predecessor().unwrap())
    }

    /// Has an accusation reach all members but the accused, which therefore does not refute it.
    pub(super) fn slander(&mut self, accused: usize) {
        for member in (0..self.detectors.len()).filter(|member| *member != accused) {
            self.add(self.now, member, Event::Accusation(accused));
        }
    }

    pub(super) fn doubt(&mut self, member: usize, doubted: usize) {
        self.detectors[member].doubted(&name(doubted), self.now);
        self.attend(member);
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, serial), (member, event, has_waited)) = next.remove_entry();
            self.now = at;
            let is_stale = matches!(event, Event::Timer(due) if self.timers[member] != Some(due));
            if is_stale || self.stopped.contains(&member) {
                continue;
            }
            if has_waited {
                self.counts.wake_ups += 1;
                self.handle(member, &event);
                self.attend(member);
            } else {
                self.free = self.free.max(at) + self.cost;
                self.events
                    .insert((self.free, serial), (member, event, true));
            }
        }
        self.now = end;
    }

    fn handle(&mut self, member: usize, event: &Event) {
        let (detector, now) = (&mut self.detectors[member], self.now);
        match *event {
            Event::Timer(_) => {
                self.timers[member] = None;
                if !self.passive.contains(&member) {
                    detector.handle_timeout(now);
                }
            }
            Event::Probe(from, number, helper) => {
                let sender = helper.unwrap_or(from);
                detector.handle_probe(&name(sender), now);
                if helper.is_none_or(|helper| self.arrives(member, helper)) {
                    self.send(helper.unwrap_or(member), from, Event::Answer(number));
                }
            }
            Event::Help(from, number, silent) => {
                self.send(member, silent, Event::Probe(from, number, Some(member)));
            }
            Event::Answer(number) => drop(detector.handle_answer(number, now)),
            Event::Accusation(accused) if accused == member => {
                self.tell_all(|| Event::Refutation(member));
            }
            Event::Accusation(accused) => detector.accused(&name(accused), now),
            Event::Refutation(accused) => detector.refuted(&name(accused)),
        }
    }

    /// Executes a member's effects, and sets its timer.
    fn attend(&mut self, own: usize) {
        while let Some(effect) = self.detectors[own].poll_effect() {
            match effect {
                Effect::Probe { member, number, .. } => {
                    self.counts.probes += 1;
                    self.send(own, index(&member), Event::Probe(own, number, None));
                }
                Effect::ProbeThrough {
                    helper,
                    member,
                    number,
                } => {
                    self.counts.probes += 1;
                    let request = Event::Help(own, number, index(&member));
                    self.send(own, index(&helper), request);
                }
                Effect::Accuse { member, .. } => {
                    self.counts.accusations += 1;
                    self.tell_all(|| Event::Accusation(index(&member)));
                }
                Effect::Dead(member) => {
                    let deaths = self.counts.deaths.entry(index(&member));
                    deaths.or_default().push(self.now);
                }
                Effect::Exchange(member) => {
                    self.counts.exchanges += 1;
                    self.add(self.now, index(&member), Event::Accusation(index(&member)));
                }
            }
        }
        let due = self.detectors[own].poll_timeout();
        let due = due.filter(|_| !self.passive.contains(&own));
        if std::mem::replace(&mut self.timers[own], due) != due
            && let Some(due) = due
        {
            self.add(due.max(self.now), own, Event::Timer(due));
        }
    }

    fn tell_all(&mut self, event: impl Fn() -> Event) {
        for member in 0..self.detectors.len() {
            self.add(self.now + GOSSIP, member, event());
        }
    }

    fn send(&mut self, from: usize, to: usize, event: Event) {
        if self.arrives(from, to) {
            self.add(self.now + LATENCY, to, event);
        }
    }

    fn arrives(&mut self, from: usize, to: usize) -> bool {
        let is_cut = self.cuts.contains(&(from.min(to), from.max(to)));
        !is_cut && self.rng.below(100) >= self.loss_per_cent
    }

    fn add(&mut self, at: Instant, member: usize, event: Event) {
        self.serial += 1;
        self.events
            .insert((at, self.serial), (member, event, false));
    }
}
