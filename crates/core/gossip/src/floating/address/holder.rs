//! The part of a holder: its lease, announcements, calls of the hook, and the search for a second holder.

use std::mem::replace;
use std::time::Instant;

use model::NodeName;
use model::edge::{Floating, Interface};

use super::{Address, REMINDER, RETRY, SURVEY};
use crate::floating::effect::Effect;
use crate::floating::hook::{self, Hook};
use crate::floating::nodes::has_successor;
use crate::floating::probe::{Check, Probe};
use crate::floating::round::Round;
use crate::floating::{Peer, Side, Stance};

/// Lease in seconds while another node can take over: two nodes answer for that long after netd has died.
pub(in crate::floating) const SHORT_LEASE: u32 = 10;
/// Lease in seconds otherwise: the address outlives an upgrade.
pub(in crate::floating) const LONG_LEASE: u32 = 600;
/// Announcements in consecutive ticks, after a change and in each [`REMINDER`].
const ANNOUNCEMENTS: u32 = 5;
/// Calls of the hook, one in each [`RETRY`], by which the stronger side undoes that of a lost node, however late it ends.
const RECLAIMS: u64 = hook::TIMEOUT.as_secs() / RETRY.as_secs() + 2;

/// The state that only a holder needs.
#[derive(Debug)]
pub(super) struct Holding {
    /// The length of the lease, in seconds.
    lease: u32,
    /// The time of its next renewal.
    renewal: Instant,
    /// The time of the last search for a second holder, or of the takeover.
    probed: Instant,
    /// The other machine that has answered that search.
    rival: Option<String>,
    /// The live nodes with a claim, and whether each is a holder. A change calls for announcements.
    claimants: Vec<(NodeName, bool)>,
    /// Index and Ethernet address of the interface, likewise.
    ethernet: Option<(u32, [u8; 6])>,
    /// Whether it has followed a lost holder whose side has all the tasks. It announces nothing then: clients that
    /// still reach that holder stay there, and the others ask.
    is_quiet: bool,
    /// The remaining announcements.
    announcements: u32,
    /// The time of the first of them.
    announced: Instant,
    /// The error of the last announcement.
    announcement_error: Option<String>,
    /// The remaining calls of the hook after the loss of a node.
    reclaims: u64,
    /// The time of the last repeated call.
    reclaimed: Instant,
}

impl Holding {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            lease: 0,
            renewal: now,
            probed: now,
            rival: None,
            claimants: Vec::new(),
            ethernet: None,
            is_quiet: false,
            announcements: 0,
            announced: now,
            announcement_error: None,
            reclaims: 0,
            reclaimed: now,
        }
    }
}

