//! Refused messages, counted by reason and source, and logged ever more rarely.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

/// Maximum number of sources with a count of their own: a flood from forged addresses must not fill the memory.
const MAX_SOURCES: usize = 4096;

/// The reason why a message was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// It is not encrypted like those of members: plaintext, or another program.
    NotSealed,
    /// It is encrypted with an unknown key.
    OtherKey,
    /// Its authentication has failed.
    Forged,
    /// It was received before.
    Replayed,
    /// This node has sent it itself.
    Reflected,
    /// It is truncated.
    Truncated,
    /// Its length exceeds the limit.
    Oversized,
    /// Too many connections or messages are waiting.
    Overrun,
    /// It is malformed though a member has sent it.
    Malformed,
    /// Its sender has another payload version.
    OtherVersion,
    /// Its sender belongs to another cluster.
    OtherCluster,
    /// Its sender uses another data path port.
    OtherPort,
    /// Its sender has the name of a live member.
    NameTaken,
    /// It violates the engine's protocol.
    Violation,
}

impl Reason {
    /// Label for metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotSealed => "not_sealed",
            Self::OtherKey => "other_key",
            Self::Forged => "forged",
            Self::Replayed => "replayed",
            Self::Reflected => "reflected",
            Self::Truncated => "truncated",
            Self::Oversized => "oversized",
            Self::Overrun => "overrun",
            Self::Malformed => "malformed",
            Self::OtherVersion => "other_version",
            Self::OtherCluster => "other_cluster",
            Self::OtherPort => "other_port",
            Self::NameTaken => "name_taken",
            Self::Violation => "violation",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotSealed => "it is not sealed with a gossip key",
            Self::OtherKey => "it is sealed with a gossip key that is not in the ring",
            Self::Forged => "its seal does not fit its content",
            Self::Replayed => "it was received before",
            Self::Reflected => "it was sent by this node itself",
            Self::Truncated => "it ended early",
            Self::Oversized => "it claims to be larger than any message is",
            Self::Overrun => "too much is waiting already",
            Self::Malformed => "it cannot be read",
            Self::OtherVersion => "its sender speaks another version of the payload",
            Self::OtherCluster => "its sender belongs to another cluster",
            Self::OtherPort => "its sender uses another data path port",
            Self::NameTaken => "its sender has the name of a live member",
            Self::Violation => "it violates the protocol",
        })
    }
}

/// Number of refused messages with one reason from one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: Reason,
    /// `None` for all sources after the table was full.
    pub from: Option<IpAddr>,
    pub count: u64,
}

/// Counts refused messages. The tasks that read sockets share it; it is locked for one increment.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<(Reason, Option<IpAddr>), u64>>);

impl Refusals {
    /// Counts one refusal, and logs the first, the second, the fourth, the eighth … of its kind.
    pub(crate) fn count(&self, reason: Reason, from: IpAddr, detail: &dyn fmt::Display) {
        let count = {
            let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let known = counts.contains_key(&(reason, Some(from)));
            let source = (known || counts.len() < MAX_SOURCES).then_some(from);
            let count = counts.entry((reason, source)).or_default();
            *count += 1;
            *count
        };
        if count.is_power_of_two() {
            tracing::warn!(%from, reason = reason.as_str(), count, %detail, "gossip refused");
        }
    }

    pub(crate) fn list(&self) -> Vec<Refusal> {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let refusal = |(&(reason, from), &count): (&(Reason, Option<IpAddr>), &u64)| Refusal {
            reason,
            from,
            count,
        };
        counts.iter().map(refusal).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_from_forged_addresses_is_counted_in_bounded_memory() {
        let refusals = Refusals::default();
        for source in 0..10_000_u32 {
            let from = IpAddr::from(source.to_be_bytes());
            refusals.count(Reason::NotSealed, from, &"");
        }
        let list = refusals.list();
        assert!(list.len() <= MAX_SOURCES + 1, "{}", list.len());
        assert_eq!(
            list.iter().map(|refusal| refusal.count).sum::<u64>(),
            10_000
        );
    }
}
