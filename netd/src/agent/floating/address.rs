//! One floating address on this node: fitness, takeover, lease and announcements.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use dataplane::floating::{Choice, FloatingError, Host, Interface};
use gossip::floating::{Claim, Peer, Stance, Step};
use model::edge::Floating;
use model::{NodeName, chain};
use swim::{Presence, Snapshot};
use tokio::time::Instant;
use tracing::{info, warn};

use super::Wanted;
use super::hook::Hook;

/// Time in which a node hears of the others' claims before it takes an address that is new to it.
const WARM_UP: Duration = Duration::from_secs(2);
/// Lease in seconds while another node can take over: two nodes answer for that long after netd has died.
const SHORT_LEASE: u32 = 10;
/// Lease in seconds otherwise: the address outlives an upgrade.
const LONG_LEASE: u32 = 600;
/// Time for which a live holder counts as such without a claim: a netd that restarts joins gossip without one.
const RESTART: Duration = Duration::from_secs(5);
/// Interval of the renewals of a short lease, and of probes and attempts after a failure.
const RETRY: Duration = Duration::from_secs(3);
/// Announcements in consecutive ticks, after a change and in each [`REMINDER`].
const ANNOUNCEMENTS: u32 = 5;
/// Interval of announcements, calls of the hook, and renewals of a long lease.
const REMINDER: Duration = Duration::from_secs(60);

/// The surroundings of a step.
pub(super) struct Round<'a> {
    pub(super) host: &'a mut Host,
    pub(super) wanted: &'a Wanted,
    pub(super) snapshot: &'a Snapshot,
    /// Whether the host has just been observed.
    pub(super) is_tick: bool,
    /// Whether a step has probed: that takes long, and delays the others.
    pub(super) has_probed: bool,
}

pub(super) struct Address {
    address: IpAddr,
    claim: Claim,
    /// Since when the node knows the address, or has its interface again.
    known_since: Instant,
    /// Whether it has been without that interface, and may not have heard of a holder since.
    was_cut_off: bool,
    /// The last live holder, and the time at which it was seen.
    holder: Option<(NodeName, Claim, Instant)>,
    /// The length of the lease, in seconds.
    lease: u32,
    /// The interface as of the last tick, or the reason for having none.
    interface: Option<Result<Interface, String>>,
    /// The time of the next renewal, probe, or attempt after a failure.
    due: Instant,
    /// The last failure, which keeps the node from the address until `due`.
    setback: Option<Stance>,
    /// The live nodes with a claim, and whether each is a holder. A change calls for announcements.
    company: Vec<(NodeName, bool)>,
    /// Index and Ethernet address of the interface, likewise.
    ethernet: Option<(u32, [u8; 6])>,
    announcements: u32,
    announced: Instant,
    hook: Option<Hook>,
}

impl Address {
    /// An address that the node has from before a restart is held with the lowest term: any takeover since wins.
    pub(super) fn new(address: IpAddr, is_leased: bool, hook: Option<PathBuf>) -> Self {
        let (now, hook) = (Instant::now(), hook.map(|it| Hook::start(it, address)));
        Self {
            address,
            claim: Claim {
                term: is_leased.into(),
                stance: if is_leased {
                    Stance::Holder(String::new())
                } else {
                    Stance::Standby
                },
            },
            known_since: now,
            was_cut_off: false,
            holder: None,
            lease: 0,
            interface: None,
            due: now,
            setback: None,
            company: Vec::new(),
            ethernet: None,
            announcements: 0,
            announced: now,
            hook,
        }
    }

    pub(super) const fn claim(&self) -> &Claim {
        &self.claim
    }

    pub(super) fn release_hook(&self) {
        self.hook.iter().for_each(Hook::release);
    }

