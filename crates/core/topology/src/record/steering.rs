//! Records with a node's zone, and with the preference, the rates and the canary's share of its services.

use std::sync::Arc;

use super::{decode, encode};
use crate::part::NodeSteering;

const ZONE: &str = "zone";
/// Prefix of the key of a service's settings.
pub(super) const STEERING: &str = "steering/";

/// Prefix of the key of its handover. It sorts before the service's key, so that nodes get it first.
pub(super) const HANDOVER: &str = "handover/";

/// Prefix of the key of its ports that bypass the host's firewall.
pub(super) const BYPASS: &str = "bypass/";

/// Prefix of the key of its canary's share.
pub(super) const SHARE: &str = "share/";

pub(super) fn has_key(key: &str) -> bool {
    key == ZONE
        || [STEERING, HANDOVER, BYPASS, SHARE]
            .iter()
            .any(|prefix| key.starts_with(prefix))
}

impl NodeSteering {
    /// Its records.
    pub fn encode(&self) -> impl Iterator<Item = (String, Arc<[u8]>)> {
        let zone = self.zone.iter().map(|it| (ZONE.to_owned(), encode(it)));
        let handovers = self
            .services
            .iter()
            .filter_map(|(name, it)| Some((format!("{HANDOVER}{name}"), encode(&it.handover?))));
        let bypassing = self
            .services
            .iter()
            .filter(|(_, settings)| !settings.bypassed.is_empty());
        let bypasses = bypassing
            .map(|(name, settings)| (format!("{BYPASS}{name}"), encode(&settings.bypassed)));
        let sharing = (self.services.iter()).filter(|(_, settings)| settings.canary_share > 0);
        let shares = sharing
            .map(|(name, settings)| (format!("{SHARE}{name}"), encode(&settings.canary_share)));
        zone.chain(handovers).chain(bypasses).chain(shares).chain(
            self.services
                .iter()
                .map(|(name, it)| (format!("{STEERING}{name}"), encode(it))),
        )
    }

    /// Other and malformed records are left out.
    pub(crate) fn decode<'a>(records: impl IntoIterator<Item = (&'a str, &'a Arc<[u8]>)>) -> Self {
        let (mut steering, mut handovers, mut bypasses) = (Self::default(), Vec::new(), Vec::new());
        let mut shares = Vec::new();
        for (key, body) in records {
            if key == ZONE {
                steering.zone = decode(body).ok();
            } else if let Some(name) = key.strip_prefix(STEERING) {
                steering
                    .services
                    .extend(decode(body).ok().map(|it| (name.to_owned(), it)));
            } else if let Some(name) = key.strip_prefix(HANDOVER) {
                handovers.push((name.to_owned(), decode(body).ok()));
            } else if let Some(name) = key.strip_prefix(BYPASS) {
                bypasses.push((name.to_owned(), decode(body).unwrap_or_default()));
            } else if let Some(name) = key.strip_prefix(SHARE) {
                shares.push((name.to_owned(), decode(body).unwrap_or(0_u8).min(100)));
            }
        }
        for (name, handover) in handovers {
            steering.services.entry(name).or_default().handover = handover;
        }
        for (name, ports) in bypasses {
            steering.services.entry(name).or_default().bypassed = ports;
        }
        for (name, share) in shares {
            steering.services.entry(name).or_default().canary_share = share;
        }
        steering
    }
}
