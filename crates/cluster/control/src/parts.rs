//! Divides large decisions into several transactions: a command waits until the present one is sent, which takes long
//! on a slow link.
//!
//! Objects are in an order in which each part leaves a consistent state: services come before their tasks. Only a
//! network with new subnets stays together with all its users.

use std::collections::VecDeque;

use model::Id;

use crate::encoded;
use crate::object::Object;
use crate::state::{Change, Transaction};

/// Size in bytes after which a transaction ends.
const ENOUGH: usize = 1 << 20;
/// Minimum size that a change counts for: applying it takes time, too.
const LEAST: usize = 300;

/// Divides a transaction.
pub(crate) fn of(whole: Transaction) -> VecDeque<Transaction> {
    let moves_a_network = whole.changes.iter().any(|change| {
        matches!(change, Change::Put(Object::Network(network)) if network.meta.version != 0)
    });
    let enough = if moves_a_network { usize::MAX } else { ENOUGH };
    let Transaction {
        id,
        time,
        mut changes,
        format,
    } = whole;
    // A node must not get a task before the volume for which it has to wait.
    changes.sort_by_key(|it| !matches!(it, Change::Put(Object::Volume(_))));
    let mut all = VecDeque::from([Transaction {
        id,
        time,
        changes: Vec::new(),
        format,
    }]);
    let mut size = 0;
    for (change, number) in changes.into_iter().zip(1..) {
        if size >= enough {
            size = 0;
            all.push_back(Transaction {
                // The draft has created no other identifier from this random number.
                id: Id::new(id.get().wrapping_add(number)),
                time,
                changes: Vec::new(),
                format: None,
            });
        }
        size += encoded::size(&change).max(LEAST);
        all.back_mut().expect("there is one").changes.push(change);
    }
    all
}
