//! Moves addresses away from tasks that are about to stop.

use std::sync::Arc;
use std::time::Duration;

use gossip::floating::{Offer, Peer};
use model::edge::{Floating, HostPort};
use node::worker::Departure;

use super::Wanted;
use super::nodes::has_heir_for;

/// Time in which the offer of a task that has started first arrives, and a node leaves an address that all have.
const NOTICE: Duration = Duration::from_millis(2500);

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
