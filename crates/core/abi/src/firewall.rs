//! The maps through which the programs ask the host's firewall about new connections to published ports.

use crate::Address;

/// The single entry of `firewall`: the result of netd's last look at the host.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FirewallState {
    /// End of the time for which that result holds, in nanoseconds of the monotonic clock. Only a running netd renews it.
    pub valid_until_ns: u64,
    /// Not zero if the host has rules that may refuse a connection.
    pub has_rules: u32,
    /// Zero.
    pub reserved: u32,
}

const _: () = assert!(size_of::<FirewallState>() == 16);

/// Value of `inquiries`, by the [`FlowKey`](crate::FlowKey) of a packet that has been passed to the host's firewall.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inquiry {
    /// End of the inquiry, in nanoseconds of the monotonic clock. Afterwards such packets belong to the host again.
    pub until_ns: u64,
    /// The packets that the firewall has admitted, less the copies that have followed them.
    pub admitted: u32,
    /// Zero.
    pub reserved: u32,
}

const _: () = assert!(size_of::<Inquiry>() == 16);

impl Inquiry {
    /// Longer than the first retransmission of a SYN takes, which a firewall in user space (NFQUEUE) needs.
    pub const LIFETIME_NS: u64 = 4_000_000_000;
    /// The `tc_index` of the copy that waits for the firewall's verdict.
    pub const COPY: u32 = 0x6e64;
    /// The index of the TCP socket in `sinks`.
    pub const TCP_SINK: u32 = 0;
    /// The index of the UDP socket in `sinks`.
    pub const UDP_SINK: u32 = 1;
}

/// Key of `refusals`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RefusalKey {
    /// The published port.
    pub port: u16,
    /// IP protocol number.
    pub protocol: u8,
    /// Zero.
    pub reserved: u8,
}

const _: () = assert!(size_of::<RefusalKey>() == 4);

/// Value of `refusals`: the attempts that the firewall has refused since it last admitted one.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// Number of packets; a retransmission counts again.
    pub count: u64,
    /// The last client.
    pub client: Address,
}

const _: () = assert!(size_of::<Refusals>() == 24);
