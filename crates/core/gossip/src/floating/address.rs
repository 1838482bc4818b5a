//! One floating address on this node: whether the node is fit for it, and the takeover.

mod holder;
mod interface;

use std::mem::{replace, take};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::NodeName;
use model::edge::{Floating, Interface, Terms};

use self::holder::Holding;
pub(super) use self::holder::{LONG_LEASE, SHORT_LEASE};
pub(super) use self::interface::choices;
use super::effect::Effect;
use super::hook::Hook;
use super::nodes::has_successor;
use super::probe::{Check, Probe, STRANDED};
use super::round::Round;
use super::{Claim, Peer, Side, Stance, Step};
use crate::{Presence, Rng};

/// Interval at which the host is observed, and leases and announcements are repeated if due.
pub(super) const TICK: Duration = Duration::from_millis(500);
/// Time in which a node hears of the others' claims before it takes an address that is new to it.
const WARM_UP: Duration = Duration::from_secs(2);
/// Time for which a live holder counts as such without a claim: a netd that restarts joins gossip without one.
const RESTART: Duration = Duration::from_secs(5);
/// Interval of the renewals of a short lease, and of probes and attempts after a failure.
const RETRY: Duration = Duration::from_secs(3);
/// Most milliseconds by which an attempt after a failure comes later than that.
const JITTER_MS: u64 = 1500;
/// Interval at which a holder asks for a second one while no node is lost.
const SURVEY: Duration = Duration::from_secs(15);
/// Interval of announcements, calls of the hook, and renewals of a long lease.
const REMINDER: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Address {
    address: IpAddr,
    claim: Claim,
    /// Since when the node knows the address, or has its interface again.
    known_since: Instant,
    /// Whether it has been without that interface or a majority, and may not have heard of a holder since.
    was_cut_off: bool,
    /// The last live holder, and the time at which it was seen.
    seen_holder: Option<(NodeName, Claim, Instant)>,
    /// The interface that the last search has found.
    interface: Option<Interface>,
    /// The last failure, and the time until which it keeps the node from the address.
    failure: Option<(Stance, Instant)>,
    /// The side on which the node was at the last step.
    side: Side,
    probe: Option<Probe>,
    /// The takeover that waits for its lease.
    takeover: Option<Takeover>,
    /// Since when a holder or standby gets answers on its link.
    link_works_since: Option<Instant>,
    /// The node with backends or the link that this node does not reach, in words.
    broken_path: Option<String>,
    holding: Holding,
    hook: Option<Hook>,
}

/// A node claims an address only once the kernel has it: the claim makes the former holder let go.
#[derive(Debug)]
struct Takeover {
    interface: Interface,
    term: u64,
    is_leased: bool,
}

impl Address {
    /// An address that the node has from before a restart is held with the lowest term: any takeover since wins.
    pub(super) fn new(address: IpAddr, is_leased: bool, hook: Option<Hook>, now: Instant) -> Self {
        let stance = if is_leased {
            Stance::Holder(hook.as_ref().map(Hook::fault).unwrap_or_default())
        } else {
            Stance::Standby
        };
        Self {
            address,
            claim: Claim {
                term: is_leased.into(),
                stance,
            },
            known_since: now,
            was_cut_off: false,
            seen_holder: None,
            interface: None,
            failure: None,
            side: Side::Stronger,
            probe: None,
            takeover: None,
            link_works_since: None,
            broken_path: None,
            holding: Holding::new(now),
            hook,
        }
    }

    pub(super) const fn claim(&self) -> &Claim {
        &self.claim
    }

    pub(super) const fn probe_mut(&mut self) -> Option<&mut Probe> {
        self.probe.as_mut()
    }

    pub(super) const fn hook_mut(&mut self) -> Option<&mut Hook> {
        self.hook.as_mut()
    }

    /// Returns its hook, whose `release` may be due.
    pub(super) fn remove(mut self) -> Option<Hook> {
        self.hook.iter_mut().for_each(Hook::release);
        self.hook
    }

    /// Returns whether the result calls for a step.
    pub(super) fn handle_lease(
        &mut self,
        result: Result<(), String>,
        rng: &mut Rng,
        now: Instant,
    ) -> bool {
        match (result, &mut self.takeover) {
            (Ok(()), None) => return false,
            (Ok(()), Some(takeover)) => takeover.is_leased = true,
            (Err(error), _) => {
                self.takeover = None;
                self.fail(Stance::Unfit(error), rng, now);
            }
        }
        true
    }

