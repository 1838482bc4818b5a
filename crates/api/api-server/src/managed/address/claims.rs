//! An address as gossip shows it to this node.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use api::FloatingAddress;
use control::command::AddressReport;
use gossip::floating::{Claim, Offer, Stance};
use model::edge::{Floating, InterfaceError};
use swim::Presence;
use tokio::time::{Instant, sleep};

use crate::Handle;
use crate::refusal::Refusal;

/// Time for an address to get its holder.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(15);
/// Further time while the hook of that runs: a call may take a minute.
const HOOK_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The claims of the nodes for one address.
#[derive(Default)]
pub(super) struct Claims {
    /// Those of live nodes, by their names.
    pub(super) alive: Vec<(String, Claim)>,
    /// The nodes whose last word is that they hold it, alive or not.
    pub(super) last_holders: Vec<String>,
    /// After its removal, a sentence for each holder whose hook has not released it.
    pub(super) unreleased: Vec<String>,
    /// The offers of the live nodes that have the address or could take it.
    offers: BTreeMap<String, Offer>,
    /// Those of the other live nodes.
    other_offers: BTreeMap<String, Offer>,
    /// Whether every live node has a claim.
    pub(super) is_complete: bool,
    pub(super) highest_term: u64,
}

impl Claims {
    pub(super) fn of(agent: &Handle, address: IpAddr) -> Self {
        let Some(snapshots) = agent
            .cluster
            .borrow()
            .as_ref()
            .map(swim::Cluster::snapshots)
        else {
            return Self::default();
        };
        let (snapshot, own) = (
            snapshots.borrow().clone(),
            agent.state.borrow().node.clone(),
        );
        let alive = snapshot
            .liveness
            .iter()
            .filter(|(_, it)| it.presence == Presence::Alive);
        let mut claims = Self {
            // A node that has published nothing yet has no table.
            is_complete: alive
                .map(|it| it.0)
                .chain([&own])
                .all(|it| snapshot.tables.contains_key(it)),
            ..Self::default()
        };
        for (name, table) in snapshot.tables.iter() {
            let presence = snapshot.liveness.get(name).map(|it| it.presence);
            let is_alive = *name == own || presence == Some(Presence::Alive);
            let mut claim = Claim::read(table, &Claim::key(address));
            if let Some(Stance::Unfit(reason)) = claim.as_ref().map(|it| &it.stance)
                && reason.starts_with(Stance::UNRELEASED)
            {
                let state = if is_alive {
                    ""
                } else {
                    ", and it does not answer"
                };
                claims.unreleased.push(format!("{name}: {reason}{state}"));
                claim = None;
            }
            claims.highest_term = claims
                .highest_term
                .max(claim.as_ref().map_or(0, |it| it.term));
            claims.last_holders.extend(
                claim
                    .iter()
                    .filter(|it| it.is_holder())
                    .map(|_| name.to_string()),
            );
            if is_alive {
                claims.is_complete &= claim.is_some();
                let offers = if claim.as_ref().is_some_and(may_hold) {
                    &mut claims.offers
                } else {
                    &mut claims.other_offers
                };
                offers.extend(Offer::read(table).map(|it| (name.to_string(), it)));
                claims.alive.extend(claim.map(|it| (name.to_string(), it)));
            }
        }
        claims
    }

