//! Settings and limits of the node.

/// Network number in map keys: the VNI for overlays, [`NetId::GATEWAY`] for gateway attachments.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NetId(pub u32);

impl NetId {
    /// Number for the gateway addresses of this node's tasks. Larger than any VNI, so no packet
    /// from the wire can match it.
    pub const GATEWAY: Self = Self(1 << 24);
}

/// Version of all layouts in this crate. Pinned maps of another version are not reused.
pub const LAYOUT: u32 = 10;

/// The largest capacity of the maps that have an entry for each node.
pub const MOST_NODES: u32 = 1 << 14;

/// Packet mark for `to_task`, set by the node's nftables rules on unsolicited packets.
pub const MARK_UNSOLICITED: u32 = 0x6e65_7464;

/// The single entry of `settings`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The network of the ingress mesh.
    pub ingress_net: NetId,
    /// The collect-metadata VXLAN device.
    pub vxlan_ifindex: u32,
    /// UDP port of the VXLAN underlay.
    pub data_path_port: u16,
    /// MTU of the overlay in bytes: that of tasks. The path to a node may carry less.
    pub overlay_mtu: u16,
    /// Not zero if any port is published on specific addresses, which needs a second lookup.
    pub addressed_ports: u32,
    /// Rate limit of ICMP errors per CPU and second, with a burst of [`Settings::ERROR_BURST`]; 0
    /// for no limit.
    pub errors_per_second: u32,
}

const _: () = assert!(size_of::<Settings>() == 20);

impl Settings {
    /// Burst of ICMP errors per CPU.
    pub const ERROR_BURST: u32 = 50;
}

/// Token bucket for ICMP errors of one CPU.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErrorCredit {
    /// Time of the last refill, nanoseconds of the coarse monotonic clock.
    pub since_ns: u64,
    /// Available tokens.
    pub left: u32,
    /// Zero.
    pub reserved: u32,
}

const _: () = assert!(size_of::<ErrorCredit>() == 16);

impl ErrorCredit {
    /// Takes a token, if one is available at `now_ns`. Refills `per_second` tokens; 0 for no limit.
    #[inline(always)]
    pub const fn take(&mut self, per_second: u32, now_ns: u64) -> bool {
        if per_second == 0 {
            return true;
        }
        let passed = now_ns.saturating_sub(self.since_ns);
        let most = Settings::ERROR_BURST as u64;
        // Limited to the time of a full refill, so that the product cannot overflow.
        let passed = if passed > 1_000_000_000 * most {
            1_000_000_000 * most
        } else {
            passed
        };
        let gained = passed / 1_000 * per_second as u64 / 1_000_000;
        if gained > 0 {
            let all = self.left as u64 + gained;
            #[expect(clippy::cast_possible_truncation, reason = "at most the burst")]
            let left = if all > most { most } else { all } as u32;
            self.left = left;
            self.since_ns = now_ns;
        }
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn errors_are_limited_to_a_burst_and_a_rate() {
        let mut credit = ErrorCredit::default();
        let mut now = 3600 * SECOND;
        let burst = (0..1000).filter(|_| credit.take(100, now)).count();
        assert_eq!(burst, 50);
        let mut sent = 0;
        for _ in 0..1000 {
            now += SECOND / 250;
            sent += usize::from(credit.take(100, now));
        }
        assert!((320..=400).contains(&sent), "{sent} in four seconds");
        assert!((0..1000).all(|_| credit.take(0, now)), "no limit");
    }
}
