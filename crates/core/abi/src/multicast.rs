//! The receivers of a network's multicast and broadcast.
//!
//! `members` has a linked list for each network with a task on this node: its local tasks, and then the other nodes that have tasks
//! in it. The list is sorted, so netd changes it one entry at a time while packets follow it.

use crate::NetId;

/// Key of `members`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberKey {
    /// The network; [`NetId::GATEWAY`] for the node's default network.
    pub net: NetId,
    /// [`Member::HEAD`], the interface of a task, or [`Member::NODE`] with a key of `vteps`.
    pub member: u32,
}

const _: () = assert!(size_of::<MemberKey>() == 8);

/// Value of `members`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The next member; [`Self::HEAD`] after the last.
    pub next: u32,
    /// In the head of the list: the packets that one task may send in a second.
    pub rate: u32,
}

const _: () = assert!(size_of::<Member>() == 8);

impl Member {
    /// The entry before the first member.
    pub const HEAD: u32 = 0;
    /// Marks the number of a node. No interface has this bit.
    pub const NODE: u32 = 1 << 31;
    /// The copies that the packets of one task may cause in a second, in the whole network.
    pub const COPIES_PER_SECOND: u32 = 200_000;
}
