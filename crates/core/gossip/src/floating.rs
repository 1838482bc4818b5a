//! Election of the holder of a floating address, without a quorum.
//!
//! Each node publishes a [`Claim`] per address. Without a live holder, the live standby with the best rank takes the
//! address with the next term. Of two holders, as after a partition, the higher term stays. A node that returns
//! does not take the address back.
//!
//! [`Election`] is a node's state machine for this. It also decides whether the node is fit, and what it does in a
//! partition. [`Keeper`] looks after a holder's leases once its netd has ended. Both only request effects.

mod address;
mod effect;
mod election;
mod hook;
mod input;
mod keeper;
mod link;
mod links;
mod nodes;
mod offer;
mod paths;
mod probe;
mod replies;
mod round;
mod standbys;
mod succession;

use std::net::IpAddr;

use model::NodeName;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

use crate::{Body, Table};

pub use effect::{Effect, HookVerb, Question, RequestId};
pub use election::Election;
pub use input::{
    Answer, BoundPorts, Echoes, Input, Members, Observation, Placement, PublishedService, Wanted,
};
pub use keeper::{Keeper, KeeperEffect, KeeperInput};
pub use link::LinkReport;
pub use offer::{Offer, Side};
pub use standbys::Standbys;

/// Lead of the term of an operator's move: failovers that the manager has not heard of yet do not outrun it.
pub const MOVE_LEAD: u64 = 16;
/// Prefix of the records' keys, followed by the address.
const PREFIX: &str = "address/";

/// A node's record about an address. Nodes exchange this type: it cannot change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Of a holder its own term, else the highest one that the node has seen; 0 until the address has had a holder.
    pub term: u64,
    pub stance: Stance,
}

/// A node's part in an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stance {
    /// It has the address. The text is a fault, such as that of its hook, or empty.
    Holder(String),
    /// It can take the address.
    Standby,
    /// It cannot, for this reason.
    Unfit(String),
    /// The address is in use outside of netd's control, by this machine.
    Conflict(String),
}

impl Stance {
    /// The fault of a new holder until its hook has ended.
    pub const HOOK_RUNS: &str = "its hook is still running";
    /// The reason, before a fault, of the last holder of a removed address.
    pub const UNRELEASED: &str = "the cloud may still route the address to it: ";
    /// The reason, before the holder's name, of a node that takes no part in a failover.
    pub const OTHER_SETTINGS: &str = "its address_hook or ingress_from is not that of";
}

/// The claim of another node.
#[derive(Clone, Debug)]
pub struct Peer<'a> {
    pub name: &'a NodeName,
    pub is_alive: bool,
    pub claim: Claim,
    pub offer: Option<&'a Offer>,
}

impl Peer<'_> {
    const fn is_live_holder(&self) -> bool {
        self.is_alive && self.claim.is_holder()
    }
}

/// The next step of a node that is fit for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Go on holding it.
    Keep,
    /// Take it with this term.
    Take(u64),
    /// Take it with this term unless a machine answers for it: it has never had a holder.
    Probe(u64),
    /// Leave it to another node.
    Wait,
}

impl Claim {
    /// The key of the records about an address.
    #[must_use]
    pub fn key(address: IpAddr) -> String {
        format!("{PREFIX}{address}")
    }

    /// The claim in a node's table.
    #[must_use]
    pub fn read(table: &Table, key: &str) -> Option<Self> {
        postcard::from_bytes(table.get(key)?).ok()
    }

    /// The body of its record.
    #[must_use]
    pub fn encode(&self) -> Body {
        let bytes = postcard::to_allocvec(self);
        bytes.expect("numbers and strings have an encoding").into()
    }

    #[must_use]
    pub const fn is_holder(&self) -> bool {
        matches!(self.stance, Stance::Holder(_))
    }

    /// Whether the node has the address, or can take it.
    const fn can_hold(&self) -> bool {
        matches!(self.stance, Stance::Holder(_) | Stance::Standby)
    }

    /// The highest term that this node or another one has seen.
    #[must_use]
    pub fn highest_term(&self, peers: &[Peer<'_>]) -> u64 {
        let terms = peers.iter().map(|it| it.claim.term);
        terms.fold(self.term, u64::max)
    }

    /// Decides for the node that has this claim.
    #[must_use]
    pub fn step(
        &self,
        (node, address): (&NodeName, IpAddr),
        move_term: u64,
        peers: &[Peer<'_>],
    ) -> Step {
        let highest = self.highest_term(peers);
        if move_term > highest {
            return Step::Take(move_term);
        }
        let rank = |name: &NodeName| {
            (
                xxh64(format!("{address} {name}").as_bytes(), 0),
                name.clone(),
            )
        };
        let alive = || peers.iter().filter(|it| it.is_alive);
        let mut holders = alive().filter(|it| it.claim.is_holder());
        if self.is_holder() {
            let is_beaten =
                holders.any(|it| (it.claim.term, rank(it.name)) > (self.term, rank(node)));
            return if is_beaten { Step::Wait } else { Step::Keep };
        }
        let mut standbys = alive().filter(|it| it.claim.stance == Stance::Standby);
        if holders.next().is_some() || standbys.any(|it| rank(it.name) > rank(node)) {
            return Step::Wait;
        }
        match highest {
            0 => Step::Probe(1),
            term => Step::Take(term.saturating_add(1)),
        }
    }
}

#[cfg(test)]
mod tests;