    pub(super) fn step<'a>(
        &mut self,
        spec: &Floating,
        round: &mut Round<'a>,
        mut peers: Vec<Peer<'a>>,
        last_holder: Option<&(NodeName, Terms)>,
    ) {
        // After a restart, the interface of a routed address is not known at once.
        let lacks_underlay = self.hook.is_some() && round.wanted.underlay.is_none();
        if lacks_underlay && round.since(self.known_since) < RESTART {
            return;
        }
        self.remember_holder(round, &mut peers);
        self.probe.take_if(|probe| !take(&mut probe.is_awaited));
        self.follow_side(round);
        let was_holder = self.claim.is_holder();
        let decision = match &self.takeover {
            Some(takeover) => Ok((takeover.interface.clone(), takeover.term)),
            None => self.decide(spec, round, &peers, last_holder),
        };
        let takeover = self.takeover.take();
        self.claim.stance = match decision {
            Ok((interface, term))
                if was_holder || takeover.is_some_and(|takeover| takeover.is_leased) =>
            {
                self.hold((&interface, term), spec, round, &peers)
            }
            Ok((interface, term)) => {
                self.lease(&interface, holder::lease_time(spec, &peers), round);
                self.takeover = Some(Takeover {
                    interface,
                    term,
                    is_leased: false,
                });
                return;
            }
            Err(stance) => {
                self.claim.term = self.claim.highest_term(&peers);
                self.release(spec, round, &peers);
                stance
            }
        };
        if was_holder != self.claim.is_holder() {
            let claim = self.claim.clone();
            round.effects.push(Effect::LogClaim(self.address, claim));
        }
    }

    /// Notes the live holder, or adds it to `peers` while its netd restarts.
    fn remember_holder<'a>(&mut self, round: &Round<'a>, peers: &mut Vec<Peer<'a>>) {
        if let Some(holder) = peers.iter().find(|peer| peer.is_live_holder()) {
            self.seen_holder = Some((holder.name.clone(), holder.claim.clone(), round.now));
            self.was_cut_off = false;
        } else if let Some((name, claim, seen)) = &self.seen_holder
            && round.since(*seen) < RESTART
            && peers.iter().all(|peer| peer.name != name)
            && let Some((name, liveness)) = round.nodes.members.liveness.get_key_value(name)
        {
            peers.push(Peer {
                name,
                is_alive: liveness.presence == Presence::Alive,
                claim: claim.clone(),
                offer: None,
            });
        }
    }

    fn follow_side(&mut self, round: &Round<'_>) {
        let before = replace(&mut self.side, round.nodes.side);
        if before == self.side {
            return;
        }
        (self.failure, self.probe) = (None, None);
        // Nodes return one after the other, and the holder may be the last.
        self.was_cut_off |= before != Side::Stronger && !self.claim.is_holder();
        if before == Side::Idle {
            self.known_since = round.now;
        }
    }

    /// The interface and term with which to hold the address, or else the node's stance.
    fn decide(
        &mut self,
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
        last_holder: Option<&(NodeName, Terms)>,
    ) -> Result<(Interface, u64), Stance> {
        if round.host.addresses.has(self.address) {
            return Err(Stance::Conflict(format!("node {}", round.wanted.node)));
        }
        self.check_exclusion(spec, round, peers, last_holder)?;
        let is_moved_here = spec.move_term > self.claim.highest_term(peers);
        self.review_failure(is_moved_here, peers, round.now);
        if spec.is_on_all && round.host.addresses.is_on_link(self.address) {
            let reason = "one of its subnets has the address: --mode all needs a routed one";
            return Err(Stance::Unfit(reason.to_owned()));
        }
        let interface = self.find_interface(spec, round).inspect_err(|_| {
            (self.known_since, self.was_cut_off) = (round.now, true);
        })?;
        let link_fault = self.check_link(spec, &interface, round, peers)?;
        if !round.wanted.serves_mesh {
            return Err(Stance::Unfit("its setting routing_mesh is off".to_owned()));
        }

        let is_holder = self.claim.is_holder();
        let is_ready = round.wanted.answered.contains(&self.address) && round.nodes.offer.is_some();
        if !is_holder && !is_ready {
            return Err(if self.is_warm(round) {
                Stance::Unfit("its data plane is not ready".to_owned())
            } else {
                Stance::Standby
            });
        }
        self.failure.take_if(|(_, until)| round.now >= *until);
        if let Some((stance, _)) = &self.failure {
            return Err(stance.clone());
        }
        if spec.is_on_all && self.side == Side::Idle && round.paths.is_stranded() {
            return Err(Stance::Unfit(STRANDED.to_owned()));
        }
        if !is_holder && !spec.is_on_all && !is_moved_here {
            let own = round.nodes.own(&self.claim);
            own.may_follow(last_holder, peers)?;
        }
        let path_fault = round
            .paths
            .check(spec, round.nodes, (&self.claim, peers), round.now)
            .map_err(|stance| self.fail(stance, round.rng, round.now))?;
        self.broken_path = path_fault.or(link_fault);
        if spec.is_on_all {
            return Ok((interface, 1));
        }
        let term = self.elect(spec, &interface, round, peers)?;
        Ok((interface, term))
    }

    fn is_warm(&self, round: &Round<'_>) -> bool {
        round.since(self.known_since) >= WARM_UP
    }

    /// Fails if managers do not want the address on this node.
    fn check_exclusion(
        &mut self,
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
        last_holder: Option<&(NodeName, Terms)>,
    ) -> Result<(), Stance> {
        let Some(reason) = &spec.exclusion else {
            return Ok(());
        };
        // A drained node still serves the mesh, also after a reboot.
        let was_last = self.claim.is_holder()
            || last_holder.is_some_and(|(name, _)| *name == round.wanted.node);
        if reason == Floating::DRAINED && was_last && !has_successor(peers) {
            return Ok(());
        }
        if reason != Floating::UNMATCHED {
            // Other nodes take any other reason for a sign that it has an interface.
            let interface = self.find_interface(spec, round)?;
            // It remains a witness of the holder's link.
            drop(self.check_link(spec, &interface, round, peers));
        }
        Err(Stance::Unfit(reason.clone()))
    }

    /// A node with a broken hook makes way for a successor. A failure ends sooner if the address has to come here.
    fn review_failure(&mut self, is_moved_here: bool, peers: &[Peer<'_>], now: Instant) {
        let has_successor = has_successor(peers);
        if let Some(hook) = &self.hook
            && hook.is_broken()
            && has_successor
        {
            self.failure = Some((Stance::Unfit(hook.fault()), now + REMINDER));
        }
        if let Some((_, until)) = &mut self.failure
            && (!has_successor || is_moved_here)
        {
            *until = (*until).min(now + 2 * RETRY);
        }
    }

    /// The term with which a fit node holds the address, or else its stance.
    fn elect(
        &mut self,
        spec: &Floating,
        interface: &Interface,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<u64, Stance> {
        let own = (&round.wanted.node, self.address);
        let step = self.claim.step(own, spec.move_term, peers);
        match step {
            Step::Keep => {
                self.look_for_rival(interface, round, peers)?;
                Ok(self.claim.term)
            }
            Step::Take(term) if self.claim.is_holder() => Ok(term),
            Step::Take(_) | Step::Probe(_) if !self.is_warm(round) => Err(Stance::Standby),
            Step::Take(term) if !self.was_cut_off && term == spec.move_term => Ok(term),
            Step::Take(term) | Step::Probe(term) => {
                let is_new = matches!(step, Step::Probe(_));
                if (is_new || self.was_cut_off) && round.nodes.have_forgotten(peers) {
                    return Err(Stance::Standby);
                }
                self.check_takeover(is_new, interface, round)?;
                Ok(term)
            }
            Step::Wait => Err(Stance::Standby),
        }
    }

    /// Succeeds once a probe has shown that the node may take an address without a live holder.
    fn check_takeover(
        &mut self,
        is_new: bool,
        interface: &Interface,
        round: &mut Round<'_>,
    ) -> Result<(), Stance> {
        if self.probe.is_none() {
            let is_routed = self.hook.is_some() && !round.host.addresses.is_on_link(self.address);
            let is_free =
                self.side == Side::Stronger && !self.was_cut_off && (!is_new || is_routed);
            let owner = match &self.hook {
                // Otherwise it would answer itself.
                Some(hook) if hook.may_be_routed() => None,
                _ if is_free => None,
                Some(_) => Some(Check::FreeByPing),
                None => Some(Check::FreeOnLink(interface.clone())),
            };
            // The kernel of a node without netd still serves its tasks.
            let tasks = (self.side == Side::Idle)
                .then(|| Check::ReachesTasks(Vec::from_iter(round.nodes.with_tasks())));
            let checks = [Check::Heard].into_iter().chain(tasks).chain(owner);
            self.probe = Some(Probe::start(self.address, checks.collect(), round.effects));
        }
        // The last reason stands meanwhile, so that other standbys do not wait.
        let result = self
            .probe_result()
            .ok_or_else(|| self.claim.stance.clone())?;
        if let Err(stance) = &result {
            // The lease of a holder without netd ends at any moment.
            let pause = if is_new { RETRY } else { TICK };
            self.failure = Some((stance.clone(), round.now + pause));
        }
        self.was_cut_off &= result.is_err();
        result
    }

    /// The result of the probe, once that has ended.
    fn probe_result(&mut self) -> Option<Result<(), Stance>> {
        let probe = self.probe.as_mut()?;
        let result = probe.result();
        probe.is_awaited = result.is_none();
        result
    }

    fn fail(&mut self, stance: Stance, rng: &mut Rng, now: Instant) -> Stance {
        // Two nodes that gave way to each other must not return together.
        let jitter = Duration::from_millis(rng.number() % JITTER_MS);
        self.failure = Some((stance.clone(), now + RETRY + jitter));
        stance
    }
}