/// The seconds for which a holder leases its address.
pub(super) fn lease_time(spec: &Floating, peers: &[Peer<'_>]) -> u32 {
    if has_successor(peers) && !spec.is_on_all {
        SHORT_LEASE
    } else {
        LONG_LEASE
    }
}

impl Address {
    /// Returns whether the result calls for a step.
    pub(in crate::floating) fn handle_announcement(&mut self, result: Result<(), String>) -> bool {
        let error = &mut self.holding.announcement_error;
        replace(error, result.err()) != *error
    }

    pub(super) fn lease(&mut self, interface: &Interface, seconds: u32, round: &mut Round<'_>) {
        round.effects.push(Effect::Lease {
            address: self.address,
            interface: interface.clone(),
            seconds,
        });
        let leased = &mut round.host.addresses.leased;
        leased.insert(self.address, interface.index);
        let interval = if seconds == SHORT_LEASE {
            RETRY
        } else {
            REMINDER
        };
        (self.holding.lease, self.holding.renewal) = (seconds, round.now + interval);
    }

    /// Takes the step of a node that has the address, and returns its stance.
    pub(super) fn hold(
        &mut self,
        (interface, term): (&Interface, u64),
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Stance {
        let (now, is_new) = (round.now, !self.claim.is_holder());
        let seconds = lease_time(spec, peers);
        if seconds != self.holding.lease
            || now >= self.holding.renewal
            || !round.host.addresses.leased.contains_key(&self.address)
        {
            self.lease(interface, seconds, round);
        }
        self.claim.term = term;
        let holding = &mut self.holding;
        if is_new {
            holding.probed = now;
            let lost = || peers.iter().filter(|peer| !peer.is_alive);
            holding.is_quiet = lost().any(|peer| peer.claim.is_holder())
                && lost().any(|peer| peer.offer.is_some_and(|offer| offer.has_tasks));
        }
        holding.is_quiet = holding.is_quiet
            && term != spec.move_term
            && !round.nodes.lost_with_all_tasks().is_empty();

        let alive = peers.iter().filter(|peer| peer.is_alive);
        let claimants = alive.map(|peer| (peer.name.clone(), peer.claim.is_holder()));
        let earlier = replace(&mut holding.claimants, claimants.collect());
        let has_shrunk = holding.claimants.len() < earlier.len();
        // The other side may have taken over.
        let may_be_replaced = self.side != Side::Stronger && has_shrunk;
        let ethernet = interface.mac.map(|mac| (interface.index, mac));
        let has_changed = replace(&mut holding.ethernet, ethernet) != ethernet
            || is_new
            || earlier != holding.claimants && !may_be_replaced;
        if has_changed || round.since(holding.announced) >= REMINDER && self.side != Side::Idle {
            (holding.announcements, holding.announced) = (ANNOUNCEMENTS, now);
        }
        if holding.announcements == 0 {
            holding.announcement_error.take_if(|_| round.is_tick);
        } else if !spec.is_on_all && !holding.is_quiet && (has_changed || round.is_tick) {
            holding.announcements -= 1;
            let announcement = Effect::Announce(self.address, interface.clone());
            round.effects.push(announcement);
        }
        // After a restart another node may have taken over.
        if is_new || self.is_warm(round) {
            if has_shrunk || is_new && round.nodes.has_lost() {
                self.holding.reclaims = RECLAIMS;
            }
            self.call_hook(has_changed, now);
        }
        Stance::Holder(self.fault().unwrap_or_default())
    }

    fn call_hook(&mut self, has_changed: bool, now: Instant) {
        let (Some(hook), holding) = (&mut self.hook, &mut self.holding) else {
            return;
        };
        let is_due = holding.announced == now
            || holding.reclaims > 0 && now.duration_since(holding.reclaimed) >= RETRY;
        if has_changed || is_due && self.side == Side::Stronger {
            (holding.reclaims, holding.reclaimed) = (holding.reclaims.saturating_sub(1), now);
            hook.repeat();
        } else {
            hook.take();
        }
    }

    fn fault(&self) -> Option<String> {
        if let Some(error) = &self.holding.announcement_error {
            return Some(format!("announce the address: {error}"));
        }
        let rival = self.holding.rival.as_ref();
        let rival =
            rival.map(|machine| format!("second holder: {machine} answers for the address too"));
        let hook = self.hook.as_ref().map(Hook::fault);
        hook.or(rival).or_else(|| self.broken_path.clone())
    }

    /// Asks the link for a second holder: a node out of gossip's reach, or any machine. Only the stronger side then stays.
    pub(super) fn look_for_rival(
        &mut self,
        interface: &Interface,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<(), Stance> {
        let is_likely = round.nodes.has_lost() || self.holding.rival.is_some();
        let interval = if is_likely { RETRY } else { SURVEY };
        if self.hook.is_some() || round.since(self.holding.probed) < interval {
            return Ok(());
        }
        // A holder that gossip shows, such as the former one in a move, has lost the election and is about to learn that.
        let rival = if peers.iter().any(Peer::is_live_holder) {
            None
        } else {
            if self.probe.is_none() {
                let checks = vec![Check::FreeOnLink(interface.clone())];
                self.probe = Some(Probe::start(self.address, checks, round.effects));
            }
            match self.probe_result() {
                None => return Ok(()),
                Some(Err(Stance::Conflict(machine))) => Some(machine),
                Some(_) => None,
            }
        };
        self.holding.probed = round.now;
        let is_stronger = self.side == Side::Stronger;
        // A node without an offer takes addresses without asking.
        let yields = !is_stronger && peers.iter().all(|peer| peer.offer.is_some());
        if let Some(machine) = rival.as_ref().filter(|_| yields) {
            return Err(self.fail(Stance::Conflict(machine.clone()), round.rng, round.now));
        }
        // Another holder may answer clients without being heard here.
        if is_stronger && is_likely || self.holding.rival.is_some() && rival.is_none() {
            self.holding.announcements = self.holding.announcements.max(1);
        }
        self.holding.rival = rival;
        Ok(())
    }

    /// Lets the address go. A cloud routes it here until the hook of a successor has succeeded, so it stays until then.
    pub(super) fn release(&mut self, spec: &Floating, round: &mut Round<'_>, peers: &[Peer<'_>]) {
        (self.holding.rival, self.holding.announcement_error) = (None, None);
        let is_served =
            |peer: &Peer<'_>| peer.is_alive && peer.claim.stance == Stance::Holder(String::new());
        let mut exclusion = spec.exclusion.iter();
        if let Some(hook) = self.hook.as_mut().filter(|hook| hook.may_be_routed())
            && !peers.iter().any(is_served)
            && (has_successor(peers) || exclusion.all(|reason| reason == Floating::DRAINED))
            && let Some(interface) = self.interface.clone()
        {
            hook.rest();
            if round.is_tick {
                self.lease(&interface, SHORT_LEASE, round);
            }
            return;
        }
        self.hook.iter_mut().for_each(Hook::release);
        if round.host.addresses.leased.remove(&self.address).is_some() {
            round.effects.push(Effect::Release(self.address));
        }
    }
}
