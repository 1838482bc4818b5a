//! The limit of a client's new connections to a published port.

use crate::{Address, service_flag};

/// New connections in a second or a minute. It is stored in the flags of a [`Service`](crate::Service).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// Below 2²³; 0 for no limit.
    pub count: u32,
    /// Whether the period is a minute.
    pub is_per_minute: bool,
}

impl Rate {
    /// The rate in the flags of a service.
    #[inline(always)]
    #[must_use]
    pub const fn from_flags(flags: u32) -> Self {
        Self {
            count: (flags & service_flag::RATE) >> service_flag::RATE.trailing_zeros(),
            is_per_minute: flags & service_flag::PER_MINUTE != 0,
        }
    }

    /// The flags of a service with this rate.
    #[must_use]
    pub const fn flags(self) -> u32 {
        let period = if self.is_per_minute {
            service_flag::PER_MINUTE
        } else {
            0
        };
        self.count << service_flag::RATE.trailing_zeros() | period
    }

    /// Admits a connection by the generic cell rate algorithm (ITU-T I.371), with a burst of one period. Takes and
    /// returns the time in nanoseconds at which the client has its whole burst again; `None` if it is over the limit.
    #[inline(always)]
    #[must_use]
    pub fn admit(self, rested_ns: u64, now_ns: u64) -> Option<u64> {
        let period: u64 = if self.is_per_minute {
            60_000_000_000
        } else {
            1_000_000_000
        };
        // A time so far ahead is from a lower rate.
        let rested_ns = if rested_ns > now_ns + 2 * period {
            0
        } else {
            rested_ns
        };
        let next = rested_ns.max(now_ns) + period.checked_div(self.count.into())?;
        (next <= now_ns + period).then_some(next)
    }
}

/// Key of `rates`. The value is the time that [`Rate::admit`] has returned.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateKey {
    /// The client; of IPv6 the first 64 bits, since one machine has all addresses below them.
    pub client: Address,
    /// The published port.
    pub port: u16,
    /// IP protocol number.
    pub protocol: u16,
}

const _: () = assert!(size_of::<RateKey>() == 20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_a_burst_and_then_its_rate() {
        let rate = Rate {
            count: 30,
            is_per_minute: true,
        };
        assert_eq!(
            Rate::from_flags(rate.flags() | service_flag::NODE_FILTERED),
            rate
        );
        let mut rested = 0;
        let mut admitted = |seconds: u64| {
            let mut admit = || {
                rate.admit(rested, seconds * 1_000_000_000)
                    .map(|it| rested = it)
            };
            (0..100).filter_map(|_| admit()).count()
        };
        assert_eq!([5, 6, 7, 17, 1000].map(&mut admitted), [30, 0, 1, 5, 30]);
    }
}
