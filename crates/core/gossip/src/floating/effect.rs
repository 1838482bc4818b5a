//! Effects of the election.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;

use model::NodeName;
use model::edge::{Eligible, Holders, Interface, InterfaceChoice};

use super::Claim;
use super::standbys::Standbys;
use crate::Body;

/// Everything that the election can request from its driver.
///
/// The driver carries effects out in order. It answers `Observe` and `Lease` before the next
/// [`Input::Timeout`](super::Input::Timeout); other answers may take their time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Read the node's addresses and topology.
    Observe {
        /// The interfaces to look for.
        choices: BTreeSet<InterfaceChoice>,
        /// If present, read the ports on which the node's own servers answer at these addresses, too.
        ports_at: Option<Vec<IpAddr>>,
    },
    /// Add an address to an interface for some time, or renew it.
    Lease {
        address: IpAddr,
        interface: Interface,
        seconds: u32,
    },
    /// Remove a leased address.
    Release(IpAddr),
    /// Tell the neighbours on an interface that the address is here.
    Announce(IpAddr, Interface),
    /// Set or remove records of this node in gossip.
    Publish(Vec<(String, Option<Body>)>),
    /// Ask the network a question.
    Probe(RequestId, Question),
    /// Ping a node at its underlay address, and through the tunnel if it has an address there.
    PingNode {
        node: IpAddr,
        tunnel_end: Option<IpAddr>,
    },
    /// List the machines whose Ethernet addresses the kernel knows on an interface.
    ListNeighbours(Interface),
    /// Ask a neighbour for its Ethernet address.
    AskNeighbour(Interface, IpAddr),
    /// Run the node's `address_hook` for the request's address.
    RunHook(RequestId, HookVerb),
    /// Kill the hook that runs for an address.
    KillHook(IpAddr),
    /// Replace the process that runs a [`Keeper`](super::Keeper) for this node once netd has ended. Without standbys none is needed.
    Keep(NodeName, Standbys),
    /// Send the replies of this node's backends through these holders.
    RedirectReplies(BTreeMap<IpAddr, Holders>),
    /// Store these facts for the next start, and pass them to the data plane.
    Store(Eligible),
    /// Log that this node has become the holder of an address, or has ceased to be.
    LogClaim(IpAddr, Claim),
    /// Log a new error of the hook.
    LogHookFault(String),
}

/// Identifies a probe or a call of the hook, so that a late answer is not taken for that of a later request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The floating address that the request is about.
    pub address: IpAddr,
    number: u64,
}

/// A question to the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether a live member of gossip answers right now. Without such members the answer is a reply.
    Members,
    /// Whether one of these addresses answers a ping.
    Ping(Vec<IpAddr>),
    /// Which other machine answers ARP or neighbour discovery for the request's address.
    Owner(Interface),
}

/// The first argument of the hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookVerb {
    Take,
    Release,
}

impl HookVerb {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Take => "take",
            Self::Release => "release",
        }
    }
}

/// The effects that the driver has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Effects {
    queue: VecDeque<Effect>,
    requests: u64,
}

impl Effects {
    pub(super) fn push(&mut self, effect: Effect) {
        self.queue.push_back(effect);
    }

    pub(super) fn pop(&mut self) -> Option<Effect> {
        self.queue.pop_front()
    }

    pub(super) const fn new_request(&mut self, address: IpAddr) -> RequestId {
        self.requests += 1;
        RequestId {
            address,
            number: self.requests,
        }
    }
}
