//! The part of a holder: the lease on the interface, announcements, and calls of the hook.

use dataplane::floating::{FloatingError, Interface};
use gossip::floating::{Peer, Side, Stance};
use model::chain;
use model::edge::Floating;
use tokio::time::Instant;

use super::{Address, REMINDER, RETRY, WARM_UP};
use crate::agent::floating::hook::{self, Hook};
use crate::agent::floating::nodes::has_heir;
use crate::agent::floating::round::Round;

/// Lease in seconds while another node can take over: two nodes answer for that long after netd has died.
pub(in crate::agent::floating) const SHORT_LEASE: u32 = 10;
/// Lease in seconds otherwise: the address outlives an upgrade.
pub(in crate::agent::floating) const LONG_LEASE: u32 = 600;
/// Announcements in consecutive ticks, after a change and in each [`REMINDER`].
const ANNOUNCEMENTS: u32 = 5;
/// Calls of the hook, one in each [`RETRY`], by which the stronger side undoes that of a lost node, however late it ends.
const RECLAIMS: u64 = hook::TIMEOUT.as_secs() / RETRY.as_secs() + 2;

impl Address {
    pub(super) async fn hold(
        &mut self,
        (interface, term): (&Interface, u64),
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Stance {
        let (now, is_new) = (Instant::now(), !self.claim.is_holder());
        let alive = || peers.iter().filter(|it| it.is_alive);

        let (lease, renewal) = if has_heir(peers) && !spec.is_on_all {
            (SHORT_LEASE, RETRY)
        } else {
            (LONG_LEASE, REMINDER)
        };
        if is_new
            || lease != self.lease
            || now >= self.due
            || !round.host.leased().contains(&self.address)
        {
            if let Err(error) = round.host.lease(interface, self.address, lease).await {
                return self.fail(Stance::Unfit(chain(&error)));
            }
            (self.lease, self.due) = (lease, now + renewal);
        }
        self.claim.term = term;
        if is_new {
            self.probed = now;
            let lost = || peers.iter().filter(|it| !it.is_alive);
            self.is_stand_in = lost().any(|it| it.claim.is_holder())
                && lost().any(|it| it.offer.is_some_and(|it| it.has_tasks));
        }
        self.is_stand_in = self.is_stand_in
            && term != spec.move_term
            && !round.nodes.lost_with_all_tasks().is_empty();
        let company = Vec::from_iter(alive().map(|it| (it.name.clone(), it.claim.is_holder())));
        // The other side may have taken over.
        let has_shrunk = company.len() < self.company.len();
        let has_lost = self.side != Side::Stronger && has_shrunk;
        let has_changed = is_new
            | (std::mem::replace(&mut self.company, company) != self.company && !has_lost)
            | (std::mem::replace(&mut self.ethernet, interface.ethernet()) != self.ethernet);
        if has_changed || (now - self.announced >= REMINDER && self.side != Side::Idle) {
            (self.announcements, self.announced) = (ANNOUNCEMENTS, now);
        }
        // After a restart another node may have taken over.
        if let Some(hook) = self
            .hook
            .as_ref()
            .filter(|_| is_new || self.known_since.elapsed() >= WARM_UP)
        {
            let (left, last) = &mut self.hook_calls;
            if has_shrunk || (is_new && round.nodes.has_lost()) {
                *left = RECLAIMS;
            }
            let is_due = self.announced == now || (*left > 0 && now - *last >= RETRY);
            if has_changed || (is_due && self.side == Side::Stronger) {
                (*left, *last) = (left.saturating_sub(1), now);
                hook.repeat();
            } else {
                hook.take();
            }
        }
        let is_quiet = spec.is_on_all || self.is_stand_in;
        if !is_quiet && self.announcements > 0 && (has_changed || round.is_tick) {
            self.announcements -= 1;
            if let Err(error) = interface.announce(self.address) {
                return Stance::Holder(format!("announce the address: {error}"));
            }
        }
        let rival = self
            .rival
            .as_ref()
            .map(|it| format!("second holder: {it} answers for the address too"));
        Stance::Holder(
            self.hook
                .as_ref()
                .map(Hook::fault)
                .or(rival)
                .or_else(|| self.broken_path.clone())
                .unwrap_or_default(),
        )
    }

    /// A cloud routes the address here until the hook of a successor has succeeded, so it stays until then.
    pub(super) async fn release(
        &mut self,
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<(), FloatingError> {
        let is_taken = peers
            .iter()
            .any(|it| it.is_alive && it.claim.stance == Stance::Holder(String::new()));
        if let Some(hook) = self.hook.as_ref().filter(|it| it.may_be_routed())
            && !is_taken
            && (has_heir(peers) || spec.exclusion.iter().all(|it| it == Floating::DRAINED))
            && let Some(Ok(interface)) = &self.interface
        {
            hook.rest();
            if round.is_tick {
                round
                    .host
                    .lease(interface, self.address, SHORT_LEASE)
                    .await?;
            }
            return Ok(());
        }
        self.hook.iter().for_each(Hook::release);
        round.host.release(self.address).await
    }
}
