//! Result of a program for a packet that is not dropped.

/// Verdict on a packet; `ebpf/src/action.rs` turns it into the kernel's action.
///
/// A struct rather than an enum with fields: the verifier rejects a return register that some
/// variants leave half uninitialised.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The action.
    pub action: Action,
    /// The target interface; 0 for actions without one.
    pub ifindex: u32,
}

/// Actions for a packet.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Pass it to the node's network stack.
    Pass = 0,
    /// Redirect it to the peer of this veth, in the other namespace (`bpf_redirect_peer`).
    Peer = 1,
    /// Redirect it to this device without changes (`bpf_redirect`).
    Device = 2,
    /// Redirect it to this device and resolve next hop and neighbour (`bpf_redirect_neigh`).
    Neighbour = 3,
    /// The redirect helper has already been called.
    Redirected = 4,
    /// The fast path has not decided. Never the final result.
    Undecided = 5,
    /// As [`Action::Neighbour`], with the redirect helper already called for a known next hop.
    Routed = 6,
    /// It was meant for the program, and ends here without being counted.
    Consumed = 7,
    /// As [`Action::Pass`], for the host's firewall. A copy of the packet follows, and only that is traced.
    Ask = 8,
}

impl Verdict {
    /// Pass the packet to the node's network stack.
    pub const PASS: Self = Self {
        action: Action::Pass,
        ifindex: 0,
    };

    /// See [`Action::Redirected`].
    pub const REDIRECTED: Self = Self {
        action: Action::Redirected,
        ifindex: 0,
    };

    /// See [`Action::Consumed`].
    pub const CONSUMED: Self = Self {
        action: Action::Consumed,
        ifindex: 0,
    };

    /// See [`Action::Ask`].
    pub const ASK: Self = Self {
        action: Action::Ask,
        ifindex: 0,
    };

    /// See [`Action::Undecided`].
    pub const UNDECIDED: Self = Self {
        action: Action::Undecided,
        ifindex: 0,
    };

    /// See [`Action::Peer`].
    #[inline(always)]
    #[must_use]
    pub const fn peer(ifindex: u32) -> Self {
        Self {
            action: Action::Peer,
            ifindex,
        }
    }

    /// See [`Action::Device`].
    #[inline(always)]
    #[must_use]
    pub const fn device(ifindex: u32) -> Self {
        Self {
            action: Action::Device,
            ifindex,
        }
    }

    /// See [`Action::Routed`].
    #[inline(always)]
    #[must_use]
    pub const fn routed(ifindex: u32) -> Self {
        Self {
            action: Action::Routed,
            ifindex,
        }
    }

    /// See [`Action::Neighbour`].
    #[inline(always)]
    #[must_use]
    pub const fn neighbour(ifindex: u32) -> Self {
        Self {
            action: Action::Neighbour,
            ifindex,
        }
    }
}
