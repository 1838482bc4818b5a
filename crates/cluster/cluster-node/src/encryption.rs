//! Encrypted networks on this node: which packets are encrypted, and the tunnel that carries them.
//!
//! Managers send the encrypted networks before the tasks on them, so that no packet of a new network is sent in plain
//! text. A network in use is switched in steps, since nodes hear of it one after the other:
//!
//! ```text
//! plain ─► accepts both ─► encrypts, accepts both ─► encrypted
//! ```

mod keeper;
mod key;
mod port;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dataplane::{EncryptedTraffic, NetId};
use tokio::time::Instant;

pub use keeper::TunnelStatus;
pub(super) use keeper::{Tunnel, keep, tunnel_end};
pub(super) use key::TunnelKey;
pub use port::test_tunnel_ports;
pub(super) use port::{TunnelPort, send_probe};

/// Time until all nodes have taken a step. Sessions deliver it within milliseconds, and new tunnels need a second.
const STEP: Duration = Duration::from_secs(4);
/// Time from the start of a switch until no node sends plain packets.
pub(super) const UNTIL_SENT: Duration = STEP.saturating_add(Duration::from_secs(1));

/// The encrypted networks, and those that are being switched.
#[derive(Debug, Default)]
pub(super) struct Switches(BTreeMap<u32, Switch>);

#[derive(Clone, Copy, Debug)]
struct Switch {
    is_encrypted: bool,
    /// Time of the change; `None` when the last step is done.
    since: Option<Instant>,
}

impl Switches {
    /// Takes the networks that managers want to be encrypted. `is_plain` tells which ones this node has in plain text.
    pub(super) fn update(
        &mut self,
        wanted: &BTreeSet<u32>,
        is_plain: impl Fn(u32) -> bool,
        now: Instant,
    ) {
        for vni in wanted {
            if self.0.get(vni).is_none_or(|it| !it.is_encrypted) {
                let switch = Switch {
                    is_encrypted: true,
                    since: is_plain(*vni).then_some(now),
                };
                self.0.insert(*vni, switch);
            }
        }
        for (vni, switch) in &mut self.0 {
            if switch.is_encrypted && !wanted.contains(vni) {
                *switch = Switch {
                    is_encrypted: false,
                    since: Some(now),
                };
            }
        }
        self.0.retain(|_, it| it.is_encrypted || !it.is_done(now));
    }

    /// Whether all packets are sent in plain text.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn traffic(&self, now: Instant) -> BTreeMap<NetId, EncryptedTraffic> {
        let traffic = |(vni, switch): (&u32, &Switch)| (NetId(*vni), switch.traffic(now));
        self.0.iter().map(traffic).collect()
    }

    /// The time of the next step.
    pub(super) fn next_step(&self, now: Instant) -> Option<Instant> {
        let since = self.0.values().filter_map(|it| it.since);
        let steps = since.flat_map(|it| [it + STEP, it + 2 * STEP]);
        steps.filter(|step| *step > now).min()
    }
}

impl Switch {
    fn is_done(&self, now: Instant) -> bool {
        self.since.is_none_or(|since| now >= since + 2 * STEP)
    }

    fn traffic(&self, now: Instant) -> EncryptedTraffic {
        let has_waited = self.since.is_none_or(|since| now >= since + STEP);
        match (self.is_encrypted, has_waited) {
            (true, _) if self.is_done(now) => EncryptedTraffic::Required,
            (true, false) | (false, true) => EncryptedTraffic::Accepted,
            (true, true) | (false, false) => EncryptedTraffic::Sent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_in_use_is_switched_in_steps() {
        let start = Instant::now();
        let mut switches = Switches::default();
        let encrypted = BTreeSet::from([1, 2]);
        switches.update(&encrypted, |vni| vni == 1, start);
        let traffic = |switches: &Switches, steps: u32| {
            let all = switches.traffic(start + STEP * steps);
            all.into_values().collect::<Vec<_>>()
        };
        use EncryptedTraffic::{Accepted, Required, Sent};
        assert_eq!(traffic(&switches, 0), [Accepted, Required], "2 is new");
        assert_eq!(traffic(&switches, 1), [Sent, Required]);
        assert_eq!(traffic(&switches, 2), [Required, Required]);
        assert_eq!(switches.next_step(start), Some(start + STEP));

        let later = start + 3 * STEP;
        switches.update(&BTreeSet::from([2]), |_| false, later);
        assert_eq!(traffic(&switches, 3), [Sent, Required]);
        assert_eq!(traffic(&switches, 4), [Accepted, Required]);
        switches.update(&BTreeSet::from([2]), |_| false, later + 2 * STEP);
        assert_eq!(traffic(&switches, 5), [Required]);
        assert_eq!(switches.next_step(later + 2 * STEP), None);
    }
}
