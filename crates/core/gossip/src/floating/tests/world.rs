//! The clock of a simulation, and the drivers of its state machines.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::machine::{Daemon, Layout, Machine, Program};
use super::network::{ROUTER, ROUTER_ADDRESS, Traffic};
use crate::floating::{
    Echoes, Effect, Election, HookVerb, Input, Keeper, KeeperEffect, KeeperInput, MOVE_LEAD,
    RequestId, Stance,
};
use crate::{Body, Rng, Tables};

const GOSSIP_INTERVAL: Duration = Duration::from_millis(100);

/// Some nodes with one floating address. Times are in seconds.
pub(super) struct World {
    pub(super) now: Instant,
    pub(super) machines: Vec<Machine>,
    pub(super) rng: Rng,
    /// The traffic that is dropped, by sender and receiver.
    pub(super) cuts: BTreeSet<(usize, usize, Traffic)>,
    /// Whether a machine outside the cluster has the address.
    pub(super) has_stranger: bool,
    /// The node and Ethernet address of the last announcement that the router has heard.
    pub(super) announced: Option<(usize, [u8; 6])>,
    /// The node whose `take` has succeeded last.
    pub(super) routed_to: Option<usize>,
    /// All calls of hooks.
    pub(super) calls: Vec<(usize, HookVerb)>,
    /// For each node, the holders through which it has last sent its replies.
    pub(super) redirects: BTreeMap<usize, BTreeSet<IpAddr>>,
    /// The answers that are under way, each with its time and its node.
    answers: Vec<(Instant, usize, Input)>,
    next_gossip: Instant,
    start: Instant,
}

impl World {
    pub(super) fn new(seed: u64, count: usize, prepare: impl Fn(&mut [Machine])) -> Self {
        println!("seed {seed}");
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let mut world = Self {
            now,
            machines: (0..count).map(Machine::new).collect(),
            rng: Rng::new(seed),
            cuts: BTreeSet::new(),
            has_stranger: false,
            announced: None,
            routed_to: None,
            calls: Vec::new(),
            redirects: BTreeMap::new(),
            answers: Vec::new(),
            next_gossip: now,
            start: now,
        };
        prepare(&mut world.machines);
        for node in 0..count {
            world.start(node);
            let pause = Duration::from_millis(world.rng.number() % 200);
            world.run(pause.as_secs_f64());
        }
        world
    }

    /// Starts netd, which joins gossip without records.
    pub(super) fn start(&mut self, node: usize) {
        let (machine, rng) = (&mut self.machines[node], Rng::new(self.rng.number()));
        let hook = machine.hook.map(|_| "hook".to_owned());
        let (wanted, stored) = (machine.wanted(), machine.stored.clone());
        machine.has_power = true;
        machine.daemon = Some(Daemon {
            election: Election::new(wanted, stored, hook, rng, self.now + machine.startup),
            tables: Tables::default(),
            liveness: BTreeMap::new(),
            deadlines: BTreeMap::new(),
        });
        let keys = machine.table.entries().map(|(key, ..)| (key.into(), None));
        let removals = keys.collect();
        let input = self.publish(node, removals);
        self.handle(node, input);
    }

    /// Ends netd, and leaves the kernel running.
    pub(super) fn kill(&mut self, node: usize) {
        self.answers.retain(|(_, receiver, _)| *receiver != node);
        let machine = &mut self.machines[node];
        machine.daemon = None;
        let (name, standbys) = (machine.name.clone(), take(&mut machine.standbys));
        if !standbys.is_empty() {
            let has_hook = machine.hook.is_some();
            machine.keeper = Some(Keeper::new(name, standbys, has_hook, self.now));
        }
    }

    pub(super) fn power_off(&mut self, node: usize) {
        self.kill(node);
        let machine = &mut self.machines[node];
        (machine.has_power, machine.lease, machine.keeper) = (false, None, None);
    }

    /// Changes a node, and tells its netd.
    pub(super) fn change(&mut self, node: usize, change: impl FnOnce(&mut Machine)) {
        change(&mut self.machines[node]);
        self.handle(node, Input::Wanted(self.machines[node].wanted()));
    }

    /// Does what `netctl address move` does, for two seconds.
    pub(super) fn move_to(&mut self, node: usize) {
        let claims = self.machines.iter().filter_map(Machine::claim);
        let term = claims.map(|claim| claim.term).max().unwrap_or(0) + MOVE_LEAD;
        self.change(node, |machine| machine.spec.move_term = term);
        self.run(2.0);
        self.change(node, |machine| machine.spec.move_term = 0);
    }

