//! One floating address on this node: its fitness, and the takeover.

mod lease;

use std::hash::{BuildHasher as _, RandomState};

use std::net::IpAddr;

use std::time::Duration;

use dataplane::floating::{Choice, FloatingError, Interface};
use gossip::floating::{Claim, Peer, Side, Stance, Step};
use model::edge::{Floating, Terms};
use model::{NodeName, chain};
use swim::{Presence, Snapshot};

use tokio::time::Instant;
use tracing::{info, warn};

pub(super) use self::lease::{LONG_LEASE, SHORT_LEASE};
use super::TICK;
use super::hook::Hook;
use super::links::Verdict;
use super::nodes::has_heir;
use super::paths::Paths;
use super::probe::{Pending, Probe, Question};
use super::round::{Round, is_forgotten};

/// Time in which a node hears of the others' claims before it takes an address that is new to it.
const WARM_UP: Duration = Duration::from_secs(2);
/// Time for which a live holder counts as such without a claim: a netd that restarts joins gossip without one.
const RESTART: Duration = Duration::from_secs(5);
/// Interval of the renewals of a short lease, and of probes and attempts after a failure.
const RETRY: Duration = Duration::from_secs(3);
/// Interval at which a holder asks for a second one while no node is lost.
const SURVEY: Duration = Duration::from_secs(15);
/// Interval of announcements, calls of the hook, and renewals of a long lease.
const REMINDER: Duration = Duration::from_secs(60);

pub(super) struct Address {
    address: IpAddr,
    claim: Claim,
    /// Since when the node knows the address, or has its interface again.
    known_since: Instant,
    /// Whether it has been without that interface or a majority, and may not have heard of a holder since.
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
    /// The side on which the node was at the last step.
    side: Side,
    /// The probe that runs, and whether this step still wants its answer.
    probe: Option<(Pending, bool)>,
    /// The time of a holder's last probe, or that at which it got the address.
    probed: Instant,
    /// The other machine that has answered the last one.
    rival: Option<String>,
    /// Since when a holder or standby gets answers on its link.
    link_company: Option<Instant>,
    /// The node with backends or the link that it does not reach, in words.
    broken_path: Option<String>,
    /// The live nodes with a claim, and whether each is a holder. A change calls for announcements.
    company: Vec<(NodeName, bool)>,
    /// Index and Ethernet address of the interface, likewise.
    ethernet: Option<(u32, [u8; 6])>,
    /// Whether it has followed a lost holder whose side has all the tasks. It announces nothing then: clients that
    /// still reach that holder stay there, and the others ask.
    is_stand_in: bool,
    announcements: u32,
    announced: Instant,
    hook: Option<Hook>,
    /// The remaining calls of the hook after the loss of a node, and the time of the last one.
    hook_calls: (u64, Instant),
}

impl Address {
    /// An address that the node has from before a restart is held with the lowest term: any takeover since wins.
    pub(super) fn new(address: IpAddr, is_leased: bool, hook: Option<Hook>) -> Self {
        let now = Instant::now();
        Self {
            address,
            claim: Claim {
                term: is_leased.into(),
                stance: if is_leased {
                    Stance::Holder(hook.as_ref().map(Hook::fault).unwrap_or_default())
                } else {
                    Stance::Standby
                },
            },
            known_since: now,
            was_cut_off: false,
            holder: None,
            lease: 0,
            hook_calls: (0, now),
            interface: None,
            due: now,
            setback: None,
            side: Side::Stronger,
            probe: None,
            probed: now,
            rival: None,
            link_company: None,
            broken_path: None,
            company: Vec::new(),
            ethernet: None,
            is_stand_in: false,
            announcements: 0,
            announced: now,
            hook,
        }
    }

    pub(super) const fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Returns its hook, whose `release` may still run.
    pub(super) fn remove(self) -> Option<Hook> {
        self.hook.inspect(Hook::release)
    }

