//! The use of a node to the clients of floating addresses, and that of its side of a partition.

use model::Sources;
use model::edge::{HostPort, Terms};
use serde::{Deserialize, Serialize};

use crate::{Body, Table};

/// A node's record of its tasks behind published ports.
/// Nodes exchange this type: it cannot change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Whether it has such a task.
    pub has_tasks: bool,
    /// Its setting `ingress_from`.
    pub clients: Sources,
    /// The first [`Self::MAX_PORTS`] that it keeps for its processes and standalone containers.
    pub kept_ports: Vec<HostPort>,
    /// Whether it has the setting `address_hook`.
    pub has_hook: bool,
}

impl Offer {
    pub const KEY: &str = "offer";
    pub const MAX_PORTS: usize = 256;

    /// The offer in a node's table.
    #[must_use]
    pub fn read(table: &Table) -> Option<Self> {
        postcard::from_bytes(table.get(Self::KEY)?).ok()
    }

    #[must_use]
    pub fn terms(&self) -> Terms {
        Terms {
            clients: self.clients.clone(),
            has_hook: self.has_hook,
        }
    }

    /// The body of its record.
    #[must_use]
    pub fn encode(&self) -> Body {
        let bytes = postcard::to_allocvec(self);
        bytes.expect("numbers have an encoding").into()
    }
}

/// The nodes that a node hears, itself included, against those that it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// They are the majority, and have tasks if the others do.
    Stronger,
    /// Neither of the two: the fault may be theirs.
    Weaker,
    /// They are no majority, and only the others have tasks.
    Idle,
}

impl Side {
    /// From each node's liveness and last offer. A node without an offer may have tasks.
    pub fn of<'a, I>(nodes: I) -> Self
    where
        I: IntoIterator<Item = (bool, Option<&'a Offer>)>,
    {
        let (mut heard, mut lost) = ((false, 0), (false, 0));
        for (is_alive, offer) in nodes {
            let (has_tasks, count) = if is_alive { &mut heard } else { &mut lost };
            *has_tasks |= offer.is_none_or(|it| it.has_tasks);
            *count += 1;
        }
        let lacks_tasks = lost.0 && !heard.0;
        if lacks_tasks && heard.1 <= lost.1 {
            Self::Idle
        } else if !lacks_tasks && heard.1 > lost.1 {
            Self::Stronger
        } else {
            Self::Weaker
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_side_is_stronger_and_never_one_that_lacks_the_tasks() {
        for (tasks, cut) in (0..16_u8).flat_map(|tasks| (1..15_u8).map(move |cut| (tasks, cut))) {
            let offers = [0, 1, 2, 3].map(|it| Offer {
                has_tasks: (tasks >> it) & 1 == 1,
                ..Offer::default()
            });
            let side = |heard: u8| {
                Side::of(
                    offers
                        .iter()
                        .enumerate()
                        .map(|(at, it)| ((heard >> at) & 1 == 1, Some(it))),
                )
            };
            assert_ne!([side(cut), side(!cut)], [Side::Stronger; 2]);
            let lacks_tasks = tasks != 0 && tasks & cut == 0;
            assert_eq!(
                side(cut) == Side::Idle,
                lacks_tasks && cut.count_ones() <= 2
            );
            assert_eq!(
                side(cut) == Side::Stronger,
                !lacks_tasks && cut.count_ones() == 3
            );
            assert_eq!(side(15), Side::Stronger);
        }
    }
}