    pub(super) async fn wait(
        agent: &Handle,
        address: IpAddr,
        is_done: impl Fn(&Self) -> bool,
    ) -> Self {
        let end = Instant::now() + HOLDER_TIMEOUT;
        loop {
            let claims = Self::of(agent, address);
            let has_hook = claims.awaits_hook() || claims.awaits_release();
            if is_done(&claims) || Instant::now() >= end + HOOK_TIMEOUT * has_hook.into() {
                return claims;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = &Claim> {
        self.alive
            .iter()
            .map(|it| &it.1)
            .filter(|it| it.is_holder())
    }

    pub(super) fn holder_names(&self) -> Vec<&str> {
        self.alive
            .iter()
            .filter(|it| it.1.is_holder())
            .map(|it| it.0.as_str())
            .collect()
    }

    /// A standby.
    pub(super) fn heir(&self) -> Option<&str> {
        let mut standbys = self
            .alive
            .iter()
            .filter(|it| it.1.stance == Stance::Standby);
        Some(&standbys.next()?.0)
    }

    /// Whether a node holds it, or may have its traffic from a cloud until the holder's hook succeeds.
    pub(super) fn may_lead_to(&self, node: &str) -> bool {
        let has_failed = self.faults(true).iter().any(|it| it.contains(" take "));
        let offer = self.offers.get(node).or(self.other_offers.get(node));
        self.holder_names().contains(&node)
            || offer.is_some_and(|it| it.has_hook) && (self.awaits_hook() || has_failed)
    }

    pub(super) fn report(&self) -> AddressReport {
        let unconnected = self
            .alive
            .iter()
            .filter(|it| matches!(&it.1.stance, Stance::Unfit(reason) if InterfaceError::is_about_interface(reason)));
        let kept = self
            .offers
            .iter()
            .flat_map(|(node, it)| it.kept_ports.iter().map(|it| (*it, node.clone())));
        let faulty = self.alive.iter().filter(|it| matches!(&it.1.stance, Stance::Unfit(reason) if ![Floating::DRAINED, Floating::UNMATCHED, Floating::WITHHELD].contains(&&**reason)));
        let holders = Vec::from_iter(
            self.holder_names()
                .into_iter()
                .filter_map(|it| self.offers.get(it)),
        );
        let unlike = self.other_offers.iter().filter(|it| {
            holders
                .iter()
                .any(|holder| !it.1.terms().can_replace(&holder.terms()))
        });
        AddressReport {
            unlike_holder: unlike.map(|it| it.0.clone()).collect(),
            unfit: faulty.map(|it| it.0.clone()).collect(),
            unequal_settings: self.unequal_settings(),
            kept_ports: kept.collect(),
            holders: self.holder_names().into_iter().map(str::to_owned).collect(),
            unconnected: unconnected.map(|it| it.0.clone()).collect(),
        }
    }

    /// A note if a takeover could change the clients that are admitted, or would not be told to a cloud.
    pub(super) fn unequal_settings(&self) -> Option<String> {
        let (first, offer) = self.offers.first_key_value()?;
        let (other, its) = self
            .offers
            .iter()
            .find(|it| it.1.terms() != offer.terms())?;
        Some(if its.clients == offer.clients {
            format!(
                "only one of {first} and {other} has an address_hook: set address_hook on both nodes, or create the address with a --constraint that excludes one node"
            )
        } else {
            format!(
                "{first} and {other} admit different clients by ingress_from, so neither node takes the address over from the other: give both nodes the same list, or create the address with a --constraint that excludes one node"
            )
        })
    }

    /// The nodes that were holders when gossip lost them.
    pub(super) fn lost_holders(&self) -> impl Iterator<Item = &String> {
        let all = self.last_holders.iter();
        all.filter(|node| self.alive.iter().all(|it| it.0 != **node))
    }

    /// Faults of the holders.
    pub(super) fn faults(&self, is_on_all: bool) -> Vec<String> {
        let (mut faults, mut holders) = (Vec::new(), Vec::new());
        for (node, claim) in &self.alive {
            if let Stance::Holder(fault) = &claim.stance {
                holders.push(node.as_str());
                faults.extend((!fault.is_empty()).then(|| format!("{node}: {fault}")));
            }
        }
        if holders.len() > 1 && !is_on_all {
            faults.push(format!("several holders: {}", holders.join(", ")));
        }
        faults
    }

    pub(super) fn has_several_nodes(&self) -> bool {
        self.offers.len() > 1
    }

    pub(super) fn awaits_hook(&self) -> bool {
        self.holders()
            .any(|it| matches!(&it.stance, Stance::Holder(text) if text == Stance::HOOK_RUNS))
    }

    pub(super) fn awaits_release(&self) -> bool {
        self.unreleased
            .iter()
            .any(|it| it.ends_with(Stance::HOOK_RUNS))
    }

    /// Fails if the holder has a fault, with which clients may not reach it.
    pub(super) fn confirm(&self, address: FloatingAddress) -> Result<FloatingAddress, Refusal> {
        let faults = self.faults(true);
        if !faults.is_empty() {
            return Err(Refusal::Busy(format!(
                "address {} stays, but clients may not reach it, since the node that holds it has a fault: {}",
                address.address,
                faults.join("; ")
            )));
        }

        Ok(address)
    }

    pub(super) fn is_hopeless(&self) -> bool {
        self.alive
            .iter()
            .all(|it| matches!(it.1.stance, Stance::Unfit(_)))
    }

    /// The machine that answers while no live node holds the address.
    pub(super) fn stranger(&self) -> Option<&str> {
        self.conflict().filter(|_| self.holders().next().is_none())
    }

    pub(super) fn conflict(&self) -> Option<&str> {
        self.alive
            .iter()
            .find_map(|(_, claim)| match &claim.stance {
                Stance::Conflict(owner) => Some(owner.as_str()),
                Stance::Holder(_) | Stance::Standby | Stance::Unfit(_) => None,
            })
    }
}

fn may_hold(claim: &Claim) -> bool {
    match &claim.stance {
        Stance::Holder(_) | Stance::Standby => true,
        Stance::Unfit(reason) => reason.starts_with(Stance::OTHER_SETTINGS),
        Stance::Conflict(_) => false,
    }
}