    pub(super) async fn step<'a>(
        &mut self,
        spec: &Floating,
        round: &mut Round<'a>,
        mut peers: Vec<Peer<'a>>,
        last_holder: Option<&(NodeName, Terms)>,
    ) {
        // After a restart, the interface of a routed address is not known at once.
        if self.hook.is_some()
            && round.wanted.underlay.is_none()
            && self.known_since.elapsed() < RESTART
        {
            return;
        }
        self.remember_holder(round.nodes.snapshot, &mut peers);
        self.probe
            .take_if(|(_, is_wanted)| !std::mem::take(is_wanted));
        let before = std::mem::replace(&mut self.side, round.nodes.side);
        if before != self.side {
            (self.setback, self.probe) = (None, None);
            // Nodes return one after the other, and the holder may be the last.
            self.was_cut_off |= before != Side::Stronger && !self.claim.is_holder();
            if before == Side::Idle {
                self.known_since = Instant::now();
            }
        }
        let was_holder = self.claim.is_holder();
        let stance = match self.decide(spec, round, &peers, last_holder).await {
            Ok((interface, term)) => self.hold((&interface, term), spec, round, &peers).await,
            Err(stance) => stance,
        };
        if !matches!(stance, Stance::Holder(_)) {
            self.claim.term = self.claim.highest_term(&peers);
            self.rival = None;
            if let Err(error) = self.release(spec, round, &peers).await {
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
                offer: None,
            });
        }
    }

    /// The interface and term with which to hold the address, or else the node's stance.
    async fn decide(
        &mut self,
        spec: &Floating,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
        last_holder: Option<&(NodeName, Terms)>,
    ) -> Result<(Interface, u64), Stance> {
        if round.host.has_foreign(self.address) {
            return Err(Stance::Conflict(format!("node {}", round.wanted.node)));
        }
        let is_holder = self.claim.is_holder();
        // A drained node still serves the mesh, also after a reboot.
        let was_last = is_holder || last_holder.is_some_and(|it| it.0 == round.wanted.node);
        let is_last = was_last && !has_heir(peers);
        if let Some(reason) = spec
            .exclusion
            .as_ref()
            .filter(|it| !is_last || *it != Floating::DRAINED)
        {
            if reason != Floating::UNMATCHED {
                // Other nodes take any other reason for a sign that it has an interface.
                let interface = self.interface(spec, round).await.map_err(Stance::Unfit)?;
                // It remains a witness of the holder's link.
                drop(self.check_link(spec, &interface, round, peers).await);
            }
            return Err(Stance::Unfit(reason.clone()));
        }
        if let Some(hook) = self
            .hook
            .as_ref()
            .filter(|it| it.is_broken() && has_heir(peers))
        {
            (self.setback, self.due) =
                (Some(Stance::Unfit(hook.fault())), Instant::now() + REMINDER);
        }
        if self.setback.is_some()
            && (!has_heir(peers) || spec.move_term > self.claim.highest_term(peers))
        {
            self.due = self.due.min(Instant::now() + 2 * RETRY);
        }
        if spec.is_on_all && round.host.is_on_link(self.address) {
            let reason = "one of its subnets has the address: --mode all needs a routed one";
            return Err(Stance::Unfit(reason.to_owned()));
        }
        let interface = self.interface(spec, round).await.map_err(|reason| {
            (self.known_since, self.was_cut_off) = (Instant::now(), true);
            Stance::Unfit(reason)
        })?;

        let link_fault = self.check_link(spec, &interface, round, peers).await?;

        let is_warm = self.known_since.elapsed() >= WARM_UP;
        let is_ready = round.wanted.answered.contains(&self.address) && round.nodes.offer.is_some();
        if !is_holder && !is_ready {
            let unfit = Stance::Unfit("its data plane is not ready".to_owned());
            return Err(if is_warm { unfit } else { Stance::Standby });
        }
        if let Some(setback) = self.setback.as_ref().filter(|_| Instant::now() < self.due) {
            return Err(setback.clone());
        }
        self.setback = None;
        if spec.is_on_all && self.side == Side::Idle && round.paths.is_stranded() {
            return Err(Stance::Unfit(Paths::STRANDED.to_owned()));
        }
        if !is_holder && !spec.is_on_all && spec.move_term <= self.claim.highest_term(peers) {
            round
                .nodes
                .own(&self.claim)
                .may_follow(last_holder, peers)?;
        }
        self.broken_path = round
            .paths
            .check(spec, round.nodes, &self.claim, peers)
            .map_err(|it| self.fail(it))?
            .or(link_fault);
        if spec.is_on_all {
            return Ok((interface, 1));
        }
        let term = self.elect(spec, &interface, round, peers).await?;
        Ok((interface, term))
    }

    /// Fails if the link of an interface is dead, or returns a fault. Gossip watches its own, and clouds answer for all.
    async fn check_link(
        &mut self,
        spec: &Floating,
        interface: &Interface,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<Option<String>, Stance> {
        let is_underlay = round
            .wanted
            .underlay
            .is_none_or(|it| round.host.is_on(it, interface));
        if is_underlay || self.hook.is_some() || spec.is_on_all {
            return Ok(None);
        }
        let checked = round.links.check(
            (round.host, interface, spec),
            (round.nodes.snapshot, peers),
            &mut self.link_company,
        );
        let fault = || format!("no machine answers it on {}", interface.name());
        match checked.await {
            Verdict::Doubtful if self.claim.is_holder() => Ok(None),
            Verdict::Doubtful | Verdict::Dead => Err(Stance::Unfit(fault())),
            Verdict::Silent => Ok(Some(fault())),
            Verdict::Usable => Ok(None),
        }
    }

    /// The term with which a fit node holds the address, or else its stance.
    async fn elect(
        &mut self,
        spec: &Floating,
        interface: &Interface,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<u64, Stance> {
        let step = self
            .claim
            .step((&round.wanted.node, self.address), spec.move_term, peers);
        match step {
            Step::Keep => {
                self.look_for_rival(interface, round, peers).await?;
                Ok(self.claim.term)
            }
            Step::Take(term) if self.claim.is_holder() => Ok(term),
            _ if self.known_since.elapsed() < WARM_UP => Err(Stance::Standby),
            Step::Take(term) if !self.was_cut_off && term == spec.move_term => Ok(term),
            Step::Take(term) | Step::Probe(term) => {
                let is_new = matches!(step, Step::Probe(_));
                if (is_new || self.was_cut_off) && is_forgotten(round, peers) {
                    return Err(Stance::Standby);
                }
                self.check_takeover(is_new, interface, round)
                    .await
                    .map(|()| term)
            }
            Step::Wait => Err(Stance::Standby),
        }
    }

    /// Succeeds once a probe has shown that the node may take an address without a live holder.
    async fn check_takeover(
        &mut self,
        is_new: bool,
        interface: &Interface,
        round: &mut Round<'_>,
    ) -> Result<(), Stance> {
        if self.probe.is_none() {
            let is_stronger = self.side == Side::Stronger;
            let is_routed = self.hook.is_some() && !round.host.is_on_link(self.address);
            let is_free = is_stronger && !self.was_cut_off && (!is_new || is_routed);
            let owner = match &self.hook {
                // Otherwise it would answer itself.
                Some(hook) if hook.may_be_routed() => None,
                _ if is_free => None,
                Some(_) => Some(Question::Ping),
                None => Some(round.link(interface).await?),
            };
            // The kernel of a node without netd still serves its tasks.
            let needed = (self.side == Side::Idle).then(|| round.nodes.with_tasks());
            self.start(
                Probe {
                    witnesses: Some(round.gossip.clone()),
                    needed,
                    owner,
                },
                round,
            );
        }
        // The last reason stands meanwhile, so that other standbys do not wait.
        let answer = self.answer().ok_or_else(|| self.claim.stance.clone())?;
        if let Err(stance) = &answer {
            // The lease of a holder without netd ends at any moment.
            (self.setback, self.due) = (
                Some(stance.clone()),
                Instant::now() + if is_new { RETRY } else { TICK },
            );
        }
        self.was_cut_off &= answer.is_err();
        answer
    }

    /// A holder asks the link for a second one: a node out of gossip's reach, or any machine. Only the stronger side then stays.
    async fn look_for_rival(
        &mut self,
        interface: &Interface,
        round: &mut Round<'_>,
        peers: &[Peer<'_>],
    ) -> Result<(), Stance> {
        let is_likely = round.nodes.has_lost() || self.rival.is_some();
        if self.hook.is_some() || self.probed.elapsed() < if is_likely { RETRY } else { SURVEY } {
            return Ok(());
        }
        // A holder that gossip shows, such as the former one in a move, has lost the election and is about to learn that.
        let rival = if peers.iter().any(|it| it.is_alive && it.claim.is_holder()) {
            None
        } else {
            if self.probe.is_none() {
                let probe = Probe {
                    owner: round.link(interface).await.ok(),
                    ..Probe::default()
                };
                self.start(probe, round);
            }
            match self.answer() {
                None => return Ok(()),
                Some(Err(Stance::Conflict(machine))) => Some(machine),
                Some(_) => None,
            }
        };
        self.probed = Instant::now();
        let is_stronger = round.nodes.side == Side::Stronger;
        // A node without an offer takes addresses without asking.
        let yields = !is_stronger && peers.iter().all(|it| it.offer.is_some());
        if let Some(machine) = rival.as_ref().filter(|_| yields) {
            return Err(self.fail(Stance::Conflict(machine.clone())));
        }
        // Another holder may answer clients without being heard here.
        if (is_stronger && is_likely) || (self.rival.is_some() && rival.is_none()) {
            self.announcements = self.announcements.max(1);
        }
        self.rival = rival;
        Ok(())
    }

    async fn interface(&mut self, spec: &Floating, round: &Round<'_>) -> Result<Interface, String> {
        if let Some(known) = self.interface.as_ref().filter(|_| !round.is_tick) {
            return known.clone();
        }
        let choice = match &spec.interface {
            // Neighbours would hear of no takeover.
            Some(name) if name == "lo" && round.host.is_on_link(self.address) => {
                Choice::Subnet(self.address)
            }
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

    fn start(&mut self, probe: Probe, round: &Round<'_>) {
        self.probe = Some((probe.start(self.address, round.probed.clone()), true));
    }

    /// The answer of the probe, once that is there.
    fn answer(&mut self) -> Option<Result<(), Stance>> {
        let (pending, is_wanted) = self.probe.as_mut()?;
        let answer = pending.try_recv().ok();
        *is_wanted = answer.is_none();
        answer
    }

    fn fail(&mut self, stance: Stance) -> Stance {
        // Two nodes that gave way to each other must not return together.
        let jitter = Duration::from_millis(RandomState::new().hash_one(self.address) % 1500);
        self.due = Instant::now() + RETRY + jitter;
        self.setback.insert(stance).clone()
    }
}