    /// The nodes that have the address on an interface.
    pub(super) fn holders(&self) -> Vec<usize> {
        let nodes = 0..self.machines.len();
        nodes
            .filter(|node| self.machines[*node].has_address(self.now))
            .collect()
    }

    /// Whether the last announcement leads clients to a node.
    pub(super) fn leads_to(&self, node: usize) -> bool {
        self.announced == Some((node, self.machines[node].mac))
    }

    pub(super) fn stance(&self, node: usize) -> Option<Stance> {
        Some(self.machines[node].claim()?.stance)
    }

    /// Whether the claim of a node has this text.
    pub(super) fn says(&self, node: usize, text: &str) -> bool {
        format!("{:?}", self.stance(node)).contains(text)
    }

    pub(super) fn run(&mut self, seconds: f64) {
        self.always(seconds, |_| true);
    }

    /// Runs for some time, and checks a condition after each event.
    #[track_caller]
    pub(super) fn always(&mut self, seconds: f64, holds: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_secs_f64(seconds);
        while self.now < end {
            self.step(end);
            assert!(holds(self), "holders: {:?}", self.holders());
        }
    }

    /// Runs until a condition holds, which has to be in time.
    #[track_caller]
    pub(super) fn within(&mut self, seconds: f64, holds: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_secs_f64(seconds);
        while !holds(self) {
            assert!(self.now < end, "too late; holders: {:?}", self.holders());
            self.step(end);
        }
    }

    pub(super) fn log(&self, event: &str) {
        println!("{:7.2} {event}", (self.now - self.start).as_secs_f64());
    }

    /// Advances to the next event.
    fn step(&mut self, end: Instant) {
        let timeouts = self.machines.iter().flat_map(|machine| {
            let daemon = machine.daemon.as_ref();
            let election = daemon.and_then(|daemon| daemon.election.poll_timeout());
            let keeper = machine.keeper.as_ref().and_then(Keeper::poll_timeout);
            election.into_iter().chain(keeper)
        });
        let arrivals = self.answers.iter().map(|(time, ..)| *time);
        let next = timeouts
            .chain(arrivals)
            .fold(self.next_gossip, Instant::min);
        self.now = next.min(end).max(self.now);
        let now = self.now;
        let arrived = self.answers.extract_if(.., |(time, ..)| *time <= now);
        for (_, node, answer) in Vec::from_iter(arrived) {
            if let Input::HookEnded(_, Ok(())) = answer
                && self.calls.iter().rfind(|(caller, _)| *caller == node)
                    == Some(&(node, HookVerb::Take))
            {
                self.routed_to = Some(node);
            }
            self.handle(node, answer);
        }
        let is_gossip_due = now >= self.next_gossip;
        if is_gossip_due {
            self.next_gossip = now + GOSSIP_INTERVAL;
        }
        for node in 0..self.machines.len() {
            if is_gossip_due && self.machines[node].daemon.is_some() {
                self.gossip(node);
            }
            self.handle(node, Input::Timeout);
            self.drive_keeper(node);
        }
    }

    pub(super) fn handle(&mut self, node: usize, input: Input) {
        let mut next = Some(input);
        while let Some(daemon) = &mut self.machines[node].daemon {
            if let Some(input) = next {
                daemon.election.handle(input, self.now);
            }
            let Some(effect) = daemon.election.poll_effect() else {
                return;
            };
            next = self.carry_out(node, effect);
        }
    }

