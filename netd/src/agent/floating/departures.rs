//! Moves addresses away from tasks that are about to stop, and back to their successors.

use std::sync::Arc;
use std::time::Duration;

use gossip::floating::{MOVE_LEAD, Offer, Peer};
use model::edge::{Floating, HostPort};
use node::worker::Departure;
use tokio::time::Instant;

use super::Wanted;
use super::nodes::{has_heir_for, holders_offers};

/// Time in which the offer of a task that has started first arrives, and a node leaves an address that all have.
const NOTICE: Duration = Duration::from_millis(2500);
/// Time in which a task that has stopped counts as being replaced.
const REPLACEMENT: Duration = Duration::from_secs(120);

/// An address that has left for the replacement of a task. It returns, since other servers of the node may answer on it.
#[derive(Default)]
pub(super) struct Loan {
    /// The time at which it has left this node, and its term then.
    given: Option<(Instant, u64)>,
    /// The time at which this node has relieved another, which may want it back.
    borrowed: Option<Instant>,
}

impl Loan {
    /// Notes the loss of the address; without a term it does not return.
    pub(super) fn give(&mut self, term: Option<u64>) {
        self.given = term.map(|it| (Instant::now(), it));
    }

    pub(super) fn borrow(&mut self) {
        self.borrowed = Some(Instant::now());
    }

    /// Whether the node serves the ports again as well as the holder, and the operator has not moved the address meanwhile.
    pub(super) fn is_due(
        &self,
        ports: &[HostPort],
        own: Option<&Offer>,
        peers: &[Peer<'_>],
    ) -> bool {
        let holder = holders_offers(peers).map(|it| it.serves(ports)).max();
        let (Some((since, term)), Some(own), Some(holder)) = (self.given, own, holder) else {
            return false;
        };
        let is_home = self.borrowed.is_none_or(|it| since - it > REPLACEMENT);
        since.elapsed() < REPLACEMENT
            && peers
                .iter()
                .all(|it| it.claim.term.saturating_sub(term) < MOVE_LEAD)
            && own.first(ports).is_some()
            && (own.serves(ports) > holder || is_home && own.serves(ports) == holder)
    }
}

/// An offer without the ports of departing tasks. One that has only later ports of each address is not worth a move.
pub(super) fn remaining(offer: &Offer, wanted: &Wanted, departures: &[Arc<Departure>]) -> Offer {
    let firsts = Vec::from_iter(
        wanted
            .addresses
            .values()
            .filter_map(|it| offer.first(&it.ports.order)),
    );
    let mut left = offer.clone();
    for departure in departures
        .iter()
        .filter(|it| it.ports.iter().any(|it| firsts.contains(it)))
    {
        left.host_ports.retain(|it| !departure.ports.contains(it));
    }
    left
}

/// Whether a task has to wait for the move of an address that this node has. `first` is the first port that it serves for it.
pub(super) fn waits(
    departure: &Departure,
    spec: &Floating,
    first: Option<HostPort>,
    peers: &[Peer<'_>],
) -> bool {
    let is_needed = first.is_some_and(|it| departure.ports.contains(&it));
    let may_move = !spec.is_on_all && has_heir_for(first, peers);
    is_needed && (may_move || departure.since.elapsed() < NOTICE)
        || spec.exclusion.is_some() && may_move
}
