//! Links that gossip does not use. One may keep its carrier and pass nothing, as behind a blocked port of a switch.
//!
//! Each eligible node broadcasts a frame a second there, so a node that receives none at all is cut off.

use std::collections::BTreeMap;
use std::time::Duration;

use dataplane::floating::{Host, Interface};
use gossip::floating::{Claim, Peer, Stance};
use tokio::time::Instant;

use super::nodes::heirs;

const INTERVAL: Duration = Duration::from_secs(1);
/// Silence after which a node is no standby. Some drivers count packets only every other second.
const STANDBY_SILENCE: Duration = Duration::from_secs(5);
/// That of a holder is longer: its standbys may hear nothing either.
const HOLDER_SILENCE: Duration = Duration::from_secs(8);
/// Time in which the frames of a node that has come are counted.
const ARRIVAL: Duration = Duration::from_secs(4);

/// By the indexes of their interfaces.
#[derive(Default)]
pub(super) struct Links(BTreeMap<u32, Link>);

struct Link {
    /// The interface's count of received packets.
    received: Option<u64>,
    /// The time at which that has last grown.
    heard: Instant,
    looked: Instant,
}

impl Links {
    /// Fails if this node hears nothing on an interface, and another one has the address or can take it. `company` is the
    /// time since which there is such a node.
    pub(super) async fn check(
        &mut self,
        (host, interface): (&Host, &Interface),
        (claim, peers): (&Claim, &[Peer<'_>]),
        company: &mut Option<Instant>,
    ) -> Result<(), Stance> {
        let silence = self.silence(host, interface).await;
        // Nodes without an offer broadcast nothing.
        let has_company = heirs(peers)
            .any(|it| it.offer.is_some() && (claim.is_holder() || it.claim.is_holder()));
        *company = has_company.then(|| company.unwrap_or_else(Instant::now));
        let limit = if claim.is_holder() {
            HOLDER_SILENCE
        } else {
            STANDBY_SILENCE
        };
        let is_cut_off = silence >= limit && company.is_some_and(|it| it.elapsed() >= ARRIVAL);
        if is_cut_off {
            return Err(Stance::Unfit(format!(
                "it hears no other machine on {}",
                interface.name()
            )));
        }
        Ok(())
    }

    async fn silence(&mut self, host: &Host, interface: &Interface) -> Duration {
        let (Some((index, _)), now) = (interface.ethernet(), Instant::now()) else {
            return Duration::ZERO;
        };
        self.0.retain(|_, it| now - it.looked < STANDBY_SILENCE);
        let link = self.0.entry(index).or_insert(Link {
            received: None,
            heard: now,
            looked: now,
        });
        if now - link.looked >= INTERVAL {
            // Others notice a frame that is not sent.
            drop(interface.hail());
            let received = host.received(interface).await;
            if received.is_none() || received != link.received {
                link.heard = now;
            }
            (link.received, link.looked) = (received, now);
        }
        link.looked - link.heard
    }
}