    fn carry_out(&mut self, node: usize, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Observe { choices, .. } => {
                let layout = Layout::of(&self.machines);
                let observation = self.machines[node].observe(choices, layout, self.now);
                return Some(Input::Observed(observation));
            }
            Effect::Lease { address, .. } if self.machines[node].refuses_leases => {
                return Some(Input::Leased(address, Err("no memory".to_owned())));
            }
            Effect::Lease {
                address, seconds, ..
            } => {
                self.lease(node, seconds);
                return Some(Input::Leased(address, Ok(())));
            }
            Effect::Release(_) => self.machines[node].lease = None,
            Effect::Announce(address, interface) => {
                assert!(self.machines[node].has_address(self.now));
                if self.passes(node, ROUTER, Traffic::Arp) {
                    self.announced = Some((node, interface.mac?));
                }
                return Some(Input::Announced(address, Ok(())));
            }
            Effect::Publish(changes) => return Some(self.publish(node, changes)),
            Effect::Probe(request, question) => {
                let (answer, delay) = self.ask(node, &question);
                self.answer_after(delay, node, Input::Probed(request, answer));
            }
            Effect::PingNode {
                node: target,
                tunnel_end,
            } => {
                let other = self.node_at(target)?;
                let echoes = Echoes {
                    is_direct: self.answers(node, other, Traffic::Ping),
                    is_tunnelled: tunnel_end.is_some()
                        && self.answers(node, other, Traffic::Tunnel),
                    is_forbidden: false,
                };
                let is_complete = echoes.is_direct && echoes.is_tunnelled == tunnel_end.is_some();
                let delay = if is_complete { 1 } else { 1000 };
                self.answer_after(delay, node, Input::NodePinged(target, echoes));
            }
            Effect::ListNeighbours(interface) => {
                return Some(Input::Neighbours(interface, vec![ROUTER_ADDRESS.into()]));
            }
            Effect::AskNeighbour(interface, neighbour) => {
                if self.answers(
                    node,
                    self.node_at(neighbour).unwrap_or(ROUTER),
                    Traffic::Arp,
                ) {
                    self.answer_after(1, node, Input::NeighbourReplied(interface.index, neighbour));
                }
            }
            Effect::RunHook(request, verb) => self.run_hook(node, request, verb),
            Effect::KillHook(_) => self.answers.retain(|(_, receiver, answer)| {
                *receiver != node || !matches!(answer, Input::HookEnded(..))
            }),
            Effect::Keep(_, standbys) => self.machines[node].standbys = standbys,
            Effect::RedirectReplies(holders) => {
                let others = holders.into_values().flat_map(|holders| holders.others);
                self.redirects.insert(node, others.collect());
            }
            Effect::Store(eligible) => self.machines[node].stored = eligible,
            Effect::LogClaim(..) | Effect::LogHookFault(_) => {}
        }
        None
    }

    fn lease(&mut self, node: usize, seconds: u32) {
        self.machines[node].lease = Some(self.now + Duration::from_secs(seconds.into()));
    }

    fn answer_after(&mut self, milliseconds: u64, node: usize, answer: Input) {
        let time = self.now + Duration::from_millis(milliseconds);
        self.answers.push((time, node, answer));
    }

    fn publish(&mut self, node: usize, changes: Vec<(String, Option<Body>)>) -> Input {
        let before = self.machines[node].claim();
        for (key, body) in changes {
            Arc::make_mut(&mut self.machines[node].table).write(&key, body.as_ref());
        }
        let claim = self.machines[node].claim();
        if claim != before {
            self.log(&format!("n{node}: {claim:?}"));
        }
        let machine = &mut self.machines[node];
        let daemon = machine.daemon.as_mut().unwrap();
        daemon
            .tables
            .insert(machine.name.clone(), machine.table.clone());
        Input::Gossip(Some(daemon.members()))
    }

    fn run_hook(&mut self, node: usize, request: RequestId, verb: HookVerb) {
        let is_running = self.answers.iter().any(|(_, receiver, answer)| {
            *receiver == node && matches!(answer, Input::HookEnded(..))
        });
        assert!(!is_running, "n{node} runs its hook twice at a time");
        self.calls.push((node, verb));
        let (delay, result) = match self.machines[node].hook.unwrap() {
            Program::Succeeds => (300, Ok(())),
            Program::Fails => (300, Err("exit status: 1".to_owned())),
            Program::Hangs => (3_600_000, Ok(())),
        };
        self.answer_after(delay, node, Input::HookEnded(request, result));
    }

    fn drive_keeper(&mut self, node: usize) {
        let mut next = Some(KeeperInput::Timeout);
        while let Some(keeper) = &mut self.machines[node].keeper {
            if let Some(input) = next.take() {
                keeper.handle(input, self.now);
            }
            let Some(effect) = keeper.poll_effect() else {
                return;
            };
            let (address, is_leased) =
                (self.machines[node].address, self.holders().contains(&node));
            match effect {
                KeeperEffect::Survey(names) => {
                    let running = (0..self.machines.len())
                        .filter(|other| self.answers(node, *other, Traffic::Gossip))
                        .map(|other| &self.machines[other])
                        .filter(|other| names.contains(&other.name))
                        .map(|other| (other.name.clone(), other.daemon.is_some()));
                    next = Some(KeeperInput::Surveyed {
                        running: running.collect(),
                        leased: is_leased.then_some(address).into_iter().collect(),
                    });
                }
                KeeperEffect::Probe(addresses) => {
                    let is_taken = self.owner(node, Traffic::Arp).is_some();
                    let answers = addresses.into_iter().map(|address| (address, is_taken));
                    next = Some(KeeperInput::Probed(answers.collect()));
                }
                KeeperEffect::Prolong(..) if !is_leased => {}
                KeeperEffect::Prolong(_, seconds) | KeeperEffect::Resume(_, seconds) => {
                    self.lease(node, seconds);
                }
                KeeperEffect::Release(_) => self.machines[node].lease = None,
            }
        }
    }
}