    pub(super) async fn step(&mut self, spec: &Floating, round: &mut Round<'_>) {
        let mut peers = peers(round.snapshot, &round.wanted.node, self.address);
        self.remember_holder(round.snapshot, &mut peers);
        let was_holder = self.claim.is_holder();
        let stance = match self.decide(spec, round, &peers).await {
            Ok((interface, term)) => self.hold((&interface, term), spec, round, &peers).await,
            Err(stance) => stance,
        };
        if !matches!(stance, Stance::Holder(_)) {
            self.claim.term = self.claim.highest_term(&peers);
            self.release_hook();
            if let Err(error) = round.host.release(self.address).await {
                warn!(address = %self.address, error = chain(&error), "cannot release a floating address");
            }
        }
        self.claim.stance = stance;
        match (was_holder, self.claim.is_holder()) {
            (false, true) => {
                info!(address = %self.address, term = self.claim.term, "floating address taken")
            }
            (true, false) => {
                info!(address = %self.address, now = ?self.claim.stance, "floating address released")
            }
            (false, false) | (true, true) => {}
        }
    }

    /// Notes the live holder, or adds it to `peers` while its netd restarts.
    fn remember_holder<'a>(&mut self, snapshot: &'a Snapshot, peers: &mut Vec<Peer<'a>>) {
        if let Some(holder) = peers.iter().find(|it| it.is_alive && it.claim.is_holder()) {
            self.holder = Some((holder.name.clone(), holder.claim.clone(), Instant::now()));
            self.was_cut_off = false;
        } else if let Some((name, claim, seen)) = &self.holder
            && seen.elapsed() < RESTART
            && peers.iter().all(|it| it.name != name)
            && let Some((name, liveness)) = snapshot.liveness.get_key_value(name)
        {
            peers.push(Peer {
                name,
                is_alive: liveness.presence == Presence::Alive,
                claim: claim.clone(),
            });
        }
    }

    /// The interface and term with which to hold the address, or else the node's stance.
    async fn decide(
        &mut self,
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<(Interface, u64), Stance> {
        if round.host.has_foreign(self.address) {
            return Err(Stance::Conflict(format!("node {}", round.wanted.node)));
        }
        if let Some(reason) = &spec.exclusion {
            return Err(Stance::Unfit(reason.clone()));
        }
        if spec.is_on_all && round.host.is_on_link(self.address) {
            let reason = "one of its subnets has the address: --mode all needs a routed one";
            return Err(Stance::Unfit(reason.to_owned()));
        }
        let interface = self.interface(spec, round).await.map_err(|reason| {
            (self.known_since, self.was_cut_off) = (Instant::now(), true);
            Stance::Unfit(reason)
        })?;
        let is_holder = self.claim.is_holder();
        let is_warm = self.known_since.elapsed() >= WARM_UP;
        if !is_holder && !round.wanted.answered.contains(&self.address) {
            let unfit = Stance::Unfit("its data plane is not ready".to_owned());
            return Err(if is_warm { unfit } else { Stance::Standby });
        }
        if let Some(setback) = self.setback.as_ref().filter(|_| Instant::now() < self.due) {
            return Err(setback.clone());
        }
        self.setback = None;
        if spec.is_on_all {
            return Ok((interface, 1));
        }
        match self
            .claim
            .step((&round.wanted.node, self.address), spec.move_term, peers)
        {
            Step::Keep => Ok((interface, self.claim.term)),
            Step::Take(term) if is_holder || (is_warm && !self.was_cut_off) => {
                Ok((interface, term))
            }
            Step::Take(term) | Step::Probe(term)
                if is_warm
                    && !is_forgotten(round, peers)
                    && !std::mem::replace(&mut round.has_probed, true) =>
            {
                self.probe(&interface).await?;
                self.was_cut_off = false;
                Ok((interface, term))
            }
            Step::Take(_) | Step::Probe(_) | Step::Wait => Err(Stance::Standby),
        }
    }

    async fn interface(&mut self, spec: &Floating, round: &Round<'_>) -> Result<Interface, String> {
        if let Some(known) = self.interface.as_ref().filter(|_| !round.is_tick) {
            return known.clone();
        }
        let choice = match &spec.interface {
            Some(name) => Choice::Named(name),
            None if spec.is_on_all => Choice::Named("lo"),
            None => Choice::Subnet(self.address),
        };
        let mut found = round.host.interface(choice).await;
        // A cloud routes the address to the machine, whatever its subnets are.
        if let (Err(FloatingError::NoSubnet), Some(_), Some(own)) =
            (&found, &self.hook, round.wanted.underlay)
        {
            found = round.host.interface(Choice::Subnet(own)).await;
        }
        self.interface
            .insert(found.map_err(|it| chain(&it)))
            .clone()
    }

    /// Refuses an address that another machine answers for. Not with a hook: clouds answer for all addresses.
    async fn probe(&mut self, interface: &Interface) -> Result<(), Stance> {
        if self.hook.is_some() {
            return Ok(());
        }
        let (interface, address) = (interface.clone(), self.address);
        let probed = tokio::task::spawn_blocking(move || interface.probe(address)).await;
        Err(
            self.fail(match probed.unwrap_or_else(|error| Err(error.into())) {
                Ok(None) => return Ok(()),
                Ok(Some(mac)) => Stance::Conflict(format!(
                    "the machine with the MAC address {}",
                    dataplane::mac_text(mac)
                )),
                Err(error) => Stance::Unfit(format!("ask the neighbours: {error}")),
            }),
        )
    }

    fn fail(&mut self, stance: Stance) -> Stance {
        self.due = Instant::now() + RETRY;
        self.setback.insert(stance).clone()
    }

    async fn hold(
        &mut self,
        (interface, term): (&Interface, u64),
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Stance {
        let (now, is_new) = (Instant::now(), !self.claim.is_holder());
        let alive = || peers.iter().filter(|it| it.is_alive);
        let has_heir = alive().any(|it| it.claim.is_holder() || it.claim.stance == Stance::Standby);
        let (lease, renewal) = if has_heir && !spec.is_on_all {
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
        let company = alive()
            .map(|it| (it.name.clone(), it.claim.is_holder()))
            .collect();
        let has_changed = is_new
            | (std::mem::replace(&mut self.company, company) != self.company)
            | (std::mem::replace(&mut self.ethernet, interface.ethernet()) != self.ethernet);
        if has_changed || now - self.announced >= REMINDER {
            (self.announcements, self.announced) = (ANNOUNCEMENTS, now);
        }
        // After a restart another node may have taken over.
        if let Some(hook) = self
            .hook
            .as_ref()
            .filter(|_| is_new || self.known_since.elapsed() >= WARM_UP)
        {
            if self.announced == now {
                hook.repeat();
            } else {
                hook.take();
            }
        }
        if !spec.is_on_all && self.announcements > 0 && (has_changed || round.is_tick) {
            self.announcements -= 1;
            if let Err(error) = interface.announce(self.address) {
                return Stance::Holder(format!("announce the address: {error}"));
            }
        }
        Stance::Holder(self.hook.as_ref().map(Hook::fault).unwrap_or_default())
    }
}

/// Whether other nodes live and none knows the address: it may have been removed while this node was away.
fn is_forgotten(round: &Round<'_>, peers: &[Peer<'_>]) -> bool {
    let mut others = round
        .snapshot
        .liveness
        .iter()
        .filter(|(name, _)| **name != round.wanted.node);
    others.any(|(_, it)| it.presence == Presence::Alive) && !peers.iter().any(|it| it.is_alive)
}

fn peers<'a>(snapshot: &'a Snapshot, node: &NodeName, address: IpAddr) -> Vec<Peer<'a>> {
    let key = Claim::key(address);
    let others = snapshot.tables.iter().filter(|(name, _)| *name != node);
    let peers = others.filter_map(|(name, table)| {
        Some(Peer {
            name,
            is_alive: snapshot
                .liveness
                .get(name)
                .is_some_and(|it| it.presence == Presence::Alive),
            claim: Claim::read(table, &key)?,
        })
    });
    peers.collect()
}
